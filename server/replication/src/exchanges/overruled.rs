//! Copies the journal of conflicts over links, because only one instance sees some conflicts.
//!
//! ```text
//! receiver ─ Pong(CONFLICTS_WANTED) ─▶ source       tunnels ignore it
//! receiver ◀─ Conflicts ────────────── source       the first one is empty; then the whole journal, then new entries
//! replica  ─ Conflicts ──────────────▶ source       likewise; a peer has a link of its own for this direction
//! ```

use crate::handshake::messages::Agreed;
use crate::state::downstream::Downstream;
use crate::state::outbox::Waiting;
use crate::state::shared::Shared;
use std::convert::Infallible;
use std::time::Duration;
use tandem_instance::base::machine::wall_ms;
use tandem_link::Message;
use tandem_link::message::CONFLICTS_WANTED;
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;
use tandem_store::Lsn;
use tokio::sync::{Notify, mpsc};
use tokio::time::sleep;

/// Pause after a batch of entries, which leaves the bandwidth to the records.
const PAUSE: Duration = Duration::from_millis(500);

/// The part that a receiver takes in the exchange.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exchange {
    Nothing,
    Receive,
    Both,
}

impl Exchange {
    pub(crate) fn of(agreed: &Agreed) -> Self {
        match agreed.hello.kind {
            LinkKind::Peer => Self::Receive,
            // While the adoption waits, the journal may belong to another data set.
            LinkKind::Replica if !agreed.adoption.waits() => Self::Both,
            LinkKind::Replica | LinkKind::Handover => Self::Nothing,
        }
    }
}

/// Runs the source's side until the link ends and drops it.
pub(crate) async fn serve(shared: &Shared, downstream: &Downstream) -> Infallible {
    downstream.conflicts_wanted.notified().await;
    let send = |frame: Vec<u8>| {
        let is_queued = downstream.outbox.add(Waiting {
            database: StoredDatabase(0),
            lsn: Lsn::ZERO,
            frame: frame.into(),
        });
        downstream.wake.notify_one();
        is_queued
    };
    while !send(frame_of(&Message::Conflicts { packed: &[] })) {
        sleep(PAUSE).await;
    }
    send_entries(shared, send).await
}

/// Runs the receiver's side until the link ends and drops it. `offered` signals that the source knows the message.
pub(crate) async fn request(
    shared: &Shared,
    exchange: Exchange,
    offered: &Notify,
    outgoing: &mpsc::UnboundedSender<Vec<u8>>,
) -> Infallible {
    if exchange != Exchange::Nothing {
        // The records that the receiver has missed go first.
        sleep(PAUSE).await;
        let wanted = Message::Pong {
            clock_ms: wall_ms(),
            asked_ms: CONFLICTS_WANTED,
        };
        drop(outgoing.send(frame_of(&wanted)));
    }
    if exchange != Exchange::Both {
        std::future::pending::<()>().await;
    }
    offered.notified().await;
    send_entries(shared, |frame| outgoing.send(frame).is_ok()).await
}

/// Adds received entries to the journal. Invalid ones do not end the link, because the data does not depend on them.
pub(crate) fn import(shared: &Shared, packed: &[u8]) {
    if let Err(error) = shared.instance.store.conflicts().import(packed)
        && let Some(omitted) = shared.refusals.admit()
    {
        let error = &error as &dyn std::error::Error;
        tracing::warn!(
            error,
            omitted,
            "failed to read the conflicts of a linked instance"
        );
    }
}

/// Sends each entry once. `send` returns false if it has no room for a frame.
async fn send_entries(shared: &Shared, send: impl Fn(Vec<u8>) -> bool) -> Infallible {
    let mut cursor = 0;
    loop {
        // Created before the export, so that it misses no later entry.
        let added = shared.conflict_added.notified();
        let mut next = cursor;
        let packed = shared.instance.store.conflicts().export(&mut next);
        if packed.is_empty() {
            added.await;
            continue;
        }
        if send(frame_of(&Message::Conflicts { packed: &packed })) {
            cursor = next;
        }
        sleep(PAUSE).await;
    }
}

fn frame_of(message: &Message<'_>) -> Vec<u8> {
    let mut frame = Vec::new();
    message.encode(&mut frame);
    frame
}
