//! The validated specification that all kinds share: groups of instances, the replication links between them,
//! and their settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use tandem_api::duplication::DuplicationSpec;
use tandem_api::instances::{
    Auth, Backup, Budgets, ExternalAccess, ImagePullPolicy, LIVE_KEYS, Maintenance, Metadata,
    NetworkPolicy, PodExtras, ReclaimPolicy, Resources, RestoreFrom, RwTargets, Scheduling,
    SecurityContext, Service, Storage, Tls, live_key,
};
use tandem_api::{GroupName, InstanceName, ResourceName};
use tandem_proto::ServerId;

use crate::claim::Claim;
use crate::suffix::{SUFFIX_ARCHIVE, SUFFIX_RO, SUFFIX_RW, SUFFIX_SENTINEL};
use crate::timing::Timing;

/// Server configuration key for durable acknowledgements.
pub const ACKS_KEY: &str = "min-replicas-to-write";

/// Server configuration key for the size of the log that is kept for an absent group.
pub const LOG_LIMIT_KEY: &str = "peer-log-limit";

/// Server configuration key for the age of the log that is kept for an absent group.
pub const LOG_AGE_KEY: &str = "peer-log-max-age";

/// Server configuration key of the emergency switch for duplications.
pub const DUPLICATION_KEY: &str = "duplication-enabled";

/// Live keys that are set from fields of the specification, with the defaults of the server.
const FIELD_KEYS: [(&str, &str); 5] = [
    (DUPLICATION_KEY, "yes"),
    (ACKS_KEY, "0"),
    (LOG_LIMIT_KEY, "0"),
    (LOG_AGE_KEY, "0"),
    (ON_LOST_PLACE_KEY, "merge"),
];

/// Server configuration key of an instance that relays writes and takes none from clients.
pub const HUB_KEY: &str = "hub";
/// Configuration key of the port for the clients of `-rw`.
pub const RW_PORT_KEY: &str = "rw-port";

/// Server configuration key of the address that external clients are given.
pub(super) const EXTERNAL_ADDRESS_KEY: &str = "external-address";

/// Server configuration key for what a link does if its source has purged the log that it needs.
pub const ON_LOST_PLACE_KEY: &str = "on-lost-place";

/// Pod and volume settings of a group.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Template {
    /// Server image. Defaults to the image of the operator.
    pub image: Option<String>,
    /// Image pull policy.
    pub image_pull_policy: Option<ImagePullPolicy>,
    /// Requests and limits.
    pub resources: Option<Resources>,
    /// Volume settings.
    pub storage: Storage,
    /// Scheduling settings and labels of the pods.
    pub scheduling: Scheduling,
    /// Time for a graceful shutdown, in seconds.
    pub termination_grace_seconds: u32,
}

/// Purpose of a group in its resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupKind {
    /// Clients write to it, and it has a Service.
    Member,
    /// It relays the writes of the members, and has no clients.
    Hub,
    /// It was removed from the specification, and hands its writes over before it stops.
    Leaving,
    /// It has handed over its writes. Its instances are stopped.
    Removed,
}

/// Specification of a group: a primary and its replicas.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupSpec {
    /// Name, unique within the resource.
    pub name: GroupName,
    /// Server id of all its instances.
    pub server_id: ServerId,
    /// Whether the id was generated. A configured id takes precedence over the id on the volumes.
    pub is_id_generated: bool,
    /// Number of replicas of its primary.
    pub replicas: u8,
    /// Whether a write needs a majority of the group. A hub leaves that mode while it has no majority.
    pub is_quorum: bool,
    /// Purpose of the group in its resource.
    pub kind: GroupKind,
    /// Pod and volume settings.
    pub template: Arc<Template>,
}

impl GroupSpec {
    /// Whether clients write to it.
    pub fn takes_clients(&self) -> bool {
        self.kind == GroupKind::Member
    }

    /// Whether it stops without a majority of its instances, even while the operator runs.
    pub fn needs_majority(&self) -> bool {
        self.is_quorum && self.kind != GroupKind::Hub
    }
}

/// A replication link between the primaries of two groups, as indexes into [`Fleet::groups`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Edge {
    /// Group that receives the writes.
    pub receiver: usize,
    /// Group that sends its writes.
    pub source: usize,
}

