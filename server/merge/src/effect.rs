//! Effects: the changes that a record makes to cells. They are net per cell and absolute, so replay is idempotent.
//!
//! The order within a record is: flush or copies, clears, expiries, other types, cuts, removes and puts, adds. An
//! effect omits its key if the previous effect has the same one. Watermarks (rule 9) contain full origins, not indexes.
//!
//! ```text
//! op u8 (bit 7: has watermarks, bit 6: same key) | [key] | fields of the op | [watermarks: length, bytes]
//! ```

mod names;
mod watermark;

pub use crate::kind::Kind;
pub(crate) use names::ROSTER;
pub use names::{CellId, Number};
pub use watermark::{Watermark, Watermarks};

use crate::codec::{DecodeError, Reader, put_prefixed, put_varint};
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
    /// `DEL`: removes all observed content of the key.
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
            | Self::Others { key, .. }
            | Self::Put { key, .. }
            | Self::Remove { key, .. }
            | Self::Cut { key, .. }
            | Self::Copy { key, .. }
            | Self::Add { key, .. }
            | Self::SetString { key, .. } => Some(key),
        }
    }

    /// Whether the effect is a put, an add or a `SET`.
    pub fn writes_content(&self) -> bool {
        matches!(
            self,
            Self::Put { .. } | Self::Add { .. } | Self::SetString { .. }
        )
    }

    /// Returns the effect's watermarks.
    #[inline]
    pub fn watermarks(&self) -> Watermarks<'a> {
        match self {
            Self::Flush { watermarks }
            | Self::Clear { watermarks, .. }
            | Self::Expire { watermarks, .. }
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
            Effect::Others { .. } => OTHERS,
            Effect::Put { .. } => PUT,
            Effect::Remove { .. } => REMOVE,
            Effect::Cut { .. } => CUT,
            Effect::Copy { moves: false, .. } => COPY,
            Effect::Copy { moves: true, .. } => MOVE,
            Effect::Add { .. } => ADD,
            Effect::SetString {
                deadline: NEVER, ..
            } => SET,
            Effect::SetString { .. } => SET_TTL,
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
                value, deadline, ..
            } => {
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

/// Decodes the effects of a record in order.
#[derive(Debug, Clone)]
pub struct EffectReader<'a> {
    reader: Reader<'a>,
    key: &'a [u8],
}

impl<'a> EffectReader<'a> {
    /// Creates a reader for the output of an [`EffectWriter`].
    pub fn new(effects: &'a [u8]) -> Self {
        Self {
            reader: Reader::new(effects),
            key: &[],
        }
    }

    /// Returns the size of the effects that are left, in bytes.
    #[inline]
    pub fn bytes_left(&self) -> usize {
        self.reader.rest().len()
    }

    /// Whether the next effect omits its key, because it is that of the last one.
    #[inline]
    pub fn has_more_on_key(&self) -> bool {
        self.reader
            .rest()
            .first()
            .is_some_and(|tag| tag & SAME_KEY != 0)
    }

    /// Returns the cell and the value of the next effect, if that is a valid put on the same key without watermarks.
    #[inline]
    pub(crate) fn next_put(&mut self) -> Option<(CellId<'a>, &'a [u8])> {
        let mut reader = self.reader;
        if reader.byte("effect op") != Ok(PUT | SAME_KEY) {
            return None;
        }
        let cell = CellId::decode(&mut reader).ok()?;
        let value = reader.prefixed("value").ok()?;
        self.reader = reader;
        Some((cell, value))
    }

    /// Returns the next effect if it and `last` put or remove elements of one type of one key, without watermarks. An
    /// effect that is invalid, or for which `take` returns false, is left for [`Self::next_effect`].
    #[inline]
    pub(crate) fn next_like(
        &mut self,
        last: &Effect<'_>,
        take: impl FnOnce(&Effect<'a>) -> bool,
    ) -> Option<Effect<'a>> {
        let (effect, rest) = self.peek_like(last).filter(|(effect, _)| take(effect))?;
        self.reader = rest;
        Some(effect)
    }

