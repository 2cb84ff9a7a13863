//! Makes the reply to a command wait until what it has read is durable, or a majority has it.

use super::atomic::has_dynamic_keys;
use super::context::Context;
use super::step::Step;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::base::writes::Durability;
use tandem_link::quorum::{BEACON_PERIOD_MS, Barrier, Gate, Passage};
use tandem_proto::command::{Flags, Mode};
use tandem_store::SYSTEM;
use tokio::time::timeout;

/// Whether a command that has just run has only read its own keys, and all writes to them are committed.
#[inline]
pub(super) fn has_read_committed(context: &Context<'_>, step: Step<'_>) -> bool {
    let (instance, Step { spec, args, .. }) = (&context.server.instance, step);
    let is_read = spec.mode == Mode::Data && spec.flags.contains(Flags::READONLY);
    if !is_read || !instance.quorum.is_member() || has_dynamic_keys(spec.id, args) {
        return false;
    }
    // The map says whether a shard serves the keys.
    let map = instance
        .store
        .get(SYSTEM)
        .filter(|_| instance.shards.is_enabled());
    let mut keys = spec.keys_in(args).peekable();
    map.is_none_or(|it| it.committed() >= it.last_record())
        && keys.peek().is_some()
        && (instance.store.get(step.database))
            .is_some_and(|it| keys.all(|key| it.is_key_committed(key)))
}

/// Makes a write wait for those before it to become durable. One that finds its work done has no record of its own,
/// and its client still takes the reply for an acknowledgement. A quorum waits for them in any case.
#[inline]
pub(super) fn follow_writes(context: &mut Context<'_>, step: Step<'_>) {
    if context.server.durability() == Durability::Durable
        && let Some(database) = context.server.instance.store.get(step.database)
        && let end = database.last_record()
        && end > database.log.durable()
        && database.log.check().is_ok()
    {
        context.session.awaited.writes.follow(step.database, end);
        context.turn.touch(step.database, end);
    }
}

/// Returns the condition under which the data of this moment is committed; `None` in Async mode.
pub(super) fn barrier(context: &Context<'_>) -> Option<Barrier> {
    let instance = &context.server.instance;
    let begin = || Barrier::new(&instance.store, context.turn.quorum.generation, uptime_ms());
    instance.quorum.is_member().then(begin)
}

/// Waits until a barrier is open or void, or the majority is lost.
pub(super) async fn passage(instance: &Instance, barrier: &Barrier) -> Passage {
    let passage = || barrier.passage(&instance.quorum, &instance.store);
    while passage() == Passage::Pending && instance.gate() != Gate::Shut {
        let decided = instance
            .logs
            .readable
            .until(|| passage() != Passage::Pending);
        // Nothing announces the loss of the majority.
        drop(timeout(Duration::from_millis(BEACON_PERIOD_MS), decided).await);
    }
    passage()
}
