//! The table, with one row for each command. Arity, flags and key positions are those of Redis 7. The rows of each
//! family are in a file of their own.
//!
//! Unlike in Redis, `SLAVEOF` and `REPLICAOF` take a third argument (`force`). A command with subcommands has one row,
//! which applies to all of them; `subcommand.rs` lists the subcommands.

mod bitmap;
mod bloom;
mod connection;
mod generic;
mod geo;
mod hash;
mod hyperloglog;
mod json;
mod list;
mod pubsub;
mod scripting;
mod server;
mod set;
mod stream;
mod string;
mod transactions;
mod zset;

use super::flags::Flags;
use super::group::Group;
use super::keys::Access::{
    Create, Delete, Insert, Look, Read, ReadUpdate, Remove, Replace, Take, Update,
};
use super::keys::{
    Access, KeySpec, OPEN, after_keyword, at, counted, counted_pairs, first_half, from,
    has_movable, indirect, key_or_list, only_key, pairs, triples, until,
};
use super::rules::{Exposure, Mode, Rules};
use bitmap::bitmap_commands;
use bloom::bloom_commands;
use connection::connection_commands;
use generic::generic_commands;
use geo::geo_commands;
use hash::hash_commands;
use hyperloglog::hyperloglog_commands;
use json::json_commands;
use list::list_commands;
use pubsub::pubsub_commands;
use scripting::scripting_commands;
use server::server_commands;
use set::set_commands;
use stream::stream_commands;
use string::string_commands;
use transactions::transactions_commands;
use zset::zset_commands;

/// A row of the command table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommandSpec {
    /// Its variant, for matching.
    pub id: CommandId,
    /// Its name in lower case.
    pub name: &'static str,
    /// Number of arguments including the name: exact if positive, the minimum if negative.
    pub arity: i32,
    /// Its effects, and when it is allowed.
    pub flags: Flags,
    /// Its keys; empty if it has none.
    pub keys: &'static [KeySpec],
    /// Precomputed input of [`CommandSpec::only_key`].
    only_key: u8,
    /// How it runs inside a transaction or script.
    pub mode: Mode,
    /// Input of [`CommandSpec::shows_data`].
    exposure: Exposure,
    /// Its exceptions from the usual admission. A subcommand can add others.
    pub rules: Rules,
    /// Its family.
    pub group: Group,
    /// The version of Redis or Valkey that introduced it, or of Tandem for Tandem's own commands.
    pub since: &'static str,
    /// Time complexity in terms of its arguments and the data.
    pub complexity: &'static str,
    /// Its arguments, in the notation of `syntax.rs`.
    pub syntax: &'static str,
    /// Description in one sentence.
    pub summary: &'static str,
}

/// Whether `arity` admits `argc` arguments.
#[inline]
pub(super) fn arity_allows(arity: i32, argc: usize) -> bool {
    if arity >= 0 {
        argc == arity as usize
    } else {
        argc >= arity.unsigned_abs() as usize
    }
}

impl CommandSpec {
    /// Whether the command takes `argc` arguments, its name included.
    #[inline]
    pub fn accepts(&self, argc: usize) -> bool {
        arity_allows(self.arity, argc)
    }

    /// Whether it changes data.
    #[inline]
    pub fn is_write(&self) -> bool {
        self.flags.contains(Flags::WRITE)
    }

    /// Whether it runs a script or function.
    #[inline]
    pub fn runs_script(&self) -> bool {
        self.rules.contains(Rules::RUNS_SCRIPT)
    }

    /// Whether its reply to `args`, which begin with its name, can depend on the data.
    #[inline]
    pub fn shows_data(&self, args: &[&[u8]]) -> bool {
        self.exposure.shows_data(args)
    }

    /// Returns the index of the key if any request with `argc` arguments has exactly one.
    #[inline]
    pub fn only_key(&self, argc: usize) -> Option<usize> {
        let index = usize::from(self.only_key & !OPEN);
        let is_one = if self.only_key & OPEN == 0 {
            index > 0 && argc > index
        } else {
            argc == index + 1
        };
        is_one.then_some(index)
    }

    /// Returns the keys among `args`, which begin with the command's name, each with its access. Invalid arguments may
    /// yield no keys; the command rejects them anyway.
    #[inline]
    pub fn keys_with_access<'s, 'k>(
        &'s self,
        args: &'s [&'k [u8]],
    ) -> impl Iterator<Item = (&'k [u8], Access)> + Clone + use<'s, 'k> {
        let specs = self.keys.iter();
        specs.flat_map(move |spec| spec.indexes(args).map(move |at| (args[at], spec.access)))
    }

    /// Returns the keys among `args`, which begin with its name.
    #[inline]
    pub fn keys_in<'s, 'k>(
        &'s self,
        args: &'s [&'k [u8]],
    ) -> impl Iterator<Item = &'k [u8]> + Clone + use<'s, 'k> {
        self.keys_with_access(args).map(|(key, _)| key)
    }

    /// Returns the positions of the arguments whose slot selects a shard: the keys, the shard channels, or a cursor.
    #[inline]
    pub fn routed(&self) -> &'static [KeySpec] {
        match self.id {
            CommandId::SPublish | CommandId::ClusterScan => const { &[at(1, Access::Channel)] },
            CommandId::SSubscribe | CommandId::SUnsubscribe => {
                const { &[from(1, Access::Channel)] }
            }
            _ => self.keys,
        }
    }
}

impl CommandId {
    /// Returns the command's row.
    #[inline]
    pub fn spec(self) -> &'static CommandSpec {
        &TABLE[self as usize]
    }
}

/// Returns all commands, family by family.
pub fn all() -> &'static [CommandSpec] {
    &TABLE
}

/// Generates [`CommandId`] and the table, in the same order, from families of rows of the form `Id "name" arity [FLAGS]
/// [keys] Mode Exposure [RULES] "since" "complexity" "syntax" "summary"`.
macro_rules! commands {
    ($($group:ident { $($id:ident $name:literal $arity:literal [$($flag:ident)*] [$($keys:expr),*]
        $mode:ident $exposure:ident $(($($subcommand:literal),+))? [$($rule:ident)*]
        $since:literal $complexity:literal $syntax:literal $summary:literal),* $(,)? })*) => {
        /// Identifies a command of the table.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(u16)]
        pub enum CommandId {
            $($(#[doc = $summary] $id,)*)*
        }

        /// All commands, indexed by their id.
        pub(super) static TABLE: [CommandSpec; [$($(CommandId::$id,)*)*].len()] = [
            $($({
                const KEYS: &[KeySpec] = &[$($keys),*];
                CommandSpec {
                    id: CommandId::$id,
                    name: $name,
                    arity: $arity,
                    flags: Flags::NONE$(.union(Flags::$flag))*.with(Flags::MOVABLE_KEYS, has_movable(KEYS)),
                    keys: KEYS,
                    only_key: only_key(KEYS),
                    mode: Mode::$mode,
                    exposure: Exposure::$exposure$((&[$($subcommand),+]))?,
                    rules: Rules::NONE$(.union(Rules::$rule))*,
                    group: Group::$group,
                    since: $since,
                    complexity: $complexity,
                    syntax: $syntax,
                    summary: $summary,
                }
            },)*)*
        ];
    };
}

// The macro of each family appends its rows and calls the next macro in this list.
string_commands! {
    bitmap_commands
    hash_commands
    list_commands
    set_commands
    zset_commands
    geo_commands
    hyperloglog_commands
    stream_commands
    json_commands
    bloom_commands
    generic_commands
    server_commands
    transactions_commands
    scripting_commands
    pubsub_commands
    connection_commands
    commands
}
