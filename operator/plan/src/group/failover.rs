//! Gives a group a new primary: elects it, claims the next epoch, plans the promotion and describes the failover.

use tandem_api::InstanceName;
use tandem_proto::Epoch;
use tandem_proto::status::quorum::Charter;
use tandem_proto::status::{InstanceStatus, LinkKind};

use super::decision::{Blocked, Clock, Decision, Group, Vacancy};
use super::roll::Roll;
use super::voters::{next_electorate, without_majority_ms};
use super::withdraw::withdrawal;
use crate::claim::{Claim, ClaimHistory};
use crate::detection::{Cause, is_booting};
use crate::election::{Candidate, ElectionInput, elect, records_from, total_records};
use crate::electorate::Electorate;
use crate::failover_start::{FailoverKind, FailoverStart, Loss};
use crate::observed::{Observed, Process};
use crate::outcome::ClaimStep;
use crate::state::State;
use crate::step::{QuorumPromotion, Step};

/// Number of epochs that a change to Async mode skips while a charter is in force. Voters that are cut off may go on
/// electing, and must not reach the epoch of the new primary.
const OVERRIDE_EPOCHS: u64 = 1000;

/// Elects a primary once no instance is starting, because such an instance may have the newest data. The startup grace
/// period bounds the wait.
pub(super) fn elect_primary_after_startup(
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
        return elect_primary(group, claim, vacancy, observed, clock);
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
pub(super) fn elect_primary(
    group: Group<'_>,
    claim: Option<&Claim>,
    mut vacancy: Vacancy,
    observed: &Observed,
    clock: Clock<'_>,
) -> Decision {
    let holder = claim.map(|claim| &claim.instance);
    let passed = claim.map_or_else(Vec::new, |claim| {
        claim.recent_failed_promotions(clock.now_ms, clock.timing)
    });
    let awaited = holder.filter(|_| group.is_failover_paused);
    let eligible: Vec<InstanceName> = group
        .instances
        .iter()
        .filter(|name| vacancy.cause.is_none() || holder != Some(*name))
        .filter(|name| awaited.is_none_or(|awaited| awaited == *name))
        .cloned()
        .collect();
    let has_history = highest_epoch(group, claim, observed) > Epoch::NONE;
    let electorate = next_electorate(group, claim, has_history, observed, clock);
    let input = ElectionInput {
        candidates: &eligible,
        group: group.instances,
        server_id: group.server_id,
        holder,
        passed: &passed,
        electorate: electorate.as_ref(),
    };
    let mut election = elect(input, observed, clock.timing);
    let Some(chosen) = election.chosen else {
        return match awaited {
            Some(holder) => paused(holder),
            None => no_candidate(&vacancy, &election.candidates, observed),
        };
    };
    if let (Some(cause), Some(holder)) = (&vacancy.cause, holder) {
        let failed = Candidate::new(holder, group.server_id, cause.to_string(), observed);
        election.candidates.push(failed);
    }
    debug_assert!(
        group.instances.contains(&chosen),
        "{chosen} was elected in another group"
    );
    let history = claim_history(group, claim, electorate.as_ref(), observed);
    let mut new = history.next_claim(chosen, clock.now_ms, clock.timing);
    new.by_silence = vacancy.cause.as_ref().is_some_and(Cause::is_silence);
    if !history.was_promoted && new.from.is_some() {
        // Any missing writes are from the last primary that accepted writes.
        vacancy.old.clone_from(&new.from);
    }
    let mut start = failover_start(group, claim, &new, vacancy, election.candidates, observed);
    if claim.is_some() {
        note_lost_volumes(&mut start, group, observed);
    }
    let cut_off_ms = claim.and_then(|claim| without_majority_ms(claim, observed, clock));
    start.lost_ms_ago = start.lost_ms_ago.max(cut_off_ms.unwrap_or(0));
    open_epoch(group, claim, new, start, observed, clock)
}

/// Makes a promotion a failure if the new primary is empty, although other groups have writes of its own.
fn note_lost_volumes(start: &mut FailoverStart, group: Group<'_>, observed: &Observed) {
    let is_empty =
        |it: &InstanceStatus| !it.hub && it.epoch == Epoch::NONE && total_records(it) == 0;
    let others = observed
        .instances
        .iter()
        .filter(|(name, _)| !group.instances.contains(name));
    let answers = others.filter_map(|(_, seen)| seen.answer.as_ref());
    if !observed.last_status(&start.new).is_some_and(is_empty)
        || answers
            .clone()
            .all(|it| records_from(&it.status, group.server_id) == 0)
        || matches!(start.cause, Some(Cause::NotOpened { .. }))
    {
        return;
    }
    let held_ms_ago = answers.filter_map(|answer| {
        let mut lags = answer.status.sites.groups.iter();
        Some(lags.find(|it| it.server_id == group.server_id)?.lag_ms? + answer.age_ms)
    });
    start.kind = FailoverKind::Failover;
    start.cause = Some(Cause::VolumesLost);
    start.loss = Loss {
        known_missing_records: 0,
        unseen_ms: held_ms_ago
            .min()
            .map_or(0, |it| it.saturating_sub(start.lost_ms_ago).max(1)),
    };
}

/// Returns what would block a failover if the holder of the claim crashed now.
pub(crate) fn rehearse_failover(
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Blocked> {
    let mut survivors = group.instances.to_vec();
    survivors.retain(|name| *name != claim.instance);
    let after_crash = Group {
        instances: &survivors,
        ..group
    };
    let vacancy = Vacancy {
        cause: Some(Cause::Exited { how: String::new() }),
        witnesses: Vec::new(),
        old: None,
    };
    elect_primary(after_crash, Some(claim), vacancy, observed, clock).blocked
}

/// Promotes a healthy primary again, with these voters.
pub(super) fn promote_again(
    group: Group<'_>,
    claim: &Claim,
    primary: &InstanceName,
    electorate: Option<&Electorate>,
    cause: Cause,
    observed: &Observed,
    clock: Clock<'_>,
) -> Decision {
    let history = claim_history(group, Some(claim), electorate, observed);
    let new = history.next_claim(primary.clone(), clock.now_ms, clock.timing);
    let vacancy = Vacancy {
        cause: Some(cause),
        witnesses: Vec::new(),
        old: Some(primary.clone()),
    };
    let start = failover_start(group, Some(claim), &new, vacancy, Vec::new(), observed);
    open_epoch(group, Some(claim), new, start, observed, clock)
}

/// Replaces a claim, and plans the promotion of the new holder.
pub(super) fn open_epoch(
    group: Group<'_>,
    claim: Option<&Claim>,
    new: Claim,
    start: FailoverStart,
    observed: &Observed,
    clock: Clock<'_>,
) -> Decision {
    let mut decision = Decision::in_state(State::Opening {
        primary: new.instance.clone(),
        epoch: new.epoch,
    });
    decision.disruptive = Some(next_promotion_step(group, &new, observed, clock));
    decision.failover = Some(start);
    decision.claim = Some(ClaimStep::new(group.name, claim, new));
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

pub(super) fn failover_start(
    group: Group<'_>,
    claim: Option<&Claim>,
    new: &Claim,
    vacancy: Vacancy,
    candidates: Vec<Candidate>,
    observed: &Observed,
) -> FailoverStart {
    let kind = match claim {
        None => FailoverKind::First,
        Some(_) if vacancy.old.as_ref() == Some(&new.instance) => FailoverKind::Resume,
        Some(_) => FailoverKind::Failover,
    };
    let old_seen = vacancy
        .old
        .as_ref()
        .and_then(|old| observed.instances.get(old));
    let records = |name: &InstanceName| {
        let status = observed
            .instances
            .get(name)
            .and_then(|seen| seen.last_status());
        status.map_or(0, |status| records_from(status, group.server_id))
    };
    let missing = |old: &InstanceName| records(old).saturating_sub(records(&new.instance));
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
        loss: match &new.electorate {
            Some(_) => Loss::default(),
            None => Loss {
                known_missing_records: vacancy.old.as_ref().map_or(0, missing),
                unseen_ms: answer_age_ms
                    .saturating_sub(ended_ms_ago.unwrap_or(0))
                    .max(held_ms_ago(&new.instance, observed).saturating_sub(lost_ms_ago)),
            },
        },
        old: vacancy.old,
        old_instance_id: old_seen
            .filter(|_| new.electorate.is_none())
            .and_then(|seen| seen.last_status())
            .map(|status| status.instance_id.clone()),
        old_epoch: claim.map_or(Epoch::NONE, |claim| claim.epoch),
        new: new.instance.clone(),
        epoch: new.epoch,
        lost_ms_ago,
        outage_ms: None,
    }
}

/// Returns the age of the latest moment up to which a replica is known to hold all writes of its primary.
fn held_ms_ago(replica: &InstanceName, observed: &Observed) -> u64 {
    let seen = observed.instances.get(replica);
    let Some(answer) = seen.and_then(|it| it.answer.as_ref()) else {
        return 0;
    };
    let links = answer.status.links.iter();
    let lags = links
        .filter(|it| it.kind == LinkKind::Replica)
        .map(|it| it.lag_ms);
    lags.max().unwrap_or(0)
}

/// Returns the state from which the next claim of a group is derived.
pub(super) fn claim_history<'a>(
    group: Group<'_>,
    claim: Option<&'a Claim>,
    electorate: Option<&'a Electorate>,
    observed: &Observed,
) -> ClaimHistory<'a> {
    let statuses = group
        .instances
        .iter()
        .filter_map(|name| observed.instances.get(name)?.last_status());
    let charters = statuses.clone().filter_map(InstanceStatus::charter);
    let is_bound = charters
        .max_by_key(|it| it.stamp)
        .is_some_and(Charter::is_in_force);
    let dissolved = statuses.clone().map(InstanceStatus::dissolved_epoch);
    let promised = statuses.filter_map(|status| Some(status.quorum.as_ref()?.promised.epoch));
    // A claim that returned to its leader is below that of the failed switchover.
    let passed = claim.iter().flat_map(|it| &it.passed).map(|it| it.epoch);
    let mut highest = promised
        .chain(dissolved)
        .chain(passed)
        .fold(highest_epoch(group, claim, observed), Epoch::max);
    if is_bound && electorate.is_none() && claim.is_none_or(|it| it.electorate.is_some()) {
        highest = Epoch(highest.0.saturating_add(OVERRIDE_EPOCHS));
    }
    ClaimHistory {
        claim,
        was_promoted: claim.is_some_and(|claim| was_promoted(group, claim, observed)),
        highest_epoch: highest,
        electorate,
    }
}

