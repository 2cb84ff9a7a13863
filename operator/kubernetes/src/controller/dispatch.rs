//! Starts, updates and stops one controller per resource.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use kube::runtime::events::Reporter;
use kube::runtime::watcher::Event;
use kube::{Api, Resource as _, ResourceExt};
use tandem_api::FleetStatus;
use tandem_api::instances::is_secured;
use tandem_operator_core::error::chain;
use tandem_operator_core::failover_reports::FailoverReports;
use tandem_operator_core::page::Board;
use tandem_operator_core::reconcile::{Controller, Parts};
use tandem_operator_core::resource::users_file;
use tandem_operator_core::view::Announcer;
use tandem_plan::fleet::{DUPLICATION_KEY, Fleet};
use tandem_plan::{Kind, Request};
use tokio::sync::{Notify, Semaphore, SemaphorePermit, watch};
use tokio::task::JoinSet;

use super::announce::{self, Recorder};
use super::metrics::Metrics;
use super::publish::{Publisher, patch, patch_all, refuse};
use super::secured;
use super::sight::Sight;
use super::warnings;
use crate::cache::store::Key;
use crate::decode::from_json;
use crate::desired::Desired;
use crate::error::{Error, sentence};
use crate::names;
use crate::runtime::backend::KubernetesRuntime;
use crate::runtime::password::Passwords;
use crate::runtime::repair::Repairer;
use crate::runtime::reports::ReportMap;
use crate::runtime::salvage::Salvager;
use crate::watch::decoded::Decoded;
use crate::watch::stream;
use crate::watch::world::{Listener, Scope, World};

/// Minimum interval between reconciles of one resource, because many resources share this process.
const ROUND_PAUSE: Duration = Duration::from_millis(10);
/// Delay before a controller that failed to start is retried.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Number of controllers that start concurrently. Each makes a dozen requests, which must not delay a failover.
const CONCURRENT_STARTS: usize = 8;

/// State that the controllers of all kinds share.
#[derive(Clone)]
pub struct Shared {
    pub(super) world: Arc<World>,
    is_duplication_enabled: bool,
    pub(super) board: Board,
    pub(super) image: String,
    pub(super) metrics: Arc<Metrics>,
    pub(super) sight: Sight,
    lease: Option<String>,
    pub(super) recorder: Recorder,
    start_permits: Arc<Semaphore>,
}

impl Shared {
    /// Waits until another controller may start. The semaphore is never closed.
    async fn start_permit(&self) -> Option<SemaphorePermit<'_>> {
        self.start_permits.acquire().await.ok()
    }

    /// Creates the shared state. `lease` is the leader election Lease as `namespace/name`, if there is one.
    pub fn new(
        world: Arc<World>,
        image: String,
        metrics: Arc<Metrics>,
        lease: Option<String>,
    ) -> Self {
        let reporter = Reporter {
            controller: "tandem-operator".into(),
            instance: std::env::var("POD_NAME").ok(),
        };
        let recorder = Recorder::new(world.client.clone(), reporter);
        Self {
            world,
            image,
            metrics,
            lease,
            recorder,
            is_duplication_enabled: true,
            board: Board::default(),
            sight: Sight::default(),
            start_permits: Arc::new(Semaphore::new(CONCURRENT_STARTS)),
        }
    }

    /// Shows the resources on this board of the live page.
    #[must_use]
    pub fn with_board(mut self, board: Board) -> Self {
        self.board = board;
        self
    }

    /// Sets the emergency switch for the duplications of all resources.
    #[must_use]
    pub fn with_duplication(mut self, is_enabled: bool) -> Self {
        self.is_duplication_enabled = is_enabled;
        self
    }

    /// Validates a resource, with the settings of the operator applied.
    fn read<K: Kind>(&self, object: &K) -> Result<(Fleet, Desired), Error> {
        let mut desired = Desired::read(object, &self.image)?;
        desired.operator_namespace = self.world.client.default_namespace().into();
        let mut valid = desired.valid.clone();
        if !self.is_duplication_enabled {
            valid.derived_config.insert(DUPLICATION_KEY, "no".into());
            desired.live.insert(DUPLICATION_KEY.into(), "no".into());
        }
        Ok((valid, desired))
    }
}

