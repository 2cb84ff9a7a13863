//! The sum of all clients' buffers, and the choice of the clients that have to go when it is too large.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tandem_config::{ClientsBound, Config};

use tandem_instance::base::memory;

/// Buffers count in whole steps, so that ordinary commands do not change the sum.
const STEP_BYTES: usize = 4 << 10;
/// The count of a client that is being disconnected.
const EVICTED: usize = usize::MAX;

#[derive(Debug, Default)]
pub(crate) struct Buffers {
    total_bytes: AtomicUsize,
    /// 0 for no bound.
    bytes_max: AtomicUsize,
}

impl Buffers {
    pub(crate) fn configure(&self, config: &Config) {
        let total = memory::total_bytes(config.maxmemory);
        let bytes_max = match config.maxmemory_clients {
            ClientsBound::Auto => memory::client_bytes(total) / 2 * 3,
            ClientsBound::Percent(percent) => total / 100 * u64::from(percent),
            ClientsBound::Bytes(bytes) => bytes,
        };
        self.bytes_max.store(bytes_max as usize, Relaxed);
    }

    /// Sets the size of a client's buffers, whose count is `counted`. Returns whether they have grown and the sum is too large.
    #[inline]
    pub(crate) fn count(&self, counted: &AtomicUsize, bytes: usize) -> bool {
        let bytes = bytes / STEP_BYTES * STEP_BYTES;
        let replace = |old| (old != bytes && old != EVICTED).then_some(bytes);
        let Ok(old) = counted.try_update(Relaxed, Relaxed, replace) else {
            return false;
        };
        self.total_bytes.fetch_add(bytes.wrapping_sub(old), Relaxed);
        bytes > old && self.is_over()
    }

    fn is_over(&self) -> bool {
        // The sum is briefly negative if a client is evicted while its worker counts.
        let total = self.total_bytes.load(Relaxed).cast_signed().max(0);
        (1..total.cast_unsigned()).contains(&self.bytes_max.load(Relaxed))
    }

    /// Takes the largest of these clients out of the sum until it fits, and returns them.
    pub(super) fn evict<'a, T>(
        &self,
        clients: impl Iterator<Item = (T, &'a AtomicUsize)>,
    ) -> Vec<T> {
        let sized = clients.map(|(client, counted)| (counted.load(Relaxed), client, counted));
        let mut sized: Vec<_> = sized
            .filter(|(bytes, ..)| (1..EVICTED).contains(bytes))
            .collect();
        sized.sort_by_key(|(bytes, ..)| *bytes);
        let mut evicted = Vec::new();
        while self.is_over()
            && let Some((_, client, counted)) = sized.pop()
        {
            self.total_bytes
                .fetch_sub(counted.swap(EVICTED, Relaxed), Relaxed);
            evicted.push(client);
        }
        evicted
    }
}
