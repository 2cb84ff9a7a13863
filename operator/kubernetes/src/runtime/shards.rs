//! The implementation of `ShardRuntime`: shards are resources that the cluster owns, and the map is a `ConfigMap`.
//!
//! Shards are written by server-side apply, so fields that the template does not set, such as those of `kubectl tandem
//! fence`, stay as they are. A steady state needs no requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt as _;
use kube::api::{DynamicObject, Patch, PatchParams};
use parking_lot::Mutex;
use serde_json::json;
use tandem_api::sharded_cluster::{ShardedClusterStatus, shard_number};
use tandem_api::{ConditionStatus, labels};
use tandem_config::deployment::password_in;
use tandem_operator_core::error::chain;
use tandem_operator_core::instance_client::Access;
use tandem_operator_core::runtime::Claimed;
use tandem_operator_core::sharding::{ShardRuntime, ShardView};
use tandem_operator_core::view::Announcer;
use tandem_plan::Address;
use tandem_plan::sharding::{self, Sharding};
use tandem_proto::ShardId;
use tandem_proto::shards::Map;
use tokio::sync::watch;

use super::certificate::Certificate;
use super::encryption::is_cluster_dialled;
use super::entrances::Entrances;
use super::growth::{Growth, Round, Stage, read_source};
use super::owned::Owned;
use super::password::random;
use super::secret::{self, Replacement, SecretValue};
use crate::cache::store::Key;
use crate::error::Error;
use crate::names::{self, FIELD_OWNER, PORT_REDIS, create_params};
use crate::objects::inheritance::Inheritance;
use crate::objects::pod::hash;
use crate::objects::shards::{Cluster, MAP_KEY};
use crate::watch::shards::{ShardObject, Shards, Status};
use crate::watch::world::World;
use crate::write::failures::{Part, Target};
use crate::write::writer::Writes;
use crate::{ownership, reconciling};

/// Minimum interval between the rounds of a growth, each of which makes several requests.
const GROWTH_INTERVAL: Duration = Duration::from_millis(1500);

/// The parts of the status of a cluster.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Report {
    /// The status of the latest plan.
    pub(crate) status: ShardedClusterStatus,
    /// The latest generation of the resource.
    pub(crate) generation: i64,
    /// Why that generation is not applied.
    pub(crate) invalid: Option<String>,
    /// The operations whose latest attempt has failed, and why.
    pub(crate) failures: BTreeMap<&'static str, String>,
    /// The state of `spec.growFrom`.
    pub(crate) growth: Option<Growth>,
}

/// The credentials that all shards share.
#[derive(Debug, Default)]
struct Credentials {
    password: SecretValue,
    certificate: Certificate,
    access: Access,
}

/// The uid and generation that a shard had after a write, and a hash of what was written.
type Applied = (Option<String>, Option<i64>, String);

/// Runs the shards of one cluster.
pub(crate) struct KubernetesShards {
    world: Arc<World>,
    shards: Arc<Shards>,
    cluster: watch::Receiver<Arc<Cluster>>,
    report: watch::Sender<Report>,
    announcer: Announcer,
    writes: Writes,
    entrances: Entrances,
    growth_due: Mutex<Instant>,
    credentials: tokio::sync::Mutex<Credentials>,
    applied: Mutex<BTreeMap<ShardId, Applied>>,
    /// A shard in which the template was not in effect at the latest observation.
    behind: Mutex<Option<String>>,
}

fn applied(cluster: &Cluster, number: ShardId, live: &ShardObject) -> Applied {
    let object = cluster.shard(number, live.spec.restore_from.as_ref());
    (live.uid(), live.metadata.generation, hash(&object))
}

fn parse(object: &DynamicObject) -> Result<Map, Error> {
    let text = object.data["data"][MAP_KEY].as_str().unwrap_or_default();
    let map = serde_json::from_str(text).ok().filter(Map::is_valid);
    map.ok_or_else(|| Error::InvalidMap(object.name_any()))
}

