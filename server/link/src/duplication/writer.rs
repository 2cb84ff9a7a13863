//! Which cluster accepts writes to a database, and how that changes.
//!
//! ```text
//! any gateway        appoints X, with the next epoch
//! every instance     closes the database when the appointment arrives
//! every master       reports its last write, once all instances of its group have the appointment on disk
//! gateway of X       completes the appointment when it has the last writes of all other clusters
//! masters of X       open when they have them, too
//! ```
//!
//! Two clusters are never open together: the one with the higher appointment has waited until the
//! other could no longer act on a lower one, even after a restart or a failover. No timeout reopens a
//! database. A forced appointment is complete at once, and gives this guarantee up.
//!
//! A database without an appointment has a *presumed* writer, if its duplication names one. That needs no connection,
//! and stays in its cluster. It becomes an appointment only after the copy, when those of all others are known.

use super::catalog::Catalog;
use super::facts::{Facts, applied};
use super::summary::{Appointment, Ticket};
use super::topology::far_end;
use crate::reservations::Frontier;
use tandem_proto::StoredDatabase;
use tandem_proto::status::duplication::{Direction, Phase, WriterStatus};

impl Catalog {
    /// Whether an instance has to refuse writes to a database. `holds` says whether the instance has reached a
    /// frontier.
    pub fn is_closed(
        &self,
        database: StoredDatabase,
        holds: impl FnOnce(&Frontier) -> bool,
    ) -> bool {
        let mut duplications = self.active_in(database);
        duplications.any(|one| one.terms.direction == Direction::In)
            || self.writer(database).is_some_and(|name| name != self.name)
            || self
                .appointments
                .get(&database)
                .is_some_and(|one| !one.opens_at.as_ref().is_some_and(holds))
    }

    /// Whether a switchover is in progress.
    pub fn is_switching(&self) -> bool {
        self.appointments.values().any(|one| one.opens_at.is_none())
    }

    /// Returns the cluster that accepts writes, or will after a switchover; `None` for all.
    pub(super) fn writer(&self, database: StoredDatabase) -> Option<&str> {
        match self.appointments.get(&database) {
            Some(appointment) => appointment.writer.as_deref(),
            None => self.presumed_writer(database),
        }
    }

    /// Returns the writer of a database that has no appointment.
    ///
    /// The appointment of a cluster that had started with this one, or with its predecessor, closes the database even
    /// if the duplication cannot start. It never opens it, because the summary may be old.
    fn presumed_writer(&self, database: StoredDatabase) -> Option<&str> {
        let exchanges = || {
            let all = self.active_in(database);
            all.filter(|one| one.terms.direction == Direction::Both)
        };
        let known = exchanges().filter_map(|one| {
            self.mirror(&self.name, &one.terms)?.partner?;
            self.node(far_end(&one.terms))?.appointment.as_ref()
        });
        let appointed = known.max_by_key(|one| one.rank());
        let appointed = appointed.and_then(|one| one.writer.as_deref());
        let initial = || exchanges().find_map(|one| one.initial_writer.as_deref());
        appointed.filter(|name| *name != self.name).or_else(initial)
    }

    /// Appoints the presumed writer, once no other appointment can be on its way.
    fn confirm_presumed_writer(&mut self, database: StoredDatabase, facts: &Facts) {
        if self.appointments.contains_key(&database) {
            return;
        }
        let Some(name) = self.presumed_writer(database) else {
            return;
        };
        if !self.is_co_writer(database, name) || self.switchover_obstacle(database, facts).is_some()
        {
            return;
        }
        let appointment = Appointment {
            ticket: Ticket {
                nonce: facts.nonce,
                ..Ticket::default()
            },
            writer: Some(name.to_owned()),
            opens_at: Some(Frontier::default()),
        };
        self.adopt(database, appointment);
    }

    /// Whether a cluster is this one, or exchanges a database with it in both directions.
    pub(super) fn is_co_writer(&self, database: StoredDatabase, name: &str) -> bool {
        name == self.name || self.co_writers(database).iter().any(|node| node.0 == name)
    }

    /// Appoints a writer, with an epoch above all known ones.
    pub(super) fn appoint(
        &mut self,
        database: StoredDatabase,
        writer: Option<&str>,
        is_forced: bool,
        facts: &Facts,
    ) {
        let mut ticket = self
            .appointments
            .get(&database)
            .map_or_else(Ticket::default, |one| one.ticket);
        (ticket.epoch, ticket.nonce) = (ticket.epoch.saturating_add(1), facts.nonce);
        if is_forced {
            ticket.forced_ms = facts.now_ms.max(ticket.forced_ms.saturating_add(1));
        }
        // If all clusters write before or afterwards, there is no exclusion to preserve.
        let is_complete = is_forced || writer.is_none() || self.writer(database).is_none();
        let appointment = Appointment {
            ticket,
            writer: writer.map(str::to_owned),
            opens_at: is_complete.then(Frontier::default),
        };
        self.adopt(database, appointment);
    }

    /// Returns the obstacle that would keep a switchover from completing. The switchover must not begin if there is
    /// one.
    pub(super) fn switchover_obstacle(
        &self,
        database: StoredDatabase,
        facts: &Facts,
    ) -> Option<String> {
        let mut nodes = self
            .co_writers(database)
            .into_iter()
            .chain([(self.name.as_str(), database)]);
        let absence = facts.absence().cloned();
        absence
            .or_else(|| self.interruption(database, facts))
            .or_else(|| {
                nodes.find_map(|node| {
                    let missing = self.summaries.get(node.0)?.obstacle.as_ref();
                    let obstacle = missing.or(self.node(node)?.interruption.as_ref())?;
                    Some(format!("in {}, {obstacle}", node.0))
                })
            })
    }

