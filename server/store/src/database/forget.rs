//! Finds garbage: keys past their end, keys without content, dead contributions to counters (MODEL.md, rules 9 to
//! 11). The caller decides what to do with it.
//!
//! A key in memory is found by its slice's agenda, one that only the tree holds by a walk through its
//! slice, which is done once in a while.

use super::Database;
use crate::cells::Cells;
use crate::error::StoreError;
use crate::hash::{SHARDS, SliceId, hash_key, shard_of, slices_in};
use crate::shard::Shard;
use crate::tree::{ReadScope, TreeError};
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use tandem_merge::history::Expired;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Dot, NEVER, Object, Stamp};

/// Keys that are looked at while a shard is locked.
const LOOKED_MAX: usize = 1_000;
/// A slice is walked through once in this many milliseconds for each key that only the tree holds: a
/// small part of a core, however many there are.
const WALK_MS: u64 = 50;
/// Milliseconds until a slice is walked through again where something had to stay.
const STAYED_MS: u64 = 60_000;

/// A key that is past its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ended {
    /// The key.
    pub key: Vec<u8>,
    /// Its end.
    pub end: Stamp,
    /// The records that set it.
    pub by: SmallVec<[Dot; 2]>,
    /// No other group was ever sent anything of this key.
    pub is_only_here: bool,
    /// Something was written to it after its end, by a site that did not know of that.
    pub is_shown: bool,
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

/// Result of a search.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Found {
    /// Keys past their end.
    pub ended: Vec<Ended>,
    /// Keys of which only type or TTL is left.
    pub hollow: Vec<Vec<u8>>,
    /// Keys with dead contributions.
    pub dead: Vec<Vec<u8>>,
    /// Hashes with fields that are past their end.
    pub fields: BTreeSet<Vec<u8>>,
}

impl Found {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.ended.is_empty()
            && self.hollow.is_empty()
            && self.dead.is_empty()
            && self.fields.is_empty()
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
                self.ended.extend(one.ended);
                self.hollow.extend(one.hollow);
                self.dead.extend(one.dead);
                self.fields.extend(one.fields);
                next
            }
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::error!(error, "failed to check a key for expiry, retrying later");
                now + stamp_of_ms(STAYED_MS)
            }
        }
    }

    /// Lists an object if it needs cleaning up. Returns its next expiry in the future, or [`NEVER`].
    fn examine(&mut self, object: &Object, now: Stamp, is_only_here: bool) -> Stamp {
        let end = match object.deadline() {
            0 => NEVER,
            end => end,
        };
        let key = || object.key().to_vec();
        if object.is_void() {
            return NEVER;
        }
        if !object.holds_content() {
            self.hollow.push(key());
        } else if end < now && object.has_content() {
            self.ended.push(Ended {
                key: key(),
                end,
                by: object.ttl_dots().collect(),
                is_only_here,
                is_shown: object.shows_after(object.hidden_upto(now)),
            });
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

    /// Takes the keys that are past their end out of what is counted.
    fn note(&self, shard: &mut Shard, cells: &Cells) {
        for ended in &self.ended {
            let hash = hash_key(&ended.key);
            if let Some(listener) = cells.listener.get()
                && !shard.has_ended(hash)
            {
                listener.changed(hash, &ended.key);
            }
            if ended.is_shown {
                shard.note_leftovers(hash);
            } else {
                shard.note_ended(hash);
            }
        }
    }
}

/// Result of dropping the dead contributions of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Dropped {
    /// Some wait until their origin is known to have seen the removal.
    pub is_left: bool,
    /// Others wait for the own life to show that it has seen a removal.
    pub is_awaited: bool,
}

