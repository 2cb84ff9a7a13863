//! Effects: the changes that a record makes to cells. They are net per cell and absolute, so replay is idempotent.
//!
//! The order within a record is: flush or copies, clears, expiries, other types, cuts, removes and puts, adds with
//! their folds. An effect omits its key if the previous effect has the same one. Watermarks (rule 9) contain full
//! origins, not indexes.
//!
//! ```text
//! op u8 (bit 7: has watermarks, bit 6: same key) | [key] | fields of the op | [watermarks: length, bytes]
//! ```

mod names;
mod reader;
mod watermark;

pub use crate::kind::Kind;
pub(crate) use names::ROSTER;
pub use names::{CellId, Number};
pub use reader::{EffectReader, generation_of};
pub use watermark::{Watermark, Watermarks};

use crate::codec::{put_prefixed, put_varint};
use crate::stamp::{NEVER, Stamp};
/// One effect. A removal removes the writes that the record's context covers. A put does the same, and then adds a
/// write under the record's dot. An add removes nothing.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Effect<'a> {
    /// `FLUSHDB`: removes all observed content of the database.
    Flush {
        /// Observed contributions, with keys.
        watermarks: Watermarks<'a>,
    },
    /// `DEL`: removes all observed content of the key, but no absence.
    Clear {
        /// The key.
        key: &'a [u8],
        /// Observed contributions.
        watermarks: Watermarks<'a>,
    },
    /// Removes the content that expiry hides: content stamped up to `end`, and the observed deadlines (rule 11).
    Expire {
        /// The key.
        key: &'a [u8],
        /// The deadline that has passed.
        end: Stamp,
        /// Observed contributions stamped up to `end`.
        watermarks: Watermarks<'a>,
    },
    /// Removes the observed content that has expired or lost in a key with generations, and the observed types (rule 24).
    Discard {
        /// The key.
        key: &'a [u8],
        /// That content, and the generations whose TTLs stay.
        hidden: &'a [u8],
        /// Observed contributions in it.
        watermarks: Watermarks<'a>,
    },
    /// Removes all observed content of the key's other types (rule 12).
    Others {
        /// The key.
        key: &'a [u8],
        /// The type that is kept.
        kind: Kind,
        /// Observed contributions of the other types.
        watermarks: Watermarks<'a>,
    },
    /// Writes a cell.
    Put {
        /// The key.
        key: &'a [u8],
        /// The cell. The value of a TTL cell is an [`End`](crate::End).
        cell: CellId<'a>,
        /// Its new value.
        value: &'a [u8],
        /// Observed contributions to the cell.
        watermarks: Watermarks<'a>,
    },
    /// Removes a cell.
    Remove {
        /// The key.
        key: &'a [u8],
        /// The cell.
        cell: CellId<'a>,
        /// Observed contributions to the cell.
        watermarks: Watermarks<'a>,
    },
    /// Removes the observed elements of a list between two positions, inclusive.
    Cut {
        /// The key.
        key: &'a [u8],
        /// Position of the first element.
        first: &'a [u8],
        /// Position of the last element.
        last: &'a [u8],
    },
    /// Increments an element by setting this origin's total since `start`.
    Add {
        /// The key.
        key: &'a [u8],
        /// Type of the element.
        kind: Kind,
        /// The element.
        element: &'a [u8],
        /// Sequence at which this contribution began. 0 stands for this record's sequence, which is not known before
        /// the commit; real sequences begin at 1.
        start: u64,
        /// Total of the contribution, including this record.
        sum: Number,
    },
    /// `RENAME` or `COPY` of a large collection: clears the key, then gives it the visible elements of `source` under
    /// the record's dot. This is the only effect that is not absolute (rule 19). The object applies the clear, and the
    /// store copies the elements.
    Copy {
        /// The key.
        key: &'a [u8],
        /// The key that has the elements.
        source: &'a [u8],
        /// Type of the elements.
        kind: Kind,
        /// Whether the same record clears the source, so that its pages can be taken over.
        moves: bool,
        /// Observed contributions to the key.
        watermarks: Watermarks<'a>,
    },
    /// `SET`: clears the key, then writes type, value and deadline under one dot (rule 12).
    SetString {
        /// The key.
        key: &'a [u8],
        /// The value.
        value: &'a [u8],
        /// The deadline; [`NEVER`] without TTL.
        deadline: Stamp,
        /// The generation that it begins, or 0 if it names none (rule 24).
        generation: Stamp,
        /// Observed contributions to the key.
        watermarks: Watermarks<'a>,
    },
}

