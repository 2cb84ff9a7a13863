//! Demotes former holders of a claim before the new holder accepts writes.

use tandem_proto::Epoch;

use super::decision::{Clock, Group};
use super::roll::Roll;
use crate::claim::{Claim, FailedPromotion};
use crate::observed::Observed;
use crate::step::Step;

/// Number of attempts to demote a former holder. After that, the promotion proceeds, and its higher epoch prevails.
const WITHDRAWALS_MAX: u32 = 3;

/// Returns the step that demotes a former holder whose promotion could still complete.
pub(super) fn withdrawal(
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Step> {
    // Under a charter, the voters order the promotions, and a former holder may have been elected meanwhile.
    if Roll::call(group, observed, clock).is_some() {
        return None;
    }
    let may_complete_late = |passed: &&FailedPromotion| {
        let is_other = passed.instance != claim.instance;
        let status = observed.fresh_status(&passed.instance, clock.timing);
        is_other && status.is_some_and(|status| status.epoch <= passed.epoch)
    };
    claim
        .passed
        .iter()
        .filter(|passed| group.instances.contains(&passed.instance))
        .filter(may_complete_late)
        .map(|passed| Step::Withdraw {
            instance: passed.instance.clone(),
            epoch: Epoch(claim.epoch.0 - 1),
        })
        .find(|step| {
            let attempt = observed.attempts.get(&step.key());
            attempt.is_none_or(|attempt| attempt.failures < WITHDRAWALS_MAX)
        })
}
