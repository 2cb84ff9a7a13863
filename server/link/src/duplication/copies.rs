//! Recognises two copies of one data set, which reconnect without `MERGE`.
//!
//! A start applies to each side the records that only the other has, its *surplus*. So a side that was added again, or
//! restored from a backup, may start in these cases:
//!
//! ```text
//! own surplus   the other side                                   its surplus
//! nothing       any                                              nothing
//! nothing       has kept the duplication, or is the writer       writes
//! nothing       has kept the duplication, and is the writer      any
//! nothing       has kept the duplication with a lost cluster     any
//! writes        has kept the duplication, and takes this side    any
//!               for its writer
//! ```
//!
//! The writes of a detached copy thus never reach the original, and unrelated data sets, which both have writes, never
//! mix. The side starts by clearing `had_data`, which all releases understand.

use super::catalog::Catalog;
use super::facts::{Facts, Holdings, Surplus};
use super::summary::{Definition, Edge};
use super::topology::{far_end, would_mix};
use crate::backup::BackupError;
use crate::reservations::Frontier;
use std::collections::BTreeSet;
use std::sync::Arc;
use tandem_merge::{Dot, Effect, EffectReader, RecordHeader};
use tandem_proto::StoredDatabase;
use tandem_proto::status::duplication::{Direction, Phase, Terms};
use tandem_store::Database;
use tandem_store::log::{Class, LogReader};

/// Largest amount of log that one comparison reads.
const READ_BYTES_MAX: u64 = 256 << 20;

/// Classifies the records of a database that are beyond a frontier. Blocks.
pub fn surplus(database: &Database, there: &Frontier) -> Surplus {
    match read_surplus(database, there) {
        // A very large flush is logged as removals of keys.
        Ok(Surplus::Writes) if database.cells.reported_counts().keys == 0 => Surplus::Unsafe,
        Ok(surplus) => surplus,
        Err(_) => Surplus::Unsafe,
    }
}

fn read_surplus(database: &Database, there: &Frontier) -> Result<Surplus, BackupError> {
    let here = Frontier::of(database);
    if there.lacks(&here) == 0 {
        return Ok(Surplus::Nothing);
    }
    database.flush_all()?;
    let limit = database.log.written();
    let origins = database.commit().history.origins.clone();
    let mut held = there.vector(&origins);
    let start = database.needed_from(&held);
    let Some(start) = start.filter(|it| limit.bytes_since(*it) <= READ_BYTES_MAX) else {
        return Ok(Surplus::Unsafe);
    };
    let mut reader = LogReader::open(Arc::clone(&database.log), start)?;
    let mut surplus = Surplus::Nothing;
    while let Some(entry) = reader.next(limit)? {
        if entry.class != Class::Record {
            continue;
        }
        let (header, effects) = RecordHeader::decode(entry.payload)?;
        let (origin, sequence) = (header.origin, header.sequence);
        if held.covers(Dot { origin, sequence }) {
            continue;
        }
        if sequence != held.high(origin) + 1 {
            return Ok(Surplus::Unsafe);
        }
        held.raise(origin, sequence);
        let mut effects = EffectReader::new(effects);
        while let Some(effect) = effects.next_effect()? {
            match effect {
                Effect::Flush { .. } => return Ok(Surplus::Unsafe),
                Effect::Expire { .. } => {}
                _ => surplus = Surplus::Writes,
            }
        }
    }
    let has_read_all = Frontier::new(&held, &origins).lacks(&here) == 0;
    Ok(if has_read_all {
        surplus
    } else {
        Surplus::Unsafe
    })
}

/// Returns the surplus that a side has reported for the duplication with these ids.
fn reported(holdings: &Holdings, database: StoredDatabase, ids: (u64, u64)) -> Option<Surplus> {
    let mut all = holdings.get(&database)?.comparisons.iter();
    all.find(|one| one.ids == ids).map(|one| one.surplus)
}

impl Catalog {
    /// Returns the duplications that wait because both sides have data, each with its id here and there.
    pub fn awaiting_comparison(&self) -> Vec<((u64, u64), &Terms)> {
        let waiting = self.active().filter_map(|one| {
            let mirror = self.obstructed_mirror(one)?;
            Some(((one.id, mirror.definition.id), &one.terms))
        });
        waiting.collect()
    }

    /// Returns the other side of a duplication that waits because both sides have data.
    fn obstructed_mirror(&self, one: &Definition) -> Option<&Edge> {
        if self.phase(one.id) != Phase::Prepare {
            return None;
        }
        let mirror = self.mirror(&self.name, &one.terms)?;
        would_mix(&self.edge(one), mirror).then_some(mirror)
    }

    /// Clears `had_data` of the new duplications whose database is a copy of the other side. Partitions start together or
    /// not at all, because a client's flush empties all of them.
    pub(super) fn note_copies(&mut self, facts: &Facts) {
        let unstarted = self
            .active()
            .filter(|one| one.had_data && self.partner(one.id).is_none());
        let (mut copies, others): (Vec<_>, Vec<_>) =
            unstarted.partition(|one| self.is_copy(one, facts));
        if facts.sharding.is_some() {
            let refused: BTreeSet<_> = others.iter().map(|one| &one.terms.remote).collect();
            copies.retain(|one| !refused.contains(&one.terms.remote));
        }
        for id in copies.iter().map(|one| one.id).collect::<Vec<_>>() {
            self.definitions
                .entry(id)
                .and_modify(|one| one.had_data = false);
        }
    }

    /// Marks the new duplications whose other side had started with a definition that this cluster never had.
    pub(super) fn note_successors(&mut self) {
        let successors = self.active().filter(|one| {
            let mirror = self.mirror(&self.name, &one.terms);
            let former = mirror.and_then(|it| it.partner);
            former.is_some_and(|id| !self.definitions.contains_key(&id))
        });
        for id in successors.map(|one| one.id).collect::<Vec<_>>() {
            self.definitions
                .entry(id)
                .and_modify(|one| one.is_successor = true);
        }
    }

    /// Whether a new duplication is one of the cases in the table above.
    fn is_copy(&self, one: &Definition, facts: &Facts) -> bool {
        let terms = &one.terms;
        let Some(mirror) = self.obstructed_mirror(one) else {
            return false;
        };
        let Some(there) = facts.remotes.get(&terms.remote) else {
            return false;
        };
        let own = reported(&facts.own, terms.database, (one.id, mirror.definition.id));
        let theirs = reported(there, terms.target, (mirror.definition.id, one.id));

        let has_kept = mirror.partner.is_some();
        let was_here = mirror
            .partner
            .is_some_and(|id| self.partner(id) == Some(mirror.definition.id));
        let writer = match terms.direction {
            Direction::Out => Some(self.name.as_str()),
            Direction::In => Some(terms.remote.as_str()),
            Direction::Both if has_kept => self
                .node(far_end(terms))
                .and_then(|it| it.appointment.as_ref()?.writer.as_deref()),
            Direction::Both => one.initial_writer.as_deref(),
        };
        let is_written_there = writer == Some(&terms.remote);
        match (own, theirs) {
            (Some(Surplus::Nothing), Some(Surplus::Nothing)) => true,
            (Some(Surplus::Nothing), Some(Surplus::Writes)) => has_kept || is_written_there,
            (Some(Surplus::Nothing), _) => has_kept && (is_written_there || !was_here),
            (Some(Surplus::Writes), _) => was_here && writer == Some(&self.name),
            _ => false,
        }
    }
}
