//! Code that all collection types share.

use crate::refusal::{Done, Refusal};
use std::borrow::Cow;
use tandem_merge::{Draft, Kind, score};
use tandem_proto::{Reply, number};

/// Most members that Redis stores in an intset (`set-max-intset-entries`).
const INTSET_ENTRIES: usize = 512;

/// The name and value of an element.
type Element<'d> = (&'d [u8], Cow<'d, [u8]>);

/// Description of a hash, set or sorted set, for the commands that these types have in common.
#[derive(Debug)]
pub(crate) struct Collection {
    pub(crate) kind: Kind,
    /// Most elements that Redis stores in a listpack (`*-max-listpack-entries`).
    pub(crate) listpack_entries: usize,
    /// Longest name or value that Redis stores in a listpack (`*-max-listpack-value`).
    pub(crate) listpack_bytes: usize,
    pub(crate) values: Values,
}

/// Type of the values of a collection's elements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Values {
    /// Elements have only names, as in a set.
    None,
    /// Byte strings, as in a hash.
    Bytes,
    /// Scores, as in a sorted set.
    Scores,
}

impl Values {
    /// Writes the value of an element, if the type has values.
    pub(crate) fn write(self, value: &[u8], reply: &mut Reply<'_>) {
        match self {
            Self::None => {}
            Self::Bytes => reply.bulk(value),
            Self::Scores => reply.double(score(value)),
        }
    }
}

/// Whether the key exists. Fails if it has another type.
pub(crate) fn holds(draft: &Draft<'_>, key: &[u8], kind: Kind) -> Result<bool, Refusal> {
    match draft.kind(key) {
        None => Ok(false),
        Some(shown) if shown == kind => Ok(true),
        Some(_) => Err(Refusal::WrongType),
    }
}

/// `HLEN | LLEN | SCARD | ZCARD key`
pub(crate) fn length(kind: Kind, args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    holds(draft, args[1], kind)?;
    reply.integer(draft.element_count(args[1], kind) as i64);
    Ok(())
}

/// `HDEL | SREM | ZREM key name [name ...]`; replies with the number of elements removed.
pub(crate) fn remove(
    kind: Kind,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    holds(draft, args[1], kind)?;
    let names = args[2..].iter();
    let gone = names.filter(|name| draft.remove(args[1], kind, name));
    reply.integer(gone.count() as i64);
    Ok(())
}

impl Collection {
    /// Whether Redis would store this collection as a listpack.
    pub(crate) fn is_listpack(&self, draft: &Draft<'_>, key: &[u8]) -> bool {
        let fits = |bytes: &[u8]| bytes.len() <= self.listpack_bytes;
        draft.element_count(key, self.kind) <= self.listpack_entries
            && draft
                .elements(key, self.kind)
                .all(|(name, value)| fits(name) && fits(&value))
    }

    /// Returns all elements if Redis would store them as a listpack or an intset. Applications rely on the order that
    /// these have: fields by insertion, integers by value, and members of a sorted set by score.
    pub(crate) fn small<'d>(&self, draft: &'d Draft<'_>, key: &[u8]) -> Option<Vec<Element<'d>>> {
        let stored = || draft.elements(key, self.kind);
        let names = stored().map(|(name, _)| name);
        if self.kind == Kind::Set && is_intset(draft.element_count(key, self.kind), names) {
            let mut members: Vec<_> = stored().collect();
            members.sort_by_cached_key(|(name, _)| number::parse_i64(name));
            return Some(members);
        }
        self.is_listpack(draft, key).then(|| match self.values {
            Values::None => stored().collect(),
            Values::Bytes => draft.by_insertion(key, self.kind).collect(),
            Values::Scores => {
                let mut members: Vec<_> = stored().collect();
                members.sort_unstable_by(|one, other| {
                    // Adding zero makes both zeros equal.
                    let by_score = (score(&one.1) + 0.0).total_cmp(&(score(&other.1) + 0.0));
                    by_score.then_with(|| one.0.cmp(other.0))
                });
                members
            }
        })
    }

    /// Calls `each` with all names and values: in the order of [`Self::small`], or else as they are stored. A
    /// hash with long values keeps its order too, because Redis is often configured to.
    pub(crate) fn visit(&self, draft: &Draft<'_>, key: &[u8], mut each: impl FnMut(&[u8], &[u8])) {
        let each = |(name, value): Element<'_>| each(name, &value);
        let is_hash = self.kind == Kind::Hash;
        match (!is_hash).then(|| self.small(draft, key)).flatten() {
            Some(elements) => elements.into_iter().for_each(each),
            None => draft.by_insertion(key, self.kind).for_each(each),
        }
    }
}

/// Whether Redis would store a set of these `count` members as an intset.
pub(crate) fn is_intset<'m>(count: usize, mut members: impl Iterator<Item = &'m [u8]>) -> bool {
    count <= INTSET_ENTRIES && members.all(|member| number::parse_i64(member).is_some())
}
