//! Moves the claim when a promotion times out: to the next best candidate, or back to the old primary if it is still
//! running, because no instance has more data then.

use super::decision::{Blocked, Clock, Decision, Group, Vacancy};
use super::fill::{fill, has_opened};
use crate::claim::Claim;
use crate::detection::{Cause, Witness};
use crate::observed::Observed;
use crate::step::Step;
use crate::timing::MISSED_PROBES_MIN;

/// Outcome for a claim whose instance has not become writable.
pub(super) enum Passing {
    /// The timeout has not expired, or the holder was promoted.
    NotDue,
    /// The claim moves to another instance.
    To(Box<Decision>),
    /// The claim should move, but no instance is eligible.
    NoCandidate(Blocked),
}

/// Elects another instance if the promotion of the holder has timed out.
pub(super) fn pass_on(
    group: Group<'_>,
    claim: &Claim,
    witnesses: &[Witness],
    observed: &Observed,
    clock: Clock<'_>,
) -> Passing {
    let waited_ms = clock.now_ms.saturating_sub(claim.at_ms);
    let holder = observed.instances.get(&claim.instance);
    let grace_ms = holder.map_or(0, |seen| seen.allowance.grace_ms);
    let is_due = waited_ms >= claim.promotion_timeout_ms(clock.timing) + grace_ms
        && !has_opened(group, claim, observed)
        && was_tried(claim, observed, clock);
    if !is_due {
        return Passing::NotDue;
    }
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
    let decision = fill(group, Some(claim), vacancy, observed, clock);
    if decision.claim.is_some() {
        return Passing::To(Box::new(decision));
    }
    let others = decision
        .blocked
        .map_or_else(|| why.clone(), |blocked| blocked.message);
    Passing::NoCandidate(Blocked::new("ClaimNotOpened", others))
}

/// Whether this operator has attempted the promotion, or found the holder unreachable. An operator that has just
/// started or was suspended must not enforce the timeout before that.
fn was_tried(claim: &Claim, observed: &Observed, clock: Clock<'_>) -> bool {
    let Some(seen) = observed.instances.get(&claim.instance) else {
        return false;
    };
    if seen.heard(clock.timing).is_none() {
        return seen.is_gone() || seen.missed_probes >= MISSED_PROBES_MIN;
    }
    let is_it = |step: &Step| match step {
        Step::Promote {
            instance, epoch, ..
        } => (instance, *epoch) == (&claim.instance, claim.epoch),
        _ => false,
    };
    observed.attempts.keys().any(|key| is_it(key.step()))
}
