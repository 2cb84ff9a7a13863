//! Moves the label of a primary so that no disruption budget allows an extra eviction meanwhile.
//!
//! The budgets select by role, and two pods cannot change in one request. With no labelled primary, the budget of the
//! replicas would count one pod too many. With two, that of the primaries would. So each write waits for the last:
//!
//! ```text
//! raise the budget of the primaries ─▶ label the new one ─▶ label the old one ─▶ wait ─▶ lower the budget
//! ```

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use kube::ResourceExt as _;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tandem_api::{InstanceName, labels};

use super::arrange::Repair;
use super::owned::Owned;
use crate::cache::slim;
use crate::names::{self, ROLE_PRIMARY};
use crate::objects::budgets::Surplus;

/// Time for which the budget stays raised. Kubernetes watches pods and budgets separately, and must see the labels first.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// Longest wait for the budget. If a policy refuses the change, the real primary must still get its protection.
const BUDGET_WAIT_MAX: Duration = Duration::from_secs(30);

/// The moves of the role labels of one resource.
#[derive(Debug, Default)]
pub(super) struct RoleLabels {
    /// The last time at which a move was unfinished.
    moving_at: Mutex<Option<Instant>>,
    /// The time since which a new primary has lacked its label.
    waiting_since: Mutex<Option<Instant>>,
    /// The surplus at the last plan.
    known: Mutex<Surplus>,
}

impl RoleLabels {
    /// Removes the changes of roles that have to wait from the patches of pods.
    pub(super) fn order(&self, own: Owned<'_>, repairs: &mut Vec<Repair>) {
        let labelled = labelled_primaries(own);
        let promoted: Vec<InstanceName> = repairs.iter().filter_map(promoted_by).collect();
        let since = self.waiting_since.lock().unwrap_or_else(Instant::now);
        *self.waiting_since.lock() = (!promoted.is_empty()).then_some(since);
        let mut waiting = BTreeSet::new();
        for new in &promoted {
            for old in labelled.iter().filter(|it| it.group() == new.group()) {
                waiting.insert(old.as_str());
                if !is_budget_raised(own) && since.elapsed() < BUDGET_WAIT_MAX {
                    waiting.insert(new.as_str());
                }
            }
        }
        if !waiting.is_empty() || has_extra_primary(own, &labelled) {
            tracing::debug!(resource = %own.desired.key, ?waiting, "the label of a primary moves");
            *self.moving_at.lock() = Some(Instant::now());
        }
        repairs.retain_mut(|repair| {
            if repair.target.kind != "Pod" || !waiting.contains(repair.target.name.as_str()) {
                return true;
            }
            if let Some(Value::Object(changed)) = repair.change.pointer_mut("/metadata/labels") {
                changed.remove(labels::ROLE);
            }
            repair.change != json!({"metadata": {"labels": {}}})
        });
    }

    /// Returns the pods that the budgets have to allow for.
    pub(super) fn surplus(&self, own: Owned<'_>) -> Surplus {
        let labelled = labelled_primaries(own);
        let is_recent = self
            .moving_at
            .lock()
            .is_some_and(|at| at.elapsed() < SETTLE_TIME);
        let is_raised = is_recent || has_extra_primary(own, &labelled);
        let mut pods = own.pods();
        let has_deleted_claim = pods.iter().any(|(name, pod)| {
            let claim = own.volume_of(name, pod);
            claim.is_some_and(|it| it.metadata.deletion_timestamp.is_some())
        });
        pods.retain(|name, pod| {
            // A successor can wait long for a node, and must not block drains meanwhile.
            let has_node = pod.spec.as_ref().is_some_and(|it| it.node_name.is_some());
            let group = own.desired.valid.group_of(name);
            (has_node || !name.is_successor())
                && group.is_some_and(|it| name.ordinal() > it.replicas)
        });
        Surplus {
            primaries_max: is_raised.then(|| raised_minimum(own).max(labelled.len() as i32)),
            instances: pods.into_keys().collect(),
            has_deleted_claim,
        }
    }

    /// Whether the surplus has changed since the last call.
    pub(super) fn has_new_surplus(&self, own: Owned<'_>) -> bool {
        let surplus = self.surplus(own);
        let known = std::mem::replace(&mut *self.known.lock(), surplus.clone());
        known != surplus
    }
}

fn labelled_primaries(own: Owned<'_>) -> Vec<InstanceName> {
    let mut pods = own.pods();
    pods.retain(|_, pod| {
        pod.labels()
            .get(labels::ROLE)
            .is_some_and(|it| it == ROLE_PRIMARY)
    });
    pods.into_keys().collect()
}

/// Whether a group has two labelled primaries, or a member that has left the specification still has one.
fn has_extra_primary(own: Owned<'_>, labelled: &[InstanceName]) -> bool {
    let groups = labelled
        .iter()
        .filter_map(|it| own.desired.valid.group_of(it));
    let groups: BTreeSet<_> = groups.map(|it| &it.name).collect();
    groups.len() < labelled.len()
}

/// Returns the instance that a patch labels as a primary.
fn promoted_by(repair: &Repair) -> Option<InstanceName> {
    if repair.change["metadata"]["labels"][labels::ROLE] != ROLE_PRIMARY {
        return None;
    }
    InstanceName::parse(&repair.target.name).ok()
}

/// Returns a minimum that allows no eviction even if the labels of all groups move at once.
fn raised_minimum(own: Owned<'_>) -> i32 {
    2 * own.desired.valid.groups.len() as i32
}

/// Whether the budget of the primaries is raised, or there is none.
fn is_budget_raised(own: Owned<'_>) -> bool {
    let fleet = &own.desired.valid;
    if !fleet.budgets.enabled || fleet.budgets.allow_consolidation {
        return true;
    }
    let name = names::budget(&fleet.name, Some(ROLE_PRIMARY));
    let budget = own
        .world
        .child("PodDisruptionBudget", &own.desired.key, &name);
    let minimum = budget.and_then(|it| slim::field(&it, "spec")?["minAvailable"].as_i64());
    minimum.is_none_or(|it| it >= i64::from(raised_minimum(own)))
}