/// Runs the controllers of one kind in `scope`. Never returns.
pub async fn dispatch<K: Kind>(shared: Shared, scope: Scope) {
    let mut dispatcher = Dispatcher::<K> {
        shared,
        running: BTreeMap::new(),
        writing: BTreeMap::new(),
        kind: PhantomData,
    };
    dispatcher.run(&scope).await;
}

/// Controllers of one kind.
struct Dispatcher<K: Kind> {
    shared: Shared,
    running: BTreeMap<Key, Running>,
    /// The task that annotates a resource or reports that it is invalid, until the next event of that resource.
    writing: BTreeMap<Key, JoinSet<()>>,
    kind: PhantomData<K>,
}

/// A managed resource. Dropping it aborts its tasks.
struct Running {
    uid: String,
    generation: i64,
    requests: Vec<Request>,
    runtime: Arc<KubernetesRuntime>,
    specification: watch::Sender<Arc<Fleet>>,
    password: Arc<Notify>,
    _tasks: JoinSet<()>,
}

/// An operator that returns to standby keeps no listeners and metrics of the resources.
impl<K: Kind> Drop for Dispatcher<K> {
    fn drop(&mut self) {
        while let Some(key) = self.running.keys().next().cloned() {
            self.end(&key);
        }
    }
}

impl<K: Kind> Dispatcher<K> {
    /// Manages the resources of `scope` until the future is dropped.
    async fn run(&mut self, scope: &Scope) {
        let streams = scope.streams().into_iter().map(|namespace| {
            stream::watch::<K>(self.shared.world.api(namespace.as_deref()), None)
                .map_ok(move |event| (namespace.clone(), event))
                .boxed()
        });
        let mut events = futures::stream::select_all(streams);
        let mut listed: BTreeMap<Option<String>, BTreeSet<Key>> = BTreeMap::new();
        while let Some(event) = events.next().await {
            let Ok((namespace, event)) = event else {
                continue;
            };
            match event {
                Event::Init => {
                    listed.insert(namespace, BTreeSet::new());
                }
                Event::InitApply(object) => {
                    listed.entry(namespace).or_default().insert(key_of(&object));
                    self.take(&object);
                }
                Event::InitDone => {
                    let found = listed.remove(&namespace).unwrap_or_default();
                    let gone: Vec<Key> = self
                        .running
                        .keys()
                        .chain(self.writing.keys())
                        .filter(|key| namespace.as_ref().is_none_or(|only| *only == key.namespace))
                        .filter(|key| !found.contains(key))
                        .cloned()
                        .collect();
                    for key in &gone {
                        self.end(key);
                    }
                }
                Event::Apply(object) => self.take(&object),
                Event::Delete(object) => self.end(&key_of(&object)),
            }
        }
    }

    fn end(&mut self, key: &Key) {
        self.writing.remove(key);
        if self.running.remove(key).is_some() {
            tracing::info!(resource = %key, "resource released");
            self.shared.world.forget(key, K::KIND);
            self.shared.metrics.forget(key);
        }
    }

