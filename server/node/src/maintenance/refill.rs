//! Repairs a damaged master that has no intact replica to switch over to. Once another master is intact, this one
//! abandons its damaged LSM trees. The operator then restarts it, and it merges the state of that master.

use std::sync::Arc;
use std::time::Duration;

use tandem_proto::status::{LinkKind, LinkState};
use tokio::task::block_in_place;
use tokio::time::sleep;

use crate::instance::Instance;
use crate::instance::caller::ask_status;
use crate::state::server::Server;

const PERIOD: Duration = Duration::from_secs(1);
/// Periods for which a master with replicas waits for a switchover, which is faster if one of them is intact.
const WAIT_PERIODS: u32 = 15;

/// Runs until the server stops.
pub(crate) async fn run(server: Arc<Server>) {
    let instance = &server.instance;
    let mut waited = 0;
    loop {
        sleep(PERIOD).await;
        let is_wanted = instance.is_writable()
            && instance.is_managed()
            && !instance.quorum.is_member()
            && instance.damage().is_some()
            && instance.not_eligible().is_none();
        waited = if is_wanted { waited + 1 } else { 0 };
        let is_due = waited > WAIT_PERIODS || (is_wanted && instance.meta().siblings.is_empty());
        if is_due && has_intact_peer(instance).await {
            let abandon = || instance.store.opened().try_for_each(|it| it.abandon_tree());
            if let Err(error) = block_in_place(abandon) {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, "failed to give up the damaged data");
            }
        }
    }
}

/// Whether another master is undamaged, and has everything that this one had a moment ago.
async fn has_intact_peer(instance: &Instance) -> bool {
    let meta = instance.meta();
    for peer in &meta.peers {
        let Some(status) = ask_status(instance, &peer.target, PERIOD).await else {
            continue;
        };
        let follows = status.links.iter().any(|link| {
            (link.kind, link.state) == (LinkKind::Peer, LinkState::Streaming)
                && link.instance_id == meta.instance_id
                && link.lag_records == 0
                && link.lag_ms < PERIOD.as_millis() as u64
        });
        if follows && status.eligible && status.writable {
            return true;
        }
    }
    false
}
