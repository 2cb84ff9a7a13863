//! The footer of a dump: the version of its format, and a checksum of everything before.

use super::numbering::Numbering;
use crate::redis::rdb::checksum::crc64;

/// Size of version and checksum.
const BYTES: usize = 10;

/// Error for a dump with an invalid footer.
pub(super) const DAMAGED: &str = "DUMP payload version or checksum are wrong";

/// A dump without its footer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Content<'p> {
    pub(super) bytes: &'p [u8],
    pub(super) numbering: Numbering,
}

/// Appends the footer.
pub(super) fn put(version: u16, out: &mut Vec<u8>) {
    out.extend_from_slice(&version.to_le_bytes());
    let checksum = crc64(0, out);
    out.extend_from_slice(&checksum.to_le_bytes());
}

/// Returns the content before the footer, if the footer is valid.
pub(super) fn split(payload: &[u8]) -> Option<Content<'_>> {
    let length = payload.len().checked_sub(BYTES)?;
    let (content, footer) = payload.split_at(length);
    let version = u16::from_le_bytes([footer[0], footer[1]]);
    let checksum = crc64(0, &payload[..length + 2]).to_le_bytes();
    // Redis 8.10 replicates `HIMPORT` as a `RESTORE` without a checksum.
    let is_valid = checksum == footer[2..] || [0; 8] == footer[2..];
    is_valid.then_some(Content {
        bytes: content,
        numbering: Numbering::of_dump(version),
    })
}
