//! Writes an RDB file in parts, so that neither the file nor a large collection has to fit in memory.
//!
//! The header is sent before the data is known. For Redis it names version 10, the last one that Redis 7.0 reads, and
//! every value uses an encoding of that version. The exception is a hash with expiring fields, for which Redis and
//! Valkey have incompatible encodings. A server that lacks the encoding refuses the file.

use super::key::KeyState;
use crate::dump::encode::{Dialect, Value};
use crate::dump::file::{END, EXPIRY_MS, SELECT};
use crate::dump::libraries::LIBRARY;
use crate::redis::rdb::checksum::crc64;
use crate::redis::rdb::length::put_number;
use crate::redis::rdb::output::Output;
use tandem_merge::Kind;

/// An RDB file that is being written.
pub struct RdbWriter<'s> {
    dialect: Dialect,
    sink: &'s mut dyn FnMut(&[u8]),
    out: Vec<u8>,
    checksum: u64,
    database: Option<u32>,
    /// Number of streams that were written without their state of `XADD IDMP` and `XNACK`.
    pub simplified_streams: u64,
}

impl std::fmt::Debug for RdbWriter<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RdbWriter").finish_non_exhaustive()
    }
}

impl<'s> RdbWriter<'s> {
    /// Begins a file, whose parts go to `sink`.
    pub fn new(dialect: Dialect, sink: &'s mut dyn FnMut(&[u8])) -> Self {
        let header = match dialect {
            Dialect::Redis => b"REDIS0010",
            Dialect::Valkey => b"VALKEY080",
            Dialect::Latest => b"REDIS0014",
        };
        Self {
            dialect,
            sink,
            out: header.to_vec(),
            checksum: 0,
            database: None,
            simplified_streams: 0,
        }
    }

    /// Writes the libraries of functions, from the hash that has their code.
    pub fn libraries(&mut self, state: &KeyState<'_>) {
        state.visit(Kind::Hash, |_, code| self.library(code));
    }

    /// Writes one library of functions.
    pub fn library(&mut self, code: &[u8]) {
        self.out.push(LIBRARY);
        self.string(code);
    }

    /// Writes a key, unless it is invisible. Databases can come in any order, and repeatedly.
    pub fn key(&mut self, database: u32, state: &KeyState<'_>) {
        let (Some(kind), Some(object)) = (state.kind(), state.object) else {
            return;
        };
        if self.database.replace(database) != Some(database) {
            self.out.push(SELECT);
            put_number(database.into(), &mut self.out);
        }
        if let Some(unix_ms) = state.expiry_ms() {
            self.out.push(EXPIRY_MS);
            self.out.extend(unix_ms.to_le_bytes());
        }
        let value = Value {
            draft: &state.draft(),
            key: state.key,
            kind,
            earliest: object.next_field_expiry(),
            present: state.present(),
            dialect: self.dialect,
        };
        self.simplified_streams +=
            u64::from(self.dialect != Dialect::Latest && value.needs_latest());
        self.out.push(value.encoding().0);
        self.string(state.key);
        value.write(self);
    }

    /// Ends the file with its checksum. No server loads a file without this end.
    pub fn finish(mut self) {
        self.out.push(END);
        self.pass_on(0);
        (self.sink)(&self.checksum.to_le_bytes());
    }
}

impl Output for RdbWriter<'_> {
    fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.out
    }

    fn pass_on(&mut self, bytes_min: usize) {
        if self.out.len() >= bytes_min {
            self.checksum = crc64(self.checksum, &self.out);
            (self.sink)(&self.out);
            self.out.clear();
        }
    }
}
