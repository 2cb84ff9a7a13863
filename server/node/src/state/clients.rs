//! The table of connected clients, for `CLIENT LIST`, `CLIENT KILL` and `INFO`.
//!
//! A few places beyond `maxclients` are reserved for administrators. An operator that restarts must be able to reach a
//! full server, or it would replace a healthy one. A reserved place serves no data commands, so other clients gain
//! nothing from it, and its idle occupant is disconnected when the place is needed.

use crate::notify::tracking::{Mailbox, Mode, Tracking};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tandem_acl::DEFAULT_USER;
use tandem_instance::base::inbox::{Inbox, Message, Ticket};
use tandem_lock::Mutex;
use tandem_proto::command::Named;

mod buffers;

/// Number of places beyond `maxclients` that are reserved for administrators.
pub const ADMINISTRATORS_MAX: usize = 16;
/// Idle time after which an administrator can be disconnected for another one.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Addresses of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Address {
    pub peer: SocketAddr,
    pub local: Option<SocketAddr>,
    /// File descriptor of the socket.
    pub descriptor: i32,
}

/// Public information about a client.
#[derive(Debug, Clone)]
pub struct Client {
    pub address: Address,
    /// Name set by `CLIENT SETNAME`.
    pub name: Vec<u8>,
    /// Library name and version set by `CLIENT SETINFO`.
    pub library: (Vec<u8>, Vec<u8>),
    /// Fields that change with each command.
    pub live: Arc<Live>,
    pub inbox: Arc<Inbox>,
    pub mailbox: Arc<Mailbox>,
    pub tracking: Option<Arc<Tracking>>,
    /// Name of the user.
    pub user: String,
    /// Whether the client has sent `CLIENT CAPA redirect`.
    pub follows_redirects: bool,
}

/// Connection state that the worker updates after each turn, for readers on other threads.
#[derive(Debug)]
pub struct Live {
    pub since: Instant,
    pub database: AtomicU32,
    pub is_resp3: AtomicBool,
    /// Number of subscriptions to channels, patterns and shard channels.
    pub subscriptions: [AtomicU32; 3],
    /// Number of commands queued by `MULTI`; -1 outside of a transaction.
    pub queued: AtomicI64,
    /// Size of these commands in bytes.
    pub queued_bytes: AtomicU64,
    /// Bytes received and not processed yet.
    pub buffered: AtomicU64,
    /// Bytes of replies not sent yet.
    pub unsent: AtomicU64,
    /// Bytes received since the start of the connection.
    pub input_bytes: AtomicU64,
    /// Bytes sent since the start of the connection.
    pub output_bytes: AtomicU64,
    /// Number of completed commands, including those that scripts have called.
    commands: AtomicU64,
    /// Number of keys under `WATCH`.
    pub watched: AtomicUsize,
    /// Whether the client has sent `MONITOR`.
    pub is_monitor: AtomicBool,
    /// Whether the client has sent `READONLY`.
    pub reads_replicas: AtomicBool,
    /// Whether the client has sent `CLIENT NO-TOUCH ON`.
    pub is_no_touch: AtomicBool,
    /// Size with which its buffers count towards `maxmemory-clients`.
    pub counted_bytes: AtomicUsize,
    /// Whether the client has sent `CLIENT NO-EVICT ON`.
    pub is_no_evict: AtomicBool,
    /// Whether the current command waits for the end of a pause.
    pub is_postponed: AtomicBool,
    /// Milliseconds from the start of the connection to the last command.
    pub last_ms: AtomicU64,
    /// Number of the last command or subcommand plus 1; 0 if there was none.
    command: AtomicU32,
}

