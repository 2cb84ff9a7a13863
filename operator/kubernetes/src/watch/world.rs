//! The operator's view of the cluster: caches that the watches fill, and listeners for their changes.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::sync::{Arc, OnceLock};

use k8s_openapi::api::batch::v1::CronJob;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{
    ConfigMap, Node, PersistentVolumeClaim, Pod, Secret, Service, ServiceAccount,
};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::DynamicObject;
use kube::core::{ApiResource, GroupVersionKind, PartialObjectMeta};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, Client, Resource};
use parking_lot::RwLock;
use serde::de::DeserializeOwned;
use tandem_api::labels;
use tandem_operator_core::leadership::Leadership;
use tokio::sync::{Notify, Semaphore};

use super::duplications::Duplications;
use super::health::Health;
use super::listing::Listings;
use super::policies::Policies;
use crate::cache::nodes::NodeView;
use crate::cache::slim::Cached;
use crate::cache::store::{Cache, Key};
use crate::decode::from_json;
use crate::objects::children::KINDS;

/// Namespaces whose resources are managed; all when empty.
#[derive(Debug, Clone, Default)]
pub struct Scope {
    pub namespaces: Vec<String>,
}

impl Scope {
    /// Returns one entry per watch stream: a namespace, or `None` for all namespaces.
    pub fn streams(&self) -> Vec<Option<String>> {
        if self.namespaces.is_empty() {
            vec![None]
        } else {
            self.namespaces.iter().cloned().map(Some).collect()
        }
    }
}

/// Notifications of changes to the objects of a resource.
#[derive(Debug, Clone)]
pub struct Listener {
    /// Notified of changes to the inputs of a plan: pods, volumes, claims and nodes.
    pub changed: Arc<Notify>,
    /// Notified of changes to objects that may need a repair.
    pub repair_due: Arc<Notify>,
    /// Notified of changes to `secrets`.
    pub password: Arc<Notify>,
    /// Names of the Secrets with the passwords and the certificate.
    pub secrets: Vec<String>,
}

/// The tasks that a change notifies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wakes {
    Plan,
    Both,
    Repairer,
}

/// Limit of concurrent background writes over all resources, so that they do not delay a failover.
const BACKGROUND_WRITES: usize = 8;
/// Limit of pods that are created concurrently. The others wait before they build their manifests.
const POD_STARTS: usize = 16;

/// The operator's view of the cluster.
pub struct World {
    pub client: Client,
    pub(crate) leadership: Leadership,
    pub pods: Cache<Pod>,
    /// Managed volume claims.
    pub volumes: Cache<PersistentVolumeClaim>,
    pub leases: Cache<Lease>,
    /// Endpoints of the managed Services.
    pub slices: Cache<EndpointSlice>,
    /// All other managed objects, by kind.
    pub children: BTreeMap<&'static str, Cache<DynamicObject>>,
    pub duplications: Duplications,
    pub(crate) policies: Policies,
    /// State of the watches.
    pub health: Arc<Health>,
    /// Progress of the initial lists.
    pub(crate) listings: Listings,
    /// Permits for background writes.
    pub(crate) background_writes: Semaphore,
    pub(crate) pod_starts: Semaphore,
    /// Unset until nodes have been listed, which needs a permission that is optional.
    nodes: OnceLock<Store<Node>>,
    /// One store per watched namespace.
    secrets: RwLock<Vec<Store<PartialObjectMeta<Secret>>>>,
    /// By name and kind: resources of several kinds can have one name.
    listeners: RwLock<HashMap<Key, BTreeMap<&'static str, Listener>>>,
}

impl Debug for World {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("World").finish_non_exhaustive()
    }
}

impl World {
    pub fn new(client: Client) -> Arc<Self> {
        Self::with_leadership(client, Leadership::default())
    }

