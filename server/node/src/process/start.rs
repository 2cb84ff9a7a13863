//! Start and shutdown of the process.

use super::descriptors::Descriptors;
use super::executor::Executor;
use super::node;
use super::service;
use super::service::PidFile;
use crate::import::control::{Control, watch_primary};
use crate::maintenance::returning::Returning;
use crate::maintenance::site_lag;
use crate::maintenance::syncing;
use crate::maintenance::{compaction, merges, save_conflicts, scrub, time_index};
use crate::maintenance::{schedule, standby, unload};
use crate::net::{Acceptor, ListenAddress, Worker, forward};
use crate::notify::Frontend;
use crate::report::http::HttpServer;
use crate::sentinel;
use crate::state::server::Server;
use anyhow::Context as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tandem_config::{BindAddress, Config};
use tandem_instance::base::inbox::{Entrance, Inbox, ListenerKind, Message, poll_with_inbox};
use tandem_instance::base::machine::Machine;
use tandem_instance::base::memory;
use tandem_instance::base::threads::io_threads;
use tandem_instance::{Instance, boot, conflicts, damage};
use tandem_proto::Side;
use tandem_replication::Links;
use tandem_replication::quorum;
use tandem_replication::quorum::elector::ElectorTask;
use tandem_replication::route::{role_check, rw_route};
use tandem_replication::state::shared::Shared;
use tandem_store::conflicts::ConflictJournal;
use tandem_store::database::Repair;
use tandem_store::disk::{Disk, RealDisk};
use tandem_store::reserve::Reserve;
use tandem_store::tree::Engine;
use tandem_store::{Options, Store};
use tokio::signal::unix::{SignalKind, signal};

/// Timeout for link tasks during shutdown.
const LINKS_END: Duration = Duration::from_secs(2);
/// Timeout for the last replies to forwarded clients during shutdown.
const FORWARDING_END: Duration = Duration::from_millis(500);
/// Timeout for a previous process that still locks the data directory. Kubelets kill it after two
/// seconds.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const LOCK_LOOK: Duration = Duration::from_millis(20);

/// Runs a server until it is stopped.
pub fn run(config: Config) -> anyhow::Result<()> {
    service::run(&config.clone(), || {
        let running = Running::start(config)?;
        let outcome = running.wait();
        running.switch_over();
        running.stop();
        outcome
    })
}

/// A running server with its threads.
pub struct Running {
    server: Arc<Server>,
    runtime: Executor,
    elector: ElectorTask,
    inboxes: Vec<Arc<Inbox>>,
    stop_accepting: Box<dyn Fn() + Send>,
    serving: Vec<JoinHandle<()>>,
    syncing: [JoinHandle<()>; 2],
    keeping: [JoinHandle<()>; 6],
    unloading: JoinHandle<()>,
    http_server: Option<HttpServer>,
    _occupancy: Occupancy,
}

/// The lock and files that mark a data directory as in use. The lock is released last.
struct Occupancy {
    _pid_file: Option<PidFile>,
    _lock: std::fs::File,
}

impl std::fmt::Debug for Running {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Running").finish_non_exhaustive()
    }
}

impl Running {
    /// Opens the data directory and starts to listen.
    pub fn start(config: Config) -> anyhow::Result<Self> {
        Self::start_on(config, Machine::default())
    }

    /// Starts a server on a simulated machine.
    pub fn start_on(mut config: Config, mut machine: Machine) -> anyhow::Result<Self> {
        // New files, including those of the storage engine, are accessible to their owner only.
        rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
        memory::disable_huge_pages(config.disable_thp);
        // The Sentinel port admits as many clients again.
        let ports = 1 + u32::from(config.sentinel_port != 0);
        let clients_wanted = config.maxclients.saturating_mul(ports);
        let descriptors = Descriptors::raise().beside_threads(io_threads(&config));
        let shares = descriptors.divide(config.databases, clients_wanted);
        let possible = shares.clients.div_ceil(ports);
        if let Some(wanted) = config.fit_clients(possible) {
            tracing::warn!(
                wanted,
                maxclients = possible,
                "`maxclients` lowered: the limit of open files allows no more; raise it by `ulimit -n` \
                 or `LimitNOFILE`"
            );
        }
        let directory = config.dir.clone();
        create_directory(&directory)?;
        let lock = lock_directory(&directory, LOCK_TIMEOUT)?;
        let occupancy = Occupancy {
            _pid_file: config.pidfile.as_deref().and_then(PidFile::create),
            _lock: lock,
        };
        let runtime = Executor::start()?;
        ignore_hangups(&runtime)?;
        // Started before the recovery of the log, which may take long.
        let http_server = HttpServer::start(&config)?;
        let (reserve, disk) = Reserve::guard(machine.disk, &directory);
        machine.disk = disk;
        reserve.review(None, false);
        let found = damage::inspect(&config, &machine.disk, &directory)?;
        let store = open_store(&config, &machine.disk, found.repair, shares.tables)?;
        // Only valid for one start, so `CONFIG REWRITE` must not write it.
        config.accept_damaged_data = false;
        let instance = Instance::new(store, config, machine, &directory)?;
        instance.reserve.get_or_init(|| reserve);
        instance.note_lost(&found.lost, found.repair)?;
        serve(runtime, &instance, occupancy, http_server)
    }

