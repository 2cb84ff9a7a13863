//! Derives the state of a group from its claim and the verdict on the holder.

use tandem_api::InstanceName;
use tandem_proto::Epoch;
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::Role;

use super::decision::{Blocked, Clock, Decision, Group, Vacancy};
use super::elected::follow_voters;
use super::failover::{
    elect_primary, elect_primary_after_startup, next_promotion_step, promote_step, was_promoted,
};
use super::promotion_timeout::{PromotionTimeout, enforce_promotion_timeout};
use super::replicas::serve;
use super::voters::{adopted_electorate, is_cut_off};
use crate::claim::Claim;
use crate::detection::{Cause, Judgement, Testimony, Verdict, Witness, judge};
use crate::observed::{InstanceObservation, Observed, promised};
use crate::outcome::ClaimStep;
use crate::state::State;
use crate::step::{Step, StepKey};

/// Decides the roles of a group: the entry point of its state machine.
pub fn decide(group: Group<'_>, observed: &Observed, clock: Clock<'_>) -> Decision {
    let Some(claim) = observed.claims.get(group.name) else {
        if let Some(decision) = adopt_newer_primary(group, None, observed, clock) {
            return decision;
        }
        let reason = Vacancy {
            cause: None,
            witnesses: Vec::new(),
            old: None,
        };
        return elect_primary_after_startup(group, None, reason, observed, clock);
    };
    let holder = &claim.instance;
    let observers: Vec<&InstanceName> = group
        .instances
        .iter()
        .chain(group.peer_witnesses)
        .filter(|name| *name != holder)
        .collect();
    let Judgement { verdict, witnesses } = judge(holder, &observers, observed, clock.timing);
    let followed = follow_voters(group, claim, &verdict, observed, clock)
        .or_else(|| adopt_newer_primary(group, Some(claim), observed, clock));
    if let Some(decision) = followed {
        return decision;
    }
    let verdict = match verdict {
        Verdict::Alive if is_cut_off(group, claim, observed, clock) => {
            Verdict::Dead(Cause::NoMajority)
        }
        verdict => verdict,
    };
    match verdict {
        Verdict::Alive => match observed.fresh_status(holder, clock.timing) {
            Some(status) => decide_with_reachable_holder(group, claim, status, observed, clock),
            None => suspect(claim, "its answer is not fresh", &[]),
        },
        Verdict::Booting => Decision {
            witnesses,
            ..Decision::waiting(
                State::Assembling {
                    waiting_for: vec![holder.clone()],
                },
                format!("the first answer of {holder}"),
                "it has just started",
            )
        },
        // An instance that never had the role has no witnesses, so no majority can vote on it.
        Verdict::Suspect { missing } => {
            match enforce_promotion_timeout(group, claim, &witnesses, observed, clock) {
                PromotionTimeout::Reassigned(decision) => *decision,
                PromotionTimeout::NoCandidate(blocked) => {
                    let mut decision = suspect(claim, &missing, &witnesses);
                    decision.blocked = Some(blocked);
                    decision
                }
                PromotionTimeout::NotExpired => Decision {
                    repairs: enlist_witnesses(group, claim, observed, clock),
                    ..suspect(claim, &missing, &witnesses)
                },
            }
        }
        Verdict::Dead(cause) => {
            let cooldown_until_ms = claim
                .at_ms
                .saturating_add(clock.timing.failover_cooldown_ms);
            if claim.by_silence && cause.is_silence() && clock.now_ms < cooldown_until_ms {
                let left_ms = cooldown_until_ms - clock.now_ms;
                let why =
                    format!("{holder} does not answer, soon after a failover for the same reason");
                let what = format!("the pause between two failovers to end, {left_ms} ms");
                let lost = State::Lost { why: why.clone() };
                let mut decision = Decision::waiting(lost, what.clone(), why.clone());
                decision.blocked = Some(Blocked::new(
                    "FailoverCooldown",
                    format!("{why}; the next failover waits for failoverCooldownMs"),
                ));
                decision.witnesses = witnesses;
                return decision;
            }
            let vacancy = Vacancy {
                cause: Some(cause),
                witnesses,
                old: Some(holder.clone()),
            };
            elect_primary(group, Some(claim), vacancy, observed, clock)
        }
    }
}