const FLUSH: u8 = 1;
const CLEAR: u8 = 2;
const EXPIRE: u8 = 3;
const OTHERS: u8 = 4;
const PUT: u8 = 5;
const REMOVE: u8 = 6;
const ADD: u8 = 7;
const SET: u8 = 8;
const SET_TTL: u8 = 9;
const CUT: u8 = 10;
const COPY: u8 = 16;
const MOVE: u8 = 17;
const NAMED_SET: u8 = 18;
const NAMED_SET_TTL: u8 = 19;
const DISCARD: u8 = 20;
const HAS_WATERMARKS: u8 = 0x80;
const SAME_KEY: u8 = 0x40;

/// Whether encoded effects begin with [`Effect::Copy`].
#[inline]
pub fn has_copies(effects: &[u8]) -> bool {
    effects
        .first()
        .is_some_and(|tag| matches!(tag & !HAS_WATERMARKS, COPY | MOVE))
}

/// Whether encoded effects begin with [`Effect::Flush`].
#[inline]
pub fn is_flush(effects: &[u8]) -> bool {
    effects
        .first()
        .is_some_and(|tag| tag & !HAS_WATERMARKS == FLUSH)
}

impl<'a> Effect<'a> {
    /// Returns the affected key, or `None` for a flush.
    #[inline]
    pub fn key(&self) -> Option<&'a [u8]> {
        match self {
            Self::Flush { .. } => None,
            Self::Clear { key, .. }
            | Self::Expire { key, .. }
            | Self::Discard { key, .. }
            | Self::Others { key, .. }
            | Self::Put { key, .. }
            | Self::Remove { key, .. }
            | Self::Cut { key, .. }
            | Self::Copy { key, .. }
            | Self::Add { key, .. }
            | Self::SetString { key, .. } => Some(key),
        }
    }

    /// Whether the effect is an add, a `SET`, or a put of anything but an absence.
    pub fn writes_content(&self) -> bool {
        match self {
            Self::Put { cell, .. } => *cell != CellId::Absence,
            _ => matches!(self, Self::Add { .. } | Self::SetString { .. }),
        }
    }

    /// Whether the effect only removes an absence, which no client can notice.
    #[inline]
    pub fn is_silent(&self) -> bool {
        matches!(
            self,
            Self::Remove {
                cell: CellId::Absence,
                ..
            }
        )
    }

    /// Returns the effect's watermarks.
    #[inline]
    pub fn watermarks(&self) -> Watermarks<'a> {
        match self {
            Self::Flush { watermarks }
            | Self::Clear { watermarks, .. }
            | Self::Expire { watermarks, .. }
            | Self::Discard { watermarks, .. }
            | Self::Others { watermarks, .. }
            | Self::Put { watermarks, .. }
            | Self::Remove { watermarks, .. }
            | Self::Copy { watermarks, .. }
            | Self::SetString { watermarks, .. } => *watermarks,
            Self::Cut { .. } | Self::Add { .. } => Watermarks::default(),
        }
    }
}

/// Writes effects into a buffer.
#[derive(Debug, Default)]
pub struct EffectWriter {
    bytes: Vec<u8>,
    key_at: (usize, usize),
    count: usize,
}

