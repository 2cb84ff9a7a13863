//! The digest of a database as of one record, taken while clients keep writing. A restore is checked against it.
//!
//! The keys are read after that record, and the log tells which of them have changed since. Those are left out, and
//! listed by their hashes, so that the check can leave them out too.

use super::error::BackupError;
use crate::reservations::Frontier;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use tandem_merge::{History, Stamp, VersionVector};
use tandem_store::hash::hash_key;
use tandem_store::resync::{Change, ChangeReader, digest_keys};
use tandem_store::{Database, Lsn};

/// Number of keys after which a range ends.
const RANGE_KEYS: u64 = 16_384;
/// Largest number of changed keys that a digest lists. Beyond it, the digest stops covering the highest hashes.
const CHANGED_MAX: usize = 250_000;

/// The end of a database's log at some time.
#[derive(Debug, Clone)]
pub struct LogEnd {
    pub(super) lsn: Lsn,
    vv: VersionVector,
    held: Frontier,
}

impl LogEnd {
    /// Returns the current end.
    pub fn of(database: &Database) -> Self {
        let commit = database.commit();
        Self::new(commit.head(), &commit.history)
    }

    pub(super) fn new(lsn: Lsn, history: &History) -> Self {
        Self {
            lsn,
            vv: history.vv.clone(),
            held: Frontier::new(&history.vv, &history.origins),
        }
    }
}

/// A digest, or a piece of one. Its JSON form is stored in backups.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Digest {
    /// The records that the database had at the mark.
    pub held: Frontier,
    /// Adjacent ranges of hashes, from 0 on.
    ranges: Vec<Range>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Range {
    last: u64,
    /// The time that decides which keys have expired.
    now: Stamp,
    /// Sum of the digests of the keys, in hexadecimal.
    sum: String,
    /// Hashes of the keys that are left out.
    changed: BTreeSet<u64>,
}

/// The result of a check that has found no difference.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Compared {
    /// Number of equal keys.
    pub equal: u64,
    /// Number of keys that the digest leaves out.
    pub left_out: u64,
}

impl Digest {
    /// Appends the next piece.
    pub fn extend(&mut self, piece: Self) {
        self.held = piece.held;
        self.ranges.extend(piece.ranges);
    }

    /// Returns the share of the keys that it covers, from 0 to 1.
    pub fn share(&self) -> f64 {
        self.ranges
            .last()
            .map_or(0.0, |range| range.last as f64 / u64::MAX as f64)
    }

    /// Compares a database that has the records [`held`](Self::held). Returns `None` if any key differs.
    pub fn check(&self, database: &Database) -> Result<Option<Compared>, BackupError> {
        let (mut compared, mut next, mut now) = (Compared::default(), Some(0), 0);
        for range in &self.ranges {
            let mut sum = 0u128;
            now = range.now;
            while let Some(first) = next.filter(|first| *first <= range.last) {
                let last = digest_keys(database, (first, range.last), now, |hash, digest| {
                    if range.changed.contains(&hash) {
                        compared.left_out += 1;
                    } else {
                        compared.equal += 1;
                        sum = sum.wrapping_add(digest.unwrap_or(1));
                    }
                })?;
                next = last.checked_add(1);
            }
            if format!("{sum:x}") != range.sum {
                return Ok(None);
            }
        }
        while let Some(first) = next {
            next = digest_keys(database, (first, u64::MAX), now, |_, _| {
                compared.left_out += 1;
            })?
            .checked_add(1);
        }
        Ok(Some(compared))
    }
}

/// A digest in progress.
pub struct Digesting {
    database: Arc<Database>,
    mark: LogEnd,
    reader: ChangeReader,
    /// The first and the last hash that remain; `None` at the end.
    rest: Option<(u64, u64)>,
    /// The hashes in `rest` whose keys have changed since the mark.
    changed: BTreeSet<u64>,
    /// Number of changed keys in earlier ranges.
    listed: usize,
}

impl Digesting {
    /// Begins the digest of a database as of a mark.
    pub fn begin(database: &Arc<Database>, mark: LogEnd) -> Result<Self, BackupError> {
        database.flush_all()?;
        Ok(Self {
            database: Arc::clone(database),
            reader: ChangeReader::open(database, mark.lsn)?,
            mark,
            rest: Some((0, u64::MAX)),
            changed: BTreeSet::new(),
            listed: 0,
        })
    }

    /// Returns the next piece; `None` at the end. There is at least one.
    pub fn step(&mut self, now: Stamp) -> Result<Option<Digest>, BackupError> {
        if self.rest.is_none() {
            return Ok(None);
        }
        let (mut sum, mut count, mut changed, mut end) = (0u128, 0, BTreeSet::new(), None);
        while let Some(rest) = self.rest.filter(|_| count < RANGE_KEYS) {
            let mut digests = Vec::new();
            let last = digest_keys(&self.database, rest, now, |hash, digest| {
                digests.push((hash, digest));
            })?;
            let unread = digests.iter().filter(|(_, digest)| digest.is_none());
            self.changed.extend(unread.map(|(hash, _)| *hash));
            self.read_log()?;
            let Some((_, limit)) = self.rest else { break };
            let last = last.min(limit);
            for (hash, digest) in digests {
                if hash <= last && !self.changed.contains(&hash) {
                    sum = sum.wrapping_add(digest.unwrap_or(0));
                }
                count += 1;
            }
            while self.changed.first().is_some_and(|hash| *hash <= last) {
                changed.extend(self.changed.pop_first());
                self.listed += 1;
            }
            (self.rest, end) = ((last < limit).then(|| (last + 1, limit)), Some(last));
        }
        let range = end.map(|last| Range {
            last,
            now,
            sum: format!("{sum:x}"),
            changed,
        });
        Ok(Some(Digest {
            held: self.mark.held.clone(),
            ranges: Vec::from_iter(range),
        }))
    }

    /// Reads the log to its end, and adds the keys that it changes to `changed`.
    fn read_log(&mut self) -> Result<(), BackupError> {
        let commit = self.database.commit();
        let (head, is_kept) = (commit.head(), self.mark.vv.within(&commit.history.vv));
        drop(commit);
        if !is_kept || self.mark.lsn < self.database.serve_from() {
            return Err(BackupError::Disturbed(
                "records were discarded or a full resync ended",
            ));
        }
        self.database.flush(head)?;
        while let Some((first, mut limit)) = self.rest {
            let note = |key: &[u8]| {
                let hash = hash_key(key);
                if (first..=limit).contains(&hash) {
                    self.changed.insert(hash);
                }
            };
            match self.reader.next::<BackupError>(head, note)? {
                Some(Change::Keys) => {}
                Some(Change::Everything) => {
                    self.rest = None;
                    break;
                }
                None => break,
            }
            while self.listed + self.changed.len() > CHANGED_MAX
                && let Some(highest) = self.changed.pop_last()
            {
                let Some(lower) = highest.checked_sub(1).filter(|lower| *lower >= first) else {
                    self.rest = None;
                    return Ok(());
                };
                limit = lower;
            }
            self.rest = Some((first, limit));
        }
        Ok(())
    }
}
