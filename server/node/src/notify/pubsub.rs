//! Subscriptions of all clients, and the delivery of messages.
//!
//! ```text
//! PUBLISH ─ table ─▶ one message per worker, with its subscribers ─▶ their replies
//! ```
//! The table is locked while a message is distributed, so that all subscribers receive messages in
//! the same order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tandem_instance::base::inbox::{Inbox, Message, Ticket};
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::base::publication::{Publication, Subscriptions, Topic};
use tandem_lock::Mutex;
use tandem_proto::glob;

/// Limit of messages that wait for a worker, in bytes. Beyond it, its subscribers are disconnected. Publishing
/// clients are throttled earlier, but messages from other instances cannot be.
const WAITING_BYTES_MAX: usize = 64 << 20;

static DROPPED: LogLimiter = LogLimiter::new();

/// Subscribers of a name, by worker.
#[derive(Debug, Default)]
struct Listeners(Vec<(Arc<Inbox>, Arc<Vec<Ticket>>)>);

impl Listeners {
    fn len(&self) -> usize {
        self.0.iter().map(|(_, tickets)| tickets.len()).sum()
    }

    fn add(&mut self, inbox: &Arc<Inbox>, ticket: Ticket) {
        match self.0.iter_mut().find(|(one, _)| Arc::ptr_eq(one, inbox)) {
            Some((_, tickets)) => Arc::make_mut(tickets).push(ticket),
            None => self.0.push((Arc::clone(inbox), Arc::new(vec![ticket]))),
        }
    }

    fn remove(&mut self, ticket: Ticket) {
        for (_, tickets) in &mut self.0 {
            if let Some(at) = tickets.iter().position(|one| *one == ticket) {
                Arc::make_mut(tickets).swap_remove(at);
            }
        }
        self.0.retain(|(_, tickets)| !tickets.is_empty());
    }

    fn send(&self, publication: Publication) -> usize {
        let publication = Arc::new(publication);
        for (inbox, tickets) in &self.0 {
            if inbox.publication_bytes() > WAITING_BYTES_MAX {
                if let Some(omitted) = DROPPED.admit() {
                    tracing::warn!(
                        omitted,
                        "disconnecting subscribers, because messages arrive faster than they are delivered"
                    );
                }
                inbox.note_overflow();
                continue;
            }
            inbox.send(Message::Publication(
                Arc::clone(&publication),
                Arc::clone(tickets),
            ));
        }
        self.len()
    }
}

/// Subscriptions of all clients.
#[derive(Debug, Default)]
pub struct PubSub {
    table: Mutex<[BTreeMap<Vec<u8>, Listeners>; 3]>,
    /// Number of names with subscribers. While it is 0, publishing takes no lock.
    names: AtomicUsize,
}

impl PubSub {
    /// Adds a subscription if it does not exist.
    pub fn subscribe(
        &self,
        subscriptions: &mut Subscriptions,
        topic: Topic,
        name: &[u8],
        inbox: &Arc<Inbox>,
        ticket: Ticket,
    ) {
        if !subscriptions.add(topic, name) {
            return;
        }
        let mut table = self.table.lock();
        let names = &mut table[topic as usize];
        names.entry(name.to_vec()).or_default().add(inbox, ticket);
        self.names
            .store(table.iter().map(BTreeMap::len).sum(), Ordering::Release);
    }

    pub fn unsubscribe(
        &self,
        subscriptions: &mut Subscriptions,
        topic: Topic,
        name: &[u8],
        ticket: Ticket,
    ) {
        if !subscriptions.remove(topic, name) {
            return;
        }
        let mut table = self.table.lock();
        let names = &mut table[topic as usize];
        if let Some(listeners) = names.get_mut(name) {
            listeners.remove(ticket);
            if listeners.0.is_empty() {
                names.remove(name);
            }
        }
        self.names
            .store(table.iter().map(BTreeMap::len).sum(), Ordering::Release);
    }

