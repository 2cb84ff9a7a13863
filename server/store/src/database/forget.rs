//! Finds garbage: expired keys, keys without content, absences, and dead contributions to counters (merge-model.md,
//! rules 9 to 11, and 24). The caller decides whether to remove it.
//!
//! A key in memory is found through the agenda of its slice. For the others, see `due_on_disk.rs`.

use super::Database;
use crate::cells::Cells;
use crate::error::StoreError;
use crate::hash::{STRIPES, SliceId, hash_key, slices_in, stripe_of};
use crate::stripe::Stripe;
use crate::tree::{ReadScope, TreeError};
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use tandem_merge::history::Expired;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Dot, NEVER, Object, Stamp};
use tandem_proto::ServerId;

/// Maximum number of agenda entries that are processed under one lock of a stripe.
const CHECKED_MAX: usize = 1_000;
/// Delay before a postponed key is checked again.
const RETRY_MS: u64 = 60_000;

/// An expired key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ended {
    /// The name of the key.
    pub key: Vec<u8>,
    /// The time of expiry.
    pub end: Stamp,
    /// The time of its creation; 0 if it is [unread](Self::is_unread).
    pub created: Stamp,
    /// The records that set the expiry.
    pub by: SmallVec<Dot, 2>,
    /// Whether the key was never sent to another group.
    pub is_only_here: bool,
    /// Whether the key is visible again, because a master that did not know of the expiry wrote to it afterwards.
    pub is_shown: bool,
    /// Whether it is a long string on disk, of which only the stub was read.
    pub is_unread: bool,
}

impl Ended {
    /// Returns the facts that decide whether the key may be removed.
    pub fn expired(&self) -> Expired<'_> {
        Expired {
            end: self.end,
            by: &self.by,
            is_only_here: self.is_only_here,
        }
    }
}

/// A key with an absence, or with nothing but content that has lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unsettled {
    /// The name of the key.
    pub key: Vec<u8>,
    /// The time of the latest absence.
    pub time: Stamp,
    /// The records that have left absences.
    pub by: SmallVec<Dot, 2>,
}

impl Unsettled {
    /// Returns what the other masters have to confirm.
    pub fn absence(&self) -> Expired<'_> {
        Expired {
            end: self.time,
            by: &self.by,
            is_only_here: false,
        }
    }
}

/// The garbage that a search has found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Found {
    /// Expired keys.
    pub ended: Vec<Ended>,
    /// Keys of which only type or TTL is left.
    pub hollow: Vec<Vec<u8>>,
    /// Keys whose removal may still meet a concurrent write.
    pub unsettled: Vec<Unsettled>,
    /// Keys with dead contributions.
    pub dead: Vec<Vec<u8>>,
    /// Hashes with expired fields.
    pub fields: BTreeSet<Vec<u8>>,
}

impl Found {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.ended.is_empty()
            && self.hollow.is_empty()
            && self.unsettled.is_empty()
            && self.dead.is_empty()
            && self.fields.is_empty()
    }

    pub(super) fn append(&mut self, other: Self) {
        self.ended.extend(other.ended);
        self.hollow.extend(other.hollow);
        self.unsettled.extend(other.unsettled);
        self.dead.extend(other.dead);
        self.fields.extend(other.fields);
    }

    /// Classifies one object. Also returns the time at which it is due again.
    fn of(object: &Object, now: Stamp, is_only_here: bool) -> (Self, Stamp) {
        let mut found = Self::default();
        let next = found.examine(object, now, is_only_here);
        (found, next)
    }

    /// Adds the result of [`of`](Self::of), and returns when the key is due again. A key with an unreadable page is
    /// postponed, so that it does not hold up the others.
    fn add(&mut self, examined: Result<(Self, Stamp), TreeError>, now: Stamp) -> Stamp {
        match examined {
            Ok((one, next)) => {
                self.append(one);
                next
            }
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::error!(error, "failed to check a key for expiry, retrying later");
                now + stamp_of_ms(RETRY_MS)
            }
        }
    }

    /// Lists an object if it needs cleaning up. Returns its next expiry in the future, or [`NEVER`].
    pub(super) fn examine(&mut self, object: &Object, now: Stamp, is_only_here: bool) -> Stamp {
        let end = match object.deadline() {
            0 => NEVER,
            end => end,
        };
        let key = || object.key().to_vec();
        if object.is_void() {
            return NEVER;
        }
        if end < now && object.has_content() {
            self.ended.push(Ended {
                key: key(),
                end,
                created: object.created_at(),
                by: object.deadline_dots().collect(),
                is_only_here,
                is_shown: object.shows_any(now),
                is_unread: false,
            });
        } else if object.is_unsettled() {
            let (time, by) = object.absence();
            self.unsettled.push(Unsettled {
                key: key(),
                time,
                by,
            });
        } else if !object.holds_content() {
            self.hollow.push(key());
        } else if object.has_dead() {
            self.dead.push(key());
        }
        let field_end = object.next_field_expiry();
        if field_end < now && end >= now {
            self.fields.insert(key());
        }
        let ahead = [end, field_end].into_iter().filter(|end| *end >= now);
        ahead.min().unwrap_or(NEVER)
    }

    /// Reports the expired keys to the listener, and excludes them from the counts.
    pub(super) fn note(&self, stripe: &mut Stripe, cells: &Cells) {
        for ended in &self.ended {
            let hash = hash_key(&ended.key);
            if let Some(listener) = cells.listener.get()
                && !stripe.has_ended(hash)
            {
                listener.changed(hash, &ended.key);
            }
            if ended.is_shown {
                stripe.note_leftovers(hash);
            } else {
                stripe.note_ended(hash);
                cells.usage.forget(hash);
            }
        }
    }
}

