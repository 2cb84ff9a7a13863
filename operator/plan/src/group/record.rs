//! Writes the claim for a leader that its voters have chosen, and describes each election since the last claim.

use tandem_api::InstanceName;
use tandem_proto::status::quorum::{Charter, Election, ElectionCause};
use tandem_proto::{Epoch, InstanceId};

use super::decision::{Clock, Decision, Group};
use super::replicas::reconcile_replicas;
use super::roll::Present;
use crate::claim::Claim;
use crate::detection::Cause;
use crate::failover_start::{FailoverKind, FailoverStart, Loss};
use crate::observed::{InstanceObservation, Observed, Process, promised};
use crate::outcome::ClaimStep;
use crate::state::State;

/// Records a leader that has won a term since the claim. Its own record of the election follows its first write, so this
/// waits for that record unless none is to be expected.
pub(super) fn record_elections(
    group: Group<'_>,
    claim: &Claim,
    leader: Present<'_>,
    observed: &Observed,
    clock: Clock<'_>,
) -> Decision {
    let status = leader.status;
    let term = promised(status);
    let known = status.quorum.iter().flat_map(|it| &it.elections);
    let mut elections: Vec<Election> = known.cloned().collect();
    elections.retain(|it| {
        let winner = name_of(&it.to, group, claim, observed);
        it.term <= term && winner.is_some_and(|name| claim.is_superseded_by(name, it.term))
    });
    if elections.last().is_none_or(|it| it.term != term) {
        // A winner's first charter is the one under which it was elected.
        let is_elected = |it: &Charter| it.is_binding() && it.stamp.version <= 1;
        if status.charter().is_some_and(is_elected)
            && status.leader().is_some_and(|it| !it.has_lost_majority)
        {
            return awaiting_majority(leader);
        }
        if term.epoch != claim.epoch || *leader.name != claim.instance {
            elections.push(Election {
                term,
                to: status.instance_id.clone(),
                opened_ms: status.now_ms,
                ..Election::default()
            });
        }
    }
    let now_ms = clock_of(leader, observed);
    let mut starts: Vec<FailoverStart> = Vec::new();
    for election in &elections {
        let start = describe(election, starts.last(), now_ms, group, claim, observed);
        starts.extend(start);
    }
    let mut new = claim.recording(leader.name, term, clock.now_ms, clock.timing);
    let latest = starts.pop();
    if let Some(start) = &latest {
        new.from.clone_from(&start.old);
        new.by_silence = start.cause.as_ref().is_some_and(Cause::is_silence);
    }
    Decision {
        failover: latest,
        earlier_failovers: starts,
        ..replace_claim(group, claim, new, observed, clock)
    }
}

/// Describes the election that the holder of the claim has won. The operator that recorded it may have stopped before it
/// stored the report.
pub(super) fn recorded_election(
    group: Group<'_>,
    claim: &Claim,
    holder: Present<'_>,
    observed: &Observed,
) -> Option<FailoverStart> {
    let mut elections = holder.status.quorum.as_ref()?.elections.iter();
    let election = elections.find(|it| it.term.epoch == claim.epoch && it.from != it.to)?;
    name_of(&election.from, group, claim, observed)?;
    let now_ms = clock_of(holder, observed);
    let mut start = describe(election, None, now_ms, group, claim, observed)?;
    start.old_epoch = Epoch(claim.epoch.0.saturating_sub(1));
    Some(start)
}

/// Returns the time on the clock of a voter, by which elections are dated. It may differ from that of the operator.
fn clock_of(voter: Present<'_>, observed: &Observed) -> u64 {
    let seen = observed.instances.get(voter.name);
    let age_ms = seen
        .and_then(|it| it.answer.as_ref())
        .map_or(0, |it| it.age_ms);
    voter.status.now_ms.saturating_add(age_ms)
}

/// Returns the decision for a voter that is about to accept writes.
pub(super) fn awaiting_majority(voter: Present<'_>) -> Decision {
    let state = State::Opening {
        primary: voter.name.clone(),
        epoch: promised(voter.status).epoch,
    };
    let what = format!("the election of {}", voter.name);
    Decision::waiting(state, what, "no majority follows it yet")
}

