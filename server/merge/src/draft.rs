//! Turns commands into the net effects of one record (merge-model.md, rules 2, 9, 11 and 12).
//!
//! A [`Draft`] overlays the writes of one transaction on the stored objects, its *base*, without copying them.
//! [`finish`](Draft::finish) emits one effect per cell, so a record never has to remove its own writes. The record's
//! dot is not known yet; inside the draft it counts as newer than every other dot.
//!
//! [`direct`] is the hot path: it produces the same effects for single commands, without an overlay.

mod addition;
mod amendments;
mod ascending;
mod author;
mod copy;
pub mod direct;
mod due_fields;
mod fields;
mod folding;
mod insertion;
mod list;
mod name_map;
mod naming;
mod net;
mod ordered;
mod patches;
mod pending;
mod ranges;
mod reads;
mod renewal;
mod repeat;
mod roster;
mod string;
mod ttl;

pub use addition::AddError;
use addition::Adder;
pub use author::Author;
pub use due_fields::{DueField, Removal, SweptFields};
pub use ordered::{Authors, Elements};
pub use renewal::Lapse;

use crate::cell::counter::Amount;
use crate::concurrency::Concurrency;
use crate::effect::{Kind, Number};
use crate::object::Object;
use crate::origin::{Dot, Origin, OriginIndex, Origins};

use crate::record::{RECORD_BYTES_MAX, TooLarge};
use crate::stamp::{NEVER, Stamp};
use name_map::NameMap;
use pending::Pending;
use std::cell::Cell;
use std::collections::BTreeMap;

/// The stored objects that a draft overlays.
pub trait Objects {
    /// Returns the object of a key.
    fn object(&self, key: &[u8]) -> Option<&Object>;

    /// Whether every other master is known to have observed a local record (rule 18).
    fn is_confirmed(&self, _dot: Dot) -> bool {
        false
    }

    /// Whether a record may refer to this collection instead of listing its elements (rule 19).
    fn may_refer_to(&self, _object: &Object) -> bool {
        false
    }
}

impl Objects for BTreeMap<Vec<u8>, Object> {
    fn object(&self, key: &[u8]) -> Option<&Object> {
        self.get(key)
    }
}

/// The writes of a transaction, as an overlay on the current objects.
pub struct Draft<'o> {
    pub(crate) objects: &'o dyn Objects,
    pub(crate) origins: &'o Origins,
    pub(crate) own: Option<OriginIndex>,
    pub(crate) now: Stamp,
    /// See [`Author::clock`].
    clock: Stamp,
    pub(crate) concurrency: Concurrency,
    /// Whether the transaction ran `FLUSHDB`, which hides the base of every key.
    pub(crate) flushed: bool,
    pub(crate) flush_watermarks: Vec<u8>,
    pub(crate) keys: NameMap<Box<Pending<'o>>>,
    /// The object that was looked up last. A command asks for its key several times.
    recent: Cell<Option<&'o Object>>,
    /// Number of key changes so far.
    changes: usize,
    /// Number of those that only repeat what the key already had.
    repeats: usize,
    /// Number of elements inserted into lists so far.
    inserted: u64,
    /// Current size of all written names and values, in bytes.
    bytes: usize,
    refused: Cell<Option<TooLarge>>,
}

/// A change to one key in progress. The size of the draft is updated when it ends.
struct Change<'d, 'o> {
    pending: &'d mut Pending<'o>,
    bytes: &'d mut usize,
}

impl Drop for Change<'_, '_> {
    fn drop(&mut self) {
        *self.bytes += self.pending.bytes;
    }
}

impl<'o> std::ops::Deref for Change<'_, 'o> {
    type Target = Pending<'o>;

    fn deref(&self) -> &Pending<'o> {
        self.pending
    }
}

impl std::ops::DerefMut for Change<'_, '_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self.pending
    }
}

impl std::fmt::Debug for Draft<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Draft")
            .field("own", &self.own)
            .field("now", &self.now)
            .field("flushed", &self.flushed)
            .field("keys", &self.keys.len())
            .finish_non_exhaustive()
    }
}

impl<'o> Draft<'o> {
    /// Creates an empty draft at `now`. `own` is the local origin, or `None` before its first write.
    pub fn new(
        objects: &'o dyn Objects,
        origins: &'o Origins,
        own: Option<OriginIndex>,
        now: Stamp,
    ) -> Self {
        Self {
            objects,
            origins,
            own,
            now,
            clock: now,
            concurrency: Concurrency::Excluded,
            flushed: false,
            flush_watermarks: Vec::new(),
            keys: NameMap::new(),
            recent: Cell::new(None),
            changes: 0,
            repeats: 0,
            inserted: 0,
            bytes: 0,
            refused: Cell::new(None),
        }
    }

