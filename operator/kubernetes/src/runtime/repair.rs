//! Repairs the objects of a resource, whatever has changed them. The task is level-triggered, and writes nothing in a
//! steady state. Writes run concurrently and are retried independently.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::api::{DynamicObject, ObjectMeta};
use serde_json::json;
use tandem_operator_core::error::chain;
use tandem_operator_core::runtime::Runtime as _;
use tandem_operator_core::view::Announcer;
use tandem_plan::duplication::Ingress;
use tandem_plan::events::{Event, Reason};
use tandem_plan::suffix::{SUFFIX_DUPLICATION, SUFFIX_RW};
use tokio::sync::Notify;
use tokio::task::{Id, JoinSet};
use tokio::time::{sleep_until, timeout};

use super::arrange::Repair;
use super::backend::KubernetesRuntime;
use crate::archive::Change;
use crate::desired::Desired;
use crate::error::Error;
use crate::objects::children::{
    Child, Isolation, KINDS, awaits_restore, children_with, for_remotes, has_ingress,
    optional_names,
};
use crate::ownership;
use crate::write::failures::{Part, Target};

const POLICY: &str = "NetworkPolicy";
/// Interval between checks without a notification.
const RECHECK_INTERVAL: Duration = Duration::from_mins(5);
/// Timeout of a write, after which it is retried.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
/// Delay of other Services after `-rw`. Nodes apply the first change of a Service immediately and later ones at most
/// once a second, so the change that clients wait for must come first.
const HEAD_START: Duration = Duration::from_millis(100);

/// The task that repairs the objects of one resource.
#[derive(Debug)]
pub struct Repairer {
    runtime: Arc<KubernetesRuntime>,
    announcer: Announcer,
    changed: Arc<Notify>,
    writes: JoinSet<()>,
    running: BTreeMap<Id, Target>,
}

#[derive(Debug)]
enum Write {
    Merge(Box<Repair>),
    /// The object is built when the write has its permit, since thousands can be queued.
    Create,
    Delete(Arc<DynamicObject>),
    Archiver(Change),
}

impl Repairer {
    /// Creates a task that `changed` wakes.
    pub fn new(
        runtime: Arc<KubernetesRuntime>,
        announcer: Announcer,
        changed: Arc<Notify>,
    ) -> Self {
        Self {
            runtime,
            announcer,
            changed,
            writes: JoinSet::new(),
            running: BTreeMap::new(),
        }
    }

    /// Repairs objects until the future is dropped.
    pub async fn run(mut self) {
        loop {
            let next = self.begin_due();
            tokio::select! {
                () = self.changed.notified() => {}
                ended = self.writes.join_next_with_id(), if !self.running.is_empty() => {
                    let id = match ended {
                        Some(Ok((id, ()))) => Some(id),
                        Some(Err(error)) => Some(error.id()),
                        None => None,
                    };
                    self.running.retain(|running, _| Some(*running) != id);
                }
                () = sleep_until(next.into()) => {}
            }
        }
    }

    /// Starts all pending writes that are not in backoff. Returns the time of the next check.
    fn begin_due(&mut self) -> Instant {
        let mut next = Instant::now() + RECHECK_INTERVAL;
        let desired = self.runtime.desired();
        if desired.valid.pause {
            return next;
        }
        // Start the writes of the latest plan first, because clients wait for them.
        let planned = self.runtime.take_due().into_iter();
        for repair in planned.chain(self.runtime.route_to_gateway(&desired)) {
            self.begin(
                &desired,
                repair.target.clone(),
                Write::Merge(Box::new(repair)),
                &mut next,
            );
        }
        for (target, write) in self.differences(&desired) {
            self.begin(&desired, target, write, &mut next);
        }
        if let Some(change) = self.runtime.archiver_change(&desired) {
            let name = crate::names::archiver(&desired.valid.name);
            let target = Target::new("Pod", name, Part::Whole);
            self.begin(&desired, target, Write::Archiver(change), &mut next);
        }
        next
    }

