//! The task of a link to a replica of the leader. It owns the channel, or lends it to the I/O threads and does on a
//! timer what they leave undone, so that neither the lease nor a record depends on an I/O thread.

use super::send::SendError;
use super::voter_io::{User, receive, receive_lent, send, send_lent};
use crate::state::downstream::Downstream;
use crate::state::shared::{PING_PERIOD, Shared};
use crate::state::voter_links::{Channel, Loan, VoterLink};
use crate::transport::line::Line;
use crate::transport::wire::{WireError, within};
use std::io;
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_instance::socket::Socket;
use tandem_link::quorum::BEACON_PERIOD_MS;
use tandem_link::{Message, SourceSession};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;
use tokio::time::sleep;

/// Least time between two batches of records for a voter that the majority does not need. A batch costs both sides more
/// than dozens of its records. It is also the period of the timer while the channel is lent.
const SPARE_PERIOD_MS: u64 = 2;
/// Size of a batch after which even such a voter gets the next one at once, so that it can catch up.
const SPARE_BYTES_MAX: usize = 64 << 10;
/// Time after a client's `WAIT` in which each record is sent and each ack is read at once, because the next one may
/// need it.
const AWAITED_PERIOD_MS: u64 = 1_000;

/// The event that the owner of a channel needs before it can send more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Need {
    Nothing,
    /// Room in the socket.
    Room,
    /// The end of a spare voter's rest, in this many milliseconds.
    Rest(u64),
    /// New records, for at most this many milliseconds.
    Records(u64),
}

/// The reason why the task stops to serve the channel itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Served {
    CanLend,
    ReceiverLeft,
}

/// Drives one link. Dropping it closes the connection.
pub(crate) struct VoterTask<'s> {
    driver: Driver<'s>,
    /// `None` while the channel is lent.
    owned: Option<Box<Channel>>,
}

/// The state of the task besides the channel. All times are uptimes.
struct Driver<'s> {
    shared: &'s Shared,
    link: Arc<VoterLink>,
    timeout: Duration,
    /// When the next ping is due. A loan ends then, which also lets the timeouts be checked.
    tick_ms: u64,
    /// When the socket last took bytes, or had none to take.
    flushed_ms: u64,
    rests_until_ms: u64,
    /// Number of times that clients have waited for acks.
    waits: usize,
    awaited_until_ms: u64,
}

impl Drop for VoterTask<'_> {
    fn drop(&mut self) {
        let link = &self.driver.link;
        drop(link.reclaim());
        self.driver.shared.voter_links.remove(link);
        // The I/O threads keep the descriptor open until their next turn.
        drop(link.socket.shutdown(Shutdown::Both));
    }
}

impl<'s> VoterTask<'s> {
    /// Takes over a connection after its handshake. It fails if either direction does not move for `timeout`.
    pub(crate) fn new(
        shared: &'s Shared,
        downstream: &Arc<Downstream>,
        session: SourceSession,
        socket: Socket,
        timeout: Duration,
    ) -> io::Result<Self> {
        let line = Line::new(socket)?;
        let now_ms = uptime_ms();
        let driver = Driver {
            shared,
            link: shared.voter_links.add(downstream, &line),
            timeout,
            tick_ms: now_ms + PING_PERIOD.as_millis() as u64,
            flushed_ms: now_ms,
            rests_until_ms: 0,
            waits: 0,
            awaited_until_ms: 0,
        };
        let channel = Channel {
            line,
            session,
            heard_ms: now_ms,
            read_ms: now_ms,
            sent_ms: now_ms,
        };
        let owned = Some(Box::new(channel));
        Ok(Self { driver, owned })
    }