    #[inline]
    fn peek_like(&self, last: &Effect<'_>) -> Option<(Effect<'a>, Reader<'a>)> {
        let (op, kind) = match last {
            _ if self.reader.is_empty() => return None,
            Effect::Put {
                cell: CellId::Element(kind, _),
                ..
            } => (PUT, kind),
            Effect::Remove {
                cell: CellId::Element(kind, _),
                ..
            } => (REMOVE, kind),
            _ => return None,
        };
        let mut reader = self.reader;
        if reader.byte("effect op") != Ok(op | SAME_KEY) {
            return None;
        }
        let (key, watermarks) = (self.key, Watermarks::default());
        let is_alike =
            |cell: &CellId<'_>| matches!(cell, CellId::Element(other, _) if other == kind);
        let cell = CellId::decode(&mut reader).ok().filter(is_alike)?;
        let effect = if op == PUT {
            Effect::Put {
                key,
                cell,
                value: reader.prefixed("value").ok()?,
                watermarks,
            }
        } else {
            Effect::Remove {
                key,
                cell,
                watermarks,
            }
        };
        Some((effect, reader))
    }

    /// Returns the next effect, or `None` at the end.
    #[expect(
        clippy::inline_always,
        reason = "an effect is large, and copying it out stalls the processor"
    )]
    #[inline(always)]
    pub fn next_effect(&mut self) -> Result<Option<Effect<'a>>, DecodeError> {
        if self.reader.is_empty() {
            return Ok(None);
        }
        let reader = &mut self.reader;
        let tag = reader.byte("effect op")?;
        let op = tag & !(HAS_WATERMARKS | SAME_KEY);
        if op != FLUSH && tag & SAME_KEY == 0 {
            self.key = reader.prefixed("key")?;
        }
        let key = self.key;
        let mut effect = match op {
            FLUSH => Effect::Flush {
                watermarks: Watermarks::default(),
            },
            CLEAR => Effect::Clear {
                key,
                watermarks: Watermarks::default(),
            },
            EXPIRE => Effect::Expire {
                key,
                end: reader.fixed64("end")?,
                watermarks: Watermarks::default(),
            },
            OTHERS => Effect::Others {
                key,
                kind: kind(reader)?,
                watermarks: Watermarks::default(),
            },
            PUT => {
                let cell = CellId::decode(reader)?;
                Effect::Put {
                    key,
                    cell,
                    value: reader.prefixed("value")?,
                    watermarks: Watermarks::default(),
                }
            }
            REMOVE => Effect::Remove {
                key,
                cell: CellId::decode(reader)?,
                watermarks: Watermarks::default(),
            },
            CUT => {
                let first = reader.prefixed("first position")?;
                let last = reader.prefixed("last position")?;
                let last = if last.is_empty() { first } else { last };
                Effect::Cut { key, first, last }
            }
            COPY | MOVE => Effect::Copy {
                key,
                source: reader.prefixed("source")?,
                kind: kind(reader)?,
                moves: op == MOVE,
                watermarks: Watermarks::default(),
            },
            ADD => Effect::Add {
                key,
                kind: kind(reader)?,
                element: reader.prefixed("element")?,
                start: reader.varint("start")?,
                sum: Number::decode(reader)?,
            },
            SET | SET_TTL => {
                let deadline = if op == SET {
                    NEVER
                } else {
                    reader.fixed64("deadline")?
                };
                let value = reader.prefixed("value")?;
                Effect::SetString {
                    key,
                    value,
                    deadline,
                    watermarks: Watermarks::default(),
                }
            }
            _ => return Err(reader.error("effect op")),
        };
        if tag & HAS_WATERMARKS != 0 {
            set_watermarks(&mut effect, Watermarks(reader.prefixed("watermarks")?));
        }
        Ok(Some(effect))
    }
}

fn kind(reader: &mut Reader<'_>) -> Result<Kind, DecodeError> {
    let number = reader.byte("kind")?;
    Kind::from_u8(number).ok_or(reader.error("kind"))
}

fn set_watermarks<'a>(effect: &mut Effect<'a>, new: Watermarks<'a>) {
    match effect {
        Effect::Flush { watermarks }
        | Effect::Clear { watermarks, .. }
        | Effect::Expire { watermarks, .. }
        | Effect::Others { watermarks, .. }
        | Effect::Put { watermarks, .. }
        | Effect::Remove { watermarks, .. }
        | Effect::Copy { watermarks, .. }
        | Effect::SetString { watermarks, .. } => *watermarks = new,
        Effect::Cut { .. } | Effect::Add { .. } => {}
    }
}
