//! A TCP proxy that acts as a Service: connections to a stable port are forwarded to the current targets.
//!
//! A connection to a former target is closed, so that the client reconnects to the new one. Without a target, a new
//! connection waits briefly and is then closed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tandem_api::InstanceName;
use tandem_plan::Address;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// Maximum of open connections. Further ones wait in the backlog of the listener.
const CONNECTIONS_MAX: usize = 10_000;
/// How long a new connection waits for a target.
const TARGET_WAIT: Duration = Duration::from_secs(1);
/// Timeout of one attempt to connect to a target.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
/// Delay after a refused connection, unless the targets change first.
const REFUSED_PAUSE: Duration = Duration::from_millis(10);
const BUFFER_BYTES: usize = 64 * 1024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) instance: InstanceName,
    pub(crate) address: Address,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Targets {
    /// Targets of new connections.
    current: Vec<Target>,
    /// Targets that share the new connections, and forward them to a current one.
    forwarders: Vec<Target>,
    /// Other targets whose connections stay open.
    kept: Vec<Target>,
}

/// A listening proxy. Dropping it closes the port and every connection.
#[derive(Debug)]
pub(crate) struct Proxy {
    targets: watch::Sender<Targets>,
    accepting: JoinHandle<()>,
}

impl Proxy {
    /// Starts listening, without a target.
    pub(crate) async fn listen(address: &Address) -> std::io::Result<Self> {
        let listener = TcpListener::bind((address.host.as_str(), address.port)).await?;
        let (targets, _) = watch::channel(Targets::default());
        let accepting = tokio::spawn(accept(listener, targets.clone()));
        Ok(Self { targets, accepting })
    }

    /// Changes the targets. The listening address stays the same.
    pub(crate) fn switch(&self, targets: Vec<Target>) {
        self.switch_keeping(targets, Vec::new(), Vec::new());
    }

    /// Changes the targets, but does not close the connections to `kept`, which include the `forwarders`.
    pub(crate) fn switch_keeping(
        &self,
        current: Vec<Target>,
        forwarders: Vec<Target>,
        kept: Vec<Target>,
    ) {
        let new = Targets {
            current,
            forwarders,
            kept,
        };
        self.targets.send_if_modified(|targets| {
            let is_new = *targets != new;
            *targets = new;
            is_new
        });
    }

    /// Returns the current target with this name.
    pub(crate) fn target(&self, name: &InstanceName) -> Option<Target> {
        let targets = self.targets.borrow();
        let mut current = targets.current.iter();
        current.find(|target| target.instance == *name).cloned()
    }

    pub(crate) fn targets(&self) -> Vec<InstanceName> {
        self.targets
            .borrow()
            .current
            .iter()
            .map(|target| target.instance.clone())
            .collect()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
        self.targets.send_replace(Targets::default());
    }
}

async fn accept(listener: TcpListener, targets: watch::Sender<Targets>) {
    let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let turn = Arc::new(AtomicUsize::new(0));
    loop {
        let Ok(permit) = Arc::clone(&room).acquire_owned().await else {
            return;
        };
        match listener.accept().await {
            Ok((client, from)) => {
                let watching = targets.subscribe();
                let turn = turn.fetch_add(1, Ordering::Relaxed);
                tokio::spawn(async move {
                    serve(client, from, watching, turn).await;
                    drop(permit);
                });
            }
            Err(error) => {
                // Errors such as `EMFILE` or an aborted connection are transient, so keep listening.
                tracing::warn!(%error, "failed to accept a connection");
                sleep(REFUSED_PAUSE).await;
            }
        }
    }
}

async fn serve(
    mut client: TcpStream,
    from: SocketAddr,
    mut targets: watch::Receiver<Targets>,
    turn: usize,
) {
    let Some((target, mut server)) = reach(&mut targets, turn).await else {
        tracing::debug!(%from, "no target, connection closed");
        return;
    };
    if client
        .set_nodelay(true)
        .and_then(|()| server.set_nodelay(true))
        .is_err()
    {
        return;
    }
    let is_target = |all: &Targets| all.current.contains(&target) || all.kept.contains(&target);
    tokio::select! {
        copied = tokio::io::copy_bidirectional_with_sizes(
            &mut client, &mut server, BUFFER_BYTES, BUFFER_BYTES,
        ) => {
            if let Err(error) = copied {
                tracing::trace!(%error, %from, "connection ended");
            }
        }
        _ = targets.wait_for(|targets| !is_target(targets)) => {
            tracing::debug!(%from, instance = %target.instance, "target moved, connection closed");
        }
    }
}