/// A validated specification.
#[derive(Debug, Clone, PartialEq)]
pub struct Fleet {
    /// Name of the resource.
    pub name: ResourceName,
    /// Generation of the object.
    pub generation: i64,
    /// Groups, in the order of preference for `-rw`.
    pub groups: Vec<GroupSpec>,
    /// Replication links between the groups.
    pub edges: Vec<Edge>,
    /// Members that run in other clusters, as the duplications that connect them.
    pub external: Vec<DuplicationSpec>,
    /// Uid of the resource, from which server ids are generated.
    pub uid: String,
    /// Server configuration, without the keys that the operator sets.
    pub config: BTreeMap<String, String>,
    /// Secret with the client password.
    pub secret_name: Option<String>,
    /// The fields of `spec.auth`, or their defaults.
    pub auth: Auth,
    /// Secret with the link secret, or `None` if links use the client password.
    pub link_secret: Option<String>,
    /// Secret with the ACL file.
    pub users_secret: Option<String>,
    /// Encryption of all connections, or `None` without.
    pub tls: Option<Tls>,
    /// Store and schedule of backups.
    pub backup: Option<Backup>,
    /// Data that the resource starts from.
    pub restore_from: Option<RestoreFrom>,
    /// Name under which Sentinel clients ask for the master, or `None` if the instances do not answer them.
    pub sentinel: Option<String>,
    /// The Services for clients outside of Kubernetes, if there are any.
    pub external_access: Option<ExternalAccess>,
    /// Server configuration from other fields of the specification. It applies live.
    pub derived_config: BTreeMap<&'static str, String>,
    /// Intervals and timeouts.
    pub timing: Timing,
    /// Settings of the Services by suffix.
    pub services: BTreeMap<String, Service>,
    /// Whether the runtime widens the one planned target of `-rw` to all instances of its group.
    pub rw_targets: RwTargets,
    /// Whether the mode is not specified, and would be Quorum with more replicas.
    pub is_async_by_default: bool,
    /// Settings of the disruption budgets.
    pub budgets: Budgets,
    /// Settings of the network policies.
    pub network_policy: NetworkPolicy,
    /// Labels and annotations of all objects.
    pub common_metadata: Metadata,
    /// User and groups of the pods, if specified.
    pub security_context: Option<SecurityContext>,
    /// Whether volumes outlive the resource.
    pub reclaim_policy: ReclaimPolicy,
    /// Additions to the pods.
    pub extras: PodExtras,
    /// Fences, hibernation and other maintenance settings.
    pub maintenance: Maintenance,
    /// Whether reconciliation is suspended, so that only the status is updated.
    pub pause: bool,
}

impl Fleet {
    /// Returns the desired instances of a group: the ordinals 0 to `replicas`, and the holder of the claim, which stays
    /// until it has switched over. A removed group has none.
    pub fn instances(&self, group: &GroupSpec, claim: Option<&Claim>) -> Vec<InstanceName> {
        if group.kind == GroupKind::Removed {
            return Vec::new();
        }
        let mut names: Vec<InstanceName> = (0..=group.replicas)
            .map(|ordinal| self.name.instance(&group.name, ordinal))
            .collect();
        if let Some(claim) = claim
            && !names.contains(&claim.instance)
        {
            names.push(claim.instance.clone());
        }
        names
    }

    /// Iterates over the instances that clients may use.
    pub fn client_instances(&self) -> impl Iterator<Item = InstanceName> {
        let groups = self.groups.iter().filter(|group| group.takes_clients());
        groups.flat_map(|group| self.instances(group, None))
    }

    /// Returns the group that an instance belongs to by its name.
    pub fn group_of(&self, name: &InstanceName) -> Option<&GroupSpec> {
        let mut groups = self.groups.iter();
        groups
            .find(|group| name.group() == group.name.as_str())
            .filter(|_| name.resource() == self.name.as_str())
    }

    /// Whether it is a shard of a `ShardedCluster`.
    pub fn is_shard(&self) -> bool {
        self.config
            .get("cluster-enabled")
            .is_some_and(|it| it == "yes")
    }

    /// Returns the group that relays writes, if there is one.
    pub fn hub(&self) -> Option<usize> {
        self.groups
            .iter()
            .position(|group| group.kind == GroupKind::Hub)
    }

    /// Returns the groups whose writes the primary of a group receives.
    pub fn sources(&self, group: usize) -> impl Iterator<Item = usize> {
        let edges = self.edges.iter();
        edges
            .filter(move |edge| edge.receiver == group)
            .map(|edge| edge.source)
    }

