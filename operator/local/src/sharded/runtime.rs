//! Implements [`ShardRuntime`] with a directory for each shard, and the map in a file.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::marker::PhantomData;
use std::path::Path;
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tandem_api::sharded_cluster::{MoveStatus, ShardedClusterStatus};
use tandem_api::{FleetStatus, InstanceName};
use tandem_operator_core::error::{BoxError, chain};
use tandem_operator_core::page::{Board, ClusterPanel, Fault, FaultInjector};
use tandem_operator_core::runtime::{Claimed, Runtime as _};
use tandem_operator_core::sharding::{ShardRuntime, ShardView};
use tandem_operator_core::view::Announcer;
use tandem_plan::Kind;
use tandem_plan::duplication::Declared;
use tandem_plan::fleet::Fleet;
use tandem_plan::sharding::{self, ShardInstances, ShardSpec, Sharding};
use tandem_plan::suffix::{SUFFIX_RO, SUFFIX_RW};
use tandem_proto::ShardId;
use tandem_proto::shards::{self, Map};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::template;
use crate::error::Error;
use crate::files::atomic::{Durable, create_directory, move_atomically, write_atomically};
use crate::files::layout::Layout;
use crate::files::state::{State, read_json, write_json};
use crate::resource::{Resource, to_json, validate};
use crate::run::uid_of;
use crate::runtime::backend::{Options, ProcessRuntime};

/// The parts of a cluster's runtime that never change.
pub(super) struct Setting {
    /// The directory of the cluster, which the caller has locked.
    pub(super) layout: Layout,
    pub(super) base_port: u16,
    pub(super) timeout_factor: u64,
    pub(super) board: Board,
    pub(super) announcer: Announcer,
    /// The duplications at the start.
    pub(super) declared: Declared,
}

/// Runs the shards of one cluster, which are of the kind `K`.
pub(super) struct Shards<K: Kind> {
    setting: Setting,
    running: Mutex<BTreeMap<ShardId, Arc<Shard>>>,
    panel: Arc<ClusterPanel>,
    status: watch::Sender<ShardedClusterStatus>,
    /// The failure of `keep` that was announced last.
    failure: Mutex<Option<String>>,
    kind: PhantomData<K>,
}

struct Shard {
    resource: Resource,
    /// The template that was applied last.
    template: Mutex<ShardSpec>,
    managing: Mutex<Option<JoinHandle<()>>>,
}

impl<K: Kind> Shards<K> {
    /// Runs the wanted shards, and all others that have a directory. After an error, no server has been started.
    pub(super) async fn open(setting: Setting, wanted: &Sharding) -> Result<Self, Error> {
        let secrets = setting.layout.secrets();
        create_directory(&secrets)?;
        delete(&setting.layout.removed())?;
        let found = setting.layout.shards().into_keys();
        let numbers: BTreeSet<ShardId> = found.chain(ShardId::all(wanted.shards)).collect();
        let shards = Self {
            panel: setting.board.add_cluster(&wanted.name),
            setting,
            running: Mutex::default(),
            status: watch::Sender::default(),
            failure: Mutex::default(),
            kind: PhantomData,
        };
        shards.add(wanted, numbers).await?;
        Ok(shards)
    }

    /// Returns a receiver of the published status.
    pub(super) fn status(&self) -> watch::Receiver<ShardedClusterStatus> {
        self.status.subscribe()
    }

    /// Returns the specification in effect for each shard.
    pub(super) fn specifications(&self) -> Vec<Arc<Fleet>> {
        let running = self.running.lock();
        let all = running.values();
        all.map(|shard| shard.resource.specification()).collect()
    }

    /// Replaces the declared duplications, which the first shard maintains.
    pub(super) fn declare(&self, declared: Declared) {
        let running = self.running.lock();
        for shard in running.values() {
            shard.resource.runtime.note_duplications(&declared);
        }
        if let Some(first) = running.get(&ShardId::FIRST) {
            first.resource.runtime.declare(declared);
        }
    }

    /// Stops all shards, and keeps their data.
    pub(super) async fn shut_down(&self) {
        let running = std::mem::take(&mut *self.running.lock());
        join_all(running.values().map(|shard| shard.stop())).await;
    }

