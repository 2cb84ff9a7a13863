//! The footer of a dump: the version of its format, and a checksum of everything before.

use crate::redis::rdb::checksum::crc64;

/// Size of version and checksum.
const BYTES: usize = 10;

/// Error for a dump with an invalid footer.
pub(super) const DAMAGED: &str = "DUMP payload version or checksum are wrong";

/// Whether a version can be read: those up to Redis 8.8, and that of Valkey 9.
pub(super) fn is_known(version: u16) -> bool {
    matches!(version, 0..=14 | 80)
}

/// Appends the footer.
pub(super) fn put(version: u16, out: &mut Vec<u8>) {
    out.extend_from_slice(&version.to_le_bytes());
    let checksum = crc64(0, out);
    out.extend_from_slice(&checksum.to_le_bytes());
}

/// Returns the content before the footer, if the footer is valid.
pub(super) fn split(payload: &[u8]) -> Option<&[u8]> {
    let length = payload.len().checked_sub(BYTES)?;
    let (content, footer) = payload.split_at(length);
    let version = u16::from_le_bytes([footer[0], footer[1]]);
    let checksum = crc64(0, &payload[..length + 2]).to_le_bytes();
    (is_known(version) && checksum == footer[2..]).then_some(content)
}
