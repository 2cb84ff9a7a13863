//! Listeners of the simulated instances. The local address of a connection identifies the instance.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, Result};
use tandem_proto::value::{Value, decode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::instances::{Answer, Instances};
use crate::process::output_of;

/// Addresses that are routed to this machine during the story.
const RANGE: &str = "10.99.0.0/16";
const PORT: u16 = 6379;
const PER_NET: usize = 250;

/// The route to the simulated instances, which is removed on drop.
#[derive(Debug)]
pub struct Network {
    instances: Arc<Mutex<Instances>>,
}

impl Network {
    /// Adds the route.
    pub fn open() -> Result<Self> {
        route("replace")?;
        Ok(Self {
            instances: Arc::default(),
        })
    }

    /// Returns the instances that the route leads to.
    pub fn instances(&self) -> Arc<Mutex<Instances>> {
        Arc::clone(&self.instances)
    }

    /// Returns the address of the pod with this number.
    pub fn address(number: usize) -> IpAddr {
        let (net, host) = (number / PER_NET, number % PER_NET + 1);
        IpAddr::V4(Ipv4Addr::new(10, 99, net as u8, host as u8))
    }
}

/// Listens at an address until the current runtime stops.
pub(super) async fn listen(address: IpAddr, instances: Arc<Mutex<Instances>>) -> Result<()> {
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
pub(super) fn lock(instances: &Mutex<Instances>) -> MutexGuard<'_, Instances> {
    instances.lock().unwrap_or_else(PoisonError::into_inner)
}

fn route(verb: &str) -> Result<()> {
    output_of(Command::new("ip").args(["route", verb, "local", RANGE, "dev", "lo"])).map(drop)
}

async fn serve(listener: TcpListener, instances: Arc<Mutex<Instances>>) {
    while let Ok((stream, _)) = listener.accept().await {
        // Errors are ignored: the operator has to detect a broken connection.
        tokio::spawn(serve_connection(stream, Arc::clone(&instances)));
    }
}

async fn serve_connection(mut stream: TcpStream, instances: Arc<Mutex<Instances>>) -> Result<()> {
    stream.set_nodelay(true)?;
    let address = stream.local_addr()?.ip();
    let mut received = Vec::new();
    let mut replies = Vec::new();
    while stream.read_buf(&mut received).await? > 0 {
        while let Some((value, length)) = decode(&received)? {
            received.drain(..length);
            let words: Vec<&str> = value
                .as_elements()
                .unwrap_or_default()
                .iter()
                .filter_map(Value::as_str)
                .collect();
            let answer = lock(&instances).answer(address, &words);
            encode(&answer, &mut replies);
        }
        stream.write_all(&replies).await?;
        replies.clear();
    }
    Ok(())
}

fn encode(answer: &Answer, out: &mut Vec<u8>) {
    let text = match answer {
        Answer::Ok => "+OK\r\n".to_owned(),
        Answer::Text(text) => format!("${}\r\n{text}\r\n", text.len()),
        Answer::Error(text) => format!("-{text}\r\n"),
    };
    out.extend_from_slice(text.as_bytes());
}
