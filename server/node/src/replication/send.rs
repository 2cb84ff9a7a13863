//! Sends the frames of a source's session to its receiver.

use super::downstream::Downstream;
use super::shared::{PING_PERIOD, Settings, Shared};
use super::wire::{WireError, write_bytes};
use crate::base::machine::{now, uptime_ms};
use crate::earlier::links::check_packing;
use std::time::Duration;
use tandem_link::source::FeedError;
use tandem_link::{Refusal, SourceSession};
use tandem_store::Store;
use tokio::io::AsyncWrite;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep, sleep_until};

/// Size above which the buffer for frames is released.
const KEPT_BYTES: usize = 8 << 20;

/// Length of the newest log that is read without expecting to block.
const CACHED_BYTES: u64 = 256 << 10;

/// Least time between two batches of records for a voter that the majority does not need. A batch costs both sides more
/// than dozens of its records.
const SPARE_PERIOD: Duration = Duration::from_millis(2);
/// Size of a batch after which even such a voter gets the next one at once, so that it can catch up.
const SPARE_BYTES_MAX: usize = 64 << 10;
/// Time after a client's `WAIT` in which no voter counts as spare, because the next one may need it.
const AWAITED_PERIOD: Duration = Duration::from_secs(1);

/// Reason why a link ends on the source's side.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    /// The connection has failed.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The log cannot be read, or the receiver needs log that was purged.
    #[error(transparent)]
    Feed(#[from] FeedError),
    /// The release of the receiver cannot read the data any more.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

fn is_near_the_end(session: &SourceSession, store: &Store) -> bool {
    let mut opened = store.opened();
    opened.all(|it| session.has_sent(it.number, it.log.written().saturating_sub(CACHED_BYTES)))
}

/// Sends until the connection fails or log that the receiver needs was purged.
pub(crate) async fn send_frames(
    shared: &Shared,
    settings: &Settings,
    downstream: &Downstream,
    session: &mut SourceSession,
    socket: &mut (impl AsyncWrite + Unpin),
) -> Result<(), SendError> {
    let store = &shared.instance.store;
    let mut out = Vec::new();
    let mut tick = Instant::now() + PING_PERIOD;
    // How often clients have waited for acks, and until when that counts.
    let mut waits = (0, Instant::now());
    loop {
        out.clear();
        downstream.outbox.take(session, &mut out);
        let is_ready = session.is_ready(store);
        if is_ready && downstream.receiver.has_voted() && is_near_the_end(session, store) {
            // Clients wait for these records, which are in the page cache. Handing the runtime's worker over to
            // another thread would take longer than reading them.
            session.step(store, now(), &mut out)?;
        } else if is_ready {
            block_in_place(|| session.step(store, now(), &mut out))?;
        }
        let pulse_ms = session.pulse(now(), &mut out)?;
        if pulse_ms.is_some() {
            // No write that follows `DEBUG CUT-LINKS` may reach a voter.
            shared.check_not_cut()?;
        }
        if !out.is_empty() {
            check_packing(store, downstream.version)?;
            write_bytes(socket, &out, settings.timeout).await?;
            out.shrink_to(KEPT_BYTES);
        }
        let logs = &shared.instance.logs;
        if is_ready {
            if logs.acknowledged.waits() != waits.0 {
                waits = (logs.acknowledged.waits(), Instant::now() + AWAITED_PERIOD);
            }
            if out.len() < SPARE_BYTES_MAX
                && downstream.receiver.is_spare()
                && Instant::now() >= waits.1
            {
                sleep(SPARE_PERIOD).await;
            }
        } else {
            let (signal, until) = match pulse_ms {
                Some(ms) => (
                    &logs.written,
                    tick.min(Instant::now() + Duration::from_millis(ms)),
                ),
                None => (&logs.readable, tick),
            };
            // A separate borrow, so that the scan need not be `Sync`.
            let waiting = &mut *session;
            // With `gather_time`, any signal ends the wait, or else each write to another database would wake it.
            let (gather_time, mut is_signalled) = (settings.gather_time, false);
            let is_due = move || {
                std::mem::replace(&mut is_signalled, gather_time.is_some())
                    || waiting.is_ready(store)
            };
            tokio::select! {
                () = signal.until(is_due) => {}
                () = downstream.wake.notified() => {}
                () = sleep_until(until) => {}
            }
            if let Some(time) = gather_time {
                sleep(time).await;
            }
        }
        if Instant::now() >= tick {
            tick = Instant::now() + PING_PERIOD;
            out.clear();
            session.tick(now(), &mut out)?;
            shared.upgrade.tell(uptime_ms(), &mut out);
            write_bytes(socket, &out, settings.timeout).await?;
        }
    }
}
