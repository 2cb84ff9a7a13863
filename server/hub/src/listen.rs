//! The two ports of a node: one for administration and one for the other nodes. Both accept the same commands.

use crate::commands::{self, Client};
use crate::node::Node;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tandem_client::anonymous::{CONSENT, REQUEST};
use tandem_instance::base::listener::bind_among;
use tandem_instance::socket::{self, Socket};
use tandem_proto::resp::{Args, Limits, Parsed, parse_command};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Maximum number of clients of a port. Further ones wait in the backlog.
const CLIENTS_MAX: usize = 256;
/// Timeout for the TLS handshake, and for each read from an unauthenticated client.
const UNAUTHENTICATED_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts listening on both ports.
pub(crate) fn start(node: &Arc<Node>) -> anyhow::Result<()> {
    let config = &node.config;
    for (key, port) in [
        ("floyd-local-port", config.address.port),
        ("sdk-port", config.sdk_port),
    ] {
        let permits = Arc::new(Semaphore::new(CLIENTS_MAX));
        for bind in &config.server.bind {
            let address = SocketAddr::new(bind.ip, port);
            let all = config.server.bind.iter().map(|one| one.ip);
            let listener = bind_among(address, all).and_then(TcpListener::from_std);
            let listener = listener.map_err(|error| {
                anyhow::anyhow!("failed to listen on {address}: {error}; set another `{key}`")
            })?;
            tokio::spawn(accept(Arc::clone(node), listener, Arc::clone(&permits)));
        }
    }
    Ok(())
}

async fn accept(node: Arc<Node>, listener: TcpListener, permits: Arc<Semaphore>) {
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let (socket, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        node.statistics.connections.fetch_add(1, Ordering::Relaxed);
        let node = Arc::clone(&node);
        tokio::spawn(async move {
            if let Err(error) = serve(&node, socket, peer).await {
                tracing::debug!(%peer, %error, "client connection failed");
            }
            drop(permit);
        });
    }
}

/// Serves a client until it disconnects.
async fn serve(node: &Arc<Node>, socket: TcpStream, peer: SocketAddr) -> io::Result<()> {
    let (is_encrypted, is_denied, is_authenticated) = {
        let config = node.instance.config.read();
        let has_password = config.requirepass.is_some();
        let is_denied = config.denies(peer.ip(), has_password);
        (config.port == 0, is_denied, !has_password)
    };
    let accepting = socket::accept(&node.instance, socket, is_encrypted);
    let mut socket = timeout(UNAUTHENTICATED_TIMEOUT, accepting).await??;
    if is_denied {
        let refusal = "-DENIED without `requirepass`, only clients of this machine are served\r\n";
        return socket.write_all(refusal.as_bytes()).await;
    }
    let mut client = Client {
        peer,
        is_authenticated,
    };
    let (mut input, mut args) = (Vec::new(), Args::new());
    loop {
        let limits = if client.is_authenticated {
            Limits::default()
        } else {
            Limits::unauthenticated()
        };
        let parsed = parse_command(&input, &limits, &mut args);
        let consumed = match parsed.map_err(io::Error::other)? {
            Parsed::Complete { consumed } => consumed,
            Parsed::Incomplete { .. } => {
                let reading = socket.read_buf(&mut input);
                let count = if client.is_authenticated {
                    reading.await?
                } else {
                    timeout(UNAUTHENTICATED_TIMEOUT, reading).await??
                };
                if count == 0 {
                    return Ok(());
                }
                continue;
            }
        };
        if input == REQUEST && matches!(socket, Socket::Left(_)) {
            socket.write_all(CONSENT).await?;
            socket = timeout(UNAUTHENTICATED_TIMEOUT, socket::encrypt_accepted(socket)).await??;
        } else if !args.is_empty() {
            let words = args.view(&input).iter();
            let words: Vec<String> = words
                .map(|word| String::from_utf8_lossy(word).into_owned())
                .collect();
            node.statistics.commands.fetch_add(1, Ordering::Relaxed);
            let reply = commands::run(node, &mut client, &words).await;
            socket.write_all(&reply).await?;
            socket.flush().await?;
        }
        input.drain(..consumed);
    }
}
