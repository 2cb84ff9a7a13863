//! Decides whether an instance may hand out all its data, as a snapshot or as a backup.

use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::machine::now;
use tandem_instance::identity::StoredRole;
use tandem_instance::import_state::Phase;
use tandem_link::freshness::Scope;
use tandem_proto::{Code, Refusal};

/// Longest wait for a replica to receive the writes that its primary had at the time of the request.
const CATCH_UP_MS: u64 = 10_000;
const POLL_PERIOD: Duration = Duration::from_millis(20);

/// Waits until the instance has all writes that its group has acknowledged so far. With `allows_stale`, it only has to
/// have the whole data of some earlier time. Blocks.
pub(crate) fn await_current(instance: &Instance, allows_stale: bool) -> Result<(), Refusal> {
    if let Some(reason) = instance.import.missing_data(&instance.store) {
        return Err(Refusal::new(Code::Loading, reason));
    }
    match (!allows_stale).then(|| staleness(instance)).flatten() {
        Some(reason) => Err(Refusal::new(
            Code::Loading,
            format!(
                "this instance may lack writes, because {reason}; back up its primary, or accept that with \
                 --allow-stale"
            ),
        )),
        None => Ok(()),
    }
}

/// Returns the reason why the instance is not known to be current.
fn staleness(instance: &Instance) -> Option<String> {
    if let Some(wait) = instance.freshness.wait() {
        return Some(format!("it is not current ({wait})"));
    }
    if let Some(marker) = instance.import.marker() {
        let source = marker.source;
        // Only the importing instance knows whether it is connected.
        if !instance.is_writable() || marker.server_id != instance.meta().server_id {
            return Some(format!("another instance imports from {source}"));
        }
        if instance.import.progress.lock().phase != Phase::Streaming {
            return Some(format!("its import is not connected to {source}"));
        }
    }
    let begun_ms = now().uptime_ms;
    while !instance.is_writable() {
        let (meta, now) = (instance.meta(), now());
        if meta.role != StoredRole::Replica {
            return Some("it is neither a working primary nor a replica".to_owned());
        }
        if instance.store.opened().any(|it| it.is_resyncing()) {
            return Some("it has not received all data of a full resync".to_owned());
        }
        let freshness = &instance.freshness;
        let age_ms = freshness.with_table(|it| it.age_ms(Scope::All, meta.server_id, now));
        match age_ms {
            Some(age_ms) if age_ms <= now.since(begun_ms) => return None,
            _ if now.since(begun_ms) < CATCH_UP_MS => std::thread::sleep(POLL_PERIOD),
            Some(age_ms) => {
                let seconds = age_ms / 1000;
                return Some(format!("it was last current {seconds} seconds ago"));
            }
            None => return Some("it has not received all data since its start".to_owned()),
        }
    }
    None
}
