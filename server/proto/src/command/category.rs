//! ACL categories, derived from the flags and the family of a command.

use super::{CommandId, Flags, Group, Named};

/// A set of commands that an ACL rule can name, such as `@read`.
#[derive(Debug, Clone, Copy)]
pub struct Category {
    /// The name, without `@`.
    pub name: &'static str,
    test: fn(Named) -> bool,
}

impl Category {
    /// All categories, in the order of Redis.
    pub const ALL: [Self; 23] = [
        Self::new("keyspace", is_keyspace),
        Self::new("read", is_read),
        Self::new("write", Named::is_write),
        Self::new("set", |one| one.spec.group == Group::Set || sorts(one)),
        Self::new("sortedset", |one| {
            one.spec.group == Group::Zset || sorts(one)
        }),
        Self::new("list", |one| one.spec.group == Group::List || sorts(one)),
        Self::new("hash", |one| one.spec.group == Group::Hash),
        Self::new("string", |one| one.spec.group == Group::String),
        Self::new("bitmap", |one| one.spec.group == Group::Bitmap),
        Self::new("hyperloglog", |one| one.spec.group == Group::HyperLogLog),
        Self::new("geo", |one| one.spec.group == Group::Geo),
        Self::new("stream", |one| one.spec.group == Group::Stream),
        Self::new("pubsub", |one| one.has(Flags::PUBSUB)),
        Self::new("admin", is_admin),
        Self::new("fast", |one| one.has(Flags::FAST)),
        Self::new("slow", |one| !one.has(Flags::FAST)),
        Self::new("blocking", |one| one.has(Flags::BLOCKING)),
        Self::new("dangerous", is_dangerous),
        Self::new("connection", is_connection),
        Self::new("transaction", |one| one.spec.group == Group::Transactions),
        Self::new("scripting", |one| one.spec.group == Group::Scripting),
        Self::new("json", |one| one.spec.group == Group::Json),
        Self::new("bloom", |one| one.spec.group == Group::Bloom),
    ];

    const fn new(name: &'static str, test: fn(Named) -> bool) -> Self {
        Self { name, test }
    }

    /// Finds a category by its name in any case.
    pub fn find(name: &[u8]) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|one| one.name.as_bytes().eq_ignore_ascii_case(name))
    }

    /// Whether the command belongs to the category.
    pub fn contains(self, named: Named) -> bool {
        let spec = named.spec;
        // A command that requires a subcommand has no effect of its own.
        if named.sub.is_none() && spec.flags.contains(Flags::CONTAINER) && !spec.accepts(1) {
            return self.name == "slow";
        }
        (self.test)(named)
    }
}

fn sorts(named: Named) -> bool {
    matches!(named.spec.id, CommandId::Sort | CommandId::SortRo)
}

fn is_keyspace(named: Named) -> bool {
    use CommandId::{DbSize, FlushAll, FlushDb, SwapDb};
    matches!(named.spec.id, DbSize | FlushAll | FlushDb | SwapDb)
        || (named.spec.group == Group::Generic && !sorts(named) && !is_connection(named))
}

fn is_read(named: Named) -> bool {
    match named.spec.id {
        CommandId::Memory => named.is_one_of(&["usage"]),
        _ => named.has(Flags::READONLY) && named.spec.group != Group::Scripting,
    }
}

fn is_admin(named: Named) -> bool {
    match named.spec.id {
        CommandId::Role | CommandId::LastSave => true,
        CommandId::Cluster => !named.is_one_of(&[
            "countkeysinslot",
            "getkeysinslot",
            "help",
            "info",
            "keyslot",
            "links",
            "myid",
            "myshardid",
            "nodes",
            "shards",
            "slots",
        ]),
        CommandId::Acl if named.is_one_of(&["cat", "genpass", "whoami"]) => false,
        CommandId::Client => {
            named.is_one_of(&["kill", "list", "no-evict", "pause", "unblock", "unpause"])
        }
        _ => named.has(Flags::ADMIN),
    }
}

fn is_dangerous(named: Named) -> bool {
    let others = [
        "flushall",
        "flushdb",
        "info",
        "keys",
        "migrate",
        "pkpatternmatchdel",
        "restore",
        "restore-asking",
        "swapdb",
    ];
    is_admin(named) || sorts(named) || others.contains(&named.spec.name)
}

fn is_connection(named: Named) -> bool {
    use CommandId::{Command, Wait, WaitAof, WaitSites};
    named.spec.group == Group::Connection
        || matches!(named.spec.id, Command | Wait | WaitAof | WaitSites)
}
