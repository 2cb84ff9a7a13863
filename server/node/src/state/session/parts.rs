//! The parts of a session, each of which belongs to one feature.

use super::queue::Queue;
use crate::auth::account::Account;
use crate::feed::follower;
use crate::feed::outlet::Outlet;
use crate::notify::tracking::{Mailbox, Tracking};
use crate::state::detached::Detached;
use crate::state::pause::Paused;
use crate::state::rate_limits::Penalty;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use tandem_instance::base::writes::Writes;
use tandem_instance::patience::Stake;
use tandem_link::tenure::Doubt;
use tandem_proto::command::Named;
use tandem_proto::{Refusal, Side, StoredDatabase};
use tandem_store::Lsn;

/// The way in which a client has arrived, and where its commands go in a sharded cluster.
#[derive(Debug, Clone, Copy, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent of each other"
)]
pub struct Route {
    /// In a shard, the slot of the current command if it has keys. Its partition is the selected database.
    pub hash_slot: Option<u16>,
    /// Whether a replica of a shard runs the client's reads (`READONLY`).
    pub reads_replicas: bool,
    /// Whether this connection has reached a primary, or was told its address.
    pub expects_primary: bool,
    /// Set if the client has to reconnect in order to reach the primary.
    pub is_misdirected: bool,
    /// Uptime since which the current command has waited for its partition to arrive.
    pub waiting_since_ms: Option<u64>,
    /// Whether the client has arrived at the `rw-port`.
    pub is_rw: bool,
    /// Whether it has arrived at that port of a shard's former master.
    pub is_stray: bool,
    /// Whether it has sent a `TANDEM` command. The operator and the tools mean this very instance.
    pub is_tool: bool,
    /// Whether it has sent a command that changes a role, and so may want to watch the outcome.
    pub changes_roles: bool,
    /// Uptime at which it was accepted.
    pub opened_ms: u64,
    /// The network that the client has come from.
    pub side: Side,
}

/// The user of a client.
#[derive(Debug, Clone)]
pub struct User {
    pub login: Login,
    pub account: Arc<Account>,
    /// Generation of the users at the last [`Session::review`].
    pub(super) reviewed: u64,
}

/// The state of a client's cache.
#[derive(Debug, Clone)]
pub struct Caching {
    /// Options of `CLIENT TRACKING`; `None` if it is off.
    pub tracking: Option<Arc<Tracking>>,
    /// Whether `CLIENT CACHING` applies to the current command.
    pub has_opted: bool,
    pub mailbox: Arc<Mailbox>,
}

/// The facts that decide whether a client's write may be an old request.
#[derive(Debug, Clone, Copy, Default)]
pub struct Writer {
    /// Whether the client has sent a successful write.
    pub has_written: bool,
    /// Whether the client has closed its end of the connection.
    pub has_left: bool,
    /// Set if the next write may have waited while this instance was unreachable.
    pub doubt: Option<Doubt>,
}

/// The conditions for sending the replies so far.
#[derive(Debug, Default)]
pub struct Awaited {
    /// Last writes, which replies and `WAIT` depend on.
    pub writes: Writes,
    /// Set if a reply that is not judged yet shows data: the generation of the quorum in which its command began.
    pub shown: Option<u64>,
    /// Whether that data may be uncommitted.
    pub needs_commit: bool,
    /// The effect of the commands whose replies are not judged yet, apart from `writes`.
    pub stake: Stake,
    /// Uptime since which the current command has waited for a majority, without having run.
    pub majority_since_ms: Option<u64>,
    /// The pause that has delayed the current command. A lesser one may let it run.
    pub pause: Option<Paused>,
    /// LSN of the client's own change of users, which has to take effect before its next command.
    pub user_change: Option<Lsn>,
    /// Set while the current command runs on a copy of its key.
    pub detached: Option<Box<Detached>>,
    /// Set while the current command searches for keys to delete. It receives them as an encoded reply.
    pub search: Option<Arc<OnceLock<Vec<u8>>>>,
}

impl Awaited {
    /// Notes that the reply to a command of this generation shows data.
    #[inline]
    pub fn show(&mut self, generation: u64) {
        self.shown.get_or_insert(generation);
        self.needs_commit = true;
    }
}

/// The progress of the current command and of the connection.
#[derive(Debug, Clone, Copy, Default)]
pub struct Activity {
    pub replies: Replies,
    /// Bytes received and not processed yet, including the current command.
    pub buffered: usize,
    /// Whether the current command waits for the end of a pause.
    pub(super) is_postponed: bool,
    /// Set while the current command waits because of a rate limit.
    pub(crate) penalty: Option<Penalty>,
    pub last_command: Option<Named>,
}

/// The state of a follower.
#[derive(Debug, Default)]
pub struct Following {
    /// Options of `REPLCONF`.
    pub(crate) options: follower::Options,
    /// Set after `PSYNC` or `SYNC`.
    pub(crate) outlet: Option<Arc<Outlet>>,
}

#[derive(Debug, Default)]
pub struct Transaction {
    /// The queued commands.
    pub queue: Queue,
    /// Whether a command was rejected, so that `EXEC` fails.
    pub broken: bool,
    /// Size of the commands in bytes.
    pub bytes: usize,
    /// The hash slot of their keys, in a sharded cluster.
    pub slot: Option<u16>,
}

/// The keys that are watched by `WATCH`, with the number of their database.
pub type Watches = BTreeMap<(StoredDatabase, Vec<u8>), Watched>;

/// State of a watched key.
#[derive(Debug)]
pub struct Watched {
    /// Whether the key existed when the watch began.
    pub was_shown: bool,
    /// Set when the key is changed.
    pub changed: Arc<AtomicBool>,
    /// In a shard, the stay of the key's partition when the watch began.
    pub stay: u64,
}

/// A `MIGRATE` that waits for its target.
#[derive(Debug)]
pub struct Migration {
    /// The keys to remove, watched since their dump.
    pub watched: Watches,
    /// Set when the exchange with the target has ended.
    pub delivery: Arc<OnceLock<Delivery>>,
}

/// Outcome of the exchange with the target of `MIGRATE`.
#[derive(Debug, Default)]
pub struct Delivery {
    /// The keys that the target has stored.
    pub acknowledged: Vec<Vec<u8>>,
    /// The error to reply with, unless it has stored all.
    pub failure: Option<Refusal>,
}

/// State of `CLIENT REPLY`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Replies {
    /// All replies are sent.
    #[default]
    On,
    /// No replies are sent.
    Off,
    /// The reply to the next command is omitted.
    SkipNext,
    /// The reply to the current command is omitted.
    Skipping,
}

/// State of authentication.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Login {
    /// The user may do everything, so commands are not checked.
    Unrestricted,
    /// Each command is checked against the rules of the user.
    Restricted,
    /// The client has to authenticate first.
    Required,
    /// The user was deleted or has lost a subscribed channel. The connection is being closed.
    Revoked,
}

impl Login {
    pub(super) fn of(account: &Account, is_authenticated: bool) -> Self {
        match (
            is_authenticated || account.user.is_open(),
            account.user.is_unrestricted(),
        ) {
            (false, _) => Self::Required,
            (true, false) => Self::Restricted,
            (true, true) => Self::Unrestricted,
        }
    }

    /// Whether the client has authenticated or need not.
    pub fn is_valid(self) -> bool {
        matches!(self, Self::Unrestricted | Self::Restricted)
    }
}