impl Default for Live {
    fn default() -> Self {
        Self {
            since: Instant::now(),
            database: AtomicU32::default(),
            is_resp3: AtomicBool::default(),
            subscriptions: Default::default(),
            queued: AtomicI64::new(-1),
            queued_bytes: AtomicU64::default(),
            buffered: AtomicU64::default(),
            unsent: AtomicU64::default(),
            input_bytes: AtomicU64::default(),
            output_bytes: AtomicU64::default(),
            commands: AtomicU64::default(),
            watched: AtomicUsize::default(),
            is_monitor: AtomicBool::default(),
            reads_replicas: AtomicBool::default(),
            is_no_touch: AtomicBool::default(),
            counted_bytes: AtomicUsize::default(),
            is_no_evict: AtomicBool::default(),
            is_postponed: AtomicBool::default(),
            last_ms: AtomicU64::default(),
            command: AtomicU32::default(),
        }
    }
}

impl Live {
    /// Records the last command.
    #[inline]
    pub fn ran(&self, named: Named) {
        self.command.store(named.number() as u32 + 1, Relaxed);
    }

    /// Counts a completed command. Only one thread at a time runs the commands of a client.
    #[inline]
    pub fn count_command(&self) {
        self.commands
            .store(self.commands.load(Relaxed) + 1, Relaxed);
    }

    /// Returns the time since the last command.
    pub fn idle(&self) -> Duration {
        let last = Duration::from_millis(self.last_ms.load(Relaxed));
        self.since.elapsed().saturating_sub(last)
    }

    /// Returns the last command as `config|get`, or `NULL` before the first.
    pub fn command(&self) -> String {
        let number = self.command.load(Relaxed).checked_sub(1);
        let named = number.and_then(|number| Named::all().nth(number as usize));
        named.map_or_else(|| "NULL".to_owned(), |named| named.name().into_owned())
    }
}

/// The fields in the description of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fields {
    /// Those of Redis 7.2. Older versions of go-redis refuse any other field in `CLIENT INFO` and `ACL LOG`.
    Compatible,
    /// Also those that later versions of Redis have added.
    Extended,
}

impl Client {
    /// Whether the client has any subscription.
    pub fn is_listening(&self) -> bool {
        let mut counts = self.live.subscriptions.iter();
        counts.any(|count| count.load(Relaxed) > 0)
    }

    /// Whether the current command waits for the end of a pause.
    pub fn is_postponed(&self) -> bool {
        self.live.is_postponed.load(Relaxed)
    }

    /// Returns the field `flags` of `CLIENT LIST`.
    pub fn flags(&self, is_blocked: bool) -> String {
        let tracking = self.tracking.as_ref();
        let flags = [
            ('O', self.live.is_monitor.load(Relaxed)),
            ('P', self.is_listening()),
            ('x', self.live.queued.load(Relaxed) >= 0),
            ('b', is_blocked || self.is_postponed()),
            ('t', tracking.is_some()),
            ('B', tracking.is_some_and(|one| one.mode == Mode::Broadcast)),
            ('r', self.live.reads_replicas.load(Relaxed)),
            ('e', self.live.is_no_evict.load(Relaxed)),
            ('T', self.live.is_no_touch.load(Relaxed)),
        ];
        let set = flags.into_iter().filter(|(_, is_set)| *is_set);
        let flags: String = set.map(|(flag, _)| flag).collect();
        if flags.is_empty() {
            "N".to_owned()
        } else {
            flags
        }
    }

