//! Servers in this process.

mod client;

pub(crate) use client::{Client, assert_error, bulk, simple};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tandem_config::Config;
use tandem_instance::base::background::Task;
use tandem_instance::base::machine::Machine;
use tandem_instance::identity::{Meta, MetaFile};
use tandem_node::process::start::Running;
use tandem_proto::StoredDatabase;
use tandem_proto::status::InstanceStatus;
use tandem_replication::peers::Port;
use tandem_store::Database;
use tandem_store::disk::RealDisk;
use tandem_support::client::wait_for;
use tandem_support::hold::Hold;
use tandem_support::settled::Settling;
use tempfile::TempDir;

/// Usual timeout of a wait. Background threads have a low priority, so a busy machine can delay them for long.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(1);

/// Waits until `holds`; fails with `what` after [`TIMEOUT`].
pub(crate) fn until(what: &str, holds: impl FnMut() -> bool) {
    until_within(TIMEOUT, what, holds);
}

/// Like [`until`], with another timeout.
pub(crate) fn until_within(timeout: Duration, what: &str, mut holds: impl FnMut() -> bool) {
    wait_for(what, timeout, || Ok(holds().then_some(()))).expect("the wait ends");
}

/// A client port whose link port is free, too.
pub(crate) fn free_port() -> u16 {
    tandem_support::ports::free().expect("a free port")
}

/// A server with a directory and a port of its own, which it keeps across restarts.
pub(crate) struct Site {
    pub(crate) port: u16,
    directory: TempDir,
    words: Vec<String>,
    running: Option<Running>,
}

impl Site {
    /// Starts a server with these arguments, in the form `--key value`.
    pub(crate) fn start(words: &[&str]) -> Self {
        Self::start_on(words, Machine::default())
    }

    /// Like [`Self::start`], on a simulated machine.
    pub(crate) fn start_on(words: &[&str], machine: Machine) -> Self {
        let mut site = Self::prepare(words);
        site.begin_on(machine);
        site
    }

    /// Creates a server without starting it.
    pub(crate) fn prepare(words: &[&str]) -> Self {
        Self {
            port: free_port(),
            directory: TempDir::new().expect("a directory"),
            words: words.iter().map(ToString::to_string).collect(),
            running: None,
        }
    }

    /// Adds arguments for the next start.
    pub(crate) fn configure(&mut self, words: &[&str]) {
        self.words.extend(words.iter().map(ToString::to_string));
    }

    /// Adds the port and the server id of the other master for the next start.
    pub(crate) fn configure_peer(&mut self, port: u16, id: &str) {
        self.configure(&["--double-master-ip", "127.0.0.1"]);
        self.configure(&["--double-master-port", &port.to_string()]);
        self.configure(&["--double-master-server-id", id]);
    }

