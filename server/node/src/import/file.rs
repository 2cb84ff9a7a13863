//! `tandem import`: sends the keys of an RDB file to a server as ordinary commands.

use super::aof::is_rdb;
use anyhow::{Context as _, bail};
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read as _, Seek, Write};
use std::time::Duration;
use tandem_client::{Connection, Pipeline};
use tandem_execute::{Piece, RdbError, RdbFile, RdbItem, RdbKey, StreamId, StreamPiece};
use tandem_proto::value::{Value, encode_command, encode_command_into};
use tokio::runtime::Runtime;

/// Size of the elements of one command, and of the commands that are sent together.
const BATCH_BYTES: usize = 64 << 10;
/// Size of the mark that ends a snapshot on the wire. `redis-cli --rdb -` cannot cut it off.
const MARK_BYTES: usize = 40;
const TIMEOUT: Duration = Duration::from_mins(5);

type OwnedCommand = Vec<Vec<u8>>;

/// Builds a command from texts and byte strings.
macro_rules! command {
    ($($word:expr),*) => { vec![$(Vec::<u8>::from($word)),*] };
}

/// An RDB file that was read to its end and found valid.
#[derive(Debug)]
pub struct Snapshot(File);

impl Snapshot {
    /// Reads the whole file. Returns `None` unless it has RDB data and nothing else.
    pub(crate) fn check(file: File) -> anyhow::Result<Option<Self>> {
        let mut input = BufReader::new(&file);
        input.rewind()?;
        if !is_rdb(&mut input)? {
            return Ok(None);
        }
        convert(&mut input, &mut |_| Ok(())).map_err(|error| match error.downcast_ref() {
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
        .then_some(Self(file)))
    }

    /// Returns the file, whose position shows how far it has been sent.
    pub fn file(&self) -> &File {
        &self.0
    }

    /// Sends the keys and functions to a server, and returns the number of keys.
    pub fn send(&self, connection: Connection, runtime: &Runtime) -> anyhow::Result<u64> {
        let mut pipeline = Pipeline::new(connection, TIMEOUT)?;
        let mut flush = |(request, count): (Vec<u8>, usize)| {
            for reply in runtime.block_on(pipeline.exchange(&request, count))? {
                if let Value::Error(text) = reply {
                    bail!("the server answered `{text}`");
                }
            }
            Ok(())
        };
        let mut batch = (Vec::new(), 0);
        let keys = self.commands(&mut |command| {
            encode_command_into(&command, &mut batch.0);
            batch.1 += 1;
            // If `SELECT` fails, the following commands would run in another database.
            if batch.0.len() >= BATCH_BYTES || command[0] == b"SELECT" {
                flush(std::mem::take(&mut batch))?;
            }
            Ok(())
        });
        let sent = keys.and_then(|keys| flush(batch).map(|()| keys));
        sent.context("the import is incomplete, and can be repeated")
    }

    /// Writes the commands to the standard output instead, for `redis-cli --pipe`.
    pub fn print(&self) -> anyhow::Result<()> {
        let mut out = BufWriter::new(io::stdout().lock());
        self.commands(&mut |command| Ok(out.write_all(&encode_command(&command))?))?;
        Ok(out.flush()?)
    }

    fn commands(&self, output: Output<'_>) -> anyhow::Result<u64> {
        let mut input = BufReader::new(&self.0);
        input.rewind()?;
        convert(&mut input, output)
    }
}

type Output<'o> = &'o mut dyn FnMut(OwnedCommand) -> anyhow::Result<()>;

/// Passes the commands for RDB data to `output`, and returns the number of keys.
fn convert(input: &mut impl io::Read, output: Output<'_>) -> anyhow::Result<u64> {
    let mut file = RdbFile::open(input)?;
    let (mut database, mut keys) = (None, 0);
    while let Some(item) = file.next_item()? {
        match item {
            RdbItem::Library(code) => output(command!["FUNCTION", "LOAD", "REPLACE", code])?,
            RdbItem::Key(key) => {
                if database.replace(key.database) != Some(key.database) {
                    output(command!["SELECT", key.database.to_string()])?;
                }
                let converted = convert_key(&mut file, &key, output);
                converted
                    .with_context(|| format!("stopped at key `{}`", key.name.escape_ascii()))?;
                keys += 1;
            }
        }
    }
    Ok(keys)
}

fn convert_key(
    file: &mut RdbFile<impl io::Read>,
    key: &RdbKey,
    output: Output<'_>,
) -> anyhow::Result<()> {
    let name = key.name.as_slice();
    let (mut batch, mut bytes, mut is_first) = (OwnedCommand::new(), 0, true);
    let mut entries = Vec::new();
    file.read_value(key, &mut |piece| {
        let is_new = std::mem::take(&mut is_first);
        if is_new && !matches!(piece, Piece::String(_)) {
            output(command!["DEL", name])?;
        }
        bytes += piece.bytes();
        let (verb, words) = match piece {
            Piece::String(value) => ("SET", command![value]),
            Piece::Item(value) => ("RPUSH", command![value]),
            Piece::Member(member) => ("SADD", command![member]),
            Piece::Scored(member, score) => ("ZADD", command![format!("{score:e}"), member]),
            Piece::Field(field, value) => ("HSET", command![field, value]),
            Piece::ExpiringField(field, value, unix_ms) => {
                // The fields of a small hash keep their order.
                if !batch.is_empty() {
                    output(std::mem::take(&mut batch))?;
                }
                let time = unix_ms.to_string();
                return output(command![
                    "HSETEX", name, "PXAT", time, "FIELDS", "1", field, value
                ]);
            }
            Piece::Stream(piece) => {
                if is_new {
                    // A stream can exist without entries.
                    output(command!["XGROUP", "CREATE", name, "", "0", "MKSTREAM"])?;
                    output(command!["XGROUP", "DESTROY", name, ""])?;
                }
                let command = stream_command(name, piece, &mut entries);
                return command.map_or(Ok(()), &mut *output);
            }
        };
        if batch.is_empty() {
            batch = command![verb, name];
        }
        batch.extend(words);
        if bytes >= BATCH_BYTES {
            bytes = 0;
            output(std::mem::take(&mut batch))?;
        }
        Ok(())
    })?;
    if !batch.is_empty() {
        output(batch)?;
    }
    if let Some(unix_ms) = key.expiry_ms {
        output(command!["PEXPIREAT", name, unix_ms.to_string()])?;
    }
    Ok(())
}

/// Returns the command for a piece, if one can write it. `entries` collects the ids of the stream, in order.
fn stream_command(
    key: &[u8],
    piece: StreamPiece,
    entries: &mut Vec<StreamId>,
) -> Option<OwnedCommand> {
    let (mut command, rest) = match piece {
        StreamPiece::Entry(id, texts) => {
            entries.push(id);
            return Some([command!["XADD", key, id.to_string()], texts].concat());
        }
        StreamPiece::Consumer { group, name, .. } => {
            return Some(command!["XGROUP", "CREATECONSUMER", key, group, name]);
        }
        StreamPiece::State {
            last,
            removed,
            added,
        } => (
            command!["XSETID", key],
            format!(
                "{last} ENTRIESADDED {added} MAXDELETEDID {}",
                removed.min(last)
            ),
        ),
        StreamPiece::Group { name, last, read } => (
            command!["XGROUP", "CREATE", key, name],
            format!("{last} ENTRIESREAD {}", read.map_or(-1, u64::cast_signed)),
        ),
        StreamPiece::Pending {
            group,
            consumer,
            id,
            delivered_ms,
            count,
        } => (
            command!["XCLAIM", key, group, consumer],
            format!("0 {id} TIME {delivered_ms} RETRYCOUNT {count} FORCE JUSTID"),
        ),
        StreamPiece::Released { group, id, count } => (
            command!["XNACK", key, group],
            format!("FAIL IDS 1 {id} RETRYCOUNT {count} FORCE"),
        ),
        StreamPiece::Limits {
            duration_seconds,
            size,
        } => (
            command!["XCFGSET", key],
            format!("IDMP-DURATION {duration_seconds} IDMP-MAXSIZE {size}"),
        ),
        StreamPiece::Receipt {
            producer,
            message,
            id,
        } => {
            // XIDMPRECORD refuses an entry that was deleted.
            entries.binary_search(&id).ok()?;
            (
                command!["XIDMPRECORD", key, producer, message],
                id.to_string(),
            )
        }
        StreamPiece::Tally { .. } => return None,
    };
    command.extend(rest.split(' ').map(Vec::from));
    Some(command)
}
