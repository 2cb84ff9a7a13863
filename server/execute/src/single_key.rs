//! The fast path's view of a single key: its object, without a draft. The `fast.rs` of each type lists the commands
//! that use it.

use crate::expiry::Present;
use crate::refusal::Refusal;
use smallvec::SmallVec;
use std::borrow::Cow;
use tandem_merge::{
    Author, Concurrency, EffectWriter, Elements, Kind, Number, Object, OriginIndex, Origins, Side,
    Stamp, direct,
};

/// Number of elements that a command can handle without allocating.
pub(crate) const ELEMENTS_INLINE: usize = 4;

/// Context of a command on one key.
pub(crate) struct SingleKey<'a> {
    pub(crate) object: Option<&'a Object>,
    pub(crate) own: Option<OriginIndex>,
    pub(crate) origins: &'a Origins,
    pub(crate) now: Stamp,
    pub(crate) present: Present,
    pub(crate) concurrency: Concurrency,
}

impl SingleKey<'_> {
    /// Whether the key does not exist.
    #[inline]
    pub(crate) fn is_free(&self) -> bool {
        self.object
            .is_none_or(|object| object.kind(self.now, self.origins).is_none())
    }

    /// Returns the object if the key exists. Fails if it has another type.
    #[inline]
    pub(crate) fn object_of(&self, kind: Kind) -> Result<Option<&Object>, Refusal> {
        let shown = self
            .object
            .and_then(|object| object.kind(self.now, self.origins));
        match shown {
            None => Ok(None),
            Some(shown) if shown == kind => Ok(self.object),
            Some(_) => Err(Refusal::WrongType),
        }
    }

    /// Returns the number of elements. Fails if the key has another type.
    #[inline]
    pub(crate) fn count(&self, kind: Kind) -> Result<i64, Refusal> {
        let object = self.object_of(kind)?;
        let count = object.map(|object| object.element_count(kind, self.now, self.origins));
        Ok(count.unwrap_or(0) as i64)
    }

    /// Returns the value of an element. Fails if the key has another type.
    #[inline]
    pub(crate) fn element(
        &self,
        kind: Kind,
        name: &[u8],
    ) -> Result<Option<Cow<'_, [u8]>>, Refusal> {
        let object = self.object_of(kind)?;
        Ok(object.and_then(|object| object.element(kind, name, self.now, self.origins)))
    }

    /// Returns the command as the writer of the key.
    #[inline]
    pub(crate) fn author(&self) -> Author<'_> {
        Author {
            own: self.own,
            origins: self.origins,
            object: self.object,
            now: self.now,
            clock: self.now,
            concurrency: self.concurrency,
        }
    }

    /// Writes an element. The key must be absent or have this type.
    #[inline]
    pub(crate) fn put(
        &self,
        key: &[u8],
        kind: Kind,
        name: &[u8],
        value: &[u8],
        out: &mut EffectWriter,
    ) {
        direct::put_elements(self.author(), key, kind, &[(name, value)], out);
    }

    /// Writes elements, except those whose old value `stays`, and returns the number of new ones. Returns `None` if a
    /// draft is needed: for another type, or a name that occurs twice.
    #[inline]
    pub(crate) fn put_all<'e>(
        &self,
        (key, kind): (&[u8], Kind),
        elements: impl Iterator<Item = (&'e [u8], &'e [u8])>,
        stays: impl Fn(&[u8], &[u8]) -> bool,
        out: &mut EffectWriter,
    ) -> Option<i64> {
        let (object, now, origins) = (self.object_of(kind).ok()?, self.now, self.origins);
        let mut given: SmallVec<_, ELEMENTS_INLINE> = elements.zip(0u32..).collect();
        given.sort_unstable_by_key(|((name, _), _)| *name);
        if given.windows(2).any(|two| two[0].0.0 == two[1].0.0) {
            return None;
        }
        let mut written = SmallVec::<_, ELEMENTS_INLINE>::new();
        let mut added = SmallVec::<_, ELEMENTS_INLINE>::new();
        for ((name, value), index) in given {
            let old = object.and_then(|object| object.element(kind, name, now, origins));
            if old.is_none() {
                added.push((index, name));
            }
            if self.concurrency.records_repeated_writes()
                || old.is_none_or(|old| !stays(&old, value))
            {
                written.push((name, value));
            }
        }
        if !written.is_empty() {
            direct::put_elements(self.author(), key, kind, &written, out);
        }
        if kind == Kind::Hash && !added.is_empty() {
            added.sort_unstable_by_key(|(index, _)| *index);
            let names: SmallVec<_, ELEMENTS_INLINE> = added.iter().map(|(_, name)| *name).collect();
            direct::place_fields(object, key, &names, now, origins, out);
        }
        Some(added.len() as i64)
    }

    /// Pushes elements to an end of a list, and returns the new length, or `None` if a draft is needed.
    #[inline]
    pub(crate) fn push(
        &self,
        key: &[u8],
        side: Side,
        values: &[&[u8]],
        out: &mut EffectWriter,
    ) -> Option<usize> {
        direct::push(self.author(), key, side, values, out)
    }

    /// Pops an element from an end of a list. Returns `None` if a draft is needed.
    #[inline]
    pub(crate) fn pop(&self, side: Side, out: &mut EffectWriter) -> Option<&[u8]> {
        direct::pop(self.only(Kind::List)?, side, self.now, self.origins, out)
    }

    /// Returns the object if it holds only this type.
    #[inline]
    fn only(&self, kind: Kind) -> Option<&Object> {
        self.object.filter(|object| object.is_only(kind, self.now))
    }

    /// Returns the elements in order, of which there is at least one, or `None` if a draft is needed.
    #[inline]
    pub(crate) fn elements(&self, kind: Kind) -> Option<Elements<'_>> {
        Some(Elements::of(self.only(kind)?, kind, self.now, self.origins))
    }

    /// Removes an existing element. Returns `None` if a draft is needed.
    #[inline]
    pub(crate) fn remove(&self, kind: Kind, name: &[u8], out: &mut EffectWriter) -> Option<()> {
        direct::remove(self.only(kind)?, (kind, name), self.now, self.origins, out);
        Some(())
    }

    /// Removes elements, and returns how many existed, or `None` if a draft is needed.
    #[inline]
    pub(crate) fn remove_all(
        &self,
        kind: Kind,
        names: &[&[u8]],
        out: &mut EffectWriter,
    ) -> Option<i64> {
        let (object, now, origins) = (self.only(kind)?, self.now, self.origins);
        let mut names: SmallVec<_, ELEMENTS_INLINE> = SmallVec::from(names);
        names.sort_unstable();
        names.dedup();
        names.retain(|name| object.element(kind, name, now, origins).is_some());
        // Removing the last of several elements also deletes the key, which needs a draft.
        if names.len() > 1 && names.len() == object.element_count(kind, now, origins) {
            return None;
        }
        for name in &names {
            direct::remove(object, (kind, name), now, origins, out);
        }
        Some(names.len() as i64)
    }

    /// Increments an element, and returns the sum, or `None` if the increment fails.
    #[inline]
    pub(crate) fn add(
        &self,
        key: &[u8],
        kind: Kind,
        name: &[u8],
        delta: Number,
        out: &mut EffectWriter,
    ) -> Option<Number> {
        direct::add(self.author(), key, kind, name, delta, out).ok()
    }
}
