//! One database of a server: pipelined commands, the features that the server has, and the scan of its keys.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use tandem_operator_core::instance_client::{Connection, Endpoint, Pipeline, Server};
use tandem_operator_core::view;
use tandem_proto::Code;
use tandem_proto::value::Value;

use super::late::LateSupport;
use super::node_scan::NodeScan;
use super::nodes::Nodes;
use super::pace::Pace;
use super::router::{Router, Topology};
use super::shards::SliceScan;
use crate::cluster::Cluster;
use crate::exchange::{Bytes, REPLY_TIMEOUT, Request, field, info_field, page};

/// Environment variable with the password of the second server.
pub(crate) const OTHER_PASSWORD_VARIABLE: &str = "TANDEM_OTHER_PASSWORD";
/// A key that is read only to learn whether the server has a command.
const PROBE_KEY: &str = "tandem-copy:probe";

/// The options that name a database on each of two servers.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Pair {
    /// HOST:PORT or URL of the other server, which need not be Tandem. Its password is read from
    /// `TANDEM_OTHER_PASSWORD`
    other: Server,
    #[command(flatten)]
    endpoint: Endpoint,
    /// As --user, for the other server
    #[arg(long, value_name = "USER")]
    other_user: Option<String>,
    /// As --tls-dir, for the other server
    #[arg(long, value_name = "DIR")]
    other_tls_dir: Option<PathBuf>,
    /// Number of the database at --server [default: 0]
    #[arg(long)]
    database: Option<u32>,
    /// Its number on the other server [default: the same]
    #[arg(long, value_name = "DATABASE")]
    other_database: Option<u32>,
}

impl Pair {
    /// Returns `--server` and then the other server, each with its database.
    pub(crate) fn resolve(self) -> Result<[(Endpoint, u32); 2]> {
        let mut here = self.endpoint;
        let mut there = Endpoint {
            server: self.other,
            user: self.other_user,
            tls_dir: self.other_tls_dir,
        };
        let database = here.take_database(self.database)?.unwrap_or(0);
        let other = there
            .take_database(self.other_database)?
            .unwrap_or(database);
        Ok([(here, database), (there, other)])
    }
}

/// Optional commands and peculiarities of a server.
#[derive(Clone, Copy, Default)]
pub(crate) struct Dialect {
    pub(crate) is_kvrocks: bool,
    /// Whether it has `PEXPIRETIME`. Otherwise, expiry times are estimated from `PTTL`.
    pub(crate) has_expiry_time: bool,
    pub(crate) has_field_expiry: bool,
    pub(crate) late: LateSupport,
}

pub(crate) struct Remote {
    pipeline: Pipeline,
    /// Takes the commands instead, if the server is part of a cluster.
    pub(crate) router: Option<Router>,
    pub(crate) address: String,
    pub(crate) database: u32,
    pub(crate) dialect: Dialect,
    /// Identifies the process, or the sharded cluster.
    run_id: Option<String>,
    /// Size that the first part of a key is expected to have, learned from the keys before it.
    pub(super) first_part_bytes: Option<usize>,
    /// Shortest time that a command has taken.
    round_trip: Duration,
    pub(crate) pace: Pace,
}

impl Remote {
    /// Takes over a connection without asking anything. With `cluster`, it stands for those shards.
    pub(crate) fn over(
        connection: Connection,
        endpoint: &Endpoint,
        cluster: Option<Cluster>,
    ) -> Result<Self> {
        Ok(Self {
            pipeline: Pipeline::new(connection, REPLY_TIMEOUT)?,
            router: cluster.map(|it| Router::new(Topology::Shards(it))),
            address: endpoint.server.address.clone(),
            database: 0,
            dialect: Dialect::default(),
            run_id: None,
            first_part_bytes: None,
            round_trip: Duration::MAX,
            pace: Pace::of(Duration::ZERO),
        })
    }

