//! The values of all keys, and their defaults.

use crate::address::{Address, BindAddress};
use crate::choices::{
    AppendFsync, AuthClients, BootRole, DebugAccess, DirectReads, LogLevel, OnAbsentSite,
    OnLostPlace, Supervised,
};
use crate::events::EventClasses;
use crate::output::ClientsBound;
use crate::output::OutputBufferLimits;
use crate::renames::CommandNames;
use crate::secret::{LinkSecrets, Secret};
use crate::throttling::Throttling;
use crate::value::{GIB, LINK_PORT_OFFSET, MIB};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;
use tandem_acl::{DefaultChannels, User};
use tandem_proto::admin::Peer;
use tandem_proto::{Contact, ServerId, Side};

/// Default of `sync-window-size`.
pub(crate) const WINDOW_RECORDS: u64 = 9000;

/// The active configuration. Each field is named after its key, with `_` for `-`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "keys whose values are yes and no"
)]
pub struct Config {
    /// Client port; 0 if only `tls_port` or `unixsocket` is used.
    pub port: u16,
    /// Client port with TLS; 0 for none.
    pub tls_port: u16,
    /// File with the server's certificate and intermediate certificates.
    pub tls_cert_file: Option<PathBuf>,
    /// File with the private key.
    pub tls_key_file: Option<PathBuf>,
    /// File with the CA certificates for verifying others.
    pub tls_ca_cert_file: Option<PathBuf>,
    /// Whether clients need a certificate.
    pub tls_auth_clients: AuthClients,
    /// Whether links use TLS.
    pub tls_replication: bool,
    /// Whether the ports with TLS, and the link port, accept connections both with and without it.
    pub tls_allow_plaintext: bool,
    /// Addresses to listen on.
    pub bind: Vec<BindAddress>,
    /// Path of a Unix socket for clients.
    pub unixsocket: Option<PathBuf>,
    /// Permissions of the Unix socket; 0 for access by its owner only.
    pub unixsocketperm: u32,
    /// Port for the clients of the Service `-rw`; `Some(0)` lets the system choose one.
    pub rw_port: Option<u16>,
    /// Whether the `rw-port` refuses clients while another cluster writes all duplicated databases.
    pub rw_port_writer_only: bool,
    /// Port for clients that speak the Sentinel protocol; 0 for none.
    pub sentinel_port: u16,
    /// Name under which those clients ask for the master.
    pub sentinel_master_name: String,
    /// Distance of the ports for external clients from the client, `rw-port` and `sentinel-port`; 0 for none.
    pub external_port_offset: u16,
    /// Where external clients reach those ports.
    pub external_address: Option<Contact>,
    /// The address at which an unsharded server appears to cluster clients as the only node.
    pub cluster_emulation: Option<Address>,
    /// Port for metrics and probes over HTTP; 0 for none.
    pub metrics_port: u16,
    /// Addresses for metrics and probes; if empty, those of `bind`.
    pub metrics_bind: Vec<BindAddress>,
    /// Length of the kernel's queue of connections that were not accepted yet.
    pub tcp_backlog: u32,
    /// Interval of TCP keepalive probes; `None` disables them.
    pub tcp_keepalive: Option<Duration>,
    /// Number of I/O threads; 0 to derive it from the number of processors.
    pub io_threads: usize,
    /// Largest number of client connections.
    pub maxclients: u32,
    /// Idle time after which a client is disconnected; `None` for never.
    pub timeout: Option<Duration>,
    /// Longest argument of a command, in bytes.
    pub proto_max_bulk_len: u64,
    /// Largest size of an incomplete or unanswered request per client, in bytes.
    pub client_query_buffer_limit: u64,
    /// Limits of replies that wait for a client.
    pub client_output_buffer_limit: OutputBufferLimits,
    /// Largest number of keys that are tracked for clients; 0 for no limit.
    pub tracking_table_max_keys: usize,
    /// Most entries in one step of trimming a stream with `~`; 0 for no limit.
    pub stream_node_max_entries: usize,
    /// Most bytes in such a step, if it has several entries; 0 for no limit.
    pub stream_node_max_bytes: u64,
    /// Seconds for which a new stream recognizes an idempotent id.
    pub stream_idmp_duration: u64,
    /// Number of idempotent ids that a new stream keeps for each producer.
    pub stream_idmp_maxsize: u64,
    /// Whether replies always have the fields of Redis 8 that older clients refuse.
    pub extended_replies: bool,