    /// Sends and receives until the link ends.
    pub(crate) async fn run(&mut self) -> Result<(), SendError> {
        loop {
            let channel = own(&mut self.owned, &self.driver.link);
            if self.driver.serve(channel).await? == Served::ReceiverLeft {
                return Ok(());
            }
            let channel = self.owned.take().expect("the task has served it");
            self.driver.link.lend(channel);
            // A thread with waiting replies has to add the socket to those that it watches.
            self.driver
                .shared
                .instance
                .logs
                .announce_committed_if_awaited();
            self.driver.supervise().await;
        }
    }

    /// Sends a last message, after the rest of the frames that were begun.
    pub(crate) async fn end(
        mut self,
        last: &Message<'_>,
        timeout: Duration,
    ) -> Result<(), WireError> {
        let line = &mut own(&mut self.owned, &self.driver.link).line;
        line.queue(|out| {
            last.encode(out);
            Ok::<_, WireError>(())
        })?;
        let socket = register(line.socket())?;
        while !line.flush()? {
            within(timeout, socket.writable()).await??.clear_ready();
        }
        Ok(())
    }
}

/// Returns the channel, and ends its loan if necessary.
fn own<'c>(owned: &'c mut Option<Box<Channel>>, link: &VoterLink) -> &'c mut Channel {
    owned.get_or_insert_with(|| link.reclaim().expect("the channel is owned or lent"))
}

/// Makes the runtime watch a socket, until the result is dropped.
#[expect(unsafe_code, reason = "Tokio's own sockets cannot share a descriptor")]
fn register(socket: &Arc<TcpStream>) -> Result<AsyncFd<Arc<TcpStream>>, WireError> {
    // SAFETY: the result owns a reference to the socket, whose descriptor therefore stays open and the same.
    let registered = unsafe { AsyncFd::register(Arc::clone(socket)) };
    registered.map_err(|error| WireError::Io(error.into()))
}

