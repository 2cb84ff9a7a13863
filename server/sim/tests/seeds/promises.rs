//! Runs the application's requests, and checks the promises that were made to it:
//!
//! - Its clients write to one master at a time, as soon as the operator reaches both.
//! - A request that was given up does not undo the acknowledged retry.
//! - An expired key stays away, and a key whose TTL was extended stays.

use crate::call::OPERATOR;
use crate::failure::Failure;
use crate::history::Run;
use crate::instance::Pause;
use crate::network::{Arrival, Request};
use crate::workload;
use crate::world::World;
use std::collections::BTreeMap;
use tandem_merge::{Kind, NEVER, Objects, Stamp};
use tandem_proto::StoredDatabase;

/// Time that the operator gets to end an overlap, once it reaches both masters.
const OVERLAP_MS_MAX: u64 = 1_500;
/// First value of a counter with a TTL. An `INCR` with a lower result has not found it.
const BASE: i64 = 1_000;
const EXTENDED_TTL_MS: u64 = 3_600_000;

fn name(key: u64) -> String {
    format!("app-{key}")
}

impl World {
    /// Runs a request in database 0. Returns its reply, or `None` for an error.
    pub(crate) fn run_request(
        &mut self,
        at: usize,
        request: Request,
        arrival: Arrival,
    ) -> Result<Option<i64>, Failure> {
        let line = match request {
            Request::NextId => "INCR app-id".to_owned(),
            Request::Set { key, value } => format!("SET {} {value}", name(key)),
            Request::Create { key, ttl_ms } => format!("SET {} {BASE} PX {ttl_ms}", name(key)),
            Request::Touch { key } => format!("INCR {}", name(key)),
            Request::Extend { key } => format!("PEXPIRE {} {EXTENDED_TTL_MS}", name(key)),
        };
        let (instance, at_ms) = (&self.instances[at], self.now_ms);
        let Some((reply, dot)) = workload::request(instance, &line, at_ms, &mut self.random)?
        else {
            return Ok(None);
        };
        let name = self.name(at);
        self.say(|| format!("{name} runs {line}: {reply}, {arrival:?}"));
        if let Some(dot) = dot {
            let mut others = self.known_to(at).into_iter();
            let is_cut_off = others.all(|other| self.is_cut(at, other));
            self.history.runs.push(Run {
                request,
                arrival,
                at,
                at_ms,
                is_cut_off,
                reply,
                dot,
            });
            self.check_one_writer(at)?;
        }
        Ok(Some(reply))
    }

    /// Notes which instances can be reached.
    pub(crate) fn note_reach(&mut self) {
        let operator_ms = self.operator.as_ref().map(|one| one.tracker.since_ms);
        for (at, instance) in self.instances.iter().enumerate() {
            let mut others = instance.identity.peers.keys().chain([&OPERATOR]);
            let is_isolated = self.is_managed(at) && others.all(|other| self.is_cut(at, *other));
            let is_stopped = matches!(instance.pause, Some((Pause::Process, _)));
            // The clock of a frozen machine does not show its absence.
            let is_frozen = matches!(instance.pause, Some((Pause::Machine, _)));
            let is_away = is_isolated || is_stopped || instance.front.is_blocked;
            // Without an operator, only the cards of other instances bring a new route.
            let gets_routes = self.absent_until_ms.is_none() || self.cuts.is_empty();
            let is_well = gets_routes && self.can_reach(OPERATOR, at) && instance.pause.is_none();
            let reach = self.history.reach.entry(at).or_default();
            reach.note(is_frozen || !is_away, self.now_ms);
            let troubled_ms = if is_well { operator_ms } else { None };
            reach.troubled_ms = reach.troubled_ms.max(troubled_ms.unwrap_or(self.now_ms));
        }
    }

    /// Fails if two masters take turns with the requests. One change is a move, and a second one a move back.
    /// More are in order if each has a later route.
    fn check_one_writer(&mut self, at: usize) -> Result<(), Failure> {
        let writers = &mut self.history.writers;
        if writers.last().is_some_and(|(last, ..)| *last == at) {
            return Ok(());
        }
        let route = self.instances[at].front.routing.route();
        writers.push((at, self.now_ms, route.map(|it| (it.revision, it.epoch))));
        let turns = writers.last_chunk::<4>();
        let turns = turns.filter(|turns| !turns.is_sorted_by(|old, new| old.2 < new.2));
        let Some(&[(one, ..), (other, since_ms, _), (third, ..), (fourth, ..)]) = turns else {
            return Ok(());
        };
        let is_reached = |at| since_ms > self.history.reach[&at].troubled_ms + OVERLAP_MS_MAX;
        let take_turns = (one, other) == (third, fourth) && self.now_ms < since_ms + 1_000;
        if take_turns && is_reached(one) && is_reached(other) {
            let text = format!("{} and {} serve -rw", self.name(one), self.name(other));
            return Err(Failure::new("two writers", text));
        }
        Ok(())
    }

