//! Recognizes the strings that hold a HyperLogLog.
//!
//! Pika hashes the items with another function than Redis and Tandem, so neither format can be converted to the other.

use anyhow::Result;

use super::pika::Pika;
use super::remote::Remote;

/// The problem with a HyperLogLog that has been copied to or from Pika.
pub(crate) const NOT_CONVERTED: &str =
    "it looks like a HyperLogLog, and Pika has its own format for those; add its items again";

/// Pika's format has one byte for each of 2^17 registers, and nothing else.
pub(crate) const PIKA_BYTES: usize = 1 << 17;
/// Greatest value of a register, with the 15 bits that remain of Pika's hash.
const PIKA_RANK_MAX: u8 = 16;
const REDIS_MAGIC: &[u8] = b"HYLL";

/// The features of a string that tell the formats.
#[derive(Clone, Copy, Default)]
pub(crate) struct Shape {
    bytes: usize,
    has_magic: bool,
    has_high_byte: bool,
}

impl Shape {
    /// Adds the next part of the string.
    pub(super) fn add(&mut self, part: &[u8]) {
        self.has_magic |= self.bytes == 0 && part.starts_with(REDIS_MAGIC);
        self.has_high_byte = self.has_high_byte || part.iter().any(|byte| *byte > PIKA_RANK_MAX);
        self.bytes += part.len();
    }

    /// Whether the string at a key of this server, which is a Pika, is a HyperLogLog in either format. In Pika 3, a
    /// sparse bitmap of the same size cannot be told from one.
    pub(crate) async fn is_hyperloglog(self, remote: &mut Remote, key: &[u8]) -> Result<bool> {
        if self.bytes != PIKA_BYTES || self.has_high_byte {
            return Ok(self.has_magic);
        }
        if !remote.dialect.pika().is_some_and(Pika::has_strict_types) {
            return Ok(true);
        }
        let count = remote.call(&[b"PFCOUNT", key]).await?;
        Ok(!count
            .as_error()
            .is_some_and(|text| text.contains("WRONGTYPE")))
    }
}
