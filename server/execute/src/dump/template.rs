//! The hash templates of Redis 8.10: lists of field names that several hashes share. A file defines each template
//! before its keys, while a dump contains its own.
//!
//! ```text
//! definition = id, count, name...
//! names      = 0, listpack of names | 1, count, name...
//! type 29    = names, listpack: id, value...         type 30 = listpack: id, value...
//! type 31    = names, value...                       type 32 = id, value...
//! ```

use super::piece::Piece;
use crate::redis::rdb::packed::{Encoding, Packed};
use crate::redis::rdb::reader::{RdbError, Reader};
use std::collections::BTreeMap;
use std::io::Read;
use tandem_merge::record::RECORD_BYTES_MAX;

const INVALID: RdbError = RdbError::Invalid("hash template");

type Names = Vec<Vec<u8>>;

/// The templates of a file, by their ids.
#[derive(Debug, Default)]
pub(super) struct Templates(BTreeMap<u64, Names>);

impl Templates {
    /// Reads a definition.
    pub(super) fn define(&mut self, reader: &mut Reader<impl Read>) -> Result<(), RdbError> {
        let id = reader.length()?;
        let replaced = self.0.insert(id, counted_names(reader)?);
        replaced.is_none().then_some(()).ok_or(INVALID)
    }

    /// Reads a hash of one of the four types, and passes its fields to `take`.
    pub(super) fn read_hash<E: From<RdbError>>(
        &self,
        reader: &mut Reader<impl Read>,
        number: u8,
        take: &mut dyn FnMut(Piece) -> Result<(), E>,
    ) -> Result<(), E> {
        let own = matches!(number, 29 | 31)
            .then(|| own_names(reader))
            .transpose()?;
        if matches!(number, 31 | 32) {
            let names = match &own {
                Some(names) => names,
                None => self.0.get(&reader.length()?).ok_or(INVALID)?,
            };
            for name in names {
                take(Piece::Field(name.clone(), reader.string()?))?;
            }
            return Ok(());
        }
        let bytes = reader.string()?;
        let mut values = Packed::open(&bytes, Encoding::Listpack)?;
        let id = values.integer()? as u64;
        for name in own.as_ref().or(self.0.get(&id)).ok_or(INVALID)? {
            take(Piece::Field(name.clone(), values.text()?))?;
        }
        Ok(values.is_empty().then_some(()).ok_or(INVALID)?)
    }
}

fn own_names(reader: &mut Reader<impl Read>) -> Result<Names, RdbError> {
    match reader.length()? {
        0 => {
            let bytes = reader.string()?;
            let mut packed = Packed::open(&bytes, Encoding::Listpack)?;
            collect(std::iter::from_fn(|| {
                (!packed.is_empty()).then(|| packed.text())
            }))
        }
        1 => counted_names(reader),
        _ => Err(INVALID),
    }
}

fn counted_names(reader: &mut Reader<impl Read>) -> Result<Names, RdbError> {
    let count = reader.length()?;
    collect((0..count).map(|_| reader.string()))
}

/// Collects at least one name, within the memory of one record.
fn collect(input: impl Iterator<Item = Result<Vec<u8>, RdbError>>) -> Result<Names, RdbError> {
    let mut names = Names::new();
    let mut bytes = 0;
    for name in input {
        let name = name?;
        bytes += size_of_val(&name) + name.len();
        if bytes > RECORD_BYTES_MAX {
            return Err(RdbError::TooLarge(bytes));
        }
        names.push(name);
    }
    (!names.is_empty()).then_some(names).ok_or(INVALID)
}
