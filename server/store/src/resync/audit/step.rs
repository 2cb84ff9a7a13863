//! One step of an audit: the source asks, the receiver answers, and the source judges.

use super::contents::{Digests, Elements, Keys, bucket_of, count_elements};
use super::error::AuditError;
use super::exchange::{Answer, Finding, Held, Question, Subject, encode_end};
use super::mark::Baseline;
use crate::database::Database;
use crate::hash::hash_key;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use tandem_merge::{PartEnd, Stamp};

/// Size of the objects in a range. Unit tests take many steps over little data.
const RANGE_BYTES: usize = if cfg!(test) { 2 << 10 } else { 512 << 10 };
/// Size of a part, which is read while its stripe is locked.
const PART_BYTES: usize = if cfg!(test) { 512 } else { 64 << 10 };
/// The receiver reads at most this many times those sizes.
const ANSWER_FACTOR: usize = 2;
/// Average number of keys in a bucket.
const BUCKET_KEYS: usize = 16;
/// The rest of a collection is skipped after this many times the elements that it had at first, because it may grow
/// faster than it is compared.
const GROWTH_FACTOR: usize = 2;

/// The place of an audit in one database. The default is the beginning.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Cursor {
    /// The last hash of the ranges so far.
    reached: Option<u64>,
    /// The large collections of those ranges that remain. The last one is next.
    large: Vec<Vec<u8>>,
    within: Option<Within>,
}

/// The place in a large collection.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Within {
    /// The encoded end of the previous part.
    from: Vec<u8>,
    elements_left: usize,
}

impl Cursor {
    /// Whether the whole database was compared.
    pub fn is_at_end(&self) -> bool {
        self.reached == Some(u64::MAX) && self.large.is_empty()
    }

    fn leave_collection(&mut self) {
        self.large.pop();
        self.within = None;
    }
}

/// The result of a step.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The place of the next step.
    pub cursor: Cursor,
    /// The keys that differ although both sides had the same records for them.
    pub differing: BTreeSet<Vec<u8>>,
    /// Number of keys and parts that could not be compared, because they were being written.
    pub skipped: u64,
    /// Size of the objects and the log that the source has read.
    pub bytes: u64,
}

/// The source's state between a question and its answer.
#[derive(Debug)]
pub struct Step {
    mark: Baseline,
    cursor: Cursor,
    asked: Asked,
}

#[derive(Debug)]
enum Asked {
    Range { first: u64, keys: Keys },
    Part(AskedPart),
}

#[derive(Debug)]
struct AskedPart {
    key: Vec<u8>,
    from: Option<PartEnd>,
    elements: Elements,
    elements_left: usize,
}

impl Step {
    /// Reads the data at the cursor. Both sides hide the keys that have expired at `now`.
    pub fn begin(
        database: &Database,
        cursor: Cursor,
        now: Stamp,
    ) -> Result<(Self, Question), AuditError> {
        let mark = Baseline::of(database)?;
        let asked = if let Some(key) = cursor.large.last() {
            Asked::Part(AskedPart::read(database, key, cursor.within.as_ref())?)
        } else {
            let first = cursor.reached.map_or(0, |last| last.saturating_add(1));
            let keys = Keys::read(database, (first, u64::MAX), now, RANGE_BYTES)?;
            Asked::Range { first, keys }
        };
        let subject = match &asked {
            Asked::Range { first, keys } => Subject::Range {
                first: *first,
                last: keys.last,
                now,
                sums: keys.sums(bucket_count(keys)),
            },
            Asked::Part(part) => Subject::Part {
                key: part.key.clone(),
                from: encode_end(part.from.as_ref()),
                to: encode_end(part.elements.end.as_ref()),
            },
        };
        let held = Held::of(database);
        Ok((
            Self {
                mark,
                cursor,
                asked,
            },
            Question { held, subject },
        ))
    }

    /// Compares the answer. Fails unless the database has the records that the receiver [held](Answer::held).
    pub fn judge(self, database: &Database, answer: &Answer) -> Result<Outcome, AuditError> {
        if !answer.held.is_reached_by(database) {
            return Err(AuditError::Lagging);
        }
        let mut outcome = Outcome {
            cursor: self.cursor,
            ..Outcome::default()
        };
        match (self.asked, &answer.finding) {
            (
                Asked::Range { first, keys },
                Finding::Range {
                    last,
                    buckets,
                    digests,
                },
            ) if (first..=keys.last).contains(last) => {
                outcome.compare_range(&keys, *last, buckets, digests);
                outcome.excuse_changed(database, &self.mark)?;
            }
            (Asked::Part(mut part), Finding::Part { end, digest }) => {
                let end = answer.held.decode_end(end, database)?;
                if end != part.elements.end {
                    let range = (part.from.as_ref(), end.as_ref());
                    part.elements = Elements::read(database, &part.key, range, PART_BYTES)?;
                }
                if end != part.elements.end {
                    outcome.skipped += 1;
                } else if *digest != part.elements.digest {
                    outcome.differing.insert(part.key.clone());
                }
                outcome.excuse_changed(database, &self.mark)?;
                outcome.pass_part(&part);
            }
            (Asked::Part(_), Finding::UnknownPart) => {
                outcome.skipped += 1;
                outcome.cursor.leave_collection();
            }
            _ => return Err(AuditError::Unexpected),
        }
        Ok(outcome)
    }
}

