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
//!
//! With `MERGE`, only a side whose surplus has a flush holds back, because that would empty the other side too.

use super::catalog::Catalog;
use super::facts::{Comparison, Facts, Holdings, Surplus, applied};
use super::summary::{Definition, Edge};
use super::topology::{both_have_data, far_end, would_mix};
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

/// Classifies the records of a database that are beyond a frontier, for the duplication with these ids. Blocks.
pub fn compare(database: Option<&Database>, there: &Frontier, ids: (u64, u64)) -> Comparison {
    let read = database.map_or(Ok(Some(Surplus::Nothing)), |it| read_surplus(it, there));
    let is_empty = database.is_none_or(|it| it.cells.reported_counts().keys == 0);
    let (surplus, is_flushed) = match read {
        Ok(Some(Surplus::Nothing)) => (Surplus::Nothing, false),
        Ok(Some(Surplus::Writes)) if !is_empty => (Surplus::Writes, false),
        // A very large flush is logged as removals of keys.
        Ok(Some(_)) => (Surplus::Unsafe, true),
        Ok(None) | Err(_) => (Surplus::Unsafe, is_empty),
    };
    Comparison {
        ids,
        surplus,
        is_flushed,
    }
}

/// Returns `Unsafe` for a flush, and `None` if the log does not tell.
fn read_surplus(database: &Database, there: &Frontier) -> Result<Option<Surplus>, BackupError> {
    let here = Frontier::of(database);
    if there.lacks(&here) == 0 {
        return Ok(Some(Surplus::Nothing));
    }
    database.flush_all()?;
    let limit = database.log.written();
    let origins = database.commit().history.origins.clone();
    let mut held = there.vector(&origins);
    let start = database.needed_from(&held);
    let Some(start) = start.filter(|it| limit.bytes_since(*it) <= READ_BYTES_MAX) else {
        return Ok(None);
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
            return Ok(None);
        }
        held.raise(origin, sequence);
        let mut effects = EffectReader::new(effects);
        while let Some(effect) = effects.next_effect()? {
            match effect {
                Effect::Flush { .. } => return Ok(Some(Surplus::Unsafe)),
                Effect::Expire { .. } | Effect::Discard { .. } => {}
                _ if effect.is_silent() => {}
                _ => surplus = Surplus::Writes,
            }
        }
    }
    let has_read_all = Frontier::new(&held, &origins).lacks(&here) == 0;
    Ok(has_read_all.then_some(surplus))
}

/// Returns the comparison that a side has reported for the duplication with these ids.
fn reported(holdings: &Holdings, database: StoredDatabase, ids: (u64, u64)) -> Option<Comparison> {
    let mut all = holdings.get(&database)?.comparisons.iter();
    all.find(|one| one.ids == ids).copied()
}

impl Catalog {
    /// Returns the duplications that wait because both sides have data, each with its id here and there.
    pub fn awaiting_comparison(&self) -> Vec<((u64, u64), &Terms)> {
        let waiting = self.active().filter_map(|one| {
            let mirror = self
                .obstructed_mirror(one)
                .or_else(|| self.merging_mirror(one))?;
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

    /// Returns the other side of a duplication with `MERGE`, until both sides have started.
    fn merging_mirror(&self, one: &Definition) -> Option<&Edge> {
        let mirror = self.mirror(&self.name, &one.terms)?;
        let merges = one.terms.merges || mirror.definition.terms.merges;
        let is_waiting = self.phase(one.id) == Phase::Prepare || mirror.partner != Some(one.id);
        (merges && is_waiting).then_some(mirror)
    }

    /// Refuses a merge that would repeat a flush of this side in the other cluster. Nothing flows until both sides have
    /// started, so each side checks its own log.
    pub(super) fn check_merge(&self, one: &Definition, facts: &Facts) -> Result<(), String> {
        let terms = &one.terms;
        let (database, remote) = (terms.database, &terms.remote);
        let is_merge = |mirror: &&Edge| {
            // The other side may have started already.
            let mut unstarted = Edge::clone(mirror);
            unstarted.partner = mirror.partner.filter(|it| *it != one.id);
            terms.direction != Direction::In && both_have_data(&self.edge(one), &unstarted)
        };
        let Some(mirror) = self.merging_mirror(one).filter(is_merge) else {
            return Ok(());
        };
        let comparing = || format!("comparing the data with that of {remote}");
        let there = facts.remotes.get(remote).ok_or_else(comparing)?;
        let theirs = facts.known(there, terms.target).ok_or_else(comparing)?;
        // A flush removes only the records that it has observed.
        let has_keys = there.get(&terms.target).is_some_and(|it| it.has_keys);
        if !has_keys || !applied(&facts.own, database).shares_origin_with(theirs) {
            return Ok(());
        }
        let own = reported(&facts.own, database, (one.id, mirror.definition.id));
        // If both were flushed, the keys that they shared are gone on both sides.
        let theirs = reported(there, terms.target, (mirror.definition.id, one.id));
        if own.ok_or_else(comparing)?.is_flushed && !theirs.is_some_and(|it| it.is_flushed) {
            return Err(format!(
                "database {database} was emptied here while it was detached, and a merge would delete those keys in \
                 {remote} too; start this cluster with empty data directories, or flush the database in {remote}"
            ));
        }
        Ok(())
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
        match (own.map(|it| it.surplus), theirs.map(|it| it.surplus)) {
            (Some(Surplus::Nothing), Some(Surplus::Nothing)) => true,
            (Some(Surplus::Nothing), Some(Surplus::Writes)) => has_kept || is_written_there,
            (Some(Surplus::Nothing), _) => has_kept && (is_written_there || !was_here),
            (Some(Surplus::Writes), _) => was_here && writer == Some(&self.name),
            _ => false,
        }
    }
}