    /// Data directory.
    pub dir: PathBuf,
    /// Number of databases.
    pub databases: u32,
    /// Memory for caches and buffers in bytes; 0 for the default.
    pub maxmemory: u64,
    /// How much data is kept, and which keys are evicted.
    pub eviction: crate::Eviction,
    /// Values that `CONFIG SET` gave to keys that tune encodings in Redis. Only `CONFIG GET` reads them.
    pub hints: std::collections::BTreeMap<String, String>,
    /// When the log is synced.
    pub appendfsync: Option<AppendFsync>,
    /// Size at which a new log file begins, in bytes.
    pub binlog_file_size: u64,
    /// Age in days after which a log file may be purged even if there are fewer than
    /// `expire_logs_nums`. The 10 newest files are kept.
    pub expire_logs_days: u32,
    /// Number of log files above which the oldest are purged.
    pub expire_logs_nums: u32,
    /// Hard limit of the log in bytes; 0 for none. Beyond it, files are purged even if a receiver
    /// needs them.
    pub binlog_size_max: u64,
    /// Limit of the logs as a percentage of the space that would be free without them. Beyond it,
    /// files are purged even if a receiver needs them. 100 disables the limit.
    pub binlog_space_percent: u32,
    /// When reads bypass the page cache.
    pub direct_reads: DirectReads,
    /// Bytes per second at which all files are verified in the background; 0 disables that.
    pub scrub_rate: u64,
    /// Bytes per second at which the data is compared with that of receivers; 0 disables that.
    pub audit_rate: u64,
    /// Largest number of entries in the journal of conflicts.
    pub conflict_journal_entries: usize,
    /// Whether those entries have values, fields and members.
    pub conflict_journal_values: bool,
    /// Bound for the buffers of all clients together.
    pub maxmemory_clients: ClientsBound,

    /// Whether a server without a password refuses connections from other machines.
    pub protected_mode: bool,
    pub enable_debug_command: DebugAccess,
    /// Password of clients; `None` if they need none.
    pub requirepass: Option<Secret>,
    /// Previous password, which remains valid while passwords are changed.
    pub requirepass_previous: Option<Secret>,
    /// File with `requirepass` and, on a second line, `requirepass-previous`.
    pub requirepass_file: Option<PathBuf>,
    /// Password with which `AUTH` logs in as Pika's user `limit`.
    pub userpass: Option<Secret>,
    /// Commands that this user may not run, in lower case.
    pub userblacklist: Vec<String>,
    /// File with users.
    pub aclfile: Option<PathBuf>,
    /// Users of `user` lines, by name.
    pub users: BTreeMap<String, User>,
    /// Effect of the `rename-command` lines.
    pub command_names: CommandNames,
    /// Number of entries in `ACL LOG`.
    pub acllog_max_len: u32,
    pub acl_pubsub_default: DefaultChannels,
    /// Password for connections to other instances.
    pub masterauth: Option<Secret>,
    /// User for `masterauth` if the primary is a Redis.
    pub masteruser: Option<String>,
    /// File with `masterauth`.
    pub masterauth_file: Option<PathBuf>,
    /// Secret that both sides of a link have to prove. If it is `None`, links use the passwords
    /// above.
    pub link_secret: Option<Secret>,
    /// Previous secret, which remains valid while the secret is changed.
    pub link_secret_previous: Option<Secret>,
    /// File with `link-secret` and, on a second line, `link-secret-previous`.
    pub link_secret_file: Option<PathBuf>,

