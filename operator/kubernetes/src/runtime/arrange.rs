//! Computes the patches that make pods, volumes, claims and Service selectors match the latest plan. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::DynamicObject;
use serde_json::{Map, Value, json};
use tandem_api::instances::{ReclaimPolicy, RwTargets};
use tandem_api::{GroupName, InstanceName, ServiceName, labels};
use tandem_operator_core::runtime::RwPorts;
use tandem_plan::Request;
use tandem_plan::outcome::GroupPlan;
use tandem_plan::suffix::{SUFFIX_DUPLICATION, SUFFIX_RW};

use super::specification::Specification;
use crate::cache::slim;
use crate::desired::{Desired, request_annotation};
use crate::earlier;
use crate::names::{
    self, POD, READER, ROLE_PRIMARY, ROLE_REPLICA, RW_PRIMARY, TARGET_PORT, instance_of_volume,
    pod_selector, slot_labels,
};
use crate::objects::pod::live_meta;
use crate::objects::volume::volume_meta;
use crate::objects::{meta, missing_meta};
use crate::observe::sizes;
use crate::observe::volumes::Volumes;
use crate::observe::volumes::is_retired;
use crate::patch::{Entries, Tie, content, entries, metadata, missing, present};
use crate::restore::marks::{self, Stage};
use crate::write::failures::{Part, Target};

/// Targets of the services.
pub(crate) type Services = BTreeMap<ServiceName, Vec<InstanceName>>;

/// A pending patch.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Repair {
    pub(crate) target: Target,
    /// Metadata of the object that the patch was computed for.
    pub(crate) live: ObjectMeta,
    /// A JSON merge patch.
    pub(crate) change: Value,
}

impl Repair {
    /// Whether clients or a drain may wait for it.
    pub(crate) fn is_awaited(&self) -> bool {
        self.target.part == Part::Selector || self.change.pointer("/metadata/labels").is_some()
    }

    pub(super) fn new(kind: &'static str, part: Part, live: &ObjectMeta, change: Value) -> Self {
        let name = live.name.clone().unwrap_or_default();
        Self {
            target: Target { kind, name, part },
            live: live.clone(),
            change,
        }
    }

    /// Creates a repair of labels, annotations and owner, unless `change` is empty.
    fn of_metadata(
        kind: &'static str,
        live: &ObjectMeta,
        change: &Map<String, Value>,
    ) -> Option<Self> {
        let change = (!change.is_empty()).then(|| json!({ "metadata": change }))?;
        Some(Self::new(kind, Part::Metadata, live, change))
    }
}

/// Returns patches for Services with a wrong selector. Those with several targets select by labels. The port of
/// `-rw` changes in the same patch, because it can differ between pods.
pub(crate) fn services(
    desired: &Desired,
    targets: &Services,
    rw_ports: &RwPorts,
    live: impl Fn(&str) -> Option<Arc<DynamicObject>>,
) -> Vec<Repair> {
    let repair = |(service, targets): (&ServiceName, &Vec<InstanceName>)| {
        let live = live(service.as_str())?;
        let spec = slim::field(&live, "spec");
        let mut selector = pod_selector(&desired.valid.name, targets.first());
        let mut primary = None;
        if service.suffix() == SUFFIX_RW
            && desired.valid.rw_targets == RwTargets::Voters
            && let Some(target) = targets.first()
            && leads_to_rw_port(target, rw_ports, spec.as_ref())
        {
            selector.remove(POD);
            selector.insert(labels::SLOT.into(), target.group().to_owned());
            primary = Some(target.to_string());
        }
        if service.suffix() == SUFFIX_DUPLICATION
            && let [gateway, _, ..] = targets.as_slice()
        {
            selector.remove(POD);
            selector.insert(labels::SLOT.into(), gateway.group().to_owned());
        }
        let mut selected = json!({ "selector": selector });
        if service.suffix() == SUFFIX_RW
            && let Some(port) = targets.first().and_then(|target| rw_ports.get(target))
            && let Some(ports) = spec.as_ref().and_then(|spec| spec.get("ports"))
        {
            selected["ports"] = ports.clone();
            if let Some(target) = selected.pointer_mut(TARGET_PORT) {
                *target = port.map_or_else(earlier::rw_target_port, |port| json!(port));
            }
        }
        let mut change = Map::new();
        if let Some(spec) = content(&selected, spec.as_ref(), false) {
            change.insert("spec".into(), spec);
        }
        let annotations = Entries::from([(RW_PRIMARY.to_owned(), primary)]);
        let noted = missing(&live.metadata, &Entries::new(), &annotations);
        if !noted.is_empty() {
            change.insert("metadata".into(), noted.into());
        }
        if change.is_empty() {
            return None;
        }
        Some(Repair::new(
            "Service",
            Part::Selector,
            &live.metadata,
            change.into(),
        ))
    };
    let pointed = targets
        .iter()
        .filter(|(service, _)| !desired.valid.is_balanced(service.suffix()));
    pointed.filter_map(repair).collect()
}

