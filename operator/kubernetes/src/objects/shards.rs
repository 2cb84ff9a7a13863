//! The objects of a `ShardedCluster`: its shards, its map, and the Service for the first connection of a client.

use k8s_openapi::api::core::v1::{ConfigMap, Service, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::Resource as _;
use serde_json::{Value, json};
use tandem_api::instances::RestoreFrom;
use tandem_api::{
    DoubleMaster, Object as _, ShardedCluster, SingleMaster, labels, sharded_cluster,
};
use tandem_plan::Kind;
use tandem_plan::sharding::{ShardSpec, Sharding};
use tandem_plan::suffix::{SUFFIX_RO, SUFFIX_RW};
use tandem_proto::shards::{Map, Shard};
use tandem_proto::{Address, ShardId, Side};

use super::children::{Child, child};
use super::meta::meta;
use super::service::port;
use crate::desired::Desired;
use crate::error::Error;
use crate::names::{self, EXTERNAL_OFFSET, PORT_REDIS, READER};

/// Key of the map in its `ConfigMap`.
pub(crate) const MAP_KEY: &str = "map.json";

/// Desired state of a `ShardedCluster`.
#[derive(Debug)]
pub struct Cluster {
    pub wanted: Sharding,
    /// The template, as a resource with the name, kind and uid of the cluster. It describes what the shards share.
    pub shared: Desired,
}

impl Cluster {
    /// Validates the template of `object`. `image` is the default image.
    pub fn read(object: &ShardedCluster, wanted: Sharding, image: &str) -> Result<Self, Error> {
        fn read<K: Kind>(
            mut of: K,
            object: &ShardedCluster,
            image: &str,
        ) -> Result<Desired, Error> {
            of.meta_mut().clone_from(&object.metadata);
            of.meta_mut().annotations = Some([(labels::SECURED.into(), "true".into())].into());
            Desired::read(&of, image)
        }
        let mut shared = match wanted.template.clone() {
            ShardSpec::Single(spec) => read(SingleMaster::new("", spec), object, image),
            ShardSpec::Double(spec) => read(DoubleMaster::new("", spec), object, image),
        }?;
        shared.kind = sharded_cluster::KIND;
        shared.owner = object.controller_owner_ref(&()).ok_or(Error::NotStored)?;
        let common = &mut shared.valid.common_metadata.labels;
        common.insert(labels::CLUSTER.into(), wanted.name.clone());
        Ok(Self { wanted, shared })
    }

    /// Returns the kind of the shards.
    pub(crate) fn shard_kind(&self) -> &'static str {
        match self.wanted.template {
            ShardSpec::Single(_) => SingleMaster::KIND,
            ShardSpec::Double(_) => DoubleMaster::KIND,
        }
    }

    /// Returns the addresses of the Services of a shard.
    pub fn addresses(&self, number: ShardId) -> Shard {
        let (name, namespace) = (self.wanted.shard_name(number), &self.shared.key.namespace);
        let address = |suffix| Address {
            host: format!("{name}-{suffix}.{namespace}.svc"),
            port: PORT_REDIS,
        };
        Shard {
            primary: address(SUFFIX_RW),
            replicas: self
                .wanted
                .template
                .has_replicas()
                .then(|| address(SUFFIX_RO)),
        }
    }

    /// Returns what a shard restores if it is created now. Only the shards from before the first map restore.
    pub fn restore_of_new(&self, map: Option<&Map>) -> Option<&RestoreFrom> {
        let restore = self.shared.valid.restore_from.as_ref();
        restore.filter(|_| map.is_none())
    }

    /// Builds the resource of a shard.
    pub fn shard(&self, number: ShardId, restore: Option<&RestoreFrom>) -> Value {
        let valid = &self.shared.valid;
        let mut spec = match &self.wanted.template {
            ShardSpec::Single(spec) => json!(spec),
            ShardSpec::Double(spec) => json!(spec),
        };
        let mut auth = valid.auth.clone();
        auth.secret_name.clone_from(&valid.secret_name);
        // One backup and one archive have all partitions. Other shards need the settings only for the pod of their restore.
        let mut backup = valid
            .backup
            .clone()
            .filter(|_| number == ShardId::FIRST || restore.is_some());
        if let Some(backup) = backup.as_mut().filter(|_| number != ShardId::FIRST) {
            (backup.schedule, backup.verify, backup.archive) = (None, None, false);
        }
        spec["auth"] = json!(auth);
        spec["backup"] = json!(backup);
        spec["restoreFrom"] = json!(restore);
        spec["commonMetadata"] = json!(valid.common_metadata);
        if let Some(fields) = spec.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        json!({
            "apiVersion": ShardedCluster::api_version(&()),
            "kind": self.shard_kind(),
            "metadata": meta(&self.shared, &self.wanted.shard_name(number)),
            "spec": spec,
        })
    }

    /// Builds the `ConfigMap`. It is deleted with the cluster: retained volumes have their own copies.
    pub(crate) fn map(&self, map: &Map) -> ConfigMap {
        ConfigMap {
            metadata: meta(&self.shared, &names::shard_map(&self.wanted.name)),
            data: Some([(MAP_KEY.into(), json!(map).to_string())].into()),
            ..ConfigMap::default()
        }
    }

    /// Returns the side whose addresses are given to the clients of `side`.
    ///
    /// A cluster without `externalAccess` has only internal ones. Its growth must not wait for others: an exposed
    /// Service need not have external clients, and manifests for earlier releases grow without that field.
    pub fn announced_side(&self, side: Side) -> Side {
        if self.shared.valid.external_access.is_some() {
            side
        } else {
            Side::Internal
        }
    }

    /// Builds a Service that leads to any shard. It selects the pods of `-ro`, which has none during a restore.
    pub(crate) fn seed(&self, name: &str, side: Side) -> Option<Child> {
        let mut port = port("redis", PORT_REDIS);
        if self.announced_side(side) == Side::External {
            port.target_port = Some(IntOrString::Int((PORT_REDIS + EXTERNAL_OFFSET).into()));
        }
        let mut selector = names::cluster_selector(&self.wanted.name);
        selector.insert(READER.into(), "true".into());
        child(&Service {
            metadata: meta(&self.shared, name),
            spec: Some(ServiceSpec {
                selector: Some(selector),
                ports: Some(vec![port]),
                publish_not_ready_addresses: Some(false),
                ..ServiceSpec::default()
            }),
            ..Service::default()
        })
    }
}