/// Points the instances without a role at a silent primary. Only a link lets them vote on it.
fn enlist_witnesses(
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Vec<Step> {
    let is_idle = |name: &&InstanceName| {
        let status = observed.fresh_status(name, clock.timing);
        status.is_some_and(|it| {
            it.role == Role::Waiting && it.epoch.max(promised(it).epoch) <= claim.epoch
        })
    };
    let follow = |name: &InstanceName| Step::Follow {
        instance: name.clone(),
        epoch: claim.epoch,
        primary: claim.instance.clone(),
    };
    let others = group
        .instances
        .iter()
        .filter(|name| **name != claim.instance);
    let others = others.filter(|_| was_promoted(group, claim, observed));
    others.filter(is_idle).map(follow).collect()
}

fn suspect(claim: &Claim, missing: &str, witnesses: &[Witness]) -> Decision {
    let votes: Vec<String> = witnesses.iter().map(Witness::to_string).collect();
    let why = if votes.is_empty() {
        missing.to_owned()
    } else {
        votes.join("; ")
    };
    let is_lost_to_operator = matches!(
        witnesses.first(),
        Some(Witness {
            testimony: Testimony::Dead { .. },
            ..
        })
    );
    let mut decision = Decision::waiting(
        State::Suspect {
            primary: claim.instance.clone(),
            epoch: claim.epoch,
            missing: missing.to_owned(),
        },
        format!("others to confirm that {} is lost", claim.instance),
        why.clone(),
    );
    // The operator never decides alone, because it may itself be partitioned from the primary.
    decision.blocked = is_lost_to_operator.then(|| {
        Blocked::new(
            "NotEstablished",
            format!(
                "{} does not answer the operator, and too few others confirm that it is lost",
                claim.instance
            ),
        )
    });
    decision.witnesses = witnesses.to_vec();
    decision
}

/// Adopts a primary whose epoch exceeds the claim: it was promoted by hand, or the claim was lost.
fn adopt_newer_primary(
    group: Group<'_>,
    claim: Option<&Claim>,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Decision> {
    let known = claim.map_or(Epoch::NONE, |claim| claim.epoch);
    let (name, status) = group
        .instances
        .iter()
        .filter_map(|name| Some((name, observed.fresh_status(name, clock.timing)?)))
        .filter(|(_, status)| status.role.is_primary() && status.epoch > known)
        // The primary of a quorum that has restarted does not know yet whether it was replaced.
        .filter(|(_, status)| status.quorum.is_none() || status.leader().is_some())
        .max_by_key(|(_, status)| status.epoch)?;
    let epoch = status.epoch;
    let mut decision = Decision::in_state(State::Serving {
        primary: name.clone(),
        epoch,
    });
    let adopted = Claim {
        from: Some(name.clone()),
        passed: claim.map_or_else(Vec::new, |claim| claim.passed.clone()),
        electorate: adopted_electorate(group, status, observed, clock),
        ..Claim::new(epoch, name.clone(), clock.now_ms)
    };
    decision.claim = Some(ClaimStep::new(group.name, claim, adopted));
    Some(decision)
}

fn decide_with_reachable_holder(
    group: Group<'_>,
    claim: &Claim,
    status: &InstanceStatus,
    observed: &Observed,
    clock: Clock<'_>,
) -> Decision {
    let has_voters = claim.electorate.is_some() == status.leader().is_some();
    if status.role.is_primary() && status.epoch == claim.epoch && has_voters {
        return serve(group, claim, observed, clock);
    }
    let overdue = match enforce_promotion_timeout(group, claim, &[], observed, clock) {
        PromotionTimeout::Reassigned(decision) => return *decision,
        PromotionTimeout::NoCandidate(blocked) => Some(blocked),
        PromotionTimeout::NotExpired => None,
    };
    let mut decision = continue_promotion(group, claim, status, observed, clock);
    if decision.blocked.is_none() {
        decision.blocked = overdue;
    }
    decision
}

/// Whether a running promotion waits for an instance that has exited. The promotion is then sent again without
/// that instance, and the first one that completes takes effect.
fn has_exited_source(sources: &[InstanceName], observed: &Observed) -> bool {
    sources.iter().any(|name| {
        let seen = observed.instances.get(name);
        seen.is_none_or(InstanceObservation::is_gone)
    })
}

/// Continues the promotion of a holder that answers, or holds a new election if it cannot succeed.
fn continue_promotion(
    group: Group<'_>,
    claim: &Claim,
    status: &InstanceStatus,
    observed: &Observed,
    clock: Clock<'_>,
) -> Decision {
    let holder = &claim.instance;
    let opening = State::Opening {
        primary: holder.clone(),
        epoch: claim.epoch,
    };
    let busy = observed.instances.get(holder);
    let busy = busy.and_then(|seen| seen.busy.as_ref()).map(StepKey::step);
    if let Some(Step::Promote {
        epoch,
        collect_from,
        ..
    }) = busy
    {
        let why = "it fetches missing writes from other instances";
        let mut decision = Decision::waiting(opening, format!("the promotion of {holder}"), why);
        if *epoch == claim.epoch && has_exited_source(collect_from, observed) {
            decision.disruptive = Some(promote_step(group, claim, observed, clock));
        }
        return decision;
    }
    // If the epoch was used but the holder does not report it, the holder has lost its data. It must not write under
    // the same epoch again.
    let was_used = was_promoted(group, claim, observed);
    let is_outdated = claim.electorate.is_some() && !group.is_quorum;
    // Voters may have lost their volumes since the election. Another one finds a better candidate, or says why not.
    let answering = observed.fresh_statuses(group.instances, clock.timing);
    let has_voters = (claim.electorate.as_ref()).is_none_or(|it| it.admits(status, answering));
    if status.epoch < claim.epoch && status.is_complete() && has_voters && !was_used && !is_outdated
    {
        let mut decision = Decision::in_state(opening);
        decision.disruptive = Some(next_promotion_step(group, claim, observed, clock));
        return decision;
    }
    let vacancy = Vacancy {
        cause: None,
        witnesses: Vec::new(),
        old: Some(holder.clone()),
    };
    elect_primary_after_startup(group, Some(claim), vacancy, observed, clock)
}