/// Whether `-rw` leads to the `rw-port` after its next patch. On the client port, a replica would not forward.
fn leads_to_rw_port(target: &InstanceName, rw_ports: &RwPorts, spec: Option<&Value>) -> bool {
    let stored = spec.and_then(|spec| spec.pointer(TARGET_PORT));
    match rw_ports.get(target) {
        Some(port) => port.is_some(),
        None => stored.is_some_and(|port| *port == names::PORT_RW),
    }
}

/// Returns patches for pods with wrong labels: the fixed ones, the role, and the label for `-ro`.
pub(crate) fn pods(
    specification: &Specification,
    pods: &BTreeMap<InstanceName, Arc<Pod>>,
    readers: &[InstanceName],
    groups: &[GroupPlan],
) -> Vec<Repair> {
    let desired = &specification.desired;
    let repair = |(name, pod): (&InstanceName, &Arc<Pod>)| {
        let group = desired.instance(name)?.group;
        let live = &pod.metadata;
        let (mut entries, mut annotations) = entries(&live_meta(desired, name, &group), live);
        if let Some(revision) = specification.revision(name).filter(|it| it.describes(pod)) {
            annotations.extend(present(revision.missing_annotations(pod)));
            let scheduling = &desired.template(&group).scheduling;
            entries.extend(present(scheduling.pod_labels.clone()));
            annotations.extend(present(scheduling.pod_annotations.clone()));
        }
        entries.insert(POD.into(), Some(name.to_string()));
        entries.insert(READER.into(), readers.contains(name).then(|| "true".into()));
        if let Some(role) = role(name, groups.iter().find(|plan| plan.group == group)) {
            entries.insert(labels::ROLE.into(), Some(role.into()));
        }
        let change = metadata(live, &entries, annotations, &desired.owner, Tie::Owned);
        Repair::of_metadata("Pod", live, &change)
    };
    pods.iter().filter_map(repair).collect()
}

/// Returns the role label of an instance; `None` while its group has no known primary.
fn role(name: &InstanceName, group: Option<&GroupPlan>) -> Option<&'static str> {
    let group = group?;
    let is_primary = group.state.primary()? == name && !group.released.contains(name);
    Some(if is_primary {
        ROLE_PRIMARY
    } else {
        ROLE_REPLICA
    })
}