    /// Compares the data of a converged world with the replies that the clients received.
    pub(crate) fn check_promises(&self) -> Result<(), Failure> {
        if self.settings.flushes {
            return Ok(());
        }
        // A record is missing only if a fault has destroyed it, which the ledger judges.
        let held = self.instances[0].held();
        let is_held = |run: &&Run| {
            held.get(&(StoredDatabase(0), run.dot.0))
                .is_some_and(|row| row.covers(run.dot.1))
        };
        let mut by_key: BTreeMap<u64, Vec<&Run>> = BTreeMap::new();
        for run in self.history.runs.iter().filter(is_held) {
            if let Request::Set { key, .. }
            | Request::Create { key, .. }
            | Request::Touch { key }
            | Request::Extend { key } = run.request
            {
                by_key.entry(key).or_default().push(run);
            }
        }
        by_key
            .iter()
            .try_for_each(|(key, runs)| match runs[0].request {
                Request::Set { .. } => self.check_register(*key, runs),
                Request::Create { .. } => self.check_expiry(*key, runs),
                _ => Ok(()),
            })
    }

    fn check_register(&self, key: u64, runs: &[&Run]) -> Result<(), Failure> {
        let Some(&(value, acknowledged_ms)) = self.history.registers.get(&key) else {
            return Ok(());
        };
        let run_of = |value| {
            runs.iter()
                .rfind(|run| run.request == Request::Set { key, value })
        };
        let found = self.value(key, NEVER - 1)?;
        let Some((retry, winner)) = run_of(value).zip(found.and_then(run_of)) else {
            return Ok(());
        };
        // A request that ran before the acknowledgement is concurrent with the retry, and may win (rule 1).
        if found == Some(value) || winner.at_ms <= acknowledged_ms {
            return Ok(());
        }
        // An instance needs two of three signs to tell that a request is old: its own absence, the end of the
        // connection, and news of another master that has taken over. There is no such news for an instance that was
        // promoted again after the retry.
        let origin = winner.dot.0;
        let is_back = origin.server_id == retry.dot.0.server_id && origin.epoch > retry.dot.0.epoch;
        let has_moved = winner.at != retry.at && !winner.is_cut_off && !is_back;
        let arrival = winner.arrival;
        let signs = [arrival.follows_absence, arrival.has_closed, has_moved];
        if signs.iter().filter(|sign| **sign).count() < 2 {
            return Ok(());
        }
        let text = format!("{winner:?} has undone {retry:?}");
        Err(Failure::new("undone write", text))
    }

    fn check_expiry(&self, key: u64, runs: &[&Run]) -> Result<(), Failure> {
        let is_new = |run: &&Run| matches!(run.request, Request::Touch { .. }) && run.reply < BASE;
        let is_extension = |run: &&Run| matches!(run.request, Request::Extend { .. });
        // An `INCR` that has not found the counter has created another one, without a TTL.
        if runs.iter().any(is_new) {
            return Ok(());
        }
        let text = |found| format!("{} is {found:?} after {runs:?}", name(key));
        if let found @ Some(_) = self.value(key, NEVER - 1)? {
            return Err(Failure::new("expired key returns", text(found)));
        }
        let found = self.value(key, self.instances[0].now(self.now_ms))?;
        if runs.iter().any(is_extension) && found.is_none_or(|value| value < BASE) {
            return Err(Failure::new("extended TTL lost", text(found)));
        }
        Ok(())
    }

    /// Returns the value of a key at a moment.
    fn value(&self, key: u64, moment: Stamp) -> Result<Option<i64>, Failure> {
        let Some(database) = self.instances[0]
            .databases()
            .find(|one| one.number == StoredDatabase(0))
        else {
            return Ok(None);
        };
        let key = name(key).into_bytes();
        let locked = database.lock_one(&key, 0)?;
        Ok(locked.read(|view| {
            let object = view.object(&key)?;
            let (_, value) = object
                .elements(Kind::String, moment, view.origins())
                .next()?;
            std::str::from_utf8(&value).ok()?.parse().ok()
        })?)
    }
}