    /// Server id of the group; 0 if it has none.
    pub server_id: ServerId,
    /// Id of the data set, 40 hex digits; `None` for the stored or a random one.
    pub cluster_id: Option<String>,
    /// Behaviour before the instance is assigned a role.
    pub boot_role: BootRole,
    /// Primary to follow from the start.
    pub replicaof: Option<Address>,
    /// Host of the other master; empty for none.
    pub double_master_ip: String,
    /// Client port of the other master; 0 for none.
    pub double_master_port: u16,
    /// Server id of the other master; 0 for none.
    pub double_master_server_id: ServerId,

    /// Priority in an election. Lower values are preferred; 0 excludes the instance.
    pub replica_priority: u32,
    /// Whether a replica that has lost its primary serves reads.
    pub replica_serve_stale_data: bool,
    /// Whether a replica rejects writes of clients.
    pub replica_read_only: bool,
    /// Host under which others reach this instance; `None` to use the address of the connection.
    pub replica_announce_ip: Option<String>,
    /// Port under which others reach this instance; `None` for the port it listens on.
    pub replica_announce_port: Option<u16>,
    /// Time without messages after which a link is considered broken.
    pub repl_timeout: Duration,
    /// Interval of pings on a link.
    pub repl_ping_replica_period: Duration,
    /// Number of timely replicas that are required for accepting writes; 0 disables the check.
    pub min_replicas_to_write: u32,
    /// Largest age of a replica's last ack for it to count as timely.
    pub min_replicas_max_lag: Duration,
    /// Addresses of all instances of a group in quorum mode that has no operator; empty otherwise.
    pub sync_voters: Vec<Address>,
    /// Time after which a command that waits for a majority gets an error; `None` if it never gets one.
    pub quorum_timeout: Option<Duration>,
    /// Silence of the primary after which the instances in `sync_voters` replace it; `None` pauses elections.
    pub election_timeout: Option<Duration>,
    /// Bytes of recent writes that are kept for followers.
    pub repl_backlog_size: u64,
    /// Bandwidth limit of full resyncs in bytes per second; 0 for none.
    pub throttle_bytes_per_second: u64,
    /// Largest number of full resyncs served at the same time.
    pub max_rsync_parallel_num: u32,
    /// Largest number of unacknowledged bytes per receiver and database.
    pub sync_window_bytes: u64,
    /// Pika's number of records; see [`Config::sync_window`].
    pub sync_window_size: u64,
    /// Difference to another group's clock above which a warning is logged.
    pub max_clock_skew: Duration,
    /// How long data for an absent member is kept.
    pub member_absence_bound: Duration,
    /// Whether this is an instance of a hub, which forwards writes and rejects those of clients.
    pub hub: bool,
    /// Largest amount of log that is kept for an absent group, in bytes; 0 for no separate limit.
    pub peer_log_limit: u64,
    /// How long log is kept for an absent group; `None` for `member_absence_bound`.
    pub peer_log_max_age: Option<Duration>,
    /// Reaction when another group has purged log that is needed here.
    pub on_lost_place: OnLostPlace,
    /// How long an instance with data waits at its start for a site that it cannot reach; `None` for no limit.
    pub return_timeout: Option<Duration>,
    /// Age of a write that another site lacks, at which no more are accepted; `None` for no limit.
    pub max_site_lag: Option<Duration>,
    /// Reaction when that site confirms nothing.
    pub on_absent_site: OnAbsentSite,
    /// Port that other clusters connect to; 0 for the client port + 3000.
    pub duplication_port: u16,
    /// Whether this instance may be connected with other clusters.
    pub duplication_enabled: bool,
    /// Whether the instance belongs to a shard, whose databases are partitions (`cluster-enabled`).
    pub cluster_enabled: bool,
    /// Limits for write commands per second.
    pub write_throttling: Throttling,
    /// Limits for the bytes of write commands per second.
    pub write_throttling_by_size: Throttling,
    /// Limits for read commands per second.
    pub read_throttling: Throttling,
    /// Whether to continue without the contents of damaged files.
    pub accept_damaged_data: bool,
    /// Whether the process disables transparent huge pages.
    pub disable_thp: bool,