    pub fn server(&self) -> &Arc<Server> {
        &self.server
    }

    /// Reports that the process is ready, and returns when it is stopped by a signal or by `SHUTDOWN`. Fails if the server
    /// must not go on.
    pub fn wait(&self) -> anyhow::Result<()> {
        self.runtime.block_on(wait_for_stop(&self.server))
    }

    /// Prepares a shutdown: the instance no longer stands, and the primary of a group that elects passes its role on.
    pub fn switch_over(&self) {
        self.runtime.block_on(self.elector.switch_over());
    }

    /// Shuts down: closes client connections and syncs the logs.
    pub fn stop(self) {
        tracing::info!("stopping");
        let remembered = self.elector.stop();
        (self.stop_accepting)();
        let begun = Instant::now();
        let routing = &self.server.instance.routing;
        while routing.stop_forwarding() > 0 && begun.elapsed() < FORWARDING_END {
            std::thread::sleep(LOCK_LOOK);
        }
        for inbox in &self.inboxes {
            inbox.send(Message::Stop);
        }
        for thread in self.serving {
            drop(thread.join());
        }
        Control::lock(&self.server).interrupt();
        self.server.upkeep.stop();
        for thread in self.keeping {
            drop(thread.join());
        }
        self.server.instance.pressure.stop();
        drop(self.unloading.join());
        self.runtime.stop(LINKS_END);
        self.server.instance.syncer.stop();
        for thread in self.syncing {
            drop(thread.join());
        }
        let instance = &self.server.instance;
        instance.role.shut_down();
        let sealed = instance.store.seal().inspect_err(|error| {
            let error = error as &dyn std::error::Error;
            tracing::error!(error, "a log may be incomplete on disk");
        });
        instance.store.conflicts().save();
        if sealed.is_ok()
            && let Err(error) = instance.quorum.close()
        {
            tracing::warn!(%error, "failed to record the orderly shutdown");
        }
        if let Some(mut remembered) = remembered
            && let Some(links) = self.server.links()
            && (instance.quorum.has_promised() || instance.quorum.charter().is_some())
        {
            remembered.complete(&links.shared.endpoint.hearing);
            if let Err(error) = instance.file.elector_memory().store(&remembered) {
                tracing::warn!(%error, "failed to store the state of elections");
            }
        }
        if let Some(http_server) = self.http_server {
            http_server.stop();
        }
        tracing::info!("stopped");
    }
}

fn open_store(
    config: &Config,
    disk: &Arc<dyn Disk>,
    repair: Repair,
    tables_max: u32,
) -> anyhow::Result<Store> {
    let total = memory::total_bytes(config.maxmemory);
    let available = memory::available();
    tracing::info!(
        budget_bytes = total,
        available_bytes = available.bytes,
        source = %available.file.display(),
        "memory budget (`maxmemory`, or half of the available memory)"
    );
    let journal = ConflictJournal::open(Arc::clone(disk), &config.dir, conflicts::settings(config));
    let options = Options {
        segment_bytes: config.binlog_file_size,
        checkpoint_log_bytes: (total / 4).clamp(64 << 20, 1 << 30),
        side_bytes: memory::side_bytes(total),
        repair,
        commit_wait: Duration::from_millis(500),
        sync_threads: 16,
        conflicts: Arc::new(journal),
        ..Options::default()
    };
    let engine = Engine::new(memory::cache_bytes(total), tables_max as usize);
    engine.limit_filters(memory::filter_bytes_max(total));
    let store = Store::open(
        &config.dir,
        config.databases,
        Arc::clone(disk),
        engine,
        options,
        |database, report| damage::log_recovery(database, &report),
    )?;
    store.conflicts().end_recovery();
    Ok(store)
}

