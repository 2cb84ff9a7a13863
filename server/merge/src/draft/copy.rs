//! RENAME and COPY. The record lists all elements, or refers to the source (merge-model.md, rule 19).

use super::pending::{Pending, Reference};
use super::{Change, Draft};
use crate::document;
use crate::effect::Kind;
use crate::position::Side;
use crate::record::RECORD_BYTES_MAX;
use crate::stamp::{NEVER, Stamp};
use siphasher::sip::SipHasher13;

impl<'o> Draft<'o> {
    /// `RENAME`: replaces `dst` by the visible content of `src`. Returns false if `src` is not visible.
    pub fn rename(&mut self, src: &[u8], dst: &[u8]) -> bool {
        if src == dst {
            return self.kind(src).is_some();
        }
        self.transfer(src, dst, true)
    }

    /// `COPY ... REPLACE`: replaces `dst` by the visible content of `src`. Returns false if `src` is not visible or
    /// equals `dst`.
    pub fn copy(&mut self, src: &[u8], dst: &[u8]) -> bool {
        src != dst && self.transfer(src, dst, false)
    }

    /// Writes a key again under the record's dot. A list gets the shortest positions. Returns false, and changes nothing,
    /// if the key is too large.
    pub fn rewrite(&mut self, key: &[u8]) -> bool {
        self.bytes + self.shown_bytes(key) < RECORD_BYTES_MAX / 2 && self.transfer(key, key, false)
    }

    /// Returns a hash that tells the next change apart from all others, of any writer (rule 22).
    pub fn change_hash(&self) -> u64 {
        let writer = self.origin().map_or(0, |origin| {
            origin.incarnation ^ (u64::from(origin.server_id.0) << 32) ^ (origin.epoch.0 << 16)
        });
        SipHasher13::new_with_keys(writer, self.now).hash(&self.changes.to_le_bytes())
    }

    fn transfer(&mut self, src: &[u8], dst: &[u8], take: bool) -> bool {
        let Some(kind) = self.kind(src) else {
            return false;
        };
        let deadline = self.deadline(src);
        let field_deadlines = self.field_deadlines(src);
        let mut elements: Vec<(Vec<u8>, Vec<u8>)> = self
            .by_insertion(src, kind)
            .map(|(name, value)| (name.to_vec(), value.into_owned()))
            .collect();
        if kind == Kind::Json {
            let salt = self.change_hash();
            for (name, value) in &mut elements {
                document::renew(name, value, salt);
            }
        }
        if take {
            self.clear(src).replace();
        }
        let is_rewritten = src == dst && !self.is_reference(dst);
        if is_rewritten {
            self.delete_keeping_ttl(dst);
        } else {
            self.clear(dst).replace();
        }
        let origins = self.origins;
        let mut pending = self.pending(dst);
        if kind == Kind::List {
            drop(pending);
            for (_, value) in &elements {
                self.push(dst, Side::Right, value);
            }
            pending = self.pending(dst);
        } else {
            pending.create(kind);
            for (name, value) in &elements {
                pending.put(kind, name, value, origins);
            }
        }
        for (field, deadline) in field_deadlines {
            pending.set_field_deadline(kind, &field, deadline, origins);
        }
        if deadline.is_some() || kind == Kind::String {
            pending.ttl = Some(deadline.unwrap_or(NEVER));
        }
        true
    }

    /// `RENAME` if `moves` is set, else `COPY`, in constant time. Returns false, and changes nothing, if the record
    /// cannot refer to the source. Must not be used on data that other groups write to: they would need a full resync.
    pub fn refer(&mut self, src: &[u8], dst: &[u8], moves: bool) -> bool {
        let (Some(source), Some(kind)) = (self.base(src), self.kind(src)) else {
            return false;
        };
        // A reference would keep the generation of the source (rule 22).
        if kind == Kind::Json && !moves && self.concurrency.is_possible() {
            return false;
        }
        let is_as_stored = !self.keys.contains(src) && source.hidden(self.now).is_nothing();
        let is_collection = kind != Kind::String && !source.has_other_than(kind);
        if src == dst || !is_as_stored || !is_collection || !self.objects.may_refer_to(source) {
            return false;
        }
        self.changes += 1;
        let mut pending = Pending::new(Some(source), self.now, self.origins);
        pending.create(kind);
        pending.ttl = source.visible_deadline(self.now);
        pending.reference = Some(Reference {
            source,
            replaced: self.base(dst),
            kind,
            moves,
        });
        pending.is_replaced = true;
        pending.order = self.changes;
        if let Some(replaced) = self.keys.remove(dst) {
            self.bytes -= replaced.bytes;
        }
        self.keys.get_or_insert(dst, || Box::new(pending));
        if moves {
            self.pending(src).replace();
        }
        true
    }

    pub(super) fn is_reference(&self, key: &[u8]) -> bool {
        let pending = self.keys.get(key);
        pending.is_some_and(|pending| pending.reference.is_some())
    }

    /// Removes a key without expanding a reference first.
    pub(super) fn clear(&mut self, key: &[u8]) -> Change<'_, 'o> {
        if self.is_reference(key) {
            self.keys.remove(key);
        }
        let mut pending = self.pending(key);
        pending.clear();
        pending
    }

    /// Sets the deadline of a key that is a reference. Returns false for any other key.
    pub(super) fn expire_reference(&mut self, key: &[u8], deadline: Stamp) -> bool {
        let Some(pending) = self
            .keys
            .get_mut(key)
            .filter(|pending| pending.reference.is_some())
        else {
            return false;
        };
        pending.ttl = Some(deadline);
        self.changes += 1;
        true
    }

    /// Replaces a reference by the elements it refers to, so that the transaction can change them. List elements get
    /// new positions. Does nothing if the key is not a reference.
    pub(super) fn expand_reference(&mut self, key: &[u8]) {
        if self.is_reference(key) {
            self.transfer(key, key, false);
        }
    }
}
