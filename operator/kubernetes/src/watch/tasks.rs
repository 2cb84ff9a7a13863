//! The watches that fill the caches: one stream per kind and namespace, however many resources there are.
//!
//! Watches select objects by labels, which users can change. An object that leaves the selection is fetched by name.
//! While it exists it stays in the cache, so that the missing label is repaired.

use std::collections::{HashMap, HashSet};
use std::fmt::Debug;
use std::sync::Arc;

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::{Node, ObjectReference, Secret};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::api::DynamicObject;
use kube::core::{ApiResource, DynamicResourceScope, PartialObjectMeta};
use kube::runtime::events::{self, EventType, Recorder};
use kube::runtime::reflector::{self, ObjectRef, store::Writer};
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use tandem_api::labels;
use tandem_operator_core::error::chain;
use tokio::sync::watch as latest;
use tokio::task::JoinSet;

use super::decoded::Decoded;
use super::health::Need;
use super::listing::Listing;
use super::policies::{self, Selectors};
use super::stream::watch;
use super::world::{Scope, Wakes, World};
use crate::cache::slim::Cached;
use crate::cache::store::{Cache, Key};
use crate::names::ADOPTED_FROM;
use crate::names::FIELD_OWNER;
use crate::objects::children::KINDS;

/// The watch tasks. Dropping the value aborts them.
#[derive(Debug, Default)]
pub struct Watching {
    tasks: JoinSet<()>,
}

impl Watching {
    /// Aborts all watches.
    pub fn stop(&mut self) {
        self.tasks.abort_all();
    }

    /// Checks that the resources of a kind can be watched. Only the leader runs controllers, but a standby has to
    /// know whether it could.
    pub fn check_resources(&mut self, world: &Arc<World>, scope: &Scope, kind: &ApiResource) {
        for namespace in scope.streams() {
            let (world, namespace) = (Arc::clone(world), namespace.as_deref());
            let id = world.health.add(namespace, &kind.kind, Need::Resources);
            let api = dynamic::<PartialObjectMeta<DynamicObject>>(&world, kind, namespace);
            self.tasks.spawn(async move {
                let (mut events, mut uids) = (watch(api, None), HashSet::new());
                while let Some(event) = events.next().await {
                    let is_current = matches!(
                        event,
                        Ok(Event::InitDone | Event::Apply(_) | Event::Delete(_))
                    );
                    match event {
                        Ok(Event::Init) => uids.clear(),
                        Ok(Event::InitApply(one) | Event::Apply(one)) => uids.extend(one.uid()),
                        Ok(Event::Delete(one)) => {
                            uids.remove(&one.uid().unwrap_or_default());
                        }
                        Ok(Event::InitDone) => {}
                        Err(error) => world.health.failed(&id, &error),
                    }
                    if is_current {
                        world.health.listed(&id, !uids.is_empty());
                    }
                }
            });
        }
    }
}

pub(super) fn dynamic<K>(
    world: &World,
    kind: &ApiResource,
    namespace: Option<&str>,
) -> Api<Decoded<K>>
where
    K: Resource<DynamicType = ApiResource, Scope = DynamicResourceScope>,
{
    match namespace {
        Some(namespace) => Api::namespaced_with(world.client.clone(), namespace, kind),
        None => Api::all_with(world.client.clone(), kind),
    }
}

/// Returns the event with as much of its object as can be decoded, and reports the rest on the object.
fn usable<K: Resource>(client: &Client, kind: &str, event: Event<Decoded<K>>) -> Option<Event<K>> {
    let report = |decoded: Decoded<K>| {
        if let Some(problem) = &decoded.problem {
            let about = ObjectReference {
                kind: Some(kind.into()),
                name: decoded.meta().name.clone(),
                namespace: decoded.namespace(),
                uid: decoded.uid(),
                ..ObjectReference::default()
            };
            let (namespace, name) = (about.namespace.as_deref(), about.name.as_deref());
            tracing::warn!(kind, namespace, name, problem, "value of an object ignored");
            let event = events::Event {
                type_: EventType::Warning,
                reason: "Undecodable".into(),
                action: "Watch".into(),
                note: Some(format!("{problem}. The operator ignores it; correct it.")),
                secondary: None,
            };
            let recorder = Recorder::new(client.clone(), FIELD_OWNER.into());
            tokio::spawn(async move {
                if let Err(error) = Box::pin(recorder.publish(&event, &about)).await {
                    tracing::warn!(error = %chain(&error), "failed to publish the event");
                }
            });
        }
        decoded.object.ok()
    };
    Some(match event {
        Event::Init => Event::Init,
        Event::InitDone => Event::InitDone,
        Event::InitApply(decoded) => Event::InitApply(report(decoded)?),
        Event::Apply(decoded) => Event::Apply(report(decoded)?),
        Event::Delete(decoded) => Event::Delete(decoded.object.ok()?),
    })
}

/// Finds the cache of a kind.
type CacheOf<K> = for<'a> fn(&'a World, &'static str) -> Option<&'a Cache<K>>;

