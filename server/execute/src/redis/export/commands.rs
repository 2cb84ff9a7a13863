//! The commands that write a value, or a part of one, to any Redis server.

use super::buffer::word;
use crate::redis::dump::piece::Piece;
use crate::stream::{StreamId, StreamPiece};
use tandem_merge::{Kind, score};
use tandem_proto::number::shortest;

type Word = Vec<u8>;

/// Builds arguments from texts and byte strings.
macro_rules! words {
    ($($word:expr),*) => { vec![$(Word::from($word)),*] };
}

/// A command on one key, without that key.
#[derive(Debug, Clone)]
pub struct KeyCommand {
    /// Its name, with the subcommand if it has one.
    pub name: &'static str,
    /// The arguments that are the same for equal values.
    pub content: Vec<Word>,
    /// Further arguments, such as idle times.
    options: Vec<Word>,
}

impl KeyCommand {
    /// Creates a command whose arguments are all content.
    pub fn new(name: &'static str, content: Vec<Word>) -> Self {
        let options = Vec::new();
        Self {
            name,
            content,
            options,
        }
    }

    fn with(mut self, options: Vec<Word>) -> Self {
        self.options.extend(options);
        self
    }

    fn with_option(self, name: &str, value: Option<Word>) -> Self {
        self.with(value.map_or(Vec::new(), |value| words![name, value]))
    }

    /// Returns the complete command for a key.
    pub fn words<'a>(&'a self, key: &'a [u8]) -> Vec<&'a [u8]> {
        let arguments = self.content.iter().chain(&self.options).map(Vec::as_slice);
        self.name
            .split(' ')
            .map(str::as_bytes)
            .chain([key])
            .chain(arguments)
            .collect()
    }

    /// Returns the name of the command that adds elements to a hash, set, sorted set or list.
    pub fn adding(kind: Kind) -> &'static str {
        match kind {
            Kind::Hash => "HSET",
            Kind::Set => "SADD",
            Kind::Zset => "ZADD",
            _ => "RPUSH",
        }
    }

    /// Sets the expiry of a field.
    pub fn expire_field(field: &[u8], unix_ms: u64) -> Self {
        Self::new("HPEXPIREAT", words![word(unix_ms), "FIELDS", "1", field])
    }

    /// Creates a stream without giving it an id, which only a group can do.
    pub fn create_stream() -> [Self; 2] {
        [
            Self::new("XGROUP CREATE", Vec::new()).with(words!["", "0", "MKSTREAM"]),
            Self::new("XGROUP DESTROY", Vec::new()).with(words![""]),
        ]
    }

    /// Adds an entry with alternating fields and values.
    pub fn add_entry(id: Word, texts: impl IntoIterator<Item = Word>) -> Self {
        Self::new("XADD", [id].into_iter().chain(texts).collect())
    }

    /// Sets the last id of a stream, and if they are known, the number of additions and the last deleted id.
    pub fn set_ids(last: Word, added: Option<Word>, removed: Option<Word>) -> Self {
        Self::new("XSETID", vec![last])
            .with_option("ENTRIESADDED", added)
            .with_option("MAXDELETEDID", removed)
    }

    /// Creates a group, or moves an existing one, with its number of entries read if that is known.
    pub fn set_group(is_new: bool, name: &[u8], last: Word, read: Option<Word>) -> Self {
        let command = if is_new {
            "XGROUP CREATE"
        } else {
            "XGROUP SETID"
        };
        Self::new(command, words![name, last]).with_option("ENTRIESREAD", read)
    }

    /// Creates a consumer.
    pub fn add_consumer(group: &[u8], name: &[u8]) -> Self {
        Self::new("XGROUP CREATECONSUMER", words![group, name])
    }

    /// Makes an entry pending after `count` deliveries. `clock` is `TIME` or `IDLE`, which says what `ms` means.
    pub fn claim(
        group: &[u8],
        consumer: &[u8],
        id: Word,
        count: Word,
        clock: &str,
        ms: Word,
    ) -> Self {
        Self::new(
            "XCLAIM",
            words![group, consumer, "0", id, "RETRYCOUNT", count],
        )
        .with(words![clock, ms, "FORCE", "JUSTID"])
    }

    /// Makes an entry pending without a consumer.
    pub fn release(group: &[u8], id: Word, count: Word) -> Self {
        Self::new(
            "XNACK",
            words![group, "FAIL", "IDS", "1", id, "RETRYCOUNT", count],
        )
        .with(words!["FORCE"])
    }
}