impl KubernetesShards {
    pub(crate) fn new(
        world: Arc<World>,
        shards: Arc<Shards>,
        cluster: watch::Receiver<Arc<Cluster>>,
        report: watch::Sender<Report>,
        announcer: Announcer,
    ) -> Self {
        let mut credentials = Credentials::default();
        credentials.access.leadership.clone_from(&world.leadership);
        Self {
            writes: Writes::new(Arc::clone(&world)),
            entrances: Entrances::new(Arc::clone(&world)),
            growth_due: Mutex::new(Instant::now()),
            world,
            shards,
            cluster,
            report,
            announcer,
            credentials: tokio::sync::Mutex::new(credentials),
            applied: Mutex::default(),
            behind: Mutex::default(),
        }
    }

    fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(&self.cluster.borrow())
    }

    /// Records the outcome of an operation for the status, and returns it.
    fn note<T>(&self, operation: &'static str, outcome: Result<T, Error>) -> Result<T, Error> {
        let failure = outcome.as_ref().err().map(|error| chain(error));
        self.report.send_if_modified(|report| {
            let before = match failure.clone() {
                Some(failure) => report.failures.insert(operation, failure),
                None => report.failures.remove(operation),
            };
            before != failure
        });
        outcome
    }

    /// Returns a cached object of the cluster.
    fn cached(&self, cluster: &Cluster, kind: &str, name: &str) -> Option<Arc<DynamicObject>> {
        let object = self.world.child(kind, &cluster.shared.key, name)?;
        let check = ownership::check(kind, &object.metadata, &cluster.shared);
        check.is_ok().then_some(object)
    }

    fn stored(&self, cluster: &Cluster) -> Option<Arc<DynamicObject>> {
        self.cached(
            cluster,
            "ConfigMap",
            &names::shard_map(&cluster.wanted.name),
        )
    }

    /// Returns the resources that the cluster owns, by number.
    async fn own(&self, cluster: &Cluster) -> BTreeMap<ShardId, Arc<ShardObject>> {
        let kind = cluster.shard_kind();
        let all = self.shards.of(&cluster.shared.key, kind).await.into_iter();
        all.filter(|(_, it)| ownership::check(kind, &it.metadata, &cluster.shared).is_ok())
            .filter_map(|(name, it)| {
                Some((ShardId(shard_number(&cluster.wanted.name, &name)?), it))
            })
            .collect()
    }

    /// Reads the Secrets if they have changed, and creates or restores the generated one.
    async fn access(&self, cluster: &Cluster) -> Result<Access, Error> {
        let (world, desired) = (&*self.world, &cluster.shared);
        let (own, valid) = (Owned { world, desired }, &desired.valid);
        let known = &mut *self.credentials.lock().await;
        match known.certificate.read(own).await {
            Ok(None) => {}
            Ok(identity) => known.access.identity = identity,
            // The shards keep their certificate too, and report the problem.
            Err(_) if known.access.identity.is_some() || !is_cluster_dialled(own) => {}
            Err(error) => return Err(error),
        }
        let Some(name) = &valid.secret_name else {
            return Ok(known.access.clone());
        };
        let passwords = &mut known.access.passwords;
        if passwords.is_empty() {
            passwords.extend(self.published_password(cluster).await?);
        }
        if let Some(source) = cluster
            .wanted
            .grow_from
            .as_ref()
            .filter(|_| passwords.is_empty() && !self.has_grown())
        {
            let found = secret::read(
                world,
                &desired.key.namespace,
                &format!("{source}-connection"),
            )
            .await?;
            let problem = format!(
                "no SingleMaster {source} has a password; correct spec.growFrom, or turn off auth"
            );
            passwords.push(
                found
                    .and_then(|it| secret::text(&it, "password"))
                    .ok_or(Error::Secret(problem))?,
            );
        }
        let is_users = valid.auth.secret_name.is_some() || known.password.is_foreign(name, desired);
        let replacement = Replacement {
            value: passwords.first().cloned().map_or_else(random, Ok)?,
            annotations: BTreeMap::new(),
        };
        let replacement = (!is_users && !valid.pause).then_some(replacement);
        known
            .password
            .refresh(own, &self.writes, name, valid.auth.key(), replacement)
            .await?;
        // The shards take over a new password one by one.
        if let Some(value) = known.password.value.as_deref().map(password_in)
            && passwords.first().is_none_or(|first| first != value)
        {
            passwords.truncate(1);
            passwords.insert(0, value.into());
        }
        match &known.password.problem {
            Some(problem) if passwords.is_empty() => Err(Error::Secret(problem.clone())),
            _ => Ok(known.access.clone()),
        }
    }

    /// Returns the password that the first shard has. Its Secret may have been deleted while no operator was running.
    async fn published_password(&self, cluster: &Cluster) -> Result<Option<String>, Error> {
        let Key { namespace, name } = &cluster.shared.key;
        let of_shard = format!("{}-connection", cluster.wanted.shard_name(ShardId::FIRST));
        let found = secret::read(&self.world, namespace, &of_shard).await?;
        let own = found.filter(|it| it.labels().get(labels::CLUSTER) == Some(name));
        Ok(own.and_then(|it| secret::text(&it, "password")))
    }

    /// Returns the address of the pod that takes the writes of a shard.
    fn writer(&self, shard: &ShardObject) -> Option<Address> {
        let key = Key::new(shard.namespace()?, shard.name_any());
        let pod = self
            .world
            .pods
            .get(&key, shard.status.as_ref()?.writer(&key.name)?)?;
        Some(Address {
            host: pod.status.as_ref()?.pod_ip.clone()?,
            port: PORT_REDIS,
        })
    }

    async fn swap(&self, expected: Option<&Map>, map: &Map) -> Result<Claimed, Error> {
        let cluster = self.cluster();
        let (desired, mut object) = (&cluster.shared, cluster.map(map));
        let (live, name) = (self.stored(&cluster), object.name_any());
        if live.as_deref().map(parse).transpose()?.as_ref() != expected {
            return Ok(Claimed::Conflict);
        }
        let api = self.world.api::<ConfigMap>(Some(&desired.key.namespace));
        let written = if let Some(live) = live {
            object.metadata.resource_version = live.resource_version();
            api.patch(&name, &parameters(), &Patch::Merge(&object))
                .await
        } else {
            api.create(&create_params(), &object).await
        };
        let claimed = match written {
            Ok(_) => Claimed::Yes,
            Err(kube::Error::Api(status)) if status.is_conflict() || status.is_already_exists() => {
                Claimed::Conflict
            }
            Err(error) => return Err(Error::api("write", &name)(error)),
        };
        if let Some(old) = expected.filter(|_| claimed == Claimed::Yes) {
            for event in sharding::events(&cluster.wanted, old, map) {
                self.announcer.event(&event);
            }
        }
        // This updates the cache, and fails if the name belongs to another owner.
        let target = Target::new("ConfigMap", name, Part::Whole);
        self.writes.read(desired, &target).await?;
        Ok(claimed)
    }

    /// Writes a shard, unless neither it nor the template has changed since the last write.
    async fn keep_shard(
        &self,
        cluster: &Cluster,
        number: ShardId,
        cached: Option<Arc<ShardObject>>,
        inheritance: Option<&Inheritance>,
    ) -> Result<(), Error> {
        if cached.is_some_and(|it| self.is_applied(cluster, number, &it)) {
            return Ok(());
        }
        let (desired, kind) = (&cluster.shared, cluster.shard_kind());
        let (client, name) = (self.world.client.clone(), cluster.wanted.shard_name(number));
        let api = kube::Api::<ShardObject>::namespaced_with(
            client,
            &desired.key.namespace,
            &World::resource(kind),
        );
        let _permit = self.world.background_writes.acquire().await.ok();
        let live = api.get_opt(&name).await.map_err(Error::api("get", &name))?;
        let mut object = if let Some(live) = live {
            ownership::check(kind, &live.metadata, desired)?;
            let mut object = cluster.shard(number, live.spec.restore_from.as_ref());
            object["metadata"]["uid"] = json!(live.uid());
            object
        } else {
            let map = self.stored(cluster).as_deref().map(parse).transpose()?;
            let mut object = cluster.shard(number, cluster.restore_of_new(map.as_ref()));
            // No resource has this version, so the request fails if one was created meanwhile.
            object["metadata"]["resourceVersion"] = "1".into();
            object
        };
        if let Some(inheritance) = inheritance {
            inheritance.apply(&mut object);
        }
        self.writes.check_resource(desired).await?;
        let written = api
            .patch(&name, &parameters().force(), &Patch::Apply(&object))
            .await;
        let written = written.map_err(Error::api("apply", &name))?;
        let applied = applied(cluster, number, &written);
        self.applied.lock().insert(number, applied);
        Ok(())
    }

    /// Whether neither a shard nor the template has changed since the last write.
    fn is_applied(&self, cluster: &Cluster, number: ShardId, live: &ShardObject) -> bool {
        self.applied.lock().get(&number) == Some(&applied(cluster, number, live))
    }

    /// Returns the first shard in which the template is not in effect, unless the cluster is paused.
    fn behind(
        &self,
        cluster: &Cluster,
        own: &BTreeMap<ShardId, Arc<ShardObject>>,
    ) -> Option<String> {
        let is_current = |number: &ShardId| {
            let live = own.get(number);
            live.is_some_and(|it| {
                self.is_applied(cluster, *number, it) && reconciling::is_in_effect_in(it)
            })
        };
        let number = ShardId::all(cluster.wanted.shards).find(|it| !is_current(it))?;
        (!cluster.shared.valid.pause).then(|| cluster.wanted.shard_name(number))
    }

    fn has_grown(&self) -> bool {
        let report = self.report.borrow();
        report
            .growth
            .as_ref()
            .is_some_and(|it| it.stage.is_copied())
    }

    /// Returns the inheritance that the shards have recorded, or that the first ones get.
    async fn inheritance(
        &self,
        cluster: &Cluster,
        own: &BTreeMap<ShardId, Arc<ShardObject>>,
    ) -> Result<Option<Inheritance>, Error> {
        match &cluster.wanted.grow_from {
            Some(name) if own.is_empty() => {
                let source = read_source(&self.world, cluster, name).await?;
                Ok(source.map(|it| Inheritance::of(name, &it.spec)))
            }
            _ => Ok(own
                .values()
                .find_map(|it| Inheritance::recorded(&it.metadata))),
        }
    }

    /// Advances `spec.growFrom`, and keeps the objects that the cluster has taken over.
    async fn keep_growth(
        &self,
        cluster: &Cluster,
        inheritance: Option<&Inheritance>,
    ) -> Result<(), Error> {
        let stated = cluster.wanted.grow_from.as_ref();
        if stated.is_none() {
            self.report
                .send_if_modified(|report| report.growth.take().is_some());
        }
        let Some(source) = stated.or(inheritance.map(|it| &it.source)) else {
            return Ok(());
        };
        let report = self.report.borrow().clone();
        let mut conditions = report.status.conditions.iter();
        let access = self.credentials.lock().await.access.clone();
        let round = Round {
            world: &self.world,
            entrances: &self.entrances,
            cluster,
            source,
            are_shards_ready: conditions
                .any(|it| it.kind == "Ready" && it.status == ConditionStatus::True),
            cluster_id: self
                .stored(cluster)
                .and_then(|it| Some(parse(&it).ok()?.id)),
            external: external_address(&self.own(cluster).await),
            access,
        };
        if stated.is_none() {
            return Box::pin(round.keep_entrances()).await;
        }
        let mut state = report
            .growth
            .unwrap_or_else(|| Growth::at(Stage::Waiting, cluster, source));
        let before = state.stage;
        let outcome = Box::pin(round.advance(&mut state)).await;
        if state.stage != before {
            tracing::info!(resource = %cluster.shared.key, stage = ?state.stage, "growth changed");
        }
        self.report
            .send_if_modified(|report| report.growth.replace(state.clone()) != Some(state));
        outcome
    }
}