/// Returns patches for volumes: their server id and epoch, the owner reference for the reclaim policy, and the size.
pub(crate) fn volumes(
    desired: &Desired,
    volumes: &BTreeMap<String, Arc<PersistentVolumeClaim>>,
    groups: &[GroupPlan],
) -> Vec<Repair> {
    let repairs = |(name, volume): (&String, &Arc<PersistentVolumeClaim>)| {
        let (instance, live) = (instance_of_volume(name)?, &volume.metadata);
        let kind = "PersistentVolumeClaim";
        let Some(instance) = desired.instance(&instance) else {
            // The volume of a removed member needs protection from pruning, too.
            let group = GroupName::parse(instance.group()).ok()?;
            let change = missing_meta(&volume_meta(desired, name, &group), live)?;
            return Some(vec![Repair::new(kind, Part::Metadata, live, change)]);
        };
        let is_used = !is_retired(volume);
        let group = groups
            .iter()
            .find(|plan| is_used && plan.group == instance.group);
        let found = live.annotations.as_ref();
        let found = found.and_then(|all| all.get(labels::SERVER_ID));
        let (entries, mut annotations) =
            entries(&volume_meta(desired, name, &instance.group), live);
        // A patch would conflict with the scheduler while that binds the claim.
        let phase = volume.status.as_ref().and_then(|it| it.phase.as_deref());
        if let Some(group) =
            group.filter(|group| group.state.serving().is_some() && phase != Some("Pending"))
        {
            let server_id = group.server_id.to_string();
            // Keep the annotation of a volume that holds the data of another group.
            if found.is_none_or(|found| *found == server_id) {
                let epoch = group.state.epoch().map(|epoch| epoch.to_string());
                annotations.insert(labels::SERVER_ID.into(), Some(server_id));
                annotations.extend(epoch.map(|epoch| (labels::EPOCH.into(), Some(epoch))));
            }
        }
        let tie = match desired.valid.reclaim_policy {
            ReclaimPolicy::Delete => Tie::Owned,
            ReclaimPolicy::Retain => Tie::Free,
        };
        let change = metadata(live, &entries, annotations, &desired.owner, tie);
        let storage = &desired.template(&instance.group).storage;
        let grown = || sizes::growth(volume, storage, group?.wanted_volume_bytes?);
        let size = sizes::change(volume, storage).or_else(grown);
        let resize = size.filter(|_| is_used).map(|size| {
            let change = json!({"spec": {"resources": {"requests": {"storage": size}}}});
            Repair::new(kind, Part::Size, live, change)
        });
        Some(
            Repair::of_metadata(kind, live, &change)
                .into_iter()
                .chain(resize)
                .collect::<Vec<_>>(),
        )
    };
    volumes.iter().filter_map(repairs).flatten().collect()
}

/// Returns patches that record the end of a restore on the volumes.
pub(crate) fn restore_marks(desired: &Desired, volumes: &Volumes, stage: Stage) -> Vec<Repair> {
    let repair = |volume: &Arc<PersistentVolumeClaim>| {
        let annotations = json!({names::RESTORE: marks::of_new(desired, stage)});
        let change = json!({"metadata": {"annotations": annotations}});
        let kind = "PersistentVolumeClaim";
        Repair::new(kind, Part::Metadata, &volume.metadata, change)
    };
    let all = volumes.values();
    let outdated = all.filter(|volume| marks::is_outdated(desired, stage, volume));
    outdated.map(repair).collect()
}

/// Returns patches for claims with wrong labels or owners.
pub(crate) fn leases(desired: &Desired, leases: &BTreeMap<String, Arc<Lease>>) -> Vec<Repair> {
    let repair = |lease: &Arc<Lease>| {
        let name = lease.metadata.name.as_deref()?;
        let mut groups = desired.valid.groups.iter();
        let group = groups.find(|group| names::claim(&desired.valid.name, &group.name) == name)?;
        let live = &lease.metadata;
        let (mut entries, annotations) = entries(&meta(desired, name), live);
        entries.extend(present(slot_labels(&desired.valid.name, &group.name)));
        let change = metadata(live, &entries, annotations, &desired.owner, Tie::Owned);
        Repair::of_metadata("Lease", live, &change)
    };
    leases.values().filter_map(repair).collect()
}

/// Returns the patch that removes the annotations of answered requests from the resource.
pub(crate) fn answered(desired: &Desired, answered: &BTreeSet<Request>) -> Option<Repair> {
    let requests = desired.requests.iter();
    let answered = requests.filter(|request| answered.contains(request));
    let annotations: Map<String, Value> = answered
        .map(|request| (request_annotation(request.kind), Value::Null))
        .collect();
    let live = ObjectMeta {
        name: Some(desired.key.name.clone()),
        uid: Some(desired.owner.uid.clone()),
        ..ObjectMeta::default()
    };
    let change = json!({"metadata": {"annotations": annotations}});
    (!annotations.is_empty()).then(|| Repair::new(desired.kind, Part::Metadata, &live, change))
}

#[cfg(test)]
mod tests;