impl Database {
    /// Looks at keys of a shard that are in memory and due: at some of them when there are many. They
    /// are not found again before [`recall`](Self::recall).
    pub fn look(&self, at: usize, now: Stamp) -> Found {
        let mut found = Found::default();
        let mut ahead: SmallVec<[(Stamp, u64); 8]> = SmallVec::new();
        let mut shard = self.cells.lock_shard(at);
        let mut left = LOOKED_MAX;
        for slice in slices_in(shard.occupied()) {
            while left > 0
                && let Some(entry) = shard.pop_due(SliceId { shard: at, slice }, now)
            {
                left -= 1;
                let examine = |object: &Object| Found::of(object, now, shard.is_only_here(object));
                for (hash, examined) in shard.read_due(entry, examine) {
                    ahead.push((found.add(examined, now), hash));
                }
            }
        }
        for (end, hash) in ahead {
            shard.enter(end, hash);
        }
        found.note(&mut shard, &self.cells);
        found
    }

    /// The slices that have to be walked through, as (shard, slice).
    pub fn cold_due(&self, now: Stamp) -> Vec<SliceId> {
        let mut due = Vec::new();
        for at in 0..SHARDS {
            let shard = self.cells.lock_shard(at);
            due.extend(
                shard
                    .cold_due
                    .before(now)
                    .map(|slice| SliceId { shard: at, slice }),
            );
        }
        due
    }

    /// Looks at the keys of a slice that only the tree holds.
    pub fn walk(&self, id: SliceId, now: Stamp) -> Result<Found, StoreError> {
        let (mut found, mut next, mut count) = (Found::default(), NEVER, 0);
        let mut shard = self.cells.lock_shard(id.shard);
        if !shard.is_whole(id.slice) {
            let tree = self.cells.tree();
            for stored in tree.scan(id.first(), id.last()) {
                let stored = stored?;
                if shard.bucket(stored.hash, stored.key()).is_none() {
                    let examined = ReadScope::run(|scope| {
                        let object = tree.load(scope, stored.key(), stored.state());
                        object.map(|object| Found::of(&object, now, false))
                    });
                    let examined = match examined {
                        Ok(decoded) => Ok(decoded?),
                        Err(error) => Err(error),
                    };
                    next = next.min(found.add(examined, now));
                    count += 1;
                }
            }
        }
        if !found.is_empty() {
            next = next.min(now + stamp_of_ms(STAYED_MS));
        }
        if next != NEVER {
            next = next.max(now + stamp_of_ms(WALK_MS * count));
        }
        shard.cold_due.set(id.slice, next);
        found.note(&mut shard, &self.cells);
        Ok(found)
    }

    /// Keys with leftovers that have to stay until others were heard.
    pub fn keep<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        for key in keys {
            let hash = hash_key(key);
            self.cells.lock_shard(shard_of(hash)).note_leftovers(hash);
        }
    }

    /// Forgets a key in memory that is past its end and has to stay, if the tree holds it as it is.
    pub fn put_away(&self, key: &[u8], now: Stamp) {
        let hash = hash_key(key);
        let mut shard = self.cells.lock_shard(shard_of(hash));
        shard.put_away(hash, key, now + stamp_of_ms(STAYED_MS));
    }

    /// Has everything that had to stay looked at again. Returns how much that is.
    pub fn recall(&self) -> usize {
        let shards = 0..SHARDS;
        shards.map(|at| self.cells.lock_shard(at).recall()).sum()
    }

    /// Whether others were heard since the last call, or lives have come to be over.
    pub fn take_news(&self) -> bool {
        self.has_news.swap(false, Ordering::AcqRel)
    }

    /// Reports that something has happened after which remaining keys may be removable.
    pub fn note_news(&self) {
        self.has_news.store(true, Ordering::Release);
    }

    /// Drops a key's dead contributions of which nothing can come any more. Without a record.
    pub fn drop_dead(&self, key: &[u8], members: &[u32]) -> Result<Dropped, StoreError> {
        let hash = hash_key(key);
        let mut guards = self.cells.lock_one(hash, key)?;
        let Some(shard) = guards.shard_mut(hash) else {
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
        ReadScope::run(|scope| shard.drop_dead(scope, hash, key, &may_drop))?;
        Ok(Dropped {
            is_left: left.get(),
            is_awaited: awaited.get(),
        })
    }
}