    /// Describes a duplication of a local database that should stream in both directions but does not.
    pub(super) fn interruption(&self, database: StoredDatabase, facts: &Facts) -> Option<String> {
        let duplications = self.active_in(database);
        for one in duplications.filter(|one| one.terms.direction == Direction::Both) {
            let remote = &one.terms.remote;
            if !facts.remotes.contains_key(remote) {
                return Some(format!("{remote} is not connected"));
            }
            if self.phase(one.id) != Phase::Log || self.directions(one) != (true, true) {
                return Some(format!(
                    "the duplication with {remote} is not in DS_LOG on both sides"
                ));
            }
            if facts.lagging.contains(&one.id) {
                return Some(format!(
                    "{remote} is behind, and no cluster would accept writes until it has caught up"
                ));
            }
        }
        None
    }

    /// Adopts the appointments of other clusters, and completes one that names this cluster.
    pub(super) fn advance_writer(&mut self, database: StoredDatabase, facts: &Facts) {
        let others = self.co_writers(database).into_iter();
        let known = others.filter_map(|node| self.node(node)?.appointment.as_ref());
        let before = self.appointments.get(&database).map(|one| one.ticket);
        if let Some(highest) = known.max_by_key(|one| one.rank()).cloned() {
            let is_inherited = before < Some(highest.ticket)
                && highest.writer.as_ref() == Some(&self.name)
                && self.is_starting(database);
            self.adopt(database, highest);
            if is_inherited {
                // This cluster replaces a lost writer, whose data the others have. It waits for that data as
                // in any switchover.
                self.appoint(database, Some(&self.name.clone()), false, facts);
            }
        }
        self.confirm_presumed_writer(database, facts);
        let Some(appointment) = self.pending_appointment(database) else {
            return;
        };
        if appointment.writer.as_ref() == Some(&self.name)
            && let Ok(last_writes) = self.last_writes(database, appointment)
            && applied(&facts.own, database).lacks(&last_writes) == 0
        {
            let complete = Appointment {
                opens_at: Some(last_writes),
                ..appointment.clone()
            };
            self.adopt(database, complete);
        }
    }

    /// Whether no duplication has brought the data of the other writers yet.
    fn is_starting(&self, database: StoredDatabase) -> bool {
        let mut exchanges = self
            .active_in(database)
            .filter(|one| one.terms.direction == Direction::Both);
        exchanges.all(|one| self.phase(one.id) != Phase::Log)
    }

    pub(super) fn pending_appointment(&self, database: StoredDatabase) -> Option<&Appointment> {
        let appointment = self.appointments.get(&database);
        appointment.filter(|one| one.opens_at.is_none())
    }

    /// Returns the last writes of all clusters except the appointed one, or the name of a cluster that
    /// has not closed the database yet.
    fn last_writes(
        &self,
        database: StoredDatabase,
        appointment: &Appointment,
    ) -> Result<Frontier, &str> {
        let mut all = Frontier::default();
        let nodes = self.co_writers(database).into_iter();
        let nodes = nodes.chain([(self.name.as_str(), database)]);
        for node in nodes.filter(|node| Some(node.0) != appointment.writer.as_deref()) {
            let theirs = self.node(node);
            let theirs = theirs.filter(|one| one.appointment.as_ref() == Some(appointment));
            all.join(
                theirs
                    .and_then(|one| one.closed_at.as_ref())
                    .ok_or(node.0)?,
            );
        }
        Ok(all)
    }

    /// Returns the last writes of this cluster, once all its groups have closed the database.
    pub(super) fn closed_at(&self, database: StoredDatabase, facts: &Facts) -> Option<Frontier> {
        let ticket = self.pending_appointment(database)?.ticket;
        let (mut all, mut latest) = (Frontier::default(), None);
        for report in self.reports(facts) {
            let report = report.filter(|one| one.promise.closed.get(&database) == Some(&ticket))?;
            all.join(report.closed_at.get(&database)?);
            latest = latest.max(report.stays.get(&database));
        }
        // A shard that has passed the partition on no longer has its writes, and the next one may have reported earlier.
        latest.is_none_or(|stay| stay.is_served).then_some(all)
    }

    pub(super) fn writer_status(&self, database: StoredDatabase) -> WriterStatus {
        let waits_for = self.pending_appointment(database).map(|appointment| {
            let awaited = match self.last_writes(database, appointment) {
                Ok(_) => "waiting for the last writes to reach the new writer".to_owned(),
                Err(cluster) => self.waiting_for(cluster, "stop writing"),
            };
            format!("{awaited}; if that cannot happen, force the switchover")
        });
        let appointment = self.appointments.get(&database);
        let waits_for = waits_for.or_else(|| {
            let name = self.writer(database).filter(|_| appointment.is_none())?;
            let is_unknown = !self.is_starting(database) && !self.is_co_writer(database, name);
            is_unknown.then(|| {
                format!("waiting for the writer {name} to join; if no cluster has that name, choose another writer")
            })
        });
        WriterStatus {
            cluster: self.writer(database).map(str::to_owned),
            epoch: appointment.map_or(0, |one| one.ticket.epoch),
            waits_for: waits_for.unwrap_or_default(),
        }
    }
}
