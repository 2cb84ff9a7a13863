//! Repairs damaged tables with ranges from any other instance of the data set, and answers such requests.
//!
//! The links ask for a refill only if this fails or takes long. The repair keeps trying while no refill runs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tandem_link::message::{FRAME_BYTES_MAX, RangeAnswer, RangeRequest};
use tandem_link::{Message, Refusal, RefuseCode, Throttle};
use tandem_proto::Backoff;
use tandem_store::Database;
use tandem_store::repair::{LostRange, RepairError, RepairStep};
use tokio::task::{block_in_place, yield_now};
use tokio::time::sleep;

use crate::handshake::authenticate::introduce;
use crate::receiver::receive::{Failure, connect};
use crate::state::shared::Shared;
use crate::transport::wire::{WireError, read_frame, write_bytes};
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::identity::Target;
use tandem_instance::socket::Socket;

/// Interval at which damage is looked for. It doubles while the repair fails.
const PAUSE: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));
/// Time for which a repair holds back a refill. A refill transfers less if the lost range is wide.
const REPAIR_WAIT: Duration = Duration::from_mins(1);
/// The same after no instance has supplied a range.
const SOURCE_WAIT: Duration = Duration::from_secs(2);
/// Timeout for a copy. The source may have to finish a checkpoint, and then reads its recent log.
const COPY_TIMEOUT: Duration = Duration::from_mins(1);

/// The reason why a repair cannot continue now.
#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error(transparent)]
    Local(#[from] RepairError),
    #[error("no other instance is known")]
    Alone,
    /// Has the reason for each instance.
    #[error("{}", .0.join(", "))]
    Sources(Vec<String>),
}

/// Repairs the damage that is found, until the task is dropped.
pub(crate) async fn supervise(shared: Arc<Shared>) {
    let mut backoff = PAUSE;
    let mut pause = backoff.fail();
    loop {
        sleep(pause).await;
        let begun = Instant::now();
        let mut reason = None;
        for database in damaged_databases(&shared) {
            shared.repair.allow_refill_in(REPAIR_WAIT);
            if let Err(obstacle) = repair(&shared, &database).await {
                shared.repair.allow_refill_in(match obstacle {
                    Obstacle::Local(_) => Duration::ZERO,
                    Obstacle::Alone | Obstacle::Sources(_) => SOURCE_WAIT,
                });
                reason = Some(obstacle.to_string());
            }
        }
        if let Some(reason) = &reason {
            if shared.repair.obstacle().is_none() {
                tracing::warn!(
                    reason = reason.as_str(),
                    "a damaged range cannot be repaired now"
                );
            }
            pause = backoff.fail().max(begun.elapsed());
        } else {
            backoff.reset();
            pause = backoff.fail();
        }
        shared.repair.set_obstacle(reason);
        if shared.instance.damage().is_none() {
            shared.repair.finish();
        }
    }
}

/// Runs work that blocks. If the server has stopped meanwhile, the task ends here.
async fn blocking<T>(work: impl FnOnce() -> T) -> T {
    let result = block_in_place(work);
    yield_now().await;
    result
}

fn damaged_databases(shared: &Shared) -> Vec<Arc<Database>> {
    let opened = shared.instance.store.opened();
    opened.filter(|it| it.damage().is_some()).cloned().collect()
}

/// Runs steps until the database is intact, or a full resync is about to replace its tree.
async fn repair(shared: &Shared, database: &Database) -> Result<(), Obstacle> {
    let mut sources = sources(shared);
    let mut throttle = Throttle::default();
    // The source of a paused resync may be gone for good.
    while !database.is_resyncing() || shared.endpoint.paused.moved_ms(database.number).is_some() {
        let step = blocking(|| database.repair_step()).await?;
        match step {
            RepairStep::Done => break,
            RepairStep::Advanced => {}
            RepairStep::Needs(lost) => {
                let bytes = restore(shared, database, &lost, &mut sources).await?;
                shared.repaired_bytes.fetch_add(bytes, Ordering::Relaxed);
                let wait_ms = throttle.take(bytes, shared.settings().throttle, uptime_ms());
                sleep(Duration::from_millis(wait_ms)).await;
            }
        }
    }
    Ok(())
}