    /// Formats the client as a line of `CLIENT LIST`.
    pub fn line(&self, id: u64, is_blocked: bool, fields: Fields) -> String {
        let live = &self.live;
        let age = live.since.elapsed();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let buffered = live.buffered.load(Relaxed);
        let unsent = live.unsent.load(Relaxed);
        let queued_bytes = live.queued_bytes.load(Relaxed);
        let extended = |text: String| match fields {
            Fields::Compatible => String::new(),
            Fields::Extended => text,
        };
        let watch = extended(format!(" watch={}", live.watched.load(Relaxed)));
        let totals = extended(format!(
            " io-thread={} tot-net-in={} tot-net-out={} tot-cmds={}",
            self.inbox.worker,
            live.input_bytes.load(Relaxed),
            live.output_bytes.load(Relaxed),
            live.commands.load(Relaxed),
        ));
        format!(
            "id={id} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={} sub={} psub={} \
             ssub={} multi={}{watch} qbuf={buffered} qbuf-free=0 argv-mem=0 multi-mem={queued_bytes} rbs={unsent} \
             rbp={unsent} obl={unsent} oll=0 omem={unsent} tot-mem={} events=r cmd={} user={} redir={} \
             resp={} lib-name={} lib-ver={}{totals}\n",
            self.address.peer,
            self.address.local.map_or_default(|local| local.to_string()),
            self.address.descriptor,
            text(&self.name),
            age.as_secs(),
            live.idle().as_secs(),
            self.flags(is_blocked),
            live.database.load(Relaxed),
            live.subscriptions[0].load(Relaxed),
            live.subscriptions[1].load(Relaxed),
            live.subscriptions[2].load(Relaxed),
            live.queued.load(Relaxed),
            buffered + unsent + queued_bytes,
            live.command(),
            self.user,
            Tracking::redirect_id(self.tracking.as_deref()),
            if live.is_resp3.load(Relaxed) { 3 } else { 2 },
            text(&self.library.0),
            text(&self.library.1),
        )
    }
}

/// The commands that a client may run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// All commands.
    Ordinary,
    /// Only administrative commands, because all ordinary places are taken.
    Administrator,
}

#[derive(Debug, Default)]
struct Table {
    clients: BTreeMap<u64, Client>,
    /// Clients in reserved places: whether each has run an administrative command, and the time of the last one or
    /// of the connection.
    administrators: BTreeMap<u64, (bool, Instant)>,
}

impl Table {
    /// Frees a reserved place if all are taken. Clients that never ran an administrative command are disconnected first,
    /// then the one that has been idle longest.
    fn make_room(&mut self) -> bool {
        if self.administrators.len() < ADMINISTRATORS_MAX {
            return true;
        }
        let silent = self.administrators.iter().min_by_key(|(_, seen)| **seen);
        let Some((&id, &(is_known, at))) = silent else {
            return false;
        };
        if is_known && at.elapsed() < ADMIN_TIMEOUT {
            return false;
        }
        self.administrators.remove(&id);
        if let Some(client) = self.clients.get(&id) {
            client.inbox.send(Message::Kill(id));
        }
        true
    }
}

/// All connected clients.
#[derive(Debug, Default)]
pub struct Clients {
    table: Mutex<Table>,
    next: AtomicU64,
    pub(crate) buffers: buffers::Buffers,
    writers: Mutex<Writers>,
}

/// Clients that have sent a write.
#[derive(Debug, Default)]
struct Writers {
    /// Those that this instance serves at its `rw-port`. A drain leaves them to the route of that port.
    at_rw_port: Presence,
    others: Presence,
}

/// A set of clients, and the time since it became empty.
#[derive(Debug)]
struct Presence {
    connected: BTreeSet<u64>,
    /// When the last of them disconnected, or the start of the server.
    gone: Instant,
}

impl Presence {
    fn remove(&mut self, id: u64) {
        if self.connected.remove(&id) {
            self.gone = Instant::now();
        }
    }

    /// Returns the time since the last client disconnected, which is zero only while one is connected.
    fn absence(&self) -> Duration {
        if self.connected.is_empty() {
            self.gone.elapsed().max(Duration::from_millis(1))
        } else {
            Duration::ZERO
        }
    }
}

impl Default for Presence {
    fn default() -> Self {
        Self {
            connected: BTreeSet::new(),
            gone: Instant::now(),
        }
    }
}

