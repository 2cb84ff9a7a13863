//! The size and the use of the keys of a database. A cache indexes all keys, to choose those to evict. A quota only
//! needs their total size, and indexes a sample of a bounded size.
//!
//! The index is advisory. It is empty until it is switched on, and a scan fills it while writes update it. It
//! identifies keys by their hash, so eviction checks the key itself before removing it. Its locks are taken last.

mod weighted;

pub use weighted::Grain;
pub(crate) use weighted::Snapshot;

use crate::hash::{STRIPES, stripe_of, table_hash};
use hashbrown::HashTable;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_lock::{Mutex, RwLock, order};
use tandem_merge::stamp::ms_of;
use tandem_merge::{NEVER, Object, Stamp};

/// Frequency of a new key. It is above 0, so that the key has time to be used.
pub const FREQUENCY_NEW: u8 = 5;
/// Bytes that a key counts in addition to its object: its slots here and in its stripe.
const KEY_OVERHEAD: usize = 64;
/// Number of buckets that a sample reads under one lock.
const BUCKETS_PER_LOCK: usize = 256;
/// Number of buckets after which a sample that has found anything ends.
const BUCKETS_PER_SAMPLE: usize = 1 << 16;
/// Largest number of uses per stripe that wait to be shared.
const UNSHARED_MAX: usize = 1_024;

/// How uses are counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counting {
    /// The larger it is, the more uses it takes to raise a frequency.
    pub log_factor: u32,
    /// Minutes without a use that lower a frequency by one; 0 for never.
    pub decay_minutes: u32,
}

/// The keys that an index holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Coverage {
    /// None.
    #[default]
    Off,
    /// A sample, whose [`Grain`] bounds its size. Checkpoints store it.
    Sample,
    /// All keys, only in memory.
    All,
}

/// The use of a key before it was dumped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PastUse {
    /// Time since its last use.
    IdleSeconds(u64),
    /// Its frequency.
    Frequency(u8),
}

/// Size, expiry and use of one key.
#[derive(Debug, Clone, Copy)]
pub struct KeyUse {
    /// Hash of the key.
    pub hash: u64,
    bytes: u32,
    /// Second of the expiry; 0 for none.
    deadline: u32,
    /// Millisecond of the last use, little-endian.
    used: [u8; 6],
    /// Logarithm of the number of uses, as of the last one.
    frequency: u8,
    /// Whether the hash is in [`Table::unshared`].
    is_unshared: bool,
}

impl KeyUse {
    fn new(hash: u64, bytes: u32) -> Self {
        Self {
            hash,
            bytes,
            deadline: 0,
            used: [0; 6],
            frequency: 0,
            is_unshared: false,
        }
    }

    /// Returns the bytes that the key counts.
    pub fn bytes(&self) -> u64 {
        self.bytes.into()
    }

    /// Returns the second at which the key expires; 0 if it does not.
    pub fn deadline(&self) -> u32 {
        self.deadline
    }

    /// Returns the milliseconds since the last use.
    pub fn idle_ms(&self, now: Stamp) -> u64 {
        ms_of(now).saturating_sub(self.used_ms())
    }

    /// Returns the frequency after its decay.
    pub fn frequency(&self, now: Stamp, counting: Counting) -> u8 {
        let period_ms = u64::from(counting.decay_minutes) * 60_000;
        let periods = self.idle_ms(now).checked_div(period_ms).unwrap_or(0);
        self.frequency.saturating_sub(periods.min(255) as u8)
    }

    fn used_ms(&self) -> u64 {
        let mut bytes = [0; 8];
        bytes[..6].copy_from_slice(&self.used);
        u64::from_le_bytes(bytes)
    }

    fn use_at(&mut self, now: Stamp, counting: Counting) {
        self.frequency = self.frequency(now, counting);
        self.set_used_ms(ms_of(now).max(self.used_ms()));
    }

    fn set_used_ms(&mut self, ms: u64) {
        self.used.copy_from_slice(&ms.to_le_bytes()[..6]);
    }
}

/// Sums over the keys of an index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    /// Number of keys in the index.
    pub keys: u64,
    /// Number of keys with an expiry.
    pub expiring: u64,
    /// Size of the keys with their values. A sample estimates that of all keys.
    pub bytes: u64,
    /// Memory of the index itself.
    pub index_bytes: u64,
}

