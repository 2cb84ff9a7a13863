//! Forwards published messages to replicas and peers, whose clients may have subscribed.
//!
//! Each message is sent after the records that were written before it. The publisher numbers its messages, and an
//! instance drops those that arrive again, because links can form a ring while they are changed.
//!
//! Messages are not in the log, so a receiver misses those that are published while its link is down. It sees that by
//! their numbers, and disconnects its subscribers.

use crate::state::downstream::Downstream;
use crate::state::outbox::Waiting;
use crate::state::seen_messages::Name;
use crate::state::shared::Shared;
use std::sync::Arc;
use tandem_instance::base::publication::{COUNT_CHANNEL, Topic};
use tandem_link::Message;
use tandem_link::message::FRAME_BYTES_MAX;
use tandem_proto::status::LinkKind;
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::{Lsn, SYSTEM};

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
    let frame = encode(name, database, (topic, channel), payload);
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

/// Tells a receiver that may have missed messages how many there were. That follows all records so far, because a
/// subscriber that reconnects will look for what the messages have announced.
pub(crate) fn send_counts(shared: &Shared, downstream: &Downstream) {
    if !downstream.outbox.take_gap() {
        return;
    }
    let seen_messages = shared.seen_messages.lock();
    let count = |name| encode(name, SYSTEM, (Topic::ShardChannel, COUNT_CHANNEL), &[]);
    let counts: Vec<_> = seen_messages.counts().map(count).collect();
    if counts.is_empty() {
        return;
    }
    let ends = shared.instance.store.opened();
    let ends = ends.map(|it| (it.number, it.commit().head(), Arc::default()));
    for (database, lsn, frame) in ends.chain([(SYSTEM, Lsn::ZERO, counts.concat().into())]) {
        downstream.outbox.add(Waiting {
            database,
            lsn,
            frame,
        });
    }
}

fn encode(
    (publisher, number): Name,
    database: StoredDatabase,
    (topic, channel): (Topic, &[u8]),
    payload: &[u8],
) -> Arc<[u8]> {
    let mut frame = Vec::new();
    Message::Publication {
        database,
        publisher,
        number,
        is_sharded: topic == Topic::ShardChannel,
        channel,
        payload,
    }
    .encode(&mut frame);
    frame.into()
}
