//! Operations on all keys of a database: `SCAN`, `RANDOMKEY`, digests, and loading the counters for a flush.

use super::{Database, Locked};
use crate::cells::{GoesOn, Visit};
use crate::error::StoreError;
use crate::hash::SliceId;
use crate::tree::ReadScope;
use siphasher::sip128::{Hasher128, SipHasher13};
use std::hash::Hasher;
use tandem_merge::{Cursors, Kind, Object, Origins, Stamp};

/// Maximum number of invisible objects that one step of a scan skips.
const UNSEEN_MAX: usize = 1_000;
/// Number of deleted keys that one step of a scan may pass for each key that it is asked for.
const TOMBSTONES_PER_KEY: usize = 1_000;
/// Number of candidates for a random key. `DRAWS` is the number of random cursors that are tried.
const DRAWN: usize = 16;
const DRAWS: usize = 8;

impl Database {
    /// Runs one step of `SCAN`. Calls `each` with the objects from `cursor` on, in order of their hash, until it has
    /// reported `count` of them as visible or many as invisible. Returns the next cursor, which is below 2^31, or 0 at
    /// the end. An object that exists during the whole scan is always visited, and the scan keeps no state.
    pub fn scan(
        &self,
        cursor: u64,
        count: usize,
        goes_on: GoesOn<'_>,
        mut each: impl FnMut(&Object, &Origins) -> bool,
    ) -> Result<u64, StoreError> {
        let mut visit = Visit::new(&self.cells, Cursors::KEYS.first_hash(cursor));
        let mut seen = 0;
        let mut unseen = 0;
        let mut last = 0;
        let mut next = 0;
        while let Some(position) = visit.position() {
            if visit.tombstones > count.saturating_mul(TOMBSTONES_PER_KEY) {
                return Ok(Cursors::KEYS.of(position));
            }
            if !goes_on() {
                return Err(StoreError::Interrupted);
            }
            visit.step(|hash, object, origins| {
                let here = Cursors::KEYS.of(hash);
                if (seen >= count || unseen >= UNSEEN_MAX) && here != last {
                    next = here;
                    return false;
                }
                if each(object, origins) {
                    seen += 1;
                } else {
                    unseen += 1;
                }
                last = here;
                true
            })?;
        }
        Ok(next)
    }

    /// Calls `each` with the keys that are visible at `now`, until it returns false.
    pub fn visit_keys(
        &self,
        now: Stamp,
        goes_on: GoesOn<'_>,
        mut each: impl FnMut(&[u8]) -> bool,
    ) -> Result<(), StoreError> {
        Visit::new(&self.cells, 0).finish(goes_on, |_, object, origins| {
            object.kind(now, origins).is_none() || each(object.key())
        })
    }

    /// Returns a random visible key. `draw` supplies 64 random bits.
    pub fn random_key(
        &self,
        now: Stamp,
        goes_on: GoesOn<'_>,
        draw: &mut dyn FnMut() -> u64,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        if self.cells.keys() == 0 {
            return Ok(None);
        }
        let mut found = Vec::new();
        let take = |object: &Object, origins: &Origins, found: &mut Vec<Vec<u8>>| {
            let is_seen = object.kind(now, origins).is_some();
            if is_seen {
                found.push(object.key().to_vec());
            }
            is_seen
        };
        for _ in 0..DRAWS {
            if found.is_empty() {
                let from = Cursors::KEYS.of(draw());
                self.scan(from, DRAWN, goes_on, |object, origins| {
                    take(object, origins, &mut found)
                })?;
            }
        }
        if found.is_empty() {
            // Nearly all keys have expired. The live ones are probably in memory.
            let from = draw() as usize;
            self.cells
                .visit_resident(from, goes_on, |object, origins| {
                    take(object, origins, &mut found)
                })?;
        }
        let mut cursor = 0;
        while found.is_empty() {
            cursor = self.scan(cursor, DRAWN, goes_on, |object, origins| {
                take(object, origins, &mut found)
            })?;
            if cursor == 0 {
                break;
            }
        }
        let at = draw() as usize % found.len().max(1);
        Ok(found.into_iter().nth(at))
    }

