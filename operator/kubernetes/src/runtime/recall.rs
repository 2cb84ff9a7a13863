//! Makes the clients of a group's Service follow it. Kubernetes leaves their connections at the former target.
//!
//! A server cannot see through which Service a client has come. So a *recall* closes all connections to the client port
//! that were opened while the Service led there. The patch that moves the Service notes the start of that period in an
//! annotation, which stays until the recall is done, so that the next operator can complete it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kube::ResourceExt as _;
use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use tandem_api::{InstanceName, ServiceName};
use tandem_operator_core::error::chain;
use tandem_operator_core::instance_client::{Access, COMMAND_TIMEOUT, Error, InstanceClient};
use tandem_operator_core::system::clock::unix_ms;
use tandem_plan::Address;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::arrange::{Repair, Services};
use super::owned::Owned;
use crate::names::PORT_REDIS;
use crate::write::failures::Part;

/// Prefix of the annotations. The name is an instance, and the value the start of its period in Unix milliseconds.
const NOTE: &str = "clients.tandem.dev/";
/// Time after a move in which a node may still send new connections to the former target.
const ROUTES_SETTLE: Duration = Duration::from_secs(3);
/// Delay before each attempt. It exceeds [`ROUTES_SETTLE`], so that short connections end by themselves.
const DELAY: Duration = Duration::from_secs(6);
/// Attempts at an instance that does not answer. Its clients have timed out by then.
const ATTEMPTS_MAX: u32 = 50;
/// Allowance for the clock of another operator, and for the time that the command takes to arrive.
const MARGIN_MS: u64 = 1000;

/// Returns the Services of the groups.
pub(super) fn slot_services(own: Owned<'_>) -> Vec<ServiceName> {
    let fleet = &own.desired.valid;
    let groups = fleet.groups.iter().filter(|it| fleet.has_service(it));
    groups
        .map(|it| fleet.name.service(it.name.as_str()))
        .collect()
}

/// Adds the annotations to the patches that move the Service of a group.
pub(super) fn note_moves(own: Owned<'_>, targets: &Services, repairs: &mut [Repair]) {
    for service in slot_services(own) {
        let Some(repair) = repairs
            .iter_mut()
            .find(|it| it.target.name == service.as_str())
        else {
            continue;
        };
        let former = own.selected(&service);
        let next = targets.get(&service).and_then(|all| all.first());
        if former.as_ref() == next {
            continue;
        }
        if let Some(former) = former.filter(|it| own.pod(it).is_some()) {
            note(repair, &former, Some(0));
        }
        if let Some(next) = next {
            let is_other_master = next.group() != service.suffix();
            note(repair, next, is_other_master.then(unix_ms));
        }
    }
}

/// Adds the annotation for an instance unless it has an earlier one, or removes it.
fn note(repair: &mut Repair, instance: &InstanceName, since_ms: Option<u64>) {
    let key = format!("{NOTE}{instance}");
    let stored = repair.live.annotations.as_ref();
    if stored.is_some_and(|all| all.contains_key(&key)) != since_ms.is_some() {
        repair.change["metadata"]["annotations"][key] = json!(since_ms.map(|ms| ms.to_string()));
    }
}

/// The recall of the clients of one Service from one instance.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Recall {
    service: ServiceName,
    instance: InstanceName,
    host: String,
    since_ms: u64,
}

impl Recall {
    /// Reads an annotation. Returns `None` if its instance has no address, and so no clients.
    fn read(own: Owned<'_>, service: &ServiceName, name: &str, value: &str) -> Option<Self> {
        let instance = InstanceName::parse(name).ok()?;
        let pod = own.pod(&instance)?;
        Some(Self {
            service: service.clone(),
            instance,
            host: pod.status.as_ref()?.pod_ip.clone()?,
            since_ms: value.parse().ok()?,
        })
    }

    async fn run(self, access: Access) {
        let moved = Instant::now();
        let Self {
            service, instance, ..
        } = &self;
        for _ in 0..ATTEMPTS_MAX {
            sleep(DELAY).await;
            let Err(error) = Box::pin(self.send(&access, moved)).await else {
                tracing::info!(%service, %instance, "clients recalled from a former target");
                return;
            };
            tracing::debug!(%service, %instance, error = %chain(&error), "recall failed");
        }
        tracing::warn!(%service, %instance, "clients stay at a former target until they reconnect");
    }

    async fn send(&self, access: &Access, moved: Instant) -> Result<(), Error> {
        let address = Address {
            host: self.host.clone(),
            port: PORT_REDIS,
        };
        let mut client =
            InstanceClient::connect_with_any(&address, access, COMMAND_TIMEOUT).await?;
        let youngest_ms = moved.elapsed().saturating_sub(ROUTES_SETTLE).as_millis() as u64;
        let oldest_ms = unix_ms().saturating_sub(self.since_ms) + MARGIN_MS;
        client.recall_clients(youngest_ms..=oldest_ms).await
    }
}

/// The task of a recall. Dropping it cancels the recall.
#[derive(Debug)]
struct Running(JoinHandle<()>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The recalls of one resource.
#[derive(Debug, Default)]
pub(super) struct Recalls {
    running: Mutex<BTreeMap<Recall, Running>>,
}

impl Recalls {
    /// Runs a recall for each noted instance whose Service has another target, and cancels all others. Returns the
    /// patches that remove the annotations of finished ones.
    pub(super) fn advance(&self, own: Owned<'_>, access: &Access) -> Vec<Repair> {
        let mut running = self.running.lock();
        let mut earlier = std::mem::take(&mut *running);
        let mut repairs = Vec::new();
        for service in slot_services(own) {
            let Some((live, target)) = own.service(service.as_str()).zip(own.selected(&service))
            else {
                continue;
            };
            let mut finished = Map::new();
            for (key, value) in live.annotations() {
                let Some(name) = key.strip_prefix(NOTE).filter(|it| *it != target.as_str()) else {
                    continue;
                };
                if let Some(recall) = Recall::read(own, &service, name, value) {
                    let start = || Running(tokio::spawn(recall.clone().run(access.clone())));
                    let task = earlier.remove(&recall).unwrap_or_else(start);
                    let is_finished = task.0.is_finished();
                    running.insert(recall, task);
                    if !is_finished {
                        continue;
                    }
                }
                finished.insert(key.clone(), Value::Null);
            }
            if !finished.is_empty() {
                let change = json!({"metadata": {"annotations": finished}});
                repairs.push(Repair::new(
                    "Service",
                    Part::Metadata,
                    &live.metadata,
                    change,
                ));
            }
        }
        repairs
    }
}