impl EffectWriter {
    /// Returns the encoded effects.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the number of effects.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether nothing has been written.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Discards all effects and keeps the capacity.
    #[inline]
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.key_at = (0, 0);
        self.count = 0;
    }

    /// Makes room for effects with this size of names and values, so that a large record is not copied while it grows.
    pub(crate) fn reserve_for(&mut self, bytes: usize) {
        self.bytes.reserve(bytes + bytes / 4);
    }

    /// Releases capacity above `bytes_max` after an unusually large record.
    pub fn shrink(&mut self, bytes_max: usize) {
        if self.bytes.capacity() > bytes_max {
            *self = Self::default();
        }
    }

    /// Appends an effect.
    #[inline]
    pub fn push(&mut self, effect: &Effect<'_>) {
        let watermarks = effect.watermarks();
        let op = match effect {
            Effect::Flush { .. } => FLUSH,
            Effect::Clear { .. } => CLEAR,
            Effect::Expire { .. } => EXPIRE,
            Effect::Discard { .. } => DISCARD,
            Effect::Others { .. } => OTHERS,
            Effect::Put { .. } => PUT,
            Effect::Remove { .. } => REMOVE,
            Effect::Cut { .. } => CUT,
            Effect::Copy { moves: false, .. } => COPY,
            Effect::Copy { moves: true, .. } => MOVE,
            Effect::Add { .. } => ADD,
            Effect::SetString {
                deadline,
                generation,
                ..
            } => match (*deadline, *generation) {
                (NEVER, 0) => SET,
                (_, 0) => SET_TTL,
                (NEVER, _) => NAMED_SET,
                _ => NAMED_SET_TTL,
            },
        };
        let op = if watermarks.is_empty() {
            op
        } else {
            op | HAS_WATERMARKS
        };
        self.start(op, effect.key());
        match effect {
            Effect::Flush { .. } | Effect::Clear { .. } => {}
            Effect::Expire { end, .. } => self.bytes.extend_from_slice(&end.to_le_bytes()),
            Effect::Discard { hidden, .. } => put_prefixed(&mut self.bytes, hidden),
            Effect::Others { kind, .. } => self.bytes.push(*kind as u8),
            Effect::Put { cell, value, .. } => {
                cell.encode(&mut self.bytes);
                put_prefixed(&mut self.bytes, value);
            }
            Effect::Remove { cell, .. } => cell.encode(&mut self.bytes),
            Effect::Copy { source, kind, .. } => {
                put_prefixed(&mut self.bytes, source);
                self.bytes.push(*kind as u8);
            }
            Effect::Cut { first, last, .. } => {
                put_prefixed(&mut self.bytes, first);
                // Most cuts remove one element.
                put_prefixed(&mut self.bytes, if last == first { &[] } else { last });
            }
            Effect::Add {
                kind,
                element,
                start,
                sum,
                ..
            } => {
                self.bytes.push(*kind as u8);
                put_prefixed(&mut self.bytes, element);
                put_varint(&mut self.bytes, *start);
                sum.encode(&mut self.bytes);
            }
            Effect::SetString {
                value,
                deadline,
                generation,
                ..
            } => {
                if *generation != 0 {
                    self.bytes.extend_from_slice(&generation.to_le_bytes());
                }
                if *deadline != NEVER {
                    self.bytes.extend_from_slice(&deadline.to_le_bytes());
                }
                put_prefixed(&mut self.bytes, value);
            }
        }
        if !watermarks.is_empty() {
            put_prefixed(&mut self.bytes, watermarks.0);
        }
        self.count += 1;
    }

    #[inline]
    fn start(&mut self, op: u8, key: Option<&[u8]>) {
        let Some(key) = key else {
            self.bytes.push(op);
            return;
        };
        let (from, to) = self.key_at;
        if to > from && self.bytes.get(from..to) == Some(key) {
            self.bytes.push(op | SAME_KEY);
            return;
        }
        self.bytes.push(op);
        put_prefixed(&mut self.bytes, key);
        self.key_at = (self.bytes.len() - key.len(), self.bytes.len());
    }
}
