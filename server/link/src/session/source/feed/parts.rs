//! Sends the parts of a joint write together. A feed that has read one waits until the others have reached theirs.
//!
//! ```text
//! db0  ──r──r──[7]──r──[9]──▶        7 is sent once db1 has reached it, and 9 after that
//! db1  ──r──r──r──r──[7]──[9]──▶
//! ```
//!
//! A feed may never read its part, because the receiver has it or gets the database by a full resync. It has then passed
//! the place if it waits at a later joint write, or has read all that its log had when the wait began. The joint write
//! with the lowest number therefore waits only for feeds that advance.

use super::{Feed, Part, Stage};
use crate::message::Message;
use crate::session::source::receiver::Receiver;
use std::collections::BTreeMap;
use tandem_proto::StoredDatabase;
use tandem_store::Lsn;
use tandem_store::log::Joint;

type Feeds = BTreeMap<StoredDatabase, Feed>;

impl Part {
    fn is_ready(&self, feeds: &Feeds) -> bool {
        let Joint { number, databases } = &self.joint;
        let end = |it| {
            feeds
                .get(it)
                .map_or(Lsn::ZERO, |it: &Feed| it.database.last_record())
        };
        let ends = self
            .ends
            .get_or_init(|| databases.iter().map(end).collect());
        databases.iter().zip(ends).all(|(database, end)| {
            let feed = feeds.get(database);
            let feed = feed.filter(|it| matches!(it.stage, Stage::Stream) && it.lsn() < *end);
            feed.is_none_or(|it| it.waits_at().is_some_and(|at| at >= *number))
        })
    }
}

impl Feed {
    /// Makes the feed wait for the other parts of a joint write.
    pub(in crate::session::source) fn join_parts(&mut self) {
        self.joins_parts = true;
    }

    pub(in crate::session::source) fn has_part(&self) -> bool {
        self.part.is_some()
    }

    /// Returns the number of the joint write for which it waits.
    fn waits_at(&self) -> Option<u64> {
        self.part.as_ref().map(|it| it.joint.number)
    }
}

/// Returns the number of a joint write that can be sent. Each database that is sent at all must have its feed.
pub(in crate::session::source) fn ready_joint(feeds: &Feeds) -> Option<u64> {
    let mut parts = feeds.values().filter_map(|it| it.part.as_ref());
    parts
        .find(|it| it.is_ready(feeds))
        .map(|it| it.joint.number)
}

/// Appends the parts of a joint write that the receiver lacks.
pub(in crate::session::source) fn send_joint(
    feeds: &mut Feeds,
    number: u64,
    receiver: &Receiver,
    out: &mut Vec<u8>,
) {
    let waiting = feeds
        .values_mut()
        .filter(|it| it.waits_at() == Some(number));
    let mut parts = waiting
        .filter_map(|it| Some((it.part.take()?, it)))
        .peekable();
    while let Some((part, feed)) = parts.next() {
        let (database, lsn) = (feed.database.number, feed.lsn());
        Message::Part {
            database,
            lsn,
            is_last: parts.peek().is_none(),
            record: &part.record,
        }
        .encode(out);
        feed.passed_lsn = lsn;
        receiver.progress(database, |it| {
            it.window.sent_rest(lsn, part.record.len() as u64);
        });
    }
}
