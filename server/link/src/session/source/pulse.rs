//! The messages that a leader sends to a replica besides records: lease renewals (beacons) and commit points.

use crate::clock::Now;
use crate::message::{AILING, Message};
use crate::quorum::BEACON_PERIOD_MS;
use crate::session::hearing::Ailment;
use std::collections::BTreeMap;
use tandem_proto::StoredDatabase;
use tandem_proto::status::quorum::Term;
use tandem_store::Lsn;

/// Delay of a new commit point, so that it usually travels with the next records.
const NOTICE_DELAY_MS: u64 = 2;

#[derive(Debug)]
pub(super) struct Pulse {
    pub(super) term: Term,
    /// Time of the last beacon.
    beacon_ms: Option<u64>,
    /// The last commit point that was sent for each database.
    told: BTreeMap<StoredDatabase, Lsn>,
    /// Whether records were sent that the replica does not know to be committed.
    has_backlog: bool,
    /// Time of the last batch of records.
    sent_ms: u64,
    /// The ailment of the leader that the replica knows.
    ailment: Option<Ailment>,
}

impl Pulse {
    pub(super) fn new(term: Term) -> Self {
        Self {
            term,
            beacon_ms: None,
            told: BTreeMap::new(),
            has_backlog: false,
            sent_ms: 0,
            ailment: None,
        }
    }

    pub(super) fn sent_records(&mut self, now: Now) {
        self.sent_ms = now.uptime_ms;
    }

    /// Returns whether a beacon is due, and assumes that it is sent.
    pub(super) fn take_beacon(&mut self, now: Now) -> bool {
        let is_due = self
            .beacon_ms
            .is_none_or(|at| now.since(at) >= BEACON_PERIOD_MS);
        if is_due {
            self.beacon_ms = Some(now.uptime_ms);
            // Repeats the commit points, because one may have reached the replica before the records that it covers.
            self.told.clear();
        }
        self.has_backlog = false;
        is_due
    }

    /// Appends a change of the leader's ailment. Its beacons continue, because it serves on if it has no successor.
    pub(super) fn tell_ailment(&mut self, ailment: Option<Ailment>, out: &mut Vec<u8>) {
        if self.ailment != ailment {
            self.ailment = ailment;
            Message::Pong {
                asked_ms: AILING,
                clock_ms: Ailment::encode(ailment),
            }
            .encode(out);
        }
    }

    /// Appends the commit point of a database if it is new. `sent` is the end of the records that the replica has.
    pub(super) fn tell(
        &mut self,
        database: StoredDatabase,
        lsn: Option<Lsn>,
        sent: Lsn,
        out: &mut Vec<u8>,
    ) {
        self.has_backlog |= lsn.is_none_or(|lsn| lsn < sent);
        if let Some(lsn) = lsn
            && self.told.insert(database, lsn) != Some(lsn)
        {
            Message::Committed { database, lsn }.encode(out);
        }
    }

    /// Returns the milliseconds until the next message may be due.
    pub(super) fn wait_ms(&self, now: Now) -> u64 {
        let since_ms = self.beacon_ms.map_or(u64::MAX, |at| now.since(at));
        let beacon_ms = BEACON_PERIOD_MS.saturating_sub(since_ms);
        if self.has_backlog && now.since(self.sent_ms) < BEACON_PERIOD_MS {
            beacon_ms.min(NOTICE_DELAY_MS)
        } else {
            beacon_ms
        }
    }
}
