//! The values of modules in RDB data: an id, then fields that each begin with their type, and an end.

use super::length::put_number;
use super::reader::{RdbError, Reader};
use std::io::Read;

/// The RDB type of all values of modules.
pub(crate) const TYPE: u8 = 7;

pub(crate) const END: u8 = 0;
const SIGNED: u8 = 1;
const UNSIGNED: u8 = 2;
const FLOAT: u8 = 3;
const DOUBLE: u8 = 4;
const STRING: u8 = 5;

/// An id has nine characters of this alphabet, and a version of ten bits.
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

pub(crate) fn put_id(name: &str, version: u64, out: &mut Vec<u8>) {
    let digits = name
        .bytes()
        .filter_map(|byte| ALPHABET.iter().position(|it| *it == byte));
    put_number(
        digits.fold(0, |id, digit| id << 6 | digit as u64) << 10 | version,
        out,
    );
}

/// Reads the name of a type and the version of its encoding.
pub(crate) fn id(reader: &mut Reader<impl Read>) -> Result<(String, u64), RdbError> {
    let id = reader.length()?;
    let name = (0..9)
        .rev()
        .map(|at| char::from(ALPHABET[(id >> (10 + 6 * at)) as usize % 64]));
    Ok((name.collect(), id % 1024))
}

pub(crate) fn put_unsigned(number: u64, out: &mut Vec<u8>) {
    out.push(UNSIGNED);
    put_number(number, out);
}

pub(crate) fn put_double(number: f64, out: &mut Vec<u8>) {
    out.push(DOUBLE);
    out.extend(number.to_le_bytes());
}

/// Writes all of a string but its bytes.
pub(crate) fn begin_string(length: u64, out: &mut Vec<u8>) {
    out.push(STRING);
    put_number(length, out);
}

pub(crate) fn expect(field: u8, reader: &mut Reader<impl Read>) -> Result<(), RdbError> {
    (reader.length()? == u64::from(field))
        .then_some(())
        .ok_or(RdbError::Invalid("module field"))
}

/// Reads the type of a field that has to be a string.
pub(crate) fn expect_string(reader: &mut Reader<impl Read>) -> Result<(), RdbError> {
    expect(STRING, reader)
}

pub(crate) fn unsigned(reader: &mut Reader<impl Read>) -> Result<u64, RdbError> {
    expect(UNSIGNED, reader)?;
    reader.length()
}

pub(crate) fn double(reader: &mut Reader<impl Read>) -> Result<f64, RdbError> {
    expect(DOUBLE, reader)?;
    reader.array().map(f64::from_le_bytes)
}

/// Skips all fields up to the end. Returns the number of strings among them.
pub(crate) fn skip_fields(reader: &mut Reader<impl Read>) -> Result<u64, RdbError> {
    let mut strings = 0;
    loop {
        match u8::try_from(reader.length()?) {
            Ok(END) => return Ok(strings),
            Ok(SIGNED | UNSIGNED) => reader.skip_lengths(1)?,
            Ok(FLOAT) => _ = reader.array::<4>()?,
            Ok(DOUBLE) => _ = reader.array::<8>()?,
            Ok(STRING) => {
                reader.skip_string()?;
                strings += 1;
            }
            _ => return Err(RdbError::Invalid("module field")),
        }
    }
}
