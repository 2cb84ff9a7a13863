//! Forwards the messages of `PUBLISH` to the other shards, in order and at most once.
//!
//! ```text
//! PUBLISH ─▶ one queue per shard ─ TANDEM SHARDS PUBLISH ─▶ its primary ─▶ subscribers, replicas, other masters
//! ```
//! A shard never forwards what it has received. A publisher never waits: a full queue drops its message. In quorum mode,
//! a message leaves only when a majority has the writes before it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::base::tasks::boxed;
use tandem_instance::caller::{CallError, Caller};
use tandem_link::quorum::{Barrier, Passage};
use tandem_lock::Mutex;
use tandem_proto::admin::{AdminCommand, ShardsCommand};
use tandem_proto::{Address, ShardId};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Limit of the messages that wait for one shard, in bytes. The queues share their messages.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// Bytes that a waiting message takes besides channel and payload.
const OVERHEAD_BYTES: usize = 128;
/// Size at which no further message is added to a command.
const BATCH_BYTES: usize = 1 << 20;
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay after a failed command.
const RETRY_DELAY: Duration = Duration::from_millis(100);

static DROPPED: LogLimiter = LogLimiter::new();

/// A message in a queue.
struct Waiting {
    /// Channel and payload.
    message: Arc<(Vec<u8>, Vec<u8>)>,
    barrier: Option<Arc<Barrier>>,
    /// Its share of the queue's limit.
    share: OwnedSemaphorePermit,
}

/// The sending end of a queue. Dropping it ends the task that empties the queue.
#[derive(Debug)]
struct Queue {
    sender: UnboundedSender<Waiting>,
    /// One permit for each free byte.
    room: Arc<Semaphore>,
}

/// The queues by the number of their shard.
#[derive(Debug, Default)]
pub(crate) struct Relay(Mutex<BTreeMap<ShardId, Queue>>);

impl Relay {
    /// Queues a message for all other shards, and with `includes_own` also for the primary of this one.
    pub(crate) fn forward(
        &self,
        instance: &Arc<Instance>,
        runtime: &Handle,
        channel: &[u8],
        payload: &[u8],
        includes_own: bool,
    ) {
        let Some(layout) = instance.shards.layout() else {
            return;
        };
        let (own, map) = (layout.assignment.shard, &layout.assignment.map);
        let message = Arc::new((channel.to_vec(), payload.to_vec()));
        let bytes = channel.len() + payload.len() + OVERHEAD_BYTES;
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let quorum = &instance.quorum;
        let begin = || {
            Arc::new(Barrier::new(
                &instance.store,
                quorum.generation(),
                uptime_ms(),
            ))
        };
        let barrier = (quorum.is_member() && !includes_own).then(begin);
        let mut queues = self.0.lock();
        if queues.len() > map.shards.len() {
            queues.retain(|shard, _| map.shards.contains_key(shard));
        }
        for &shard in map.shards.keys().filter(|it| includes_own || **it != own) {
            let queue = queues.entry(shard).or_insert_with(|| {
                let (sender, receiver) = unbounded_channel();
                runtime.spawn(boxed(deliver(
                    Arc::clone(instance),
                    map.id.clone(),
                    shard,
                    receiver,
                )));
                let room = Arc::new(Semaphore::new(WAITING_BYTES_MAX));
                Queue { sender, room }
            });
            match Arc::clone(&queue.room).try_acquire_many_owned(bytes) {
                Ok(share) => drop(queue.sender.send(Waiting {
                    message: Arc::clone(&message),
                    barrier: barrier.clone(),
                    share,
                })),
                Err(_) => report_loss(shard, "its queue is full"),
            }
        }
    }
}

/// Sends the messages of one queue.
async fn deliver(
    instance: Arc<Instance>,
    cluster: String,
    shard: ShardId,
    mut queue: UnboundedReceiver<Waiting>,
) {
    let mut address = instance.entrance_of(shard).unwrap_or_default();
    let mut caller = Caller::new(address.clone(), None);
    loop {
        let mut next = tokio::select! {
            biased;
            () = caller.closed() => continue,
            next = queue.recv() => next,
        };
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some(waiting) = next {
            bytes += waiting.share.num_permits();
            batch.push(waiting);
            next = (bytes < BATCH_BYTES)
                .then(|| queue.try_recv().ok())
                .flatten();
        }
        if batch.is_empty() {
            return;
        }
        let mut messages = Vec::new();
        for waiting in batch {
            if passes(&instance, waiting.barrier.as_deref()).await {
                messages.push(Arc::unwrap_or_clone(waiting.message));
            }
        }
        if messages.is_empty() {
            continue;
        }
        let args =
            AdminCommand::Shards(ShardsCommand::Publish(cluster.clone(), messages)).to_args();
        let mut sent = send(&instance, shard, &mut address, &mut caller, &args).await;
        if matches!(&sent, Err(Loss::Call(error)) if error.refusal().is_some()) {
            // Nothing was delivered. After a failover, a new connection leads to the new primary.
            caller = Caller::new(address.clone(), None);
            sent = send(&instance, shard, &mut address, &mut caller, &args).await;
        }
        if let Err(error) = sent {
            report_loss(shard, &error.to_string());
            caller = Caller::new(address.clone(), None);
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// The reason why messages may not have arrived.
#[derive(Debug, thiserror::Error)]
enum Loss {
    #[error(transparent)]
    Call(CallError),
    #[error("its master was replaced, and has not answered")]
    Replaced,
    #[error("it was removed")]
    Removed,
}

/// Sends a command to the entrance of a shard. `address` is that of `caller`, and both follow the entrance.
async fn send(
    instance: &Instance,
    shard: ShardId,
    address: &mut Address,
    caller: &mut Caller,
    args: &[Vec<u8>],
) -> Result<(), Loss> {
    let entrance = instance.entrance_of(shard).ok_or(Loss::Removed)?;
    if entrance != *address {
        address.clone_from(&entrance);
        *caller = Caller::new(entrance, None);
    }
    tokio::select! {
        biased;
        reply = caller.call(instance, args, CALL_TIMEOUT) => reply.map(drop).map_err(Loss::Call),
        () = instance.entrance_left(shard, address) => Err(Loss::Replaced),
    }
}

/// Waits until the writes before a message are committed, and returns false if they may never be.
async fn passes(instance: &Instance, barrier: Option<&Barrier>) -> bool {
    let passage = || {
        barrier.map_or(Passage::Open, |it| {
            it.passage(&instance.quorum, &instance.store)
        })
    };
    while passage() == Passage::Pending {
        // Nothing wakes this task when the term ends, so it also polls.
        let decided = instance
            .logs
            .readable
            .until(|| passage() != Passage::Pending);
        drop(tokio::time::timeout(RETRY_DELAY, decided).await);
    }
    passage() == Passage::Open
}

fn report_loss(shard: ShardId, reason: &str) {
    if let Some(omitted) = DROPPED.admit() {
        tracing::warn!(
            shard = shard.0,
            reason,
            omitted,
            "published messages for another shard dropped"
        );
    }
}