    /// Frequency of background maintenance, per second.
    pub hz: u32,
    /// Run time of a script after which other clients get `BUSY`; zero for never.
    pub busy_reply_threshold: Duration,
    /// Microseconds from which a command is logged as slow; 0 for all commands, negative for none.
    pub slowlog_log_slower_than: i64,
    /// Number of entries in the slow log.
    pub slowlog_max_len: u32,
    /// Size from which a request is logged as large; `None` for never.
    pub large_request_bytes: Option<u64>,
    /// Number of entries in the log of large requests.
    pub large_request_max_len: u64,
    /// Size from which a reply is logged as large; `None` for never.
    pub large_reply_bytes: Option<u64>,
    /// Number of entries in the log of large replies.
    pub large_reply_max_len: u64,
    /// Milliseconds from which `LATENCY` records an event; 0 disables it.
    pub latency_monitor_threshold: u64,
    /// Classes of keyspace events that are published.
    pub notify_keyspace_events: EventClasses,
    pub loglevel: LogLevel,
    /// Log file; `None` for standard output.
    pub logfile: Option<PathBuf>,
    /// Whether the process moves to the background.
    pub daemonize: bool,
    /// Service manager that waits for the server to become ready.
    pub supervised: Supervised,
    /// File for the process id.
    pub pidfile: Option<PathBuf>,

    /// Largest number of clients that the limit of open files allows.
    pub clients_possible: u32,
    /// File that was loaded, and that `CONFIG REWRITE` updates.
    pub file: Option<PathBuf>,
    /// Warnings to be logged at start: settings without effect or with a risk.
    pub warnings: Vec<String>,
    /// The keys that the file or the arguments have set, even to their defaults.
    pub named: BTreeSet<&'static str>,
}