    fn take(&mut self, decoded: &Decoded<K>) {
        let key = key_of(decoded);
        if decoded.meta().deletion_timestamp.is_some() {
            return self.end(&key);
        }
        let uid = decoded.uid().unwrap_or_default();
        self.writing.remove(&key);
        if self
            .running
            .get(&key)
            .is_some_and(|running| running.uid != uid)
        {
            self.end(&key);
        }
        let (Ok(object), None) = (&decoded.object, &decoded.problem) else {
            let problem = decoded.problem.as_deref().unwrap_or_default();
            return self.refuse(decoded, format!("{problem}; correct it."));
        };
        if is_secured(object.meta()).is_none() {
            let owner = object.controller_owner_ref(&()).unwrap_or_default();
            let decision = secured::decide::<K>(Arc::clone(&self.shared.world), key.clone(), owner);
            self.writing.entry(key).or_default().spawn(decision);
            return;
        }
        let (valid, desired) = match self.shared.read(object) {
            Ok(read) => read,
            Err(error) => return self.refuse(decoded, sentence(&error)),
        };
        let secrets = secrets_of(&desired);
        if let Some(running) = self.running.get_mut(&key) {
            let is_same = running.generation == desired.valid.generation
                && running.requests == desired.requests;
            if is_same {
                return;
            }
            tracing::info!(resource = %key, generation = desired.valid.generation, "specification changed");
            running.generation = desired.valid.generation;
            running.requests.clone_from(&desired.requests);
            self.shared.world.name_secrets(&key, K::KIND, secrets);
            // Update the runtime first, so that no status of the new generation reports outdated pods as up to date.
            running.runtime.set_desired(desired);
            running.specification.send_replace(Arc::new(valid));
            self.shared.world.reconcile_now(&key);
            running.password.notify_one();
            return;
        }
        tracing::info!(resource = %key, "managing resource");
        let listener = Listener {
            changed: Arc::default(),
            repair_due: Arc::default(),
            password: Arc::default(),
            secrets,
        };
        self.shared.world.listen(&key, K::KIND, listener.clone());
        let (specification, _) = watch::channel(Arc::new(valid));
        let generation = desired.valid.generation;
        let requests = desired.requests.clone();
        let runtime = Arc::new(KubernetesRuntime::new(
            Arc::clone(&self.shared.world),
            desired,
            Arc::clone(&listener.changed),
            Arc::clone(&listener.repair_due),
        ));
        let start = Start {
            key: key.clone(),
            object: object.object_ref(&()),
            status: object.status().cloned().unwrap_or_default(),
            runtime: Arc::clone(&runtime),
            specification: specification.subscribe(),
            password: Arc::clone(&listener.password),
            repair_due: listener.repair_due,
            shared: self.shared.clone(),
        };
        runtime.resume(&start.status);
        let mut tasks = JoinSet::new();
        tasks.spawn(start.run::<K>());
        let running = Running {
            uid,
            generation,
            requests,
            runtime,
            specification,
            password: listener.password,
            _tasks: tasks,
        };
        self.running.insert(key, running);
    }

    /// Reports an invalid specification. The last valid one stays in effect.
    fn refuse(&mut self, decoded: &Decoded<K>, message: String) {
        let (key, generation) = (key_of(decoded), decoded.meta().generation.unwrap_or(1));
        let status = match &decoded.object {
            Ok(object) => object.status().cloned(),
            Err(rest) => from_json(&rest.data["status"]).ok(),
        };
        let mut status: FleetStatus = status.unwrap_or_default();
        let is_reported = status.condition("Ready").is_some_and(|condition| {
            condition.observed_generation == generation && condition.message == message
        });
        if is_reported {
            return;
        }
        tracing::warn!(resource = %key, error = message, "invalid specification");
        status.password_by_default |= is_secured(decoded.meta()) == Some(true);
        refuse(&mut status, generation, "InvalidSpecification", message);
        let api: Api<Decoded<K>> = self.shared.world.api(Some(&key.namespace));
        let tasks = self.writing.entry(key.clone()).or_default();
        tasks.spawn(async move {
            while let Err(error) = patch(&api, &key.name, &status).await {
                tracing::warn!(resource = %key, error = %chain(&error), "failed to write the status, retrying");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        });
    }
}

/// Returns the names of the Secrets whose changes concern a resource.
fn secrets_of(desired: &Desired) -> Vec<String> {
    let valid = &desired.valid;
    let tls = valid.tls.iter().map(|tls| &tls.secret_name);
    let used = valid
        .secret_name
        .iter()
        .chain(&valid.link_secret)
        .chain(&valid.users_secret)
        .chain(tls);
    used.cloned()
        .chain([users_file::copy_name(&valid.name)])
        .chain([names::connection(&valid.name)])
        .collect()
}

pub(super) fn key_of(object: &impl ResourceExt) -> Key {
    Key::new(object.namespace().unwrap_or_default(), object.name_any())
}

/// Initial state of the tasks of a resource.
struct Start {
    key: Key,
    object: k8s_openapi::api::core::v1::ObjectReference,
    status: FleetStatus,
    runtime: Arc<KubernetesRuntime>,
    specification: watch::Receiver<Arc<Fleet>>,
    repair_due: Arc<Notify>,
    password: Arc<Notify>,
    shared: Shared,
}

impl Start {
    /// Waits for the credentials. Without them all probes fail, which must not trigger a failover.
    async fn wait_for_secrets(
        &self,
        announcer: &Announcer,
        status: &watch::Sender<FleetStatus>,
    ) -> Passwords {
        let mut passwords = Passwords::default();
        loop {
            let turn = self.shared.start_permit().await;
            let known = Box::pin(passwords.keep(&self.runtime, announcer)).await;
            drop(turn);
            let (reason, message) = match known.map(|_| passwords.awaited()) {
                Ok(None) => return passwords,
                Ok(Some(problem)) => ("NoPassword", problem.to_string()),
                Err(error) => {
                    tracing::warn!(resource = %self.key, error = %chain(&error), "failed to read the secrets, retrying");
                    let reason = match error {
                        Error::NoCertificate { .. } | Error::Certificate { .. } => "NoCertificate",
                        _ => "NoPassword",
                    };
                    (reason, sentence(&error))
                }
            };
            let desired = self.runtime.desired();
            let generation = desired.valid.generation;
            status.send_modify(|status| {
                status.password_by_default = desired.has_password_by_default();
                status.observed_generation = generation;
                refuse(status, generation, reason, message);
            });
            tokio::select! {
                () = self.password.notified() => {}
                () = tokio::time::sleep(RETRY_DELAY) => {}
            }
        }
    }