impl Driver<'_> {
    /// Serves the channel until it can be lent.
    async fn serve(&mut self, channel: &mut Channel) -> Result<Served, SendError> {
        // The socket is registered only here, because each ack would otherwise wake the runtime.
        let mut registered = None;
        let mut may_read = true;
        self.flushed_ms = uptime_ms();
        loop {
            let mut has_input = false;
            if may_read || self.is_overdue(channel.heard_ms) {
                let received = receive(self.shared, &self.link.downstream, channel, User::Owner)?;
                if received.has_ended {
                    return Ok(Served::ReceiverLeft);
                }
                if self.is_overdue(channel.heard_ms) {
                    return Err(WireError::Silent(self.timeout).into());
                }
                has_input = received.has_more;
            }
            let need = self.send_due(channel)?;
            if has_input || need == Need::Nothing {
                may_read = true;
                yield_now().await;
                continue;
            }
            consume_budget().await;
            if matches!(need, Need::Records(_)) && self.may_lend(uptime_ms()) {
                return Ok(Served::CanLend);
            }
            let socket = match registered.take() {
                Some(socket) => socket,
                None => register(&self.link.socket)?,
            };
            may_read = self.wait(&socket, &mut channel.session, need).await?;
            registered = Some(socket);
        }
    }

    /// Sends the next frames, unless earlier ones are unsent or the voter rests.
    fn send_due(&mut self, channel: &mut Channel) -> Result<Need, SendError> {
        let unsent_bytes = channel.line.unsent_bytes();
        if !channel.line.flush()? {
            if channel.line.unsent_bytes() < unsent_bytes {
                self.flushed_ms = uptime_ms();
            } else if self.is_overdue(self.flushed_ms) {
                return Err(WireError::Silent(self.timeout).into());
            }
            return Ok(Need::Room);
        }
        let now_ms = uptime_ms();
        let is_spare = !self.is_awaited(now_ms) && self.link.downstream.receiver.is_spare();
        if is_spare && now_ms < self.rests_until_ms {
            return Ok(Need::Rest(self.rests_until_ms - now_ms));
        }
        if now_ms >= self.tick_ms {
            self.tick_ms = now_ms + PING_PERIOD.as_millis() as u64;
            channel.line.queue(|out| {
                channel.session.tick(now(), out)?;
                self.shared.upgrade.tell(now_ms, out);
                Ok::<_, SendError>(())
            })?;
        }
        let sent = send(self.shared, &self.link.downstream, channel, User::Owner)?;
        self.flushed_ms = uptime_ms();
        if (1..SPARE_BYTES_MAX).contains(&sent.batch_bytes) {
            self.rests_until_ms = self.flushed_ms + SPARE_PERIOD_MS;
        }
        Ok(if !sent.is_flushed {
            Need::Room
        } else if sent.has_more {
            Need::Nothing
        } else {
            Need::Records(sent.wait_ms)
        })
    }

    /// Waits for what is needed, or for input. Returns whether there may be input.
    async fn wait(
        &self,
        socket: &AsyncFd<Arc<TcpStream>>,
        session: &mut SourceSession,
        need: Need,
    ) -> Result<bool, WireError> {
        let (interest, wait_ms) = match need {
            Need::Nothing => (Interest::READABLE, 0),
            Need::Room => (Interest::READABLE | Interest::WRITABLE, BEACON_PERIOD_MS),
            Need::Rest(ms) | Need::Records(ms) => (Interest::READABLE, ms),
        };
        let instance = &self.shared.instance;
        // The borrow is mutable, so that the scan need not be `Sync`.
        let is_ready = move || session.is_ready(&instance.store);
        let has_records = instance.logs.written.until(is_ready);
        tokio::select! {
            ready = socket.ready(interest) => {
                ready?.clear_ready();
                return Ok(true);
            }
            () = has_records, if matches!(need, Need::Records(_)) => {}
            () = self.link.downstream.wake.notified() => {}
            () = sleep(Duration::from_millis(wait_ms)) => {}
        }
        Ok(false)
    }

    /// Does the work that the I/O threads leave, until the loan ends: batches for a spare voter, records of other
    /// threads, beacons, and acks that no reply waits for.
    async fn supervise(&mut self) {
        let shared = self.shared;
        let link = Arc::clone(&self.link);
        let downstream = &*link.downstream;
        let mut is_woken = true;
        loop {
            let now_ms = uptime_ms();
            if now_ms >= self.tick_ms || !self.may_lend(now_ms) {
                return;
            }
            let is_due = |last_ms: u64| now_ms >= last_ms + SPARE_PERIOD_MS;
            link.with_lent(|channel| {
                if is_due(channel.read_ms)
                    && receive_lent(shared, downstream, channel, User::Timer)? == Loan::Ends
                {
                    return Ok(Loan::Ends);
                }
                if is_woken || is_due(channel.sent_ms) {
                    return send_lent(shared, downstream, channel, User::Timer);
                }
                Ok(Loan::Continues)
            });
            if !link.is_lent() {
                return;
            }
            is_woken = tokio::select! {
                () = downstream.wake.notified() => true,
                () = sleep(Duration::from_millis(SPARE_PERIOD_MS)) => false,
            };
        }
    }

    fn may_lend(&mut self, now_ms: u64) -> bool {
        self.shared.voter_links.is_busy(now_ms)
            && !self.is_awaited(now_ms)
            && self.link.downstream.receiver.has_voted()
    }

    /// Whether a client has lately waited for acks with `WAIT`.
    fn is_awaited(&mut self, now_ms: u64) -> bool {
        let waits = self.shared.instance.logs.acknowledged.waits();
        if std::mem::replace(&mut self.waits, waits) != waits {
            self.awaited_until_ms = now_ms + AWAITED_PERIOD_MS;
        }
        now_ms < self.awaited_until_ms
    }

    /// Whether the timeout has passed since this time.
    fn is_overdue(&self, since_ms: u64) -> bool {
        Duration::from_millis(uptime_ms().saturating_sub(since_ms)) >= self.timeout
    }
}
