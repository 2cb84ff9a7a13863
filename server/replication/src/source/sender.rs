//! The task that sends records to a receiver, and handles its messages.
//!
//! The link to a replica of the leader can be lent to the I/O threads. The task then does on a timer what they leave
//! undone, so that neither the lease nor a record depends on an I/O thread. Other links are not lent: no reply waits for
//! their acks, so sending would only take the I/O threads' time from clients.

use super::error::SendError;
use super::round::{User, receive, receive_lent, send, send_lent};
use crate::exchanges::{level, publish};
use crate::state::downstream::Downstream;
use crate::state::shared::{PING_PERIOD, Settings, Shared};
use crate::state::voter_links::{Channel, Loan, VoterLink};
use crate::transport::line::Line;
use crate::transport::medium::Medium;
use crate::transport::wire::{WireError, within};
use std::future::poll_fn;
use std::net::Shutdown;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_link::freshness::Scope;
use tandem_link::quorum::BEACON_PERIOD_MS;
use tandem_link::{Message, SourceSession};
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
    /// The end of a rest, in which records gather. It is in this many milliseconds.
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
pub(crate) struct Sender<'s> {
    driver: Driver<'s>,
    /// `None` while the channel is lent.
    owned: Option<Box<Channel>>,
}

/// The state of the task besides the channel. All times are uptimes.
struct Driver<'s> {
    shared: &'s Shared,
    downstream: Arc<Downstream>,
    /// Present if the channel can be lent.
    link: Option<Arc<VoterLink>>,
    timeout: Duration,
    /// See [`Settings::gather_time`].
    gather_time: Option<Duration>,
    /// Size of the output when the socket last had no room.
    unsent_bytes: usize,
    /// When the next ping is due. A loan ends then, which also lets the timeouts be checked.
    tick_ms: u64,
    /// When the socket last took bytes, or had none to take.
    flushed_ms: u64,
    rests_until_ms: u64,
    /// Number of times that clients have waited for acks.
    waits: usize,
    awaited_until_ms: u64,
}

impl Drop for Sender<'_> {
    fn drop(&mut self) {
        let Some(link) = &self.driver.link else {
            return;
        };
        drop(link.reclaim());
        self.driver.shared.voter_links.remove(link);
        // The I/O threads keep the descriptor open until their next turn.
        drop(link.socket.shutdown(Shutdown::Both));
    }
}

impl<'s> Sender<'s> {
    /// Takes over a link after its handshake. It fails if either direction does not move for the timeout.
    pub(crate) fn new(
        shared: &'s Shared,
        settings: &Settings,
        downstream: &Arc<Downstream>,
        session: SourceSession,
        medium: Medium,
    ) -> Self {
        let now_ms = uptime_ms();
        let to_lend = medium.socket().filter(|_| session.has_leader());
        let driver = Driver {
            shared,
            downstream: Arc::clone(downstream),
            link: to_lend.map(|socket| shared.voter_links.add(downstream, socket)),
            timeout: settings.timeout,
            gather_time: settings.gather_time,
            unsent_bytes: 0,
            tick_ms: now_ms + PING_PERIOD.as_millis() as u64,
            flushed_ms: now_ms,
            rests_until_ms: 0,
            waits: 0,
            awaited_until_ms: 0,
        };
        let channel = Channel {
            line: Line::new(medium),
            session,
            heard_ms: now_ms,
            read_ms: now_ms,
            sent_ms: now_ms,
        };
        let owned = Some(Box::new(channel));
        Self { driver, owned }
    }

    /// Sends and receives until the link ends.
    pub(crate) async fn run(&mut self) -> Result<(), SendError> {
        loop {
            let channel = own(&mut self.owned, self.driver.link.as_deref());
            if self.driver.serve(channel).await? == Served::ReceiverLeft {
                return Ok(());
            }
            let channel = self.owned.take().expect("the task has served it");
            let link = self.driver.link.clone().expect("it can be lent");
            link.lend(channel);
            // A thread with waiting replies has to add the socket to those that it watches.
            self.driver
                .shared
                .instance
                .logs
                .announce_committed_if_awaited();
            self.driver.supervise(&link).await;
        }
    }

    /// Sends a last message, after the rest of the frames that were begun.
    pub(crate) async fn end(
        mut self,
        last: &Message<'_>,
        timeout: Duration,
    ) -> Result<(), WireError> {
        let line = &mut own(&mut self.owned, self.driver.link.as_deref()).line;
        line.queue(|out| {
            last.encode(out);
            Ok::<_, WireError>(())
        })?;
        while !line.flush()? {
            within(timeout, poll_fn(|context| line.poll_room(context))).await??;
        }
        Ok(())
    }
}

/// Returns the channel, and ends its loan if necessary.
fn own<'c>(owned: &'c mut Option<Box<Channel>>, link: Option<&VoterLink>) -> &'c mut Channel {
    owned.get_or_insert_with(|| {
        link.and_then(VoterLink::reclaim)
            .expect("the channel is owned or lent")
    })
}

