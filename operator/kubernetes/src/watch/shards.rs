//! The resources that are shards of a `ShardedCluster`, reduced to the fields that its controller reads.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use futures::StreamExt as _;
use futures::future::join_all;
use kube::ResourceExt as _;
use kube::runtime::watcher::Event;
use serde::Deserialize;
use tandem_api::instances::{GroupStatus, MemberStatus, RestoreFrom, ServiceStatus};
use tandem_api::{Condition, DoubleMaster, Object as _, SingleMaster, labels};
use tandem_plan::sharding::ShardInstances;
use tandem_plan::suffix::SUFFIX_RW;
use tokio::sync::watch;

use super::stream;
use super::tasks::dynamic;
use super::world::{Scope, World};
use crate::cache::slim::Cached;
use crate::cache::store::{Cache, Key};

/// A `SingleMaster` or a `DoubleMaster`.
pub(crate) type ShardObject = kube::core::Object<Specification, Status>;

impl Cached for ShardObject {}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Specification {
    pub(crate) restore_from: Option<RestoreFrom>,
    pub(crate) pause: bool,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    pub(crate) conditions: Vec<Condition>,
    pub(crate) archive: Option<tandem_api::instances::ArchivePeriod>,
    groups: Vec<GroupStatus>,
    services: Vec<ServiceStatus>,
    members: Vec<MemberStatus>,
}

impl Status {
    pub(crate) fn instances(&self) -> ShardInstances {
        ShardInstances {
            members: self.members.clone(),
            services: self.services.clone(),
        }
    }

    /// Returns the instance behind `-rw`, or any primary while clients are kept away.
    pub(crate) fn writer(&self, shard: &str) -> Option<&String> {
        let name = format!("{shard}-{SUFFIX_RW}");
        let rw = self.services.iter().find(|it| it.name == name);
        let primary = || self.groups.iter().find_map(|it| it.primary.as_ref());
        rw.and_then(|it| it.targets.first()).or_else(primary)
    }
}

/// The shards of all clusters.
#[derive(Debug)]
pub(crate) struct Shards {
    by_kind: [(&'static str, Cache<ShardObject>); 2],
    /// The kinds and namespaces that have been listed; `None` stands for all namespaces.
    listed: watch::Sender<BTreeSet<(&'static str, Option<String>)>>,
}

impl Shards {
    pub(crate) fn new() -> Self {
        Self {
            by_kind: [SingleMaster::KIND, DoubleMaster::KIND].map(|kind| (kind, Cache::default())),
            listed: watch::Sender::default(),
        }
    }

    /// Returns the resources of one kind that carry the name of a cluster, once they have been listed.
    pub(crate) async fn of(
        &self,
        cluster: &Key,
        kind: &'static str,
    ) -> BTreeMap<String, Arc<ShardObject>> {
        let lists = [(kind, None), (kind, Some(cluster.namespace.clone()))];
        let mut listed = self.listed.subscribe();
        drop(
            listed
                .wait_for(|all| lists.iter().any(|it| all.contains(it)))
                .await,
        );
        let caches = self.by_kind.iter().filter(|(of, _)| *of == kind);
        caches.flat_map(|(_, cache)| cache.of(cluster)).collect()
    }

    /// Watches the shards in `scope`. Never returns.
    pub(crate) async fn watch(&self, world: &World, scope: &Scope) {
        let watches = self.by_kind.iter().flat_map(|(kind, cache)| {
            let streams = scope.streams().into_iter();
            streams.map(move |only| self.follow(world, kind, only, cache))
        });
        join_all(watches).await;
    }

    async fn follow(
        &self,
        world: &World,
        kind: &'static str,
        only: Option<String>,
        cache: &Cache<ShardObject>,
    ) {
        let api = dynamic::<ShardObject>(world, &World::resource(kind), only.as_deref());
        let mut events = stream::watch(api, Some(labels::CLUSTER));
        let mut listed = HashMap::new();
        let keyed = |object: ShardObject| Some((Key::of(&object)?, object));
        while let Some(event) = events.next().await {
            match event {
                Ok(Event::Init) => listed.clear(),
                Ok(Event::InitApply(one)) => {
                    if let Some((key, object)) = one.object.ok().and_then(keyed) {
                        listed.insert((key.clone(), object.name_any()), object.uid());
                        cache.put(&key, object);
                    }
                }
                Ok(Event::InitDone) => {
                    for (key, object) in cache.missing(only.as_deref(), &listed) {
                        cache.remove(&key, &object.metadata);
                    }
                    self.listed
                        .send_if_modified(|all| all.insert((kind, only.clone())));
                }
                Ok(Event::Apply(one)) => {
                    if let Some((key, object)) = one.object.ok().and_then(keyed) {
                        cache.put(&key, object);
                    }
                }
                Ok(Event::Delete(one)) => {
                    if let Some((key, object)) = one.object.ok().and_then(keyed) {
                        cache.remove(&key, &object.metadata);
                        cache.forget(&key);
                    }
                }
                Err(_) => {}
            }
        }
    }
}
