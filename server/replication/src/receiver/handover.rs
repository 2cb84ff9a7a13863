//! Handover: fetches records that only other instances of the local group have.

use super::receive;
use crate::state::shared::{REDIAL, Shared};
use crate::state::upstream::{LinkSpec, Upstream};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tandem_instance::base::random::random_u64;
use tandem_instance::base::tasks::boxed;
use tandem_instance::identity::Target;
use tandem_proto::InstanceId;
use tandem_proto::status::{LinkKind, LinkState};
use tokio::time::{Instant, sleep, timeout_at};

/// Result of a handover.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Collected {
    /// Number of new records.
    pub records: u64,
    /// Instances whose data is now complete here.
    pub complete: Vec<Target>,
    /// Instance id and run of each of them.
    pub runs: Vec<(InstanceId, u64)>,
    /// The others, with the reason.
    pub failed: Vec<(Target, String)>,
}

/// Timeout of a handover in the background, which may need a full resync.
const BACKGROUND_TIMEOUT: Duration = Duration::from_hours(1);

/// Number of attempts of a handover in the background, and the delay between them.
const BACKGROUND_TRIES: u32 = 5;
const BACKGROUND_PAUSE: Duration = Duration::from_secs(2);

/// Number of refused connections in a row after which a promotion assumes that the other process is down.
const REFUSALS_MAX: u32 = 2;

/// Fetches from one instance until everything is here that it had at the handshake, and returns its id and run. Gives
/// up after `refusals_max` refused connections in a row: the process has ended, and its records can be fetched when
/// it is started again.
async fn pull(
    shared: &Arc<Shared>,
    target: Target,
    deadline: Instant,
    refusals_max: u32,
) -> (u64, Result<(InstanceId, u64), String>) {
    let wanted = LinkSpec {
        kind: LinkKind::Handover,
        target,
        expected: None,
        incarnation: 0,
        run: 0,
    };
    let upstream = Upstream::new(wanted, None);
    let mut backoff = REDIAL;
    let tries = async {
        let mut refusals = 0;
        loop {
            let ended = receive::run(shared, &upstream).await;
            if ended.state == LinkState::Streaming {
                return Ok(upstream.source());
            }
            upstream.show(ended.state, &ended.reason);
            if ended.state.is_stopped() {
                return Err(ended.reason);
            }
            refusals = if ended.is_gone { refusals + 1 } else { 0 };
            if refusals >= refusals_max {
                return Err(ended.reason);
            }
            sleep(backoff.fail_with_jitter(random_u64())).await;
        }
    };
    let outcome = timeout_at(deadline, tries).await.unwrap_or_else(|_| {
        let last = upstream.status().reason;
        Err(if last.is_empty() {
            "incomplete at the deadline".to_owned()
        } else {
            last
        })
    });
    (upstream.counts.applied.load(Ordering::Relaxed), outcome)
}

/// Fetches from all instances at the same time, until the deadline.
pub(crate) async fn collect(
    shared: &Arc<Shared>,
    targets: Vec<Target>,
    deadline: Instant,
) -> Collected {
    let tasks: Vec<_> = targets
        .into_iter()
        .map(|target| {
            let (shared, there) = (Arc::clone(shared), target.clone());
            let pulled = shared
                .runtime
                .clone()
                .spawn(async move { pull(&shared, there, deadline, REFUSALS_MAX).await });
            (target, pulled)
        })
        .collect();
    let mut collected = Collected::default();
    for (target, pulled) in tasks {
        match pulled.await {
            Ok((records, outcome)) => {
                collected.records += records;
                match outcome {
                    Ok(run) => {
                        collected.complete.push(target);
                        collected.runs.push(run);
                    }
                    Err(reason) => collected.failed.push((target, reason)),
                }
            }
            Err(_) => collected
                .failed
                .push((target, "the task failed".to_owned())),
        }
    }
    collected
}

/// Fetches from one instance in the background. If that is in progress, it is repeated afterwards, because it ends with
/// the records that the instance had at its start.
pub(crate) fn in_background(shared: &Arc<Shared>, target: Target) {
    {
        let mut pulling = shared.pulling.lock();
        if let Some((_, is_wanted)) = pulling.iter_mut().find(|one| one.0 == target) {
            *is_wanted = true;
            return;
        }
        pulling.push((target.clone(), false));
    }
    let task = Arc::clone(shared);
    shared.runtime.spawn(boxed(async move {
        let deadline = Instant::now() + BACKGROUND_TIMEOUT;
        let (mut records, mut outcome) = pull(&task, target.clone(), deadline, u32::MAX).await;
        // The replica's own link does not trigger another attempt while it remains connected.
        for _ in 1..BACKGROUND_TRIES {
            if outcome.is_ok() || !task.instance.is_writable() {
                break;
            }
            sleep(BACKGROUND_PAUSE).await;
            let (more, again) = pull(&task, target.clone(), deadline, u32::MAX).await;
            records += more;
            outcome = again;
        }
        let ended = (task.pulling.lock().extract_if(.., |one| one.0 == target)).next();
        match outcome {
            Ok(_) => tracing::info!(%target, records, "handover complete"),
            Err(reason) => tracing::warn!(%target, records, reason, "handover failed"),
        }
        if ended.is_some_and(|(_, is_wanted)| is_wanted) && task.instance.is_writable() {
            in_background(&task, target);
        }
    }));
}