    /// Starts all of these shards, or none.
    async fn add(&self, wanted: &Sharding, numbers: BTreeSet<ShardId>) -> Result<(), Error> {
        let mut opened = Vec::new();
        for number in numbers {
            opened.push((number, self.open_shard(wanted, number).await?));
        }
        for (number, (resource, managing)) in opened {
            let shard = Shard {
                resource,
                template: Mutex::new(wanted.template.clone()),
                managing: Mutex::new(Some(tokio::spawn(managing))),
            };
            let (name, view) = (wanted.shard_name(number), shard.view());
            let announcer = &self.setting.announcer;
            announcer.say(format!("shard {name} on {}", view.addresses.primary));
            self.running.lock().insert(number, Arc::new(shard));
        }
        Ok(())
    }

    async fn open_shard(
        &self,
        wanted: &Sharding,
        number: ShardId,
    ) -> Result<(Resource, impl Future<Output = ()> + Send + use<K>), Error> {
        let (setting, name) = (&self.setting, wanted.shard_name(number));
        let layout = Layout::new(setting.layout.shard(&name));
        let (root, secrets) = (layout.root(), layout.secrets());
        create_directory(root)?;
        if !secrets.exists() {
            std::os::unix::fs::symlink("../../secrets", &secrets)
                .map_err(Error::write(&secrets))?;
        }
        let mut object: K = template::shard(wanted, number)?;
        // A shard that comes back gets new server ids, because the partitions remember its old ones.
        object.meta_mut().uid = Some(uid_of(State::read(&layout)?.as_ref())?);
        let valid = validate(&object, setting.timeout_factor)?;
        let options = Options {
            base_port: Some(template::base_port(setting.base_port, number)),
            reset: false,
        };
        let (fleet, stored) = (valid.clone(), to_json(&object)?);
        let (runtime, opened) = ProcessRuntime::open(root, fleet, stored, &options).await?;
        runtime.note_duplications(&setting.declared);
        if number == ShardId::FIRST {
            // A first plan without the objects would discard their status, which remembers the writer.
            runtime.declare(setting.declared.clone());
        }
        for instance in opened.adopted {
            let line = format!("{instance} was still running and is managed again");
            setting.announcer.say(line);
        }
        Resource::new::<K>(
            runtime,
            valid,
            &setting.board,
            setting.announcer.about(&name),
        )
    }

    async fn apply(&self, wanted: &Sharding, numbers: &BTreeSet<ShardId>) -> Result<(), Error> {
        let running = self.running.lock().clone();
        for (number, shard) in &running {
            if *shard.template.lock() != wanted.template {
                let path = shard.resource.runtime.layout().root().into();
                let invalid = |problem| Error::InvalidManifest { path, problem };
                let object: K = template::shard(wanted, *number)?;
                shard.resource.apply(object, invalid).await?;
                shard.template.lock().clone_from(&wanted.template);
            }
        }
        let missing = numbers.iter().filter(|it| !running.contains_key(it));
        self.add(wanted, missing.copied().collect()).await
    }

    fn announce(&self, status: &ShardedClusterStatus) {
        let (before, announcer) = (self.status.borrow(), &self.setting.announcer);
        let is_same = |a: &MoveStatus, b: &MoveStatus| (a.partition, &a.to) == (b.partition, &b.to);
        for one in &status.moves {
            if !before.moves.iter().any(|known| is_same(known, one)) {
                let (partition, from, to) = (one.partition, &one.from, &one.to);
                announcer.say(format!("partition {partition} moves from {from} to {to}"));
            }
        }
        for one in &status.conditions {
            let mut known = before.conditions.iter();
            if !known.any(|it| (&it.kind, it.status) == (&one.kind, one.status)) {
                let (kind, holds) = (&one.kind, one.status.as_str());
                announcer.say(format!("{kind}={holds}: {}", one.message));
            }
        }
    }
}

