//! The ledger of acknowledged writes, which must all be found at the end of a run.
//!
//! Each origin adds elements to a set of its own. An element is acknowledged when its record is written, or when it is
//! durable if the client asked for that. In quorum mode, it is acknowledged when its barrier opens.

use std::collections::{BTreeMap, BTreeSet};
use tandem_merge::Origin;
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::Lsn;

/// An element that was added.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Write {
    lsn: Lsn,
    life: Origin,
    number: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// Unacknowledged writes, by instance and database.
    waiting: BTreeMap<(usize, StoredDatabase), Vec<Write>>,
    /// Writes that are in the log but not durable, by instance and database.
    whole: BTreeMap<(usize, StoredDatabase), Vec<Write>>,
    /// The acknowledged elements, which must be present.
    due: BTreeMap<Origin, BTreeSet<u64>>,
    /// All elements that were ever written.
    tried: BTreeMap<Origin, BTreeSet<u64>>,
    /// Writes after damage that the process has not noticed, by instance and database.
    exposed: BTreeMap<(usize, StoredDatabase), Vec<Write>>,
    /// Elements whose only copy may have been destroyed by damage.
    destroyed: BTreeSet<u64>,
    /// Groups whose writes the administrator has abandoned.
    excused: BTreeSet<ServerId>,
    next: u64,
}

/// Returns the key of an origin's set.
pub(crate) fn key_of(life: Origin) -> Vec<u8> {
    format!("life-{}-{:x}", life.server_id, life.incarnation).into_bytes()
}

impl Ledger {
    /// Returns a new element.
    pub(crate) fn next(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    pub(crate) fn tried(
        &mut self,
        at: (usize, StoredDatabase),
        life: Origin,
        number: u64,
        lsn: Lsn,
    ) {
        self.tried.entry(life).or_default().insert(number);
        let write = Write { lsn, life, number };
        self.waiting.entry(at).or_default().push(write);
        if let Some(exposed) = self.exposed.get_mut(&at) {
            exposed.push(write);
        }
    }

    /// Notes that the log of a database was damaged while its instance keeps writing to it.
    pub(crate) fn expose(&mut self, at: (usize, StoredDatabase)) {
        self.exposed.entry(at).or_default();
    }

    /// Excuses the writes after damage that did not survive the restart of their instance. One flipped bit can make the
    /// rest of a block or segment unreadable.
    pub(crate) fn restarted(
        &mut self,
        at: usize,
        has: impl Fn(StoredDatabase, Origin, u64) -> bool,
    ) {
        for ((_, database), writes) in self.exposed.extract_if(.., |key, _| key.0 == at) {
            let gone = |write: &&Write| !has(database, write.life, write.number);
            let numbers = writes.iter().filter(gone).map(|write| write.number);
            self.destroyed.extend(numbers);
        }
    }

    /// Acknowledges writes according to the LSNs that the log of a database reports.
    pub(crate) fn moved(&mut self, at: (usize, StoredDatabase), written: Lsn, durable: Lsn) {
        let waiting = self.waiting.entry(at).or_default();
        let whole = self.whole.entry(at).or_default();
        whole.extend(waiting.extract_if(.., |write| write.lsn <= written));
        let synced: Vec<Write> = whole.extract_if(.., |write| write.lsn <= durable).collect();
        self.acknowledge(synced);
    }

    /// Takes the unacknowledged writes of an instance, whose replies wait for a majority.
    pub(crate) fn take_waiting(&mut self, at: usize) -> Vec<Write> {
        let own = self.waiting.extract_if(.., |(there, _), _| *there == at);
        own.flat_map(|(_, writes)| writes).collect()
    }

    /// Makes writes mandatory.
    pub(crate) fn acknowledge(&mut self, writes: impl IntoIterator<Item = Write>) {
        for write in writes {
            self.due.entry(write.life).or_default().insert(write.number);
        }
    }

    /// Forgets the unacknowledged writes of a process that has died.
    pub(crate) fn process_died(&mut self, at: usize) {
        self.waiting.retain(|(there, _), _| *there != at);
    }

    /// Forgets the writes that were not durable when a machine lost power.
    pub(crate) fn power_lost(&mut self, at: usize) {
        self.process_died(at);
        self.whole.retain(|(there, _), _| *there != at);
    }

    /// Allows the writes of a group to be missing.
    pub(crate) fn excuse(&mut self, server_id: ServerId) {
        self.excused.insert(server_id);
    }

    /// Makes all acknowledged writes mandatory, because no more faults follow.
    pub(crate) fn close(&mut self) {
        let whole = std::mem::take(&mut self.whole);
        self.acknowledge(whole.into_values().flatten());
    }

    /// Iterates over the origins that have written.
    pub(crate) fn lives(&self) -> impl Iterator<Item = Origin> + '_ {
        self.tried.keys().copied()
    }

    /// Compares the elements found for an origin with the ledger.
    pub(crate) fn compare(&self, life: Origin, found: &BTreeSet<u64>) -> Option<String> {
        let none = BTreeSet::new();
        let due = self
            .due
            .get(&life)
            .filter(|_| !self.excused.contains(&life.server_id));
        let due = due.unwrap_or(&none);
        let tried = self.tried.get(&life).unwrap_or(&none);
        let missing = due.difference(found);
        let missing = missing.filter(|number| !self.destroyed.contains(number));
        let missing: Vec<_> = missing.take(5).collect();
        let invented: Vec<_> = found.difference(tried).take(5).collect();
        let wrong = !missing.is_empty() || !invented.is_empty();
        wrong.then(|| {
            format!(
                "of life {life:?}: answered and missing {missing:?}, never written {invented:?}"
            )
        })
    }

    /// Returns the number of acknowledged writes.
    pub(crate) fn answered(&self) -> usize {
        self.due.values().map(BTreeSet::len).sum()
    }
}