impl std::ops::AddAssign for Totals {
    fn add_assign(&mut self, other: Self) {
        self.keys += other.keys;
        self.expiring += other.expiring;
        self.bytes += other.bytes;
        self.index_bytes += other.index_bytes;
    }
}

/// The keys of one stripe.
#[derive(Debug, Default)]
struct Table {
    keys: HashTable<KeyUse>,
    bytes: u64,
    expiring: u64,
    /// Keys that were used since other instances were last told.
    unshared: Vec<u64>,
    /// Large collections that have changed since they were measured.
    unmeasured: std::collections::BTreeSet<u64>,
    counting: Counting,
    grain: Grain,
}

impl Table {
    fn find(&mut self, hash: u64) -> Option<&mut KeyUse> {
        self.keys.find_mut(table_hash(hash), |one| one.hash == hash)
    }

    fn take(&mut self, hash: u64) -> Option<KeyUse> {
        let entry = self
            .keys
            .find_entry(table_hash(hash), |one| one.hash == hash);
        let (old, _) = entry.ok()?.remove();
        self.bytes -= self.grain.weight(old.bytes);
        self.expiring -= u64::from(old.deadline != 0);
        Some(old)
    }

    fn put(&mut self, key: KeyUse) {
        if !self.grain.admits(key.hash, key.bytes) {
            return;
        }
        self.bytes += self.grain.weight(key.bytes);
        self.expiring += u64::from(key.deadline != 0);
        self.keys
            .insert_unique(table_hash(key.hash), key, |one| table_hash(one.hash));
    }
}

/// Progress of the scan that fills an index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Scan {
    /// Number of times that the index was emptied.
    round: u64,
    coverage: Coverage,
    /// Hash at which the scan continues; `None` after its end.
    pub(crate) from: Option<u64>,
}

/// The index of one database.
#[derive(Debug)]
pub struct Usage {
    is_on: AtomicBool,
    tables: Vec<Mutex<Table, order::Innermost>>,
    scan: RwLock<Scan>,
    /// Table and bucket at which the next sample begins. Samples move through all keys, so none is drawn twice early.
    hand: Mutex<(usize, usize)>,
    /// Size above which a collection may be partly on disk.
    large_bytes: usize,
}

impl Usage {
    pub(crate) fn new(large_bytes: usize) -> Self {
        Self {
            is_on: AtomicBool::new(false),
            tables: (0..STRIPES).map(|_| Mutex::default()).collect(),
            scan: RwLock::default(),
            hand: Mutex::default(),
            large_bytes,
        }
    }

    /// Whether the index is kept.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Returns which keys the index holds.
    pub fn coverage(&self) -> Coverage {
        self.scan().coverage
    }

    /// Sets which keys the index holds. A change empties it.
    pub fn configure(&self, coverage: Coverage, counting: Counting) {
        if self.coverage() != coverage {
            self.begin(&mut self.scan.write(), coverage);
        }
        if coverage == Coverage::All {
            for table in &self.tables {
                table.lock().counting = counting;
            }
        }
    }

    /// Empties the index, and starts its scan again.
    pub fn reset(&self) {
        let mut scan = self.scan.write();
        let coverage = scan.coverage;
        self.begin(&mut scan, coverage);
    }

    fn begin(&self, scan: &mut Scan, coverage: Coverage) {
        self.is_on
            .store(coverage != Coverage::Off, Ordering::Relaxed);
        for table in &self.tables {
            let mut table = table.lock();
            *table = Table {
                counting: table.counting,
                ..Table::default()
            };
        }
        *scan = Scan {
            round: scan.round + 1,
            coverage,
            from: self.is_on().then_some(0),
        };
    }

    /// Returns the grain of the sample.
    pub fn grain(&self) -> Grain {
        self.tables[0].lock().grain
    }

    /// Doubles the grain, which drops up to about half of the sample.
    pub fn coarsen(&self) {
        let _no_snapshot = self.scan.write();
        for table in &self.tables {
            let mut table = table.lock();
            table.grain = table.grain.doubled();
            table.bytes = 0;
            table.expiring = 0;
            for key in std::mem::take(&mut table.keys) {
                table.put(key);
            }
        }
    }

