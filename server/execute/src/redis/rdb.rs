//! Redis' RDB format: lengths, strings, packed collections, the checksum, and the encoder of values.

pub(crate) mod checksum;
pub(crate) mod length;
pub(crate) mod packed;
pub(crate) mod reader;
pub(crate) mod value;