    /// Creates the view for a client whose writes depend on `leadership`.
    pub(crate) fn with_leadership(client: Client, leadership: Leadership) -> Arc<Self> {
        let children = KINDS.map(|kind| (kind, Cache::default())).into();
        Arc::new(Self {
            client,
            leadership,
            pods: Cache::default(),
            volumes: Cache::default(),
            leases: Cache::default(),
            slices: Cache::default(),
            children,
            duplications: Duplications::default(),
            policies: Policies::default(),
            health: Arc::default(),
            listings: Listings::default(),
            background_writes: Semaphore::new(BACKGROUND_WRITES),
            pod_starts: Semaphore::new(POD_STARTS),
            nodes: OnceLock::new(),
            secrets: RwLock::default(),
            listeners: RwLock::new(HashMap::new()),
        })
    }

    /// Registers the listener for the objects of a resource.
    pub fn listen(&self, key: &Key, kind: &'static str, listener: Listener) {
        let mut listeners = self.listeners.write();
        listeners
            .entry(key.clone())
            .or_default()
            .insert(kind, listener);
    }

    /// Sets the names of the Secrets whose changes notify the listener of a resource.
    pub fn name_secrets(&self, key: &Key, kind: &str, secrets: Vec<String>) {
        let mut listeners = self.listeners.write();
        let of_name = listeners.get_mut(key);
        if let Some(listener) = of_name.and_then(|of_name| of_name.get_mut(kind)) {
            listener.secrets = secrets;
        }
    }

    /// Removes the listener and the tombstones of a resource.
    pub fn forget(&self, key: &Key, kind: &str) {
        let mut listeners = self.listeners.write();
        if let Some(of_name) = listeners.get_mut(key) {
            of_name.remove(kind);
            if of_name.is_empty() {
                listeners.remove(key);
            }
        }
        self.pods.forget(key);
        self.volumes.forget(key);
        self.leases.forget(key);
        self.slices.forget(key);
        self.children.values().for_each(|cache| cache.forget(key));
    }

    /// Wakes the controller of a resource.
    pub fn reconcile_now(&self, key: &Key) {
        self.wake(key, Wakes::Plan);
    }

    pub(crate) fn wake(&self, key: &Key, wakes: Wakes) {
        let listeners = self.listeners.read();
        for listener in listeners.get(key).into_iter().flat_map(BTreeMap::values) {
            if wakes != Wakes::Repairer {
                listener.changed.notify_one();
            }
            if wakes != Wakes::Plan {
                listener.repair_due.notify_one();
            }
        }
    }

    /// Triggers a reconcile of all resources.
    pub(crate) fn nodes_changed(&self, nodes: &Store<Node>) {
        self.nodes.get_or_init(|| nodes.clone());
        let listeners = self.listeners.read();
        for listener in listeners.values().flat_map(BTreeMap::values) {
            listener.changed.notify_one();
        }
    }

    /// Wakes the repairers of a namespace, or of all namespaces.
    pub(crate) fn policies_changed(&self, namespace: Option<&str>) {
        let listeners = self.listeners.read();
        let near = listeners.iter();
        let near = near.filter(|(key, _)| namespace.is_none_or(|it| it == key.namespace));
        for listener in near.flat_map(|(_, of_name)| of_name.values()) {
            listener.repair_due.notify_one();
        }
    }

    /// Returns a cached object of one of the kinds in `children`.
    pub(crate) fn child(&self, kind: &str, key: &Key, name: &str) -> Option<Arc<DynamicObject>> {
        self.children.get(kind)?.get(key, name)
    }

    /// Caches the response to a write, to avoid planning from stale data.
    pub(crate) fn cache_response(&self, key: &Key, kind: &str, object: DynamicObject) {
        fn put<K>(cache: &Cache<K>, key: &Key, object: DynamicObject)
        where
            K: Resource + Cached + DeserializeOwned,
        {
            let value = serde_json::to_value(object).unwrap_or_default();
            match from_json(&value) {
                Ok(object) => drop(cache.put(key, object)),
                Err(error) => {
                    tracing::error!(%error, "failed to parse a response of the API server");
                }
            }
        }
        match kind {
            "Pod" => put(&self.pods, key, object),
            "PersistentVolumeClaim" => put(&self.volumes, key, object),
            "Lease" => put(&self.leases, key, object),
            kind => {
                if let Some(cache) = self.children.get(kind) {
                    cache.put(key, object);
                }
            }
        }
    }