/// Returns an external address that leads to the master of the first shard, once all instances have one.
fn external_address(shards: &BTreeMap<ShardId, Arc<ShardObject>>) -> Option<Address> {
    let mut all = Vec::new();
    for shard in shards.values() {
        let members = shard.status.as_ref()?.instances().members;
        // The default status of a new shard has no members.
        members.first()?;
        for member in members {
            all.push(member.external_address?);
        }
    }
    let first = all.into_iter().next()?;
    Some(Address {
        host: first.host,
        port: first.rw_port?,
    })
}

fn parameters() -> PatchParams {
    PatchParams::apply(FIELD_OWNER)
}

impl ShardRuntime for KubernetesShards {
    type Error = Error;

    async fn shards(&self) -> Result<BTreeMap<ShardId, ShardView>, Error> {
        let cluster = self.cluster();
        // The pods show whether the shards offer TLS yet.
        self.world.listed(&cluster.shared.key.namespace).await;
        let mut access = self.note("secrets", Box::pin(self.access(&cluster)).await)?;
        if !is_cluster_dialled(Owned {
            world: &self.world,
            desired: &cluster.shared,
        }) {
            access.identity = None;
        }
        let view = |(number, shard): (ShardId, Arc<ShardObject>)| {
            // A shard that was paused by hand would not fail over during a move.
            let is_managed = !shard.spec.pause || cluster.shared.valid.pause;
            let is_staying = is_managed && shard.metadata.deletion_timestamp.is_none();
            let conditions = shard.status.as_ref().map(|it| it.conditions.clone());
            let conditions = conditions.unwrap_or_default();
            let view = ShardView {
                addresses: cluster.addresses(number),
                is_ready: is_staying && sharding::is_ready(&conditions),
                conditions,
                archive: shard.status.as_ref().and_then(|it| it.archive.clone()),
                instances: shard.status.as_ref().map_or_default(Status::instances),
                writer: self.writer(&shard),
                access: access.clone(),
            };
            (number, view)
        };
        let own = self.own(&cluster).await;
        *self.behind.lock() = self.behind(&cluster, &own);
        Ok(own.into_iter().map(view).collect())
    }

