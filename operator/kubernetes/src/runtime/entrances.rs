//! The Services and Secrets through which clients find a cluster: its own, and those of the `SingleMaster` from which it
//! has grown.
//!
//! ```text
//! the source owns them ─ share ─▶ both own them ─ the source is deleted ─ adopt ─▶ they lead to the shards
//! ```
//!
//! A new Service would get another address and another load balancer. Kubernetes keeps an object while any of its owners
//! exists, so a shared one survives the deletion of either resource, even while no operator runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::ResourceExt as _;
use kube::api::{DynamicObject, Patch, PatchParams};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tandem_api::labels;
use tandem_plan::suffix::{SUFFIX_RO, SUFFIX_RW};
use tandem_proto::{ShardId, Side};

use super::secret;
use crate::cache::store::Key;
use crate::error::Error;
use crate::names::{ADOPTED_FROM, FIELD_OWNER};
use crate::objects::meta;
use crate::objects::shards::Cluster;
use crate::objects::traffic::STATED_FIELDS;
use crate::ownership;
use crate::patch::{STATED, is_merged};
use crate::watch::world::World;
use crate::write::failures::{Part, Target};
use crate::write::writer::Writes;

/// Annotation of a shared or adopted object whose clients need external addresses.
const EXTERNAL_CLIENTS: &str = "tandem.dev/external-clients";

/// The versions of a connection Secret and of the first shard's, and the generation of the cluster.
type Versions = ([Option<String>; 2], i64);

/// Writes the Services and connection Secrets of one cluster.
#[derive(Debug)]
pub struct Entrances {
    world: Arc<World>,
    writes: Writes,
    /// The versions with which each Secret was last checked.
    checked: Mutex<BTreeMap<String, Versions>>,
}

fn services_of(source: &str) -> [String; 2] {
    [SUFFIX_RW, SUFFIX_RO].map(|suffix| format!("{source}-{suffix}"))
}

pub(super) fn connection_of(resource: &str) -> String {
    format!("{resource}-connection")
}

/// Whether the cluster is an owner of the object, but not its controller.
fn is_shared(cluster: &Cluster, live: &DynamicObject) -> bool {
    let mut owners = live.owner_references().iter();
    owners.any(|it| it.uid == cluster.shared.owner.uid && it.controller != Some(true))
}

fn side_of(live: &DynamicObject) -> Side {
    if live.annotations().contains_key(EXTERNAL_CLIENTS) {
        Side::External
    } else {
        Side::Internal
    }
}

impl Entrances {
    pub fn new(world: Arc<World>) -> Self {
        Self {
            writes: Writes::new(Arc::clone(&world)),
            world,
            checked: Mutex::default(),
        }
    }

    /// Creates or corrects the Service and the Secret with the name of the cluster.
    pub async fn keep(&self, cluster: &Cluster) -> Result<(), Error> {
        let name = &cluster.wanted.name;
        self.keep_seed(cluster, name).await?;
        Box::pin(self.keep_connection(cluster, name, name)).await
    }

    /// Makes the cluster a second owner of the source's objects, for clients on this side. `None` takes that back.
    pub async fn share(
        &self,
        cluster: &Cluster,
        source: &ObjectMeta,
        side: Option<Side>,
    ) -> Result<(), Error> {
        let own = &cluster.shared.owner;
        let resource = source.name.as_deref().unwrap_or_default();
        let [rw, ro] = services_of(resource);
        for (kind, name) in [
            ("Service", rw),
            ("Service", ro),
            ("Secret", connection_of(resource)),
        ] {
            let Some(live) = self.read(cluster, kind, &name).await? else {
                continue;
            };
            let mut owners = live.owner_references().to_vec();
            // As the only owner, the cluster would take the object along when it is deleted.
            let is_of_source = owners.iter().any(|it| Some(&it.uid) == source.uid.as_ref());
            let present = is_shared(cluster, &live).then(|| side_of(&live));
            if !is_of_source || present == side {
                continue;
            }
            owners.retain(|it| it.uid != own.uid);
            if side.is_some() {
                owners.push(OwnerReference {
                    controller: None,
                    block_owner_deletion: None,
                    ..own.clone()
                });
            }
            let external = (side == Some(Side::External)).then_some("true");
            let change =
                json!({"ownerReferences": owners, "annotations": {EXTERNAL_CLIENTS: external}});
            match self.change_metadata(cluster, kind, &live, change).await {
                Ok(_) => {
                    tracing::info!(resource = %cluster.shared.key, kind, name, ?side, "sharing changed");
                }
                // `OwnerReferencesPermissionEnforcement` demands the permission to delete Secrets, which the operator
                // lacks. The Secret is then created again after the source's deletion.
                Err(kube::Error::Api(status)) if kind == "Secret" && status.code == 403 => {
                    tracing::debug!(name, "the secret cannot be shared");
                }
                Err(error) => return Err(Error::api("change the owners of", &name)(error)),
            }
        }
        Ok(())
    }

