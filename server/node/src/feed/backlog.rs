//! The most recent commands of the feed, from which every follower reads.
//!
//! ```text
//! ├─────── dropped ───────┼──────── bytes ────────┤
//! 0                     start                    end
//! ```

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::base::random::random_hex;
use tandem_proto::StoredDatabase;
use tandem_proto::value::encode_command;
use tandem_store::Numbering;

/// One unbroken stream of commands.
#[derive(Debug)]
pub(super) struct Backlog {
    /// The replication id. Offsets are valid only with it.
    pub(super) id: String,
    start: u64,
    bytes: VecDeque<u8>,
    /// The database that the stream has selected.
    selected: Option<u32>,
    /// The mapping of `SELECT` numbers to stored databases that the stream's `SWAPDB` commands have led to.
    pub(super) numbering: Arc<Numbering>,
    pinged_at: Instant,
    pub(super) bytes_max: usize,
}

impl Backlog {
    pub(super) fn new(start: u64, numbering: Arc<Numbering>, bytes_max: usize) -> Self {
        Self {
            id: random_hex(40),
            start,
            bytes: VecDeque::new(),
            selected: None,
            numbering,
            pinged_at: Instant::now(),
            bytes_max,
        }
    }

    pub(super) fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    /// Returns the offset at which a new follower begins, and makes the next command repeat its `SELECT`.
    pub(super) fn join(&mut self) -> u64 {
        self.selected = None;
        self.end()
    }

    fn push(&mut self, bytes: &[u8]) {
        let excess = (self.bytes.len() + bytes.len()).saturating_sub(self.bytes_max);
        let dropped = excess.min(self.bytes.len());
        self.bytes.drain(..dropped);
        self.start += dropped as u64;
        let needed = self.bytes.len() + bytes.len();
        if needed > self.bytes.capacity() {
            let capacity = (2 * needed).min(self.bytes_max).max(needed);
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        self.bytes.extend(bytes);
    }

    /// Appends the commands for a record, after a `SELECT` if needed. `stored` is `None` for the system database.
    pub(super) fn append(&mut self, stored: Option<StoredDatabase>, commands: &[u8]) {
        if let Some(number) = stored.map(|stored| self.numbering.number_of(stored))
            && self.selected.replace(number) != Some(number)
        {
            self.push(&encode_command(["SELECT", &number.to_string()]));
        }
        self.push(commands);
    }

    /// Appends the `SWAPDB` commands that lead to this numbering.
    pub(super) fn renumber(&mut self, numbering: Arc<Numbering>, count: u32) {
        if Arc::ptr_eq(&self.numbering, &numbering) {
            return;
        }
        let mut stored: Vec<StoredDatabase> =
            (0..count).map(|at| self.numbering.stored(at)).collect();
        for at in 0..stored.len() {
            let wanted = numbering.stored(at as u32);
            if let Some(other) = (at + 1..stored.len()).find(|other| stored[*other] == wanted) {
                stored.swap(at, other);
                let (one, other) = (at.to_string(), other.to_string());
                self.push(&encode_command(["SWAPDB", &one, &other]));
            }
        }
        self.numbering = numbering;
    }

    /// Appends a `PING` once per period, so that followers do not time out.
    pub(super) fn ping(&mut self, period: Duration) {
        if self.pinged_at.elapsed() >= period {
            self.pinged_at = Instant::now();
            self.push(&encode_command(["PING"]));
        }
    }

    /// Whether a follower can continue from this offset.
    pub(super) fn holds(&self, offset: u64) -> bool {
        (self.start..=self.end()).contains(&offset)
    }

    /// Returns up to `bytes_max` bytes from an offset that the backlog [holds](Self::holds).
    pub(super) fn read(&self, offset: u64, bytes_max: usize) -> Vec<u8> {
        let (skipped, (front, back)) = ((offset - self.start) as usize, self.bytes.as_slices());
        let rest = match skipped.checked_sub(front.len()) {
            None => &front[skipped..],
            Some(skipped) => &back[skipped..],
        };
        rest[..rest.len().min(bytes_max)].to_vec()
    }
}