    async fn map(&self) -> Result<Option<Map>, Error> {
        let cluster = self.cluster();
        self.world.listed(&cluster.shared.key.namespace).await;
        self.note(
            "map",
            self.stored(&cluster).as_deref().map(parse).transpose(),
        )
    }

    async fn store(&self, expected: Option<&Map>, map: &Map) -> Result<Claimed, Error> {
        self.note("store", Box::pin(self.swap(expected, map)).await)
    }

    async fn keep(&self, _wanted: &Sharding, shards: &BTreeSet<ShardId>) -> Result<(), Error> {
        let cluster = self.cluster();
        let own = self.own(&cluster).await;
        let inheritance = Box::pin(self.inheritance(&cluster, &own)).await;
        let inheritance = self.note("inherit", inheritance)?;
        let inheritance = inheritance.as_ref();
        let keep = |number: &ShardId| {
            self.keep_shard(&cluster, *number, own.get(number).cloned(), inheritance)
        };
        let kept = join_all(shards.iter().map(keep)).await;
        let outcome: Result<(), Error> = kept.into_iter().collect();
        // The round has got this far, so no write of the map is pending.
        self.note("store", Ok(()))?;
        if own.keys().all(|number| shards.contains(number)) {
            self.note("remove", Ok(()))?;
        }
        let entrances = Box::pin(self.entrances.keep(&cluster)).await;
        let outcome = self.note("keep", outcome.and(entrances));
        if Instant::now() < *self.growth_due.lock() {
            return outcome;
        }
        let grown = Box::pin(self.keep_growth(&cluster, inheritance)).await;
        *self.growth_due.lock() = Instant::now() + GROWTH_INTERVAL;
        outcome.and(self.note("grow", grown))
    }

    async fn remove(&self, shard: ShardId) -> Result<(), Error> {
        let cluster = self.cluster();
        let Some(live) = self.own(&cluster).await.remove(&shard) else {
            return Ok(());
        };
        let target = Target::new(cluster.shard_kind(), live.name_any(), Part::Whole);
        let deleted = self
            .writes
            .delete(&cluster.shared, &target, &live.metadata, None);
        self.note("remove", Box::pin(deleted).await)
    }

    fn publish(&self, mut status: ShardedClusterStatus) {
        let behind = self.behind.lock().clone();
        self.report.send_if_modified(|report| {
            reconciling::report_cluster(&report.status, &mut status, behind.as_deref());
            let is_new = report.status != status;
            report.status = status;
            is_new
        });
    }
}

#[cfg(test)]
mod tests;
