//! Reads a value of any type and encoding (`rdbLoadObject` in Redis' `rdb.c`).

use super::numbering::Numbering;
use super::piece::Piece;
use super::stream;
use super::template::Templates;
use crate::bloom;
use crate::json;
use crate::redis::rdb::module;
use crate::redis::rdb::packed::{Encoding, Packed};
use crate::redis::rdb::reader::{RdbError, Reader, parse_score};
use std::io::Read;
use tandem_merge::Kind;

/// Reads a value of the RDB type `number`, and passes its pieces to `take`.
pub(super) fn read<R: Read, E: From<RdbError>>(
    reader: &mut Reader<R>,
    number: u8,
    numbering: Numbering,
    templates: &Templates,
    take: &mut dyn FnMut(Piece) -> Result<(), E>,
) -> Result<(), E> {
    use Encoding::{Intset, Listpack, Ziplist, Zipmap};
    if !numbering.has_type(number) {
        return Err(RdbError::Type(number).into());
    }
    let mut value = ValueReader { reader, take };
    match number {
        0 => value.string(Piece::String),
        1 => value.each(|from| from.string().map(Piece::Item)),
        2 => value.each(|from| from.string().map(Piece::Member)),
        3 => value.each(|from| Ok(Piece::Scored(from.string()?, from.text_score()?))),
        4 => value.each(|from| Ok(Piece::Field(from.string()?, from.string()?))),
        5 => value.each(|from| Ok(Piece::Scored(from.string()?, from.binary_score()?))),
        module::TYPE => value.module(),
        9 => value.packed(Zipmap, field),
        10 => value.packed(Ziplist, item),
        11 => value.packed(Intset, member),
        12 => value.packed(Ziplist, scored),
        13 => value.packed(Ziplist, field),
        14 => (0..value.reader.length()?).try_for_each(|_| value.packed(Ziplist, item)),
        15 => value.stream(1),
        16 => value.packed(Listpack, field),
        17 => value.packed(Listpack, scored),
        18 => (0..value.reader.length()?).try_for_each(|_| match value.reader.length()? {
            1 => value.string(Piece::Item),
            2 => value.packed(Listpack, item),
            _ => Err(RdbError::Invalid("list node").into()),
        }),
        19 => value.stream(2),
        20 => value.packed(Listpack, member),
        21 => value.stream(3),
        22 => value.each(|from| Ok(field_until(from.string()?, from.string()?, from.time()?))),
        24 => {
            let earliest_ms = value.reader.time()?;
            value.each(|from| {
                let distance = from.length()?.checked_sub(1);
                let unix_ms = distance.map_or(0, |ms| earliest_ms.saturating_add_unsigned(ms));
                Ok(field_until(from.string()?, from.string()?, unix_ms))
            })
        }
        25 => {
            value.reader.time()?;
            value.packed(Listpack, |from| {
                Ok(field_until(from.text()?, from.text()?, from.integer()?))
            })
        }
        26 => value.stream(4),
        27 => value.stream(5),
        28 => Err(RdbError::Array.into()),
        29..=32 => templates.read_hash(value.reader, number, value.take),
        _ => Err(RdbError::Type(number).into()),
    }
}

/// Skips the rest of a value that [`read`] has refused with `error`. Returns `false` if its end is unknown.
pub(super) fn skip_rest(
    reader: &mut Reader<impl Read>,
    number: u8,
    error: &RdbError,
) -> Result<bool, RdbError> {
    match (number, error) {
        (0, RdbError::TooLarge(_)) => reader.skip_refused()?,
        (module::TYPE, RdbError::Module(..) | RdbError::Value(_) | RdbError::TooLarge(_)) => {
            reader.skip_refused()?;
            module::skip_fields(reader)?;
        }
        (_, RdbError::Array) => skip_array(reader)?,
        _ => return Ok(false),
    }
    Ok(true)
}

/// Skips a sparse array of Redis 8.8: a count, an optional cursor, and each element's index, tag and value.
fn skip_array(reader: &mut Reader<impl Read>) -> Result<(), RdbError> {
    let count = reader.length()?;
    if reader.length()? != 0 {
        reader.skip_lengths(1)?;
    }
    for _ in 0..count {
        reader.skip_lengths(1)?;
        match reader.length()? {
            0 | 3 => reader.skip_string()?,
            1 | 2 => _ = reader.array::<8>()?,
            _ => return Err(RdbError::Invalid("array")),
        }
    }
    Ok(())
}

struct ValueReader<'v, R, E> {
    reader: &'v mut Reader<R>,
    take: &'v mut dyn FnMut(Piece) -> Result<(), E>,
}

impl<R: Read, E: From<RdbError>> ValueReader<'_, R, E> {
    fn string(&mut self, piece: fn(Vec<u8>) -> Piece) -> Result<(), E> {
        (self.take)(piece(self.reader.string()?))
    }

    /// Reads a count and that many elements.
    fn each(&mut self, read: impl Fn(&mut Reader<R>) -> Result<Piece, RdbError>) -> Result<(), E> {
        (0..self.reader.length()?).try_for_each(|_| (self.take)(read(self.reader)?))
    }

    /// Reads a string and the elements that are packed in it.
    fn packed(
        &mut self,
        encoding: Encoding,
        read: fn(&mut Packed<'_>) -> Result<Piece, RdbError>,
    ) -> Result<(), E> {
        let bytes = self.reader.string()?;
        let mut packed = Packed::open(&bytes, encoding)?;
        while !packed.is_empty() {
            (self.take)(read(&mut packed)?)?;
        }
        Ok(())
    }

    fn module(&mut self) -> Result<(), E> {
        let (name, version) = module::id(self.reader)?;
        if (name.as_str(), version) == (Kind::Bloom.name(), bloom::rdb::VERSION) {
            bloom::rdb::read(self.reader, &mut |piece| (self.take)(Piece::Filter(piece)))?;
        } else if name == Kind::Json.name() && json::rdb::VERSIONS.contains(&version) {
            module::expect_string(self.reader)?;
            let (text, changes) = json::rdb::read(version, self.reader.string()?)?;
            (self.take)(Piece::Document(text, changes.into()))?;
        } else {
            return Err(RdbError::Module(name, version).into());
        }
        Ok(module::expect(module::END, self.reader)?)
    }

    fn stream(&mut self, revision: u8) -> Result<(), E> {
        let mut take = |piece| (self.take)(Piece::Stream(piece));
        stream::read(self.reader, revision, &mut take)
    }
}

fn item(from: &mut Packed<'_>) -> Result<Piece, RdbError> {
    from.text().map(Piece::Item)
}

fn member(from: &mut Packed<'_>) -> Result<Piece, RdbError> {
    from.text().map(Piece::Member)
}

fn scored(from: &mut Packed<'_>) -> Result<Piece, RdbError> {
    Ok(Piece::Scored(from.text()?, parse_score(&from.text()?)?))
}

fn field(from: &mut Packed<'_>) -> Result<Piece, RdbError> {
    Ok(Piece::Field(from.text()?, from.text()?))
}

/// Returns a field, which expires if the time is positive.
fn field_until(name: Vec<u8>, value: Vec<u8>, unix_ms: i64) -> Piece {
    match unix_ms {
        1.. => Piece::ExpiringField(name, value, unix_ms),
        _ => Piece::Field(name, value),
    }
}
