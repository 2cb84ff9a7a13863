//! Session of a client: identity, selected database, transaction and subscriptions.

use super::clients::{Access, Address, Live};
use super::rate_limits::Penalty;
use super::server::Server;
use crate::auth::account::Account;
use crate::base::inbox::{Inbox, Ticket};
use crate::base::publication::{Subscriptions, Topic};
use crate::base::writes::Writes;
use crate::feed::follower;
use crate::feed::outlet::Outlet;
use crate::notify::tracking::{Mailbox, Tracking};
use crate::replication::backup::Transfer;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tandem_link::tenure::Doubt;
use tandem_proto::Side;
use tandem_proto::command::{Flags, Named};
use tandem_proto::reply::Protocol;
use tandem_store::Numbering;

#[derive(Debug, Default)]
pub struct Transaction {
    /// Commands with their arguments.
    pub commands: Vec<Vec<Vec<u8>>>,
    /// Whether a command was rejected, so that `EXEC` fails.
    pub broken: bool,
    /// Size of the commands in bytes.
    pub bytes: usize,
    /// The hash slot of their keys, in a sharded cluster.
    pub slot: Option<u16>,
}

/// The keys that are watched by `WATCH`, with the number of their database.
pub type Watches = BTreeMap<(u32, Vec<u8>), Watched>;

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
    pub failure: Option<String>,
}

/// State of `CLIENT REPLY`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Replies {
    /// All replies are sent.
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
    fn of(account: &Account, is_authenticated: bool) -> Self {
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

#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent of each other"
)]
pub struct Session {
    /// Unique id, as in `CLIENT ID`.
    pub id: u64,
    /// Inbox of the worker.
    pub inbox: Arc<Inbox>,
    /// Index of the connection in the worker's table.
    pub index: usize,
    /// The commands that the client may run.
    pub access: Access,
    pub peer: SocketAddr,
    /// Name set by `CLIENT SETNAME`.
    pub name: Vec<u8>,
    /// Stored number of the selected database.
    pub database: u32,
    /// Whether the server is part of a shard. The client then sees every partition as database 0.
    is_sharded: bool,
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
    /// The numbering for the current command.
    pub numbering: Arc<Numbering>,
    /// Version of the numberings at the last [`Session::follow_swaps`].
    numbered_at: u64,
    /// Version of the numberings when the client connected.
    pub(crate) first_numbering: u64,
    pub protocol: Protocol,
    pub login: Login,
    pub account: Arc<Account>,
    /// Generation of the users at the last [`Session::review`].
    reviewed: u64,
    /// Options of `CLIENT TRACKING`; `None` if it is off.
    pub tracking: Option<Arc<Tracking>>,
    /// Whether `CLIENT CACHING` applies to the current command.
    pub has_opted: bool,
    /// Whether reads leave the idle time and frequency of keys alone (`CLIENT NO-TOUCH`).
    pub is_no_touch: bool,
    pub mailbox: Arc<Mailbox>,
    pub transaction: Option<Transaction>,
    pub watched: Watches,
    /// Set only between the two runs of one `MIGRATE`.
    pub migration: Option<Box<Migration>>,
    /// `None` if there are none.
    pub subscriptions: Option<Box<Subscriptions>>,
    /// Whether the client has sent a successful write.
    pub has_written: bool,
    /// Whether the client has arrived at the `rw-port`.
    pub is_rw: bool,
    /// Whether it has arrived at that port of a shard's former master.
    pub is_stray: bool,
    /// The network that the client has come from.
    pub side: Side,
    /// Whether the client has closed its end of the connection.
    pub has_left: bool,
    /// Set if the next write may have waited while this instance was unreachable.
    pub doubt: Option<Doubt>,
    /// Last writes, which replies and `WAIT` depend on.
    pub writes: Writes,
    /// Set if a reply that is not judged yet shows data: the generation of the quorum in which its command began.
    pub shown: Option<u64>,
    pub replies: Replies,
    /// Bytes received and not processed yet, including the current command.
    pub buffered: usize,
    /// Unsent bytes at the end of the last turn.
    pub unsent: usize,
    /// Whether the current command waits for the end of a pause.
    is_postponed: bool,
    /// Set while the current command waits because of a rate limit.
    pub(crate) penalty: Option<Penalty>,
    pub(crate) transfer: Option<Arc<Mutex<Transfer>>>,
    /// Options of `REPLCONF`.
    pub(crate) feed_options: follower::Options,
    /// Set after `PSYNC` or `SYNC`.
    pub(crate) outlet: Option<Arc<Outlet>>,
    pub last_command: Option<Named>,
    /// State for readers on other threads.
    pub(crate) live: Arc<Live>,
    last_at: Instant,
}

