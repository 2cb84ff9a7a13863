//! Checks the guarantees of elections:
//!
//! - An epoch has one leader.
//! - Without the operator, a healthy majority whose voters reach each other serves again within a bound.
//! - No election ends the term of a healthy leader that a majority has been voting for.
//! - Once a pause is settled, only the last leader wins without a command.
//! - Only a restored volume is reported as restored.

use crate::candidacy::Motive;
use crate::failure::Failure;
use crate::world::World;
use std::collections::BTreeMap;
use tandem_link::quorum::LEASE_MS;
use tandem_proto::status::quorum::{Charter, CharterStamp, ElectionMode, Term};
use tandem_proto::{Epoch, InstanceId};

/// Time after which no notice from before a vote counts in a pre-vote.
const STEADY_MS: u64 = 1_500;
/// Time for an election, including a split vote, if links are fast.
const ELECTION_MS_MAX: u64 = 4_000;
/// The same if voters may take long to catch up.
const SLOW_ELECTION_MS_MAX: u64 = 60_000;

/// A period in which a group could serve, and does not. Each fault begins a new one.
#[derive(Debug)]
struct Outage {
    since_ms: u64,
    /// For each healthy instance, those that it reaches.
    reach: BTreeMap<usize, Vec<usize>>,
}

/// The history of the elections of one group.
#[derive(Debug, Default)]
pub(crate) struct Scrutiny {
    winners: BTreeMap<Epoch, InstanceId>,
    /// The latest charter that any instance has stored.
    pub(crate) charter: Charter,
    /// The latest charter that a leader has reported as settled.
    settled: CharterStamp,
    /// The term for which each instance has been voting without a gap, and since when.
    support: BTreeMap<InstanceId, (Term, u64)>,
    /// The term of a healthy leader, and the instance that has stood against it.
    challenge: Option<(Term, InstanceId)>,
    outage: Option<Outage>,
    violation: Option<Failure>,
}

impl Scrutiny {
    /// Whether the voters are expected to elect now.
    pub(crate) fn is_election_due(&self) -> bool {
        self.outage.is_some()
    }
}

impl World {
    /// Notes that an instance stands by itself.
    pub(crate) fn note_candidacy(&mut self, at: usize, epoch: Epoch) {
        let name = self.name(at);
        self.say(|| format!("{name} stands for epoch {epoch}"));
        self.report.candidacies += 1;
        let scrutiny = &mut self.scrutinies[self.instances[at].group];
        let charter = &scrutiny.charter;
        let is_steady = |id: &InstanceId| {
            let support = scrutiny.support.get(id);
            support.is_some_and(|(term, since_ms)| {
                *term == charter.stamp.term && self.now_ms >= since_ms + STEADY_MS
            })
        };
        if charter.leader != name
            && scrutiny.settled == charter.stamp
            && is_steady(&charter.leader)
            && charter.voters.has_majorities(is_steady)
        {
            scrutiny.challenge = Some((charter.stamp.term, name));
        }
    }

    /// Notes that an instance has won a term, whether or not a majority will follow it.
    pub(crate) fn note_winner(&mut self, at: usize, term: Term, motive: Motive) {
        let name = self.name(at);
        self.say(|| format!("{name} wins term {term}: {motive:?}"));
        self.report.elections += u64::from(motive == Motive::Election);
        let scrutiny = &mut self.scrutinies[self.instances[at].group];
        let first = scrutiny
            .winners
            .entry(term.epoch)
            .or_insert_with(|| name.clone());
        let charter = &scrutiny.charter;
        let is_paused = charter.mode == ElectionMode::Paused && scrutiny.settled == charter.stamp;
        if *first != name {
            let text = format!("{first} and {name} have won epoch {}", term.epoch);
            scrutiny.violation = Some(Failure::new("two leaders", text));
        } else if is_paused
            && motive == Motive::Election
            && charter.leader != name
            && term > charter.stamp.term
        {
            scrutiny.violation = Some(Failure::new("election in a pause", name.as_str()));
        }
    }

    pub(crate) fn check_elections(&mut self) -> Result<(), Failure> {
        for group in 0..self.scrutinies.len() {
            if let Some(failure) = self.scrutinies[group].violation.take() {
                return Err(failure);
            }
            self.note_support(group);
            self.check_challenge(group)?;
            self.check_outage(group)?;
        }
        let original = self.instances.iter().filter(|it| !it.is_restored);
        let alarm = original
            .filter_map(|it| it.electing.as_ref())
            .find_map(|it| it.elector.report().restored);
        alarm.map_or(Ok(()), |evidence| {
            Err(Failure::new("false alarm", evidence))
        })
    }

    fn is_healthy(&self, at: usize) -> bool {
        let instance = &self.instances[at];
        instance.obstacle().is_none()
            && instance.pause.is_none()
            && instance.terminated_ms.is_none()
            && !instance.is_full()
            && !self.full_until.contains_key(&at)
    }

    /// Whether an instance accepts writes under a lease.
    pub(crate) fn is_serving(&self, at: usize) -> bool {
        let instance = &self.instances[at];
        instance.role.is_writable()
            && instance.obstacle().is_none()
            && instance.pause.is_none()
            && instance.quorum().lease_end_ms() > Some(self.uptime_ms(at))
    }