    /// Returns a digest of all keys that are visible at `now`, and their number. Barring a 128-bit collision, two
    /// digests are equal exactly if the types, elements, values and deadlines of all keys are.
    pub fn digest(&self, now: Stamp) -> Result<(u128, u64), StoreError> {
        self.digest_while(now, &|| true)
    }

    /// Like [`digest`](Self::digest), for a caller that may interrupt it.
    pub fn digest_while(&self, now: Stamp, goes_on: GoesOn<'_>) -> Result<(u128, u64), StoreError> {
        let (mut sum, mut keys) = (0u128, 0);
        Visit::new(&self.cells, 0).finish(goes_on, |_, object, origins| {
            if let Some(one) = digest_object(object, now, origins) {
                sum = sum.wrapping_add(one);
                keys += 1;
            }
            true
        })?;
        Ok((sum, keys))
    }

    /// Calls `each` with the name and digest of the visible keys in one of the `STRIPES * SLICES` slices.
    pub fn digest_slice(
        &self,
        slice: usize,
        now: Stamp,
        mut each: impl FnMut(&[u8], u128),
    ) -> Result<(), StoreError> {
        let id = SliceId::nth(slice);
        let mut visit = Visit::new(&self.cells, id.first());
        while visit.position().is_some_and(|hash| hash <= id.last()) {
            visit.step(|_, object, origins| {
                if let Some(digest) = digest_object(object, now, origins) {
                    each(object.key(), digest);
                }
                true
            })?;
        }
        Ok(())
    }
}

/// Returns the digest of a visible key. Backups store sums of these, so the function must not change.
pub(crate) fn digest_object(object: &Object, now: Stamp, origins: &Origins) -> Option<u128> {
    let kind = object.kind(now, origins)?;
    let mut all = SipHasher13::new();
    all.write(object.key());
    all.write_u8(kind as u8);
    all.write_u64(object.visible_deadline(now).unwrap_or(0));
    let (mut elements, mut index) = (0u128, 0);
    object.for_each_element(kind, now, origins, |name, value| {
        let mut one = SipHasher13::new();
        if kind == Kind::List {
            one.write_usize(index);
            index += 1;
        } else {
            one.write_usize(name.len());
            one.write(name);
        }
        one.write(value);
        if kind == Kind::Hash
            && let Some(deadline) = object.field_deadline(name, now, origins)
        {
            one.write_u64(deadline);
        }
        elements = elements.wrapping_add(one.finish128().as_u128());
    });
    all.write_u128(elements);
    Some(all.finish128().as_u128())
}

impl Locked<'_> {
    /// Loads the counters for which a flush must carry watermarks: those to which other origins may still add
    /// concurrently. The whole database must be locked. Costs nothing if there are none.
    pub fn load_contributors(&mut self) -> Result<(), StoreError> {
        let cells = &self.database.cells;
        let growing = self.origins().growing();
        if !cells.contributors().meets(growing) {
            return Ok(());
        }
        if let Some(keys) = self.guards.surveyed.take() {
            let loaded = keys.iter().try_for_each(|key| self.load(key));
            self.guards.surveyed = Some(keys);
            return loaded;
        }
        let tree = cells.tree();
        for stored in tree.scan(0, u64::MAX) {
            let stored = stored?;
            let Some(stripe) = self.guards.stripe_mut(stored.hash) else {
                continue;
            };
            if Object::may_be_counted(stored.state())
                && stripe.bucket(stored.hash, stored.key()).is_none()
            {
                let object =
                    ReadScope::run(|scope| tree.load(scope, stored.key(), stored.state()))??;
                if object.is_counted_by(growing) {
                    stripe.admit(stored.hash, object);
                }
            }
        }
        Ok(())
    }
}
