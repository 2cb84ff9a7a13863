//! One database of a server: pipelined commands, and the features that the server has.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::{Connection, Endpoint, Pipeline};
use tandem_operator_core::view;
use tandem_proto::Code;
use tandem_proto::shards::slot_of;
use tandem_proto::value::{Value, encode_command};

use super::dialect::{Dialect, Product};
use super::nodes::Nodes;
use super::pace::Pace;
use super::pair::Place;
use super::pika::{Extras, READING_MARKER};
use super::router::{Router, Topology};
use crate::cluster::Cluster;
use crate::exchange::{Bytes, REPLY_TIMEOUT, Request, errors, field, info_field};

/// Time without a command after which a server may have closed the connection. The lowest `timeout` is a second.
const IDLE_MAX: Duration = Duration::from_millis(900);
/// A key that is read only to learn whether the server has a command.
const PROBE_KEY: &str = "tandem-copy:probe";

pub(crate) struct Remote {
    pipeline: Pipeline,
    /// Takes the commands instead, if the server is part of a cluster.
    pub(crate) router: Option<Router>,
    place: Place,
    pub(crate) address: String,
    pub(crate) database: u32,
    pub(crate) dialect: Dialect,
    pub(crate) extras: Extras,
    /// Time of the last reply. `None` if the connection cannot be opened again, because its state is unknown.
    used_at: Option<Instant>,
    /// Number of times that the connection was opened again.
    pub(super) reconnections: usize,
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
            place: Place::at(endpoint, PASSWORD_VARIABLE),
            database: 0,
            dialect: Dialect::default(),
            extras: Extras::default(),
            used_at: None,
            reconnections: 0,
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
            && remote
                .info("server")
                .await?
                .is_none_or(|it| info_field(&it, "tandem_version").is_none())
        {
            let nodes = Nodes::discover(endpoint, password_variable, 0).await?;
            remote.router = Some(Router::new(Topology::Nodes(nodes)));
        }
        remote.ask(&["SELECT", "0"]).await?;
        Ok(remote)
    }

    /// Selects the database, and finds out which commands the server has. A node stands for its whole cluster.
    pub(crate) async fn open(place: &Place) -> Result<Self> {
        let Place {
            endpoint,
            password_variable,
            database,
            ..
        } = place;
        let mut remote = Self::over(place.connect().await?, endpoint, None)?;
        remote.place = place.clone();
        remote.ask(&["PING"]).await?;
        let server = remote.info("server").await?.unwrap_or_default();
        remote.run_id = info_field(&server, "run_id").map(str::to_owned);
        remote.dialect.product = Product::of(&server, place.several_types);
        if remote.dialect.is_tandem()
            && let mut connection = place.connect().await?
            && let Some(cluster) = Cluster::of(&mut connection, endpoint, password_variable).await?
        {
            ensure!(
                *database == 0,
                "{} is a shard, which has only database 0; choose that one",
                remote.address
            );
            remote.router = Some(Router::new(Topology::Shards(cluster)));
        } else if !remote.dialect.is_tandem() && remote.is_cluster().await? {
            let nodes = Nodes::discover(endpoint, password_variable, *database).await?;
            remote.router = Some(Router::new(Topology::Nodes(nodes)));
        }
        remote.run_id = remote.router.as_ref().map(Router::id).or(remote.run_id);
        remote.probe().await?;
        if *database != 0 {
            remote.select(*database).await?;
            let remedy = if remote.dialect.is_kvrocks() {
                "Kvrocks without `redis-databases`, which ignores SELECT; use database 0, and a namespace's token as \
                 the password"
            } else {
                "Pika 3.0 or earlier, which ignores SELECT; all its keys are in database 0"
            };
            ensure!(
                remote.obeys_select().await?,
                "{} is {remedy}",
                remote.address
            );
        }
        remote.used_at = Some(Instant::now());
        Ok(remote)
    }

    /// Finds out which optional commands the server has.
    async fn probe(&mut self) -> Result<()> {
        let expiry = self.call(&["PEXPIRETIME", PROBE_KEY]).await?;
        self.dialect.has_expiry_time = expiry.as_error().is_none();
        let unread = self.call(&["XPENDING", PROBE_KEY, "g", "UNREAD"]).await?;
        self.dialect.has_late_entries = unread.as_elements().is_some_and(<[Value]>::is_empty);
        if let Some(mut pika) = self.dialect.pika() {
            pika.lists_types = self.call(&["PTYPE", PROBE_KEY]).await?.as_error().is_none();
            pika.has_transactions = self.call(&["MULTI"]).await?.as_error().is_none();
            if pika.has_transactions {
                self.ask(&["DISCARD"]).await?;
            }
            self.dialect.product = Product::Pika(pika);
        }
        let times = self
            .call(&["HPEXPIRETIME", PROBE_KEY, "FIELDS", "1", "f"])
            .await?;
        // A missing permission must fail later, instead of losing the expiry times.
        self.dialect.has_field_expiry = times
            .to_refusal()
            .is_none_or(|refusal| refusal.code_in_any_case() != Code::Err);
        if !self.dialect.has_field_expiry {
            let ttls = self.call(&["HTTL", PROBE_KEY, "FIELDS", "1", "f"]).await?;
            ensure!(
                ttls.as_error().is_some(),
                "{} can expire fields of hashes, but refuses HPEXPIRETIME, which reads their times; allow it",
                self.address
            );
        }
        if matches!(self.dialect.product, Product::Redis) {
            self.dialect.member_expiry = self.probe_member_expiry().await?;
        }
        Ok(())
    }

    async fn probe_member_expiry(&mut self) -> Result<Option<&'static str>> {
        for command in ["SPEXPIRETIME", "STTL"] {
            let mut request = Request::default();
            let words = [command, PROBE_KEY, "MEMBERS", "1", "m"].map(str::as_bytes);
            request.push_for(Some(slot_of(PROBE_KEY.as_bytes())), &words);
            let refusal = self
                .send(&request)
                .await?
                .iter()
                .find_map(Value::to_refusal);
            if refusal.is_none_or(|it| it.code == Code::NoPerm) {
                return Ok(Some(command));
            }
        }
        Ok(None)
    }

    pub(crate) async fn select(&mut self, database: u32) -> Result<()> {
        self.ask(&["SELECT", &database.to_string()]).await?;
        self.database = database;
        Ok(())
    }

    /// Whether the server has numbered databases. Kvrocks can since 2.15, and then shows them in place of namespaces.
    pub(crate) async fn obeys_select(&mut self) -> Result<bool> {
        match self.dialect.product {
            Product::Redis | Product::Tandem => return Ok(true),
            Product::Pika(pika) => return Ok(pika.obeys_select()),
            Product::Kvrocks => {}
        }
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

    /// Returns the places of the masters.
    pub(crate) fn masters(&self) -> Vec<Place> {
        let Some(router) = &self.router else {
            return vec![self.place.clone()];
        };
        let place = |endpoint| Place {
            endpoint,
            ..self.place.clone()
        };
        router.masters().into_iter().map(place).collect()
    }

    pub(crate) fn place(&self) -> &Place {
        &self.place
    }

    /// Returns how often a failover or a restart may have made commands run twice or out of order, or have undone them.
    pub(crate) fn doubts(&self) -> usize {
        self.reconnections + self.router.as_ref().map_or(0, |router| router.doubts)
    }

    /// Returns the keys that changes of these can affect besides themselves.
    pub(crate) fn aliases(&self, keys: &[Bytes]) -> Vec<Bytes> {
        let Some(pika) = self.dialect.pika() else {
            return Vec::new();
        };
        let aliases = keys.iter().flat_map(|key| pika.aliases(key, &self.extras));
        aliases.collect()
    }

    /// Returns the number of writes that a former master has refused.
    pub(crate) fn late_writes(&self) -> usize {
        self.router.as_ref().map_or(0, |router| router.late_writes)
    }

    pub(crate) fn is_sharded(&self) -> bool {
        self.router.is_some()
    }

    pub(crate) async fn ensure_distinct(&mut self, other: &mut Self) -> Result<()> {
        if self.run_id.is_none() && other.run_id.is_none() && !self.dialect.is_kvrocks() {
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
        if !(self.dialect.is_kvrocks() && other.dialect.is_kvrocks()) {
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
        let replies = self.exchange(request).await;
        replies.with_context(|| format!("the connection to {} failed", self.address))
    }

    /// Like [`Self::send`], for commands that only read.
    ///
    /// Pika gets them in a transaction, which bypasses its cache. The `TTL` of Pika 3.5 reads that without a lock, and
    /// crashes a busy server within seconds. The reads of a copy would also displace what the applications use.
    pub(crate) async fn read(&mut self, request: &Request) -> Result<Vec<Value>> {
        if request.count == 0 || !self.dialect.pika().is_some_and(|it| it.has_transactions) {
            return self.send(request).await;
        }
        let mut transaction = Request::default();
        transaction.push(&[b"EXISTS", READING_MARKER]);
        transaction.push(&[b"MULTI"]);
        transaction.append(request);
        transaction.push(&[b"EXEC"]);
        let mut replies = self.send(&transaction).await?;
        match replies.pop() {
            Some(Value::Array(results)) if results.len() == request.count => Ok(results),
            last => {
                replies.extend(last);
                let reason = errors(&replies)
                    .next()
                    .unwrap_or("the reply to EXEC is not understood");
                bail!("{} refuses to read keys: {reason}", self.address)
            }
        }
    }

    async fn exchange(&mut self, request: &Request) -> Result<Vec<Value>> {
        if request.count == 0 {
            return Ok(Vec::new());
        }
        if self.used_at.is_some_and(|it| it.elapsed() >= IDLE_MAX) {
            let ping = encode_command(["PING"]);
            if self.pipeline.exchange(&ping, 1).await.is_err() {
                Box::pin(self.reconnect()).await?;
            }
        }
        let replies = self
            .pipeline
            .exchange(&request.bytes, request.count)
            .await?;
        self.used_at = self.used_at.map(|_| Instant::now());
        Ok(replies)
    }

    /// Replaces a connection that was closed while no command was under way.
    async fn reconnect(&mut self) -> Result<()> {
        let fresh = Self::open(&self.place.with_database(self.database)).await?;
        // A server that has restarted may have lost its keys, and only a resumed copy checks for that.
        ensure!(
            fresh.run_id == self.run_id,
            "the server has restarted or was replaced"
        );
        self.pipeline = fresh.pipeline;
        self.reconnections += 1;
        Ok(())
    }

    /// Sends a command to each master, so that none closes its connection as idle.
    pub(crate) async fn keep_alive(&mut self) -> Result<()> {
        self.call_each(&[b"PING"]).await.map(drop)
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

    /// Prepares this server and those whose keys it gets or is compared with. The most distant one sets the pace.
    pub(crate) fn agree_with(&mut self, others: &mut [Self]) {
        let omits_counters = self.dialect.pika().is_some();
        let mut all: Vec<&mut Self> = others.iter_mut().chain([self]).collect();
        let round_trip = all.iter().map(|it| it.round_trip).max();
        let mut pace = Pace::of(round_trip.unwrap_or_default());
        if all.iter().any(|it| it.dialect.pika().is_some()) {
            pace = pace.for_pika();
        }
        for remote in &mut all {
            remote.pace = pace;
            remote.dialect.omits_stream_counters = omits_counters;
        }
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
