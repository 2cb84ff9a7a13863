//! Looks for signs of release 0.1.0 that no link brings, and stores whether an [upgrade](tandem_instance::earlier::upgrade) is over.

use crate::handshake::authenticate::introduce;
use crate::receiver::receive::connect;
use crate::state::shared::{PING_PERIOD, Shared};
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_instance::identity::Target;
use tandem_link::Version;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::sleep;

/// Interval at which a shard asks the others for their release during an upgrade.
const SHARDS_PERIOD: Duration = Duration::from_secs(10);

/// Follows upgrades until the task is dropped.
pub(crate) async fn supervise(shared: Arc<Shared>) {
    let reviewing = async {
        loop {
            sleep(PING_PERIOD).await;
            let instance = &shared.instance;
            if instance.store.packing().is_deferred() || !instance.meta().is_upgraded {
                block_in_place(|| review(&shared));
            }
        }
    };
    let asking = async {
        loop {
            let _questions = ask_shards(&shared);
            sleep(SHARDS_PERIOD).await;
        }
    };
    tokio::join!(reviewing, asking);
}

fn review(shared: &Shared) {
    let instance = &shared.instance;
    let store = &instance.store;
    let reservations = shared.endpoint.reservations.status(store, now());
    if reservations
        .iter()
        .any(|it| it.away_ms.is_some() && !it.needs_full_resync)
    {
        shared.upgrade.note_absence(uptime_ms());
    }
    shared.upgrade.review(uptime_ms());
    let is_upgraded = store.has_packed_json() || !store.packing().is_deferred();
    if is_upgraded == instance.meta().is_upgraded {
        return;
    }
    match instance.update(|meta| meta.is_upgraded = is_upgraded) {
        Ok(()) if is_upgraded => tracing::info!("JSON is packed from now on"),
        Ok(()) => tracing::info!("JSON is not packed until all instances are upgraded"),
        // Failures of the disk are reported elsewhere.
        Err(error) => tracing::debug!(%error, "failed to store the state of the upgrade"),
    }
}

/// Asks the other shards for their release. They have no link to this one, but a partition can move to each.
fn ask_shards(shared: &Arc<Shared>) -> JoinSet<()> {
    let instance = &shared.instance;
    let mut questions = JoinSet::new();
    let is_needed = instance.is_writable() && instance.store.packing().is_deferred();
    let Some(layout) = instance.shards.layout().filter(|_| is_needed) else {
        return questions;
    };
    let shards = layout.assignment.map.shards.keys();
    let others = shards.filter(|shard| **shard != layout.assignment.shard);
    for target in others.filter_map(|shard| instance.entrance_of(*shard)) {
        let shared = Arc::clone(shared);
        questions.spawn(async move {
            if let Some(version) = Box::pin(version_of(&shared, &target)).await {
                shared.upgrade.meet(version, uptime_ms());
            }
        });
    }
    questions
}

async fn version_of(shared: &Shared, target: &Target) -> Option<Version> {
    let socket = connect(shared, target).await.ok()?;
    let (_, source) = introduce(&shared.settings_for(target), socket).await.ok()?;
    Some(source.version)
}
