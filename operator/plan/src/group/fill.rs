//! Gives a group a new primary: elects it, claims the next epoch, plans the promotion and describes the failover.

use tandem_api::InstanceName;

use super::decision::{Blocked, Clock, Decision, Group, Vacancy};
use super::withdraw::withdrawal;
use crate::claim::{Before, Claim};
use crate::detection::{Cause, is_booting};
use crate::election::{Candidate, Electorate, elect, held};
use crate::failover_start::{FailoverStart, Kind, Loss};
use crate::observed::{Observed, Process};
use crate::outcome::ClaimStep;
use crate::state::State;
use crate::step::Step;

/// Elects a primary once no instance is starting, because such an instance may have the newest data. The startup grace
/// period bounds the wait.
pub(super) fn fill_when_assembled(
    group: Group<'_>,
    claim: Option<&Claim>,
    vacancy: Vacancy,
    observed: &Observed,
    clock: Clock<'_>,
) -> Decision {
    let waiting_for: Vec<InstanceName> = group
        .instances
        .iter()
        .filter(|name| is_booting(name, observed, clock.timing))
        .cloned()
        .collect();
    if waiting_for.is_empty() {
        return fill(group, claim, vacancy, observed, clock);
    }
    let names: Vec<&str> = waiting_for.iter().map(InstanceName::as_str).collect();
    let what = names.join(", ");
    Decision::waiting(
        State::Assembling { waiting_for },
        format!("the first answer of {what}"),
        "it may hold the newest data",
    )
}

/// Claims the next epoch for the best candidate and plans its promotion, or reports that no instance is eligible.
pub(super) fn fill(
    group: Group<'_>,
    claim: Option<&Claim>,
    mut vacancy: Vacancy,
    observed: &Observed,
    clock: Clock<'_>,
) -> Decision {
    let holder = claim.map(|claim| &claim.instance);
    let passed = claim.map_or_else(Vec::new, |claim| {
        claim.passed_lately(clock.now_ms, clock.timing)
    });
    let awaited = holder.filter(|_| group.is_failover_paused);
    let eligible: Vec<InstanceName> = group
        .instances
        .iter()
        .filter(|name| vacancy.cause.is_none() || holder != Some(*name))
        .filter(|name| awaited.is_none_or(|awaited| awaited == *name))
        .cloned()
        .collect();
    let electorate = Electorate {
        candidates: &eligible,
        group: group.instances,
        server_id: group.server_id,
        holder,
        passed: &passed,
    };
    let mut election = elect(electorate, observed, clock.timing);
    let Some(chosen) = election.chosen else {
        return match awaited {
            Some(holder) => paused(holder),
            None => no_candidate(&vacancy, &election.candidates, observed),
        };
    };
    if let (Some(cause), Some(holder)) = (&vacancy.cause, holder) {
        let (own_records, total_records) = held_by(holder, group.server_id, observed);
        election.candidates.push(Candidate {
            instance: holder.clone(),
            own_records,
            total_records,
            refused: cause.to_string(),
        });
    }
    let before = before(group, claim, observed);
    let mut new = before.next(chosen, clock.now_ms, clock.timing);
    new.by_silence = vacancy.cause.as_ref().is_some_and(Cause::is_silence);
    if !before.is_open && new.from.is_some() {
        // Any missing writes are from the last primary that accepted writes.
        vacancy.old.clone_from(&new.from);
    }
    let mut decision = Decision::in_state(State::Opening {
        primary: new.instance.clone(),
        epoch: new.epoch,
    });
    decision.disruptive = Some(next_step(group, &new, observed, clock));
    decision.failover = Some(start_report(
        group,
        claim,
        &new,
        vacancy,
        election.candidates,
        observed,
    ));
    decision.claim = Some(ClaimStep {
        group: group.name.clone(),
        expected: claim.cloned(),
        claim: new,
    });
    decision
}

fn paused(holder: &InstanceName) -> Decision {
    let why = format!(
        "{holder} is lost, and spec.maintenance.pauseFailover is set; remove it, or run `kubectl tandem failover`"
    );
    let lost = State::Lost { why: why.clone() };
    let mut decision = Decision::waiting(
        lost,
        format!("the return of {holder}"),
        "failover is paused",
    );
    decision.blocked = Some(Blocked::new("FailoverPaused", why));
    decision
}

fn no_candidate(vacancy: &Vacancy, candidates: &[Candidate], observed: &Observed) -> Decision {
    let lost = match (&vacancy.cause, &vacancy.old) {
        (Some(cause), Some(old)) => {
            let seen = observed.instances.get(old);
            let trouble = seen.and_then(|seen| seen.placement.trouble.as_ref());
            let why = trouble.map_or_else(|| cause.kind(), ToString::to_string);
            format!("{old} is lost ({why}), and ")
        }
        _ => String::new(),
    };
    let others: Vec<String> = candidates
        .iter()
        .map(|candidate| format!("{} {}", candidate.instance, candidate.refused))
        .collect();
    let why = if others.is_empty() {
        format!("{lost}there is no replica to promote")
    } else {
        format!("{lost}no replica can be promoted: {}", others.join("; "))
    };
    let reason = if others.is_empty() {
        "NoReplica"
    } else {
        "NoEligibleReplica"
    };
    let lost = State::Lost { why: why.clone() };
    let mut decision = Decision::waiting(lost, "an instance that can be promoted", why.clone());
    decision.blocked = Some(Blocked::new(reason, why));
    decision.witnesses.clone_from(&vacancy.witnesses);
    decision
}