    pub(crate) fn directory(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    /// The arguments it is started with.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let fixed = [
            "--port".to_owned(),
            self.port.to_string(),
            "--bind".to_owned(),
            "127.0.0.1".to_owned(),
            "--dir".to_owned(),
            self.directory().display().to_string(),
        ];
        let mut words: Vec<String> = fixed.into_iter().chain(self.words.clone()).collect();
        if !words.iter().any(|word| word == "--io-threads") {
            words.extend(["--io-threads".to_owned(), "2".to_owned()]);
        }
        // Many tests restart a master while the other one is away.
        if !words.iter().any(|word| word == "--return-timeout") {
            words.extend(["--return-timeout".to_owned(), "1".to_owned()]);
        }
        words
    }

    pub(crate) fn begin(&mut self) {
        self.begin_on(Machine::default());
    }

    /// Starts the server on a simulated machine.
    pub(crate) fn begin_on(&mut self, machine: Machine) {
        let config = Config::load(&self.arguments()).expect("a configuration");
        let running = Running::start_on(config, machine).expect("the server starts");
        self.running = Some(running);
    }

    /// Shuts the server down cleanly. A test that has failed does not wait for that, because its server may be stuck.
    pub(crate) fn end(&mut self) {
        let Some(running) = self.running.take() else {
            return;
        };
        let (stopped, has_stopped) = mpsc::channel();
        std::thread::spawn(move || {
            running.stop();
            _ = stopped.send(());
        });
        if !std::thread::panicking() {
            let waited = has_stopped.recv_timeout(3 * TIMEOUT);
            waited.expect("the server stops");
        }
    }

    /// Returns the error with which the server gives up by itself.
    pub(crate) fn failure(&self) -> String {
        let waited = self.running.as_ref().expect("it runs").wait();
        waited.expect_err("the server fails").to_string()
    }

    /// Does what SIGTERM does before the server stops.
    pub(crate) fn switch_over(&self) {
        self.running.as_ref().expect("it runs").switch_over();
    }

    pub(crate) fn restart(&mut self) {
        self.end();
        self.begin();
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(self.port)
    }

    /// Returns a client that means this very instance, so that a former primary does not close it.
    pub(crate) fn tool(&self) -> Client {
        let mut client = self.client();
        status(&mut client);
        client
    }

    pub(crate) fn status(&self) -> InstanceStatus {
        let mut status = None;
        // A primary that loses its role closes the connections that are open at that moment.
        until("a connection outlasts the request for the status", || {
            status = try_status(&mut self.client());
            status.is_some()
        });
        status.expect("the wait has ended")
    }

    /// Returns the stored identity.
    pub(crate) fn identity(&self) -> Meta {
        let meta = MetaFile::read(&RealDisk, &MetaFile::at(&self.directory()));
        meta.expect("readable").expect("an identity")
    }

    pub(crate) fn port_text(&self) -> String {
        self.port.to_string()
    }

    /// Returns a numeric field of INFO.
    pub(crate) fn number(&self, section: &str, field: &str) -> u64 {
        let shown = self.client().info(section, field).expect("a field");
        shown.parse().expect("a number")
    }

    /// Waits until exactly this many clients are blocked.
    pub(crate) fn wait_for_blocked(&self, count: usize) {
        self.client()
            .wait_for_info("clients", "blocked_clients", &count.to_string());
    }

    /// Waits until its link to the other master is up.
    pub(crate) fn wait_for_peer(&self) {
        self.client()
            .wait_for_info("doublemaster", "repl_state", "3");
    }

    /// Waits until its identity file contains this text. The file is saved once a second.
    pub(crate) fn wait_for_stored(&self, part: &str) {
        let path = self.directory().join("instance.json");
        until(&format!("{part} is stored"), || {
            std::fs::read_to_string(&path).is_ok_and(|text| text.contains(part))
        });
    }

    /// Makes it a replica of `primary`, without waiting for the link.
    #[track_caller]
    pub(crate) fn follow(&self, primary: &Self) {
        let port = primary.port_text();
        self.client().ok(&["REPLICAOF", "127.0.0.1", &port]);
    }

    /// Starts a replica of this server, and waits until the link is up on both sides.
    pub(crate) fn start_replica(&self, words: &[&str]) -> Self {
        let replica = Self::start(words);
        replica.follow(self);
        wait_for_replica(self, &replica);
        replica
    }

    /// Sets the port and the server id of the other master, in one `CONFIG SET` with the `more` settings.
    #[track_caller]
    pub(crate) fn set_peer(&self, port: u16, id: &str, more: &[&str]) {
        let peer = format!(
            "double-master-ip 127.0.0.1 double-master-port {port} double-master-server-id {id}"
        );
        let line = format!("CONFIG SET {} {peer}", more.join(" "));
        self.client().expect(&[(&line, "OK")]);
    }

    /// Runs a handover from another server.
    pub(crate) fn collect_from(&self, source: &Self) {
        assert_eq!(self.try_collect_from(source), Ok(()));
    }

    /// Like [`Self::collect_from`], but returns the reason of a failure.
    pub(crate) fn try_collect_from(&self, source: &Self) -> Result<(), String> {
        let links = self
            .running
            .as_ref()
            .and_then(|it| it.server().links())
            .expect("it runs");
        let (host, port) = ("127.0.0.1".to_owned(), source.port);
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let collected =
            runtime.block_on(links.collect(vec![tandem_proto::Address { host, port }], TIMEOUT));
        let failure = collected.failed.into_iter().next();
        failure.map_or(Ok(()), |(_, reason)| Err(reason))
    }

    /// Holds a background task until the result is dropped.
    pub(crate) fn hold(&self, task: &'static str) -> Hold {
        Hold::begin((Ipv4Addr::LOCALHOST, self.port).into(), task).expect("the task is held")
    }

    /// Asks another instance for its status through the table of peers.
    pub(crate) fn ask_peer(&self, other: &Self, port: Port) -> Option<InstanceStatus> {
        self.ask_at(other.port, port)
    }

    /// Like [`Self::ask_peer`], for the instance that has this client port.
    pub(crate) fn ask_at(&self, client_port: u16, port: Port) -> Option<InstanceStatus> {
        let server = self.running.as_ref().expect("it runs").server();
        let peers = server.links().expect("it has started").peers();
        let address = tandem_proto::Address {
            host: "127.0.0.1".to_owned(),
            port: client_port,
        };
        let (sender, answer) = std::sync::mpsc::channel();
        server.spawn(async move { drop(sender.send(peers.ask(&address, port, TIMEOUT).await)) });
        answer.recv().expect("the question ends")
    }

    /// Whether a held task has a step to take.
    pub(crate) fn is_stepping(&self, task: Task) -> bool {
        let server = self.running.as_ref().expect("it runs").server();
        server.instance.work(task).hold_point().is_stepping()
    }

    /// Returns how often its I/O threads have sent records to a voter themselves.
    pub(crate) fn direct_batches(&self) -> u64 {
        let server = self.running.as_ref().expect("it runs").server();
        server.links().expect("it has links").direct_batches()
    }

    /// Whether it may have been replaced without its knowledge.
    pub(crate) fn has_lapsed(&self) -> bool {
        let server = self.running.as_ref().expect("it runs").server();
        let now_ms = tandem_instance::base::machine::uptime_ms();
        server.instance.tenure.has_lapsed(now_ms)
    }

    /// Whether it has loaded a user, even one that is not committed.
    pub(crate) fn knows_user(&self, name: &str) -> bool {
        let server = self.running.as_ref().expect("it runs").server();
        server.frontend.users.all().iter().any(|it| it.name == name)
    }

    /// Returns direct access to one of its databases.
    pub(crate) fn database(&self, number: StoredDatabase) -> Arc<Database> {
        let running = self.running.as_ref().expect("it runs");
        let store = &running.server().instance.store;
        let database = store.database(number).expect("opens").expect("exists");
        Arc::clone(database)
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.end();
    }
}

