//! One round of sending or receiving on the source's side of a link, on any thread.

use super::error::SendError;
use super::hear::{MESSAGE_BYTES_MAX, hear};
use crate::state::downstream::Downstream;
use crate::state::shared::Shared;
use crate::state::voter_links::{Channel, Loan};
use crate::transport::line::Arrival;
use crate::transport::wire::WireError;
use std::time::{Duration, Instant};
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_link::Message;
use tandem_link::source::{Backlog, FeedError, SourceSession};
use tandem_store::Store;
use tokio::task::block_in_place;

/// Size of the output at which a round takes no further batches.
const ROUND_BYTES_MAX: usize = 1 << 20;
/// Size of the output at which a round reads no further files.
const READ_BYTES_MIN: usize = 16 << 10;
/// Time after which it does the same.
const READ_TIME_MAX: Duration = Duration::from_millis(5);

/// The user of a channel, which decides what a round may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum User {
    /// The task, while it owns the channel. It may read files, and handles all messages.
    Owner,
    /// The task, while the channel is lent.
    Timer,
    /// An I/O thread.
    Worker,
}

/// The result of [`send`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sent {
    /// Size of the batches in bytes, without other messages.
    pub(crate) batch_bytes: usize,
    /// Whether another round could send more.
    pub(crate) has_more: bool,
    /// Whether the socket has taken everything.
    pub(crate) is_flushed: bool,
    /// Time until a beacon or a commit point may be due, if the receiver follows a leader.
    pub(crate) wait_ms: Option<u64>,
}

/// The result of [`receive`].
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Received {
    /// Whether a window has opened, or a full resync can continue.
    pub(crate) may_send: bool,
    /// Whether input is left, in the socket or in the line.
    pub(crate) has_more: bool,
    /// Whether the receiver has ended the link. Only the owner handles that message.
    pub(crate) has_ended: bool,
}

/// Sends all that is due. After an error the link must end, because the session has moved past frames that were dropped.
pub(crate) fn send(
    shared: &Shared,
    downstream: &Downstream,
    channel: &mut Channel,
    user: User,
) -> Result<Sent, SendError> {
    let store = &shared.instance.store;
    let session = &mut channel.session;
    let mut time = now();
    channel.sent_ms = time.uptime_ms;
    let mut sent = channel.line.queue(|out| {
        let before = out.len();
        let mut backlog = Backlog::InMemory;
        while backlog == Backlog::InMemory && out.len() < before + ROUND_BYTES_MAX {
            backlog = session.step_in_memory(store, time, out)?;
        }
        if backlog == Backlog::OnDisk && user == User::Owner {
            block_in_place(|| read_files(session, store, out))?;
            time = now();
            if !session.is_ready(store) {
                backlog = Backlog::Empty;
            }
        }
        let batch_bytes = out.len() - before;
        let has_messages = downstream.outbox.take(session, ROUND_BYTES_MAX, out);
        downstream.reports.take(session, out);
        let wait_ms = session.pulse(time, out)?;
        if session.has_leader() {
            // No write that follows `DEBUG CUT-LINKS` may reach a voter.
            shared.check_not_cut()?;
        }
        check_open(downstream)?;
        if out.len() > before {
            shared
                .instance
                .level
                .check_receiver(store, downstream.version)?;
        }
        Ok::<_, SendError>(Sent {
            batch_bytes,
            has_more: has_messages || backlog != Backlog::Empty,
            is_flushed: false,
            wait_ms,
        })
    })?;
    sent.is_flushed = channel.line.flush()?;
    Ok(sent)
}

/// Takes steps until they have been worth leaving the runtime. It starts a thread whenever the last one has not run yet,
/// and each keeps memory. Steps are short if they skip the receiver's own records.
fn read_files(
    session: &mut SourceSession,
    store: &Store,
    out: &mut Vec<u8>,
) -> Result<(), FeedError> {
    let (begun, before) = (Instant::now(), out.len());
    while session.step(store, now(), out)?
        && out.len() < before + READ_BYTES_MIN
        && begun.elapsed() < READ_TIME_MAX
    {}
    Ok(())
}

/// Like [`send`], on a lent channel.
pub(crate) fn send_lent(
    shared: &Shared,
    downstream: &Downstream,
    channel: &mut Channel,
    user: User,
) -> Result<Loan, SendError> {
    let sent = send(shared, downstream, channel, user)?;
    if sent.is_flushed && !sent.has_more {
        Ok(Loan::Continues)
    } else {
        Ok(Loan::Ends)
    }
}

/// Reads the socket once, and handles the messages that have arrived.
pub(crate) fn receive(
    shared: &Shared,
    downstream: &Downstream,
    channel: &mut Channel,
    user: User,
) -> Result<Received, SendError> {
    check_open(downstream)?;
    let mut received = Received::default();
    // Messages that were left to the owner come before a possible end of the connection.
    hear_frames(shared, downstream, channel, user, &mut received)?;
    if received.has_ended {
        return Ok(received);
    }
    let arrival = channel.line.read()?;
    channel.read_ms = uptime_ms();
    if arrival != Arrival::Nothing {
        channel.heard_ms = channel.read_ms;
        received.has_more = arrival == Arrival::Part;
        hear_frames(shared, downstream, channel, user, &mut received)?;
    }
    Ok(received)
}

/// Like [`receive`], on a lent channel. Also sends the records that an ack has let into the window.
pub(crate) fn receive_lent(
    shared: &Shared,
    downstream: &Downstream,
    channel: &mut Channel,
    user: User,
) -> Result<Loan, SendError> {
    let received = receive(shared, downstream, channel, user)?;
    if received.has_more {
        Ok(Loan::Ends)
    } else if received.may_send {
        send_lent(shared, downstream, channel, user)
    } else {
        Ok(Loan::Continues)
    }
}

/// Handles the complete frames in the line. Messages other than acks and votes may take long, and are left to the owner.
fn hear_frames(
    shared: &Shared,
    downstream: &Downstream,
    channel: &mut Channel,
    user: User,
    received: &mut Received,
) -> Result<(), WireError> {
    let logs = &shared.instance.logs;
    while !received.has_ended
        && let Some(payload) = channel.line.frame(MESSAGE_BYTES_MAX)?
    {
        let payload_bytes = payload.len();
        let message = Message::decode(payload)?;
        let is_ack = matches!(message, Message::Ack(_));
        if user != User::Owner && !is_ack && !matches!(message, Message::Vote { .. }) {
            received.has_more = true;
            break;
        }
        let outcome = hear(shared, downstream, message, now())?;
        channel.line.consume(payload_bytes);
        received.may_send |= outcome.may_send;
        received.has_ended = outcome.has_ended;
        if outcome.has_committed && is_ack && user == User::Worker {
            logs.announce_committed_if_awaited();
        } else if outcome.has_committed {
            logs.announce_committed();
        }
    }
    Ok(())
}

fn check_open(downstream: &Downstream) -> Result<(), SendError> {
    match downstream.closing() {
        Some(reason) => Err(SendError::Closed(reason)),
        None => Ok(()),
    }
}
