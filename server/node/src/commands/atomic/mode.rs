//! Classifies commands by how they run inside a transaction or script.

use tandem_execute::is_data_command;
use tandem_proto::command::{CommandId, Group};

/// How a command runs inside a transaction or script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Operates on the keys that it names.
    Data,
    /// Removes all keys.
    Flush,
    /// Reads the keyspace, which requires locking the whole database.
    AllKeys,
    /// Queries the server. It runs before the locks are taken, because it would otherwise deadlock on them.
    ServerQuery,
    /// Reads or changes the state of the connection.
    Connection,
    /// Publishes or subscribes.
    PubSub,
    /// Runs or manages scripts.
    Script,
}

/// Returns the mode of a command. Returns `None` for commands that run immediately, and for those with
/// [`Flags::NO_MULTI`](tandem_proto::command::Flags::NO_MULTI).
pub(crate) fn mode_of(id: CommandId) -> Option<Mode> {
    use CommandId as Id;
    Some(match id {
        Id::FlushDb | Id::FlushAll => Mode::Flush,
        Id::Scan | Id::Keys | Id::RandomKey | Id::DbSize => Mode::AllKeys,
        Id::Time
        | Id::Lolwut
        | Id::Info
        | Id::Command
        | Id::Acl
        | Id::Module
        | Id::Asking
        | Id::ReadOnly
        | Id::ReadWrite
        | Id::Cluster
        | Id::Config
        | Id::SlowLog
        | Id::CommandLog
        | Id::Hotkeys
        | Id::Latency
        | Id::LastSave
        | Id::BgSave
        | Id::BgRewriteAof
        | Id::Compact
        | Id::Role
        | Id::Wait
        | Id::WaitAof => Mode::ServerQuery,
        _ if changes_role(id) => Mode::ServerQuery,
        Id::Ping | Id::Echo | Id::Client | Id::Select | Id::Hello | Id::Auth | Id::Unwatch => {
            Mode::Connection
        }
        _ if id.spec().group == Group::PubSub => Mode::PubSub,
        Id::Script => Mode::Script,
        _ if runs_script(id) => Mode::Script,
        _ if is_data_command(id) => Mode::Data,
        _ => return None,
    })
}

/// Whether a command can change the role. Sentinel sends these in transactions.
pub(crate) fn changes_role(id: CommandId) -> bool {
    use CommandId::{Failover, ReplicaOf, SlaveOf};
    matches!(id, SlaveOf | ReplicaOf | Failover)
}

/// Whether a command runs a script or function.
pub(crate) fn runs_script(id: CommandId) -> bool {
    use CommandId::{Eval, EvalRo, EvalSha, EvalShaRo, FCall, FCallRo};
    matches!(id, Eval | EvalRo | EvalSha | EvalShaRo | FCall | FCallRo)
}

/// Whether the keys that a command reads depend on stored data, as for `SORT` with a pattern.
pub(super) fn has_dynamic_keys(id: CommandId, args: &[&[u8]]) -> bool {
    let has_star = |arg: &&[u8]| arg.contains(&b'*');
    matches!(id, CommandId::Sort | CommandId::SortRo) && args[2..].iter().any(has_star)
}
