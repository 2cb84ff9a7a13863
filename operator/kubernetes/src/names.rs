//! Names, labels, annotations and ports of the Kubernetes objects.

use std::collections::BTreeMap;

use kube::api::PostParams;
use tandem_api::labels;
use tandem_api::{GroupName, InstanceName, ResourceName, ServiceName};
use tandem_plan::fleet::Fleet;
use tandem_proto::status::duplication::DUPLICATION_PORT_OFFSET;

/// Field manager of everything that the operator applies.
pub const FIELD_OWNER: &str = "tandem-operator";

/// Returns the parameters for creating an object with [`FIELD_OWNER`] as its field manager.
pub fn create_params() -> PostParams {
    PostParams {
        field_manager: Some(FIELD_OWNER.into()),
        ..PostParams::default()
    }
}

/// Port for clients; links listen 2000 above it.
pub const PORT_REDIS: u16 = 6379;
/// Port for the clients of `-rw`.
pub const PORT_RW: u16 = 5379;
/// JSON pointer to the target port in the specification of a Service with one port.
pub const TARGET_PORT: &str = "/ports/0/targetPort";
/// Port for replication links.
pub const PORT_LINK: u16 = 8379;
/// Port for other clusters. Only the gateway listens on it.
pub const PORT_DUPLICATION: u16 = PORT_REDIS + DUPLICATION_PORT_OFFSET;
/// Port for clients that speak the Sentinel protocol.
pub const PORT_SENTINEL: u16 = 26379;
/// Distance of the ports for external clients from those for internal ones.
pub const EXTERNAL_OFFSET: u16 = 1;
/// Port for metrics and probes.
pub const PORT_METRICS: u16 = 9121;

/// The container of the server.
pub const CONTAINER: &str = "tandem";

/// Label value of the instance that its group's Service points at.
pub const ROLE_PRIMARY: &str = "primary";
/// Label value of every other instance.
pub const ROLE_REPLICA: &str = "replica";

/// Annotation of a pod: hash of the desired specification at its creation.
pub const REVISION: &str = "tandem.dev/revision";
/// Annotation of a pod: hash of each part of that specification, to report which part differs.
pub const REVISION_PARTS: &str = "tandem.dev/revision-parts";
/// Annotation of a pod: the revision to which Kubernetes refused to resize it in place.
pub const RESIZE_REFUSED: &str = "tandem.dev/resize-refused";
/// Annotation of a claim: its time in Unix milliseconds.
pub const CLAIMED_AT: &str = "tandem.dev/claimed-at-ms";
/// Annotation of a claim: whether the only evidence for the failover was silence.
pub const BY_SILENCE: &str = "tandem.dev/by-silence";
/// Annotation of a claim: the last instance that accepted writes as the primary.
pub const CLAIMED_FROM: &str = "tandem.dev/claimed-from";
/// Annotation of a claim: recent candidates whose promotion did not complete, as JSON.
pub const PASSED_OVER: &str = "tandem.dev/passed-over";
/// Annotation of a claim in quorum mode: its voters, as JSON.
pub const VOTERS: &str = "tandem.dev/voters";
/// Taint that declares a node shut down, so that its pods and volumes can be released.
pub const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// Label of a node with its zone.
pub const ZONE: &str = "topology.kubernetes.io/zone";
/// Annotation of a volume claim: the size and class that the specification had when it was created.
pub const REQUESTED: &str = "tandem.dev/requested";
/// Annotation of a volume claim that its instance has left for good: the reason.
pub const RETIRED: &str = "tandem.dev/retired";
/// Annotation of a retired claim that may have writes that no instance has: the node that was lost.
pub const UNMERGED: &str = "tandem.dev/unmerged";
/// Annotation of such a claim: when it was replaced, in Unix milliseconds.
pub const REPLACED_AT: &str = "tandem.dev/replaced-at-ms";
/// Annotation of such a claim. With `true`, the user accepts a merge that is not exact.
pub const FORCE_MERGE: &str = "tandem.dev/force-merge";
/// Annotation of a volume claim: when it took part in a move that may not have helped, in Unix milliseconds.
pub const MOVED_AT: &str = "tandem.dev/moved-at-ms";
/// Label of a pod with its own name. A Service can thus switch to exactly one pod in a single write.
pub const POD: &str = "tandem.dev/pod";
/// Annotation of `-rw` while it selects all voters of a group: the name of their primary.
pub const RW_PRIMARY: &str = "tandem.dev/rw-primary";
/// Label of an `EndpointSlice` with the name of its Service.
pub const SLICE_SERVICE: &str = "kubernetes.io/service-name";
/// Selector value of a Service without a target. No instance has this name.
pub const NO_POD: &str = "nobody";

/// Value of [`NAME`] for the pods that back up, archive, restore and copy.
const NAME_OF_TOOLS: &str = "tandem-backup";
pub(crate) const NAME: &str = "app.kubernetes.io/name";
const INSTANCE: &str = "app.kubernetes.io/instance";

/// Label of the operator's pods, by which the network policies of the instances admit them.
pub const OPERATOR: &str = "tandem.dev/operator";
/// Label of a pod that the network policies of a resource admit: the name of that resource.
pub const CLIENT_OF: &str = "tandem.dev/client-of";
/// Annotation of a shard: the `SingleMaster` that its cluster grows from, and the settings that it has inherited.
pub const INHERITED: &str = "tandem.dev/inherited";
/// Annotation of an object that a cluster has adopted: the name of the `SingleMaster` that it belonged to.
pub const ADOPTED_FROM: &str = "tandem.dev/adopted-from";

/// Label that the `-ro` Service selects.
pub const READER: &str = "tandem.dev/service-ro";

