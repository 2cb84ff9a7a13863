//! The watches that fill the caches: one stream per kind and namespace, however many resources there are.
//!
//! Objects are selected by labels, which users can change. An object that is no longer selected is looked up by its
//! name: while it exists it stays in its cache, and the missing label shows there as a difference.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;

use futures::TryStreamExt as _;
use k8s_openapi::api::core::v1::{Node, Secret};
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::{self, ObjectRef, store::Writer};
use kube::runtime::watcher::{self, Event};
use kube::runtime::{WatchStreamExt as _, watcher as watch};
use kube::{Api, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use tandem_api::labels;
use tokio::sync::watch as latest;
use tokio::task::JoinSet;

use super::cache::{Cache, Key};
use super::listing::Listing;
use super::objects::children::KINDS;
use super::slim::Cached;
use super::world::{Scope, Wakes, World};
use crate::error::chain;

/// Page size of lists. A page is in memory both as text and parsed, with all fields.
pub const LISTED_AT_ONCE: u32 = 50;

/// The watching tasks; they end with this value.
#[derive(Debug, Default)]
pub struct Watching {
    tasks: JoinSet<()>,
}

impl Watching {
    /// Ends all watches.
    pub fn stop(&mut self) {
        self.tasks.abort_all();
    }
}

/// Finds the cache of a kind.
type CacheOf<K> = for<'a> fn(&'a World, &'static str) -> Option<&'a Cache<K>>;

/// One kind that is watched, in one namespace or in all.
struct Watched<K> {
    world: Arc<World>,
    namespace: Option<String>,
    api: fn(&World, Option<&str>, &'static str) -> Api<K>,
    /// Name of the kind.
    kind: &'static str,
    cache: CacheOf<K>,
    wakes: Wakes,
    /// Whether nothing can be done in a namespace without it.
    is_needed: bool,
    listing: latest::Sender<Listing>,
}

impl World {
    /// Begins to watch.
    pub fn watch(self: &Arc<Self>, scope: &Scope) -> Watching {
        let mut watching = Watching::default();
        for namespace in scope.streams() {
            let namespace = namespace.as_deref();
            watching.spawn(self, namespace, Wakes::Plan, |world, _| Some(&world.pods));
            watching.spawn(self, namespace, Wakes::Both, |world, _| {
                Some(&world.volumes)
            });
            watching.spawn(self, namespace, Wakes::Plan, |world, _| Some(&world.leases));
            watching.spawn(self, namespace, Wakes::Plan, |world, _| Some(&world.slices));
            for kind in KINDS {
                let watched = Watched {
                    world: Arc::clone(self),
                    namespace: namespace.map(str::to_string),
                    api: |world, namespace, kind| world.api_of(&World::resource(kind), namespace),
                    cache: |world, kind| world.children.get(kind),
                    // Service targets are an input of the plan.
                    wakes: if kind == "Service" {
                        Wakes::Both
                    } else {
                        Wakes::Keeper
                    },
                    kind,
                    is_needed: true,
                    listing: self.listings.add(namespace),
                };
                watching.tasks.spawn(watched.follow());
            }
            watching.spawn_secrets(self, namespace);
        }
        watching.spawn_nodes(self);
        watching
    }

    /// Waits until everything in a namespace was listed once.
    pub async fn listed(&self, namespace: &str) {
        self.listings.complete(namespace).await;
    }

    /// Waits until everything that can be listed was listed once.
    pub async fn settled(&self) {
        self.listings.settled().await;
    }
}

impl Watching {
    fn spawn<K>(
        &mut self,
        world: &Arc<World>,
        namespace: Option<&str>,
        wakes: Wakes,
        cache: CacheOf<K>,
    ) where
        K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>
            + k8s_openapi::Resource
            + Cached
            + Clone
            + DeserializeOwned
            + Debug
            + Send
            + Sync
            + 'static,
    {
        let watched = Watched {
            world: Arc::clone(world),
            namespace: namespace.map(str::to_string),
            api: |world, namespace, _| world.api(namespace),
            cache,
            wakes,
            // Endpoints only affect the status.
            is_needed: K::KIND != "EndpointSlice",
            kind: K::KIND,
            listing: world.listings.add(namespace),
        };
        self.tasks.spawn(watched.follow());
    }
}

impl<K> Watched<K>
where
    K: Resource + Cached + Clone + DeserializeOwned + Debug + Send + Sync + 'static,
{
    async fn follow(self) {
        let Some(cache) = (self.cache)(&self.world, self.kind) else {
            return;
        };
        let ours = format!(
            "{}={},{}",
            labels::MANAGED_BY,
            labels::MANAGER,
            labels::RESOURCE
        );
        let api = (self.api)(&self.world, self.namespace.as_deref(), self.kind);
        let config = watcher::Config::default()
            .labels(&ours)
            .page_size(LISTED_AT_ONCE);
        let stream = watch(api, config);
        let mut stream = std::pin::pin!(stream.default_backoff());
        let mut listed = HashMap::new();
        loop {
            let event = match stream.try_next().await {
                Ok(Some(event)) => event,
                Ok(None) => return,
                Err(error) => {
                    self.failed(&error);
                    continue;
                }
            };
            match event {
                Event::Init => listed.clear(),
                Event::InitApply(object) => {
                    if let Some(key) = Key::of(&object) {
                        let uid = object.meta().uid.clone();
                        listed.insert((key.clone(), object.name_any()), uid);
                        self.take(cache, &key, object);
                    }
                }
                Event::InitDone => {
                    for (key, object) in cache.missing(self.namespace.as_deref(), &listed) {
                        self.not_selected(cache, &key, &object).await;
                    }
                    listed = HashMap::new();
                    self.listing.send_replace(Listing::Done);
                }
                Event::Apply(object) => {
                    if let Some(key) = Key::of(&object) {
                        self.take(cache, &key, object);
                    }
                }
                Event::Delete(object) => {
                    if let Some(key) = Key::of(&object) {
                        self.not_selected(cache, &key, &object).await;
                    }
                }
            }
        }
    }

    fn failed(&self, error: &watcher::Error) {
        let (kind, namespace) = (self.kind, self.namespace.as_deref());
        tracing::warn!(kind, namespace, error = %chain(error), "watch failed, retrying");
        if !self.is_needed {
            self.listing.send_replace(Listing::Done);
        } else if namespace.is_some() && is_refused(error) {
            self.listing.send_if_modified(|listing| {
                let is_first = *listing == Listing::Pending;
                if is_first {
                    *listing = Listing::Refused;
                }
                is_first
            });
        }
    }

    fn take(&self, cache: &Cache<K>, key: &Key, object: K) {
        if cache.put(key, object) {
            self.world.wake(key, self.wakes);
        }
    }

    /// An object that the labels do not select any more: it is gone, or its labels are.
    async fn not_selected(&self, cache: &Cache<K>, key: &Key, object: &K) {
        let is_same = |now: &K| now.meta().uid == object.meta().uid;
        let now = if object.meta().deletion_timestamp.is_some() {
            None
        } else {
            let api = (self.api)(&self.world, Some(&key.namespace), self.kind);
            let found = api.get_opt(&object.name_any()).await;
            found.unwrap_or_else(|error| {
                tracing::debug!(error = %chain(&error), "failed to read the object, assuming it was deleted");
                None
            })
        };
        match now.filter(is_same) {
            Some(now) => drop(cache.put(key, now)),
            None => cache.remove(key, object.meta()),
        }
        self.world.wake(key, self.wakes);
    }
}

/// Whether the API server has the right to say no: trying again at once changes nothing.
fn is_refused(error: &watcher::Error) -> bool {
    match error {
        watcher::Error::InitialListFailed(kube::Error::Api(status))
        | watcher::Error::WatchStartFailed(kube::Error::Api(status)) => {
            status.is_forbidden() || status.is_not_found()
        }
        _ => false,
    }
}

impl Watching {
    fn spawn_secrets(&mut self, world: &Arc<World>, namespace: Option<&str>) {
        let listing = world.listings.add(namespace);
        let api = world.api::<PartialObjectMeta<Secret>>(namespace);
        let (store, writer) = reflector::store();
        world.add_secrets(store);
        let world = Arc::clone(world);
        self.tasks
            .spawn(reflect(api, writer, listing, move |secret| {
                world.secret_changed(secret.map(|secret| &secret.metadata));
            }));
    }

    fn spawn_nodes(&mut self, world: &Arc<World>) {
        let listing = world.listings.add(None);
        let api: Api<Node> = Api::all(world.client.clone());
        let (store, writer) = reflector::store();
        let world = Arc::clone(world);
        self.tasks.spawn(reflect(api, writer, listing, move |_| {
            world.nodes_changed(&store);
        }));
    }
}

/// Keeps a store up to date. Calls `changed` with each object that changes, and with `None` after a complete list.
///
/// The operator can work without these objects, so a failure does not delay its start.
async fn reflect<K>(
    api: Api<K>,
    mut writer: Writer<K>,
    listing: latest::Sender<Listing>,
    changed: impl Fn(Option<&K>),
) where
    K: Resource<DynamicType = ()> + Cached + DeserializeOwned + Debug + Send + 'static,
{
    let store = writer.as_reader();
    let stream = watch(api, watcher::Config::default().page_size(LISTED_AT_ONCE));
    let mut stream = std::pin::pin!(stream.default_backoff().modify(K::slim));
    let mut is_failing = false;
    while let Some(event) = stream.try_next().await.transpose() {
        let event = match event {
            Ok(event) => event,
            Err(error) => {
                if !std::mem::replace(&mut is_failing, true) {
                    let (kind, error) = (K::kind(&()), chain(&error));
                    tracing::warn!(%kind, error, "watch failed, changes go unnoticed until a retry succeeds");
                }
                listing.send_replace(Listing::Done);
                continue;
            }
        };
        is_failing &= matches!(event, Event::Init);
        if let Event::Apply(object) = &event
            && let Some(old) = store.get(&ObjectRef::from_obj(object))
            && object.is_same(&old)
        {
            continue;
        }
        writer.apply_watcher_event(&event);
        match &event {
            Event::Apply(object) | Event::Delete(object) => changed(Some(object)),
            Event::InitDone => {
                changed(None);
                listing.send_replace(Listing::Done);
            }
            Event::Init | Event::InitApply(_) => {}
        }
    }
}
