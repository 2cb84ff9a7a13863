//! Applies records while an [`Observer`] is on. Large collections are copy-on-write, so their old state is cheap.

use super::load::is_on_disk;
use super::{Cells, Guards, KeyGuard};
use crate::error::StoreError;
use crate::hash::{SLICES, hash_key};
use crate::loading::LoadsTooMuch;
use crate::loading::weight;
use crate::observer::{Change, Changes, Observer};
use crate::stripe::Stripe;
use crate::tree::ReadScope;
use std::collections::BTreeMap;
use tandem_merge::effect::is_flush;
use tandem_merge::{Dot, EffectReader};
use tandem_proto::StoredDatabase;

/// A record whose changes are to be reported.
pub(super) struct Observation<'a> {
    database: StoredDatabase,
    dot: Dot,
    observer: &'a dyn Observer,
    is_flush: bool,
    keys: Result<Vec<Change<'a>>, StoreError>,
}

impl Cells {
    /// Returns the stored number of the database and its observer, if that is on.
    #[inline]
    pub(super) fn observer(&self) -> Option<(StoredDatabase, &dyn Observer)> {
        let (database, observer) = self.observer.get()?;
        observer.is_on().then_some((*database, &**observer))
    }

    /// Copies the objects that these effects are about to change. With `is_unread`, some may not be in memory. If
    /// those are too large together, the observer loses track.
    #[cold]
    pub(super) fn observe<'a, 's>(
        &self,
        database: StoredDatabase,
        observer: &'a dyn Observer,
        effects: &'a [u8],
        dot: Dot,
        stripe_of: &dyn Fn(u64) -> Option<&'s Stripe>,
        is_unread: bool,
    ) -> Observation<'a> {
        let is_flush = is_flush(effects);
        let keys = ReadScope::try_run(|scope| {
            let (mut keys, mut indexes) = (Vec::new(), BTreeMap::new());
            let mut reader = EffectReader::new(effects);
            let (mut loaded_bytes, bytes_max) = (0, self.keys_load_bytes_max());
            while !is_flush && let Some(effect) = reader.next_effect()? {
                let Some(key) = effect.key() else { continue };
                let index = *indexes.entry(key).or_insert(keys.len());
                if index == keys.len() {
                    let hash = hash_key(key);
                    let stripe = stripe_of(hash);
                    let before = if is_unread && stripe.is_some_and(|it| is_on_disk(it, hash, key))
                    {
                        if loaded_bytes > bytes_max {
                            return Err(LoadsTooMuch { bytes_max }.into());
                        }
                        let stored = self.read(scope, hash, key)?;
                        loaded_bytes += stored.as_ref().map_or(0, weight);
                        stored
                    } else {
                        stripe.and_then(|stripe| stripe.find(scope, hash, key).cloned())
                    };
                    keys.push(Change {
                        key,
                        before,
                        after: None,
                        effects: Vec::new(),
                    });
                }
                keys[index].effects.push(effect);
            }
            Ok(keys)
        });
        Observation {
            database,
            dot,
            observer,
            is_flush,
            keys,
        }
    }

    /// Waits until every record that is being applied is complete.
    pub fn await_records(&self) {
        for stripe in &self.stripes {
            drop(stripe.lock());
        }
    }
}

impl Observation<'_> {
    /// Reports a record on the locked keys.
    pub(super) fn report(self, guards: &Guards<'_>, is_applied: bool) {
        let stripes: Vec<&Stripe> = guards.stripes().collect();
        self.report_in(&stripes, &|hash| guards.stripe(hash), is_applied);
    }

    /// Reports a record on one locked key.
    pub(super) fn report_key(self, guard: &KeyGuard<'_>, is_applied: bool) {
        let stripe = &*guard.stripe;
        self.report_in(&[stripe], &|_| Some(stripe), is_applied);
    }

    /// An error here concerns only the observer, and does not fail the record.
    fn report_in<'s>(
        self,
        stripes: &[&'s Stripe],
        stripe_of: &dyn Fn(u64) -> Option<&'s Stripe>,
        is_applied: bool,
    ) {
        let (true, Ok(keys)) = (is_applied, self.keys) else {
            return self.observer.lost_track();
        };
        let Some(first) = stripes.first() else { return };
        let reported = ReadScope::run(|scope| {
            let mut keys: Vec<Change<'_>> = keys;
            for change in &mut keys {
                let hash = hash_key(change.key);
                change.after =
                    stripe_of(hash).and_then(|stripe| stripe.find(scope, hash, change.key));
            }
            // Everything that survives a flush is in memory.
            for stripe in stripes.iter().filter(|_| self.is_flush) {
                let objects = (0..SLICES).flat_map(|slice| stripe.slice(scope, slice));
                keys.extend(objects.map(|object| Change {
                    key: object.key(),
                    before: None,
                    after: Some(object),
                    effects: Vec::new(),
                }));
            }
            let record = Changes {
                dot: self.dot,
                is_flush: self.is_flush,
                keys,
                origins: &first.origins,
            };
            if record.is_flush || !record.keys.is_empty() {
                self.observer.changed(self.database, &record);
            }
        });
        if reported.is_err() {
            self.observer.lost_track();
        }
    }
}