/// Passes `add` the arguments with which [`KeyCommand::adding`] adds a stored element.
pub(super) fn addition(kind: Kind, name: &[u8], value: &[u8], add: &mut dyn FnMut(&[&[u8]])) {
    match kind {
        Kind::Hash => add(&[name, value]),
        Kind::Set => add(&[name]),
        Kind::Zset => add(&[shortest(score(value)).as_bytes(), name]),
        _ => add(&[value]),
    }
}

/// Size of the elements of one command.
const BATCH_BYTES: usize = 64 << 10;

/// Turns the pieces of one value into the commands that replace a key by it.
#[derive(Debug, Default)]
pub struct PieceWriter {
    has_begun: bool,
    /// The command that collects elements, and their size.
    batch: Option<(KeyCommand, usize)>,
    /// The ids of a stream, in order.
    entries: Vec<StreamId>,
}

impl PieceWriter {
    /// Takes the next piece, and returns the commands that are complete.
    pub fn add(&mut self, piece: Piece) -> Vec<KeyCommand> {
        let (mut out, bytes) = (Vec::new(), piece.bytes());
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        if is_first && !matches!(piece, Piece::String(_)) {
            out.push(KeyCommand::new("DEL", Vec::new()));
        }
        let (kind, words) = match piece {
            Piece::String(value) => return vec![KeyCommand::new("SET", vec![value])],
            Piece::Item(value) => (Kind::List, vec![value]),
            Piece::Member(member) => (Kind::Set, vec![member]),
            Piece::Scored(member, score) => (Kind::Zset, words![shortest(score), member]),
            Piece::Field(field, value) => (Kind::Hash, vec![field, value]),
            Piece::ExpiringField(field, value, unix_ms) => {
                // The fields of a small hash keep their order.
                out.extend(self.finish());
                out.push(KeyCommand::new(
                    "HSETEX",
                    words!["PXAT", word(unix_ms), "FIELDS", "1", field, value],
                ));
                return out;
            }
            Piece::Stream(piece) => {
                out.extend(
                    is_first
                        .then(KeyCommand::create_stream)
                        .into_iter()
                        .flatten(),
                );
                out.extend(self.stream_command(piece));
                return out;
            }
        };
        let begin = || (KeyCommand::new(KeyCommand::adding(kind), Vec::new()), 0);
        let (batch, size) = self.batch.get_or_insert_with(begin);
        batch.content.extend(words);
        *size += bytes;
        if *size >= BATCH_BYTES {
            out.extend(self.finish());
        }
        out
    }

    /// Returns the command for the last elements.
    pub fn finish(&mut self) -> Option<KeyCommand> {
        Some(self.batch.take()?.0)
    }

    /// Returns the command for a piece, if one can write it.
    fn stream_command(&mut self, piece: StreamPiece) -> Option<KeyCommand> {
        Some(match piece {
            StreamPiece::Entry(id, texts) => {
                self.entries.push(id);
                KeyCommand::add_entry(word(id), texts)
            }
            StreamPiece::Consumer { group, name, .. } => KeyCommand::add_consumer(&group, &name),
            StreamPiece::State {
                last,
                removed,
                added,
            } => KeyCommand::set_ids(word(last), Some(word(added)), Some(word(removed.min(last)))),
            StreamPiece::Group { name, last, read } => KeyCommand::set_group(
                true,
                &name,
                word(last),
                Some(word(read.map_or(-1, u64::cast_signed))),
            ),
            StreamPiece::Pending {
                group,
                consumer,
                id,
                delivered_ms,
                count,
            } => KeyCommand::claim(
                &group,
                &consumer,
                word(id),
                word(count),
                "TIME",
                word(delivered_ms),
            ),
            StreamPiece::Released { group, id, count } => {
                KeyCommand::release(&group, word(id), word(count))
            }
            StreamPiece::Limits {
                duration_seconds,
                size,
            } => {
                let limits = words![
                    "IDMP-DURATION",
                    word(duration_seconds),
                    "IDMP-MAXSIZE",
                    word(size)
                ];
                KeyCommand::new("XCFGSET", limits)
            }
            StreamPiece::Receipt {
                producer,
                message,
                id,
            } => {
                // XIDMPRECORD refuses an entry that was deleted.
                self.entries.binary_search(&id).ok()?;
                KeyCommand::new("XIDMPRECORD", vec![producer, message, word(id)])
            }
            StreamPiece::Tally { .. } => return None,
        })
    }
}