    fn begin(&mut self, desired: &Arc<Desired>, target: Target, write: Write, next: &mut Instant) {
        if self.running.values().any(|running| *running == target) {
            return;
        }
        if let Some(until) = self.runtime.writes().backoff_until(&target) {
            *next = until.min(*next);
            return;
        }
        let rw = desired.valid.name.service(SUFFIX_RW);
        let is_behind_rw = target.part == Part::Selector
            && self
                .running
                .values()
                .any(|running| running.part == Part::Selector && running.name == rw.as_str());
        let task = Task {
            runtime: Arc::clone(&self.runtime),
            announcer: self.announcer.clone(),
            desired: Arc::clone(desired),
            target: target.clone(),
            delay: if is_behind_rw {
                HEAD_START
            } else {
                Duration::ZERO
            },
        };
        let id = self.writes.spawn(task.run(write)).id();
        self.running.insert(id, target);
    }

    /// Returns the writes that objects other than pods, volumes and claims need.
    fn differences(&self, desired: &Desired) -> Vec<(Target, Write)> {
        let world = self.runtime.world();
        let surplus = self.runtime.role_labels.surplus(self.runtime.own(desired));
        let isolation = self.runtime.own(desired).isolation();
        let mut all = children_with(desired, &surplus, isolation);
        if self.runtime.restore_stage(desired).is_unfinished() {
            all.retain(|child| !awaits_restore(child, &desired.valid));
        }
        let remotes = desired.valid.name.service(SUFFIX_DUPLICATION);
        let exists = |kind: &str| world.child(kind, &desired.key, remotes.as_str()).is_some();
        let ingress = self.runtime.ingress();
        let exposing = for_remotes(desired, isolation).into_iter();
        all.extend(exposing.filter(|child| match ingress {
            Ingress::Open(_) | Ingress::Group(_) => true,
            Ingress::Unknown => child.kind == POLICY && exists(POLICY),
            Ingress::Closed => false,
        }));
        let is_undecided = |kind: &str, name: &str| {
            ingress == Ingress::Unknown && kind != POLICY && name == remotes.as_str()
        };
        let part = Part::Whole;
        let mut found = Vec::new();
        for child in &all {
            let (kind, name) = (child.kind, child.name().to_string());
            let live = world.child(kind, &desired.key, &name);
            let is_config = name == crate::names::config(&desired.valid.name);
            if is_config && desired.refused_config.is_some() {
                continue;
            }
            let target = Target { kind, name, part };
            match live {
                None => found.push((target, Write::Create)),
                Some(live) => {
                    if let Some(change) = child.difference(&live, &desired.owner) {
                        let live = live.metadata.clone();
                        let repair = Repair {
                            target: target.clone(),
                            live,
                            change,
                        };
                        found.push((target, Write::Merge(Box::new(repair))));
                    }
                }
            }
        }
        // A master beyond the number of replicas has external clients until it has switched over.
        let is_in_use = |kind: &str, name: &str| {
            kind == "Service"
                && desired.valid.external_access.is_some()
                && world.pods.get(&desired.key, name).is_some()
        };
        for kind in KINDS {
            let Some(cache) = world.children.get(kind) else {
                continue;
            };
            let unwanted = cache.of(&desired.key).into_iter().filter(|(name, live)| {
                !all.iter()
                    .any(|child| child.kind == kind && child.name() == name)
                    && !is_undecided(kind, name)
                    && !is_in_use(kind, name)
                    && self.is_deletable(kind, &live.metadata, desired)
                    && live.metadata.deletion_timestamp.is_none()
            });
            found.extend(unwanted.map(|(name, live)| {
                let target = Target { kind, name, part };
                (target, Write::Delete(live))
            }));
        }
        // By itself, the policy for other clusters would close all other ports, so it goes first.
        let is_of_remotes = |it: &Target| it.kind == POLICY && it.name == remotes.as_str();
        if !has_ingress(desired, isolation) && found.iter().any(|(it, _)| is_of_remotes(it)) {
            found.retain(|(it, _)| it.kind != POLICY || is_of_remotes(it));
        }
        found
    }

    /// Whether an object that is not desired may be deleted. Without an owner reference it could be a user's copy of a
    /// managed object, so its name must also be one that the operator uses.
    fn is_deletable(&self, kind: &str, live: &ObjectMeta, desired: &Desired) -> bool {
        let name = live.name.as_deref().unwrap_or_default();
        let has_own_name = || {
            optional_names(&desired.valid).iter().any(|known| known == name)
                // The Service of a group has the name of its Lease, which outlives the group.
                || self.runtime.world().leases.get(&desired.key, name).is_some()
        };
        ownership::is_controlled(live, desired)
            || (ownership::check(kind, live, desired).is_ok() && has_own_name())
    }
}

