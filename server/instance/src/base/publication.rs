//! Channels, subscriptions and published messages.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use tandem_proto::reply::{Protocol, Reply};

/// Shard channel in which instances tell each other which keys were used. An empty message says that the sender keeps
/// its data despite a policy. Releases without eviction find no subscriber for these messages, and only forward them.
pub const USES_CHANNEL: &[u8] = b"\0tandem:uses";

/// Shard channel of an empty message that repeats the number of its publisher's last one. It shows an instance that it
/// has missed messages, even if no further one follows.
pub const COUNT_CHANNEL: &[u8] = b"\0tandem:count";

/// Beginnings of the channels whose messages each instance derives from its own data.
const LOCAL_PREFIXES: [&[u8]; 3] = [b"__key", b"__subkey", b"__redis__:"];

/// Kind of a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topic {
    Channel,
    /// Channels whose names match a pattern.
    Pattern,
    /// Shard channels, which Redis Cluster keeps within a shard.
    ShardChannel,
}

impl Topic {
    pub const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::ShardChannel];
}

/// Subscriptions of a client, by kind.
#[derive(Debug, Default)]
pub struct Subscriptions {
    names: [BTreeSet<Vec<u8>>; 3],
    bytes: usize,
}

/// Returns the memory of a subscription, whose name the table of all clients has too.
fn bytes_of(name: &[u8]) -> usize {
    2 * name.len() + 128
}

impl Subscriptions {
    /// Returns the names of one kind.
    pub fn of(&self, topic: Topic) -> &BTreeSet<Vec<u8>> {
        &self.names[topic as usize]
    }

    /// Returns the subscription count that a reply to `SUBSCRIBE` or `SSUBSCRIBE` reports.
    pub fn reported_count(&self, topic: Topic) -> usize {
        match topic {
            Topic::ShardChannel => self.of(topic).len(),
            _ => self.of(Topic::Channel).len() + self.of(Topic::Pattern).len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Whether any of them may get a message that a client publishes.
    pub fn includes_clients(&self) -> bool {
        let is_local = |name: &Vec<u8>| LOCAL_PREFIXES.iter().any(|it| name.starts_with(it));
        !self.names.iter().flatten().all(is_local)
    }

    /// Returns their memory.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a subscription. Returns false if it exists.
    pub fn add(&mut self, topic: Topic, name: &[u8]) -> bool {
        let is_new = self.names[topic as usize].insert(name.to_vec());
        self.bytes += usize::from(is_new) * bytes_of(name);
        is_new
    }

    /// Removes a subscription. Returns false if it does not exist.
    pub fn remove(&mut self, topic: Topic, name: &[u8]) -> bool {
        let has_existed = self.names[topic as usize].remove(name);
        self.bytes -= usize::from(has_existed) * bytes_of(name);
        has_existed
    }

    fn listens_to(&self, publication: &Publication) -> bool {
        self.of(publication.topic)
            .contains(publication.subscription_name())
    }
}

/// A message for the subscribers of one channel or pattern.
#[derive(Debug)]
pub struct Publication {
    topic: Topic,
    pattern: Vec<u8>,
    channel: Vec<u8>,
    payload: Arc<[u8]>,
    /// Encoded message in RESP2 and in RESP3.
    encoded: [OnceLock<Vec<u8>>; 2],
}

impl Publication {
    /// Creates a message. `pattern` is empty for subscribers of the channel itself.
    pub fn new(topic: Topic, pattern: &[u8], channel: &[u8], payload: &Arc<[u8]>) -> Self {
        Self {
            topic,
            pattern: pattern.to_vec(),
            channel: channel.to_vec(),
            payload: Arc::clone(payload),
            encoded: [const { OnceLock::new() }; 2],
        }
    }

    /// Returns the channel or pattern that the recipients subscribed to.
    fn subscription_name(&self) -> &[u8] {
        match self.topic {
            Topic::Pattern => &self.pattern,
            Topic::Channel | Topic::ShardChannel => &self.channel,
        }
    }

    /// Returns the size of the message with its overhead.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.pattern.len() + self.channel.len() + self.payload.len()
    }

    /// Returns the encoded message, which is empty if the client has unsubscribed.
    pub fn reply_for(&self, subscriptions: &Subscriptions, protocol: Protocol) -> &[u8] {
        if !subscriptions.listens_to(self) {
            return &[];
        }
        self.encoded[usize::from(protocol == Protocol::Resp3)].get_or_init(|| {
            let mut bytes = Vec::new();
            let mut reply = Reply::new(&mut bytes, protocol);
            let (kind, names): (&str, &[&[u8]]) = match self.topic {
                Topic::Channel => ("message", &[&self.channel]),
                Topic::Pattern => ("pmessage", &[&self.pattern, &self.channel]),
                Topic::ShardChannel => ("smessage", &[&self.channel]),
            };
            reply.push(names.len() + 2);
            reply.bulk(kind.as_bytes());
            for name in names {
                reply.bulk(name);
            }
            reply.bulk(&self.payload);
            bytes
        })
    }
}