/// Replaces a claim by that of a leader that serves already. Steps wait for the next plan, because the answers of the
/// other instances may predate the election.
pub(super) fn replace_claim(
    group: Group<'_>,
    claim: &Claim,
    new: Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Decision {
    let mut decision = reconcile_replicas(group, &new, observed, clock);
    decision.disruptive = None;
    decision.repairs.clear();
    decision.claim = Some(ClaimStep {
        group: group.name.clone(),
        expected: Some(claim.clone()),
        claim: new,
    });
    decision
}

/// Returns the instance that has, or had, the data directory with this id.
pub(super) fn name_of<'a>(
    id: &InstanceId,
    group: Group<'a>,
    claim: &'a Claim,
    observed: &Observed,
) -> Option<&'a InstanceName> {
    let has_id = |name: &&InstanceName| {
        observed
            .last_status(name)
            .is_some_and(|it| it.instance_id == *id)
    };
    let found = group.instances.iter().find(has_id);
    found.or_else(|| claim.electorate.as_ref()?.name_of(id))
}

/// Describes an election that followed `previous`, or else the claim. `now_ms` is on the clock of the voters.
fn describe(
    election: &Election,
    previous: Option<&FailoverStart>,
    now_ms: u64,
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
) -> Option<FailoverStart> {
    let new = name_of(&election.to, group, claim, observed)?;
    let last_known = previous.map_or(&claim.instance, |it| &it.new);
    let old = name_of(&election.from, group, claim, observed).unwrap_or(last_known);
    let seen = observed.instances.get(old);
    let answer = seen.and_then(|it| it.answer.as_ref());
    let answered_ms = answer.map_or(now_ms, |it| now_ms.saturating_sub(it.age_ms));
    let lost_ms = election
        .last_served_ms
        .unwrap_or(answered_ms)
        .min(election.opened_ms);
    let outage_ms = election.opened_ms - lost_ms;
    let epoch = election.term.epoch;
    let mut old_epoch = previous.map_or(claim.epoch, |it| it.epoch);
    if old_epoch == epoch && last_known != new {
        // The claim was that of a switchover, which has lost its epoch to this election.
        old_epoch = Epoch(epoch.0.saturating_sub(1));
    }
    let kind = match election.cause {
        _ if old == new => FailoverKind::Resume,
        ElectionCause::Shutdown | ElectionCause::Transfer => FailoverKind::Switchover,
        _ => FailoverKind::Failover,
    };
    // A plain restart has no cause, and so raises no alert.
    let is_restart = old == new && election.cause == ElectionCause::Resigned;
    let is_known = election.last_served_ms.is_some();
    Some(FailoverStart {
        group: group.name.clone(),
        kind,
        cause: (!is_restart).then(|| cause(election, seen, outage_ms)),
        witnesses: Vec::new(),
        candidates: Vec::new(),
        old: Some(old.clone()),
        old_instance_id: None,
        old_epoch,
        new: new.clone(),
        epoch,
        lost_ms_ago: now_ms.saturating_sub(lost_ms).max(outage_ms),
        outage_ms: is_known.then_some(outage_ms),
        loss: Loss::default(),
    })
}

/// Returns the cause that the voters give, with the details that only the operator sees in the old primary.
fn cause(election: &Election, old: Option<&InstanceObservation>, outage_ms: u64) -> Cause {
    let status = old.and_then(InstanceObservation::last_status);
    // An answer from after its replacement says nothing about the cause.
    let leading = status.filter(|it| it.leader().is_some() && promised(it) < election.term);
    let is_prompt = old.is_some_and(|it| it.has_answered() && it.missed_probes == 0);
    match election.cause {
        ElectionCause::Crashed => match old.map(|it| &it.process) {
            Some(Process::Exited { how, .. }) => Cause::Exited { how: how.clone() },
            _ => Cause::Exited {
                how: "it refuses connections".into(),
            },
        },
        ElectionCause::Silent if leading.is_none() || !is_prompt => Cause::Hung {
            silent_ms: outage_ms,
        },
        ElectionCause::Silent | ElectionCause::Isolated => Cause::NoMajority,
        ElectionCause::Unfit if status.is_some_and(|it| it.poisoned) => Cause::Poisoned,
        ElectionCause::Unfit => Cause::Defect {
            why: "its disk failed or hung, or its workers hung".into(),
        },
        ElectionCause::Resigned => Cause::Resigned,
        ElectionCause::Shutdown => Cause::Leaving {
            why: "it was shutting down".into(),
        },
        ElectionCause::Transfer => Cause::Requested,
        ElectionCause::Outbid => Cause::EpochUsed,
        ElectionCause::Unknown => Cause::Elected,
    }
}
