//! Client-side caching: which clients may have cached which keys.
//!
//! ```text
//! read ─ remember ─▶ table ◀─ changed ─ store: commands, links, expiry, flush, full resync
//!                      └─▶ mailbox of a connection ─▶ its worker, between two replies
//! ```
//! A key is remembered before it is read, and a change is reported while the key is locked. So a
//! change is either part of the reply or followed by an invalidation, possibly both. As in Redis,
//! keys of the same name in different databases are not distinguished.

mod mailbox;

pub use mailbox::Mailbox;

use indexmap::IndexMap;
use smallvec::SmallVec;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use tandem_instance::base::memory::name_bytes_max;
use tandem_lock::{Mutex, RwLock, order};
use tandem_store::Listener;
use tandem_store::background::free;
use tandem_store::hash::{STRIPES, hash_key, stripe_of};

/// Largest number of keys that a read evicts. After the limit was lowered, the maintenance thread
/// evicts the rest.
const EVICTED_BY_READ: usize = 2;
/// Number of keys above which a cleared table is freed by another thread.
const FREED_INLINE_MAX: usize = 1000;
/// Memory of a tracked key besides its name.
const ENTRY_BYTES: usize = 64;
/// Size of a stripe up to which the limit need not be looked up.
const FREE_BYTES: usize = 16 << 10;

thread_local! {
    /// The client with `NOLOOP` whose command this thread runs.
    static WRITER: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Sets the client that is not notified of the changes that this thread makes from now on.
pub fn set_writer(client: Option<u64>) {
    WRITER.set(client);
}

/// Selection of the keys that are tracked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// All keys that the client reads.
    Reads,
    /// Keys that it reads after `CLIENT CACHING YES`.
    OptIn,
    /// Keys that it reads, except after `CLIENT CACHING NO`.
    OptOut,
    /// All keys with its prefixes.
    Broadcast,
}

/// Options of a client that has tracking enabled.
#[derive(Debug)]
pub struct Tracking {
    pub mode: Mode,
    /// `NOLOOP`
    pub skips_own_writes: bool,
    /// No prefix begins with another one.
    pub prefixes: BTreeSet<Vec<u8>>,
    pub mailbox: Arc<Mailbox>,
    /// The connection that receives the invalidations instead.
    pub redirect: Option<Arc<Mailbox>>,
}

impl Tracking {
    /// Returns the reply of `CLIENT GETREDIR`.
    pub fn redirect_id(tracking: Option<&Self>) -> i64 {
        let redirect = tracking.map(|one| one.redirect.as_ref());
        redirect.map_or(-1, |target| target.map_or(0, |one| one.client() as i64))
    }

    fn notify(&self, send: impl FnOnce(&Mailbox)) {
        match &self.redirect {
            Some(target) if target.is_closed() => self.mailbox.redirect_broke(target.client()),
            Some(target) => send(target),
            None => send(&self.mailbox),
        }
    }
}

#[derive(Debug, Default)]
struct TrackingClients {
    by_id: HashMap<u64, Arc<Tracking>>,
    by_prefix: BTreeMap<Vec<u8>, BTreeMap<u64, Arc<Tracking>>>,
}

impl TrackingClients {
    fn invalidate(&self, key: &[u8], readers: impl IntoIterator<Item = u64>) {
        let readers = readers.into_iter().filter_map(|id| self.by_id.get(&id));
        for tracking in readers.filter(|one| one.mode != Mode::Broadcast) {
            tracking.notify(|mailbox| mailbox.invalidate(key));
        }
    }
}

/// Tracked keys of one stripe.
#[derive(Debug, Default)]
struct Stripe {
    /// Memory of the keys.
    bytes: usize,
    /// Sorted ids of clients, which may have left.
    readers: IndexMap<Box<[u8]>, SmallVec<u64, 2>>,
    /// Total number of these ids.
    items: usize,
}

/// Numbers for `INFO`.
#[derive(Debug, Clone, Copy)]
pub struct Totals {
    pub clients: usize,
    pub keys: usize,
    pub items: usize,
    pub prefixes: usize,
}

/// The tracking table of a server. `clients` is locked before a stripe.
#[derive(Debug)]
pub struct Tracker {
    clients: RwLock<TrackingClients, order::Tracking>,
    has_clients: AtomicBool,
    stripes: Vec<Mutex<Stripe, order::TrackedKeys>>,
    key_count: AtomicUsize,
    keys_max: AtomicUsize,
}

impl Default for Tracker {
    fn default() -> Self {
        Self {
            clients: RwLock::default(),
            has_clients: AtomicBool::new(false),
            stripes: (0..STRIPES).map(|_| Mutex::default()).collect(),
            key_count: AtomicUsize::new(0),
            keys_max: AtomicUsize::new(usize::MAX),
        }
    }
}

impl Tracker {
    /// Sets the largest number of keys; 0 for no limit.
    pub fn set_keys_max(&self, max: usize) {
        self.keys_max
            .store(if max == 0 { usize::MAX } else { max }, Relaxed);
    }

    /// Whether any client has tracking enabled.
    pub fn has_clients(&self) -> bool {
        self.has_clients.load(Relaxed)
    }

