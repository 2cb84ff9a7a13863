//! Reads an RDB file or the snapshot of a full synchronization, one key at a time (`rdbLoadRio` in Redis' `rdb.c`).
//!
//! After a key that cannot be read, the rest of the file is searched for others, so that one error names them all.

use super::libraries::LIBRARY;
use super::numbering::Numbering;
use super::piece::Piece;
use super::template::Templates;
use super::value;
use crate::redis::rdb::module;
use crate::redis::rdb::reader::{RdbError, Reader};
use std::io::Read;

const TEMPLATE: u8 = 242;
const KEY_METADATA: u8 = 243;
/// Valkey's meaning of the same number.
const SLOT_IMPORT: u8 = 243;
const SLOT_INFO: u8 = 244;
const MODULE_METADATA: u8 = 247;
const IDLE_TIME: u8 = 248;
const FREQUENCY: u8 = 249;
const METADATA: u8 = 250;
const TABLE_SIZES: u8 = 251;
pub(crate) const EXPIRY_MS: u8 = 252;
const EXPIRY_SECONDS: u8 = 253;
pub(crate) const SELECT: u8 = 254;
pub(crate) const END: u8 = 255;

/// The types under which the search modules of Redis and Valkey store their indexes.
const INDEX_TYPES: [&str; 2] = ["ft_index0", "Vk-Search"];
/// Most keys that an error names, and most bytes of each name.
const NAMED_KEYS_MAX: usize = 100_000;
const NAME_BYTES_MAX: usize = 256;

/// An RDB file. Nothing is read beyond its end.
#[derive(Debug)]
pub struct RdbFile<R> {
    reader: Reader<R>,
    numbering: Numbering,
    templates: Templates,
    database: u32,
    /// Name of the latest key, to which the metadata after it refers.
    last_name: Vec<u8>,
    /// Database that is selected in the replication stream after this snapshot.
    pub stream_database: u32,
    /// Whether definitions of search indexes have been skipped.
    pub has_search_indexes: bool,
}

/// An item of an RDB file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RdbItem {
    /// The code of a library of functions.
    Library(Vec<u8>),
    /// A key, whose value has to be read next.
    Key(RdbKey),
}

/// A key of an RDB file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RdbKey {
    /// Number of the database.
    pub database: u32,
    /// The key.
    pub name: Vec<u8>,
    /// Expiry in Unix milliseconds.
    pub expiry_ms: Option<i64>,
    value_type: u8,
}

/// The reason why the reading of a value has stopped.
enum Stop<E> {
    Unreadable(RdbError),
    /// The caller has refused a piece.
    Refused(E),
}

impl<E> From<RdbError> for Stop<E> {
    fn from(error: RdbError) -> Self {
        Self::Unreadable(error)
    }
}

/// The reason why the latest key cannot be read.
struct Flaw {
    error: RdbError,
    /// The type of its value, if that has not been read to its end.
    unfinished: Option<u8>,
}

fn parse<N: std::str::FromStr>(digits: &[u8], what: &'static str) -> Result<N, RdbError> {
    let text = String::from_utf8_lossy(digits);
    text.parse().map_err(|_| RdbError::Invalid(what))
}

impl<R: Read> RdbFile<R> {
    /// Reads the header. `input` should be buffered.
    pub fn open(input: R) -> Result<Self, RdbError> {
        let mut reader = Reader::new(input);
        let header: [u8; 9] = reader.array()?;
        let digits = header
            .strip_prefix(b"REDIS")
            .or(header.strip_prefix(b"VALKEY"));
        let version = parse(digits.unwrap_or_default(), "header")?;
        let numbering = if header.starts_with(b"VALKEY") {
            Numbering::Valkey
        } else {
            Numbering::Redis(version)
        };
        Ok(Self {
            reader,
            numbering,
            templates: Templates::default(),
            database: 0,
            last_name: Vec::new(),
            stream_database: 0,
            has_search_indexes: false,
        })
    }

    /// Reads the next item. Returns `None` at the end, after the checksum was verified.
    pub fn next_item(&mut self) -> Result<Option<RdbItem>, RdbError> {
        self.read_item().map_err(|error| match error {
            RdbError::MemberExpiry => self.list_flaws(Flaw {
                error,
                unfinished: None,
            }),
            error => error,
        })
    }