/// Returns the addresses for clients with and without TLS.
fn listen_addresses(config: &Config) -> Vec<ListenAddress> {
    let listener = |is_encrypted, entrance, side| ListenerKind {
        is_encrypted,
        entrance,
        side,
    };
    let mut ports = Vec::new();
    if config.port != 0 && config.tls_port != 0 {
        ports.push((
            config.tls_port,
            listener(true, Entrance::Ordinary, Side::Internal),
        ));
    }
    let main = Some((config.client_port(), Entrance::Ordinary));
    let rw = config.rw_port.map(|port| (port, Entrance::Rw));
    for (port, entrance) in main
        .into_iter()
        .chain(rw)
        .filter(|_| config.client_port() != 0)
    {
        for side in [Side::Internal, Side::External] {
            let kind = listener(config.port == 0, entrance, side);
            ports.extend(config.port_on(side, port).map(|port| (port, kind)));
        }
    }
    let binds = ports.into_iter().flat_map(|(port, listener_kind)| {
        config.bind.iter().map(move |bind| ListenAddress {
            address: SocketAddr::new(bind.ip, port),
            is_optional: bind.is_optional,
            listener_kind,
        })
    });
    binds.collect()
}

fn listen(server: &Server) -> std::io::Result<Acceptor> {
    // The first status has to show an archive. A failure is repeated and logged by the maintenance.
    drop(server.upkeep.archived.load(&server.instance));
    let config = server.instance.config.read();
    let (addresses, backlog) = (listen_addresses(&config), config.tcp_backlog as i32);
    let mut acceptor = Acceptor::bind(&addresses, backlog, Arc::clone(&server.accepting))?;
    if let Some(path) = &config.unixsocket {
        acceptor.bind_unix(path, config.unixsocketperm, backlog)?;
    }
    Ok(acceptor)
}

/// Accepts clients until the acceptor is stopped.
fn accept(server: &Arc<Server>, acceptor: Acceptor) {
    let take = |socket, listener_kind| forward::accept(server, socket, listener_kind);
    acceptor.run(take, || standby::is_listening(server));
}

/// Starts the links, and the tasks that choose the primary of a quorum.
fn start_links(
    server: &Arc<Server>,
    addresses: &[(SocketAddr, bool)],
) -> std::io::Result<ElectorTask> {
    let _runtime = server.runtime.enter();
    let shared = Shared::new(Arc::clone(&server.instance), server.frontend.clone());
    shared.describe.get_or_init(|| node::describe(server));
    let elector = ElectorTask::prepare(&shared);
    let links = Links::start_with(shared, addresses)?;
    server.set_links(Arc::clone(&links));
    crate::moves::start(server, &links.shared);
    server.spawn(crate::sharing::clusters::run(Arc::clone(server)));
    server.spawn(quorum::rest::run(server.as_node()));
    server.spawn(quorum::resume::run(server.as_node(), Arc::clone(&links)));
    server.spawn(quorum::membership::run(
        server.as_node(),
        Arc::clone(&links),
    ));
    Ok(ElectorTask::start(&server.as_node(), &links, elector))
}

/// Starts the tasks that watch the role, the route and the other sites.
fn start_watching(server: &Arc<Server>) {
    site_lag::start(server);
    server.spawn(watch_primary(Arc::clone(server)));
    server.spawn(role_check::run(server.as_node()));
    server.spawn(rw_route::run(server.as_node()));
}

