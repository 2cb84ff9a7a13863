//! Definition of the keys: name, parser, formatter, and whether `CONFIG SET` can change them.

mod access;
mod command_log;
mod eviction;
mod feed;
mod index;
mod network;
mod operation;
mod process;
mod quorum;
mod read;
mod replication;
mod resources;
mod show;
mod storage;
mod words;

pub(crate) use index::{all, find};
pub use index::{applies_live, primary_name};

use crate::Config;
use crate::value::Expected;

pub(crate) struct Key {
    /// Name as in current Redis, Pika or Tandem.
    pub(crate) name: &'static str,
    /// Alternative names.
    pub(crate) aliases: &'static [&'static str],
    /// Whether `CONFIG SET` can change the key.
    pub(crate) change: Change,
    /// Parser.
    pub(crate) read: Read,
    /// Formatter for `CONFIG GET`. Its result can be parsed again.
    pub(crate) show: fn(&Config) -> String,
}

/// A row of the table: name and aliases, when it can change, one value or words, parser, formatter.
macro_rules! key {
    ($name:literal $(| $alias:literal)*, $change:expr, $kind:ident,
        |$config:ident, $value:ident| $read:expr, $show:expr) => {
        Key {
            name: $name,
            aliases: &[$($alias),*],
            change: $change,
            read: Read::$kind(|$config, $value| {
                $read;
                Ok(())
            }),
            show: $show,
        }
    };
}
use key;

/// When a key can change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// Only at start.
    AtStart,
    /// At any time.
    AtRunTime,
    /// At start, and by the named command.
    ByCommand(&'static str),
}

/// Parser of a key.
#[derive(Clone, Copy)]
pub(crate) enum Read {
    /// For a single value, which may contain spaces.
    One(fn(&mut Config, &str) -> Result<(), Expected>),
    /// For one or more words.
    Words(fn(&mut Config, &[&str]) -> Result<(), Expected>),
}

impl Key {
    /// Sets the key.
    pub(crate) fn apply(&self, config: &mut Config, values: &[&str]) -> Result<(), Expected> {
        match (self.read, values) {
            (Read::One(read), [value]) => read(config, value),
            (Read::One(_), _) => Err("one value".to_owned()),
            (Read::Words(read), words) => read(config, words),
        }
    }

    /// Returns the name and all alternative names.
    pub(crate) fn spellings(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.aliases.iter().copied())
    }
}
