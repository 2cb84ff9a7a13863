//! Swaps the numbers of two databases, and tells clients and links of a new numbering.

use super::pause::Paused;
use super::pause_guard::{COMMANDS_TIMEOUT, PauseGuard};
use super::server::Server;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::base::inbox::Message;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::base::writes::Write;
use tandem_store::{Listener as _, StoreError};

/// Longest wait for replicas before a swap.
const REPLICAS_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which a swap checks the replicas, and whether a pause of writes has ended.
const POLL_PERIOD: Duration = Duration::from_millis(1);

/// Reason why a swap has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SwapError {
    /// The deployment does not allow swaps. Nothing was changed.
    #[error("SWAPDB is not possible {0}")]
    Refused(&'static str),
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Server {
    /// Swaps two databases, by the numbers of clients, and returns the records. Blocks until no command is under way,
    /// so a worker must not call it.
    pub(crate) fn swap_databases(&self, numbers: (u32, u32)) -> Result<Vec<Write>, SwapError> {
        if numbers.0 == numbers.1 {
            return Ok(Vec::new());
        }
        let (instance, store) = (&self.instance, &self.instance.store);
        let _one_at_a_time = instance.swapping.lock();
        self.check_swap()?;
        self.secure_data(numbers)?;
        while self.holds_writes() {
            std::thread::sleep(POLL_PERIOD);
        }
        self.check_swap()?;
        let paused = PauseGuard::new(self, Paused::All);
        self.await_commands(COMMANDS_TIMEOUT);
        let swapped = store.swap(numbers, instance.clock.now());
        drop(paused);
        self.instance.announce_log();
        let writes = swapped?.map(|(stored, receipt)| Write::new(stored, &receipt));
        Ok(writes.into())
    }

    /// Syncs both databases and lets the replicas catch up with them. Otherwise the swap could arrive through one log,
    /// or survive a power failure in it, without the data in the other.
    fn secure_data(&self, numbers: (u32, u32)) -> Result<(), StoreError> {
        let (store, mut writes) = (&self.instance.store, Vec::new());
        for number in [numbers.0, numbers.1] {
            let database = store.open_stored(store.numberings().current().stored(number))?;
            let receipt = database.append_heartbeat(self.instance.clock.now(), false, &[])?;
            database.make_durable()?;
            writes.push(Write::new(database.number, &receipt));
        }
        self.instance.announce_log();
        let deadline = Instant::now() + REPLICAS_TIMEOUT;
        while self.links().is_some_and(|it| it.any_lacks(&writes)) && Instant::now() < deadline {
            std::thread::sleep(POLL_PERIOD);
        }
        Ok(())
    }

    /// Fails unless one master writes, and every replica can follow a swap.
    fn check_swap(&self) -> Result<(), SwapError> {
        let instance = &self.instance;
        let reason = if instance.quorum.is_member() {
            "in quorum mode; let clients SELECT the other database, or RENAME keys in a transaction"
        } else if instance.catalog.is_in_use() || !instance.catalog.known().remotes.is_empty() {
            "with duplications; let clients SELECT the other database, or RENAME keys in a transaction"
        } else if instance.meta().groups().len() > 1 {
            "with other masters; let clients SELECT the other database, or RENAME keys in a transaction"
        } else {
            return Ok(());
        };
        Err(SwapError::Refused(reason))
    }

    /// Whether a write from outside of the workers has to wait: writes are paused, or this writer may have been
    /// replaced while it was stalled.
    pub(crate) fn holds_writes(&self) -> bool {
        let instance = &self.instance;
        self.paused().is_some()
            || (instance.is_writable() && instance.tenure.has_lapsed(uptime_ms()))
    }

    /// Applies the numbering of the store, now and after each change.
    pub(super) fn follow_numbering(self: &Arc<Self>) {
        let (numberings, held) = (self.instance.store.numberings(), Arc::downgrade(self));
        numberings.set_on_change(Box::new(move || {
            if let Some(server) = held.upgrade() {
                server.renumbered();
            }
        }));
        if !self.instance.shards.is_enabled() {
            self.frontend.notifier.set_numbering(numberings.current());
        }
    }

    /// Applies a new numbering, whichever instance made it. Returns when no command uses the old one, so that the
    /// next record, such as a flush of the old data, is not seen under the old number.
    fn renumbered(&self) {
        let numbering = self.instance.store.numberings().current();
        self.frontend.notifier.set_numbering(numbering);
        self.send_all(&|| Message::Renumbered);
        self.await_commands(COMMANDS_TIMEOUT);
        self.tracker.replaced();
    }
}
