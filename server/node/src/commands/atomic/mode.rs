//! How a command is carried out that runs together with others.

use tandem_execute::is_data_command;
use tandem_proto::command::{CommandId, Group};

/// How a command is carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Manner {
    /// On its keys.
    Data,
    /// It removes everything.
    Flush,
    /// It asks about all keys, which needs the whole database locked.
    AllKeys,
    /// It asks about the server, and would lock what is locked already: it is answered before that.
    Aside,
    /// It concerns the connection.
    Connection,
    /// It publishes or subscribes.
    PubSub,
    /// It runs other commands, or is about scripts.
    Script,
}

/// Returns how a command is carried out; `None` for those that cannot be queued, which have
/// [`Flags::NO_MULTI`](tandem_proto::command::Flags::NO_MULTI), and for those that run at once.
pub(crate) fn manner(id: CommandId) -> Option<Manner> {
    use CommandId as Id;
    Some(match id {
        Id::FlushDb | Id::FlushAll => Manner::Flush,
        Id::Scan | Id::Keys | Id::RandomKey | Id::DbSize => Manner::AllKeys,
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
        | Id::Latency
        | Id::LastSave
        | Id::BgSave
        | Id::BgRewriteAof
        | Id::Role
        | Id::Wait
        | Id::WaitAof => Manner::Aside,
        _ if changes_role(id) => Manner::Aside,
        Id::Ping | Id::Echo | Id::Client | Id::Select | Id::Hello | Id::Auth | Id::Unwatch => {
            Manner::Connection
        }
        _ if id.spec().group == Group::PubSub => Manner::PubSub,
        Id::Script => Manner::Script,
        _ if runs_script(id) => Manner::Script,
        _ if is_data_command(id) => Manner::Data,
        _ => return None,
    })
}

/// Whether a command can change the role. Sentinel sends these in transactions.
pub(crate) fn changes_role(id: CommandId) -> bool {
    use CommandId::{Failover, ReplicaOf, SlaveOf};
    matches!(id, SlaveOf | ReplicaOf | Failover)
}

/// Whether a command runs others.
pub(crate) fn runs_script(id: CommandId) -> bool {
    use CommandId::{Eval, EvalRo, EvalSha, EvalShaRo, FCall, FCallRo};
    matches!(id, Eval | EvalRo | EvalSha | EvalShaRo | FCall | FCallRo)
}

/// Whether a command reads keys that other keys name: SORT with a pattern.
pub(super) fn names_by_content(id: CommandId, args: &[&[u8]]) -> bool {
    let has_star = |arg: &&[u8]| arg.contains(&b'*');
    matches!(id, CommandId::Sort | CommandId::SortRo) && args[2..].iter().any(has_star)
}
