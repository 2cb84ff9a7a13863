//! Gathers the signs of an upgrade for the [level](tandem_instance::level), and passes a wait on.

use crate::state::shared::{PING_PERIOD, Shared};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_instance::caller::Caller;
use tandem_instance::level::CURRENT;
use tandem_link::{Message, Version};
use tandem_proto::ShardId;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::sleep;

/// Interval at which a shard asks the others while it waits.
const SHARDS_PERIOD: Duration = Duration::from_secs(5);

/// Appends the message that tells a link about the wait, if there is one. If the instance `name` at its other end runs
/// the previous release, notes that instead.
pub(crate) fn tell(
    shared: &Shared,
    name: impl FnOnce() -> String,
    version: Version,
    out: &mut Vec<u8>,
) {
    let level = &shared.instance.level;
    if version.is_previous() {
        level.expect(name(), uptime_ms());
    } else if level.is_waiting() {
        Message::Level(Box::new(level.status(uptime_ms()))).encode(out);
    }
}

/// Runs [`tell`] for a source, until the link ends and drops it.
pub(crate) async fn tell_source(
    shared: &Shared,
    name: String,
    version: Version,
    outgoing: &mpsc::UnboundedSender<Vec<u8>>,
) -> Infallible {
    loop {
        let mut frame = Vec::new();
        tell(shared, || name.clone(), version, &mut frame);
        if !frame.is_empty() {
            drop(outgoing.send(frame));
        }
        sleep(PING_PERIOD).await;
    }
}

/// Ends waits and stores the level, until the task is dropped.
pub(crate) async fn supervise(shared: Arc<Shared>) {
    let instance = &shared.instance;
    let reviewing = async {
        loop {
            sleep(PING_PERIOD).await;
            if instance.level.is_waiting() || instance.meta().level < CURRENT {
                block_in_place(|| review(&shared));
            }
        }
    };
    let asking = async {
        let mut known = BTreeSet::new();
        loop {
            let mut questions = ask_shards(&shared, &known);
            sleep(SHARDS_PERIOD).await;
            while let Some(answered) = questions.try_join_next() {
                known.extend(answered.ok().flatten());
            }
        }
    };
    tokio::join!(reviewing, asking);
}

fn review(shared: &Shared) {
    let instance = &shared.instance;
    let level = &instance.level;
    if !level.is_marked(&instance.store) {
        for reservation in shared.endpoint.reservations.status(&instance.store, now()) {
            // A master returns with its own writes however late it is. A replica may be gone for good.
            let is_master = reservation.owner.starts_with("member:");
            if reservation.away_ms.is_some() && (is_master || !reservation.needs_full_resync) {
                let name = reservation
                    .owner
                    .replace("member:", "the group with server id ");
                level.note_absence(&name.replace(':', " "), uptime_ms());
            }
        }
    }
    level.review(uptime_ms());
    let status = level.status(uptime_ms());
    if status.level == instance.meta().level {
        return;
    }
    match instance.update(|meta| meta.level = status.level) {
        Ok(()) => tracing::info!(
            level = status.level,
            awaited = status.awaited,
            "level of the data set changed"
        ),
        // Failures of the disk are reported elsewhere.
        Err(error) => tracing::debug!(%error, "failed to store the level"),
    }
}

/// Asks other shards for their level: all during a wait, and otherwise those that are not `known` yet. They have no
/// link to this one, but a partition can move to each. A task returns its shard if that has answered.
fn ask_shards(shared: &Arc<Shared>, known: &BTreeSet<ShardId>) -> JoinSet<Option<ShardId>> {
    let instance = &shared.instance;
    let mut questions = JoinSet::new();
    let Some(layout) = instance.shards.layout().filter(|_| instance.is_writable()) else {
        return questions;
    };
    let is_needed = |shard: &ShardId| {
        *shard != layout.assignment.shard && (instance.level.is_waiting() || !known.contains(shard))
    };
    for shard in layout
        .assignment
        .map
        .shards
        .keys()
        .copied()
        .filter(is_needed)
    {
        let (instance, name) = (Arc::clone(instance), format!("shard {shard}"));
        let caller = instance.entrance_of(shard).map(|at| Caller::new(at, None));
        questions.spawn(Box::pin(async move {
            if let Some(mut caller) = caller
                && let Ok(Some(status)) = caller.status(&instance, SHARDS_PERIOD / 2).await
            {
                instance
                    .level
                    .note_site(name, status.level.as_deref(), uptime_ms());
                Some(shard)
            } else {
                instance.level.note_absence(&name, uptime_ms());
                None
            }
        }));
    }
    questions
}