    /// Connects to a server that only has to take writes.
    pub(crate) async fn for_writing(
        endpoint: &Endpoint,
        password_variable: &'static str,
    ) -> Result<Self> {
        let mut connection = endpoint.connect(password_variable).await?;
        let cluster = Cluster::of(&mut connection, endpoint, password_variable).await?;
        let mut remote = Self::over(connection, endpoint, cluster)?;
        if !remote.is_sharded()
            && remote.hello("mode").await?.as_deref() == Some("cluster")
            && !remote
                .info("server")
                .await?
                .is_some_and(|it| is_tandem(&it))
        {
            let nodes = Nodes::discover(endpoint, password_variable, 0).await?;
            remote.router = Some(Router::new(Topology::Nodes(nodes)));
        }
        remote.ask(&["SELECT", "0"]).await?;
        Ok(remote)
    }

    /// Selects the database, and finds out which commands the server has. A node stands for its whole cluster.
    pub(crate) async fn open(
        connection: Connection,
        (endpoint, password_variable): (&Endpoint, &'static str),
        database: u32,
    ) -> Result<Self> {
        let (address, mut remote) = (
            &endpoint.server.address,
            Self::over(connection, endpoint, None)?,
        );
        remote.database = database;
        remote.ask(&["PING"]).await?;
        let server = remote.info("server").await?.unwrap_or_default();
        remote.run_id = info_field(&server, "run_id").map(str::to_owned);
        let is_tandem = is_tandem(&server);
        if is_tandem
            && let mut connection = endpoint.connect(password_variable).await?
            && let Some(cluster) = Cluster::of(&mut connection, endpoint, password_variable).await?
        {
            ensure!(
                database == 0,
                "{address} is a shard, which has only database 0; choose that one"
            );
            remote.router = Some(Router::new(Topology::Shards(cluster)));
        } else if !is_tandem && remote.is_cluster().await? {
            let nodes = Nodes::discover(endpoint, password_variable, database).await?;
            remote.router = Some(Router::new(Topology::Nodes(nodes)));
        }
        remote.run_id = remote.router.as_ref().map(Router::id).or(remote.run_id);
        let expiry = remote.call(&["PEXPIRETIME", PROBE_KEY]).await?;
        let field_expiry = remote
            .call(&["HPEXPIRETIME", PROBE_KEY, "FIELDS", "1", "f"])
            .await?;
        let unread = remote.call(&["XPENDING", PROBE_KEY, "g", "UNREAD"]).await?;
        remote.dialect = Dialect {
            late: LateSupport::of(&unread, is_tandem),
            is_kvrocks: info_field(&server, "kvrocks_version").is_some(),
            has_expiry_time: expiry.as_error().is_none(),
            // A missing permission must fail later, instead of losing the expiry times.
            has_field_expiry: field_expiry
                .to_refusal()
                .is_none_or(|refusal| refusal.code_in_any_case() != Code::Err),
        };
        ensure!(
            remote.dialect.has_field_expiry
                || remote
                    .call(&["HTTL", PROBE_KEY, "FIELDS", "1", "f"])
                    .await?
                    .as_error()
                    .is_some(),
            "{address} can expire fields of hashes, but refuses HPEXPIRETIME, which reads their times; allow it"
        );
        if database != 0 {
            remote.ask(&["SELECT", &database.to_string()]).await?;
            ensure!(
                !remote.dialect.is_kvrocks || remote.obeys_select().await?,
                "{address} is Kvrocks without `redis-databases`, which ignores SELECT; use database 0, and a \
                 namespace's token as the password"
            );
        }
        Ok(remote)
    }

    /// Whether a Kvrocks has numbered databases, as it can since 2.15. It then shows them in place of namespaces.
    pub(crate) async fn obeys_select(&mut self) -> Result<bool> {
        let name = "redis-databases";
        let setting = self.call(&["CONFIG", "GET", name]).await?;
        if let Some(count) = field(&setting, name).and_then(Value::as_integer) {
            return Ok(count > 0);
        }
        let client = self.call(&["CLIENT", "INFO"]).await?;
        let selected = format!("db={}", self.database);
        let mut fields = client.as_str().unwrap_or_default().split_whitespace();
        Ok(fields.any(|it| it == selected))
    }

    /// Whether the server is a node of a cluster. Hosted services refuse many commands, so there are three ways to ask.
    async fn is_cluster(&mut self) -> Result<bool> {
        let info = self.info("cluster").await?.unwrap_or_default();
        if let Some(enabled) = info_field(&info, "cluster_enabled") {
            return Ok(enabled != "0");
        }
        if let Some(mode) = self.hello("mode").await? {
            return Ok(mode == "cluster");
        }
        let other_key = format!("{{b}}{PROBE_KEY}");
        let reply = self.call(&["EXISTS", PROBE_KEY, &other_key]).await?;
        let Some(refusal) = reply.to_refusal() else {
            return Ok(false);
        };
        ensure!(
            matches!(
                refusal.code,
                Code::CrossSlot | Code::Moved | Code::ClusterDown
            ),
            "it is unknown whether {} is a node of a cluster; allow INFO: {refusal}",
            self.address
        );
        Ok(true)
    }

    /// Returns a field of the reply to `HELLO`, which access rules cannot forbid.
    pub(crate) async fn hello(&mut self, name: &str) -> Result<Option<String>> {
        let reply = self.call(&["HELLO", "2"]).await?;
        Ok(field(&reply, name)
            .and_then(Value::as_str)
            .map(str::to_owned))
    }

    /// Returns the number of keys; 0 if it is unknown.
    pub(crate) async fn key_count(&mut self) -> Result<u64> {
        let counts = self.call_each(&[b"DBSIZE"]).await?;
        Ok(counts
            .iter()
            .filter_map(Value::as_integer)
            .map(i64::unsigned_abs)
            .sum())
    }

    /// Returns the reply of each master to a command.
    pub(crate) async fn call_each(&mut self, words: &[&[u8]]) -> Result<Vec<Value>> {
        let mut request = Request::default();
        for slot in self.sample_slots() {
            request.push_for(Some(slot), words);
        }
        self.send(&request).await
    }

    /// Returns one slot of each master.
    pub(crate) fn sample_slots(&self) -> Vec<u16> {
        self.router
            .as_ref()
            .map_or_else(|| vec![0], Router::sample_slots)
    }

    /// Returns the addresses of the masters. `given` is that of this server.
    pub(crate) fn masters(&self, given: &Endpoint) -> Vec<Endpoint> {
        self.router
            .as_ref()
            .map_or_else(|| vec![given.clone()], Router::masters)
    }

    /// Returns how often a failover may have made commands run twice or out of order, or have undone them.
    pub(crate) fn doubts(&self) -> usize {
        self.router.as_ref().map_or(0, |router| router.doubts)
    }

    /// Returns the number of writes that a former master has refused.
    pub(crate) fn late_writes(&self) -> usize {
        self.router.as_ref().map_or(0, |router| router.late_writes)
    }

    pub(crate) fn is_sharded(&self) -> bool {
        self.router.is_some()
    }

    pub(crate) async fn ensure_distinct(&mut self, other: &mut Self) -> Result<()> {
        if self.run_id.is_none() && other.run_id.is_none() && !self.dialect.is_kvrocks {
            view::complain(
                "warning: neither server tells its id, so make sure that they are two\n",
            );
        }
        let is_same = self.address == other.address
            || (self.run_id.is_some() && self.run_id == other.run_id)
            || self.shares_namespace(other).await?;
        ensure!(
            !is_same || self.database != other.database,
            "both addresses lead to the same database of the same instance; check them"
        );
        Ok(())
    }

    /// Whether both are connected to one namespace of one Kvrocks. That has no `run_id`, and servers in containers can
    /// share a process id and a port, so this looks for both connections in one list of clients.
    async fn shares_namespace(&mut self, other: &mut Self) -> Result<bool> {
        if !(self.dialect.is_kvrocks && other.dialect.is_kvrocks) {
            return Ok(false);
        }
        let random = getrandom::u64().map_err(anyhow::Error::msg)?;
        let name = format!("tandem-{random:016x}");
        for remote in [&mut *self, other] {
            remote.call(&["CLIENT", "SETNAME", &name]).await?;
        }
        let clients = self.call(&["CLIENT", "LIST"]).await?;
        let namespaces: Vec<_> = String::from_utf8_lossy(clients.as_bytes().unwrap_or_default())
            .lines()
            .filter(|line| line.contains(&name))
            .filter_map(|line| {
                line.split(' ')
                    .find(|it| it.starts_with("namespace=") || it.starts_with("db="))
            })
            .map(str::to_owned)
            .collect();
        Ok(matches!(&namespaces[..], [ours, theirs] if ours == theirs))
    }

    /// Returns one reply for each command, including error replies.
    pub(crate) async fn send(&mut self, request: &Request) -> Result<Vec<Value>> {
        if let Some(router) = &mut self.router {
            let replies = router.send(request).await;
            return replies.with_context(|| format!("the cluster of {} failed", self.address));
        }
        let replies = self.pipeline.exchange(&request.bytes, request.count).await;
        replies.with_context(|| format!("the connection to {} failed", self.address))
    }

    /// Returns the reply to one command, which may be an error reply.
    pub(crate) async fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Value> {
        let mut request = Request::default();
        request.push(&words.iter().map(AsRef::as_ref).collect::<Vec<_>>());
        let begun = Instant::now();
        let mut replies = self.send(&request).await?;
        self.round_trip = self.round_trip.min(begun.elapsed());
        replies.pop().context("no reply")
    }

    /// Sizes the requests to two servers for the more distant one.
    pub(crate) fn agree_on_pace(&mut self, other: &mut Self) {
        self.pace = Pace::of(self.round_trip.max(other.round_trip));
        other.pace = self.pace;
    }

    /// Like [`Self::call`], but fails on an error reply.
    pub(crate) async fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Value> {
        match self.call(words).await? {
            Value::Error(text) => bail!(
                "{} refuses {}: {text}",
                self.address,
                words[0].as_ref().escape_ascii()
            ),
            reply => Ok(reply),
        }
    }

    /// Returns a section of `INFO`; `None` if the server refuses it.
    pub(crate) async fn info(&mut self, section: &str) -> Result<Option<String>> {
        let reply = self.call(&["INFO", section]).await?;
        let text = reply.as_bytes().filter(|_| reply.as_error().is_none());
        Ok(text.map(|text| String::from_utf8_lossy(text).into_owned()))
    }

    /// Returns the first error among replies about one key. Fails on an error that concerns the whole server, such as
    /// `LOADING` or `READONLY`.
    pub(crate) fn refusal(&self, replies: &[Value]) -> Result<Option<String>> {
        let Some(refusal) = replies.iter().find_map(Value::to_refusal) else {
            return Ok(None);
        };
        let message = format!("{} replies: {refusal}", self.address);
        let is_about_key = matches!(
            refusal.code_in_any_case(),
            Code::Err | Code::WrongType | Code::NoGroup
        );
        ensure!(is_about_key, message);
        Ok(Some(message))
    }
}

/// Tells from `INFO server` whether a server is Tandem, which may appear as a node of a cluster without being one.
fn is_tandem(info: &str) -> bool {
    info_field(info, "tandem_version").is_some()
}

/// Position in the keys of a database.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Scan {
    /// The server's cursor, which is opaque. `None` before the first page.
    cursor: Option<Bytes>,
    /// Greatest key so far, on Kvrocks. It scans in order, and silently starts over if it has forgotten the cursor.
    last_key: Option<Bytes>,
    /// Replaces the cursor in a sharded cluster.
    #[serde(default)]
    slices: SliceScan,
    /// Replaces it in a Redis Cluster.
    #[serde(default)]
    nodes: NodeScan,
}

impl Scan {
    /// Returns the next keys, which may be none or repeat earlier ones; `None` at the end.
    pub(crate) async fn next(&mut self, remote: &mut Remote) -> Result<Option<Vec<Bytes>>> {
        let count = remote.pace.keys();
        if let Some(router) = &mut remote.router {
            return match &router.topology {
                Topology::Shards(cluster) => {
                    let partitions = cluster.partition_count();
                    self.slices.next(router, partitions, count).await
                }
                Topology::Nodes(_) => self.nodes.next(router, count).await,
            };
        }
        let cursor = match self.cursor.as_deref() {
            Some(b"0") => return Ok(None),
            cursor => cursor.unwrap_or(b"0"),
        };
        let count = count.to_string();
        let reply = remote
            .ask(&[b"SCAN", cursor, b"COUNT", count.as_bytes()])
            .await?;
        let (cursor, mut keys) = page(reply)?;
        self.cursor = Some(cursor);
        if remote.dialect.is_kvrocks {
            keys.retain(|key| Some(key) > self.last_key.as_ref());
            self.last_key = keys.last().cloned().or(self.last_key.take());
        }
        Ok(Some(keys))
    }
}
