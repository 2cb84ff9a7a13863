//! Probes: one task per instance requests its status at a fixed interval over a persistent connection.
//!
//! A probe that is unanswered when the next one is due counts as missed, but stays pending. A hang is therefore
//! detected within the hang timeout instead of a sum of timeouts, and a stall of the operator itself adds no misses.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tandem_api::InstanceName;
use tandem_plan::{Address, Process, Timing};
use tandem_proto::status::InstanceStatus;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval};

use super::tracker::Tracker;
use crate::instance_client::{Access, Error, Failure, InstanceClient};
use crate::runtime::Runtime;

/// Time after which a pending probe and its connection are abandoned.
const GIVE_UP: Duration = Duration::from_secs(2);

type Asked = (Option<InstanceClient>, Result<InstanceStatus, Error>);
type Pending = Pin<Box<dyn Future<Output = Asked> + Send>>;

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
    pub fn cover<R: Runtime>(&mut self, runtime: &Arc<R>, tracker: &Arc<Tracker>, timing: Timing) {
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

struct Question {
    asked: Instant,
    life: u64,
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
    let mut question: Option<Question> = None;
    loop {
        let is_tick = tokio::select! {
            _ = ticks.tick() => true,
            () = probe_now.notified() => false,
            (asked, life, (kept, answer)) = answer_to(&mut question) => {
                question = None;
                client = kept;
                note(&tracker, &name, life, asked, answer);
                continue;
            }
        };
        tracker.tick();
        let Some((life, address)) = running(runtime.as_ref(), &name) else {
            tracker.refused(&name);
            question = None;
            client = None;
            continue;
        };
        let is_open = question
            .as_ref()
            .is_some_and(|question| question.life == life && question.asked.elapsed() < GIVE_UP);
        if is_open {
            if is_tick {
                tracker.missed(&name, life);
            }
            continue;
        }
        if let Some(old) = question.take() {
            client = None;
            if old.life == life {
                tracker.missed(&name, life);
            }
        }
        let pending = Box::pin(ask(
            client.take(),
            address,
            runtime.access(),
            timing.hang_ms,
        ));
        question = Some(Question {
            asked: Instant::now(),
            life,
            pending,
        });
    }
}

/// Waits for the answer to the pending probe. Never completes if there is none.
async fn answer_to(question: &mut Option<Question>) -> (Instant, u64, Asked) {
    match question {
        Some(question) => (
            question.asked,
            question.life,
            question.pending.as_mut().await,
        ),
        None => std::future::pending().await,
    }
}

fn note(
    tracker: &Tracker,
    name: &InstanceName,
    life: u64,
    asked: Instant,
    answer: Result<InstanceStatus, Error>,
) {
    match answer {
        Ok(status) => tracker.answered(name, life, asked, status),
        Err(error) => {
            tracing::debug!(instance = %name, error = %crate::error::chain(&error), "probe failed");
            if is_refusal(&error) {
                tracker.refused(name);
            }
            tracker.missed(name, life);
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
        Process::Running { .. } | Process::Unknown => Some((seen.life, seen.address)),
        Process::Absent | Process::Exited { .. } => None,
    }
}

async fn ask(
    client: Option<InstanceClient>,
    address: Address,
    access: Access,
    hang_ms: u64,
) -> Asked {
    let connected = match client {
        Some(client) => Ok(client),
        None => InstanceClient::connect_with_any(&address, &access, GIVE_UP).await,
    };
    match connected {
        Err(error) => (None, Err(error)),
        Ok(mut client) => match client.probe(hang_ms).await {
            Ok(status) => (Some(client), Ok(status)),
            Err(error) => (None, Err(error)),
        },
    }
}
