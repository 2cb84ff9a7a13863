//! The objects of a resource other than pods and volumes. They are written only if they differ from the desired state.

use std::fmt::Write as _;

use k8s_openapi::Resource as _;
use k8s_openapi::api::batch::v1::CronJob;
use k8s_openapi::api::core::v1::{ConfigMap, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::DynamicObject;
use serde::Serialize;
use serde_json::{Map, Value};
use tandem_plan::fleet::Fleet;
use tandem_plan::suffix::{SUFFIX_ARCHIVE, SUFFIX_DUPLICATION, SUFFIX_RW, SUFFIX_SENTINEL};

use super::admission::{WRITTEN, is_as_written, only_adds, written};
use super::budgets::{Surplus, budgets};
use super::meta::meta;
pub use super::network::Isolation;
pub(crate) use super::network::has_ingress;
use super::traffic::{STATED_FIELDS, with_resets};
use super::{backup, external, network, service};
use crate::cache::slim;
use crate::desired::Desired;
use crate::names::{self, NO_POD, POD, PORT_RW, ROLE_PRIMARY, ROLE_REPLICA, TARGET_PORT};
use crate::patch::{Tie, content, entries, metadata};

/// A desired object.
#[derive(Debug, Clone, PartialEq)]
pub struct Child {
    pub kind: &'static str,
    pub metadata: ObjectMeta,
    pub value: Value,
}

impl Child {
    pub fn name(&self) -> &str {
        self.metadata.name.as_deref().unwrap_or_default()
    }

    /// Returns the merge patch that brings `live` to the desired state, or `None` if it needs none.
    pub fn difference(&self, live: &DynamicObject, owner: &OwnerReference) -> Option<Value> {
        let (labels, mut annotations) = entries(&self.metadata, &live.metadata);
        let mut change = Map::new();
        for (field, value) in self.value.as_object()? {
            let stored = slim::field(live, field);
            let missing = match field.as_str() {
                "apiVersion" | "kind" | "metadata" => None,
                "spec" if self.kind == Service::KIND => {
                    annotations.entry(STATED_FIELDS.into()).or_default();
                    self.of_service(with_resets(value.clone(), &live.metadata), stored.as_ref())
                }
                "spec" => {
                    let missing = self.unless_admitted(value, stored.as_ref(), &live.metadata);
                    if let Some(generation) = live.metadata.generation {
                        let next = generation + i64::from(missing.is_some());
                        annotations.insert(WRITTEN.into(), Some(written(value, next)));
                    }
                    missing
                }
                _ => content(value, stored.as_ref(), false),
            };
            change.extend(missing.map(|missing| (field.clone(), missing)));
        }
        let missing = metadata(&live.metadata, &labels, annotations, owner, Tie::Owned);
        if !missing.is_empty() {
            change.insert("metadata".into(), missing.into());
        }
        (!change.is_empty()).then_some(Value::Object(change))
    }

    /// Returns the difference in the specification of a Service.
    fn of_service(&self, mut spec: Value, stored: Option<&Value>) -> Option<Value> {
        // The selector follows the roles and is written separately.
        if spec["selector"][POD] == NO_POD {
            spec.as_object_mut()?.remove("selector");
        }
        // The target port of `-rw` is written with the selector.
        let port = stored.and_then(|stored| stored.pointer(TARGET_PORT));
        if let Some(port) = port.filter(|port| **port == PORT_RW)
            && self.name().ends_with(&format!("-{SUFFIX_RW}"))
            && let Some(target) = spec.pointer_mut(TARGET_PORT)
        {
            target.clone_from(port);
        }
        // Policies for service meshes name the protocol of each port.
        let stored_ports = stored.and_then(|stored| stored["ports"].as_array());
        let ports = spec["ports"].as_array_mut().into_iter().flatten();
        for (port, stored) in ports.zip(stored_ports.into_iter().flatten()) {
            if let Some(protocol) = stored.get("appProtocol") {
                port["appProtocol"] = protocol.clone();
            }
        }
        content(&spec, stored, false)
    }

    /// Returns the difference in the specification of a budget, a policy or a `CronJob`. Admission may add to the
    /// first two, and rewrite the last, for example to name another registry.
    fn unless_admitted(
        &self,
        spec: &Value,
        stored: Option<&Value>,
        live: &ObjectMeta,
    ) -> Option<Value> {
        let is_cron_job = self.kind == CronJob::KIND;
        if is_as_written(spec, live) && (is_cron_job || only_adds(spec, stored)) {
            return None;
        }
        content(spec, stored, !is_cron_job)
    }
}

/// The kinds of all objects that this module builds.
pub const KINDS: [&str; 6] = [
    ServiceAccount::KIND,
    ConfigMap::KIND,
    Service::KIND,
    PodDisruptionBudget::KIND,
    NetworkPolicy::KIND,
    CronJob::KIND,
];

/// Returns all desired objects in the order of creation, for a namespace that denies ingress.
pub fn children(desired: &Desired) -> Vec<Child> {
    children_with(desired, &Surplus::default(), Isolation::Closed)
}

/// Returns the same objects, with disruption budgets that allow for surplus pods, and policies that fit the namespace.
pub(crate) fn children_with(
    desired: &Desired,
    surplus: &Surplus,
    isolation: Isolation,
) -> Vec<Child> {
    let mut all = vec![
        child(&account(desired)),
        child(&config(desired)),
        // Each failover updates the contents.
        child(&ConfigMap {
            metadata: meta(desired, &names::failovers(&desired.valid.name)),
            ..ConfigMap::default()
        }),
        child(&service::headless(desired)),
    ];
    for suffix in desired.valid.service_suffixes() {
        all.push(child(&service::pointed(desired, suffix)));
    }
    all.extend(external::services(desired).iter().map(child));
    all.extend(backup::schedule(desired).iter().map(child));
    all.extend(backup::verification(desired).iter().map(child));
    if desired.valid.budgets.enabled {
        all.extend(budgets(desired, surplus).iter().map(child));
    }
    if desired.valid.network_policy.enabled {
        all.extend(network::policy(desired, isolation).iter().map(child));
        all.extend(network::for_backups(desired).iter().map(child));
    }
    all.into_iter().flatten().collect()
}

/// Whether an object must not exist before a restore is complete: the Services for Sentinel and external clients would
/// lead to the instances, and a backup would fail.
pub(crate) fn awaits_restore(child: &Child, fleet: &Fleet) -> bool {
    let sentinel = fleet.sentinel.as_ref();
    let sentinel = sentinel.map(|_| fleet.name.service(SUFFIX_SENTINEL));
    let is_entrance = sentinel.is_some_and(|it| it.as_str() == child.name())
        || fleet
            .client_instances()
            .any(|it| it.as_str() == child.name());
    child.kind == CronJob::KIND || (child.kind == Service::KIND && is_entrance)
}

/// Returns the objects that a pod needs to start.
pub fn needed_by_pods(desired: &Desired) -> Vec<Child> {
    let all = [child(&account(desired)), child(&config(desired))];
    all.into_iter().flatten().collect()
}

/// Returns the objects through which other clusters reach the gateway.
pub fn for_remotes(desired: &Desired, isolation: Isolation) -> Vec<Child> {
    let service = child(&service::pointed(desired, SUFFIX_DUPLICATION));
    let policy = network::for_remotes(desired, isolation).and_then(|it| child(&it));
    service.into_iter().chain(policy).collect()
}

/// Returns the names of the objects that only some specifications have: network policies, budgets, the `CronJob`s,
/// and the Services for other clusters, for Sentinel clients and for the archiver.
pub fn optional_names(fleet: &Fleet) -> Vec<String> {
    let resource = &fleet.name;
    let mut all = vec![
        resource.to_string(),
        names::backup_policy(resource),
        names::budget(resource, Some(ROLE_PRIMARY)),
        names::budget(resource, Some(ROLE_REPLICA)),
        names::budget(resource, None),
        names::backup(resource.as_str()),
        names::verification(resource.as_str()),
        resource.service(SUFFIX_DUPLICATION).to_string(),
        resource.service(SUFFIX_SENTINEL).to_string(),
        resource.service(SUFFIX_ARCHIVE).to_string(),
    ];
    let groups = fleet.groups.iter();
    all.extend(groups.map(|group| names::group_budget(resource, &group.name)));
    all
}

fn account(desired: &Desired) -> ServiceAccount {
    ServiceAccount {
        metadata: meta(desired, desired.valid.name.as_str()),
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    }
}

pub(super) fn child<K>(object: &K) -> Option<Child>
where
    K: kube::Resource<DynamicType = ()> + k8s_openapi::Resource + Serialize,
{
    let mut metadata = object.meta().clone();
    let mut value = serde_json::to_value(object).ok()?;
    // Services have no generation.
    if let Some(spec) = value.get("spec").filter(|_| K::KIND != Service::KIND) {
        let annotations = metadata.annotations.get_or_insert_default();
        annotations.insert(WRITTEN.into(), written(spec, 1));
        value["metadata"] = serde_json::to_value(&metadata).ok()?;
    }
    Some(Child {
        kind: K::KIND,
        metadata,
        value,
    })
}

/// Builds the configuration file of the servers. Its settings can change at run time, so it is not part of the revision
/// of a pod.
fn config(desired: &Desired) -> ConfigMap {
    let mut text =
        String::from("# Settings that take effect at once; the operator keeps this file.\n");
    for (key, value) in &desired.live {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"");
        let _ = writeln!(text, "{key} \"{value}\"");
    }
    ConfigMap {
        metadata: meta(desired, &names::config(&desired.valid.name)),
        data: Some([("server.conf".to_string(), text)].into()),
        ..ConfigMap::default()
    }
}
