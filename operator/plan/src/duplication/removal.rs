//! Ends duplications that are no longer declared, once both clusters have the writes from before that moment.
//!
//! No timeout ends the wait. Only the user can [give up](crate::RequestKind::Abandon) the writes.

use std::collections::BTreeMap;

use tandem_api::InstanceName;
use tandem_proto::status::duplication::{Direction, DuplicationStatus, Phase};

use super::gateway::RemoteView;
use super::step::Command;
use super::wanted::Wanted;
use crate::fleet::Fleet;

/// Time in which an object can be created again, as by `kubectl replace --force`, in which a cluster reports its latest
/// writes, and in which it learns that the other side has ended.
const GRACE_MS: u64 = 2000;

/// Progress of the removal of one duplication. Clients may keep writing, so the lag need not ever reach zero.
#[derive(Debug, Clone, Copy)]
struct Handover {
    /// When the removal began, or when the clusters were last disconnected.
    since_ms: u64,
    /// Likewise, or when no session measured the lag, which then starts again.
    measured_ms: u64,
    /// Number of received records at which the writes of the other cluster are here.
    goal: Option<u64>,
}

/// The removals in progress. They start again with each gateway, because they refer to its counters.
#[derive(Debug, Default)]
pub(super) struct Removals {
    gateway: Option<InstanceName>,
    /// By id of the duplication: those of the last plan, and those that this one has continued.
    previous: BTreeMap<u64, Handover>,
    current: BTreeMap<u64, Handover>,
    /// For each undeclared remote, when it last had a duplication.
    used_ms: BTreeMap<String, u64>,
}

/// Whether a remote is defined like an external member. Its declaration is gone by now.
pub(super) fn was_member(fleet: &Fleet, found: &RemoteView<'_>) -> bool {
    let is_both = |one: &&DuplicationStatus| one.terms.direction == Direction::Both;
    fleet.hub().is_some()
        && found
            .remote
            .is_some_and(|remote| remote.addresses.is_empty())
        && found.duplications.iter().all(is_both)
}

/// Whether a remote is the writer of a database that is exchanged with a remaining one. The servers
/// would keep that database closed after the removal.
pub(super) fn writes_for_others(found: &RemoteView<'_>, remaining: &[Wanted<'_>]) -> bool {
    found.duplications.iter().any(|one| {
        let mut others = remaining.iter().flat_map(|other| &other.terms).flatten();
        one.writer.cluster.as_ref() == Some(&one.terms.remote)
            && others.any(|other| {
                other.database == one.terms.database && other.direction == Direction::Both
            })
    })
}

impl Removals {
    /// Begins a plan. A removal that the last one has not continued starts again.
    pub(super) fn begin_plan(&mut self, gateway: Option<&InstanceName>) {
        if gateway != self.gateway.as_ref() {
            *self = Self {
                gateway: gateway.cloned(),
                ..Self::default()
            };
        }
        self.previous = std::mem::take(&mut self.current);
    }

    /// Returns the commands that remove all of these duplications with one remote, or else what they wait for.
    pub(super) fn remove(
        &mut self,
        leaving: &RemoteView<'_>,
        is_abandoned: bool,
        now_ms: u64,
    ) -> Result<Vec<Command>, String> {
        let mut obstacles = Vec::new();
        for one in &leaving.duplications {
            let known = self.previous.get(&one.id).copied();
            let handover = self
                .current
                .entry(one.id)
                .or_insert(known.unwrap_or(Handover::new(now_ms)));
            obstacles.extend(handover.obstacle(one, leaving, now_ms));
        }
        match obstacles.into_iter().next() {
            Some(obstacle) if !is_abandoned => Err(obstacle),
            _ => {
                let all = leaving.duplications.iter();
                Ok(all
                    .map(|it| Command::Remove(it.terms.database, it.id))
                    .collect())
            }
        }
    }

    /// Whether the key of an undeclared remote can go. That closes the connection, over which the other cluster has to
    /// learn of the end first, or its own removal would wait for this cluster.
    pub(super) fn may_forget(&mut self, name: &str, found: &RemoteView<'_>, now_ms: u64) -> bool {
        let used_ms = self.used_ms.entry(name.into()).or_insert(now_ms);
        if !found.duplications.is_empty() {
            *used_ms = now_ms;
        }
        now_ms >= *used_ms + GRACE_MS
    }
}

impl Handover {
    fn new(now_ms: u64) -> Self {
        Self {
            since_ms: now_ms,
            measured_ms: now_ms,
            goal: None,
        }
    }

    /// Returns what the removal waits for.
    fn obstacle(
        &mut self,
        one: &DuplicationStatus,
        found: &RemoteView<'_>,
        now_ms: u64,
    ) -> Option<String> {
        let (remote, database) = (&one.terms.remote, one.terms.database);
        // Before its start, and after the other side has ended, a duplication can deliver nothing.
        let can_deliver = one.phase >= Phase::Copy;
        if can_deliver && !found.is_connected() {
            *self = Self::new(now_ms);
            let why = found.remote.map_or("", |it| &it.reason);
            return Some(format!("{remote} is not connected: {why}"));
        }
        let is_due = now_ms >= self.since_ms + GRACE_MS;
        if !is_due {
            return Some(format!("{remote} has yet to report its last writes"));
        }
        if !can_deliver {
            return None;
        }
        let received = one.traffic.received_records;
        let goal = *self.goal.get_or_insert(received + one.incoming);
        let has_received = one.incoming == 0 || received >= goal;
        // The lag is the age of the oldest pending record, but only while a session measures it.
        let is_measured = one.phase == Phase::Log && one.reason.is_empty();
        if !is_measured {
            self.measured_ms = now_ms;
        }
        let is_later = self.measured_ms + one.lag_ms + GRACE_MS <= now_ms;
        let has_sent = one.pending == 0 || is_later;
        if has_received && has_sent {
            return None;
        }
        let why = match (one.phase, one.reason.as_str()) {
            (Phase::Paused, _) => " (it is paused; declare it again, and resume it)".into(),
            (_, "") => String::new(),
            (_, reason) => format!(" ({reason})"),
        };
        Some(format!(
            "database {database} has {} records to send to {remote}, and {} to receive{why}",
            one.pending, one.incoming
        ))
    }
}
