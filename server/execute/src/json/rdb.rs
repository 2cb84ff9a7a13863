//! The RDB encodings of a document. Each is one string: JSON in version 3, CBOR in version 4, and in version 5 a byte
//! that says whether the CBOR after it refers to shared strings.

use super::cbor;
use super::packed::Packed;
use crate::redis::rdb::reader::RdbError;
use std::ops::RangeInclusive;

/// The version that is written. Redis and Valkey read it.
pub(crate) const VERSION: u64 = 3;
pub(crate) const VERSIONS: RangeInclusive<u64> = VERSION..=5;

/// Returns a document as JSON and packed.
pub(crate) fn read(version: u64, bytes: Vec<u8>) -> Result<(Vec<u8>, Packed), RdbError> {
    let refused = |reason| RdbError::Value(format!("the document is refused with: {reason}"));
    let (value, text) = match (version, &bytes[..]) {
        (VERSION, _) => (Packed::parse(&bytes).map_err(refused)?, bytes),
        (4, encoded) | (_, [0, encoded @ ..]) => {
            let text = cbor::to_text(encoded)
                .ok_or(RdbError::Invalid("document, or one beyond the limits"))?;
            (Packed::of_canonical(&text), text)
        }
        _ => {
            let reason = "the document shares its strings, which is not supported; use `tandem copy` instead";
            return Err(RdbError::Value(reason.into()));
        }
    };
    Ok((text, value))
}