    /// Whether the cluster controls a Service of the source, which shows that the source was deleted.
    pub(super) fn has_adopted(&self, cluster: &Cluster, source: &str) -> bool {
        services_of(source)
            .iter()
            .any(|name| self.own_service(cluster, name).is_some())
    }

    /// Whether the cluster shares or controls a Service of the source.
    pub(super) fn holds_any(&self, cluster: &Cluster, source: &str) -> bool {
        services_of(source)
            .iter()
            .any(|name| self.holds(cluster, source, name))
    }

    fn holds(&self, cluster: &Cluster, source: &str, name: &str) -> bool {
        let key = Key::new(&cluster.shared.key.namespace, source);
        let live = self.world.child("Service", &key, name);
        live.is_some_and(|it| is_shared(cluster, &it)) || self.own_service(cluster, name).is_some()
    }

    /// Lets the objects of a deleted source lead to the shards. Missing Services are created while `growFrom` is set.
    pub async fn adopt(&self, cluster: &Cluster, source: &str) -> Result<(), Error> {
        for name in services_of(source) {
            if cluster.wanted.grow_from.is_none() && !self.holds(cluster, source, &name) {
                continue;
            }
            if self.own_service(cluster, &name).is_none() {
                self.take_control(cluster, source, "Service", &name).await?;
            }
            self.keep_seed(cluster, &name).await?;
        }
        let [rw, _] = services_of(source);
        Box::pin(self.keep_connection(cluster, source, &rw)).await
    }

    /// Makes the cluster the controller of an object if it is shared, and returns the object.
    async fn take_control(
        &self,
        cluster: &Cluster,
        source: &str,
        kind: &str,
        name: &str,
    ) -> Result<Option<DynamicObject>, Error> {
        let desired = &cluster.shared;
        let live = match self.read(cluster, kind, name).await? {
            Some(live) if is_shared(cluster, &live) => live,
            other => return Ok(other),
        };
        let mut owners = live.owner_references().to_vec();
        owners.retain(|it| it.uid != desired.owner.uid && it.controller != Some(true));
        owners.push(desired.owner.clone());
        // The settings of the load balancer now count as the user's, so that no repair removes them.
        let annotations = json!({STATED: null, STATED_FIELDS: null, ADOPTED_FROM: source});
        let change = json!({"ownerReferences": owners, "annotations": annotations});
        let adopted = self.change_metadata(cluster, kind, &live, change).await;
        let adopted = adopted.map_err(Error::api("adopt", name))?;
        tracing::info!(resource = %desired.key, kind, name, "object adopted");
        self.world
            .cache_response(&desired.key, kind, adopted.clone());
        Ok(Some(adopted))
    }

    fn api(&self, cluster: &Cluster, kind: &str) -> kube::Api<DynamicObject> {
        self.world
            .api_of(&World::resource(kind), Some(&cluster.shared.key.namespace))
    }

    async fn read(
        &self,
        cluster: &Cluster,
        kind: &str,
        name: &str,
    ) -> Result<Option<DynamicObject>, Error> {
        let found = self.api(cluster, kind).get_opt(name).await;
        found.map_err(Error::api("get", name))
    }

