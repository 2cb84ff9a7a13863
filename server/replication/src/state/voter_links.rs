//! The links from a leader to its replicas, which their tasks lend to the I/O threads while clients keep writing.
//!
//! ```text
//!              the voter has caught up, and clients write
//!   owned ─────────────────────────────────────────────────▶ lent
//!   the task waits for the socket, and may read files        any thread sends from memory, and reads acks
//!         ◀─────────────────────────────────────────────────
//!              any other work, or the writes have ended
//! ```

use super::downstream::Downstream;
use crate::transport::line::Line;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, fence};
use tandem_link::SourceSession;
use tandem_lock::{Mutex, order};

/// Longest interval between writes at which links stay lent. With rarer ones, the timer of a lent link would wake its
/// task more often than the writes themselves.
const BUSY_MS: u64 = 10;

/// A session with its connection. One thread at a time uses it. All times are uptimes.
pub(crate) struct Channel {
    pub(crate) line: Line,
    pub(crate) session: SourceSession,
    /// When bytes last arrived.
    pub(crate) heard_ms: u64,
    /// When the socket was last read.
    pub(crate) read_ms: u64,
    /// When the session was last asked for all that is due.
    pub(crate) sent_ms: u64,
}

/// The state of a lent channel after some work on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loan {
    Continues,
    /// Work remains that only the task may do.
    Ends,
}

/// A link to a replica of the leader.
///
/// # Invariants
///
/// While `is_lent` is set, the channel is in `slot`, and its line has nothing unsent. The holder of `slot` never waits
/// for the disk or the network.
pub(crate) struct VoterLink {
    pub(crate) downstream: Arc<Downstream>,
    /// The socket of the channel, for waiting until it is readable.
    pub(crate) socket: Arc<TcpStream>,
    slot: Mutex<Option<Box<Channel>>, order::LentLink>,
    /// Changes only under the lock of `slot`.
    is_lent: AtomicBool,
}

impl VoterLink {
    pub(crate) fn is_lent(&self) -> bool {
        self.is_lent.load(SeqCst)
    }

    /// Lets other threads use the channel. The caller must then send once more, because a thread that has just written
    /// the log may not have seen the loan.
    pub(crate) fn lend(&self, mut channel: Box<Channel>) {
        // Each ack would otherwise wake the runtime.
        channel.line.medium.pause_watching();
        let mut slot = self.slot.lock();
        *slot = Some(channel);
        self.is_lent.store(true, SeqCst);
        fence(SeqCst);
    }

    /// Ends the loan. Returns `None` if the task has the channel already.
    pub(crate) fn reclaim(&self) -> Option<Box<Channel>> {
        let mut slot = self.slot.lock();
        self.is_lent.store(false, SeqCst);
        slot.take()
    }

    /// Runs `work` on the channel if it is lent. An error closes the link.
    pub(crate) fn with_lent<E: ToString>(
        &self,
        work: impl FnOnce(&mut Channel) -> Result<Loan, E>,
    ) {
        let mut slot = self.slot.lock();
        if !self.is_lent() {
            return;
        }
        match work(slot.as_mut().expect("a lent channel is in its slot")) {
            Ok(Loan::Continues) => return,
            Ok(Loan::Ends) => {}
            Err(error) => self.downstream.close(&error.to_string()),
        }
        self.is_lent.store(false, SeqCst);
        self.downstream.wake.notify_one();
    }
}

/// All links to replicas of the leader, whether or not they are lent.
#[derive(Default)]
pub(crate) struct VoterLinks {
    all: Mutex<Vec<Arc<VoterLink>>>,
    /// Increases after each change of `all`.
    version: AtomicU64,
    /// Uptime at which an I/O thread last had records to send.
    written_ms: AtomicU64,
    /// Uptime at which the loans end, unless there are more records.
    busy_until_ms: AtomicU64,
    /// Number of batches that I/O threads have sent.
    pub(crate) direct_batches: AtomicU64,
}

impl VoterLinks {
    /// Adds a link, whose task has the channel.
    pub(crate) fn add(
        &self,
        downstream: &Arc<Downstream>,
        socket: &Arc<TcpStream>,
    ) -> Arc<VoterLink> {
        let link = Arc::new(VoterLink {
            downstream: Arc::clone(downstream),
            socket: Arc::clone(socket),
            slot: Mutex::new(None),
            is_lent: AtomicBool::new(false),
        });
        self.all.lock().push(Arc::clone(&link));
        self.version.fetch_add(1, Release);
        link
    }

    pub(crate) fn remove(&self, link: &Arc<VoterLink>) {
        self.all.lock().retain(|other| !Arc::ptr_eq(other, link));
        self.version.fetch_add(1, Release);
    }

    /// Updates a thread's copy of the list, which is of this version.
    pub(crate) fn refresh(&self, version: &mut u64, copy: &mut Vec<Arc<VoterLink>>) {
        let current = self.version.load(Acquire);
        if std::mem::replace(version, current) != current {
            let all = self.all.lock().clone();
            *copy = all;
        }
    }

    /// Notes that an I/O thread has records to send.
    pub(crate) fn note_write(&self, now_ms: u64) {
        let previous_ms = self.written_ms.load(Relaxed);
        if previous_ms < now_ms {
            self.written_ms.store(now_ms, Relaxed);
            if now_ms < previous_ms + BUSY_MS {
                self.busy_until_ms.store(now_ms + BUSY_MS, Relaxed);
            }
        }
    }

    /// Whether the I/O threads have records so often that links should be lent.
    pub(crate) fn is_busy(&self, now_ms: u64) -> bool {
        now_ms < self.busy_until_ms.load(Relaxed)
    }
}
