//! `tandem import`: turns the keys of an RDB file into ordinary commands.

use super::aof::is_rdb;
use super::error::ImportError;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read as _, Seek, Write};
use tandem_execute::{KeyCommand, PieceWriter, RdbError, RdbFile, RdbItem, RdbKey};
use tandem_proto::value::encode_command;

/// Size of the mark that ends a snapshot on the wire. `redis-cli --rdb -` cannot cut it off.
const MARK_BYTES: usize = 40;

/// An RDB file that was read to its end and found valid.
#[derive(Debug)]
pub struct Snapshot {
    file: File,
    /// A database other than 0 that has keys.
    pub other_database: Option<String>,
    /// Whether the source had search indexes, which are left out.
    pub has_search_indexes: bool,
}

impl Snapshot {
    /// Reads the whole file. Returns `None` unless it has RDB data and nothing else.
    pub fn check(file: File) -> anyhow::Result<Option<Self>> {
        let mut input = BufReader::new(&file);
        input.rewind()?;
        if !is_rdb(&mut input)? {
            return Ok(None);
        }
        let mut other_database = None;
        let mut note = |step: Step<'_>| {
            if let Step::Select(number @ 1..) = step {
                other_database = Some(number.to_string());
            }
            Ok(())
        };
        let mut read = || {
            let mut rdb = RdbFile::open(&mut input)?;
            convert(&mut rdb, &mut note)?;
            anyhow::Ok(rdb.has_search_indexes)
        };
        let has_search_indexes = read().map_err(|error| match error.downcast_ref() {
            Some(RdbError::Read(_)) => {
                error.context("the file is cut off or unreadable; copy it again")
            }
            _ => error,
        })?;
        let mut rest = Vec::new();
        input.take(2 * MARK_BYTES as u64).read_to_end(&mut rest)?;
        let is_mark =
            |rest: &[u8]| rest.len() == MARK_BYTES && rest.iter().all(u8::is_ascii_hexdigit);
        Ok((rest.len() < 2 * MARK_BYTES
            && (rest.trim_ascii().is_empty() || is_mark(rest.trim_ascii())))
        .then_some(Self {
            file,
            other_database,
            has_search_indexes,
        }))
    }

    /// Returns the file, whose position shows how far it has been sent.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Writes the commands to the standard output, for `redis-cli --pipe`.
    pub fn print(&self) -> anyhow::Result<()> {
        let mut out = BufWriter::new(io::stdout().lock());
        self.commands(&mut |command| Ok(out.write_all(&encode_command(command))?))?;
        Ok(out.flush()?)
    }

    /// Passes the commands for the keys and functions to `output`, and returns the number of keys.
    pub fn commands(&self, output: Output<'_>) -> anyhow::Result<u64> {
        self.steps(&mut |step| step.command(output))
    }

    /// Passes the content to `visit`, and returns the number of keys.
    pub fn steps(&self, visit: Visitor<'_>) -> anyhow::Result<u64> {
        let mut input = BufReader::new(&self.file);
        input.rewind()?;
        convert(&mut RdbFile::open(&mut input)?, visit)
    }
}

type Output<'o> = &'o mut dyn FnMut(&[&[u8]]) -> anyhow::Result<()>;

/// The next part of the content of a file.
#[derive(Debug)]
pub enum Step<'s> {
    /// The code of a library of functions.
    Library(&'s [u8]),
    /// The following keys belong to this database.
    Select(u32),
    /// A command that writes a part of this key.
    Write(&'s RdbKey, KeyCommand),
    /// The value of this key is complete.
    End(&'s RdbKey),
}

impl Step<'_> {
    /// Passes its command to `output`, if it has one.
    pub fn command(&self, output: Output<'_>) -> anyhow::Result<()> {
        match self {
            Self::Library(code) => output(&[b"FUNCTION", b"LOAD", b"REPLACE", code]),
            Self::Select(number) => output(&[b"SELECT", number.to_string().as_bytes()]),
            Self::Write(key, command) => output(&command.words(&key.name)),
            Self::End(key) => key.expiry_ms.map_or(Ok(()), |unix_ms| {
                output(&[b"PEXPIREAT", &key.name, unix_ms.to_string().as_bytes()])
            }),
        }
    }
}

type Visitor<'v> = &'v mut dyn FnMut(Step<'_>) -> anyhow::Result<()>;

/// Passes the content of RDB data to `visit`, and returns the number of keys.
fn convert(file: &mut RdbFile<impl io::Read>, visit: Visitor<'_>) -> anyhow::Result<u64> {
    let (mut database, mut keys) = (None, 0);
    while let Some(item) = file.next_item()? {
        match item {
            RdbItem::Library(code) => visit(Step::Library(&code))?,
            RdbItem::Key(key) => {
                if database.replace(key.database) != Some(key.database) {
                    visit(Step::Select(key.database))?;
                }
                ImportError::check_key(&key.name)?;
                convert_key(file, &key, visit)?;
                keys += 1;
            }
        }
    }
    Ok(keys)
}

fn convert_key(
    file: &mut RdbFile<impl io::Read>,
    key: &RdbKey,
    visit: Visitor<'_>,
) -> anyhow::Result<()> {
    let mut writer = PieceWriter::default();
    let mut write = |command: KeyCommand| visit(Step::Write(key, command));
    file.read_value(key, &mut |piece| {
        writer.add(piece).into_iter().try_for_each(&mut write)
    })?;
    writer.finish().into_iter().try_for_each(write)?;
    visit(Step::End(key))
}