impl Session {
    /// Registers a client, or returns `None` if there are too many. `index` is its position in the
    /// worker's table.
    pub fn admit(
        server: &Arc<Server>,
        address: Address,
        inbox: &Arc<Inbox>,
        index: usize,
    ) -> Option<Self> {
        let entered = server
            .clients
            .enter(address, inbox, index, server.clients_max());
        let Some((id, client, access)) = entered else {
            server.stats.rejected.fetch_add(1, Relaxed);
            return None;
        };
        server.stats.connections.fetch_add(1, Relaxed);
        let reviewed = server.frontend.users.generation();
        let account = server.frontend.users.default_account();
        let numberings = server.instance.store.numberings();
        let (numbered_at, numbering) = (numberings.version(), numberings.current());
        Some(Self {
            id,
            inbox: Arc::clone(inbox),
            index,
            access,
            peer: address.peer,
            name: Vec::new(),
            database: numbering.stored(0),
            numbering,
            numbered_at,
            first_numbering: numbered_at,
            protocol: Protocol::Resp2,
            login: Login::of(&account, false),
            account,
            reviewed,
            tracking: None,
            has_opted: false,
            is_no_touch: false,
            mailbox: client.mailbox,
            transaction: None,
            watched: Watches::new(),
            migration: None,
            subscriptions: None,
            has_written: false,
            is_rw: false,
            is_stray: false,
            side: Side::Internal,
            has_left: false,
            doubt: None,
            writes: Writes::default(),
            shown: None,
            replies: Replies::On,
            buffered: 0,
            unsent: 0,
            is_postponed: false,
            penalty: None,
            transfer: None,
            is_sharded: server.instance.shards.is_enabled(),
            hash_slot: None,
            reads_replicas: false,
            expects_primary: false,
            is_misdirected: false,
            waiting_since_ms: None,
            feed_options: follower::Options::default(),
            outlet: None,
            last_command: None,
            last_at: client.live.since,
            live: client.live,
        })
    }

    /// Returns the address for replies from other threads.
    pub fn ticket(&self) -> Ticket {
        Ticket {
            index: self.index,
            client: self.id,
        }
    }

    /// Returns the number that the client has selected.
    pub fn selected(&self) -> u32 {
        self.number_of(self.database)
    }

    /// Returns the number under which the client sees a stored database.
    pub fn number_of(&self, stored: u32) -> u32 {
        if self.is_sharded {
            return 0;
        }
        self.numbering.number_of(stored)
    }

    /// Returns the stored database that the client means by a number. In a shard, that is the current partition.
    pub fn stored(&self, number: u32) -> u32 {
        if self.is_sharded {
            return self.database;
        }
        self.numbering.stored(number)
    }

    /// Applies the swaps of databases since the last command. `MIGRATE` ends in the database in which it began.
    #[inline]
    pub fn follow_swaps(&mut self, server: &Server) {
        let numberings = server.instance.store.numberings();
        let version = numberings.version();
        if self.numbered_at != version && self.migration.is_none() {
            self.numbered_at = version;
            self.renumber(numberings.current());
        }
    }

    /// Moves the selection and the watches. A watched key counts as changed if it exists in either database.
    #[cold]
    fn renumber(&mut self, numbering: Arc<Numbering>) {
        let follow = |stored| numbering.stored(self.numbering.number_of(stored));
        self.database = follow(self.database);
        for ((stored, key), mut watch) in std::mem::take(&mut self.watched) {
            if follow(stored) != stored {
                let has_changed = watch.was_shown || watch.changed.load(Relaxed);
                watch.changed = Arc::new(has_changed.into());
            }
            self.watched.insert((follow(stored), key), watch);
        }
        self.numbering = numbering;
    }

    /// Changes the user. Unless the client has authenticated, it is only logged in if the user needs no
    /// password.
    pub fn set_account(&mut self, server: &Server, account: Arc<Account>, is_authenticated: bool) {
        if account.name != self.account.name {
            server
                .clients
                .update(self.id, |client| client.user.clone_from(&account.name));
        }
        self.login = Login::of(&account, is_authenticated);
        self.account = account;
    }

