//! The order of insertion of a small hash (merge-model.md, rule 21). It is the value of one cell, the *roster*, which
//! is written only when a field is added.
//!
//! ```text
//! width u8 | tag × count        a tag is the low `width` bytes of the hash of a field's name
//! ```
//! The writer chooses a width at which all tags differ. A removed field stays on the roster until the next addition.
//! Fields that are on no roster come last, in the order of their writes: an earlier build has added them, or the hash
//! was too large for a roster, or had no other field.

use crate::cell::{Sibling, rank};
use crate::collection::order::name_hash;
use crate::effect::{CellId, Effect, EffectWriter, Kind, ROSTER, Watermarks};
use crate::object::{Object, Walk};
use crate::origin::Origins;
use crate::roster::{WIDTHS, tag_of, tags};
use crate::stamp::Stamp;
use smallvec::SmallVec;

/// Most fields of a hash that has a roster.
pub(super) const LISTED_MAX: usize = 128;
/// Size in bytes from which a hash has no roster, because writing one may read all fields.
const HASH_BYTES_MAX: usize = 64 << 10;

/// An encoded roster.
type Roster = SmallVec<u8, 128>;

/// Sort key of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    /// The oldest roster that has the field, and its index there.
    Listed { roster: usize, index: usize },
    /// On no roster, with the stamp of its oldest write.
    Unlisted(Stamp),
    /// Added by the transaction, as its field with this number.
    Drafted(u32),
}

/// Whether a roster has these names and no others, judging by the number and the sum of the tags.
fn lists_exactly<'n>(roster: &[u8], names: impl Iterator<Item = &'n [u8]>) -> bool {
    let add = |(count, sum): (usize, u64), tag| (count + 1, sum.wrapping_add(tag));
    tags(roster).is_some_and(|(width, tags)| {
        let wanted = names.map(|name| tag_of(name_hash(name), width));
        tags.fold((0, 0), add) == wanted.fold((0, 0), add)
    })
}

/// Returns a roster without the fields that were removed, or `None` if it lacks one of the names.
fn pruned<'n>(roster: &[u8], names: impl Iterator<Item = &'n [u8]>) -> Option<Roster> {
    let (width, old) = tags(roster)?;
    let mut wanted: SmallVec<u64, LISTED_MAX> =
        names.map(|name| tag_of(name_hash(name), width)).collect();
    wanted.sort_unstable();
    let mut kept = Roster::from(&roster[..1]);
    for tag in old.filter(|tag| wanted.binary_search(tag).is_ok()) {
        kept.extend(&tag.to_le_bytes()[..width]);
    }
    (kept.len() == 1 + wanted.len() * width).then_some(kept)
}

/// Appends names to a roster. Returns `None` if it has one of their tags already, unless tags cannot be any wider.
fn extended<'n>(roster: &[u8], names: impl Iterator<Item = &'n [u8]>) -> Option<Roster> {
    let (width, old) = tags(roster)?;
    let mut taken = SmallVec::<u64, LISTED_MAX>::new();
    taken.extend(old);
    let mut roster = Roster::from(roster);
    for name in names {
        let tag = tag_of(name_hash(name), width);
        if taken.contains(&tag) && width < *WIDTHS.end() {
            return None;
        }
        taken.push(tag);
        roster.extend(&tag.to_le_bytes()[..width]);
    }
    Some(roster)
}

/// The stored state of a hash at one time.
#[derive(Clone, Copy)]
pub(super) struct Stored<'o> {
    /// `None` if the hash is new.
    pub(super) object: Option<&'o Object>,
    pub(super) now: Stamp,
    pub(super) origins: &'o Origins,
}

