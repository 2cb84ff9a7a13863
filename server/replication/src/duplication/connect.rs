//! Dials other clusters and accepts their connections. After the TLS handshake, the dialling side says
//! what the connection is for; from then on it does not matter which side has dialled.

use super::gateway::{Gateway, Plan};
use super::tunnel::{Line, OPEN_TIMEOUT};
use super::{control, data, forward, tls, tunnel};
use crate::source::accept::UNAUTHENTICATED_LIMITS;
use crate::state::shared::REDIAL;
use anyhow::{Context as _, Result, anyhow, bail};
use rustls::server::Acceptor;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::base::random::random_u64;
use tandem_instance::base::tasks::{Tasks, boxed};
use tandem_instance::base::unauthenticated::{ConnectionLimiter, Permit};
use tandem_link::duplication::{Flow, Key};
use tandem_proto::status::duplication::DUPLICATION_PORT_OFFSET;
use tandem_proto::{Address, StoredDatabase};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

/// Longest delay between two attempts. A connection that has lasted longer is replaced at once.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Largest number of concurrent handshakes with a cluster, whose listener limits them per address.
const OPENING_MAX: usize = 16;
const PURPOSE_BYTES_MAX: usize = 4 << 10;

/// First frame of a connection, as JSON.
#[derive(Serialize, Deserialize)]
enum Purpose {
    Control,
    /// A replication session, described from the accepting side.
    Data {
        database: StoredDatabase,
        target: StoredDatabase,
        is_outgoing: bool,
    },
}

/// The two ends of a connection, and the key that authenticates them.
#[derive(Clone)]
struct Ends {
    own: String,
    remote: String,
    key: Key,
}

impl Ends {
    fn of(plan: &Plan, remote: &str) -> Vec<Self> {
        let keys = plan
            .remotes
            .get(remote)
            .into_iter()
            .flat_map(|one| &one.keys);
        let ends = |key: &Key| Self {
            own: plan.name.clone(),
            remote: remote.to_owned(),
            key: key.clone(),
        };
        keys.map(ends).collect()
    }

    /// Runs `work` until it ends or the key is withdrawn.
    async fn while_valid(
        &self,
        gateway: &Gateway,
        work: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let is_withdrawn = |plan: &Plan| {
            let remote = plan.remotes.get(&self.remote);
            plan.name != self.own || remote.is_none_or(|one| !one.keys.contains(&self.key))
        };
        tokio::select! {
            ended = work => ended,
            () = gateway.until(is_withdrawn) => Ok(()),
        }
    }
}

/// Repeats an attempt forever.
pub(super) async fn repeat<F: Future<Output = ()>>(attempt: impl Fn() -> F) {
    let mut backoff = REDIAL;
    loop {
        let begun = Instant::now();
        attempt().await;
        if begun.elapsed() > RETRY_DELAY {
            backoff.reset();
        }
        sleep(backoff.fail_with_jitter(random_u64()).min(RETRY_DELAY)).await;
    }
}

/// Stays connected to a cluster until the task is dropped.
pub(super) async fn keep_dialling(gateway: Arc<Gateway>, remote: String) {
    repeat(|| async {
        if let Err(error) = Box::pin(dial(&gateway, &remote)).await {
            gateway.note_failure(&remote, &error);
        }
    })
    .await;
}

/// Tries each address with each key, and runs the first connection that is accepted.
async fn dial(gateway: &Arc<Gateway>, remote: &str) -> Result<()> {
    let plan = gateway.plan.borrow().clone();
    let Some(entry) = plan.remotes.get(remote) else {
        return Ok(());
    };
    let mut failures = Vec::new();
    for address in &entry.addresses {
        for ends in Ends::of(&plan, remote) {
            match open(address, &ends, &Purpose::Control).await {
                Ok(line) => {
                    return tokio::select! {
                        ended = ends.while_valid(gateway, control::run(gateway, remote, line)) => ended,
                        ended = dial_flows(gateway, address, &ends) => ended,
                    };
                }
                Err(error) => failures.push(format!("{}:{}: {error}", address.0, address.1)),
            }
        }
    }
    failures.dedup();
    bail!("failed to connect to {}", failures.join("; "))
}

async fn dial_flows(gateway: &Arc<Gateway>, address: &(String, u16), ends: &Ends) -> Result<()> {
    let (mut plan, mut tasks) = (gateway.plan.subscribe(), Tasks::default());
    let turns = Arc::new(Semaphore::new(OPENING_MAX));
    loop {
        let mut flows = plan.borrow_and_update().flows.clone();
        flows.retain(|flow| flow.remote == ends.remote);
        tasks.follow(flows, |flow| {
            let (address, ends) = (address.clone(), ends.clone());
            dial_flow(Arc::clone(gateway), address, ends, Arc::clone(&turns), flow)
        });
        plan.changed().await?;
    }
}

async fn dial_flow(
    gateway: Arc<Gateway>,
    address: (String, u16),
    ends: Ends,
    turns: Arc<Semaphore>,
    flow: Flow,
) {
    let purpose = Purpose::Data {
        database: flow.target,
        target: flow.database,
        is_outgoing: !flow.is_outgoing,
    };
    repeat(|| async {
        let session = async {
            let turn = turns.acquire().await?;
            let line = open(&address, &ends, &purpose).await?;
            drop(turn);
            Box::pin(data::run(&gateway, &flow, line)).await
        };
        if let Err(error) = session.await {
            data::note_failure(&gateway, &flow, &error);
        }
    })
    .await;
}

