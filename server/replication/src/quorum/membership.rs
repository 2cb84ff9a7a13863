//! The task in which a leader maintains its voters and its charter. Without an operator, it derives the preferences from
//! `sync-voters`, `election-timeout` and each voter's `replica-priority`.

use super::charter::steer;
use super::listed::Attendance;
use super::request::{Request, ask_all};
use crate::links::Links;
use crate::node::Node;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::base::machine::uptime_ms;
use tandem_link::quorum::QuorumError;
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{
    Charter, CharterStamp, ELECTORS_MIN, ElectionMode, Preferences, Seats, Term,
};
use tokio::task::block_in_place;
use tokio::time::timeout;

/// Longest pause between two rounds.
const PAUSE: Duration = Duration::from_millis(200);
/// Interval at which the other instances are asked.
const ASK_PERIOD_MS: u64 = 1_000;
/// Time for which they are asked in every round instead, once something is amiss.
const HURRY_MS: u64 = 5_000;

/// The last answers of the listed instances to the leader of a term.
#[derive(Debug, Default)]
struct Census {
    term: Term,
    roll: Attendance,
    /// The priorities of the voters that have answered the last call.
    priorities: BTreeMap<InstanceId, u32>,
    asked_at_ms: u64,
    amiss_since_ms: Option<u64>,
}

/// Runs until the server stops.
pub async fn run(node: Arc<dyn Node>, links: Arc<Links>) {
    let instance = &**node.instance();
    let warnings = LogLimiter::new();
    let mut census = Census::default();
    loop {
        let generation = instance.generation();
        if let Some(term) = instance.quorum.leading() {
            if census.term != term {
                census = Census {
                    term,
                    ..Census::default()
                };
            }
            let reviewed = census.review(&*node, &links).await;
            let steered = block_in_place(|| steer(instance));
            if let Err(error) = reviewed.and(steered)
                && let Some(omitted) = warnings.admit()
            {
                tracing::warn!(%error, omitted, "failed to change the voters");
            }
        }
        drop(timeout(PAUSE, instance.changed(generation)).await);
    }
}

impl Census {
    /// Compares the group with the configuration. The client ports are asked only while something is amiss.
    async fn review(&mut self, node: &dyn Node, links: &Arc<Links>) -> Result<(), QuorumError> {
        let instance = &**node.instance();
        let listed = instance.config.read().sync_voters.len();
        if listed == 0 {
            return Ok(());
        }
        let Some(leader) = instance.quorum_status().and_then(|it| it.leader) else {
            return Ok(());
        };
        let current = &leader.voters.current;
        let are_in_sync = current.iter().all(|id| leader.in_sync.contains(id));
        let lacks_priorities = listed >= ELECTORS_MIN && self.priorities.len() < listed;
        let is_amiss = !are_in_sync || lacks_priorities || !self.roll.shows(current);
        let is_due = self.begin_round(is_amiss, uptime_ms());
        if is_amiss && is_due {
            self.roll = Attendance::call(links).await;
            if !instance.quorum.is_bound() {
                self.roll.seat_newcomers(node, self.term, &leader.voters)?;
            }
            self.roll.repoint_others(links, self.term).await;
        }
        if listed < ELECTORS_MIN {
            self.priorities.clear();
            self.prefer(instance, |_| Some(Preferences::default()));
            return Ok(());
        }

        let found = self.roll.members(&instance.meta().cluster_id);
        let address_of = |id: &InstanceId| instance.neighbours.address_of(id);
        let taken: Vec<_> = found.iter().filter_map(address_of).collect();
        let is_replaced = |id: &InstanceId| address_of(id).is_none_or(|it| taken.contains(&it));
        let voters = choose_voters(current, found, listed, is_replaced);
        if is_due {
            let limit = instance.call_timeout();
            self.priorities = ask_all(links, voters.clone(), &Request::Priority, limit).await;
        }
        let own = instance.config.read().replica_priority;
        self.priorities.insert(instance.quorum.id().clone(), own);
        let election_timeout = instance.config.read().election_timeout;
        self.prefer(instance, |charter| {
            self.preferences(charter, voters, election_timeout)
        });
        Ok(())
    }

