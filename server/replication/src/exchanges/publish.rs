//! Forwards published messages to replicas and peers, whose clients may have subscribed.
//!
//! Messages are not in the log, so a receiver misses those that are published while its link is
//! down. Each is sent after the records that were written before it. The publisher numbers its
//! messages, and an instance drops those that arrive again, because links can form a ring while
//! they are changed.

use crate::state::downstream::Downstream;
use crate::state::outbox::Waiting;
use crate::state::seen_messages::Name;
use crate::state::shared::Shared;
use std::sync::Arc;
use tandem_instance::base::publication::Topic;
use tandem_link::Message;
use tandem_link::message::FRAME_BYTES_MAX;
use tandem_proto::status::LinkKind;
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::Lsn;

/// Largest size of a frame besides channel and payload.
const HEAD_BYTES_MAX: usize = 64;

/// Forwards a message to all receivers except those of the group that it came from. The caller
/// holds the lock of [`Shared::seen_messages`], so that messages are sent in the order of their numbers.
pub(crate) fn forward(
    shared: &Shared,
    name: Name,
    database: StoredDatabase,
    topic: Topic,
    channel: &[u8],
    payload: &[u8],
    from: Option<ServerId>,
) {
    let receivers = shared.receivers.lock();
    let goes_to = |downstream: &&Arc<Downstream>| {
        let receiver = &downstream.receiver;
        let is_back = receiver.kind == LinkKind::Peer && Some(receiver.server_id) == from;
        downstream.outbox.is_open && !is_back
    };
    let mut receivers = receivers.iter().filter(goes_to).peekable();
    if receivers.peek().is_none()
        || channel.len() + payload.len() + HEAD_BYTES_MAX > FRAME_BYTES_MAX
    {
        return;
    }
    let mut frame = Vec::new();
    Message::Publication {
        database,
        publisher: name.0,
        number: name.1,
        is_sharded: topic == Topic::ShardChannel,
        channel,
        payload,
    }
    .encode(&mut frame);
    let frame: Arc<[u8]> = frame.into();
    let written = shared.instance.store.get(database);
    let lsn = written.map_or(Lsn::ZERO, |database| database.commit().head());
    for downstream in receivers {
        let message = Waiting {
            database,
            lsn,
            frame: Arc::clone(&frame),
        };
        if downstream.outbox.add(message) {
            downstream.wake.notify_one();
        } else if let Some(omitted) = shared.refusals.admit() {
            let instance = downstream.receiver.instance_id.as_str();
            tracing::warn!(
                instance,
                omitted,
                "published messages dropped: the link to this instance is too slow"
            );
        }
    }
}
