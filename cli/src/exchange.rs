//! Requests to any server of the Redis protocol, and the parts of its replies.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tandem_proto::command::lookup;
use tandem_proto::shards::slot_of;
use tandem_proto::value::{Value, encode_command_into};

/// Number of keys that are read at the same time from a nearby server.
pub(crate) const BATCH_KEYS: usize = 256;
/// Longest silence of a server that owes a reply.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_mins(2);

pub(crate) type Bytes = Vec<u8>;

/// Encoded commands that are sent together.
#[derive(Default)]
pub(crate) struct Request {
    pub(crate) bytes: Bytes,
    pub(crate) count: usize,
    /// Words that precede each further command.
    pub(crate) prefix: &'static [&'static [u8]],
    commands: Vec<Placed>,
    is_in_transaction: bool,
}

/// The place of a command in a request and in a sharded cluster.
struct Placed {
    bytes: Range<usize>,
    slot: Option<u16>,
    /// Whether the next command belongs to the same transaction.
    is_continued: bool,
}

impl Request {
    pub(crate) fn push(&mut self, words: &[&[u8]]) {
        let key = lookup(words[0]).and_then(|spec| spec.keys_in(words).next());
        self.push_for(key.map(slot_of), words);
    }

    /// Appends a command that the shard of this slot has to run.
    pub(crate) fn push_for(&mut self, slot: Option<u16>, words: &[&[u8]]) {
        let start = self.bytes.len();
        if self.prefix.is_empty() {
            encode_command_into(words, &mut self.bytes);
        } else {
            encode_command_into([self.prefix, words].concat(), &mut self.bytes);
        }
        self.count += 1;
        self.is_in_transaction =
            words[0] == b"MULTI" || (self.is_in_transaction && words[0] != b"EXEC");
        self.commands.push(Placed {
            bytes: start..self.bytes.len(),
            slot,
            is_continued: self.is_in_transaction,
        });
    }

    /// Appends the commands of another request to the open transaction.
    pub(crate) fn append(&mut self, other: &Self) {
        assert!(self.is_in_transaction, "a transaction has been begun");
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&other.bytes);
        self.count += other.count;
        self.commands.extend(other.commands.iter().map(|it| Placed {
            bytes: start + it.bytes.start..start + it.bytes.end,
            slot: it.slot,
            is_continued: true,
        }));
    }

    /// Iterates over the indexes of each transaction, and of each command outside of one.
    pub(crate) fn units(&self) -> impl Iterator<Item = Range<usize>> {
        let units = self.commands.split_inclusive(|it| !it.is_continued);
        units.scan(0, |end, unit| {
            *end += unit.len();
            Some(*end - unit.len()..*end)
        })
    }

    /// Returns the first slot among these commands.
    pub(crate) fn slot(&self, commands: Range<usize>) -> Option<u16> {
        self.commands[commands].iter().find_map(|it| it.slot)
    }

    /// Returns the encoding of at least one command.
    pub(crate) fn bytes(&self, commands: Range<usize>) -> &[u8] {
        let (first, last) = (
            &self.commands[commands.start],
            &self.commands[commands.end - 1],
        );
        &self.bytes[first.bytes.start..last.bytes.end]
    }
}

/// Returns a field of a reply to `INFO`.
pub(crate) fn info_field<'i>(info: &'i str, name: &str) -> Option<&'i str> {
    info.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// Splits the reply of a scan into the cursor and the elements.
pub(crate) fn page(reply: Value) -> Result<(Bytes, Vec<Bytes>)> {
    let [cursor, elements] = tuple(reply)?;
    Ok((word(cursor)?, words(elements)?))
}

pub(crate) fn list(reply: Value) -> Result<Vec<Value>> {
    match reply {
        Value::Array(elements) => Ok(elements),
        Value::Null => Ok(Vec::new()),
        _ => bail!("a reply is not a list"),
    }
}

pub(crate) fn tuple<const N: usize>(reply: Value) -> Result<[Value; N]> {
    let elements = list(reply)?.try_into().ok();
    elements.with_context(|| format!("a reply does not have {N} elements"))
}

pub(crate) fn word(reply: Value) -> Result<Bytes> {
    match reply {
        Value::Bulk(bytes) => Ok(bytes),
        Value::Simple(text) => Ok(text.into()),
        Value::Integer(number) => Ok(number.to_string().into()),
        _ => bail!("a reply is not a string"),
    }
}

pub(crate) fn words(reply: Value) -> Result<Vec<Bytes>> {
    list(reply)?.into_iter().map(word).collect()
}

/// Returns a field of a list in which names and values alternate.
pub(crate) fn field<'v>(reply: &'v Value, name: &str) -> Option<&'v Value> {
    let mut pairs = reply.as_elements()?.as_chunks().0.iter();
    pairs.find_map(|[found, value]| (found.as_str() == Some(name)).then_some(value))
}

/// Iterates over the errors among replies, and then over those within lists, such as the reply to `EXEC`.
pub(crate) fn errors(replies: &[Value]) -> impl Iterator<Item = &str> {
    let nested = replies.iter().filter_map(Value::as_elements).flatten();
    replies.iter().chain(nested).filter_map(Value::as_error)
}

/// Returns the approximate memory that a reply takes.
pub(crate) fn size(reply: &Value) -> usize {
    let inside: usize = reply.as_elements().into_iter().flatten().map(size).sum();
    size_of::<Value>() + inside + reply.as_bytes().map_or(0, <[u8]>::len)
}