/// `TANDEM STATUS`, parsed.
pub(crate) fn status(client: &mut Client) -> InstanceStatus {
    try_status(client).expect("an open connection")
}

/// Returns `None` if the server has closed the connection.
fn try_status(client: &mut Client) -> Option<InstanceStatus> {
    client.try_ask_line("TANDEM STATUS").ok()?;
    let reply = client.next_reply()?;
    let text = reply.as_str().expect("a text");
    Some(serde_json::from_str(text).expect("a status"))
}

/// Waits until a replica's link is up.
pub(crate) fn wait_for_link(replica: &Site) {
    let is_up = wait_for("the link is up", TIMEOUT, || {
        let shown = replica.client().text(&["INFO", "replication"]);
        anyhow::ensure!(shown.contains("master_link_status:up"), "{shown}");
        Ok(Some(()))
    });
    is_up.expect("the wait ends");
}

/// Waits until a replica's link is up on both sides: the primary learns last that a full resync is done.
pub(crate) fn wait_for_replica(primary: &Site, replica: &Site) {
    wait_for_link(replica);
    let online = format!("port={},state=online", replica.port);
    until("the primary counts its replica", || {
        let shown = primary.client().text(&["INFO", "replication"]);
        shown.contains(&online)
    });
}

/// A primary with a replica that follows it.
pub(crate) fn primary_with_replica(words: &[&str]) -> (Site, Site) {
    let primary = Site::start(&[&["--server-id", "1"], words].concat());
    let replica = primary.start_replica(words);
    (primary, replica)
}

/// Two masters of a pair, linked.
pub(crate) fn pair(words: &[&str]) -> (Site, Site) {
    pair_on(words, [Machine::default(), Machine::default()])
}

/// Like [`pair`], with a separate machine for each master.
pub(crate) fn pair_on(words: &[&str], machines: [Machine; 2]) -> (Site, Site) {
    let [first, second] = machines;
    let mut one = Site::prepare(&[&["--server-id", "1"], words].concat());
    let mut two = Site::prepare(&[&["--server-id", "2"], words].concat());
    one.configure_peer(two.port, "2");
    two.configure_peer(one.port, "1");
    one.begin_on(first);
    two.begin_on(second);
    one.wait_for_peer();
    two.wait_for_peer();
    (one, two)
}

/// Lets each master of a pair run its lines while the other one is down.
pub(crate) fn write_apart(one: &mut Site, two: &mut Site, first: &[&str], second: &[&str]) {
    two.end();
    for line in first {
        one.client().call_line(line);
    }
    one.end();
    two.begin();
    for line in second {
        two.client().call_line(line);
    }
    one.begin();
}

/// Waits until two instances have [settled](Settling), with the same visible data.
#[track_caller]
pub(crate) fn converged(one: &Site, two: &Site) {
    let digest = |site: &Site| site.client().text(&["DEBUG", "DIGEST"]);
    let mut settling = Settling::default();
    let equal = wait_for("equal digests", TIMEOUT, || {
        settling.check(&[one.status(), two.status()])?;
        Ok((digest(one) == digest(two)).then_some(()))
    });
    equal.expect("the instances converge");
}

/// Starts a hub and a member on each of these machines, and links them. The hub comes first.
pub(crate) fn star_on(words: &[&str], [one, two]: [Machine; 2]) -> [Site; 3] {
    let sites = [("100", Machine::default()), ("1", one), ("2", two)].map(|(id, machine)| {
        let mut site = Site::prepare(words);
        site.configure(&["--server-id", id, "--cluster-id", &"0".repeat(40)]);
        site.begin_on(machine);
        site.client().ok(&["TANDEM", "MEMBERS", "100", "1", "2"]);
        site
    });
    let ([hub, one, two], host) = (sites.each_ref().map(Site::port_text), "127.0.0.1");
    sites[0].client().ok(&["CONFIG", "SET", "hub", "yes"]);
    sites[0]
        .client()
        .ok(&["TANDEM", "PEERS", host, &one, "1", host, &two, "2"]);
    for member in &sites[1..] {
        member.client().ok(&["TANDEM", "PEERS", host, &hub, "100"]);
    }
    sites
}