/// Connects to the targets in round-robin order, for up to [`TARGET_WAIT`].
async fn reach(targets: &mut watch::Receiver<Targets>, turn: usize) -> Option<(Target, TcpStream)> {
    let until = Instant::now() + TARGET_WAIT;
    let mut attempt = turn;
    loop {
        let chosen = {
            let all = targets.borrow_and_update();
            let present: Vec<&Target> = all.current.iter().chain(&all.forwarders).collect();
            (!present.is_empty()).then(|| present[attempt % present.len()].clone())
        };
        attempt = attempt.wrapping_add(1);
        if let Some(target) = chosen {
            let address = (target.address.host.as_str(), target.address.port);
            if let Ok(Ok(server)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
                return Some((target, server));
            }
            tokio::select! {
                () = sleep(REFUSED_PAUSE) => {}
                changed = targets.changed() => changed.ok()?,
            }
        } else {
            timeout(
                until.saturating_duration_since(Instant::now()),
                targets.changed(),
            )
            .await
            .ok()?
            .ok()?;
        }
        if Instant::now() >= until {
            return None;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// A server that sends its name to each client, and then echoes.
    async fn backend(name: &'static str) -> (Target, JoinHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let task = tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    stream.write_all(name.as_bytes()).await.unwrap();
                    let (mut read, mut write) = stream.split();
                    drop(tokio::io::copy(&mut read, &mut write).await);
                });
            }
        });
        let target = Target {
            instance: InstanceName::parse(&format!("dm-a-{}", &name[1..])).unwrap(),
            address: Address {
                host: "127.0.0.1".into(),
                port,
            },
        };
        (target, task)
    }

    async fn free_address() -> Address {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Address {
            host: "127.0.0.1".into(),
            port: listener.local_addr().unwrap().port(),
        }
    }

    async fn connect(address: &Address) -> TcpStream {
        TcpStream::connect((address.host.as_str(), address.port))
            .await
            .unwrap()
    }

    async fn greeting(stream: &mut TcpStream) -> String {
        let mut word = [0; 2];
        match stream.read_exact(&mut word).await {
            Ok(_) => String::from_utf8_lossy(&word).into_owned(),
            Err(_) => "closed".into(),
        }
    }

    #[tokio::test]
    async fn a_switch_closes_old_connections_and_redirects_new_ones() {
        let (first, _keep) = backend("b0").await;
        let (second, _keep) = backend("b1").await;
        let address = free_address().await;
        let proxy = Proxy::listen(&address).await.unwrap();
        proxy.switch(vec![first]);
        let mut old = connect(&address).await;
        assert_eq!(greeting(&mut old).await, "b0");
        proxy.switch(vec![second]);
        assert_eq!(greeting(&mut old).await, "closed");
        assert_eq!(greeting(&mut connect(&address).await).await, "b1");
    }

    #[tokio::test]
    async fn a_connection_waits_for_a_target_for_a_limited_time() {
        let (target, _keep) = backend("b0").await;
        let address = free_address().await;
        let proxy = Proxy::listen(&address).await.unwrap();
        let mut early = connect(&address).await;
        proxy.switch(vec![target]);
        assert_eq!(greeting(&mut early).await, "b0");
        proxy.switch(Vec::new());
        let began = Instant::now();
        assert_eq!(greeting(&mut connect(&address).await).await, "closed");
        assert!(began.elapsed() >= TARGET_WAIT, "{:?}", began.elapsed());
    }

    #[tokio::test]
    async fn forwarders_share_the_connections_but_are_not_reported_as_targets() {
        let (primary, _keep) = backend("b0").await;
        let (voter, _keep) = backend("b1").await;
        let address = free_address().await;
        let proxy = Proxy::listen(&address).await.unwrap();
        proxy.switch_keeping(vec![primary.clone()], vec![voter.clone()], vec![voter]);
        assert_eq!(proxy.targets(), [primary.instance]);
        for name in ["b0", "b1"] {
            assert_eq!(greeting(&mut connect(&address).await).await, name);
        }
    }

    #[tokio::test]
    async fn several_targets_take_turns() {
        let (first, _keep) = backend("b0").await;
        let (second, _keep) = backend("b1").await;
        let address = free_address().await;
        let proxy = Proxy::listen(&address).await.unwrap();
        proxy.switch(vec![first, second]);
        let mut seen = Vec::new();
        for _ in 0..4 {
            seen.push(greeting(&mut connect(&address).await).await);
        }
        seen.sort();
        assert_eq!(seen, ["b0", "b0", "b1", "b1"]);
    }
}
