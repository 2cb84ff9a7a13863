//! The input of a merge, as a sequence of entries. All of them have the origin indexes of the primary.
//!
//! ```text
//! Origins       1 | origin ...                            additions to the table
//! Begin         2 | local version vector | source's history
//! Differences   3 | source's version vector | (key | from | to | state) ...
//! Record        4 | a record of the source
//! End           5 | a version vector that covers all scanned objects
//! ```

use tandem_merge::codec::{DecodeError, Reader, put_prefixed};
use tandem_merge::{History, Object, Origin, PartEnd, RecordHeader, SparseVector, VersionVector};

use crate::database::OriginMap;
use crate::resync::part::PartRange;

const ORIGINS: u8 = 1;
const BEGIN: u8 = 2;
const DIFFERENCES: u8 = 3;
const RECORD: u8 = 4;
const END: u8 = 5;

/// A decoded entry.
pub(super) enum Entry<'a> {
    Origins(Vec<Origin>),
    Begin {
        /// The records that the primary held before it compared any object.
        held: SparseVector,
        theirs: Box<History>,
    },
    /// For [`Differences::decode`].
    Differences(&'a [u8]),
    Record(&'a [u8]),
    End(SparseVector),
}

impl<'a> Entry<'a> {
    pub(super) fn decode(entry: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(entry);
        match reader.byte("kind of entry")? {
            ORIGINS => {
                let mut origins = Vec::new();
                while !reader.is_empty() {
                    origins.push(Origin::decode(&mut reader)?);
                }
                Ok(Self::Origins(origins))
            }
            BEGIN => Ok(Self::Begin {
                held: SparseVector::decode(&mut reader)?,
                theirs: Box::new(History::decode(&mut reader)?),
            }),
            DIFFERENCES => Ok(Self::Differences(reader.rest())),
            RECORD => Ok(Self::Record(reader.rest())),
            END => Ok(Self::End(SparseVector::decode(&mut reader)?)),
            _ => Err(reader.error("kind of entry")),
        }
    }
}

pub(super) fn encode_origins(origins: impl Iterator<Item = Origin>) -> Vec<u8> {
    let mut entry = vec![ORIGINS];
    for origin in origins {
        origin.encode(&mut entry);
    }
    entry
}

pub(super) fn encode_begin(held: &VersionVector, theirs: &History) -> Vec<u8> {
    let mut entry = with_vector(BEGIN, held);
    theirs.encode(&mut entry);
    entry
}

pub(super) fn encode_record(header: &RecordHeader, effects: &[u8]) -> Vec<u8> {
    let mut entry = vec![RECORD];
    header.encode(&mut entry);
    entry.extend_from_slice(effects);
    entry
}

pub(super) fn encode_end(scanned: &VersionVector) -> Vec<u8> {
    with_vector(END, scanned)
}

fn with_vector(kind: u8, vv: &VersionVector) -> Vec<u8> {
    let mut entry = vec![kind];
    SparseVector::from(vv).encode(&mut entry);
    entry
}

/// The source's state of a key, or of a range of its elements.
pub(super) struct Difference<'a> {
    pub(super) key: &'a [u8],
    pub(super) from: Option<PartEnd>,
    pub(super) to: Option<PartEnd>,
    /// `None` if the source does not have the key.
    pub(super) theirs: Option<Object>,
}

impl Difference<'_> {
    pub(super) fn range(&self) -> PartRange<'_> {
        (self.from.as_ref(), self.to.as_ref())
    }
}

/// Writes an entry with differences.
pub(super) struct DifferencesWriter {
    entry: Vec<u8>,
    head_bytes: usize,
    state: Vec<u8>,
}

impl DifferencesWriter {
    /// Begins one for the objects of a chunk with this version vector.
    pub(super) fn new(vv: &VersionVector) -> Self {
        let entry = with_vector(DIFFERENCES, vv);
        Self {
            head_bytes: entry.len(),
            entry,
            state: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, difference: &Difference<'_>) {
        put_prefixed(&mut self.entry, difference.key);
        PartEnd::encode(difference.from.as_ref(), &mut self.entry);
        PartEnd::encode(difference.to.as_ref(), &mut self.entry);
        self.state.clear();
        if let Some(theirs) = &difference.theirs {
            theirs.encode(&mut self.state);
        }
        put_prefixed(&mut self.entry, &self.state);
    }

    /// Returns the entry unless it is empty, and begins the next one.
    pub(super) fn take(&mut self) -> Option<Vec<u8>> {
        let head = self.entry[..self.head_bytes].to_vec();
        let has_any = self.entry.len() > self.head_bytes;
        has_any.then(|| std::mem::replace(&mut self.entry, head))
    }
}

/// Reads an entry with differences, and translates its origin indexes.
pub(super) struct Differences<'a> {
    /// The version vector of the source's objects.
    pub(super) vv: VersionVector,
    reader: Reader<'a>,
    map: &'a OriginMap,
}

impl<'a> Differences<'a> {
    pub(super) fn decode(bytes: &'a [u8], map: &'a OriginMap) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let vv = map.vector(SparseVector::decode(&mut reader)?.rows())?;
        Ok(Self { vv, reader, map })
    }

    pub(super) fn next_difference(&mut self) -> Result<Option<Difference<'a>>, DecodeError> {
        if self.reader.is_empty() {
            return Ok(None);
        }
        let map = |index| self.map.get(index);
        let key = self.reader.prefixed("key")?;
        let from = PartEnd::decode(&mut self.reader, &map)?;
        let to = PartEnd::decode(&mut self.reader, &map)?;
        let theirs = match self.reader.prefixed("state")? {
            [] => None,
            state => Some(Object::decode(key, state, &map)?),
        };
        Ok(Some(Difference {
            key,
            from,
            to,
            theirs,
        }))
    }
}