impl Default for Config {
    #[expect(clippy::too_many_lines, reason = "one line for each setting")]
    fn default() -> Self {
        Self {
            port: 6379,
            tls_port: 0,
            tls_cert_file: None,
            tls_key_file: None,
            tls_ca_cert_file: None,
            tls_auth_clients: AuthClients::Yes,
            tls_replication: false,
            tls_allow_plaintext: false,
            bind: vec![
                BindAddress {
                    ip: Ipv4Addr::LOCALHOST.into(),
                    is_optional: false,
                },
                BindAddress {
                    ip: Ipv6Addr::LOCALHOST.into(),
                    is_optional: true,
                },
            ],
            unixsocket: None,
            unixsocketperm: 0,
            rw_port: None,
            rw_port_writer_only: false,
            sentinel_port: 0,
            sentinel_master_name: "mymaster".to_owned(),
            external_port_offset: 0,
            external_address: None,
            cluster_emulation: None,
            metrics_port: 0,
            metrics_bind: Vec::new(),
            tcp_backlog: 511,
            tcp_keepalive: Some(Duration::from_mins(5)),
            io_threads: 0,
            maxclients: 10_000,
            timeout: None,
            proto_max_bulk_len: 512 * MIB,
            client_query_buffer_limit: GIB,
            client_output_buffer_limit: OutputBufferLimits::default(),
            tracking_table_max_keys: 1_000_000,
            stream_node_max_entries: 100,
            stream_node_max_bytes: 4096,
            stream_idmp_duration: 100,
            stream_idmp_maxsize: 100,
            extended_replies: false,
            dir: PathBuf::from("./tandem-data"),
            databases: 16,
            maxmemory: 0,
            hints: std::collections::BTreeMap::new(),
            eviction: crate::Eviction::default(),
            appendfsync: None,
            binlog_file_size: 100 * MIB,
            expire_logs_days: 7,
            expire_logs_nums: 10,
            binlog_size_max: 0,
            binlog_space_percent: 50,
            direct_reads: DirectReads::Auto,
            scrub_rate: 8 << 20,
            audit_rate: 4 << 20,
            conflict_journal_entries: 10_000,
            conflict_journal_values: true,
            maxmemory_clients: ClientsBound::Auto,
            protected_mode: true,
            enable_debug_command: DebugAccess::Yes,
            requirepass: None,
            requirepass_previous: None,
            requirepass_file: None,
            userpass: None,
            userblacklist: Vec::new(),
            aclfile: None,
            users: BTreeMap::new(),
            command_names: CommandNames::default(),
            acllog_max_len: 128,
            acl_pubsub_default: DefaultChannels::None,
            masterauth: None,
            masteruser: None,
            masterauth_file: None,
            link_secret: None,
            link_secret_previous: None,
            link_secret_file: None,
            server_id: ServerId::NONE,
            cluster_id: None,
            boot_role: BootRole::Auto,
            replicaof: None,
            double_master_ip: String::new(),
            double_master_port: 0,
            double_master_server_id: ServerId::NONE,
            replica_priority: 100,
            replica_serve_stale_data: true,
            replica_read_only: true,
            replica_announce_ip: None,
            replica_announce_port: None,
            repl_timeout: Duration::from_mins(1),
            repl_ping_replica_period: Duration::from_secs(10),
            min_replicas_to_write: 0,
            min_replicas_max_lag: Duration::from_secs(10),
            sync_voters: Vec::new(),
            quorum_timeout: None,
            election_timeout: Some(Duration::from_millis(600)),
            repl_backlog_size: 64 << 20,
            throttle_bytes_per_second: 0,
            max_rsync_parallel_num: 4,
            sync_window_bytes: 64 * MIB,
            sync_window_size: WINDOW_RECORDS,
            max_clock_skew: Duration::from_secs(10),
            member_absence_bound: Duration::from_hours(24),
            hub: false,
            peer_log_limit: 0,
            peer_log_max_age: None,
            on_lost_place: OnLostPlace::Merge,
            return_timeout: Some(Duration::from_secs(30)),
            max_site_lag: None,
            on_absent_site: OnAbsentSite::Continue,
            duplication_port: 0,
            duplication_enabled: true,
            cluster_enabled: false,
            write_throttling: Throttling::default(),
            write_throttling_by_size: Throttling::default(),
            read_throttling: Throttling::default(),
            accept_damaged_data: false,
            disable_thp: true,
            hz: 10,
            busy_reply_threshold: Duration::from_secs(5),
            slowlog_log_slower_than: 10_000,
            slowlog_max_len: 128,
            large_request_bytes: Some(1 << 20),
            large_request_max_len: 128,
            large_reply_bytes: Some(1 << 20),
            large_reply_max_len: 128,
            latency_monitor_threshold: 0,
            notify_keyspace_events: EventClasses::default(),
            loglevel: LogLevel::Notice,
            logfile: None,
            daemonize: false,
            supervised: Supervised::No,
            pidfile: None,
            clients_possible: u32::MAX,
            file: None,
            warnings: Vec::new(),
            named: BTreeSet::new(),
        }
    }
}

impl Config {
    /// Returns the accepted passwords of clients; none if no password is required.
    pub fn passwords(&self) -> impl Iterator<Item = &Secret> {
        let own = self.requirepass.as_ref();
        let previous = self.requirepass_previous.as_ref();
        own.into_iter().chain(previous.filter(|_| own.is_some()))
    }

    /// Returns the secrets of links. Without `link-secret`, the receiver's `masterauth` has to
    /// match the source's `requirepass`, as in Redis.
    pub fn link_secrets(&self) -> LinkSecrets {
        let own = [&self.link_secret, &self.link_secret_previous];
        let own: Vec<Secret> = own.into_iter().flatten().cloned().collect();
        if self.link_secret.is_some() {
            return LinkSecrets {
                given: own.clone(),
                taken: own,
                is_mutual: true,
            };
        }
        LinkSecrets {
            given: self.given_password().into_iter().collect(),
            taken: self.passwords().cloned().collect(),
            is_mutual: false,
        }
    }

    /// Returns the password for other instances. The nodes of a hub share theirs.
    pub fn given_password(&self) -> Option<Secret> {
        let shared = self.requirepass.as_ref().filter(|_| self.hub);
        self.masterauth.as_ref().or(shared).cloned()
    }