/// A running write.
struct Task {
    runtime: Arc<KubernetesRuntime>,
    announcer: Announcer,
    desired: Arc<Desired>,
    target: Target,
    delay: Duration,
}

impl Task {
    async fn run(self, write: Write) {
        tokio::time::sleep(self.delay).await;
        let is_awaited = matches!(&write, Write::Merge(repair) if repair.is_awaited());
        let world = Arc::clone(self.runtime.world());
        let _permit = if is_awaited {
            None
        } else {
            world.background_writes.acquire().await.ok()
        };
        let writes = self.runtime.writes();
        let written = timeout(WRITE_TIMEOUT, Box::pin(self.write(write))).await;
        let Err(error) = written.unwrap_or_else(|_| {
            let (kind, name) = (self.target.kind, self.target.name.clone());
            writes.record(&self.target, Err(Error::Timeout { kind, name }))
        }) else {
            return;
        };
        let resource = &self.desired.key;
        tracing::warn!(%resource, target = %self.target, error = %chain(&error), "failed to write the object, retrying");
        if self.target.part == Part::Size {
            let event = Event::new(Reason::VolumeNotExpanded, chain(&error));
            self.announcer.event(&event);
        }
    }

    /// Says why applications may be refused, if the policy that was written names none of them.
    fn announce_isolation(&self) {
        let (desired, target) = (&self.desired, &self.target);
        if (target.kind, target.name.as_str()) == (POLICY, desired.valid.name.as_str())
            && desired.valid.network_policy.clients.is_none()
            && self.runtime.own(desired).isolation() == Isolation::Closed
        {
            let message = "A NetworkPolicy of this namespace isolates the instances, so only the clients that it \
                           admits can connect. Name others in spec.networkPolicy.clients.";
            self.announcer
                .event(&Event::new(Reason::ClientsRestricted, message));
        }
    }

    async fn write(&self, write: Write) -> Result<(), Error> {
        let (desired, target) = (&self.desired, &self.target);
        let writes = self.runtime.writes();
        let resource = &desired.key;
        match write {
            Write::Create => {
                let is_target =
                    |child: &Child| child.kind == target.kind && child.name() == target.name;
                let surplus = self.runtime.role_labels.surplus(self.runtime.own(desired));
                let isolation = self.runtime.own(desired).isolation();
                let Some(child) = children_with(desired, &surplus, isolation)
                    .into_iter()
                    .chain(for_remotes(desired, isolation))
                    .find(is_target)
                else {
                    return Ok(());
                };
                writes.create(desired, target, child.value).await?;
                self.announce_isolation();
                tracing::info!(%resource, %target, "object created");
            }
            Write::Merge(repair) => {
                writes
                    .merge(desired, target, &repair.live, repair.change)
                    .await?;
                self.announce_isolation();
                // The label of a new primary may be waiting for the budget.
                if target.kind == "PodDisruptionBudget" {
                    self.runtime.changed().notify_one();
                }
                if target.kind == desired.kind {
                    self.runtime.forget_answered();
                }
                tracing::info!(%resource, %target, part = ?target.part, "object updated");
            }
            Write::Delete(live) => {
                writes.delete(desired, target, &live.metadata, None).await?;
                tracing::info!(%resource, %target, "object deleted");
            }
            Write::Archiver(Change::Create) => {
                if let Some(pod) = self.runtime.own(desired).wanted_archiver() {
                    writes.create(desired, target, json!(pod)).await?;
                    tracing::info!(%resource, %target, "object created");
                }
            }
            Write::Archiver(change) => {
                // The pod may have been replaced while this write was queued.
                if let Some(pod) = self.runtime.own(desired).archiver()
                    && self.runtime.archiver_change(desired) == Some(change)
                {
                    let grace = (change == Change::ForceDelete).then_some(0);
                    writes.delete(desired, target, &pod.metadata, grace).await?;
                    tracing::info!(%resource, %target, "object deleted");
                }
            }
        }
        Ok(())
    }
}