    /// Copies the index if it is a sample.
    pub(crate) fn snapshot(&self) -> Option<Snapshot> {
        let scan = self.scan.read();
        if scan.coverage != Coverage::Sample {
            return None;
        }
        let mut snapshot = Snapshot {
            grain: self.grain(),
            scan_from: scan.from,
            ..Snapshot::default()
        };
        for table in &self.tables {
            let table = table.lock();
            snapshot
                .sizes
                .extend(table.keys.iter().map(|key| (key.hash, key.bytes)));
            snapshot.unmeasured.extend(&table.unmeasured);
        }
        snapshot.sizes.sort_unstable();
        Some(snapshot)
    }

    /// Replaces the index by a stored sample.
    pub(crate) fn resume(&self, snapshot: Snapshot) {
        let mut scan = self.scan.write();
        self.begin(&mut scan, Coverage::Sample);
        scan.from = snapshot.scan_from;
        for table in &self.tables {
            table.lock().grain = snapshot.grain;
        }
        for (hash, bytes) in snapshot.sizes {
            self.tables[stripe_of(hash)]
                .lock()
                .put(KeyUse::new(hash, bytes));
        }
        for hash in snapshot.unmeasured {
            self.tables[stripe_of(hash)].lock().unmeasured.insert(hash);
        }
    }

    pub(crate) fn scan(&self) -> Scan {
        *self.scan.read()
    }

    /// Moves the scan on, unless the index was emptied since `before`.
    pub(crate) fn advance(&self, before: Scan, from: Option<u64>) {
        let mut scan = self.scan.write();
        if *scan == before {
            scan.from = from;
        }
    }

    /// Records the state of a key, whose stripe is locked. A write counts as a use; a scan only adds unknown keys.
    pub(crate) fn note(&self, hash: u64, object: Option<&Object>, now: Stamp, is_write: bool) {
        let mut table = self.tables[stripe_of(hash)].lock();
        if !is_write && table.find(hash).is_some() {
            return;
        }
        let old = table.take(hash);
        let is_shown = |object: &&Object| object.shows_any(now);
        let Some(object) = object.filter(is_shown) else {
            return;
        };
        let mut key = old.unwrap_or(KeyUse::new(hash, 0));
        key.use_at(now, table.counting);
        if old.is_none() {
            key.frequency = FREQUENCY_NEW;
        }
        if object.is_large(self.large_bytes) {
            key.bytes = key.bytes.max(counted(object.heap_bytes()));
            table.unmeasured.insert(hash);
        } else {
            key.bytes = counted(object.whole_bytes());
        }
        key.deadline = match object.deadline() {
            0 | NEVER => 0,
            deadline => (ms_of(deadline) / 1_000).clamp(1, u32::MAX.into()) as u32,
        };
        table.put(key);
    }

    /// Returns the large collections whose size may have changed.
    pub fn unmeasured(&self) -> Vec<u64> {
        let mut hashes = Vec::new();
        for table in &self.tables {
            hashes.extend(&table.lock().unmeasured);
        }
        hashes
    }

    /// Leaves a collection at its known size until its next change.
    pub(crate) fn skip_measuring(&self, hash: u64) {
        self.tables[stripe_of(hash)].lock().unmeasured.remove(&hash);
    }

    /// Sets the size of an unmeasured collection, whose stripe is locked.
    pub(crate) fn resize(&self, hash: u64, bytes: usize) {
        let mut table = self.tables[stripe_of(hash)].lock();
        if !table.unmeasured.remove(&hash) {
            return;
        }
        let bytes = counted(bytes);
        let key = table.take(hash).unwrap_or(KeyUse::new(hash, 0));
        // A size is exact once it stops changing.
        if bytes != key.bytes && table.grain.admits(hash, bytes) {
            table.unmeasured.insert(hash);
        }
        table.put(KeyUse { bytes, ..key });
    }

    /// Removes a key that no longer exists or has expired.
    pub(crate) fn forget(&self, hash: u64) {
        let mut table = self.tables[stripe_of(hash)].lock();
        table.take(hash);
        table.unmeasured.remove(&hash);
    }

