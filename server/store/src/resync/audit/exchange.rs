//! The question and the answer of one step, and their encoding. Each uses the origin indexes of its sender.

use super::contents::Digests;
use crate::database::Database;
use crate::hash::KEY_BYTES_MAX;
use std::collections::BTreeSet;
use tandem_merge::codec::{DecodeError, Reader, put_prefixed, put_varint};
use tandem_merge::{OriginIndex, Origins, PartEnd, Stamp, VersionVector};

const RANGE: u8 = 1;
const PART: u8 = 2;
const UNKNOWN_PART: u8 = 3;

/// The records that one side held after its read.
#[derive(Debug)]
pub struct Held {
    origins: Origins,
    vv: VersionVector,
}

impl Held {
    pub(super) fn of(database: &Database) -> Self {
        let commit = database.commit();
        Self {
            origins: commit.history.origins.clone(),
            vv: commit.history.vv.clone(),
        }
    }

    /// Whether a database has all of these records.
    pub fn is_reached_by(&self, database: &Database) -> bool {
        let local = Self::of(database);
        self.vv.rows().all(|(index, row)| {
            let index = self.index_in(&local, index);
            index.map_or(0, |index| local.vv.high(index)) >= row.high
        })
    }

    /// Translates an index, unless `local` has no record of that origin.
    fn index_in(&self, local: &Self, index: OriginIndex) -> Option<OriginIndex> {
        let index = local.origins.get(&self.origins.origin(index)?)?;
        (local.vv.high(index) > 0).then_some(index)
    }

    /// Decodes an end that this side has encoded, for use in a database.
    pub(super) fn decode_end(
        &self,
        end: &[u8],
        database: &Database,
    ) -> Result<Option<PartEnd>, DecodeError> {
        let local = Self::of(database);
        PartEnd::decode(&mut Reader::new(end), &|index| self.index_in(&local, index))
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.origins.encode(&mut out);
        self.vv.encode(&mut out);
        out
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let origins = Origins::decode(reader)?;
        let vv = VersionVector::decode(reader, origins.len())?;
        Ok(Self { origins, vv })
    }
}

pub(super) fn encode_end(end: Option<&PartEnd>) -> Vec<u8> {
    let mut out = Vec::new();
    PartEnd::encode(end, &mut out);
    out
}

/// The source's request to compare some data.
#[derive(Debug)]
pub struct Question {
    /// The records that the receiver needs before it can answer.
    pub held: Held,
    pub(super) subject: Subject,
}

#[derive(Debug)]
pub(super) enum Subject {
    /// The keys in `first..=last` that are visible at `now`, with the digests of at least one bucket.
    Range {
        first: u64,
        last: u64,
        now: Stamp,
        sums: Vec<u64>,
    },
    /// The elements between two encoded ends.
    Part {
        key: Vec<u8>,
        from: Vec<u8>,
        to: Vec<u8>,
    },
}

impl Question {
    /// Returns the encoded form.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.held.encode();
        match &self.subject {
            Subject::Range {
                first,
                last,
                now,
                sums,
            } => {
                out.push(RANGE);
                for number in [first, last, now].into_iter().chain(sums) {
                    out.extend_from_slice(&number.to_le_bytes());
                }
            }
            Subject::Part { key, from, to } => {
                out.push(PART);
                for bytes in [key, from, to] {
                    put_prefixed(&mut out, bytes);
                }
            }
        }
        out
    }

    /// Reads the encoded form.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let held = Held::decode(&mut reader)?;
        let subject = match reader.byte("subject")? {
            RANGE => {
                let first = reader.fixed64("first hash")?;
                let last = reader.fixed64("last hash")?;
                let now = reader.fixed64("time")?;
                let mut sums = Vec::new();
                while !reader.is_empty() {
                    sums.push(reader.fixed64("digest of a bucket")?);
                }
                if first > last || sums.is_empty() {
                    return Err(reader.error("range with buckets"));
                }
                Subject::Range {
                    first,
                    last,
                    now,
                    sums,
                }
            }
            PART => Subject::Part {
                key: take_key(&mut reader)?,
                from: reader.prefixed("start of a part")?.to_vec(),
                to: reader.prefixed("end of a part")?.to_vec(),
            },
            _ => return Err(reader.error("subject")),
        };
        Ok(Self { held, subject })
    }
}

fn take_key(reader: &mut Reader<'_>) -> Result<Vec<u8>, DecodeError> {
    let key = reader.prefixed("key")?;
    if key.len() > KEY_BYTES_MAX {
        return Err(reader.error("key within bounds"));
    }
    Ok(key.to_vec())
}

/// The receiver's view of the data in a question. It ends earlier if the receiver has much more there.
#[derive(Debug)]
pub struct Answer {
    /// The records that the source needs before it can judge.
    pub held: Held,
    pub(super) finding: Finding,
}

#[derive(Debug)]
pub(super) enum Finding {
    /// The unequal buckets, and their keys up to the hash `last`.
    Range {
        last: u64,
        buckets: BTreeSet<usize>,
        digests: Digests,
    },
    /// The digest of the elements up to an encoded end.
    Part { end: Vec<u8>, digest: u64 },
    /// An end of the part refers to an origin without records.
    UnknownPart,
}

impl Answer {
    /// Returns the encoded form, which is never empty.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.held.encode();
        match &self.finding {
            Finding::Range {
                last,
                buckets,
                digests,
            } => {
                out.push(RANGE);
                put_varint(&mut out, *last);
                put_varint(&mut out, buckets.len() as u64);
                for bucket in buckets {
                    put_varint(&mut out, *bucket as u64);
                }
                for (key, digest) in digests {
                    put_prefixed(&mut out, key);
                    out.push(u8::from(digest.is_some()));
                    out.extend_from_slice(&digest.unwrap_or(0).to_le_bytes());
                }
            }
            Finding::Part { end, digest } => {
                out.push(PART);
                put_prefixed(&mut out, end);
                out.extend_from_slice(&digest.to_le_bytes());
            }
            Finding::UnknownPart => out.push(UNKNOWN_PART),
        }
        out
    }

    /// Reads the encoded form.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let held = Held::decode(&mut reader)?;
        let finding = match reader.byte("finding")? {
            RANGE => {
                let last = reader.varint("last hash")?;
                let mut buckets = BTreeSet::new();
                for _ in 0..reader.varint("bucket count")? {
                    buckets.insert(reader.varint("bucket")? as usize);
                }
                let mut digests = Digests::new();
                while !reader.is_empty() {
                    let key = take_key(&mut reader)?;
                    let is_small = reader.byte("form of a key")? != 0;
                    let digest = reader.fixed64("digest of a key")?;
                    digests.insert(key, is_small.then_some(digest));
                }
                Finding::Range {
                    last,
                    buckets,
                    digests,
                }
            }
            PART => Finding::Part {
                end: reader.prefixed("end of a part")?.to_vec(),
                digest: reader.fixed64("digest of a part")?,
            },
            UNKNOWN_PART => Finding::UnknownPart,
            _ => return Err(reader.error("finding")),
        };
        Ok(Self { held, finding })
    }
}