/// Result of dropping the dead contributions of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Dropped {
    /// Whether some contributions must stay until their origin has seen the removal.
    pub is_left: bool,
    /// Whether other members wait for a local record which shows that a removal was seen here.
    pub is_awaited: bool,
}

impl Database {
    /// Checks a bounded number of a stripe's resident keys that are due. They are not reported again before
    /// [`recall`](Self::recall).
    pub fn look(&self, at: usize, now: Stamp) -> Found {
        let mut found = Found::default();
        let mut ahead: SmallVec<(Stamp, u64), 8> = SmallVec::new();
        let mut stripe = self.cells.lock_stripe(at);
        let mut left = CHECKED_MAX;
        for slice in slices_in(stripe.scheduled()) {
            while left > 0
                && let Some(entry) = stripe.pop_due(SliceId { stripe: at, slice }, now)
            {
                left -= 1;
                let examine = |object: &Object| Found::of(object, now, stripe.is_only_here(object));
                for (hash, examined) in stripe.read_due(entry, examine) {
                    ahead.push((found.add(examined, now), hash));
                }
            }
        }
        for (end, hash) in ahead {
            stripe.enter(end, hash);
        }
        found.note(&mut stripe, &self.cells);
        found
    }

    /// Notes whether the round that began at `now` has checked all resident keys that were due.
    pub fn note_round(&self, now: Stamp, is_complete: bool) {
        let late = &self.cells.sweep.late_in_memory;
        if is_complete {
            late.store(NEVER, Ordering::Relaxed);
        } else {
            late.fetch_min(now, Ordering::Relaxed);
        }
    }

    /// Postpones keys whose garbage must stay until other members have confirmed it.
    pub fn keep<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        for key in keys {
            let hash = hash_key(key);
            self.cells.lock_stripe(stripe_of(hash)).note_leftovers(hash);
        }
    }

    /// Postpones a hash whose expired fields must stay, and reports it to the listener, because they are hidden.
    pub fn keep_fields(&self, key: &[u8]) {
        let hash = hash_key(key);
        let mut stripe = self.cells.lock_stripe(stripe_of(hash));
        stripe.note_leftovers(hash);
        if let Some(listener) = self.cells.listener.get() {
            listener.changed(hash, key);
        }
    }

    /// Unloads an expired key that cannot be removed yet, if it is clean.
    pub fn unload_expired(&self, key: &[u8]) {
        let hash = hash_key(key);
        let mut stripe = self.cells.lock_stripe(stripe_of(hash));
        stripe.unload_key(hash, key);
    }

    /// Makes all postponed keys due again, and returns their number.
    pub fn recall(&self) -> usize {
        let stripes = 0..STRIPES;
        stripes.map(|at| self.cells.lock_stripe(at).recall()).sum()
    }

    /// Whether records have arrived or origins have become complete since the last call.
    pub fn take_news(&self) -> bool {
        self.has_news.swap(false, Ordering::AcqRel)
    }

    /// Reports an event after which postponed keys may be removable.
    pub fn note_news(&self) {
        self.has_news.store(true, Ordering::Release);
    }

    /// Drops the dead contributions of a key that no future record can affect. Writes no record.
    pub fn drop_dead(&self, key: &[u8], members: &[ServerId]) -> Result<Dropped, StoreError> {
        let hash = hash_key(key);
        let mut guards = self.cells.lock_one(hash, key)?;
        let Some(stripe) = guards.stripe_mut(hash) else {
            return Ok(Dropped::default());
        };
        let commit = self.commit.lock();
        let (history, own) = (&commit.history, commit.own);
        let left = std::cell::Cell::new(false);
        let awaited = std::cell::Cell::new(false);
        let may_drop = |origin, remover| {
            let seen = history
                .last_context(origin)
                .is_some_and(|context| context.covers(remover));
            awaited.set(awaited.get() || (own == Some(origin) && !seen));
            let goes = history.may_drop(origin, remover, own, members);
            left.set(left.get() || !goes);
            goes
        };
        ReadScope::run(|scope| stripe.drop_dead(scope, hash, key, &may_drop))?;
        Ok(Dropped {
            is_left: left.get(),
            is_awaited: awaited.get(),
        })
    }
}