    /// Applies changes of the user.
    #[inline]
    pub fn review(&mut self, server: &Server) {
        let generation = server.frontend.users.generation();
        if self.reviewed != generation && self.login != Login::Revoked {
            self.reviewed = generation;
            self.renew_account(server);
        }
    }

    #[cold]
    fn renew_account(&mut self, server: &Server) {
        let current = server.frontend.users.renew(&self.account);
        if let Some(account) = current.filter(|one| self.keeps_subscriptions(one)) {
            self.set_account(server, account, self.login.is_valid());
        } else {
            self.stop_listening(server);
            self.login = Login::Revoked;
        }
    }

    /// Whether a user may use all subscribed channels.
    fn keeps_subscriptions(&self, account: &Account) -> bool {
        let allows = |topic, name: &[u8]| {
            account.user.selectors().iter().any(|one| match topic {
                Topic::Pattern => one.allows_pattern(name),
                Topic::Channel | Topic::ShardChannel => one.allows_channel(name),
            })
        };
        self.subscriptions.as_ref().is_none_or(|all| {
            let keeps = |topic| all.of(topic).iter().all(|name| allows(topic, name));
            Topic::ALL.into_iter().all(keeps)
        })
    }

    /// Checks whether the client may run a command. A denial is logged with `context`, and the error is
    /// the text of the reply.
    #[inline]
    pub fn authorize(
        &self,
        server: &Server,
        command: (Named, &[&[u8]]),
        context: &'static str,
    ) -> Result<(), String> {
        match self.login {
            Login::Unrestricted => Ok(()),
            Login::Restricted => {
                let denials = &server.frontend.users.denials;
                denials.check(&self.account, command, context, || self.describe(server))
            }
            _ if command.0.spec.flags.contains(Flags::NO_AUTH) => Ok(()),
            _ => Err("NOAUTH Authentication required.".to_owned()),
        }
    }

    /// Returns the line of `CLIENT INFO`.
    pub fn describe(&self, server: &Server) -> String {
        self.show();
        let client = server.clients.get(self.id);
        client.map_or_else(String::new, |client| client.line(self.id, false))
    }

    /// Sets the options of `CLIENT TRACKING`.
    pub fn set_tracking(&mut self, server: &Server, tracking: Option<Arc<Tracking>>) {
        if self.tracking.is_some() || tracking.is_some() {
            server.tracker.set(self.id, tracking.as_ref());
            server
                .clients
                .update(self.id, |client| client.tracking.clone_from(&tracking));
            (self.tracking, self.has_opted) = (tracking, false);
        }
    }

    /// Notes the start of a command.
    #[inline]
    pub fn begin_command(&mut self) {
        self.is_postponed = false;
        if self.replies == Replies::SkipNext {
            self.replies = Replies::Skipping;
        }
    }

    /// Notes that the current command has to be repeated after the end of a pause.
    pub fn postpone_command(&mut self) {
        self.is_postponed = true;
        if self.replies == Replies::Skipping {
            self.replies = Replies::SkipNext;
        }
    }

    /// Whether the reply to the completed command is sent.
    #[inline]
    pub fn takes_reply(&mut self) -> bool {
        let takes = self.replies == Replies::On;
        if self.replies == Replies::Skipping {
            self.replies = Replies::On;
        }
        takes
    }

    /// Records that the client has sent a write.
    #[inline]
    pub fn mark_writer(&mut self, server: &Server) {
        if !self.has_written {
            self.has_written = true;
            server.clients.wrote(self.id);
        }
    }

    /// Returns a copy of the session for a command that runs on another thread. Subscriptions, watches and the queued
    /// transaction are not copied.
    #[must_use]
    pub fn clone_for_background(&self) -> Self {
        Self {
            inbox: Arc::clone(&self.inbox),
            name: self.name.clone(),
            numbering: Arc::clone(&self.numbering),
            live: Arc::clone(&self.live),
            account: Arc::clone(&self.account),
            tracking: self.tracking.clone(),
            mailbox: Arc::clone(&self.mailbox),
            transaction: None,
            watched: Watches::new(),
            migration: None,
            subscriptions: None,
            writes: Writes::default(),
            transfer: None,
            outlet: None,
            ..*self
        }
    }

