//! The footer of a dump: the version of its format, and a checksum of everything before.

use super::checksum::crc64;

/// The version that is written.
const VERSION: u16 = 8;
/// The latest one that is read: that of Redis 8.
const VERSION_MAX: u16 = 12;
/// Bytes of both.
const BYTES: usize = 10;

/// Error for a dump with an invalid footer.
pub(super) const DAMAGED: &str = "DUMP payload version or checksum are wrong";

/// Ends a dump.
pub(super) fn put(out: &mut Vec<u8>) {
    out.extend_from_slice(&VERSION.to_le_bytes());
    let checksum = crc64(out);
    out.extend_from_slice(&checksum.to_le_bytes());
}

/// Returns what stands before the end, if that is right.
pub(super) fn split(payload: &[u8]) -> Option<&[u8]> {
    let length = payload.len().checked_sub(BYTES)?;
    let (content, footer) = payload.split_at(length);
    let version = u16::from_le_bytes([footer[0], footer[1]]);
    let checksum = crc64(&payload[..length + 2]).to_le_bytes();
    (version <= VERSION_MAX && checksum == footer[2..]).then_some(content)
}
