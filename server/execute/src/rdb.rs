//! The primitives of Redis' RDB format: lengths, strings, packed collections and the checksum. `dump` builds values and
//! files from them.

pub(crate) mod checksum;
pub(crate) mod length;
pub(crate) mod packed;
pub(crate) mod reader;
