//! Listeners of the simulated instances. The local address of a connection identifies the instance.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, Result};
use tandem_proto::ServerId;
use tandem_proto::value::{Value, decode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::process::output_of;

/// Addresses that are routed to this machine during the story.
const RANGE: &str = "10.99.0.0/16";
/// The port of every instance.
pub const PORT: u16 = 6379;
const PER_NET: usize = 250;

/// The simulated instances of a run.
pub trait Instances: Send + 'static {
    /// Starts the instance of a pod at `address`.
    fn boot(&mut self, pod: &str, server_id: ServerId, address: IpAddr);

    /// Runs a subcommand of `TANDEM` on the instance at `address`. Returns its JSON, `None` for `OK`, or why it fails.
    fn run(&mut self, address: IpAddr, args: &[&[u8]]) -> Result<Option<String>, String>;
}

/// The route to the simulated instances, which is removed on drop.
#[derive(Debug)]
pub struct Network(());

impl Network {
    /// Adds the route.
    pub fn open() -> Result<Self> {
        route("replace").map(Self)
    }

    /// Returns the address of the pod with this number.
    pub fn address(number: usize) -> IpAddr {
        let (net, host) = (number / PER_NET, number % PER_NET + 1);
        IpAddr::V4(Ipv4Addr::new(10, 99, net as u8, host as u8))
    }
}

/// Listens at an address until the current runtime stops.
pub(super) async fn listen(address: IpAddr, instances: Arc<Mutex<impl Instances>>) -> Result<()> {
    let address = SocketAddr::new(address, PORT);
    let listener = TcpListener::bind(address)
        .await
        .with_context(|| format!("failed to listen on {address}"))?;
    tokio::spawn(serve(listener, instances));
    Ok(())
}

impl Drop for Network {
    fn drop(&mut self) {
        route("del").ok();
    }
}

/// Locks the instances.
pub(super) fn lock<T>(instances: &Mutex<T>) -> MutexGuard<'_, T> {
    instances.lock().unwrap_or_else(PoisonError::into_inner)
}

fn route(verb: &str) -> Result<()> {
    output_of(Command::new("ip").args(["route", verb, "local", RANGE, "dev", "lo"])).map(drop)
}

async fn serve(listener: TcpListener, instances: Arc<Mutex<impl Instances>>) {
    while let Ok((stream, _)) = listener.accept().await {
        // Errors are ignored: the operator has to detect a broken connection.
        tokio::spawn(serve_connection(stream, Arc::clone(&instances)));
    }
}

async fn serve_connection(
    mut stream: TcpStream,
    instances: Arc<Mutex<impl Instances>>,
) -> Result<()> {
    stream.set_nodelay(true)?;
    let address = stream.local_addr()?.ip();
    let mut received = Vec::new();
    let mut replies = Vec::new();
    while stream.read_buf(&mut received).await? > 0 {
        while let Some((value, length)) = decode(&received)? {
            received.drain(..length);
            let words = value.as_elements().unwrap_or_default();
            let words: Vec<&[u8]> = words.iter().filter_map(Value::as_bytes).collect();
            let reply = match words.split_first() {
                Some((name, args)) if name.eq_ignore_ascii_case(b"tandem") => {
                    lock(&instances).run(address, args)
                }
                _ => Ok(None),
            };
            let reply = match reply {
                Ok(None) => "+OK\r\n".to_owned(),
                Ok(Some(text)) => format!("${}\r\n{text}\r\n", text.len()),
                Err(why) => format!("-ERR {why}\r\n"),
            };
            replies.extend(reply.into_bytes());
        }
        stream.write_all(&replies).await?;
        replies.clear();
    }
    Ok(())
}
