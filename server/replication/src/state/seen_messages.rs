//! Detects published messages that have arrived before.

use std::collections::BTreeMap;

/// Largest number of remembered publishers. An instance is a new publisher after each start.
const PUBLISHERS_MAX: usize = 4096;

/// Identifies a message: publisher and sequence number.
pub(crate) type Name = (u64, u64);

/// Last sequence number of each publisher.
#[derive(Debug)]
pub(crate) struct SeenMessages {
    own: u64,
    last: BTreeMap<u64, u64>,
}

impl SeenMessages {
    /// Creates an empty table for an instance with this publisher id.
    pub(crate) fn new(own: u64) -> Self {
        Self {
            own,
            last: BTreeMap::new(),
        }
    }

    /// Returns the identifier of the next local message.
    pub(crate) fn next(&mut self) -> Name {
        let last = self.last.entry(self.own).or_default();
        *last += 1;
        (self.own, *last)
    }

    /// Records a message. Returns false if it has arrived before.
    pub(crate) fn is_new(&mut self, (publisher, number): Name) -> bool {
        if self.last.len() >= PUBLISHERS_MAX && !self.last.contains_key(&publisher) {
            let own = self.own;
            self.last.retain(|one, _| *one == own);
        }
        let last = self.last.entry(publisher).or_default();
        let is_new = number > *last;
        *last = number.max(*last);
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicates_are_detected_and_the_publisher_table_is_bounded() {
        let mut seen_messages = SeenMessages::new(7);
        let own = seen_messages.next();
        assert!(!seen_messages.is_new(own), "it came back");
        assert!(seen_messages.is_new((1, 1)) && seen_messages.is_new((1, 3)));
        assert!(!seen_messages.is_new((1, 2)) && !seen_messages.is_new((1, 3)));
        for publisher in 10..3 * PUBLISHERS_MAX as u64 {
            assert!(seen_messages.is_new((publisher, 1)));
        }
        assert!(seen_messages.last.len() <= PUBLISHERS_MAX);
        assert!(!seen_messages.is_new(own), "it came back late");
    }
}
