//! Tells an instance where the others of its group run, in case it cannot find them by itself.
//!
//! The instance keeps an address only if the other one answers there, so an outdated address does no harm.

use tandem_api::InstanceName;
use tandem_proto::status::InstanceStatus;

use crate::observed::Observed;
use crate::step::Step;
use crate::timing::Timing;

pub(super) fn plan_meetings(
    names: &[InstanceName],
    observed: &Observed,
    timing: &Timing,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for name in names {
        // The status shows the stored addresses, which may not change on a full volume.
        let Some(status) = observed
            .fresh_status(name, timing)
            .filter(|it| !it.volume_full)
        else {
            continue;
        };
        let unknown = names
            .iter()
            .filter(|other| lacks_address(status, other, observed, timing));
        let others: Vec<InstanceName> = unknown.cloned().collect();
        if !others.is_empty() {
            let instance = name.clone();
            steps.push(Step::Meet { instance, others });
        }
    }
    steps
}

/// Whether `other` would answer a call of the instance with this status, at an address that the latter does not have.
fn lacks_address(
    status: &InstanceStatus,
    other: &InstanceName,
    observed: &Observed,
    timing: &Timing,
) -> bool {
    let Some(seen) = observed.instances.get(other) else {
        return false;
    };
    seen.fresh_status(timing).is_some_and(|theirs| {
        theirs.cluster_id == status.cluster_id
            && theirs.instance_id != status.instance_id
            && status.neighbours.get(&theirs.instance_id) != Some(&seen.address)
    })
}
