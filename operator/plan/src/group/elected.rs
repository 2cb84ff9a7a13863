//! Decides for a group whose voters elect their primary. The planner follows them, and the claim is a record.
//!
//! ```text
//! Serving ─▶ Suspect ─▶ Electing ─▶ Opening: a voter stands ─▶ Serving: the claim records it
//!    │                     └─▶ Lost: no election succeeds
//!    └─ switchover: claim, promotion ─▶ Opening ─▶ Serving: the holder, another winner, or the old primary again
//! ```
//!
//! A promotion needs the same majorities as an election, so the two are safe beside each other. The planner therefore
//! takes over whenever the voters [will not elect](will_elect).

use tandem_proto::status::quorum::ElectionMode;

use super::decision::{Blocked, Clock, Decision, Group, Vacancy};
use super::failover::{claim_history, failover_start, promote_again, promote_step, was_promoted};
use super::promotion_timeout::is_overdue;
use super::record::{
    awaiting_majority, name_of, record_elections, recorded_election, replace_claim,
};
use super::replicas::serve;
use super::roll::{Present, Roll};
use super::voters::first_seats;
use crate::claim::Claim;
use crate::detection::{Cause, Verdict};
use crate::election::{ElectionInput, refusal};
use crate::electorate::Electorate;
use crate::observed::{Observed, promised};
use crate::state::State;
use crate::step::{Step, StepKey};

/// Reason of the condition `FailoverBlocked` if the voters could elect a primary, and do not.
pub(crate) const NO_ELECTION: &str = "NoElection";

/// Decides the roles, or returns `None` to leave them to the planner's own failover. `verdict` is that on the holder.
pub(super) fn follow_voters(
    group: Group<'_>,
    claim: &Claim,
    verdict: &Verdict,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Decision> {
    let electorate = claim.electorate.as_ref()?;
    let roll = Roll::call(group, observed, clock)?;
    let leader = roll.leader();
    if let Some(leader) = leader
        && claim.is_superseded_by(leader.name, promised(leader.status))
    {
        return Some(record_elections(group, claim, leader, observed, clock));
    }
    let holder = leader.filter(|it| *it.name == claim.instance && it.status.epoch == claim.epoch);
    if roll.is_stranded(group, electorate) {
        return replace_lost_voters(group, claim, holder?, observed, clock);
    }
    if !roll.charter.is_binding() {
        return None;
    }
    if holder.is_none() {
        let decision = continue_transfer(group, claim, &roll, observed, clock)
            .or_else(|| return_to_leader(group, claim, &roll, observed, clock));
        if decision.is_some() {
            return decision;
        }
    }
    if !will_elect(group, electorate, &roll, observed, clock) {
        return None;
    }
    let Some(holder) = holder else {
        return await_election(group, claim, verdict, &roll, observed, clock);
    };
    Some(Decision {
        recorded_election: recorded_election(group, claim, holder, observed),
        ..serve(group, claim, observed, clock)
    })
}

/// Whether a voter would replace a failed leader by itself.
///
/// Only a leader changes the charter. So after the end of a pause or of a fence, a group without one may have a charter
/// under which no voter stands.
fn will_elect(
    group: Group<'_>,
    electorate: &Electorate,
    roll: &Roll<'_>,
    observed: &Observed,
    clock: Clock<'_>,
) -> bool {
    let input = ElectionInput {
        candidates: group.instances,
        group: group.instances,
        server_id: group.server_id,
        holder: None,
        passed: &[],
        electorate: Some(electorate),
    };
    let can_win = |it: Present<'_>| {
        it.status.leader().is_none()
            && roll.charter.priority_of(&it.status.instance_id) > 0
            && refusal(it.name, input, observed, clock.timing).is_none()
    };
    roll.charter.mode == ElectionMode::Automatic && roll.voters().any(|(it, _)| can_win(it))
}

/// Gives new voters to a leader that has outlived the volumes of its majority.
///
/// It has every write of its term and of earlier ones. A trace of a later epoch means that the lost voters may have
/// acknowledged more, and only the user can give those writes up.
fn replace_lost_voters(
    group: Group<'_>,
    claim: &Claim,
    leader: Present<'_>,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Decision> {
    if !group.is_quorum {
        return None;
    }
    if claim_history(group, None, claim.electorate.as_ref(), observed).highest_epoch > claim.epoch {
        let mut decision = serve(group, claim, observed, clock);
        let message = format!(
            "most voters have lost their volumes, and may have elected a successor of {} before; spec.sync.mode: \
             Async gives the writes of that successor up",
            leader.name
        );
        decision.blocked = Some(Blocked::new("VotersLost", message));
        return Some(decision);
    }
    let electorate = Electorate {
        version: claim.electorate.as_ref()?.version + 1,
        // Until the new voters have the writes, no promotion succeeds without this instance.
        earlier: vec![vec![leader.status.instance_id.clone()]],
        ..first_seats(group, observed, clock)
    };
    let cause = Cause::VotersLost;
    Some(promote_again(
        group,
        claim,
        leader.name,
        Some(&electorate),
        cause,
        observed,
        clock,
    ))
}

