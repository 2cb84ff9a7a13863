//! Joint writes: the records of one command or transaction in several databases, of which all take effect or none.
//!
//! ```text
//! keys of all parts locked ─▶ check all ─▶ hold the logs ─▶ append all ─▶ apply all ─▶ unlock
//!                             └───────── no round of the ring ───────┘
//! ```
//!
//! The [ring](crate::log::Ring) makes the parts durable together. A source finds them by their
//! [notes](crate::log::Joint), and sends them to its group together.

use super::append::Extras;
use super::apply::{Applied, Decoded, OriginMap, Received};
use super::{Database, Locked, Receipt};
use crate::error::StoreError;
use crate::log::Joint;
use tandem_merge::{Dot, EffectWriter, Stamp};
use tandem_proto::StoredDatabase;

/// A received part of a joint write.
#[derive(Debug, Clone, Copy)]
pub struct Part<'p> {
    /// The database of the part.
    pub database: &'p Database,
    /// The record, by the link's indexes of origins.
    pub record: &'p [u8],
    /// Translates those indexes.
    pub map: &'p OriginMap,
}

/// Runs `check`, and then `append` for each database. No crash separates what that adds to their logs.
fn append_jointly<T>(
    databases: &[&Database],
    now: Stamp,
    check: impl FnOnce() -> Result<(), StoreError>,
    mut append: impl FnMut(usize, &Joint) -> Result<T, StoreError>,
) -> Result<Vec<Result<T, StoreError>>, StoreError> {
    let joining = databases.first().and_then(|it| it.between_joints());
    let mut joining = joining.expect("several databases belong to a store");
    check()?;
    let joint = joining.begin(databases.iter().map(|it| (it.number, &*it.log)), now);
    let appended = (0..databases.len()).map(|at| append(at, &joint)).collect();
    for database in databases {
        database.log.stage(&database.commit);
    }
    Ok(appended)
}

impl Locked<'_> {
    /// Like [`commit`](Self::commit), for effects in any number of databases. Calls `note` for each record.
    pub fn commit_jointly(
        parts: &mut [(&mut Self, &EffectWriter)],
        mut note: impl FnMut(StoredDatabase, &Receipt),
    ) -> Result<(), StoreError> {
        let count = parts.iter().filter(|(_, it)| !it.is_empty()).count();
        let mut joined = Vec::new();
        for (locked, effects) in parts {
            if count > 1 && !effects.is_empty() {
                locked.admit_cold();
                joined.push((&mut **locked, *effects));
            } else if let Some(receipt) = locked.commit(effects)? {
                note(locked.number(), &receipt);
            }
        }
        let Some((first, _)) = joined.first() else {
            return Ok(());
        };
        let databases: Vec<_> = joined.iter().map(|(locked, _)| locked.database).collect();
        // A restore of a moment takes or leaves a record by its stamp.
        let next = |(it, _): &(&mut Self, _)| it.database.commit().clock.next(it.now);
        let now = joined.iter().map(next).fold(first.now, Stamp::max);
        for (locked, _) in &mut joined {
            locked.now = now;
        }
        let check = || {
            // The ring takes all parts, and then the logs do.
            let bytes: usize = joined.iter().map(|(_, it)| it.bytes().len()).sum();
            databases[0].check_room(2 * bytes)?;
            joined
                .iter()
                .try_for_each(|(it, effects)| it.check(effects))
        };
        let appended = append_jointly(&databases, now, check, |at, joint| {
            let (locked, effects) = &joined[at];
            let extras = Extras {
                joint: Some(joint),
                ..Extras::default()
            };
            locked.append(effects, extras)
        })?;
        let mut outcome = Ok(());
        for ((locked, effects), appended) in joined.into_iter().zip(appended) {
            let receipt = appended.and_then(|it| locked.apply(effects, it));
            outcome = outcome.and(receipt.map(|it| note(locked.number(), &it)));
        }
        outcome
    }

    /// Fails unless the database takes these effects.
    fn check(&self, effects: &EffectWriter) -> Result<(), StoreError> {
        self.database.check_fits(effects.bytes().len())?;
        self.database.check_open()?;
        if self.own.is_none() || self.own != self.database.own() {
            return Err(StoreError::NotWriter);
        }
        Ok(())
    }
}

impl Database {
    /// Like [`apply`](Self::apply), for the parts of a joint write in order of their databases. `admitted` also gets
    /// the index of the part.
    pub fn apply_jointly(
        parts: &[Part<'_>],
        admitted: &mut dyn FnMut(usize, Dot),
    ) -> Result<Vec<Applied>, StoreError> {
        let decoded = parts.iter().map(|it| it.database.decode(it.record, it.map));
        let decoded: Vec<_> = decoded.collect::<Result<_, _>>()?;
        let locked = decoded.into_iter().map(Decoded::lock);
        let mut received: Vec<_> = locked.collect::<Result<_, _>>()?;
        let Some(first) = received.first() else {
            return Ok(Vec::new());
        };
        let databases: Vec<_> = received.iter().map(|it| it.database).collect();
        let admit = |it: &Received<'_>| it.admit(&mut it.database.commit()).map(drop);
        let check = || received.iter().try_for_each(admit);
        let logged = append_jointly(&databases, first.header.stamp, check, |at, joint| {
            received[at].log(Some(joint), &mut |dot| admitted(at, dot))
        })?;
        let parts = received.iter_mut().zip(logged);
        let applied: Vec<_> = parts.map(|(it, logged)| it.apply(logged?)).collect();
        received.into_iter().rev().for_each(Received::unlock);
        applied.into_iter().collect()
    }
}