    /// Counts a use by a client. `chance` is random, from 0 to 1.
    pub fn touch(&self, hash: u64, now: Stamp, chance: f64) {
        let mut table = self.tables[stripe_of(hash)].lock();
        let (counting, has_room) = (table.counting, table.unshared.len() < UNSHARED_MAX);
        let Some(key) = table.find(hash) else {
            return;
        };
        key.use_at(now, counting);
        let earned = f64::from(key.frequency.saturating_sub(FREQUENCY_NEW));
        if chance * (earned * f64::from(counting.log_factor) + 1.0) < 1.0 {
            key.frequency = key.frequency.saturating_add(1);
        }
        if has_room && !std::mem::replace(&mut key.is_unshared, true) {
            table.unshared.push(hash);
        }
    }

    /// Sets the use of a key that was just written.
    pub fn restore(&self, hash: u64, past: PastUse) {
        let mut table = self.tables[stripe_of(hash)].lock();
        match (table.find(hash), past) {
            (Some(key), PastUse::IdleSeconds(seconds)) => {
                key.set_used_ms(key.used_ms().saturating_sub(seconds.saturating_mul(1_000)));
            }
            (Some(key), PastUse::Frequency(frequency)) => key.frequency = frequency,
            (None, _) => {}
        }
    }

    /// Returns the idle milliseconds and the frequency of a key.
    pub fn of(&self, hash: u64, now: Stamp) -> Option<(u64, u8)> {
        if self.coverage() != Coverage::All {
            return None;
        }
        let mut table = self.tables[stripe_of(hash)].lock();
        let counting = table.counting;
        let key = table.find(hash)?;
        Some((key.idle_ms(now), key.frequency(now, counting)))
    }

    /// Encodes the keys that were used since the last call: for each, its hash in little-endian and its frequency.
    pub fn take_uses(&self) -> Vec<u8> {
        let mut uses = Vec::new();
        for table in &self.tables {
            let mut table = table.lock();
            for hash in std::mem::take(&mut table.unshared) {
                if let Some(key) = table.find(hash) {
                    key.is_unshared = false;
                    uses.extend(hash.to_le_bytes());
                    uses.push(key.frequency);
                }
            }
        }
        uses
    }

    /// Counts the result of [`take_uses`](Self::take_uses) on another instance.
    pub fn add_uses(&self, uses: &[u8], now: Stamp) {
        for [hash @ .., frequency] in uses.as_chunks::<9>().0 {
            let hash = u64::from_le_bytes(*hash);
            let mut table = self.tables[stripe_of(hash)].lock();
            let counting = table.counting;
            if let Some(key) = table.find(hash) {
                key.use_at(now, counting);
                key.frequency = key.frequency.max(*frequency);
            }
        }
    }

    /// Returns the sums over the keys that are known so far.
    pub fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for table in &self.tables {
            let table = table.lock();
            totals += Totals {
                keys: table.keys.len() as u64,
                expiring: table.expiring,
                bytes: table.bytes,
                index_bytes: table.keys.allocation_size() as u64,
            };
        }
        totals
    }

    /// Returns the next `count` keys, or fewer if they are hard to find. None is returned twice.
    pub fn sample(&self, count: usize, only_expiring: bool) -> Vec<KeyUse> {
        let (mut found, mut read, mut passed) = (Vec::new(), 0, 0);
        let mut hand = self.hand.lock();
        let first_bucket = hand.1;
        while found.len() < count && (found.is_empty() || read < BUCKETS_PER_SAMPLE) {
            let table = self.tables[hand.0].lock();
            let is_useless = only_expiring && table.expiring == 0;
            let size = if is_useless {
                0
            } else {
                table.keys.num_buckets()
            };
            let end = if passed == STRIPES {
                size.min(first_bucket)
            } else {
                size
            };
            let buckets = hand.1..end.min(hand.1 + BUCKETS_PER_LOCK);
            let keys = buckets.clone().filter_map(|at| table.keys.get_bucket(at));
            found.extend(keys.filter(|key| !only_expiring || key.deadline != 0));
            read += buckets.len();
            hand.1 = buckets.end;
            if hand.1 >= end {
                if passed == STRIPES {
                    break;
                }
                (*hand, passed) = (((hand.0 + 1) % STRIPES, 0), passed + 1);
            }
        }
        found
    }
}

/// Returns the size that a key with an object of this size counts.
pub(crate) fn counted(bytes: usize) -> u32 {
    u32::try_from(bytes + KEY_OVERHEAD).unwrap_or(u32::MAX)
}