impl Shard {
    fn view(&self) -> ShardView {
        let (runtime, fleet) = (&self.resource.runtime, self.resource.specification());
        let ports = runtime.ports();
        let [rw, ro] = [SUFFIX_RW, SUFFIX_RO].map(|suffix| fleet.name.service(suffix));
        let (mut addresses, targets) = (ports.services(), runtime.services());
        let has_replicas = fleet.groups.iter().any(|group| group.replicas > 0);
        let writer = targets.get(&rw).and_then(|all| all.first());
        let FleetStatus {
            conditions,
            archive,
            members,
            services,
            ..
        } = self.resource.status.borrow().clone();
        ShardView {
            addresses: shards::Shard {
                primary: addresses.remove(&rw).unwrap_or_default(),
                replicas: addresses.remove(&ro).filter(|_| has_replicas),
            },
            is_ready: sharding::is_ready(&conditions),
            conditions,
            archive,
            instances: ShardInstances { members, services },
            writer: writer.map(|name| ports.instance(name)),
            access: runtime.access(),
        }
    }

    async fn stop(&self) {
        let managing = self.managing.lock().take();
        if let Some(managing) = managing {
            managing.abort();
            drop(managing.await);
        }
        self.resource.runtime.shut_down().await;
    }
}

impl<K: Kind> ShardRuntime for Shards<K> {
    type Error = Error;

    async fn shards(&self) -> Result<BTreeMap<ShardId, ShardView>, Error> {
        let running = self.running.lock();
        Ok(running.iter().map(|(at, it)| (*at, it.view())).collect())
    }

    async fn map(&self) -> Result<Option<Map>, Error> {
        read_json(&self.setting.layout.map())
    }

    /// The lock of the directory excludes other writers.
    async fn store(&self, expected: Option<&Map>, map: &Map) -> Result<Claimed, Error> {
        if self.map().await?.as_ref() != expected {
            return Ok(Claimed::Conflict);
        }
        let bytes = serde_json::to_vec_pretty(map).map_err(|source| Error::Encode {
            what: "the map",
            source,
        })?;
        write_atomically(&self.setting.layout.map(), &bytes, Durable::Yes)?;
        Ok(Claimed::Yes)
    }

    async fn keep(&self, wanted: &Sharding, shards: &BTreeSet<ShardId>) -> Result<(), Error> {
        let outcome = self.apply(wanted, shards).await;
        let failure = outcome.as_ref().err().map(|error| chain(error));
        let before = std::mem::replace(&mut *self.failure.lock(), failure.clone());
        if let Some(text) = failure.filter(|text| before.as_ref() != Some(text)) {
            self.setting.announcer.say(text);
        }
        outcome
    }

    async fn remove(&self, number: ShardId) -> Result<(), Error> {
        let Some(shard) = self.running.lock().get(&number).cloned() else {
            return Ok(());
        };
        shard.stop().await;
        self.running.lock().remove(&number);
        let (root, removed) = (
            shard.resource.runtime.layout().root(),
            self.setting.layout.removed(),
        );
        // A crash must not leave half a directory, which the next run would start.
        move_atomically(root, &removed)?;
        let valid = shard.resource.specification();
        let line = format!("shard {} is removed", valid.name);
        self.setting.announcer.say(line);
        delete(&removed)
    }

    fn publish(&self, status: ShardedClusterStatus) {
        if *self.status.borrow() == status {
            return;
        }
        self.panel.update(&status);
        self.announce(&status);
        if let Err(error) = write_json(
            &self.setting.layout.status(),
            &status,
            "the status",
            Durable::No,
        ) {
            tracing::error!(error = %chain(&error), "failed to write the status");
        }
        self.status.send_replace(status);
    }
}

impl<K: Kind> FaultInjector for Shards<K> {
    fn inject<'a>(
        &'a self,
        fault: Fault,
        instance: &'a InstanceName,
    ) -> BoxFuture<'a, Result<(), BoxError>> {
        let has_it = |shard: &&Arc<Shard>| shard.resource.runtime.child(instance).is_ok();
        let shard = self.running.lock().values().find(has_it).cloned();
        Box::pin(async move {
            let shard = shard.ok_or_else(|| Error::UnknownInstance(instance.to_string()))?;
            shard.resource.runtime.inject(fault, instance).await
        })
    }
}

fn delete(directory: &Path) -> Result<(), Error> {
    match std::fs::remove_dir_all(directory) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::write(directory)(error)),
        _ => Ok(()),
    }
}
