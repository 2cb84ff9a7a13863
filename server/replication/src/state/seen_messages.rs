//! Detects published messages that have arrived before, and those that are missing.

use std::collections::{BTreeMap, BTreeSet};

/// Largest number of remembered publishers. An instance is a new publisher after each start.
const PUBLISHERS_MAX: usize = 4096;

/// Identifies a message: publisher and sequence number.
pub(crate) type Name = (u64, u64);

/// Those who get a message. Each audience has its own publisher id, so that it sees no gaps in the numbers.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Audience {
    /// The clients of all instances.
    Clients,
    /// The instances themselves.
    Instances,
    /// The clients of a replica, and of those that follow it.
    ClientsOfReplica,
}

/// Last sequence number of each publisher.
#[derive(Debug)]
pub(crate) struct SeenMessages {
    own: u64,
    last: BTreeMap<u64, u64>,
    for_clients: BTreeSet<u64>,
}

impl SeenMessages {
    /// Creates an empty table for an instance with this publisher id.
    pub(crate) fn new(own: u64) -> Self {
        Self {
            own,
            last: BTreeMap::new(),
            for_clients: BTreeSet::from([own]),
        }
    }

    /// Returns the identifier of the next local message.
    pub(crate) fn next(&mut self, audience: Audience) -> Name {
        let publisher = self.own ^ audience as u64;
        let last = self.last.entry(publisher).or_default();
        *last += 1;
        (publisher, *last)
    }

    /// Notes that a publisher's messages are for clients.
    pub(crate) fn note_audience(&mut self, publisher: u64) {
        self.for_clients.insert(publisher);
    }

    /// Iterates over the last message of each publisher whose messages are for clients.
    pub(crate) fn counts(&self) -> impl Iterator<Item = Name> {
        let all = self
            .last
            .iter()
            .map(|(publisher, last)| (*publisher, *last));
        all.filter(|(publisher, _)| self.for_clients.contains(publisher))
    }

    /// Records a message. Returns by how much its number exceeds the last one: 0 if it has arrived before, and more than
    /// 1 if others are missing.
    pub(crate) fn advance(&mut self, (publisher, number): Name) -> u64 {
        if self.last.len() >= PUBLISHERS_MAX && !self.last.contains_key(&publisher) {
            let own = self.own;
            self.last.retain(|one, _| *one >> 2 == own >> 2);
            self.for_clients.retain(|one| *one == own);
        }
        let last = self.last.entry(publisher).or_default();
        let step = number.saturating_sub(*last);
        *last += step;
        step
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicates_are_detected_and_the_publisher_table_is_bounded() {
        let mut seen_messages = SeenMessages::new(7);
        let own = seen_messages.next(Audience::Clients);
        seen_messages.next(Audience::Instances);
        seen_messages.next(Audience::ClientsOfReplica);
        assert_eq!(Vec::from_iter(seen_messages.counts()), [own]);
        assert_eq!(seen_messages.advance(own), 0, "it came back");
        let steps = [1, 3, 2, 3].map(|number| seen_messages.advance((1, number)));
        assert_eq!(steps, [1, 2, 0, 0]);
        for publisher in 10..3 * PUBLISHERS_MAX as u64 {
            assert_eq!(seen_messages.advance((publisher, 1)), 1);
        }
        assert!(seen_messages.last.len() <= PUBLISHERS_MAX);
        assert_eq!(seen_messages.advance(own), 0, "it came back late");
    }
}