/// Label of the Jobs that take a backup: the name of the resource.
pub const BACKUP_OF: &str = "tandem.dev/backup-of";
/// Label of the Jobs that verify backups: the name of the resource.
pub const VERIFICATION_OF: &str = "tandem.dev/verification-of";
/// Label of the Job for `spec.restoreFrom`: the name of the resource.
pub const RESTORE_OF: &str = "tandem.dev/restore-of";
/// Annotation of a volume: `pending` or `done`, `/`, and a hash of `spec.restoreFrom`.
pub const RESTORE: &str = "tandem.dev/restore";
/// Label of the pods of a Job.
pub const JOB_NAME: &str = "batch.kubernetes.io/job-name";

/// Labels of the pods that back up, archive and restore. Their name keeps the selectors of instances from matching.
pub fn backup_selector(resource: &ResourceName) -> BTreeMap<String, String> {
    [(NAME, NAME_OF_TOOLS), (INSTANCE, resource.as_str())]
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .into()
}

/// Returns the name of the `CronJob` for the backups of a resource.
pub fn backup(resource: &str) -> String {
    format!("{resource}-backup")
}

/// Returns the name of the `CronJob` that verifies the backups of a resource.
pub fn verification(resource: &str) -> String {
    format!("{resource}-verify")
}

/// Returns the name of the pod that archives the log of a resource.
pub fn archiver(resource: &ResourceName) -> String {
    format!("{resource}-archiver")
}

/// Returns the name of the network policy for the backup Jobs. Resource names have no dots, so it cannot collide
/// with the policy of another resource.
pub fn backup_policy(resource: &ResourceName) -> String {
    format!("{resource}.backup")
}

/// Returns the name of the disruption budget for the pods with a role, or for all pods.
pub fn budget(resource: &ResourceName, role: Option<&str>) -> String {
    format!("{resource}-{}", role.unwrap_or("instances"))
}

/// Returns the name of the disruption budget for the replicas of one group.
pub fn group_budget(resource: &ResourceName, group: &GroupName) -> String {
    format!("{resource}-{group}-{ROLE_REPLICA}")
}

/// Returns the labels of all objects of a resource.
pub fn resource_labels(resource: &ResourceName) -> BTreeMap<String, String> {
    [
        (NAME, labels::MANAGER),
        (INSTANCE, resource.as_str()),
        (labels::MANAGED_BY, labels::MANAGER),
        (labels::RESOURCE, resource.as_str()),
    ]
    .into_iter()
    .map(|(key, value)| (key.to_string(), value.to_string()))
    .collect()
}

/// Returns the labels that select the pods of a resource.
pub fn selector(resource: &ResourceName) -> BTreeMap<String, String> {
    let mut labels = resource_labels(resource);
    labels.remove(labels::MANAGED_BY);
    labels.remove(INSTANCE);
    labels
}

/// Returns the labels that select the instances of all shards of a cluster.
pub fn cluster_selector(cluster: &str) -> BTreeMap<String, String> {
    [(NAME, labels::MANAGER), (labels::CLUSTER, cluster)]
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .into()
}

/// Returns the name of the `ConfigMap` with the map of a sharded cluster.
pub fn shard_map(cluster: &str) -> String {
    format!("{cluster}-map")
}

/// Returns the labels that select one pod, or none.
pub fn pod_selector(
    resource: &ResourceName,
    pod: Option<&InstanceName>,
) -> BTreeMap<String, String> {
    let mut labels = selector(resource);
    labels.insert(POD.into(), pod.map_or(NO_POD, InstanceName::as_str).into());
    labels
}

/// Returns the labels of the objects of one group.
pub fn slot_labels(resource: &ResourceName, slot: &GroupName) -> BTreeMap<String, String> {
    let mut all = resource_labels(resource);
    all.insert(labels::SLOT.into(), slot.to_string());
    all
}

/// Name of an instance's first volume claim. Later ones have `.1`, `.2` and so on appended.
pub fn volume(instance: &InstanceName) -> String {
    format!("data-{instance}")
}

/// The instance of a volume claim.
pub fn instance_of_volume(volume: &str) -> Option<InstanceName> {
    InstanceName::parse(volume.strip_prefix("data-")?.split('.').next()?).ok()
}

/// Name of a group's claim.
pub fn claim(resource: &ResourceName, group: &GroupName) -> String {
    format!("{}{group}", claim_prefix(resource))
}

/// Returns the common prefix of the claims of a resource.
pub fn claim_prefix(resource: &ResourceName) -> String {
    format!("{resource}-")
}

/// Returns the name of the `ConfigMap` with the settings that apply without a restart.
pub fn config(resource: &ResourceName) -> String {
    format!("{resource}-config")
}

/// Returns the name of the Secret with the connection details for clients.
pub fn connection(resource: &ResourceName) -> String {
    format!("{resource}-connection")
}

/// Suffix of the `ConfigMap` with the failover reports.
pub const REPORTS_SUFFIX: &str = "-failovers";

/// Returns the name of the `ConfigMap` with the failover reports.
pub fn failovers(resource: &ResourceName) -> String {
    format!("{resource}{REPORTS_SUFFIX}")
}

/// Returns the DNS name of an instance, which the headless Service of its resource provides.
pub fn instance_host(instance: &InstanceName, namespace: &str) -> String {
    format!("{instance}.{}.{namespace}.svc", instance.resource())
}

/// Returns the address of a Service inside the cluster.
pub fn service_address(fleet: &Fleet, service: &ServiceName, namespace: &str) -> String {
    let port = if fleet.is_sentinel_service(service.suffix()) {
        PORT_SENTINEL
    } else {
        PORT_REDIS
    };
    format!("{service}.{namespace}.svc:{port}")
}