/// Continues the promotion that the claim announces, while it can still succeed.
fn continue_transfer(
    group: Group<'_>,
    claim: &Claim,
    roll: &Roll<'_>,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Decision> {
    let holder = &claim.instance;
    let seen = observed.instances.get(holder).filter(|it| !it.is_gone())?;
    let has_rival = roll.voters().any(|(_, quorum)| {
        let is_for_holder = name_of(&quorum.promised_to, group, claim, observed) == Some(holder);
        let epoch = quorum.promised.epoch;
        epoch > claim.epoch || (epoch == claim.epoch && !is_for_holder)
    });
    if has_rival || was_promoted(group, claim, observed) || is_overdue(claim, observed, clock) {
        return None;
    }
    let state = State::Opening {
        primary: holder.clone(),
        epoch: claim.epoch,
    };
    let what = format!("the promotion of {holder}");
    let mut decision = Decision::waiting(state, what, "it needs the votes of a majority");
    let busy = seen.busy.as_ref().map(StepKey::step);
    if seen.fresh_status(clock.timing).is_some() && !matches!(busy, Some(Step::Promote { .. })) {
        decision.disruptive = Some(promote_step(group, claim, observed, clock));
    }
    Some(decision)
}

/// Gives the claim back to a leader of an earlier epoch that has a majority.
///
/// After a switchover that never began, the leader is not disturbed. Should that promotion complete late, it is recorded
/// like an election. But if the epoch of the claim was used, the volumes were restored from snapshots, and the leader
/// needs a new epoch. That waits for the promotion timeout, because answers from before an election look the same.
fn return_to_leader(
    group: Group<'_>,
    claim: &Claim,
    roll: &Roll<'_>,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Decision> {
    let leader = roll.leader()?;
    let in_sync = &leader.status.leader()?.in_sync;
    if !roll
        .charter
        .voters
        .has_majorities(|id| in_sync.contains(id))
    {
        return None;
    }
    let waited_ms = clock.now_ms.saturating_sub(claim.at_ms);
    if was_promoted(group, claim, observed) {
        let electorate = claim.electorate.as_ref();
        let cause = Cause::EpochUsed;
        return (waited_ms >= clock.timing.promotion_timeout_ms).then(|| {
            promote_again(
                group,
                claim,
                leader.name,
                electorate,
                cause,
                observed,
                clock,
            )
        });
    }
    let new = claim.recording(
        leader.name,
        promised(leader.status),
        clock.now_ms,
        clock.timing,
    );
    let instance = claim.instance.clone();
    let vacancy = Vacancy {
        cause: Some(Cause::NotOpened {
            instance,
            waited_ms,
        }),
        witnesses: Vec::new(),
        old: Some(leader.name.clone()),
    };
    let start = failover_start(group, Some(claim), &new, vacancy, Vec::new(), observed);
    Some(Decision {
        failover: Some(start),
        ..replace_claim(group, claim, new, observed, clock)
    })
}

/// Describes a group in which the operator sees no leader.
fn await_election(
    group: Group<'_>,
    claim: &Claim,
    verdict: &Verdict,
    roll: &Roll<'_>,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Decision> {
    let timing = clock.timing;
    let holder = observed.instances.get(&claim.instance);
    let (_, heard) = roll.voters().min_by_key(|(_, quorum)| quorum.unheard_ms)?;
    let grace_ms = holder.map_or(0, |it| it.allowance.grace_ms);
    if heard.unheard_ms >= timing.promotion_timeout_ms + timing.failover_cooldown_ms + grace_ms {
        return group.is_quorum.then(|| no_election(roll));
    }
    if let Some(candidate) = roll.candidate() {
        return Some(awaiting_majority(candidate));
    }
    let is_undecided = match verdict {
        Verdict::Suspect { .. } => true,
        Verdict::Booting => holder.is_some_and(|it| it.predates_operator),
        Verdict::Alive | Verdict::Dead(_) => false,
    };
    let is_unchallenged = roll
        .voters()
        .all(|(_, it)| it.promised.epoch <= claim.epoch);
    // The planner's own path only waits then, and shows its witnesses.
    if is_undecided && is_unchallenged && was_promoted(group, claim, observed) {
        return None;
    }
    let state = State::Electing {
        primary: claim.instance.clone(),
        epoch: claim.epoch,
    };
    let followed = name_of(&heard.promised_to, group, claim, observed);
    let why = match followed {
        Some(name) if claim.is_superseded_by(name, heard.promised) => {
            format!("they have voted for {name}, which has not confirmed its role to the operator")
        }
        _ => format!("{} no longer leads them", claim.instance),
    };
    Some(Decision::waiting(
        state,
        "the voters to elect a primary",
        why,
    ))
}

fn no_election(roll: &Roll<'_>) -> Decision {
    let reported = roll
        .voters()
        .filter_map(|(it, quorum)| Some(format!("{}: {}", it.name, quorum.obstacle.as_ref()?)));
    let mut reasons: Vec<String> = reported.collect();
    if reasons.is_empty() {
        reasons.push("their logs say why".into());
    }
    let why = format!(
        "the voters elect no primary ({}); check that they reach each other's link ports, or run `kubectl tandem failover`",
        reasons.join("; ")
    );
    let lost = State::Lost { why: why.clone() };
    let mut decision = Decision::waiting(lost, "the voters to elect a primary", reasons.join("; "));
    decision.blocked = Some(Blocked::new(NO_ELECTION, why));
    decision
}