    /// Sends a message to all subscribers and returns their number.
    pub fn publish(&self, topic: Topic, channel: &[u8], payload: &[u8]) -> usize {
        if self.names.load(Ordering::Acquire) == 0 {
            return 0;
        }
        let payload: Arc<[u8]> = payload.into();
        let publication =
            |topic, pattern: &[u8]| Publication::new(topic, pattern, channel, &payload);
        let table = self.table.lock();
        let listeners = table[topic as usize].get(channel);
        let mut count = listeners.map_or(0, |listeners| listeners.send(publication(topic, &[])));
        if topic == Topic::Channel {
            let patterns = table[Topic::Pattern as usize].iter();
            for (pattern, listeners) in patterns.filter(|(one, _)| glob::matches(one, channel)) {
                count += listeners.send(publication(Topic::Pattern, pattern));
            }
        }
        count
    }

    /// Disconnects the subscribers, because they may have missed a message of another instance.
    pub fn report_loss(&self) {
        let table = self.table.lock();
        let listeners = table.iter().flat_map(BTreeMap::values);
        let inboxes = listeners
            .flat_map(|it| &it.0)
            .map(|(it, _)| (it.worker, it));
        let inboxes: BTreeMap<_, _> = inboxes.collect();
        if !inboxes.is_empty()
            && let Some(omitted) = DROPPED.admit()
        {
            tracing::warn!(
                omitted,
                "disconnecting subscribers, because messages of another instance were lost"
            );
        }
        for inbox in inboxes.values() {
            inbox.send(Message::Missed);
        }
    }

    /// Returns the number of clients that a message to a channel would reach.
    pub fn reached(&self, topic: Topic, channel: &[u8]) -> usize {
        let mut count = self.listener_count(topic, channel);
        if topic == Topic::Channel && self.names.load(Ordering::Acquire) > 0 {
            let table = self.table.lock();
            let patterns = table[Topic::Pattern as usize].iter();
            let matching = patterns.filter(|(one, _)| glob::matches(one, channel));
            count += matching
                .map(|(_, listeners)| listeners.len())
                .sum::<usize>();
        }
        count
    }

    /// Returns the names with subscribers that match a pattern.
    pub fn names(&self, topic: Topic, pattern: Option<&[u8]>) -> Vec<Vec<u8>> {
        let table = self.table.lock();
        let names = table[topic as usize].keys();
        names
            .filter(|name| pattern.is_none_or(|pattern| glob::matches(pattern, name)))
            .cloned()
            .collect()
    }

    /// Returns the number of names with subscribers.
    pub fn name_count(&self, topic: Topic) -> usize {
        self.table.lock()[topic as usize].len()
    }

    /// Returns the number of subscribers of a name.
    pub fn listener_count(&self, topic: Topic, name: &[u8]) -> usize {
        self.table.lock()[topic as usize]
            .get(name)
            .map_or(0, Listeners::len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undelivered_messages_are_bounded() {
        let (_poll, inbox) =
            tandem_instance::base::inbox::poll_with_inbox(0).expect("an event loop");
        let (pubsub, mut subscriptions) = (PubSub::default(), Subscriptions::default());
        let ticket = Ticket {
            index: 0,
            client: 1,
        };
        pubsub.subscribe(&mut subscriptions, Topic::Channel, b"c", &inbox, ticket);
        let payload = vec![0; 8 << 20];
        for _ in 0..20 {
            pubsub.publish(Topic::Channel, b"c", &payload);
        }
        let waiting = inbox.publication_bytes();
        assert!(waiting < WAITING_BYTES_MAX + 2 * payload.len(), "{waiting}");
        let is_told = |it: &&Message| matches!(it, Message::Overflowed);
        assert_eq!(inbox.take().iter().filter(is_told).count(), 1);
        pubsub.publish(Topic::Channel, b"c", b"x");
        assert!(inbox.publication_bytes() > 0, "it goes on");
    }
}
