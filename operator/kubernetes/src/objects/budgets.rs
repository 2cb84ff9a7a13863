//! The disruption budgets.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use tandem_api::{GroupName, InstanceName, labels};
use tandem_plan::fleet::GroupSpec;

use super::meta::meta;
use crate::desired::Desired;
use crate::names::{self, ROLE_PRIMARY, ROLE_REPLICA, selector};

/// Pods that the budgets select beyond the specified ones. Each would allow one more eviction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Surplus {
    /// The most pods that can have the label of a primary, while that is more than one for each group.
    pub(crate) primaries_max: Option<i32>,
    /// Scheduled successors, and instances that a scale-down has not removed yet.
    pub(crate) instances: Vec<InstanceName>,
    /// Whether the claim of a pod is being deleted, so that an eviction would lose its volume.
    pub(crate) has_deleted_claim: bool,
}

impl Surplus {
    /// Returns the number of replicas of a group, including surplus ones.
    fn replicas_of(&self, group: &GroupSpec) -> i32 {
        let own = self
            .instances
            .iter()
            .filter(|it| it.group() == group.name.as_str());
        i32::from(group.replicas) + own.count() as i32
    }
}

/// Builds one budget per role. A primary may be evicted only after a switchover has changed its label. If a group has
/// no replica to switch to, one primary may be evicted while the others serve, unless that could be a voter, or lose
/// a volume.
///
/// As many replicas may be evicted as there are groups: two can share a node, and an evicted one may be unschedulable
/// elsewhere. In quorum mode those could be the majority of one group, so each group has its own budget.
///
/// The only replica of a group has no budget, even if every write needs it, because its node could never be drained.
/// A quorum that is shrinking to one replica keeps its budget until the surplus voters are gone.
pub(super) fn budgets(desired: &Desired, surplus: &Surplus) -> Vec<PodDisruptionBudget> {
    let groups = &desired.valid.groups;
    if desired.valid.budgets.allow_consolidation {
        // Autoscalers skip a node with a pod whose budget allows no eviction, so they never taint that of a primary.
        let instances: i32 = groups
            .iter()
            .map(|group| surplus.replicas_of(group) + 1)
            .sum();
        let evictions = i32::from(!surplus.has_deleted_claim);
        return vec![budget(desired, None, None, instances - evictions)];
    }
    let has_no_replica = groups.iter().any(|group| group.replicas == 0);
    let has_quorum = groups.iter().any(GroupSpec::needs_majority);
    let may_evict = has_no_replica && !has_quorum && !surplus.has_deleted_claim;
    let primaries = groups.len() as i32 - i32::from(may_evict);
    let primaries = surplus.primaries_max.unwrap_or(primaries);
    let mut budgets = vec![budget(desired, Some(ROLE_PRIMARY), None, primaries)];
    let staying = groups.iter().filter(|group| {
        group.replicas > 1 || (group.needs_majority() && surplus.replicas_of(group) > 1)
    });
    let staying = staying.map(|group| (&group.name, surplus.replicas_of(group) - 1));
    let of_replicas = |group, count| budget(desired, Some(ROLE_REPLICA), group, count);
    if has_quorum {
        budgets.extend(staying.map(|(group, count)| of_replicas(Some(group), count)));
    } else {
        let count: i32 = staying.map(|(_, count)| count).sum();
        budgets.extend((count > 0).then(|| of_replicas(None, count)));
    }
    budgets
}

/// Builds the budget of all pods, of those with a role, or of the replicas of one group.
fn budget(
    desired: &Desired,
    role: Option<&str>,
    group: Option<&GroupName>,
    min_available: i32,
) -> PodDisruptionBudget {
    let resource = &desired.valid.name;
    let mut selected = selector(resource);
    selected.extend(role.map(|role| (labels::ROLE.into(), role.into())));
    selected.extend(group.map(|group| (labels::SLOT.into(), group.to_string())));
    let name = match group {
        Some(group) => names::group_budget(resource, group),
        None => names::budget(resource, role),
    };
    PodDisruptionBudget {
        metadata: meta(desired, &name),
        spec: Some(PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(min_available)),
            selector: Some(LabelSelector {
                match_labels: Some(selected),
                ..LabelSelector::default()
            }),
            // Keeping an unhealthy pod does not help availability.
            unhealthy_pod_eviction_policy: Some("AlwaysAllow".into()),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    }
}