impl AskedPart {
    fn read(database: &Database, key: &[u8], within: Option<&Within>) -> Result<Self, AuditError> {
        // If the records of an origin in the stored place were discarded, the collection begins again.
        let from = within.and_then(|it| Held::of(database).decode_end(&it.from, database).ok()?);
        let elements_left = match within {
            Some(within) => within.elements_left,
            None => GROWTH_FACTOR * count_elements(database, key)?,
        };
        let elements = Elements::read(database, key, (from.as_ref(), None), PART_BYTES)?;
        Ok(Self {
            key: key.to_vec(),
            from,
            elements,
            elements_left,
        })
    }
}

fn bucket_count(keys: &Keys) -> usize {
    keys.digests.len() / BUCKET_KEYS + 1
}

impl Outcome {
    /// Notes the unequal keys up to the hash `last`, and queues those that are large on either side.
    fn compare_range(
        &mut self,
        ours: &Keys,
        last: u64,
        buckets: &BTreeSet<usize>,
        theirs: &Digests,
    ) {
        let count = bucket_count(ours);
        let mut large = BTreeSet::new();
        let all = ours.digests.keys().chain(theirs.keys());
        for key in all.filter(|key| hash_key(key) <= last) {
            let here = ours.digests.get(key);
            let there = theirs.get(key);
            if here == Some(&None) || there == Some(&None) {
                large.insert(key.clone());
            } else if here != there && buckets.contains(&bucket_of(key, count)) {
                self.differing.insert(key.clone());
            }
        }
        self.bytes += ours.bytes as u64;
        self.cursor.reached = Some(last);
        self.cursor.large.extend(large);
    }

    fn excuse_changed(&mut self, database: &Database, mark: &Baseline) -> Result<(), AuditError> {
        let unequal = self.differing.len();
        self.bytes += mark.remove_changed(database, &mut self.differing)?;
        self.skipped += (unequal - self.differing.len()) as u64;
        Ok(())
    }

    /// Moves the cursor beyond a part, or beyond its collection if that is known to differ.
    fn pass_part(&mut self, part: &AskedPart) {
        let elements = &part.elements;
        self.bytes += elements.bytes as u64;
        if elements.end.is_none() || !self.differing.is_empty() {
            self.cursor.leave_collection();
        } else if let Some(elements_left) = part.elements_left.checked_sub(elements.count) {
            let from = encode_end(elements.end.as_ref());
            self.cursor.within = Some(Within {
                from,
                elements_left,
            });
        } else {
            self.skipped += 1;
            self.cursor.leave_collection();
        }
    }
}

/// Answers a question. Fails unless the database has the records that the source [held](Question::held).
pub fn answer(database: &Database, question: &Question) -> Result<Answer, AuditError> {
    let mark = Baseline::of(database)?;
    if !question.held.is_reached_by(database) {
        return Err(AuditError::Lagging);
    }
    let finding = match &question.subject {
        Subject::Range {
            first,
            last,
            now,
            sums,
        } => {
            let mut keys =
                Keys::read(database, (*first, *last), *now, ANSWER_FACTOR * RANGE_BYTES)?;
            let count = sums.len();
            let ours = keys.sums(count);
            let buckets: BTreeSet<usize> = (0..count).filter(|at| ours[*at] != sums[*at]).collect();
            keys.digests
                .retain(|key, _| buckets.contains(&bucket_of(key, count)));
            Finding::Range {
                last: keys.last,
                buckets,
                digests: keys.digests,
            }
        }
        Subject::Part { key, from, to } => {
            if let Ok(from) = question.held.decode_end(from, database)
                && let Ok(to) = question.held.decode_end(to, database)
            {
                let range = (from.as_ref(), to.as_ref());
                let elements = Elements::read(database, key, range, ANSWER_FACTOR * PART_BYTES)?;
                Finding::Part {
                    end: encode_end(elements.end.as_ref()),
                    digest: elements.digest,
                }
            } else {
                Finding::UnknownPart
            }
        }
    };
    let held = Held::of(database);
    mark.check(database)?;
    Ok(Answer { held, finding })
}
