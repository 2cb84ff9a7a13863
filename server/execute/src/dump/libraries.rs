//! Libraries of functions in the format of Redis' RDB files: FUNCTION DUMP and RESTORE.

use super::footer;
use crate::dump::encode::VERSION;
use crate::redis::rdb::length::put_string;
use crate::redis::rdb::reader::Reader;
use tandem_merge::record::RECORD_BYTES_MAX;

/// Opcode that precedes the code of a library (`RDB_OPCODE_FUNCTION2` in Redis' `rdb.h`).
pub(crate) const LIBRARY: u8 = 245;

/// Serializes the code of libraries as FUNCTION DUMP does.
pub fn dump_libraries<'c>(codes: impl IntoIterator<Item = &'c [u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    for code in codes {
        out.push(LIBRARY);
        put_string(code, &mut out);
    }
    footer::put(VERSION, &mut out);
    out
}

/// Returns the code of the libraries in a dump.
///
/// # Errors
/// Returns Redis' error message for an invalid dump.
pub fn read_libraries(payload: &[u8]) -> Result<Vec<Vec<u8>>, &'static str> {
    let bytes = footer::split(payload).ok_or(footer::DAMAGED)?.bytes;
    let mut reader = Reader::new(bytes);
    let (mut codes, mut total) = (Vec::new(), 0);
    while let Ok(kind) = reader.byte() {
        if kind != LIBRARY {
            return Err("given type is not a function");
        }
        let code = reader.string().ok().filter(|code| {
            total += size_of_val(code) + code.len();
            total <= RECORD_BYTES_MAX
        });
        codes.push(code.ok_or("failed loading the given functions payload")?);
    }
    Ok(codes)
}

#[test]
fn libraries_survive_a_round_trip() {
    let codes = [&b"#!lua name=a\n"[..], &[b'x'; 100]];
    let dump = dump_libraries(codes);
    assert_eq!(
        read_libraries(&dump),
        Ok(codes.map(<[u8]>::to_vec).to_vec())
    );
    assert_eq!(read_libraries(&dump_libraries([])), Ok(Vec::new()));
    assert_eq!(read_libraries(&dump[1..]), Err(footer::DAMAGED));
}
