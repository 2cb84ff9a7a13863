//! The commands that write a value, or a part of one, to any Redis server.

use super::buffer::word;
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
pub(crate) fn addition(kind: Kind, name: &[u8], value: &[u8], add: &mut dyn FnMut(&[&[u8]])) {
    match kind {
        Kind::Hash => add(&[name, value]),
        Kind::Set => add(&[name]),
        Kind::Zset => add(&[shortest(score(value)).as_bytes(), name]),
        _ => add(&[value]),
    }
}