    /// Returns the groups that are linked with a group in either direction.
    pub fn neighbours(&self, group: usize) -> impl Iterator<Item = usize> {
        (0..self.groups.len()).filter(move |other| {
            self.edges.iter().any(|edge| {
                (edge.receiver, edge.source) == (group, *other)
                    || (edge.source, edge.receiver) == (group, *other)
            })
        })
    }

    /// Whether there is only one group, as in a `SingleMaster`.
    pub fn is_single(&self) -> bool {
        self.groups.len() == 1
    }

    /// Whether a group has its own Service. The only group needs none, because `-rw` routes to it.
    pub fn has_service(&self, group: &GroupSpec) -> bool {
        group.takes_clients() && !self.is_single()
    }

    /// Returns the suffixes of the Services: `-rw`, `-ro`, those of the groups, `-sentinel` and `-archive`.
    pub fn service_suffixes(&self) -> impl Iterator<Item = &str> {
        let groups = self.groups.iter().filter(|group| self.has_service(group));
        [SUFFIX_RW, SUFFIX_RO]
            .into_iter()
            .chain(groups.map(|group| group.name.as_str()))
            .chain(self.sentinel.as_ref().map(|_| SUFFIX_SENTINEL))
            .chain(self.has_archive_service().then_some(SUFFIX_ARCHIVE))
    }

    /// Whether the log is archived.
    pub fn is_archived(&self) -> bool {
        self.backup.as_ref().is_some_and(|backup| backup.archive)
    }

    /// Whether the resource has the Service for the archiver and the restore Job.
    pub fn has_archive_service(&self) -> bool {
        self.is_archived() || self.restore_from.is_some()
    }

    /// Whether a suffix is that of this Service. Without it, a member can have that name.
    pub fn is_archive_service(&self, suffix: &str) -> bool {
        self.has_archive_service() && suffix == SUFFIX_ARCHIVE
    }

    /// Whether a suffix is that of the Service for Sentinel clients. Without it, a member can have that name.
    pub fn is_sentinel_service(&self, suffix: &str) -> bool {
        self.sentinel.is_some() && suffix == SUFFIX_SENTINEL
    }

    /// Whether the Service with this suffix routes to several instances at once.
    pub fn is_balanced(&self, suffix: &str) -> bool {
        suffix == SUFFIX_RO || self.is_sentinel_service(suffix)
    }

    /// Returns the server configuration with which an instance answers Sentinel clients on `port`, if it does.
    pub fn sentinel_config(&self, port: u16) -> Vec<(&'static str, String)> {
        let Some(name) = self.sentinel.clone() else {
            return Vec::new();
        };
        vec![
            ("sentinel-port", port.to_string()),
            ("sentinel-master-name", name),
        ]
    }

    /// Returns the distinct volume settings of the groups.
    pub fn storages(&self) -> Vec<&Storage> {
        let mut storages: Vec<&Storage> = Vec::new();
        for group in &self.groups {
            if !storages.contains(&&group.template.storage) {
                storages.push(&group.template.storage);
            }
        }
        storages
    }

    /// Returns the live settings that differ from those that an instance has. A setting that was removed from the
    /// specification returns to the server's default.
    pub fn settings_to_apply(&self, have: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let canonical_name =
            |key: &str| live_key(key).map_or(key.to_string(), |key| key.name.into());
        let have: BTreeMap<String, &String> = have
            .iter()
            .map(|(key, value)| (canonical_name(key), value))
            .collect();
        let derived = self.derived_config.iter();
        let derived = derived.map(|(key, value)| ((*key).to_string(), value));
        let specified: BTreeMap<String, &String> = self
            .config
            .iter()
            .map(|(key, value)| (canonical_name(key), value))
            .chain(derived)
            .collect();
        let defaults = LIVE_KEYS.iter().map(|key| (key.name, key.default));
        defaults
            .chain(FIELD_KEYS)
            .filter_map(|(key, default)| {
                let wanted = specified.get(key).map_or(default, |value| value.as_str());
                let is_due = match have.get(key) {
                    Some(value) => value.as_str() != wanted,
                    None => specified.contains_key(key),
                };
                is_due.then(|| (key.to_string(), wanted.to_string()))
            })
            .collect()
    }

    /// Returns the server ids of all groups that belong to the data set, in ascending order.
    pub fn server_ids(&self) -> Vec<ServerId> {
        let groups = self
            .groups
            .iter()
            .filter(|group| group.kind != GroupKind::Removed);
        let mut ids: Vec<ServerId> = groups.map(|group| group.server_id).collect();
        ids.sort_unstable();
        ids
    }
}
