//! What a transaction reads: the stored objects, with its own writes.

use super::Draft;
use crate::effect::Kind;
use crate::object::{Object, Walk};
use crate::stamp::Stamp;
use std::borrow::Cow;

impl Draft<'_> {
    /// Returns the visible type of a key.
    pub fn kind(&self, key: &[u8]) -> Option<Kind> {
        match self.keys.get(key) {
            Some(pending) => pending.kind(self.origins),
            None => self.base(key)?.kind(self.now, self.origins),
        }
    }

    /// Returns the visible deadline of a key.
    pub fn deadline(&self, key: &[u8]) -> Option<Stamp> {
        self.kind(key)?;
        match self.keys.get(key) {
            Some(pending) => pending.visible_deadline(self.now),
            None => self.base(key)?.visible_deadline(self.now),
        }
    }

    /// Returns the value of a key that is a string.
    pub fn string(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        match self.keys.get(key) {
            Some(pending) => (pending.kind(self.origins) == Some(Kind::String))
                .then(|| pending.read(Kind::String, &[], self.origins))
                .flatten(),
            None => self.base(key)?.string(self.now, self.origins),
        }
    }

    /// Returns the value of an element: a field's value, an empty slice for a set member, or a score as eight
    /// little-endian bytes. Returns `None` if the element is missing or the key has another type.
    pub fn element(&self, key: &[u8], kind: Kind, element: &[u8]) -> Option<Cow<'_, [u8]>> {
        if self.kind(key) != Some(kind) {
            return None;
        }
        match self.keys.get(key) {
            Some(pending) => pending.read(kind, element, self.origins),
            None => self
                .base(key)?
                .element(kind, element, self.now, self.origins),
        }
    }

    /// Iterates over all elements, in order for a list. Yields nothing if the key has another type.
    pub fn elements<'a>(
        &'a self,
        key: &[u8],
        kind: Kind,
    ) -> impl Iterator<Item = (&'a [u8], Cow<'a, [u8]>)> + 'a {
        if self.kind(key) != Some(kind) {
            return Walk::empty();
        }
        match self.keys.get(key) {
            Some(_) if kind == Kind::String => {
                let string = self.string(key).map(|value| (&b""[..], value));
                Walk::Computed(Box::new(string.into_iter()))
            }
            Some(pending) => Walk::of_tree(pending.view(kind, self.origins).shown()),
            None => match self.base(key) {
                Some(base) => base.walk(kind, self.now, self.origins),
                None => Walk::empty(),
            },
        }
    }

    /// Returns the number of visible elements, or 0 if the key has another type.
    pub fn element_count(&self, key: &[u8], kind: Kind) -> usize {
        if self.kind(key) != Some(kind) {
            return 0;
        }
        match self.keys.get(key) {
            Some(pending) => pending.count(kind, self.origins),
            None => self
                .base(key)
                .map_or(0, |base| base.element_count(kind, self.now, self.origins)),
        }
    }

    /// Returns the memory usage of a key in bytes, or `None` if it is not visible. A key that this transaction has
    /// written counts by the size of its content.
    pub fn memory_bytes(&self, key: &[u8]) -> Option<usize> {
        let kind = self.kind(key)?;
        let base = self.base(key).filter(|_| !self.keys.contains(key));
        Some(base.map_or_else(
            || size_of::<Object>() + key.len() + self.shown_bytes(key),
            |object| size_of_val(object) + object.loaded_bytes(kind),
        ))
    }
}
