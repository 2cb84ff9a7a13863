//! The cluster that takes over the keys of this data set. It is stored in the system database, so that all instances
//! redirect their clients, also after a failover.

use std::sync::atomic::{AtomicBool, Ordering};
use tandem_lock::{Mutex, order};
use tandem_proto::Address;
use tandem_proto::shards::Successor;
use tandem_store::{Lsn, SYSTEM, Store, StoreError};

pub const KEY: &[u8] = b"successor";

#[derive(Debug, Default)]
pub struct Succession {
    /// The stored value, and an LSN of the system database that includes it.
    known: Mutex<(Option<Successor>, Lsn)>,
    is_complete: AtomicBool,
    /// Held during each step of a cut-over.
    pub step: Mutex<(), order::CutOver>,
}

impl Succession {
    /// Whether the cluster has taken over.
    #[inline]
    pub fn is_complete(&self) -> bool {
        self.is_complete.load(Ordering::Acquire)
    }

    pub fn successor(&self) -> Option<Successor> {
        self.known.lock().0.clone()
    }

    /// Returns the address of the cluster that has taken over, and whether a majority knows that.
    pub fn destination(&self, store: &Store) -> Option<(Address, bool)> {
        let (successor, lsn) = self.known.lock().clone();
        Some((successor?.address?, store.get(SYSTEM)?.committed() >= lsn))
    }

    pub fn refresh(&self, store: &Store) -> Result<(), StoreError> {
        let Some(system) = store.get(SYSTEM) else {
            return Ok(());
        };
        let locked = system.lock_one(KEY, 0)?;
        let stored: Option<Successor> =
            locked.read(|view| serde_json::from_slice(&view.draft().string(KEY)?).ok())?;
        let mut known = self.known.lock();
        if known.0 != stored {
            let is_complete = stored.as_ref().is_some_and(|it| it.address.is_some());
            *known = (stored, system.last_record());
            self.is_complete.store(is_complete, Ordering::Release);
        }
        Ok(())
    }
}