/// Returns the other instances, with those of the local group first.
fn sources(shared: &Shared) -> Vec<Target> {
    let meta = shared.instance.meta();
    let mut targets: Vec<Target> = meta.follow.into_iter().collect();
    targets.extend(shared.repair.replicas());
    targets.extend(meta.siblings.into_iter().filter_map(|it| it.target));
    // Without a primary, voters know each other only from this list.
    targets.extend_from_slice(&shared.instance.config.read().sync_voters);
    targets.extend(meta.peers.into_iter().map(|it| it.target));
    let mut seen = BTreeSet::new();
    targets.retain(|target| seen.insert(target.clone()));
    targets
}

/// Restores a range from the first source that has it, which then stays the first. Returns the size of its copy.
async fn restore(
    shared: &Shared,
    database: &Database,
    lost: &LostRange,
    sources: &mut [Target],
) -> Result<u64, Obstacle> {
    if sources.is_empty() {
        return Err(Obstacle::Alone);
    }
    let request = RangeRequest {
        cluster_id: shared.instance.meta().cluster_id,
        database: database.number,
        range: lost.request().to_vec(),
    };
    let mut reasons = Vec::new();
    while reasons.len() < sources.len() {
        let source = &sources[0];
        let reason = match fetch(shared, source, &request).await {
            Ok(copy) => match blocking(|| database.restore_range(lost, &copy)).await {
                Ok(()) => return Ok(copy.len() as u64),
                Err(error) => error.to_string(),
            },
            Err(failure) => failure.to_string(),
        };
        reasons.push(format!("from {source} ({reason})"));
        sources.rotate_left(1);
    }
    Err(Obstacle::Sources(reasons))
}

async fn fetch(
    shared: &Shared,
    source: &Target,
    request: &RangeRequest,
) -> Result<Vec<u8>, Failure> {
    shared.check_not_cut()?;
    let settings = shared.settings_for(source);
    let socket = connect(shared, source).await?;
    let (mut socket, _) = introduce(&settings, socket).await?;
    let mut buffer = Vec::new();
    request.encode(&mut buffer);
    write_bytes(&mut socket, &buffer, settings.timeout).await?;
    read_frame(&mut socket, &mut buffer, FRAME_BYTES_MAX, COPY_TIMEOUT).await?;
    if let Some(RangeAnswer(copy)) = RangeAnswer::decode(&buffer) {
        return Ok(copy.to_vec());
    }
    match Message::decode(&buffer).map_err(WireError::from)? {
        Message::Refuse(refusal) => Err(refusal.into()),
        _ => Err(WireError::Unexpected("neither copy nor refusal").into()),
    }
}

/// Answers the request of an authenticated instance.
pub(crate) async fn serve(
    shared: &Shared,
    request: &RangeRequest,
    socket: &mut Socket,
) -> Result<(), WireError> {
    // The permit bounds the memory for copies, so it is held until this one is sent.
    let permit = shared.endpoint.full_resyncs.take();
    let copy = if permit.is_some() {
        blocking(|| copy_range(shared, request)).await
    } else {
        Err(Refusal::new(
            RefuseCode::Busy,
            "it is busy with other transfers",
        ))
    };
    let mut frame = Vec::new();
    match copy {
        Ok(copy) => RangeAnswer(&copy).encode(&mut frame),
        Err(refusal) => Message::Refuse(refusal).encode(&mut frame),
    }
    let timeout = shared.settings().timeout;
    write_bytes(socket, &frame, timeout).await
}

fn copy_range(shared: &Shared, request: &RangeRequest) -> Result<Vec<u8>, Refusal> {
    let meta = shared.instance.meta();
    if meta.cluster_id != request.cluster_id || meta.unfinished_resync {
        return Err(Refusal::new(
            RefuseCode::Foreign,
            "it does not have this data set",
        ));
    }
    let Some(database) = shared.instance.store.get(request.database) else {
        return Err(Refusal::new(
            RefuseCode::Database,
            "it does not have this database",
        ));
    };
    let copy = database.copy_range(&request.range);
    copy.map_err(|error| Refusal::new(RefuseCode::Failed, error.to_string()))
}