    /// Removes a deleted object from its cache.
    pub(crate) fn evict(&self, key: &Key, kind: &str, meta: &ObjectMeta) {
        match kind {
            "Pod" => self.pods.remove(key, meta),
            "PersistentVolumeClaim" => self.volumes.remove(key, meta),
            "Lease" => self.leases.remove(key, meta),
            kind => {
                if let Some(cache) = self.children.get(kind) {
                    cache.remove(key, meta);
                }
            }
        }
    }

    /// Returns the state of a node: `None` if nodes cannot be listed, `Some(None)` if it does not exist.
    pub fn node(&self, name: &str) -> Option<Option<NodeView>> {
        let node = self.nodes.get()?.get(&ObjectRef::new(name));
        Some(node.as_deref().map(NodeView::of))
    }

    /// Returns the cache of nodes, unless they cannot be listed.
    pub(crate) fn nodes(&self) -> Option<&Store<Node>> {
        self.nodes.get()
    }

    pub(crate) fn add_secrets(&self, store: Store<PartialObjectMeta<Secret>>) {
        self.secrets.write().push(store);
    }

    /// Returns the resource version of a Secret, if it exists.
    pub fn secret_version(&self, key: &Key) -> Option<String> {
        let name = ObjectRef::new(&key.name).within(&key.namespace);
        let stores = self.secrets.read();
        let secret = stores.iter().find_map(|store| store.get(&name))?;
        secret.metadata.resource_version.clone()
    }

    /// Notifies the resources that use a Secret, or all resources for `None`.
    pub(crate) fn secret_changed(&self, secret: Option<&ObjectMeta>) {
        let listeners = self.listeners.read();
        let all = listeners.iter();
        let all = all.flat_map(|(key, of_name)| of_name.values().map(move |one| (key, one)));
        for (resource, listener) in all {
            let is_used = |secret: &ObjectMeta| {
                secret.namespace.as_ref() == Some(&resource.namespace)
                    && secret
                        .name
                        .as_ref()
                        .is_some_and(|name| listener.secrets.contains(name))
            };
            if secret.is_none_or(is_used) {
                listener.password.notify_one();
            }
        }
    }

    /// Returns the API of `K` in `namespace`, or in all namespaces.
    pub fn api<K>(&self, namespace: Option<&str>) -> Api<K>
    where
        K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
    {
        match namespace {
            Some(namespace) => Api::namespaced(self.client.clone(), namespace),
            None => Api::all(self.client.clone()),
        }
    }

    /// Like [`Self::api`], for a dynamic kind.
    pub fn api_of(&self, kind: &ApiResource, namespace: Option<&str>) -> Api<DynamicObject> {
        match namespace {
            Some(namespace) => Api::namespaced_with(self.client.clone(), namespace, kind),
            None => Api::all_with(self.client.clone(), kind),
        }
    }

    /// Returns the API resource of a kind. Kinds that are not built into Kubernetes are Tandem resources.
    pub(crate) fn resource(kind: &str) -> ApiResource {
        let known = [
            ApiResource::erase::<Pod>(&()),
            ApiResource::erase::<PersistentVolumeClaim>(&()),
            ApiResource::erase::<Lease>(&()),
            ApiResource::erase::<ServiceAccount>(&()),
            ApiResource::erase::<Secret>(&()),
            ApiResource::erase::<ConfigMap>(&()),
            ApiResource::erase::<Service>(&()),
            ApiResource::erase::<PodDisruptionBudget>(&()),
            ApiResource::erase::<NetworkPolicy>(&()),
            ApiResource::erase::<CronJob>(&()),
        ];
        known
            .into_iter()
            .find(|known| known.kind == kind)
            .unwrap_or_else(|| {
                let resource = GroupVersionKind::gvk(labels::PREFIX, labels::VERSION, kind);
                ApiResource::from_gvk(&resource)
            })
    }
}