    async fn run<K: Kind>(self) {
        // Objects that are not listed yet would be mistaken for missing.
        self.runtime.world().listed(&self.key.namespace).await;
        self.runtime.advance_tls();
        let mut tasks = JoinSet::new();
        let (announcer, announcements) = Announcer::channel();
        tasks.spawn(announce::publish(
            self.shared.recorder.clone(),
            self.object.clone(),
            announcements,
        ));
        let (store, recent) = loop {
            let metrics = Arc::clone(&self.shared.metrics);
            let key = self.key.clone();
            let on_report = move |report: &tandem_plan::report::FailoverReport, ended: bool| {
                if ended {
                    metrics.failover_ended(report);
                } else {
                    metrics.failover_begun(&key, report);
                }
            };
            let turn = self.shared.start_permit().await;
            let opening = ReportMap::open(Arc::clone(&self.runtime), Arc::new(on_report));
            let opened = Box::pin(opening).await;
            drop(turn);
            match opened {
                Ok((store, recent, writing)) => {
                    tasks.spawn(writing);
                    break (store, recent);
                }
                Err(error) => {
                    tracing::warn!(resource = %self.key, error = %chain(&error), "failed to manage the resource, retrying");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        };
        let name = self.runtime.desired().valid.name.clone();
        let failovers = FailoverReports::new(name, Box::new(store), recent, announcer.clone());
        let repairer = Repairer::new(
            Arc::clone(&self.runtime),
            announcer.clone(),
            Arc::clone(&self.repair_due),
        );
        tasks.spawn(repairer.run());
        tasks.spawn(warnings::announce(
            self.specification.clone(),
            announcer.clone(),
            self.status.observed_generation,
        ));
        let (status, latest) = watch::channel(self.status.clone());
        let api: Api<Decoded<K>> = self.runtime.world().api(Some(&self.key.namespace));
        let conditions = self.status.conditions.clone();
        tasks.spawn(patch_all(
            api,
            self.key.name.clone(),
            latest,
            self.status.clone(),
        ));
        let passwords = self.wait_for_secrets(&announcer, &status).await;
        let password = Arc::clone(&self.password);
        tasks.spawn(passwords.run(Arc::clone(&self.runtime), announcer.clone(), password));
        tasks.spawn(Salvager::new(Arc::clone(&self.runtime), announcer.clone()).run());
        let panel = self
            .shared
            .board
            .add(K::KIND, &self.key.to_string(), &failovers);
        let publisher = Publisher {
            key: self.key,
            runtime: Arc::clone(&self.runtime),
            status,
            metrics: self.shared.metrics,
            sight: self.shared.sight,
            lease: self.shared.lease,
        };
        let mut controller = Controller::new(Parts {
            plan: K::plan,
            specification: self.specification,
            runtime: self.runtime,
            failovers,
            announcer,
            publisher,
            panel,
            conditions,
        })
        .with_pause(ROUND_PAUSE);
        controller.run().await;
    }
}
