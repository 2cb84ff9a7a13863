//! Changes the charter of the group, and tells those who wait for it.

use super::request::{Request, ask_all};
use crate::links::Links;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::{Instance, RoleError};
use tandem_link::quorum::QuorumError;
use tandem_proto::Epoch;
use tokio::task::block_in_place;

/// Time for which a promotion waits for the other voters to store the end of elections.
const DISSOLVE_TIMEOUT: Duration = Duration::from_millis(500);

/// Lets a leader take its next step towards the preferences. Blocks on the disk.
pub fn steer(instance: &Instance) -> Result<(), QuorumError> {
    if instance.quorum.steer(&instance.store, uptime_ms())? {
        instance.elections.news.notify_one();
        // The voters may have changed, and with them the commit points.
        instance.logs.announce_committed();
    }
    Ok(())
}

/// Ends the elections of the group, before this instance becomes the primary of `epoch` in Async mode. Otherwise the
/// other voters would replace the leader that they lose by it.
pub async fn dissolve(links: &Arc<Links>, epoch: Epoch) -> Result<(), RoleError> {
    let instance = &*links.shared.instance;
    if block_in_place(|| instance.role.dissolve(instance, epoch))?
        && let Some(charter) = instance.quorum.charter()
    {
        let voters = charter.voters.ids();
        let request = Request::Adopt(Box::new(charter));
        let stored = ask_all::<bool>(links, voters, &request, DISSOLVE_TIMEOUT).await;
        tracing::info!(%epoch, ?stored, "elections ended for Async mode");
    }
    Ok(())
}