    /// Sets the concurrent writes that the record has to expect. A new draft expects none.
    pub fn set_concurrency(&mut self, concurrency: Concurrency) {
        self.concurrency = concurrency;
    }

    /// Makes a new draft see the keys as if nothing had expired.
    pub fn show_expired(&mut self) {
        self.now = 0;
    }

    /// Returns the concurrent writes that the record has to expect.
    pub fn concurrency(&self) -> Concurrency {
        self.concurrency
    }

    /// Returns a separate draft in which these keys are as they are here, for writes that may have to be discarded.
    /// It lacks the pending writes to other keys, and must not be finished.
    #[must_use]
    pub fn trial<'k>(&self, keys: impl IntoIterator<Item = &'k [u8]>) -> Self {
        let mut trial = Self::new(self.objects, self.origins, self.own, self.now);
        trial.clock = self.clock;
        trial.concurrency = self.concurrency;
        trial.flushed = self.flushed;
        trial.changes = self.changes;
        trial.inserted = self.inserted;
        trial.bytes = self.bytes;
        for key in keys {
            if let Some(pending) = self.keys.get(key) {
                trial.keys.get_or_insert(key, || pending.clone());
            }
        }
        trial
    }

    /// Checks that the record has room if `bytes` of names and values replace the pending writes to a key.
    pub fn admit(&self, key: &[u8], bytes: usize) -> Result<(), TooLarge> {
        let before = self.keys.get(key).map_or(0, |pending| pending.bytes);
        let bytes = self.bytes - before + bytes;
        if bytes <= RECORD_BYTES_MAX {
            return Ok(());
        }
        let refusal = TooLarge { bytes };
        self.refused.set(Some(refusal));
        Err(refusal)
    }

    /// Returns the last error of [`admit`](Self::admit), which fails the whole transaction.
    pub fn refused(&self) -> Option<TooLarge> {
        self.refused.get()
    }

    /// Returns the size of the visible names and values of a key, in bytes.
    pub fn shown_bytes(&self, key: &[u8]) -> usize {
        let Some(kind) = self.kind(key) else { return 0 };
        let mut bytes = 0;
        let mut add = |name: &[u8], value: &[u8]| bytes += name.len() + value.len();
        match self.base(key).filter(|_| !self.keys.contains(key)) {
            Some(base) => base.for_each_element(kind, self.now, self.origins, add),
            None => self
                .elements(key, kind)
                .for_each(|(name, value)| add(name, &value)),
        }
        bytes
    }

    /// Returns the keys that commands have opened for writing, in sorted order.
    pub fn touched(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(|(key, _)| key)
    }

    /// Returns the number of [those keys](Self::touched).
    #[inline]
    pub fn touched_count(&self) -> usize {
        self.keys.len()
    }

    /// Returns a number that rises whenever a key is changed, except by a [repeat](Self::repeat).
    pub fn changes(&self) -> usize {
        self.changes - self.repeats
    }

    /// Whether the transaction ran `FLUSHDB`.
    pub fn is_flushed(&self) -> bool {
        self.flushed
    }

    /// Returns the time at which the transaction reads and writes.
    pub fn now(&self) -> Stamp {
        self.now
    }

    /// Returns the origin whose write this is, or `None` on an instance that does not write.
    pub fn origin(&self) -> Option<Origin> {
        self.origins.origin(self.own?)
    }

    /// Asks for the object of each unchanged key again, because the last answer may have been an
    /// [outline](Object::into_outline).
    pub fn forget_lookups(&self) {
        self.recent.set(None);
    }

    fn author(&self, object: Option<&'o Object>) -> Author<'o> {
        Author {
            object,
            now: self.now,
            clock: self.clock,
            concurrency: self.concurrency,
            own: self.own,
            origins: self.origins,
        }
    }

    fn base(&self, key: &[u8]) -> Option<&'o Object> {
        if self.flushed {
            return None;
        }
        if self.recent.get().is_none_or(|object| object.key() != key) {
            self.recent.set(Some(self.objects.object(key)?));
        }
        self.recent.get()
    }

    fn pending(&mut self, key: &[u8]) -> Change<'_, 'o> {
        let (now, origins, mut base) = (self.now, self.origins, None);
        match self.keys.get(key) {
            None => base = self.base(key),
            Some(pending) if pending.reference.is_some() => self.expand_reference(key),
            Some(_) => {}
        }
        self.changes += 1;
        let (concurrency, own) = (self.concurrency, self.own);
        let create = || {
            let mut pending = Box::new(Pending::new(base, now, origins));
            if concurrency.is_possible() {
                pending.keep_expired_fields();
                pending.creator = own.filter(|_| origins.admits_generations());
            }
            pending
        };
        let pending = self.keys.get_or_insert(key, create);
        if pending.order == 0 || (pending.is_cleared && pending.types == 0) {
            pending.order = self.changes;
        }
        self.bytes -= pending.bytes;
        Change {
            pending,
            bytes: &mut self.bytes,
        }
    }

    /// `SET`: replaces the key by a string. `deadline` is [`NEVER`] without a TTL; a past deadline deletes the key.
    pub fn set(&mut self, key: &[u8], value: &[u8], deadline: Stamp) {
        if deadline < self.now {
            self.delete(key);
            return;
        }
        let origins = self.origins;
        let mut pending = self.pending(key);
        pending.replace();
        pending.create(Kind::String);
        pending.put(Kind::String, &[], value, origins);
        pending.ttl = Some(deadline);
    }

    /// `SET KEEPTTL`: replaces the key by a string without changing its TTL, so that a concurrent change of it applies.
    pub fn set_keeping_ttl(&mut self, key: &[u8], value: &[u8]) {
        if self.kind(key) != Some(Kind::String) {
            return self.set(key, value, self.deadline(key).unwrap_or(NEVER));
        }
        self.put(key, Kind::String, &[], value);
        let mut pending = self.pending(key);
        pending.keeps_ttl |= !pending.is_cleared;
        pending.is_replaced = true;
    }

    /// Writes a whole HyperLogLog to which members were added.
    pub fn add_members(&mut self, key: &[u8], log: &[u8]) {
        self.change_string(key, log);
        self.pending(key).adds_members = true;
    }

    /// Writes the whole result of a change to a string, such as `APPEND`. Any other key becomes a string.
    fn change_string(&mut self, key: &[u8], value: &[u8]) {
        match self.kind(key) {
            Some(Kind::String) => _ = self.put(key, Kind::String, &[], value),
            Some(_) => self.set_keeping_ttl(key, value),
            None => {
                self.put(key, Kind::String, &[], value);
                self.pending(key).ttl = Some(NEVER);
            }
        }
    }

    /// `HSET`, `SADD`, `ZADD`. Returns false, and changes nothing, if the key has another type.
    pub fn put(&mut self, key: &[u8], kind: Kind, element: &[u8], value: &[u8]) -> bool {
        let origins = self.origins;
        let mut pending = self.pending(key);
        if !pending.prepare_write(kind, origins) {
            return false;
        }
        pending.put(kind, element, value, origins);
        true
    }

    /// `HSET`. Returns how many of the fields are new, or `None`, without any change, if the key has another type.
    pub fn put_fields(&mut self, key: &[u8], pairs: &[[&[u8]; 2]]) -> Option<usize> {
        let origins = self.origins;
        let mut pending = self.pending(key);
        if !pending.prepare_write(Kind::Hash, origins) {
            return None;
        }
        let before = pending.fields_added;
        for [field, value] in pairs {
            pending.put(Kind::Hash, field, value, origins);
        }
        Some((pending.fields_added - before) as usize)
    }

    /// `INCRBY`, `HINCRBY`, `ZINCRBY` and their float forms. Returns the new visible value.
    pub fn add(
        &mut self,
        key: &[u8],
        kind: Kind,
        element: &[u8],
        delta: Number,
    ) -> Result<Number, AddError> {
        let (origins, own) = (self.origins, self.own);
        let concurrency = self.concurrency;
        // A collection that is filled again has to lose as a whole, which only values can.
        let is_dated =
            matches!(kind, Kind::Hash | Kind::Zset) && self.author(None).names_new_keys();
        let mut pending = self.pending(key);
        let shown = pending.kind(origins);
        if shown.is_some_and(|shown| shown != kind) || kind == Kind::Set {
            return Err(AddError::WrongType);
        }
        let old = match shown {
            Some(_) => pending.parts(kind, element, origins).amount(kind),
            None => Amount::Absent,
        };
        let target = direct::sum(kind, old, delta)?;
        pending.prepare_write(kind, origins);
        let deadline = pending.deadline_for_addition(kind, element, origins);
        let addition = pending
            .addition(kind, element, delta, Adder { own, concurrency }, origins)
            .filter(|_| target.is_contribution && !(is_dated && pending.is_replaced));
        let Some(addition) = addition else {
            let value = crate::cell::counter::value_of(kind, target.value);
            pending.put(kind, element, &value, origins);
            pending.set_field_deadline(kind, element, deadline.unwrap_or(NEVER), origins);
            return Ok(target.value);
        };
        pending.add(kind, element, addition, origins);
        pending.repeat_field_deadline(kind, element, deadline, concurrency, origins);
        Ok(match target.value {
            Number::Float(value) => {
                direct::float_after(pending.parts(kind, element, origins).amount(kind), value)
            }
            Number::Int(_) => target.value,
        })
    }

    /// `HDEL`, `SREM`, `ZREM`. Removing the last element also removes type and TTL. Returns whether the element
    /// existed.
    pub fn remove(&mut self, key: &[u8], kind: Kind, element: &[u8]) -> bool {
        if self.element(key, kind, element).is_none() {
            return false;
        }
        let origins = self.origins;
        let mut pending = self.pending(key);
        pending.prepare_write(kind, origins);
        pending.remove(kind, element, origins);
        if !pending.keeps_expired_fields && pending.kind(origins).is_none() {
            pending.clear();
        }
        true
    }

    /// `DEL`, also as the first half of a replacement. Returns whether the key was visible.
    pub fn delete(&mut self, key: &[u8]) -> bool {
        if self.kind(key).is_some() {
            self.clear(key).replace();
            return true;
        }
        // Another master may have written the key before.
        let namer = self.author(self.base(key)).namer(key);
        if let Some(leaves_absence) = namer.map(|namer| namer.leaves_absences()) {
            self.repeat(|draft| {
                let mut pending = draft.pending(key);
                if leaves_absence {
                    pending.replace();
                }
                pending.is_replaced = true;
            });
        }
        false
    }

    /// Like [`delete`](Self::delete), for a command that fills the key again and gives it the same TTL.
    pub fn delete_keeping_ttl(&mut self, key: &[u8]) {
        let keeps_ttl = self
            .keys
            .get(key)
            .is_none_or(|it| it.keeps_ttl || !it.is_cleared)
            && !self.is_reference(key);
        if self.delete(key) {
            self.pending(key).keeps_ttl = keeps_ttl;
        }
    }

    /// Removes all elements of a key. Unlike `DEL`, that does not win against a concurrent replacement.
    pub fn drain(&mut self, key: &[u8]) {
        if self.kind(key).is_some() {
            self.clear(key);
        }
    }

    /// `EXPIRE`. A past deadline deletes the key. Returns whether the key was visible.
    pub fn expire(&mut self, key: &[u8], deadline: Stamp) -> bool {
        if self.kind(key).is_none() {
            return false;
        }
        if deadline >= self.now && self.expire_reference(key, deadline) {
            return true;
        }
        let now = self.now;
        let mut pending = self.pending(key);
        if deadline < now {
            pending.replace();
        } else {
            pending.remove_expired();
            pending.ttl = Some(deadline);
        }
        true
    }

    /// `PERSIST`. Returns whether the key had a deadline.
    pub fn persist(&mut self, key: &[u8]) -> bool {
        if self.deadline(key).is_none() {
            return false;
        }
        if !self.expire_reference(key, NEVER) {
            self.pending(key).ttl = Some(NEVER);
        }
        true
    }

    /// `FLUSHDB`. `contributors` must yield all objects that have counter contributions.
    pub fn flush<'c>(&mut self, contributors: impl Iterator<Item = &'c Object>) {
        if !self.flushed {
            for object in contributors {
                let scope = crate::object::Observed::All;
                object.observed_watermarks(scope, true, self.origins, &mut self.flush_watermarks);
            }
        }
        self.flushed = true;
        self.keys.clear();
        self.bytes = 0;
    }

    /// Removes the expired content of a key (rule 11), or type and TTL cells that have no content left.
    pub fn sweep(&mut self, key: &[u8]) {
        if self.base(key).is_none() && !self.keys.contains(key) {
            return;
        }
        let mut pending = self.pending(key);
        if !pending.hide.is_nothing() && !pending.is_cleared {
            pending.remove_expired();
        } else {
            pending.clear();
        }
    }
}