async fn open((host, port): &(String, u16), ends: &Ends, purpose: &Purpose) -> Result<Line> {
    let Ends { own, remote, key } = ends;
    let opening = async {
        let socket = TcpStream::connect((host.as_str(), *port)).await?;
        socket.set_nodelay(true)?;
        let connector = TlsConnector::from(tls::client(key, own, remote)?);
        let session = connector
            .connect(tls::server_name(key, own).try_into()?, socket)
            .await;
        let mut line: Line = Box::new(session.map_err(|error| {
            anyhow!("TLS handshake failed ({error}); check that this is the gateway of {remote}, and that it has the same key for {own}")
        })?);
        tunnel::send(&mut line, &serde_json::to_vec(purpose)?, OPEN_TIMEOUT).await?;
        Ok(line)
    };
    timeout(OPEN_TIMEOUT, opening)
        .await
        .context("no answer; check the address and the network")?
}

/// Accepts other clusters until the task is dropped. A replica forwards them to its `primary`.
pub(super) async fn listen(gateway: Arc<Gateway>, primary: Option<Address>) {
    repeat(|| async {
        let Err(error) = accept_all(&gateway, primary.as_ref()).await else {
            return;
        };
        if primary.is_some()
            && let Some(omitted) = gateway.shared.refusals.admit()
        {
            tracing::warn!(%error, omitted, "other clusters are not forwarded to the primary");
        }
        for (name, remote) in &gateway.plan.borrow().remotes {
            if remote.addresses.is_empty() {
                gateway.note_failure(name, &error);
            }
        }
    })
    .await;
}

async fn accept_all(gateway: &Arc<Gateway>, primary: Option<&Address>) -> Result<()> {
    let config = gateway.shared.instance.config.read().clone();
    let port = match config.duplication_port {
        0 => config.client_port().checked_add(DUPLICATION_PORT_OFFSET),
        port => Some(port),
    };
    let port = port.context("the default port would exceed 65535; set `duplication-port`")?;
    let mut listeners = JoinSet::new();
    for bind in &config.bind {
        let all = config.bind.iter().map(|one| one.ip);
        match tandem_instance::base::listener::bind_among((bind.ip, port).into(), all)
            .and_then(TcpListener::from_std)
        {
            Ok(listener) => {
                let gateway = Arc::clone(gateway);
                listeners.spawn(match primary {
                    Some(primary) => boxed(forward::accept(gateway, listener, primary.clone())),
                    None => boxed(accept(gateway, listener)),
                });
            }
            Err(_) if bind.is_optional => {}
            Err(error) => bail!("failed to listen on port {port}: {error}; set `duplication-port`"),
        }
    }
    listeners.join_next().await;
    Ok(())
}

async fn accept(gateway: Arc<Gateway>, listener: TcpListener) {
    let (limiter, mut connections) = (
        ConnectionLimiter::new("duplication", UNAUTHENTICATED_LIMITS),
        JoinSet::new(),
    );
    loop {
        let Ok((socket, address)) = listener.accept().await else {
            sleep(RETRY_DELAY).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let Some(permit) = limiter.admit(address.ip()) else {
            continue;
        };
        let gateway = Arc::clone(&gateway);
        connections.spawn(boxed(async move {
            if let Err(error) = serve(&gateway, socket, permit).await
                && let Some(omitted) = gateway.shared.refusals.admit()
            {
                tracing::info!(%address, %error, omitted, "remote cluster refused");
            }
        }));
    }
}

async fn serve(gateway: &Gateway, socket: TcpStream, mut permit: Permit) -> Result<()> {
    let opened = permit
        .hold(timeout(
            OPEN_TIMEOUT,
            Box::pin(authenticate(gateway, socket)),
        ))
        .await;
    let (ends, mut line) = opened.context("replaced by a newer connection")???;
    drop(permit);
    let purpose = tunnel::receive(&mut line, PURPOSE_BYTES_MAX, OPEN_TIMEOUT).await?;
    let remote = &ends.remote;
    match serde_json::from_slice(&purpose)? {
        Purpose::Control => {
            let running = Box::pin(control::run(gateway, remote, line));
            if let Err(error) = ends.while_valid(gateway, running).await {
                gateway.note_failure(remote, &error);
            }
        }
        Purpose::Data {
            database,
            target,
            is_outgoing,
        } => {
            let is_meant = |flow: &&Flow| {
                (&flow.remote, flow.database, flow.target, flow.is_outgoing)
                    == (remote, database, target, is_outgoing)
            };
            let find = |plan: &Plan| plan.flows.iter().find(is_meant).cloned();
            // The other side may have learned first that the session can begin.
            drop(timeout(OPEN_TIMEOUT, gateway.until(|plan| find(plan).is_some())).await);
            let flow =
                find(&gateway.plan.borrow()).context("no duplication allows this session")?;
            let running = Box::pin(data::run(gateway, &flow, line));
            if let Err(error) = ends.while_valid(gateway, running).await {
                data::note_failure(gateway, &flow, &error);
            }
        }
    }
    Ok(())
}

async fn authenticate(gateway: &Gateway, socket: TcpStream) -> Result<(Ends, Line)> {
    socket.set_nodelay(true)?;
    let handshake = LazyConfigAcceptor::new(Acceptor::default(), socket).await?;
    let ends = {
        let (plan, hello) = (gateway.plan.borrow(), handshake.client_hello());
        let asked = hello.server_name().unwrap_or_default();
        let dialling_in = plan
            .remotes
            .iter()
            .filter(|(_, one)| one.addresses.is_empty());
        let mut all = dialling_in.flat_map(|(name, _)| Ends::of(&plan, name));
        all.find(|ends| tls::server_name(&ends.key, &ends.remote) == asked)
            .with_context(|| format!("no remote has the name and the key id in `{asked}`"))?
    };
    let config = tls::server(&ends.key, &ends.own, &ends.remote)?;
    Ok((ends, Box::new(handshake.into_stream(config).await?)))
}
