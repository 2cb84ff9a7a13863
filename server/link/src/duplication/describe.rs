//! The log that duplications retain, and the part of their status that follows from the catalog.

use super::catalog::Catalog;
use super::facts::{Facts, applied};
use super::summary::{Definition, State};
use crate::reservations::Frontier;
use tandem_proto::status::duplication::{Direction, DuplicationStatus, Phase, Traffic};
use tandem_store::{Database, Lsn, Store};

impl Catalog {
    /// Returns the LSN from which duplications need a database's log, or `None` if none does.
    pub fn horizon(&self, database: &Database, now_ms: u64) -> Option<Lsn> {
        let kept = self.active_in(database.number).filter_map(|one| {
            let from = self.needed_from(one, database)?;
            let bytes = database.log.written().bytes_since(from);
            let is_within = |value, limit| limit == 0 || value <= limit;
            let is_kept = one.terms.direction != Direction::In
                && is_within(bytes, one.terms.keep_bytes)
                && is_within(self.stalled_ms(one, now_ms) / 1000, one.terms.keep_seconds);
            is_kept.then_some(from)
        });
        kept.min()
    }

    /// Returns the LSN from which one duplication needs the log, or `None` if some of that log was purged.
    fn needed_from(&self, one: &Definition, database: &Database) -> Option<Lsn> {
        let mut frontier = one.start.clone();
        frontier.join(self.confirmed(one));
        let held = frontier.vector(&database.commit().history.origins);
        database.needed_from(&held)
    }

    fn confirmed(&self, one: &Definition) -> &Frontier {
        let progress = self.progress.get(&one.id);
        progress.map_or(Frontier::nothing(), |progress| &progress.confirmed)
    }

    fn stalled_ms(&self, one: &Definition, now_ms: u64) -> u64 {
        let since = self
            .progress
            .get(&one.id)
            .and_then(|it| it.stalled_since_ms);
        since.map_or(0, |since| now_ms.saturating_sub(since))
    }

    /// Describes the duplications. The gateway adds what it knows about their sessions.
    pub fn describe(&self, store: &Store, facts: &Facts) -> Vec<DuplicationStatus> {
        let describe = |one: &Definition| {
            let (terms, phase) = (&one.terms, self.phase(one.id));
            let here = applied(&facts.own, terms.database);
            let is_known = facts.known(&facts.own, terms.database).is_some();
            let report = facts.remotes.get(&terms.remote);
            let there = report.and_then(|all| facts.known(all, terms.target));
            let there = there.unwrap_or(self.confirmed(one));
            let (sends, receives) = (
                terms.direction != Direction::In,
                terms.direction != Direction::Out,
            );
            let pending = if sends { there.lacks(here) } else { 0 };
            let log_bytes = match store.get(terms.database).filter(|_| pending > 0) {
                Some(database) => self
                    .needed_from(one, database)
                    .map(|from| database.log.written().bytes_since(from)),
                None => Some(0),
            };
            DuplicationStatus {
                id: one.id,
                terms: terms.clone(),
                phase: if one.state == State::Paused {
                    Phase::Paused
                } else {
                    phase
                },
                reason: self
                    .reason(one)
                    .or_else(|| self.check_merge(one, facts).err())
                    .or_else(|| self.outage(one, facts))
                    .or_else(|| self.surplus(one, facts))
                    .unwrap_or_default(),
                confirmed: (phase > Phase::Init)
                    .then(|| Frontier::nothing().lacks(self.confirmed(one))),
                pending,
                incoming: if receives && is_known {
                    here.lacks(there)
                } else {
                    0
                },
                lag_ms: if pending > 0 {
                    self.stalled_ms(one, facts.now_ms)
                } else {
                    0
                },
                incoming_lag_ms: None,
                log_bytes: log_bytes.unwrap_or(0),
                needs_copy: log_bytes.is_none() && phase == Phase::Log,
                writer: self.writer_status(terms.database),
                traffic: Traffic::default(),
                transfer: None,
            }
        };
        self.active().map(describe).collect()
    }

    /// Names the missing shard if a partition is not reported on either side. A move causes that, too, for a moment.
    fn outage(&self, one: &Definition, facts: &Facts) -> Option<String> {
        let (terms, remote) = (&one.terms, &one.terms.remote);
        if facts.known(&facts.own, terms.database).is_none() {
            return facts.absence().cloned();
        }
        let is_unknown = facts
            .known(facts.remotes.get(remote)?, terms.target)
            .is_none();
        let obstacle = self.summaries.get(remote)?.obstacle.as_ref();
        obstacle
            .filter(|_| is_unknown)
            .map(|it| format!("in {remote}, {it}"))
    }

    /// Describes records that a read-only copy has received, and that its source has lost since. A one-way duplication
    /// cannot bring them back.
    fn surplus(&self, one: &Definition, facts: &Facts) -> Option<String> {
        let (terms, remote) = (&one.terms, &one.terms.remote);
        let there = facts
            .remotes
            .get(remote)
            .filter(|_| terms.direction == Direction::Out)?;
        let writers = &facts.groups | &self.remote_members(terms.database);
        let here = facts.known(&facts.own, terms.database)?;
        let mut sent = applied(there, terms.target)
            .rows()
            .filter(|(origin, _)| writers.contains(&origin.server_id));
        sent.any(|(origin, high)| here.lacks(&Frontier::up_to(origin, high)) > 0).then(|| {
            format!(
                "{remote} has writes that this cluster has lost, so its copy differs; start the instance that \
                 has them, or fetch them with a duplication in both directions"
            )
        })
    }

    pub(super) fn reason(&self, one: &Definition) -> Option<String> {
        let remote = &one.terms.remote;
        match self.phase(one.id) {
            Phase::Init => Some(self.waiting_for(&self.name, "reserve the log")),
            Phase::Prepare => self.check_start(one).err(),
            _ => {
                let mirror = self.mirror(&self.name, &one.terms)?;
                if mirror.partner != Some(one.id) {
                    return Some(format!("{remote} has not started yet; see its status"));
                }
                let is_silent = one.terms.direction != Direction::Out && !self.directions(one).1;
                is_silent.then(|| format!("{remote} has paused its side and sends nothing"))
            }
        }
    }
}