pub(super) fn start_report(
    group: Group<'_>,
    claim: Option<&Claim>,
    new: &Claim,
    vacancy: Vacancy,
    candidates: Vec<Candidate>,
    observed: &Observed,
) -> FailoverStart {
    let kind = match claim {
        None => Kind::First,
        Some(_) if vacancy.old.as_ref() == Some(&new.instance) => Kind::Resume,
        Some(_) => Kind::Failover,
    };
    let old_seen = vacancy
        .old
        .as_ref()
        .and_then(|old| observed.instances.get(old));
    let missing = |old: &InstanceName| {
        let had = held_by(old, group.server_id, observed).0;
        had.saturating_sub(held_by(&new.instance, group.server_id, observed).0)
    };
    let ended_ms_ago = old_seen.and_then(|seen| match &seen.process {
        Process::Exited { age_ms, .. } => Some(*age_ms),
        Process::Absent | Process::Running { .. } | Process::Unknown => None,
    });
    let silent_ms = old_seen
        .filter(|_| vacancy.cause.is_some())
        .map_or(0, |seen| seen.silent_ms);
    let answer_age_ms = old_seen
        .and_then(|seen| seen.answer.as_ref())
        .map_or(0, |answer| answer.age_ms);
    // The kubelet reports an exit seconds after the process has stopped answering.
    let lost_ms_ago = ended_ms_ago.map_or(silent_ms, |ended_ms| ended_ms.max(answer_age_ms));
    FailoverStart {
        group: group.name.clone(),
        kind,
        cause: vacancy.cause,
        witnesses: vacancy.witnesses,
        candidates,
        loss: Loss {
            known_missing_records: vacancy.old.as_ref().map_or(0, missing),
            unseen_ms: answer_age_ms.saturating_sub(ended_ms_ago.unwrap_or(0)),
        },
        old: vacancy.old,
        old_instance_id: old_seen
            .and_then(|seen| seen.last_status())
            .map(|status| status.instance_id.clone()),
        old_epoch: claim.map_or(0, |claim| claim.epoch),
        new: new.instance.clone(),
        epoch: new.epoch,
        lost_ms_ago,
    }
}

/// Returns the record counts in the last known status of an instance.
fn held_by(name: &InstanceName, server_id: u32, observed: &Observed) -> (u64, u64) {
    let status = observed
        .instances
        .get(name)
        .and_then(|seen| seen.last_status());
    status.map_or((0, 0), |status| held(status, server_id))
}

/// Returns the state from which the next claim of a group is derived.
pub(super) fn before<'a>(
    group: Group<'_>,
    claim: Option<&'a Claim>,
    observed: &Observed,
) -> Before<'a> {
    Before {
        claim,
        is_open: claim.is_some_and(|claim| has_opened(group, claim, observed)),
        epoch: highest_seen(group, claim, observed),
    }
}

/// Whether the holder has been promoted under a claim, which shows in any report of its epoch.
pub(super) fn has_opened(group: Group<'_>, claim: &Claim, observed: &Observed) -> bool {
    highest_seen(group, None, observed) >= claim.epoch
}

/// Returns the highest epoch of the group that any instance has reported.
fn highest_seen(group: Group<'_>, claim: Option<&Claim>, observed: &Observed) -> u64 {
    let of_instances = group
        .instances
        .iter()
        .filter_map(|name| observed.instances.get(name)?.last_status())
        .map(|status| status.epoch);
    let of_origins = observed
        .instances
        .values()
        .filter_map(|seen| seen.last_status())
        .flat_map(|status| &status.databases)
        .flat_map(|database| &database.version_vector)
        .filter(|row| row.server_id == group.server_id)
        .map(|row| row.epoch);
    let of_volumes = group
        .instances
        .iter()
        .filter_map(|name| observed.retained.get(name))
        .filter(|retained| retained.server_id == group.server_id)
        .map(|retained| retained.epoch);
    of_instances
        .chain(of_origins)
        .chain(of_volumes)
        .chain(claim.map(|claim| claim.epoch))
        .max()
        .unwrap_or(0)
}

/// Returns the next step of a promotion. Former holders of the claim are demoted first.
pub(super) fn next_step(
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Step {
    withdrawal(group, claim, observed, clock)
        .unwrap_or_else(|| promotion(group, claim, observed, clock))
}

pub(super) fn promotion(
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Step {
    let has_data = |name: &&InstanceName| {
        observed
            .heard(name, clock.timing)
            .is_some_and(|status| held(status, 0).1 > 0)
    };
    let collect_from = group
        .instances
        .iter()
        .filter(|name| **name != claim.instance)
        .filter(has_data)
        .cloned()
        .collect();
    Step::Promote {
        instance: claim.instance.clone(),
        epoch: claim.epoch,
        collect_from,
    }
}