/// The watch of one kind, in one namespace or in all.
struct KindWatch<K> {
    world: Arc<World>,
    namespace: Option<String>,
    api: fn(&World, Option<&str>, &'static str) -> Api<Decoded<K>>,
    kind: &'static str,
    cache: CacheOf<K>,
    wakes: Wakes,
    listing: latest::Sender<Listing>,
}

impl World {
    /// Starts all watches for `scope`.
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
                let watched = KindWatch {
                    world: Arc::clone(self),
                    namespace: namespace.map(str::to_string),
                    api: |world, namespace, kind| dynamic(world, &World::resource(kind), namespace),
                    cache: |world, kind| world.children.get(kind),
                    // Service targets are an input of the plan.
                    wakes: if kind == "Service" {
                        Wakes::Both
                    } else {
                        Wakes::Repairer
                    },
                    kind,
                    listing: self.listings.add(namespace),
                };
                watching.tasks.spawn(watched.follow());
            }
            watching.spawn_secrets(self, namespace);
            watching.tasks.spawn(follow_policies(
                Arc::clone(self),
                namespace.map(str::to_string),
                self.listings.add(namespace),
            ));
        }
        watching.spawn_nodes(self);
        watching
    }

    /// Waits until the initial lists of a namespace are complete.
    pub async fn listed(&self, namespace: &str) {
        self.listings.complete(namespace).await;
    }

    /// Waits until every initial list is complete or rejected.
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
        let watched = KindWatch {
            world: Arc::clone(world),
            namespace: namespace.map(str::to_string),
            api: |world, namespace, _| world.api(namespace),
            cache,
            wakes,
            kind: K::KIND,
            listing: world.listings.add(namespace),
        };
        self.tasks.spawn(watched.follow());
    }
}

impl<K> KindWatch<K>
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
        let (health, namespace) = (&self.world.health, self.namespace.as_deref());
        let id = health.add(namespace, self.kind, self.need());
        let mut events = watch(api, Some(&ours));
        let mut listed = HashMap::new();
        while let Some(event) = events.next().await {
            let event = event.inspect_err(|error| {
                health.failed(&id, error);
                self.failed(error);
            });
            let event = event.ok();
            let Some(event) = event.and_then(|event| usable(&self.world.client, self.kind, event))
            else {
                continue;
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
                    health.listed(&id, !listed.is_empty());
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

    fn need(&self) -> Need {
        match self.kind {
            "Pod" | "PersistentVolumeClaim" | "Lease" | "Service" => Need::Failover,
            "EndpointSlice" => Need::Status,
            _ => Need::Start,
        }
    }

    fn failed(&self, error: &watcher::Error) {
        if self.need() == Need::Status {
            self.listing.send_replace(Listing::Done);
        } else if self.namespace.is_some() && is_refused(error) {
            note_refusal(&self.listing);
        }
    }

    fn take(&self, cache: &Cache<K>, key: &Key, object: K) {
        // No further event names the former resource, so its entry would stay for ever.
        if let Some(former) = object
            .annotations()
            .get(ADOPTED_FROM)
            .filter(|it| **it != key.name)
        {
            cache.remove(&Key::new(&key.namespace, former), object.meta());
        }
        if cache.put(key, object) {
            self.world.wake(key, self.wakes);
        }
    }

    /// Handles an object that has left the label selection: it was either deleted or relabelled.
    async fn not_selected(&self, cache: &Cache<K>, key: &Key, object: &K) {
        let is_same = |now: &K| now.meta().uid == object.meta().uid;
        let now = if object.meta().deletion_timestamp.is_some() {
            None
        } else {
            let api = (self.api)(&self.world, Some(&key.namespace), self.kind);
            let found = api.get_opt(&object.name_any()).await;
            let found = found.map(|found| found?.object.ok());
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

/// Watches the network policies of all authors. No controller starts before their list is complete, because it would
/// take a closed namespace for an open one.
async fn follow_policies(
    world: Arc<World>,
    only: Option<String>,
    listing: latest::Sender<Listing>,
) {
    let only = only.as_deref();
    let mut events = watch(world.api::<Decoded<NetworkPolicy>>(only), None);
    let mut listed = Selectors::new();
    while let Some(event) = events.next().await {
        if only.is_some() && event.as_ref().is_err_and(is_refused) {
            note_refusal(&listing);
        }
        match (event.ok()).and_then(|it| usable(&world.client, "NetworkPolicy", it)) {
            Some(Event::Init) => listed.clear(),
            Some(Event::InitApply(policy)) => _ = policies::insert(&mut listed, &policy),
            Some(Event::InitDone) => {
                world.policies.replace(only, std::mem::take(&mut listed));
                world.policies_changed(only);
                listing.send_replace(Listing::Done);
            }
            Some(Event::Apply(policy)) if world.policies.apply(&policy) => {
                world.policies_changed(policy.meta().namespace.as_deref());
            }
            Some(Event::Delete(policy)) if world.policies.delete(&policy) => {
                world.policies_changed(policy.meta().namespace.as_deref());
            }
            Some(Event::Apply(_) | Event::Delete(_)) | None => {}
        }
    }
}

/// Marks a list as refused, unless it has succeeded before.
fn note_refusal(listing: &latest::Sender<Listing>) {
    listing.send_if_modified(|listing| {
        let is_first = *listing == Listing::Pending;
        if is_first {
            *listing = Listing::Refused;
        }
        is_first
    });
}

/// Whether the API server rejected the watch, so that an immediate retry would fail too.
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
        let api = world.api::<Decoded<PartialObjectMeta<Secret>>>(namespace);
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
        let api: Api<Decoded<Node>> = Api::all(world.client.clone());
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
    api: Api<Decoded<K>>,
    mut writer: Writer<K>,
    listing: latest::Sender<Listing>,
    changed: impl Fn(Option<&K>),
) where
    K: Resource<DynamicType = ()> + Cached + DeserializeOwned + Debug + Send + 'static,
{
    let store = writer.as_reader();
    let client = api.clone().into_client();
    let mut events = watch(api, None);
    while let Some(event) = events.next().await {
        let Ok(event) = event else {
            listing.send_replace(Listing::Done);
            continue;
        };
        let Some(event) = usable(&client, &K::kind(&()), event) else {
            continue;
        };
        let event = event.modify(K::slim);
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