    /// Returns whether this round asks the other instances.
    fn begin_round(&mut self, is_amiss: bool, now_ms: u64) -> bool {
        self.amiss_since_ms = is_amiss.then_some(self.amiss_since_ms.unwrap_or(now_ms));
        let is_hurried = self.amiss_since_ms.is_some_and(|it| now_ms < it + HURRY_MS);
        let is_due = is_hurried || now_ms >= self.asked_at_ms + ASK_PERIOD_MS;
        if is_due {
            self.asked_at_ms = now_ms;
        }
        is_due
    }

    /// Returns the preferences for a group that elects. Elections begin only when every voter answers calls.
    fn preferences(
        &self,
        charter: Option<&Charter>,
        voters: Seats,
        election_timeout: Option<Duration>,
    ) -> Option<Preferences> {
        let binding = charter.filter(|it| it.is_binding());
        let mut wanted = Preferences {
            mode: ElectionMode::Paused,
            ..Preferences::default()
        };
        for id in &voters {
            let stored = binding.map(|it| it.priority_of(id));
            let priority = self.priorities.get(id).copied().or(stored)?;
            wanted.priorities.insert(id.clone(), priority);
        }
        wanted.voters = voters;
        if let Some(limit) = election_timeout {
            wanted.mode = ElectionMode::Automatic;
            wanted.timing.election_timeout_ms = limit.as_millis() as u64;
        }
        Some(wanted)
    }

    /// States the preferences that follow from the current charter, unless the leader has them already.
    fn prefer(
        &self,
        instance: &Instance,
        derive: impl FnOnce(Option<&Charter>) -> Option<Preferences>,
    ) {
        let status = instance.quorum_status().unwrap_or_default();
        let charter = status.charter.as_deref();
        let Some(wanted) = derive(charter) else {
            return;
        };
        let is_stated = match status.leader.and_then(|it| it.pending) {
            Some(pending) => *pending == wanted,
            None => wanted.are_met_by(charter),
        };
        if is_stated {
            return;
        }
        // The charter or the term may have changed meanwhile. The next round tries again.
        if let Err(error) =
            instance
                .quorum
                .prefer(self.term.epoch, CharterStamp::of(charter), wanted)
        {
            tracing::debug!(%error, "preferences refused");
        }
    }
}

/// Returns the voters for a list of `listed` addresses, at which the instances in `found` have answered.
///
/// A voter that does not answer keeps its seat for as long as a silent address may be its own.
fn choose_voters(
    current: &[InstanceId],
    mut found: Seats,
    listed: usize,
    is_replaced: impl Fn(&InstanceId) -> bool,
) -> Seats {
    let silent = listed.saturating_sub(found.len());
    let mut absent = current.to_vec();
    absent.retain(|id| silent > 0 && !found.contains(id));
    if absent.len() > silent {
        absent.retain(|id| !is_replaced(id));
        if absent.len() != silent {
            return current.to_vec();
        }
    }
    found.append(&mut absent);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seats(ids: &str) -> Seats {
        ids.chars().map(|id| id.to_string().into()).collect()
    }

    #[test]
    fn a_silent_voter_keeps_its_seat_while_a_listed_address_may_be_its_own() {
        for (current, found, listed, replaced, expected) in [
            ("abc", "ab", 3, "", "abc"),
            ("abc", "abx", 3, "", "abx"),
            ("abc", "abc", 4, "", "abc"),
            ("abc", "abd", 4, "", "abdc"),
            ("abcd", "abc", 3, "", "abc"),
            ("abcd", "ab", 3, "", "abcd"),
            ("abcde", "abcx", 5, "d", "abcxe"),
            ("abcde", "abcx", 5, "de", "abcde"),
        ] {
            let is_replaced = |id: &InstanceId| replaced.contains(id.as_str());
            let chosen = choose_voters(&seats(current), seats(found), listed, is_replaced);
            assert_eq!(chosen, seats(expected), "{current} {found} {listed}");
        }
    }
}
