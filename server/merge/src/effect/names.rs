//! The operands of effects: cells and numbers.

use crate::codec::{DecodeError, Reader, put_prefixed, put_varint, unzigzag, zigzag};

use crate::kind::Kind;
/// Name of the element of [`Kind::FieldExpiry`] that holds the order of a hash (rule 21).
pub(crate) const ROSTER: &[u8] = &[2];

/// Names a cell inside a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CellId<'a> {
    /// The creation of the key as this type.
    Type(Kind),
    /// The deadline.
    Ttl,
    /// An element of a type; a string's value is the element with the empty name, and an element of a list is
    /// named by its position.
    Element(Kind, &'a [u8]),
    /// The removal of the key, until every master has observed it (rule 24).
    Absence,
}

impl<'a> CellId<'a> {
    const TYPE: u8 = 0x40;
    const TTL: u8 = 0x50;
    const ABSENCE: u8 = 0x51;

    /// Returns the field of a hash whose expiry this cell holds (rule 20).
    pub fn expiring_field(self) -> Option<&'a [u8]> {
        match self {
            Self::Element(Kind::FieldExpiry, [1, field @ ..]) => Some(field),
            _ => None,
        }
    }

    /// Appends the encoded name.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Type(kind) => out.push(Self::TYPE | *kind as u8),
            Self::Ttl => out.push(Self::TTL),
            Self::Absence => out.push(Self::ABSENCE),
            Self::Element(kind, element) => {
                out.push(*kind as u8);
                put_prefixed(out, element);
            }
        }
    }

    /// Reads an encoded name.
    #[inline]
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let tag = reader.byte("cell tag")?;
        if tag >= Self::TTL {
            return match tag {
                Self::TTL => Ok(Self::Ttl),
                Self::ABSENCE => Ok(Self::Absence),
                _ => Err(reader.error("kind")),
            };
        }
        let kind = Kind::from_u8(tag & !Self::TYPE).ok_or(reader.error("kind"))?;
        if tag & Self::TYPE != 0 {
            return Ok(Self::Type(kind));
        }
        Ok(Self::Element(kind, reader.prefixed("element")?))
    }
}

/// A counter's sum. It stays an integer until a float is added.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Number {
    /// INCR, INCRBY, HINCRBY.
    Int(i64),
    /// INCRBYFLOAT, HINCRBYFLOAT, ZINCRBY.
    Float(f64),
}

impl Number {
    /// Appends the encoded number.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Int(value) => {
                out.push(0);
                put_varint(out, zigzag(*value));
            }
            Self::Float(value) => {
                out.push(1);
                out.extend_from_slice(&value.to_le_bytes());
            }
        }
    }

    /// Reads an encoded number.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        match reader.byte("number tag")? {
            0 => Ok(Self::Int(unzigzag(reader.varint("number")?))),
            1 => Ok(Self::Float(f64::from_bits(reader.fixed64("number")?))),
            _ => Err(reader.error("number tag")),
        }
    }
}
