//! Probes: one task per instance requests its status at a fixed interval over a persistent connection.
//!
//! A probe that is unanswered when the next one is due counts as missed, but stays pending. A hang is therefore
//! detected within the hang timeout instead of a sum of timeouts, and a stall of the operator itself adds no misses.
//!
//! A crash needs no timeout: it closes the connection. If that of a primary closes, it and its witnesses are probed in
//! quick succession for a moment, which also shows each step of the failover as soon as it has an effect.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tandem_api::InstanceName;
use tandem_plan::{Address, Process, Timing};
use tandem_proto::status::InstanceStatus;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval, sleep_until};

use super::tracker::Tracker;
use crate::instance_client::{Access, Error, Failure, InstanceClient};
use crate::runtime::Runtime;

/// Time after which a pending probe and its connection are abandoned. A login before it gets the same time again.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between probes while a primary may have crashed.
const HURRIED_INTERVAL: Duration = Duration::from_millis(20);

type ProbeResult = (Option<InstanceClient>, Result<InstanceStatus, Error>);
type Pending = Pin<Box<dyn Future<Output = ProbeResult> + Send>>;

/// The probe tasks of a resource. Dropping the value aborts them.
#[derive(Debug, Default)]
pub struct Prober {
    tasks: JoinSet<()>,
    timing: Option<Timing>,
    probed: BTreeMap<InstanceName, AbortHandle>,
}

impl Prober {
    /// Starts and stops tasks so that exactly the instances of the runtime are probed. Call it whenever they may have
    /// changed.
    pub fn sync<R: Runtime>(&mut self, runtime: &Arc<R>, tracker: &Arc<Tracker>, timing: Timing) {
        let known = runtime.instances();
        if self.timing.replace(timing) != Some(timing) {
            self.stop();
        }
        self.probed.retain(|name, task| {
            let stays = known.contains_key(name);
            if !stays {
                task.abort();
                tracker.refused(name);
            }
            stays
        });
        for name in known.into_keys() {
            if !self.probed.contains_key(&name) {
                let probing = probe(
                    Arc::clone(runtime),
                    Arc::clone(tracker),
                    name.clone(),
                    timing,
                );
                let task = self.tasks.spawn(probing);
                self.probed.insert(name, task);
            }
        }
        // Release the aborted tasks.
        while self.tasks.try_join_next().is_some() {}
    }

    /// Aborts all probes.
    pub fn stop(&mut self) {
        self.tasks.abort_all();
        self.probed.clear();
    }
}

/// Requests the status of an instance over a new connection.
pub async fn ask_once(
    address: &Address,
    password: Option<&str>,
    deadline: Duration,
) -> Result<InstanceStatus, Error> {
    InstanceClient::connect(address, password, deadline)
        .await?
        .status()
        .await
}

struct InFlight {
    asked: Instant,
    timeout: Duration,
    start_id: u64,
    pending: Pending,
}

async fn probe<R: Runtime>(
    runtime: Arc<R>,
    tracker: Arc<Tracker>,
    name: InstanceName,
    timing: Timing,
) {
    let probe_now = tracker.probe_trigger(&name);
    let mut ticks = interval(Duration::from_millis(timing.probe_interval_ms));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut client: Option<InstanceClient> = None;
    let mut in_flight: Option<InFlight> = None;
    let mut probed_at = Instant::now();
    loop {
        let is_hurried = in_flight.is_none() && tracker.is_hurried(&name);
        let is_tick = tokio::select! {
            _ = ticks.tick() => true,
            () = probe_now.notified() => false,
            () = sleep_until((probed_at + HURRIED_INTERVAL).into()), if is_hurried => false,
            () = closed(&mut client) => {
                client = None;
                tracker.disconnected(&name);
                continue;
            }
            (asked, start_id, (kept, answer)) = answer_to(&mut in_flight) => {
                in_flight = None;
                client = kept;
                match answer {
                    Ok(_) => runtime.answered(&name),
                    Err(_) => runtime.examine(&name),
                }
                note(&tracker, &name, start_id, asked, answer);
                continue;
            }
        };
        probed_at = Instant::now();
        tracker.tick();
        let Some((start_id, address)) = running(runtime.as_ref(), &name) else {
            tracker.refused(&name);
            in_flight = None;
            client = None;
            continue;
        };
        let is_open = in_flight.as_ref().is_some_and(|in_flight| {
            in_flight.start_id == start_id && in_flight.asked.elapsed() < in_flight.timeout
        });
        if is_open {
            if is_tick {
                runtime.examine(&name);
                tracker.missed(&name, start_id);
            }
            continue;
        }
        if let Some(old) = in_flight.take() {
            client = None;
            if old.start_id == start_id {
                tracker.missed(&name, start_id);
            }
        }
        let timeout = if client.is_some() {
            PROBE_TIMEOUT
        } else {
            2 * PROBE_TIMEOUT
        };
        let pending = Box::pin(ask(
            client.take(),
            address,
            runtime.access(),
            timing.hang_ms,
        ));
        in_flight = Some(InFlight {
            asked: Instant::now(),
            timeout,
            start_id,
            pending,
        });
    }
}

/// Waits for the answer to the pending probe. Never completes if there is none.
async fn answer_to(in_flight: &mut Option<InFlight>) -> (Instant, u64, ProbeResult) {
    match in_flight {
        Some(in_flight) => (
            in_flight.asked,
            in_flight.start_id,
            in_flight.pending.as_mut().await,
        ),
        None => std::future::pending().await,
    }
}

/// Waits until the instance closes the idle connection. Never completes if there is none.
async fn closed(client: &mut Option<InstanceClient>) {
    match client {
        Some(client) => client.closed().await,
        None => std::future::pending().await,
    }
}

fn note(
    tracker: &Tracker,
    name: &InstanceName,
    start_id: u64,
    asked: Instant,
    answer: Result<InstanceStatus, Error>,
) {
    match answer {
        Ok(status) => tracker.answered(name, start_id, asked, status),
        Err(error) => {
            let text = crate::error::chain(&error);
            tracing::debug!(instance = %name, error = text, "probe failed");
            tracker.disconnected(name);
            if is_refusal(&error) {
                tracker.refused(name);
            }
            tracker.failed(name, start_id, text, error.is_too_old());
        }
    }
}

/// Whether the network reports that no process listens at the address. A stalled one would accept connections.
fn is_refusal(error: &Error) -> bool {
    let kinds = [ErrorKind::ConnectionRefused, ErrorKind::HostUnreachable];
    matches!(error, Error::Command { source: Failure::Io(cause), .. } if kinds.contains(&cause.kind()))
}

fn running<R: Runtime>(runtime: &R, name: &InstanceName) -> Option<(u64, Address)> {
    let seen = runtime.instance(name)?;
    if seen.address.host.is_empty() {
        return None;
    }
    match seen.process {
        Process::Running { .. } | Process::Unknown => Some((seen.start_id, seen.address)),
        Process::Absent | Process::Exited { .. } => None,
    }
}

async fn ask(
    client: Option<InstanceClient>,
    address: Address,
    access: Access,
    hang_ms: u64,
) -> ProbeResult {
    let connected = match client {
        Some(client) => Ok(client),
        None => InstanceClient::connect_with_any(&address, &access, PROBE_TIMEOUT).await,
    };
    match connected {
        Err(error) => (None, Err(error)),
        Ok(mut client) => match client.probe(hang_ms).await {
            Ok(status) => (Some(client), Ok(status)),
            Err(error) => (None, Err(error)),
        },
    }
}
