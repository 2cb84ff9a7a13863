//! Reads the content of a key. Anything that ends early or contradicts itself is `None`.

use super::packed;
use super::reader::{Reader, Room};
use tandem_merge::Kind;
use tandem_proto::number;

type Bytes = Vec<u8>;

/// Value of a key.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Content {
    /// A string.
    String(Bytes),
    /// The elements of a list.
    List(Vec<Bytes>),
    /// The elements of another type, with the values that the store keeps for them.
    Named(Kind, Vec<(Bytes, Bytes)>),
}

impl Content {
    /// Reads a type and what follows it (`rdbLoadObject` in Redis' `rdb.c`).
    pub(super) fn read(bytes: &[u8], room: &Room) -> Option<Self> {
        let (number, bytes) = bytes.split_first()?;
        let mut reader = Reader { bytes, room };
        let content = match number {
            0 => Self::String(reader.string()?),
            1 => Self::List(reader.strings(1)?),
            2 => named(Kind::Set, reader.strings(1)?)?,
            3 => Self::Named(Kind::Zset, reader.members(Reader::short_score)?),
            4 => named(Kind::Hash, reader.strings(2)?)?,
            5 => Self::Named(Kind::Zset, reader.members(Reader::score)?),
            10 => Self::List(packed::ziplist(&reader.string()?, room)?),
            11 => named(Kind::Set, packed::intset(&reader.string()?, room)?)?,
            12 => named(Kind::Zset, packed::ziplist(&reader.string()?, room)?)?,
            13 => named(Kind::Hash, packed::ziplist(&reader.string()?, room)?)?,
            14 => Self::List(reader.nodes(|reader| packed::ziplist(&reader.string()?, room))?),
            16 => named(Kind::Hash, packed::listpack(&reader.string()?, room)?)?,
            17 => named(Kind::Zset, packed::listpack(&reader.string()?, room)?)?,
            18 => Self::List(reader.nodes(|reader| match reader.length()? {
                1 => Some(vec![reader.element()?]),
                2 => packed::listpack(&reader.string()?, room),
                _ => None,
            })?),
            20 => named(Kind::Set, packed::listpack(&reader.string()?, room)?)?,
            _ => return None,
        };
        reader.bytes.is_empty().then_some(content)
    }

    /// Whether it is a collection without elements, which no key can hold.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::String(_) => false,
            Self::List(values) => values.is_empty(),
            Self::Named(_, elements) => elements.is_empty(),
        }
    }
}

/// The elements of a type from its parts in a row: names, or names and values.
fn named(kind: Kind, parts: Vec<Bytes>) -> Option<Content> {
    let elements = if kind == Kind::Set {
        parts.into_iter().map(|name| (name, Bytes::new())).collect()
    } else {
        let (pairs, []) = parts.as_chunks::<2>() else {
            return None;
        };
        let value = |text: &Bytes| match kind {
            Kind::Zset => number::parse_f64(text).map(|score| score.to_le_bytes().to_vec()),
            _ => Some(text.clone()),
        };
        let pairs = pairs.iter();
        let pairs = pairs.map(|[name, text]| Some((name.clone(), value(text)?)));
        pairs.collect::<Option<Vec<_>>>()?
    };
    Some(Content::Named(kind, elements))
}
