//! Decides whether a running process may be killed and started again.
//!
//! A restart needs a second witness besides the operator, and must cost the group nothing that still works:
//!
//! - If the primary has no contact with the instance, the group must accept writes without it.
//! - If the runtime reports it as failing, it serves no client and no vote, even if it is the last instance.
//!
//! The instances of a group are restarted one at a time.

use tandem_api::InstanceName;
use tandem_proto::status::quorum::{LeaderStatus, majority_of};

use crate::observed::{InstanceObservation, Observed};
use crate::placement::ONLY_COPY;
use crate::reach::is_out_of_reach;
use crate::step::Step;
use crate::timing::Timing;

/// Returns why an instance must not be restarted now. `primary` is that of its group, if it serves.
pub(crate) fn objection(
    name: &InstanceName,
    primary: Option<&InstanceName>,
    observed: &Observed,
    timing: &Timing,
) -> Option<String> {
    let seen = observed.instances.get(name)?;
    if seen.placement.volume_deleted {
        return Some(ONLY_COPY.into());
    }
    // An instance that answers is restarted only for a fault that its own status shows.
    if seen.fresh_status(timing).is_none() {
        if is_out_of_reach(name, observed, timing) {
            return Some("only the operator has lost it".into());
        }
        let is_confirmed = is_failing(name, seen, observed, timing)
            || is_served_without(seen, primary, observed, timing);
        if !is_confirmed {
            return Some("no second witness confirms that it hangs".into());
        }
    }
    let other = restarting_sibling(name, observed, timing)?;
    Some(format!("{other} is restarted first"))
}

/// Whether the runtime confirms a hang. Its probe also fails during a full resync, which an operator that cannot reach
/// the rest of the group could not tell from a hang.
fn is_failing(
    name: &InstanceName,
    seen: &InstanceObservation,
    observed: &Observed,
    timing: &Timing,
) -> bool {
    let mut group = (observed.instances.keys()).filter(|other| other.group() == name.group());
    seen.placement.is_failing && !group.any(|other| is_out_of_reach(other, observed, timing))
}

/// Whether the primary misses an instance that it does not hear, and needs no vote of it.
fn is_served_without(
    seen: &InstanceObservation,
    primary: Option<&InstanceName>,
    observed: &Observed,
    timing: &Timing,
) -> bool {
    // An instance that has never been ready may still wait for the operator to point it at the primary.
    let was_in_service = seen.placement.ready != Some(false) || seen.placement.is_failing;
    let status = primary.and_then(|primary| observed.fresh_status(primary, timing));
    let id = seen.last_status().map(|status| &status.instance_id);
    let has_majority = |leader: &LeaderStatus| {
        let voters = &leader.voters.current;
        let others = (voters.iter()).filter(|it| Some(*it) != id && leader.in_sync.contains(it));
        !leader.has_lost_majority && others.count() >= majority_of(voters.len())
    };
    was_in_service && status.is_some_and(|status| status.leader().is_none_or(has_majority))
}

/// Returns another instance of the group that was restarted a moment ago, and has not answered since. Attempts are
/// forgotten after seconds, so one that never returns does not hold back the others.
fn restarting_sibling<'o>(
    name: &InstanceName,
    observed: &'o Observed,
    timing: &Timing,
) -> Option<&'o InstanceName> {
    observed.attempts.iter().find_map(|(key, attempt)| {
        let Step::Restart { instance, .. } = key.step() else {
            return None;
        };
        let is_back = observed.instances.get(instance).is_some_and(|seen| {
            let is_new = seen.running_ms().is_some_and(|ms| ms <= attempt.age_ms);
            is_new && seen.fresh_status(timing).is_some()
        });
        let is_sibling = instance != name && instance.group() == name.group();
        (is_sibling && attempt.error.is_empty() && !is_back).then_some(instance)
    })
}