    /// Sets the options of a client; `None` disables tracking.
    pub fn set(&self, id: u64, tracking: Option<&Arc<Tracking>>) {
        let mut clients = self.clients.write();
        let before = clients.by_id.remove(&id);
        for prefix in before.iter().flat_map(|one| &one.prefixes) {
            let others = clients.by_prefix.entry(prefix.clone()).or_default();
            others.remove(&id);
            if others.is_empty() {
                clients.by_prefix.remove(prefix);
            }
        }
        if let Some(tracking) = tracking {
            clients.by_id.insert(id, Arc::clone(tracking));
            for prefix in &tracking.prefixes {
                let others = clients.by_prefix.entry(prefix.clone()).or_default();
                others.insert(id, Arc::clone(tracking));
            }
        }
        self.has_clients.store(!clients.by_id.is_empty(), Relaxed);
        if clients.by_id.is_empty() {
            self.clear();
        }
    }

    /// Notes that a client is about to read a key.
    pub fn remember(&self, id: u64, key: &[u8]) {
        {
            let clients = self.clients.read();
            let stripe = &mut *self.stripes[stripe_of(hash_key(key))].lock();
            let at = stripe.readers.get_index_of(key).unwrap_or_else(|| {
                self.key_count.fetch_add(1, Relaxed);
                stripe.bytes += key.len() + ENTRY_BYTES;
                stripe.readers.insert_full(key.into(), SmallVec::new()).0
            });
            let readers = &mut stripe.readers[at];
            let Err(position) = readers.binary_search(&id) else {
                return;
            };
            stripe.items -= readers.len();
            readers.insert(position, id);
            if readers.len() > 2 * clients.by_id.len() {
                readers.retain(|id| clients.by_id.contains_key(id));
            }
            stripe.items += readers.len();
            while stripe.bytes > FREE_BYTES && stripe.bytes > name_bytes_max() / STRIPES {
                self.evict_from(stripe, &clients);
            }
        }
        self.evict(EVICTED_BY_READ);
    }

    /// Invalidates up to `count` random keys while there are too many.
    pub fn evict(&self, mut count: usize) {
        while count > 0 && self.key_count.load(Relaxed) > self.keys_max.load(Relaxed) {
            let clients = self.clients.read();
            let mut stripe = self.stripes[fastrand::usize(..STRIPES)].lock();
            count -= usize::from(self.evict_from(&mut stripe, &clients));
        }
    }

    /// Invalidates a random key of a stripe. Returns false if it has none.
    fn evict_from(&self, stripe: &mut Stripe, clients: &TrackingClients) -> bool {
        let at = fastrand::usize(..stripe.readers.len().max(1));
        let Some((key, readers)) = stripe.readers.swap_remove_index(at) else {
            return false;
        };
        stripe.items -= readers.len();
        stripe.bytes -= key.len() + ENTRY_BYTES;
        self.key_count.fetch_sub(1, Relaxed);
        clients.invalidate(&key, readers);
        true
    }

    fn invalidate_readers(&self, clients: &TrackingClients, hash: u64, key: &[u8]) {
        let mut stripe = self.stripes[stripe_of(hash)].lock();
        let Some((owned, mut readers)) = stripe.readers.swap_remove_entry(key) else {
            return;
        };
        if let Some(at) = WRITER.get().and_then(|id| readers.binary_search(&id).ok()) {
            // The writer is not notified, so it may keep the key in its cache.
            (stripe.readers).insert(owned, readers.drain(at..=at).collect());
        } else {
            stripe.bytes -= key.len() + ENTRY_BYTES;
            self.key_count.fetch_sub(1, Relaxed);
        }
        stripe.items -= readers.len();
        clients.invalidate(key, readers);
    }

    fn clear(&self) {
        let take = |stripe: &Mutex<Stripe, order::TrackedKeys>| {
            let mut stripe = stripe.lock();
            self.key_count.fetch_sub(stripe.readers.len(), Relaxed);
            std::mem::take(&mut *stripe)
        };
        let is_large = self.key_count.load(Relaxed) > FREED_INLINE_MAX;
        let stripes: Vec<Stripe> = self.stripes.iter().map(take).collect();
        if is_large {
            free(stripes);
        }
    }

    pub fn totals(&self) -> Totals {
        let clients = self.clients.read();
        Totals {
            clients: clients.by_id.len(),
            keys: self.key_count.load(Relaxed),
            items: self.stripes.iter().map(|stripe| stripe.lock().items).sum(),
            prefixes: clients.by_prefix.len(),
        }
    }
}

impl Listener for Tracker {
    fn changed(&self, hash: u64, key: &[u8]) {
        if !self.has_clients() {
            return;
        }
        let (clients, writer) = (self.clients.read(), WRITER.get());
        for (prefix, receivers) in clients
            .by_prefix
            .iter()
            .filter(|(one, _)| key.starts_with(one))
        {
            for (_, tracking) in receivers.iter().filter(|(id, _)| Some(**id) != writer) {
                tracking.notify(|mailbox| mailbox.broadcast(prefix, key));
            }
        }
        self.invalidate_readers(&clients, hash, key);
    }

    fn replaced(&self) {
        let clients = self.clients.read();
        // In this order, a concurrent read of another database is either remembered or invalidated.
        self.clear();
        for tracking in clients.by_id.values() {
            tracking.notify(Mailbox::invalidate_all);
        }
    }
}
