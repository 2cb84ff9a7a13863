//! Moves the claim when a promotion times out: to the next best candidate, or back to the old primary if it is still
//! running, because no instance has more data then.

use super::decision::{Blocked, Clock, Decision, Group, Vacancy};
use super::failover::{elect_primary, was_promoted};
use crate::claim::Claim;
use crate::detection::{Cause, Witness};
use crate::observed::Observed;
use crate::step::Step;
use crate::timing::MISSED_PROBES_MIN;

/// Outcome for a claim whose instance has not become writable.
pub(super) enum PromotionTimeout {
    /// The timeout has not expired, or the holder was promoted.
    NotExpired,
    /// The claim moves to another instance.
    Reassigned(Box<Decision>),
    /// The claim should move, but no instance is eligible.
    NoCandidate(Blocked),
}

/// Elects another instance if the promotion of the holder has timed out.
pub(super) fn enforce_promotion_timeout(
    group: Group<'_>,
    claim: &Claim,
    witnesses: &[Witness],
    observed: &Observed,
    clock: Clock<'_>,
) -> PromotionTimeout {
    if !is_overdue(claim, observed, clock) || was_promoted(group, claim, observed) {
        return PromotionTimeout::NotExpired;
    }
    let waited_ms = clock.now_ms.saturating_sub(claim.at_ms);
    let cause = Cause::NotOpened {
        instance: claim.instance.clone(),
        waited_ms,
    };
    let why = cause.to_string();
    let vacancy = Vacancy {
        cause: Some(cause),
        witnesses: witnesses.to_vec(),
        old: Some(claim.instance.clone()),
    };
    let decision = elect_primary(group, Some(claim), vacancy, observed, clock);
    if decision.claim.is_some() {
        return PromotionTimeout::Reassigned(Box::new(decision));
    }
    let others = decision
        .blocked
        .map_or_else(|| why.clone(), |blocked| blocked.message);
    PromotionTimeout::NoCandidate(Blocked::new("ClaimNotOpened", others))
}

/// Whether the holder has had its time for the promotion.
pub(super) fn is_overdue(claim: &Claim, observed: &Observed, clock: Clock<'_>) -> bool {
    let waited_ms = clock.now_ms.saturating_sub(claim.at_ms);
    let holder = observed.instances.get(&claim.instance);
    let grace_ms = holder.map_or(0, |seen| seen.allowance.grace_ms);
    waited_ms >= claim.promotion_timeout_ms(clock.timing) + grace_ms
        && was_attempted(claim, observed, clock)
}

/// Whether this operator has attempted the promotion, or found the holder unreachable. An operator that has just
/// started or was suspended must not enforce the timeout before that.
fn was_attempted(claim: &Claim, observed: &Observed, clock: Clock<'_>) -> bool {
    let Some(seen) = observed.instances.get(&claim.instance) else {
        return false;
    };
    if seen.fresh_status(clock.timing).is_none() {
        return seen.is_gone() || seen.missed_probes >= MISSED_PROBES_MIN;
    }
    let is_promotion = |step: &Step| match step {
        Step::Promote {
            instance, epoch, ..
        } => (instance, *epoch) == (&claim.instance, claim.epoch),
        _ => false,
    };
    observed.attempts.keys().any(|key| is_promotion(key.step()))
}