impl<'o> Stored<'o> {
    /// Returns the concurrent writes of the roster that have not expired, oldest first.
    fn rosters(self) -> SmallVec<Sibling<'o>, 1> {
        let Some(object) = self.object else {
            return SmallVec::new();
        };
        let hide = &object.hidden(self.now);
        let mut rosters = object.cell(Kind::FieldExpiry, ROSTER, self.origins).dots;
        rosters.retain(|one| hide.shows(one.dot.origin, one.stamp));
        rosters.sort_unstable_by_key(|one| rank(one.dot, one.stamp, self.origins));
        rosters
    }

    /// Iterates over the visible fields.
    pub(super) fn fields(self) -> Walk<'o> {
        let walk = |hash: &'o Object| hash.walk(Kind::Hash, self.now, self.origins);
        self.object.map_or_else(Walk::empty, walk)
    }

    /// Returns a function that finds the place of a field.
    pub(super) fn places(self) -> impl Fn(&[u8]) -> Place {
        let mut rosters = SmallVec::<_, 1>::new();
        for (width, tags) in self.rosters().iter().filter_map(|one| tags(one.value)) {
            let mut indexes: Vec<(u64, usize)> = tags.zip(0..).collect();
            indexes.sort_unstable();
            rosters.push((width, indexes));
        }
        move |name| {
            let mut rosters = rosters.iter().enumerate();
            let listed = rosters.find_map(|(roster, (width, indexes))| {
                let tag = tag_of(name_hash(name), *width);
                let at = indexes.binary_search_by_key(&tag, |(tag, _)| *tag).ok()?;
                let index = indexes[at].1;
                Some(Place::Listed { roster, index })
            });
            listed.unwrap_or_else(|| Place::Unlisted(self.oldest_write(name)))
        }
    }

    fn oldest_write(self, name: &[u8]) -> Stamp {
        let oldest = self.object.and_then(|object| {
            let hide = &object.hidden(self.now);
            let cell = object.cell(Kind::Hash, name, self.origins);
            let values = cell.visible(hide).map(|one| one.stamp);
            let increments = cell.live_entries(hide).map(|(_, entry)| entry.stamp);
            values.chain(increments).min()
        });
        oldest.unwrap_or_default()
    }

    /// Emits the roster for a record that adds fields. The hash then has `count` fields: the stored ones that `stay`,
    /// followed by the `added` ones.
    pub(super) fn write_roster(
        self,
        key: &[u8],
        count: usize,
        stay: impl Fn(&[u8]) -> bool,
        added: &[&[u8]],
        out: &mut EffectWriter,
    ) {
        let cell = CellId::Element(Kind::FieldExpiry, ROSTER);
        let (rosters, watermarks) = (self.rosters(), Watermarks::default());
        let is_large = |object: &Object| object.is_large(HASH_BYTES_MAX);
        if !(2..=LISTED_MAX).contains(&count) || self.object.is_some_and(is_large) {
            if !rosters.is_empty() {
                out.push(&Effect::Remove {
                    key,
                    cell,
                    watermarks,
                });
            }
            return;
        }
        let names = || {
            let fields = self.fields();
            fields.map(|(name, _)| name).filter(|name| stay(name))
        };
        let appended = match rosters[..] {
            [only] if lists_exactly(only.value, names()) => {
                extended(only.value, added.iter().copied())
            }
            [only] => {
                pruned(only.value, names()).and_then(|kept| extended(&kept, added.iter().copied()))
            }
            _ => None,
        };
        if let Some(value) = &appended.or_else(|| self.rebuilt(names(), added)) {
            out.push(&Effect::Put {
                key,
                cell,
                value,
                watermarks,
            });
        }
    }

    /// Builds a roster with the narrowest tags that tell all fields apart.
    fn rebuilt(self, kept: impl Iterator<Item = &'o [u8]>, added: &[&[u8]]) -> Option<Roster> {
        let place = self.places();
        let mut kept: SmallVec<_, 8> = kept.map(|name| (place(name), name)).collect();
        kept.sort_unstable();
        WIDTHS.into_iter().find_map(|width| {
            let roster = extended(&[width as u8], kept.iter().map(|(_, name)| *name))?;
            extended(&roster, added.iter().copied())
        })
    }
}