/// Whether the holder has been promoted under a claim, which shows in any report of its epoch.
pub(super) fn was_promoted(group: Group<'_>, claim: &Claim, observed: &Observed) -> bool {
    highest_epoch(group, None, observed) >= claim.epoch
}

/// Returns the highest epoch of the group that any instance has reported.
fn highest_epoch(group: Group<'_>, claim: Option<&Claim>, observed: &Observed) -> Epoch {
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
        .unwrap_or(Epoch::NONE)
}

/// Returns the next step of a promotion. Former holders of the claim are demoted first.
pub(super) fn next_promotion_step(
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Step {
    withdrawal(group, claim, observed, clock)
        .unwrap_or_else(|| promote_step(group, claim, observed, clock))
}

pub(super) fn promote_step(
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Step {
    let others = group
        .instances
        .iter()
        .filter(|name| **name != claim.instance);
    let answering =
        others.filter_map(|name| Some((name, observed.fresh_status(name, clock.timing)?)));
    let quorum = claim.electorate.as_ref().map(|electorate| {
        let is_prompt = |name| {
            observed
                .instances
                .get(name)
                .is_some_and(|it| it.missed_probes == 0)
        };
        let mut primaries = answering
            .clone()
            .filter(|(_, status)| status.role.is_primary());
        let roll = Roll::of_ballots(group, observed, clock);
        QuorumPromotion {
            is_forced: roll.is_some_and(|it| it.is_stranded(group, electorate)),
            voters: electorate.voters(),
            first: primaries.find_map(|(name, _)| is_prompt(name).then(|| name.clone())),
        }
    });
    let is_asked = |name: &InstanceName, status| match &quorum {
        Some(quorum) => quorum.first.as_ref() != Some(name),
        None => total_records(status) > 0,
    };
    let asked = answering.filter(|(name, status)| is_asked(name, status));
    Step::Promote {
        instance: claim.instance.clone(),
        epoch: claim.epoch,
        collect_from: asked.map(|(name, _)| name.clone()).collect(),
        quorum,
    }
}