    /// Fails if the object has changed since it was read, because the patch replaces the whole list of owners.
    async fn change_metadata(
        &self,
        cluster: &Cluster,
        kind: &str,
        live: &DynamicObject,
        mut change: Value,
    ) -> kube::Result<DynamicObject> {
        change["resourceVersion"] = json!(live.metadata.resource_version);
        let patch = Patch::Merge(json!({"metadata": change}));
        let api = self.api(cluster, kind);
        api.patch(&live.name_any(), &PatchParams::apply(FIELD_OWNER), &patch)
            .await
    }

    fn own_service(&self, cluster: &Cluster, name: &str) -> Option<Arc<DynamicObject>> {
        let live = self.world.child("Service", &cluster.shared.key, name);
        live.filter(|it| ownership::check("Service", &it.metadata, &cluster.shared).is_ok())
    }

    async fn keep_seed(&self, cluster: &Cluster, name: &str) -> Result<(), Error> {
        let live = self.own_service(cluster, name);
        let Some(seed) = cluster.seed(name, live.as_deref().map_or(Side::Internal, side_of)) else {
            return Ok(());
        };
        let desired = &cluster.shared;
        let target = Target::new(seed.kind, name, Part::Whole);
        let Some(live) = live else {
            return self.writes.create(desired, &target, seed.value).await;
        };
        match seed.difference(&live, &desired.owner) {
            Some(change) => {
                self.writes
                    .merge(desired, &target, &live.metadata, change)
                    .await
            }
            None => Ok(()),
        }
    }

    /// Keeps the connection Secret of `resource` equal to that of the first shard, with `service` as its host.
    async fn keep_connection(
        &self,
        cluster: &Cluster,
        resource: &str,
        service: &str,
    ) -> Result<(), Error> {
        let desired = &cluster.shared;
        let namespace = &desired.key.namespace;
        let name = connection_of(resource);
        let of_shard = connection_of(&cluster.wanted.shard_name(ShardId::FIRST));
        let secrets =
            [&name, &of_shard].map(|it| self.world.secret_version(&Key::new(namespace, it)));
        let versions = (secrets, cluster.wanted.generation);
        if desired.valid.pause || self.checked.lock().get(&name) == Some(&versions) {
            return Ok(());
        }
        let model = secret::read(&self.world, namespace, &of_shard).await?;
        let model = model.filter(|it| it.labels().get(labels::CLUSTER) == Some(&desired.key.name));
        if let Some(model) = model {
            let expected = connection(cluster, &name, service, model);
            let live = self
                .take_control(cluster, resource, "Secret", &name)
                .await?;
            self.write_connection(cluster, &expected, live).await?;
        }
        self.checked.lock().insert(name, versions);
        Ok(())
    }

    async fn write_connection(
        &self,
        cluster: &Cluster,
        expected: &Secret,
        live: Option<DynamicObject>,
    ) -> Result<(), Error> {
        let desired = &cluster.shared;
        let target = secret::target(&expected.name_any());
        let Some(live) = live else {
            return self.writes.create(desired, &target, json!(expected)).await;
        };
        // Users may have made a Secret of this name before the operator did. The cluster does not depend on it.
        if let Err(error) = ownership::check("Secret", &live.metadata, desired) {
            tracing::info!(resource = %desired.key, %error, "the connection secret is left as it is");
            return Ok(());
        }
        let mut change = secret::metadata_change(desired, &expected.metadata, &live.metadata);
        let data = json!(expected.data);
        if !is_merged(&data, live.data.get("data")) {
            change["data"] = data;
        }
        if change.is_null() {
            return Ok(());
        }
        self.writes
            .merge(desired, &target, &live.metadata, change)
            .await
    }
}

/// Builds a connection Secret from that of the first shard.
fn connection(cluster: &Cluster, name: &str, service: &str, model: Secret) -> Secret {
    let of_shard = cluster.addresses(ShardId::FIRST).primary.host;
    let host = format!("{service}.{}.svc", cluster.shared.key.namespace);
    let mut data = model.data.unwrap_or_default();
    data.retain(|key, _| !key.starts_with("sentinel."));
    for (key, value) in &mut data {
        if key == "host" || key.ends_with("uri") {
            let text = String::from_utf8_lossy(&value.0).replace(&of_shard, &host);
            *value = ByteString(text.into_bytes());
        }
    }
    Secret {
        metadata: meta(&cluster.shared, name),
        data: Some(data),
        ..Secret::default()
    }
}
