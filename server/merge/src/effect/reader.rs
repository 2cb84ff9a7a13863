//! Decodes the effects of a record.

use super::{
    ADD, CLEAR, COPY, CUT, DISCARD, EXPIRE, FLUSH, HAS_WATERMARKS, MOVE, NAMED_SET, NAMED_SET_TTL,
    OTHERS, PUT, REMOVE, SAME_KEY, SET, SET_TTL,
};
use super::{CellId, Effect, Kind, Number, Watermarks};
use crate::codec::{DecodeError, Reader};
use crate::generation::Naming;
use crate::stamp::{NEVER, Stamp};

/// Returns the generation with which a record replaces a key, if it names one. A copy has it as its stamp.
pub fn generation_of(effects: &[u8], key: &[u8]) -> Option<Stamp> {
    let mut reader = EffectReader::new(effects);
    let mut all = std::iter::from_fn(|| reader.next_effect().ok().flatten());
    all.find_map(|effect| match effect {
        Effect::Put {
            key: other,
            cell: CellId::Type(_),
            value,
            ..
        } if other == key => {
            let (generation, naming) = Naming::of_value(value, 0)?;
            naming.dates_elements.then_some(generation)
        }
        _ => None,
    })
}

/// Decodes the effects of a record in order.
#[derive(Debug, Clone)]
pub struct EffectReader<'a> {
    reader: Reader<'a>,
    key: &'a [u8],
}

impl<'a> EffectReader<'a> {
    /// Creates a reader for the output of an [`EffectWriter`](super::EffectWriter).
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
        let watermarks = Watermarks::default();
        let mut effect = match op {
            FLUSH => Effect::Flush { watermarks },
            CLEAR => Effect::Clear { key, watermarks },
            EXPIRE => Effect::Expire {
                key,
                end: reader.fixed64("end")?,
                watermarks,
            },
            DISCARD => Effect::Discard {
                key,
                hidden: reader.prefixed("hidden content")?,
                watermarks,
            },
            OTHERS => Effect::Others {
                key,
                kind: kind(reader)?,
                watermarks,
            },
            PUT => {
                let cell = CellId::decode(reader)?;
                Effect::Put {
                    key,
                    cell,
                    value: reader.prefixed("value")?,
                    watermarks,
                }
            }
            REMOVE => Effect::Remove {
                key,
                cell: CellId::decode(reader)?,
                watermarks,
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
                watermarks,
            },
            ADD => Effect::Add {
                key,
                kind: kind(reader)?,
                element: reader.prefixed("element")?,
                start: reader.varint("start")?,
                sum: Number::decode(reader)?,
            },
            SET | SET_TTL | NAMED_SET | NAMED_SET_TTL => {
                let generation = if op < NAMED_SET {
                    0
                } else {
                    reader.fixed64("generation")?
                };
                let deadline = if matches!(op, SET | NAMED_SET) {
                    NEVER
                } else {
                    reader.fixed64("deadline")?
                };
                let value = reader.prefixed("value")?;
                Effect::SetString {
                    key,
                    value,
                    deadline,
                    generation,
                    watermarks,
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
        | Effect::Discard { watermarks, .. }
        | Effect::Others { watermarks, .. }
        | Effect::Put { watermarks, .. }
        | Effect::Remove { watermarks, .. }
        | Effect::Copy { watermarks, .. }
        | Effect::SetString { watermarks, .. } => *watermarks = new,
        Effect::Cut { .. } | Effect::Add { .. } => {}
    }
}
