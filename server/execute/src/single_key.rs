//! One key as the hot path sees it: its object, without a draft. Each family's `fast.rs` says which of
//! its commands need no more.

use crate::expiry::Present;
use crate::refusal::Refusal;
use smallvec::SmallVec;
use std::borrow::Cow;
use tandem_merge::{
    EffectWriter, Elements, Kind, Number, Object, OriginIndex, Origins, Side, Stamp, direct,
};

/// Elements of a command that need no allocation.
pub(crate) const ELEMENTS_INLINE: usize = 4;

/// Context of a command on one key.
pub(crate) struct One<'a> {
    pub(crate) object: Option<&'a Object>,
    pub(crate) own: Option<OriginIndex>,
    pub(crate) origins: &'a Origins,
    pub(crate) now: Stamp,
    pub(crate) present: Present,
    /// Whether another group writes to the same data.
    pub(crate) is_shared: bool,
}

impl One<'_> {
    /// Whether the key shows nothing.
    #[inline]
    pub(crate) fn is_free(&self) -> bool {
        self.object
            .is_none_or(|object| object.kind(self.now, self.origins).is_none())
    }

    /// The object, if the key shows anything; refuses another type.
    #[inline]
    pub(crate) fn seen(&self, kind: Kind) -> Result<Option<&Object>, Refusal> {
        let shown = self
            .object
            .and_then(|object| object.kind(self.now, self.origins));
        match shown {
            None => Ok(None),
            Some(shown) if shown == kind => Ok(self.object),
            Some(_) => Err(Refusal::WrongType),
        }
    }

    /// How many elements the key has; refuses a key of another type.
    #[inline]
    pub(crate) fn count(&self, kind: Kind) -> Result<i64, Refusal> {
        let object = self.seen(kind)?;
        let count = object.map(|object| object.element_count(kind, self.now, self.origins));
        Ok(count.unwrap_or(0) as i64)
    }

    /// The value of an element; refuses a key of another type.
    #[inline]
    pub(crate) fn element(
        &self,
        kind: Kind,
        name: &[u8],
    ) -> Result<Option<Cow<'_, [u8]>>, Refusal> {
        let object = self.seen(kind)?;
        Ok(object.and_then(|object| object.element(kind, name, self.now, self.origins)))
    }

    /// Writes an element of a key that is free or shows this type.
    #[inline]
    pub(crate) fn put(
        &self,
        key: &[u8],
        kind: Kind,
        name: &[u8],
        value: &[u8],
        out: &mut EffectWriter,
    ) {
        let (object, now, origins) = (self.object, self.now, self.origins);
        direct::put_elements(object, key, kind, &[(name, value)], now, origins, out);
    }

    /// Writes elements, except those whose old value `stays`, and returns the number of new ones. `None` where a draft
    /// is needed: for another type, or a name that occurs twice.
    #[inline]
    pub(crate) fn put_all<'e>(
        &self,
        (key, kind): (&[u8], Kind),
        elements: impl Iterator<Item = (&'e [u8], &'e [u8])>,
        stays: impl Fn(&[u8], &[u8]) -> bool,
        out: &mut EffectWriter,
    ) -> Option<i64> {
        let (object, now, origins) = (self.seen(kind).ok()?, self.now, self.origins);
        let mut elements: SmallVec<[_; ELEMENTS_INLINE]> = elements.collect();
        elements.sort_unstable_by_key(|(name, _)| *name);
        if elements.windows(2).any(|two| two[0].0 == two[1].0) {
            return None;
        }
        let mut added = 0;
        elements.retain(|(name, value)| {
            let old = object.and_then(|object| object.element(kind, name, now, origins));
            added += i64::from(old.is_none());
            // Between masters, the repeated write still wins against a concurrent removal.
            self.is_shared || old.is_none_or(|old| !stays(&old, value))
        });
        if !elements.is_empty() {
            direct::put_elements(self.object, key, kind, &elements, now, origins, out);
        }
        Some(added)
    }

    /// Writes elements at an end of a list, and gives the new length; `None` where a draft is needed.
    #[inline]
    pub(crate) fn push(
        &self,
        key: &[u8],
        side: Side,
        values: &[&[u8]],
        out: &mut EffectWriter,
    ) -> Option<usize> {
        let (object, now, origins) = (self.object, self.now, self.origins);
        direct::push(object, key, side, values, self.own?, now, origins, out)
    }

    /// Removes an element from an end of a list; `None` where a draft is needed.
    #[inline]
    pub(crate) fn pop(&self, side: Side, out: &mut EffectWriter) -> Option<&[u8]> {
        direct::pop(self.only(Kind::List)?, side, self.now, self.origins, out)
    }

    /// The object, if it holds this type and nothing else.
    #[inline]
    fn only(&self, kind: Kind) -> Option<&Object> {
        self.object.filter(|object| object.is_only(kind, self.now))
    }

    /// The elements in order, at least one; `None` where a draft is needed.
    #[inline]
    pub(crate) fn elements(&self, kind: Kind) -> Option<Elements<'_>> {
        Some(Elements::of(self.only(kind)?, kind, self.now, self.origins))
    }

    /// Removes an element that is there; `None` where a draft is needed.
    #[inline]
    pub(crate) fn remove(&self, kind: Kind, name: &[u8], out: &mut EffectWriter) -> Option<()> {
        direct::remove(self.only(kind)?, (kind, name), self.now, self.origins, out);
        Some(())
    }

    /// Removes elements, and returns how many there were. `None` where a draft is needed.
    #[inline]
    pub(crate) fn remove_all(
        &self,
        kind: Kind,
        names: &[&[u8]],
        out: &mut EffectWriter,
    ) -> Option<i64> {
        let (object, now, origins) = (self.only(kind)?, self.now, self.origins);
        let mut names: SmallVec<[_; ELEMENTS_INLINE]> = SmallVec::from_slice(names);
        names.sort_unstable();
        names.dedup();
        names.retain(|name| object.element(kind, name, now, origins).is_some());
        // The last of several elements would take the key along.
        if names.len() > 1 && names.len() == object.element_count(kind, now, origins) {
            return None;
        }
        for name in &names {
            direct::remove(object, (kind, name), now, origins, out);
        }
        Some(names.len() as i64)
    }

    /// Adds to an element, and gives its sum; `None` where that is refused.
    #[inline]
    pub(crate) fn add(
        &self,
        key: &[u8],
        kind: Kind,
        name: &[u8],
        delta: Number,
        out: &mut EffectWriter,
    ) -> Option<Number> {
        let (object, own) = (self.object, self.own);
        let (now, origins) = (self.now, self.origins);
        direct::add(object, key, kind, name, delta, own, now, origins, out).ok()
    }
}