    fn note_support(&mut self, group: usize) {
        let before = std::mem::take(&mut self.scrutinies[group].support);
        for at in self.group(group) {
            let name = self.name(at);
            let status = self.instances[at].quorum().status(self.uptime_ms(at), 0);
            let is_voting = self.is_healthy(at)
                && status.unheard_ms < LEASE_MS
                && (status.promised_to != name || self.is_serving(at));
            let scrutiny = &mut self.scrutinies[group];
            if is_voting {
                let kept = before
                    .get(&name)
                    .filter(|(term, _)| *term == status.promised);
                scrutiny.support.insert(
                    name,
                    kept.copied().unwrap_or((status.promised, self.now_ms)),
                );
            }
            let Some(charter) = status.charter else {
                continue;
            };
            if status.leader.is_some_and(|it| it.is_settled) {
                scrutiny.settled = scrutiny.settled.max(charter.stamp);
            }
            if charter.stamp > scrutiny.charter.stamp {
                scrutiny.charter.clone_from(&charter);
                self.report.joint_charters += u64::from(!charter.voters.earlier.is_empty());
                self.say(|| {
                    format!(
                        "charter {}: {} {:?}",
                        charter.stamp, charter.mode, charter.voters
                    )
                });
            }
        }
    }

    fn check_challenge(&self, group: usize) -> Result<(), Failure> {
        if let Some((term, candidate)) = &self.scrutinies[group].challenge
            && self
                .group(group)
                .all(|at| self.instances[at].quorum().leading() != Some(*term))
        {
            let text = format!("{candidate} has ended term {term}");
            return Err(Failure::new("healthy leader deposed", text));
        }
        Ok(())
    }

    fn check_outage(&mut self, group: usize) -> Result<(), Failure> {
        let before = self.scrutinies[group].outage.take();
        if self.absent_until_ms.is_none() || self.group(group).any(|at| self.is_serving(at)) {
            return Ok(());
        }
        let healthy = || self.group(group).filter(|at| self.is_healthy(*at));
        let reached = |from| {
            healthy()
                .filter(|to| self.is_connected(from, *to))
                .collect()
        };
        let reach: BTreeMap<usize, Vec<usize>> = healthy().map(|at| (at, reached(at))).collect();
        if !self.has_able_majority(group, &reach) {
            return Ok(());
        }
        let since_ms = before
            .filter(|it| it.reach == reach)
            .map_or(self.now_ms, |it| it.since_ms);
        if self.now_ms > since_ms + self.outage_ms_max(group) {
            let text = format!(
                "group {} could serve since {since_ms}\n{}",
                group + 1,
                self.describe()
            );
            return Err(Failure::new("no election", text));
        }
        self.scrutinies[group].outage = Some(Outage { since_ms, reach });
        Ok(())
    }

    /// Whether some voters reach each other, vouch for their writes, and may elect. They may not learn the latest
    /// charter of the group, so both that and their own have to allow it.
    fn has_able_majority(&self, group: usize, reach: &BTreeMap<usize, Vec<usize>>) -> bool {
        let sound = reach
            .keys()
            .copied()
            .filter(|at| !self.instances[*at].is_impaired());
        let voters: Vec<(usize, Charter)> = sound
            .filter_map(|at| Some((at, self.instances[at].quorum().charter()?)))
            .collect();
        (1..1_usize << voters.len()).any(|mask| {
            let places = (0..voters.len()).filter(|place| mask & (1 << place) != 0);
            let chosen: Vec<_> = places.map(|place| &voters[place]).collect();
            let is_chosen =
                |id: &InstanceId| chosen.iter().any(|(at, _)| self.instances[*at].name == *id);
            let admits = |it: &Charter| {
                it.mode == ElectionMode::Automatic && it.voters.has_majorities(is_chosen)
            };
            let known = chosen.iter().map(|(_, it)| it).max_by_key(|it| it.stamp);
            chosen
                .iter()
                .all(|(from, _)| chosen.iter().all(|(to, _)| reach[from].contains(to)))
                && known.is_some_and(admits)
                && admits(&self.scrutinies[group].charter)
        })
    }

    /// Returns the time for an election, plus the waits that voters add on purpose.
    fn outage_ms_max(&self, group: usize) -> u64 {
        let timing = self.scrutinies[group].charter.timing;
        let electing = self
            .group(group)
            .filter_map(|at| self.instances[at].electing.as_ref());
        let reports: Vec<_> = electing.map(|it| it.elector.report()).collect();
        let grace_ms = reports.iter().map(|it| it.grace_ms).max().unwrap_or(0);
        let mut wait_ms = timing.election_timeout_ms + grace_ms;
        // A leader waits longer for voters that answer its calls, and do not vote.
        if !self.jams.is_empty() {
            wait_ms *= 6;
        }
        // A skewed clock can double the cooldown.
        if reports.iter().any(|it| !it.elections.is_empty()) {
            wait_ms += 2 * timing.cooldown_ms;
        }
        if self.settings.has_fast_links() {
            wait_ms + ELECTION_MS_MAX
        } else {
            wait_ms + SLOW_ELECTION_MS_MAX
        }
    }
}