impl Driver<'_> {
    /// Serves the channel until it can be lent.
    async fn serve(&mut self, channel: &mut Channel) -> Result<Served, SendError> {
        let mut may_read = true;
        self.flushed_ms = uptime_ms();
        loop {
            let mut has_input = false;
            if may_read || self.is_overdue(channel.heard_ms) {
                let received = receive(self.shared, &self.downstream, channel, User::Owner)?;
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
            may_read = self.wait(channel, need).await?;
        }
    }

    /// Sends the next frames, unless earlier ones are unsent or the voter rests.
    fn send_due(&mut self, channel: &mut Channel) -> Result<Need, SendError> {
        if !channel.line.flush()? {
            let unsent_bytes = channel.line.unsent_bytes();
            if unsent_bytes < std::mem::replace(&mut self.unsent_bytes, unsent_bytes) {
                self.flushed_ms = uptime_ms();
            } else if self.is_overdue(self.flushed_ms) {
                return Err(WireError::Silent(self.timeout).into());
            }
            return Ok(Need::Room);
        }
        let now_ms = uptime_ms();
        let is_spare = !self.is_awaited(now_ms) && self.downstream.receiver.is_spare();
        if (is_spare || self.gather_time.is_some()) && now_ms < self.rests_until_ms {
            return Ok(Need::Rest(self.rests_until_ms - now_ms));
        }
        if now_ms >= self.tick_ms {
            self.tick_ms = now_ms + PING_PERIOD.as_millis() as u64;
            channel.line.queue(|out| {
                channel.session.tick(now(), out)?;
                // The gateways and the shards at the ends of a tunnel ask each other.
                if matches!(self.downstream.scope, Scope::All) {
                    let receiver = &self.downstream.receiver;
                    let name = || format!("{}:{}", receiver.host, receiver.port);
                    level::tell(self.shared, name, self.downstream.version, out);
                }
                Ok::<_, SendError>(())
            })?;
            if matches!(self.downstream.scope, Scope::All) {
                publish::send_counts(self.shared, &self.downstream);
            }
        }
        let sent = send(self.shared, &self.downstream, channel, User::Owner)?;
        self.flushed_ms = uptime_ms();
        self.unsent_bytes = channel.line.unsent_bytes();
        if (1..SPARE_BYTES_MAX).contains(&sent.batch_bytes) {
            self.rests_until_ms = self.flushed_ms + SPARE_PERIOD_MS;
        }
        Ok(if !sent.is_flushed {
            Need::Room
        } else if sent.has_more {
            Need::Nothing
        } else {
            let until_tick_ms = self.tick_ms.saturating_sub(self.flushed_ms);
            Need::Records(sent.wait_ms.unwrap_or(until_tick_ms))
        })
    }

    /// Waits for what is needed, or for input. Returns whether there may be input.
    async fn wait(&mut self, channel: &mut Channel, need: Need) -> Result<bool, WireError> {
        let Channel { line, session, .. } = channel;
        let wait_ms = match need {
            Need::Nothing => 0,
            Need::Room => BEACON_PERIOD_MS,
            Need::Rest(ms) | Need::Records(ms) => ms,
        };
        let is_movable = poll_fn(|context| match line.poll_input(context) {
            Poll::Pending if need == Need::Room => line.poll_room(context),
            input => input,
        });
        let wants_records = matches!(need, Need::Records(_));
        let has_input = tokio::select! {
            ready = is_movable => ready.map(|()| true)?,
            () = self.until_records(session), if wants_records => false,
            () = self.downstream.wake.notified() => false,
            () = sleep(Duration::from_millis(wait_ms)) => false,
        };
        if wants_records && let Some(time) = self.gather_time {
            self.rests_until_ms = uptime_ms() + time.as_millis() as u64;
        }
        Ok(has_input)
    }

    /// Waits until the session may have records to send. The borrow is mutable, so that its scan need not be `Sync`.
    async fn until_records(&self, session: &mut SourceSession) {
        let instance = &self.shared.instance;
        // Only a replica of the leader gets records before they are committed.
        let progress = if session.has_leader() {
            &instance.logs.written
        } else {
            &instance.logs.readable
        };
        // With `gather_time`, any signal ends the wait, or else each write to another database would wake it.
        let gathers = self.gather_time.is_some();
        let mut is_signalled = false;
        let is_due = move || {
            std::mem::replace(&mut is_signalled, gathers) || session.is_ready(&instance.store)
        };
        progress.until(is_due).await;
    }

    /// Does the work that the I/O threads leave, until the loan ends: batches for a spare voter, records of other
    /// threads, beacons, and acks that no reply waits for.
    async fn supervise(&mut self, link: &VoterLink) {
        let shared = self.shared;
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
        self.link.is_some()
            && self.shared.voter_links.is_busy(now_ms)
            && !self.is_awaited(now_ms)
            && self.downstream.receiver.has_voted()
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