    fn read_item(&mut self) -> Result<Option<RdbItem>, RdbError> {
        let reader = &mut self.reader;
        let mut expiry_ms = None;
        loop {
            match next_code(reader, self.numbering)? {
                TEMPLATE if self.numbering != Numbering::Valkey => self.templates.define(reader)?,
                SLOT_IMPORT => return Err(RdbError::SlotImport),
                SLOT_INFO => reader.skip_lengths(3)?,
                TABLE_SIZES => reader.skip_lengths(2)?,
                IDLE_TIME => reader.skip_lengths(1)?,
                FREQUENCY => _ = reader.byte()?,
                MODULE_METADATA => {
                    let (name, _) = module::id(reader)?;
                    // A module that is not used writes only numbers.
                    let is_used = module::skip_fields(reader)? > 0;
                    self.has_search_indexes |= is_used && INDEX_TYPES.contains(&name.as_str());
                }
                METADATA => {
                    let (name, value) = (reader.string()?, reader.string()?);
                    // Skipping this field would keep the member forever.
                    if name == b"keydb-subexpire-key" {
                        return Err(RdbError::MemberExpiry);
                    }
                    if name == b"repl-stream-db" {
                        self.stream_database = parse::<i32>(&value, "database")?.max(0) as u32;
                    }
                }
                EXPIRY_MS => expiry_ms = Some(reader.time()?),
                EXPIRY_SECONDS => {
                    expiry_ms = Some(i64::from(i32::from_le_bytes(reader.array()?)) * 1000);
                }
                SELECT => self.database = reader.length()?.try_into().unwrap_or(u32::MAX),
                LIBRARY => return Ok(Some(RdbItem::Library(reader.string()?))),
                END => {
                    // The checksum is 0 with `rdbchecksum no`.
                    let valid = [0, reader.checksum];
                    if self.numbering.has_checksum()
                        && !valid.contains(&u64::from_le_bytes(reader.array()?))
                    {
                        return Err(RdbError::Invalid("checksum"));
                    }
                    return Ok(None);
                }
                opcode @ 128.. => return Err(RdbError::Opcode(opcode)),
                value_type => {
                    let (database, name) = (self.database, reader.string()?);
                    self.last_name.clone_from(&name);
                    return Ok(Some(RdbItem::Key(RdbKey {
                        database,
                        name,
                        expiry_ms,
                        value_type,
                    })));
                }
            }
        }
    }

    /// Reads the value of the key that was returned last, and passes its pieces to `take`.
    pub fn read_value<E: From<RdbError>>(
        &mut self,
        key: &RdbKey,
        take: &mut dyn FnMut(Piece) -> Result<(), E>,
    ) -> Result<(), E> {
        match self.read_pieces(key, &mut |piece| take(piece).map_err(Stop::Refused)) {
            Ok(()) => Ok(()),
            Err(Stop::Refused(error)) => Err(error),
            Err(Stop::Unreadable(error @ RdbError::Read(_))) => Err(error.into()),
            Err(Stop::Unreadable(error)) => {
                let unfinished = Some(key.value_type);
                Err(self.list_flaws(Flaw { error, unfinished }).into())
            }
        }
    }

    fn read_pieces<E: From<RdbError>>(
        &mut self,
        key: &RdbKey,
        take: &mut dyn FnMut(Piece) -> Result<(), E>,
    ) -> Result<(), E> {
        value::read(
            &mut self.reader,
            key.value_type,
            self.numbering,
            &self.templates,
            take,
        )
    }

    /// Reads the rest of the file, and returns the error that names this flaw and all later ones.
    fn list_flaws(&mut self, mut flaw: Flaw) -> RdbError {
        let mut lines = Vec::new();
        let mut count = 0;
        let obstacle = loop {
            let name = self.last_name[..self.last_name.len().min(NAME_BYTES_MAX)].escape_ascii();
            let line = format!("key `{name}` in database {}: {}", self.database, flaw.error);
            // Each member with an expiry has its own record.
            if flaw.unfinished.is_some() || lines.last() != Some(&line) {
                count += 1;
                lines.extend((count <= NAMED_KEYS_MAX).then_some(line));
            }
            if let Some(number) = flaw.unfinished {
                match value::skip_rest(&mut self.reader, number, &flaw.error) {
                    Ok(true) => {}
                    Ok(false) => break Some("the end of that value is unknown".to_owned()),
                    Err(error) => break Some(error.to_string()),
                }
            }
            match self.next_flaw() {
                Ok(Some(next)) => flaw = next,
                Ok(None) => break None,
                Err(error) => break Some(error.to_string()),
            }
        };
        lines.extend(obstacle.map(|reason| format!("later keys were not checked: {reason}")));
        RdbError::Keys { count, lines }
    }

    fn next_flaw(&mut self) -> Result<Option<Flaw>, RdbError> {
        loop {
            match self.read_item() {
                Ok(None) => return Ok(None),
                Ok(Some(RdbItem::Library(_))) => {}
                Ok(Some(RdbItem::Key(key))) => {
                    if let Err(error) = self.read_pieces::<RdbError>(&key, &mut |_| Ok(())) {
                        let unfinished = Some(key.value_type);
                        return Ok(Some(Flaw { error, unfinished }));
                    }
                }
                Err(error @ RdbError::MemberExpiry) => {
                    return Ok(Some(Flaw {
                        error,
                        unfinished: None,
                    }));
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Reads a type or an opcode. Skips the metadata that modules attach to a key since Redis 8.6.
pub(super) fn next_code(
    reader: &mut Reader<impl Read>,
    numbering: Numbering,
) -> Result<u8, RdbError> {
    loop {
        let code = reader.byte()?;
        if code != KEY_METADATA || numbering == Numbering::Valkey {
            return Ok(code);
        }
        for _ in 0..reader.length()? {
            // The name, version and flags of a class.
            reader.array::<4>()?;
            module::skip_fields(reader)?;
        }
    }
}
