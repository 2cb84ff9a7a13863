//! The part of a receiver in an [upgrade](tandem_instance::earlier::upgrade).

use crate::state::shared::{PING_PERIOD, Shared};
use tandem_instance::base::machine::uptime_ms;
use tandem_link::Version;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// Counts a source of an earlier release as a sign of an upgrade, and tells the source about one.
pub(super) async fn tell_upgrade(
    shared: &Shared,
    version: Version,
    outgoing: &mpsc::UnboundedSender<Vec<u8>>,
) {
    loop {
        shared.upgrade.meet(version, uptime_ms());
        let mut bytes = Vec::new();
        shared.upgrade.tell(uptime_ms(), &mut bytes);
        if !bytes.is_empty() && outgoing.send(bytes).is_err() {
            return;
        }
        sleep(PING_PERIOD).await;
    }
}
