//! Session of a client: identity, selected database, transaction and subscriptions.

pub(crate) mod names;
mod parts;
mod queue;

pub use parts::{Delivery, Login, Migration, Replies, Transaction, Watched, Watches};
pub use queue::Queue;

use super::clients::{Access, Address, Fields, Live};
use super::server::Server;
use crate::auth::account::Account;
use crate::notify::tracking::Tracking;
use parts::{Activity, Awaited, Caching, Following, Route, User, Writer};
use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tandem_instance::base::inbox::{Inbox, Ticket};
use tandem_instance::base::publication::{Subscriptions, Topic};
use tandem_lock::{Mutex, order};
use tandem_proto::command::{Flags, Named};
use tandem_proto::reply::Protocol;
use tandem_proto::{Code, Refusal, StoredDatabase};
use tandem_replication::backup::session::Transfer;
use tandem_store::Numbering;

#[derive(Debug)]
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
    pub database: StoredDatabase,
    /// Whether the server is part of a shard. The client then sees every partition as database 0.
    is_sharded: bool,
    /// The numbering for the current command.
    pub numbering: Arc<Numbering>,
    /// Version of the numberings at the last [`Session::follow_swaps`].
    numbered_at: u64,
    /// Version of the numberings when the client connected.
    pub(crate) first_numbering: u64,
    pub protocol: Protocol,
    /// Whether reads leave the idle time and frequency of keys alone (`CLIENT NO-TOUCH`).
    pub is_no_touch: bool,
    pub transaction: Option<Transaction>,
    pub watched: Watches,
    pub(crate) name_bytes: names::NameBytes,
    /// Set only between the two runs of one `MIGRATE`.
    pub migration: Option<Box<Migration>>,
    /// `None` if there are none.
    pub subscriptions: Option<Box<Subscriptions>>,
    pub(crate) transfer: Option<Arc<Mutex<Transfer, order::Transfer>>>,
    /// State for readers on other threads.
    pub(crate) live: Arc<Live>,
    last_at: Instant,
    pub route: Route,
    pub user: User,
    pub caching: Caching,
    pub writer: Writer,
    pub awaited: Awaited,
    pub activity: Activity,
    pub feed: Following,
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
        server.frontend.users.apply_committed(&server.instance);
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
            user: User {
                login: Login::of(&account, false),
                account,
                reviewed,
            },
            caching: Caching {
                mailbox: client.mailbox,
                tracking: None,
                has_opted: false,
            },
            is_no_touch: false,
            transaction: None,
            watched: Watches::new(),
            name_bytes: names::NameBytes::default(),
            migration: None,
            subscriptions: None,
            route: Route::default(),
            writer: Writer::default(),
            awaited: Awaited::default(),
            activity: Activity::default(),
            transfer: None,
            is_sharded: server.instance.shards.is_enabled(),
            feed: Following::default(),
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
    pub fn number_of(&self, stored: StoredDatabase) -> u32 {
        if self.is_sharded {
            return 0;
        }
        self.numbering.number_of(stored)
    }

    /// Returns the stored database that the client means by a number. In a shard, that is the current partition.
    pub fn stored(&self, number: u32) -> StoredDatabase {
        if self.is_sharded {
            return self.database;
        }
        self.numbering.stored(number)
    }

    /// Whether the current command has run before, and continues.
    #[inline]
    pub fn is_continued(&self) -> bool {
        self.migration.is_some()
    }

    /// Whether a pause still keeps its postponed command from another attempt.
    pub fn stays_paused(&self, server: &Server) -> bool {
        let paused = server.paused();
        paused.is_some() && paused >= self.awaited.pause
    }

    /// Applies the swaps of databases since the last command. `MIGRATE` ends in the database in which it began.
    #[inline]
    pub fn follow_swaps(&mut self, server: &Server) {
        let numberings = server.instance.store.numberings();
        let version = numberings.version();
        if self.numbered_at != version && !self.is_continued() {
            self.numbered_at = version;
            self.renumber(numberings.current());
        }
    }

    /// Returns the memory of the names that the client has left in the server. `is_waiting` says that its last command
    /// has not ended.
    #[inline]
    pub(crate) fn held_name_bytes(&self, is_waiting: bool) -> usize {
        let sizes = self.name_bytes;
        usize::from(!self.watched.is_empty()) * sizes.watched
            + usize::from(is_waiting) * sizes.awaited
            + usize::from(self.caching.tracking.is_some()) * sizes.prefixes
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
        if account.name != self.user.account.name {
            server
                .clients
                .update(self.id, |client| client.user.clone_from(&account.name));
        }
        self.user.login = Login::of(&account, is_authenticated);
        self.user.account = account;
    }

    /// Applies changes of the user.
    #[inline]
    pub fn review(&mut self, server: &Server) {
        server.frontend.users.apply_committed(&server.instance);
        let generation = server.frontend.users.generation();
        if self.user.reviewed != generation && self.user.login != Login::Revoked {
            self.user.reviewed = generation;
            self.renew_account(server);
        }
    }

    #[cold]
    fn renew_account(&mut self, server: &Server) {
        let current = server.frontend.users.renew(&self.user.account);
        if let Some(account) = current.filter(|one| self.keeps_subscriptions(one)) {
            self.set_account(server, account, self.user.login.is_valid());
        } else {
            self.stop_listening(server);
            self.user.login = Login::Revoked;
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

    /// Checks whether the client may run a command. A denial is logged with `context`.
    #[inline]
    pub fn authorize(
        &self,
        server: &Server,
        named: Named,
        args: &[&[u8]],
        context: &'static str,
    ) -> Result<(), Refusal> {
        match self.user.login {
            Login::Unrestricted => Ok(()),
            Login::Restricted => {
                let denials = &server.frontend.users.denials;
                let client = || self.describe(server);
                denials
                    .check(&self.user.account, named, args, context, client)
                    .map_err(|line| Refusal::parse(&line))
            }
            _ if named.spec.flags.contains(Flags::NO_AUTH) => Ok(()),
            _ => Err(Refusal::fixed(Code::NoAuth, "Authentication required.")),
        }
    }

    /// Returns the line of `CLIENT INFO`.
    pub fn describe(&self, server: &Server) -> String {
        self.show();
        let client = server.clients.get(self.id);
        let fields = if server.style().has_extended_replies {
            Fields::Extended
        } else {
            Fields::Compatible
        };
        client.map_or_else(String::new, |client| client.line(self.id, false, fields))
    }

    /// Makes the client receive the commands of all clients (`MONITOR`).
    pub fn monitor(&self, server: &Server) {
        self.live.is_monitor.store(true, Relaxed);
        server.monitors.add(&self.inbox, self.ticket());
    }

    /// Whether the client has sent `MONITOR`.
    pub fn is_monitor(&self) -> bool {
        self.live.is_monitor.load(Relaxed)
    }

    /// Sets the options of `CLIENT TRACKING`.
    pub fn set_tracking(&mut self, server: &Server, tracking: Option<Arc<Tracking>>) {
        if self.caching.tracking.is_some() || tracking.is_some() {
            server.tracker.set(self.id, tracking.as_ref());
            server
                .clients
                .update(self.id, |client| client.tracking.clone_from(&tracking));
            (self.caching.tracking, self.caching.has_opted) = (tracking, false);
        }
    }

    /// Notes the start of a command.
    #[inline]
    pub fn begin_command(&mut self) {
        self.name_bytes.awaited = 0;
        self.activity.is_postponed = false;
        if self.activity.replies == Replies::SkipNext {
            self.activity.replies = Replies::Skipping;
        }
    }

    /// Notes that the current command has to be repeated after the end of a pause.
    pub fn postpone_command(&mut self) {
        self.activity.is_postponed = true;
        if self.activity.replies == Replies::Skipping {
            self.activity.replies = Replies::SkipNext;
        }
    }

    /// Notes the end of a command. Returns whether its reply is sent.
    #[inline]
    pub fn end_command(&mut self) -> bool {
        if !self.activity.is_postponed {
            self.live.count_command();
        }
        let takes = self.activity.replies == Replies::On;
        if self.activity.replies == Replies::Skipping {
            self.activity.replies = Replies::On;
        }
        takes
    }

    /// Records that the client has sent a write.
    #[inline]
    pub fn mark_writer(&mut self, server: &Server) {
        if !self.writer.has_written {
            self.writer.has_written = true;
            if self.route.is_rw {
                server.clients.wrote_at_rw_port(self.id);
            } else {
                server.clients.wrote(self.id);
            }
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
            user: self.user.clone(),
            caching: self.caching.clone(),
            transaction: None,
            watched: Watches::new(),
            name_bytes: names::NameBytes::default(),
            migration: None,
            subscriptions: None,
            awaited: Awaited {
                shown: self.awaited.shown,
                needs_commit: self.awaited.needs_commit,
                ..Awaited::default()
            },
            transfer: None,
            feed: Following::default(),
            ..*self
        }
    }

    /// Releases everything that belongs to the connection.
    pub fn leave(&mut self, server: &Server) {
        self.stop_listening(server);
        self.caching.mailbox.close();
        if let Some(outlet) = self.feed.outlet.take() {
            outlet.close();
        }
        server.feed.key_followers.close(self.id);
        server.clients.leave(self.id);
    }

    /// Removes all subscriptions and ends `MONITOR` and tracking.
    fn stop_listening(&mut self, server: &Server) {
        self.set_tracking(server, None);
        let ticket = self.ticket();
        if self.live.is_monitor.swap(false, Relaxed) {
            server.monitors.remove(ticket);
        }
        let Some(mut subscriptions) = self.subscriptions.take() else {
            return;
        };
        for topic in Topic::ALL {
            for name in subscriptions.of(topic).clone() {
                let pubsub = &server.frontend.pubsub;
                pubsub.unsubscribe(&mut subscriptions, topic, &name, ticket);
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
        let queued = transaction.map_or(-1, |one| one.queue.count() as i64);
        live.queued.store(queued, Relaxed);
        let queued_bytes = transaction.map_or(0, |one| one.bytes as u64);
        live.queued_bytes.store(queued_bytes, Relaxed);
        live.buffered.store(self.activity.buffered as u64, Relaxed);
        live.watched.store(self.watched.len(), Relaxed);
        live.reads_replicas
            .store(self.route.reads_replicas, Relaxed);
        live.is_no_touch.store(self.is_no_touch, Relaxed);
        live.is_postponed.store(self.activity.is_postponed, Relaxed);
        let last = self.last_at.duration_since(live.since);
        live.last_ms.store(last.as_millis() as u64, Relaxed);
        if let Some(named) = self.activity.last_command {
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
        (self.is_no_touch, self.route.reads_replicas) = (false, false);
        self.live.is_no_evict.store(false, Relaxed);
        self.activity.replies = Replies::On;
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
pub const FULL: Refusal = Refusal::fixed(Code::Err, "max number of clients reached");

/// Rejects a client because there are too many.
pub fn refuse_full(mut socket: std::net::TcpStream) {
    drop(write!(socket, "-{FULL}\r\n"));
}