impl Clients {
    /// Returns the clients that have to go because of `maxmemory-clients`. The caller disconnects them.
    pub(crate) fn evict(&self) -> Vec<(u64, Client)> {
        let table = self.table.lock();
        let clients = table
            .clients
            .iter()
            .filter(|(_, it)| !it.live.is_no_evict.load(Relaxed));
        let evicted = self
            .buffers
            .evict(clients.map(|(id, it)| ((*id, it), &it.live.counted_bytes)));
        evicted
            .into_iter()
            .map(|(id, it)| (id, it.clone()))
            .collect()
    }

    /// Registers a connection. Returns its id and access, or `None` if there are `max` clients and no reserved
    /// place can be freed.
    pub fn enter(
        &self,
        address: Address,
        inbox: &Arc<Inbox>,
        index: usize,
        max: usize,
    ) -> Option<(u64, Client, Access)> {
        let mut table = self.table.lock();
        let access = if table.clients.len() - table.administrators.len() < max {
            Access::Ordinary
        } else if table.make_room() {
            Access::Administrator
        } else {
            return None;
        };
        let id = self.next_id();
        let live = Arc::new(Live::default());
        let client = Client {
            address,
            name: Vec::new(),
            library: (Vec::new(), Vec::new()),
            live: Arc::clone(&live),
            inbox: Arc::clone(inbox),
            mailbox: Mailbox::new(inbox, Ticket { index, client: id }),
            tracking: None,
            user: DEFAULT_USER.to_owned(),
            follows_redirects: false,
        };
        if access == Access::Administrator {
            table.administrators.insert(id, (false, live.since));
        }
        table.clients.insert(id, client.clone());
        Some((id, client, access))
    }

    /// Returns an unused client id.
    pub fn next_id(&self) -> u64 {
        self.next.fetch_add(1, Relaxed) + 1
    }

    /// Removes a client.
    pub fn leave(&self, id: u64) {
        let mut table = self.table.lock();
        table.clients.remove(&id);
        table.administrators.remove(&id);
        drop(table);
        let mut writers = self.writers.lock();
        writers.at_rw_port.remove(id);
        writers.others.remove(id);
    }

    /// Records that a client has sent a write.
    pub fn wrote(&self, id: u64) {
        self.writers.lock().others.connected.insert(id);
    }

    /// Records that a client that this instance serves at its `rw-port` has sent a write.
    pub fn wrote_at_rw_port(&self, id: u64) {
        self.writers.lock().at_rw_port.connected.insert(id);
    }

    /// Returns the time since the last client that has written disconnected; zero while one is
    /// connected.
    pub fn writers_gone(&self) -> Duration {
        let writers = self.writers.lock();
        writers.others.absence().min(writers.at_rw_port.absence())
    }

    /// As [`Self::writers_gone`], without the clients that this instance serves at its `rw-port`.
    pub fn drained_for(&self) -> Duration {
        self.writers.lock().others.absence()
    }

    /// Records that a client in a reserved place has run an administrative command.
    pub fn administers(&self, id: u64) {
        if let Some(seen) = self.table.lock().administrators.get_mut(&id) {
            *seen = (true, Instant::now());
        }
    }

    /// Changes the public information about a client.
    pub fn update(&self, id: u64, change: impl FnOnce(&mut Client)) {
        if let Some(client) = self.table.lock().clients.get_mut(&id) {
            change(client);
        }
    }

    /// Returns the public information about a client.
    pub fn get(&self, id: u64) -> Option<Client> {
        self.table.lock().clients.get(&id).cloned()
    }

    /// Whether a client is connected.
    pub fn is_here(&self, id: u64) -> bool {
        self.table.lock().clients.contains_key(&id)
    }

    pub fn count(&self) -> usize {
        self.table.lock().clients.len()
    }

    /// Returns a copy of the table.
    pub fn list(&self) -> Vec<(u64, Client)> {
        self.table
            .lock()
            .clients
            .iter()
            .map(|(id, client)| (*id, client.clone()))
            .collect()
    }
}
