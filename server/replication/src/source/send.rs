//! Sends the frames of a source's session to a receiver that follows no leader.

use crate::state::downstream::Downstream;
use crate::state::shared::{PING_PERIOD, Settings, Shared};
use crate::transport::wire::{WireError, write_bytes};
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_instance::earlier::links::check_packing;
use tandem_link::source::FeedError;
use tandem_link::{Refusal, SourceSession};
use tokio::io::AsyncWrite;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep, sleep_until};

/// Size above which the buffer for frames is released.
const KEPT_BYTES: usize = 8 << 20;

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
    /// The link was closed, for this reason.
    #[error("{0}")]
    Closed(String),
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
    loop {
        out.clear();
        downstream.outbox.take(session, usize::MAX, &mut out);
        downstream.reports.take(session, &mut out);
        let is_ready = session.is_ready(store);
        if is_ready {
            block_in_place(|| session.step(store, now(), &mut out))?;
        }
        // Fails if this instance has begun to lead.
        session.pulse(now(), &mut out)?;
        if !out.is_empty() {
            check_packing(store, downstream.version)?;
            write_bytes(socket, &out, settings.timeout).await?;
            out.shrink_to(KEPT_BYTES);
        }
        if !is_ready {
            // A separate borrow, so that the scan need not be `Sync`.
            let waiting = &mut *session;
            // With `gather_time`, any signal ends the wait, or else each write to another database would wake it.
            let (gather_time, mut is_signalled) = (settings.gather_time, false);
            let is_due = move || {
                std::mem::replace(&mut is_signalled, gather_time.is_some())
                    || waiting.is_ready(store)
            };
            tokio::select! {
                () = shared.instance.logs.readable.until(is_due) => {}
                () = downstream.wake.notified() => {}
                () = sleep_until(tick) => {}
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