    /// Whether clients can connect over TCP only with TLS.
    pub fn is_tls_only(&self) -> bool {
        self.port == 0 && self.tls_port != 0 && !self.tls_allow_plaintext
    }

    /// Whether links use certificates. Where every client needs one, so does an instance that has no `link-secret`.
    pub fn links_use_certificates(&self) -> bool {
        let clients_need_one = self.is_tls_only() && self.tls_auth_clients == AuthClients::Yes;
        self.tls_replication || (clients_need_one && self.link_secret.is_none())
    }

    /// Whether protected mode rejects a connection from this address. `has_secret` says whether
    /// authentication is required.
    pub fn denies(&self, address: IpAddr, has_secret: bool) -> bool {
        self.protected_mode && !has_secret && !address.to_canonical().is_loopback()
    }

    /// Whether a client's password is valid; `None` if no password is required.
    pub fn takes_password(&self, given: &[u8]) -> Option<bool> {
        self.requirepass.as_ref()?;
        Some(
            self.passwords()
                .any(|password| password.is_matched_by(given)),
        )
    }

    /// Whether other machines can reach one of the listen addresses.
    pub(crate) fn is_exposed(&self) -> bool {
        self.client_port() != 0 && self.bind.iter().any(|bind| !bind.ip.is_loopback())
    }

    /// Returns the limit of unacknowledged bytes per receiver and database. A `sync-window-size`
    /// below its default shrinks `sync-window-bytes` in proportion.
    pub fn sync_window(&self) -> u64 {
        let records = self.sync_window_size.min(WINDOW_RECORDS);
        (self.sync_window_bytes * records / WINDOW_RECORDS).max(1)
    }

    /// Returns the arguments of `AUTH` for the client port of another server; none without a password.
    pub fn master_credentials(&self) -> Vec<Secret> {
        let user = self.masteruser.as_deref().and_then(Secret::new);
        let password = self.given_password();
        let user = user.filter(|_| password.is_some());
        user.into_iter().chain(password).collect()
    }

    /// Lowers `maxclients` to what the limit of open files allows, as Redis does at start. `CONFIG
    /// SET` rejects higher values from then on. Returns the previous value if it was higher.
    pub fn fit_clients(&mut self, possible: u32) -> Option<u32> {
        self.clients_possible = possible;
        let wanted = self.maxclients;
        self.maxclients = wanted.min(possible);
        (wanted > possible).then_some(wanted)
    }

    /// Returns the port under which other instances know this one.
    pub fn client_port(&self) -> u16 {
        if self.port == 0 {
            self.tls_port
        } else {
            self.port
        }
    }

    /// Returns the port that stands in for `port` on one side, if there is one.
    pub fn port_on(&self, side: Side, port: u16) -> Option<u16> {
        match (side, self.external_port_offset) {
            (Side::Internal, _) => Some(port),
            (Side::External, 0) => None,
            (Side::External, offset) => port.checked_add(offset),
        }
    }

    /// Returns the port for links.
    pub fn link_port(&self) -> u16 {
        self.client_port() + LINK_PORT_OFFSET
    }

    /// Returns the other master of a pair, if one is configured.
    pub fn double_master(&self) -> Option<Peer> {
        (!self.double_master_ip.is_empty()).then(|| Peer {
            target: Address {
                host: self.double_master_ip.clone(),
                port: self.double_master_port,
            },
            server_id: self.double_master_server_id,
            password: None,
        })
    }

    /// Takes the address of the other master from `peers`, if one is configured and they list its group.
    pub fn move_double_master<'p>(&mut self, peers: impl IntoIterator<Item = &'p Peer>) {
        let Some(configured) = self.double_master() else {
            return;
        };
        let mut peers = peers.into_iter();
        if let Some(peer) = peers.find(|it| it.server_id == configured.server_id) {
            self.double_master_ip.clone_from(&peer.target.host);
            self.double_master_port = peer.target.port;
        }
    }
}