fn serve(
    runtime: Executor,
    instance: &Arc<Instance>,
    occupancy: Occupancy,
    http_server: Option<HttpServer>,
) -> anyhow::Result<Running> {
    let frontend = Arc::<Frontend>::default();
    let (threads, link_addresses) = {
        let config = instance.config.read().clone();
        instance.tls.load(&config)?;
        frontend.users.load_file(&config)?;
        frontend.users.load_recovered(instance)?;
        let link = |bind: &BindAddress| {
            let address = SocketAddr::new(bind.ip, config.link_port());
            (address, bind.is_optional)
        };
        let binds = config.bind.iter().filter(|_| config.client_port() != 0);
        (io_threads(&config), binds.map(link).collect::<Vec<_>>())
    };
    let inbox_polls = (0..threads).map(poll_with_inbox);
    let inbox_polls = inbox_polls.collect::<std::io::Result<Vec<_>>>()?;
    let inboxes: Vec<_> = inbox_polls.iter().map(|it| Arc::clone(&it.1)).collect();
    let server = Server::new(
        Arc::clone(instance),
        frontend,
        runtime.handle().clone(),
        inboxes.clone(),
    );
    let acceptor = listen(&server)?;
    instance.routing.port.get_or_init(|| acceptor.rw_port());
    instance.refresh_catalog()?;
    // The last intact copy must not wait for the scrub.
    scrub::mend_small_files(instance);
    let returning = Returning::new(&server)?;
    boot::take_role(instance, &runtime)?;
    let elector = start_links(&server, &link_addresses)?;
    server.refresh_link_health();
    if let Err(error) = Control::lock(&server).resume() {
        tracing::error!(error = error.into_line(), "failed to resume the import");
    }
    returning.start();
    start_watching(&server);
    sentinel::start(&server)?;
    standby::review(&server);
    server.spawn(standby::run(Arc::clone(&server), acceptor.waker()));
    let stop_accepting = Box::new(acceptor.stopper());
    let mut serving = Vec::new();
    for (poll, inbox) in inbox_polls {
        let server = Arc::clone(&server);
        // The worker is created on its thread, because its Lua interpreter is not `Send`.
        let serve = move || Worker::new(poll, inbox, server).run();
        serving.push(spawn("tandem-io", serve)?);
    }
    let spawn_task = |name, run: fn(&Arc<Server>)| {
        let server = Arc::clone(&server);
        spawn(name, move || run(&server))
    };
    let syncing = [
        spawn_task("tandem-commit", |server| syncing::commit(server))?,
        spawn_task("tandem-sync", |server| syncing::sync(server))?,
    ];
    let keeping = [
        spawn_task("tandem-upkeep", schedule::run)?,
        spawn_task("tandem-scrub", |server| scrub::run(server))?,
        spawn_task("tandem-compact", |server| compaction::run(server))?,
        spawn_task("tandem-merge", |server| merges::run(server))?,
        spawn_task("tandem-by-time", |server| time_index::run(server))?,
        spawn_task("tandem-journal", |server| save_conflicts::run(server))?,
    ];
    let unloading = spawn_task("tandem-memory", |server| unload::run(server))?;
    let taker = Arc::clone(&server);
    serving.push(spawn("tandem-accept", move || accept(&taker, acceptor))?);
    if let Some(http_server) = &http_server {
        http_server.recovered(&server);
    }
    tracing::info!(
        port = instance.config.read().client_port(),
        "ready to accept connections"
    );
    Ok(Running {
        server,
        runtime,
        elector,
        inboxes,
        stop_accepting,
        serving,
        syncing,
        keeping,
        unloading,
        http_server,
        _occupancy: occupancy,
    })
}

fn spawn(name: &str, body: impl FnOnce() + Send + 'static) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new()
        .name(name.to_owned())
        .stack_size(tandem_script::STACK_BYTES)
        .spawn(body)
}

/// Keeps SIGHUP from ending the process. Tools that rotate logs send it, and Redis ignores it too.
fn ignore_hangups(runtime: &Executor) -> std::io::Result<()> {
    let _runtime = runtime.enter();
    // The handler outlives its listener.
    signal(SignalKind::hangup()).map(drop)
}

async fn wait_for_stop(server: &Server) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // Readiness is reported after the signal handlers are installed, so that a signal leads to an orderly shutdown.
    let config = server.instance.config.read().clone();
    service::report_ready(&config);
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
        () = server.asked_to_stop() => {}
        failure = server.instance.failure.wait() => anyhow::bail!("{failure}"),
    }
    service::report_stopping(&config);
    Ok(())
}

/// Creates the data directory unless it exists, so that it survives a power loss.
fn create_directory(directory: &Path) -> anyhow::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }
    let path = directory.display();
    let created = RealDisk.create_dir(directory);
    created.with_context(|| format!("failed to create the data directory `{path}`"))
}

/// Locks the data directory. Waits for a previous process to end, which is still running if a pod
/// was deleted without a grace period and created again.
fn lock_directory(directory: &Path, timeout: Duration) -> anyhow::Result<std::fs::File> {
    let path = directory.join("LOCK");
    let file = std::fs::File::create(&path)
        .with_context(|| format!("failed to create `{}`", path.display()))?;
    let begun = Instant::now();
    let mut is_told = false;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(std::fs::TryLockError::WouldBlock) if begun.elapsed() < timeout => {
                if !std::mem::replace(&mut is_told, true) {
                    tracing::info!(
                        "data directory is in use, waiting for the other process to exit"
                    );
                }
                std::thread::sleep(LOCK_LOOK);
            }
            Err(std::fs::TryLockError::WouldBlock) => anyhow::bail!(
                "`{}` is in use by another server process; stop it or choose another `dir`",
                directory.display()
            ),
            Err(std::fs::TryLockError::Error(error)) => {
                return Err(error).with_context(|| format!("failed to lock `{}`", path.display()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_locked_directory_is_acquired_only_after_its_process_exits() {
        let directory = tempfile::tempdir().unwrap();
        let held = lock_directory(directory.path(), Duration::ZERO).unwrap();
        let refused = lock_directory(directory.path(), Duration::ZERO).unwrap_err();
        assert!(refused.to_string().contains("in use"), "{refused}");

        let path = directory.path().to_owned();
        let waiting = std::thread::spawn(move || lock_directory(&path, Duration::from_mins(1)));
        drop(held);
        waiting.join().unwrap().unwrap();
    }
}