    /// Releases everything that belongs to the connection.
    pub fn leave(&mut self, server: &Server) {
        self.stop_listening(server);
        self.mailbox.close();
        if let Some(outlet) = self.outlet.take() {
            outlet.close();
        }
        server.clients.leave(self.id);
    }

    /// Removes all subscriptions and ends `MONITOR` and tracking.
    fn stop_listening(&mut self, server: &Server) {
        self.set_tracking(server, None);
        let ticket = self.ticket();
        if server.monitors.is_active() {
            server.monitors.remove(ticket);
        }
        let Some(mut subscriptions) = self.subscriptions.take() else {
            return;
        };
        for topic in Topic::ALL {
            for name in subscriptions.of(topic).clone() {
                let listener = (topic, name.as_slice());
                server
                    .frontend
                    .pubsub
                    .unsubscribe(&mut subscriptions, listener, ticket);
            }
        }
    }

    /// Updates the state for `CLIENT LIST`. Called after each turn and by `CLIENT LIST` itself.
    pub fn show(&self) {
        let live = &self.live;
        live.database.store(self.selected(), Relaxed);
        let is_resp3 = self.protocol == Protocol::Resp3;
        live.is_resp3.store(is_resp3, Relaxed);
        for topic in Topic::ALL {
            let subscriptions = self.subscriptions.as_ref();
            let count = subscriptions.map_or(0, |all| all.of(topic).len() as u32);
            live.subscriptions[topic as usize].store(count, Relaxed);
        }
        let transaction = self.transaction.as_ref();
        let queued = transaction.map_or(-1, |one| one.commands.len() as i64);
        live.queued.store(queued, Relaxed);
        let queued_bytes = transaction.map_or(0, |one| one.bytes as u64);
        live.queued_bytes.store(queued_bytes, Relaxed);
        live.buffered.store(self.buffered as u64, Relaxed);
        live.unsent.store(self.unsent as u64, Relaxed);
        live.is_postponed.store(self.is_postponed, Relaxed);
        let last = self.last_at.duration_since(live.since);
        live.last_ms.store(last.as_millis() as u64, Relaxed);
        if let Some(named) = self.last_command {
            live.ran(named);
        }
    }

    /// Records the time of the last command. Called once per turn.
    pub fn touch_at(&mut self, now: Instant) {
        self.last_at = now;
    }

    /// Returns the time since the last command.
    pub fn idle(&self) -> Duration {
        self.last_at.elapsed()
    }

    /// Resets the session for `RESET`.
    pub fn reset(&mut self, server: &Server) {
        self.stop_listening(server);
        self.database = self.numbering.stored(0);
        self.protocol = Protocol::Resp2;
        self.set_account(server, server.frontend.users.default_account(), false);
        self.transaction = None;
        self.watched.clear();
        self.name.clear();
        (self.is_no_touch, self.reads_replicas) = (false, false);
        self.live.is_no_evict.store(false, Relaxed);
        self.replies = Replies::On;
    }
}

/// Redis's error for protected mode.
const DENIED: &str = "-DENIED Redis is running in protected mode because protected mode is enabled and no \
    password is set for the default user. In this mode connections are only accepted from the loopback \
    interface. If you want to connect from external computers to Redis you may adopt one of the following \
    solutions: 1) Just disable protected mode sending the command 'CONFIG SET protected-mode no' from the \
    loopback interface by connecting to Redis from the same host the server is running, however MAKE SURE \
    Redis is not publicly accessible from internet if you do so. Use CONFIG REWRITE to make this change \
    permanent. 2) Alternatively you can just disable the protected mode by editing the Redis configuration \
    file, and setting the protected mode option to 'no', and then restarting the server. 3) If you started \
    the server manually just for testing, restart it with the '--protected-mode no' option. 4) Set up an \
    authentication password for the default user. NOTE: You only need to do one of the above things in \
    order for the server to start accepting connections from the outside.\r\n";

/// Rejects a client because of protected mode.
pub fn refuse_denied(mut socket: std::net::TcpStream) {
    drop(socket.write_all(DENIED.as_bytes()));
}

/// Redis's error for too many clients.
pub const FULL: &str = "ERR max number of clients reached";

/// Rejects a client because there are too many.
pub fn refuse_full(mut socket: std::net::TcpStream) {
    drop(write!(socket, "-{FULL}\r\n"));
}
