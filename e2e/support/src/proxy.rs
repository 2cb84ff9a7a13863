//! A TCP proxy between two instances: it delays, throttles, cuts or observes their traffic.
//!
//! Links use the client port + 2000. A proxy therefore has a pretended client port whose link port
//! it listens on, to be written into `double-master-port` or `REPLICAOF`.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::ports::{self, LINK_OFFSET};

/// Time after which a thread notices that its proxy was dropped.
const WAIT_MAX: Duration = Duration::from_millis(50);
const CHUNK_BYTES: usize = 32 << 10;
/// Maximum number of delayed chunks in one direction. Beyond it, the sender gets backpressure.
const WAITING_CHUNKS_MAX: usize = 4096;

/// The direction of traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the side that has connected.
    Request,
    /// From the target.
    Reply,
}

type Observer = Box<dyn Fn(&[u8], Direction) + Send + Sync>;

#[derive(Default)]
struct Shared {
    observer: OnceLock<Observer>,
    delay_us: AtomicU64,
    bytes_per_second: AtomicU64,
    bytes_max: AtomicU64,
    is_cut: AtomicBool,
    is_over: AtomicBool,
    bytes: AtomicU64,
    connections: AtomicU64,
    open: Mutex<Vec<TcpStream>>,
}

/// A proxy for the links of one instance. Drop stops it.
pub struct Proxy {
    port: u16,
    shared: Arc<Shared>,
    accepting: Option<JoinHandle<()>>,
}

impl Proxy {
    /// Starts a proxy to the link port of the instance with this client port.
    pub fn to_links_of(client_port: u16) -> Result<Self> {
        Self::to_port(client_port + LINK_OFFSET)
    }

    /// Starts a proxy to any port. It listens on the link port of [`Self::port`].
    pub fn to_port(target: u16) -> Result<Self> {
        let port = ports::free()?;
        Self::listen(port, port + LINK_OFFSET, target)
    }

    /// Starts a proxy from one port to another. [`Self::port`] returns the first.
    pub fn between(port: u16, target: u16) -> Result<Self> {
        Self::listen(port, port, target)
    }

    fn listen(port: u16, listening_port: u16, target: u16) -> Result<Self> {
        let to = SocketAddr::from((Ipv4Addr::LOCALHOST, target));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, listening_port))
            .context("failed to listen as a proxy")?;
        listener.set_nonblocking(true)?;
        let shared = Arc::new(Shared::default());
        let accepting = {
            let shared = Arc::clone(&shared);
            std::thread::spawn(move || accept(&listener, to, &shared))
        };
        Ok(Self {
            port,
            shared,
            accepting: Some(accepting),
        })
    }

    /// The client port that it pretends to have.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Shows each chunk to `observer` before it is forwarded. While that blocks, the chunk's direction stands still.
    pub fn observe(&self, observer: impl Fn(&[u8], Direction) + Send + Sync + 'static) {
        let is_first = self.shared.observer.set(Box::new(observer)).is_ok();
        assert!(is_first, "a proxy has one observer");
    }

    /// Delays each byte by this much in each direction, from now on.
    pub fn delay(&self, by: Duration) {
        let us = by.as_micros() as u64;
        self.shared.delay_us.store(us, Ordering::Relaxed);
    }

    /// Limits each direction of each connection to this many bytes per second. 0 removes the limit.
    pub fn throttle(&self, bytes_per_second: u64) {
        let to = &self.shared.bytes_per_second;
        to.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Closes each connection that has received more than this many bytes in one direction. 0 removes the limit.
    pub fn close_after(&self, bytes: u64) {
        self.shared.bytes_max.store(bytes, Ordering::Relaxed);
    }

    /// Closes all connections and rejects new ones.
    pub fn cut(&self) {
        self.shared.is_cut.store(true, Ordering::Relaxed);
        self.close_all();
    }

    /// Lets traffic pass again.
    pub fn heal(&self) {
        self.shared.is_cut.store(false, Ordering::Relaxed);
    }

    /// Closes all connections, but accepts new ones.
    pub fn close_all(&self) {
        let mut open = self.shared.open();
        for stream in open.drain(..) {
            stream.shutdown(Shutdown::Both).ok();
        }
    }

    /// Bytes forwarded so far, in both directions.
    pub fn bytes(&self) -> u64 {
        self.shared.bytes.load(Ordering::Relaxed)
    }

    /// Connections accepted so far.
    pub fn connections(&self) -> u64 {
        self.shared.connections.load(Ordering::Relaxed)
    }
}

impl std::fmt::Debug for Proxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Proxy")
            .field("port", &self.port)
            .finish_non_exhaustive()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Relaxed);
        self.close_all();
        if let Some(accepting) = self.accepting.take() {
            accepting.join().ok();
        }
        self.close_all();
    }
}

impl Shared {
    fn open(&self) -> std::sync::MutexGuard<'_, Vec<TcpStream>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }
}

fn accept(listener: &TcpListener, to: SocketAddr, shared: &Arc<Shared>) {
    while !shared.is_over() {
        match listener.accept() {
            Ok((near, _)) if !shared.is_cut.load(Ordering::Relaxed) => {
                // A failure shows at the dialling side as a closed connection.
                begin(near, to, shared).ok();
            }
            Ok(_) => {}
            Err(_) => wait_until_ready([PollFd::new(listener, PollFlags::IN)], WAIT_MAX),
        }
    }
}

fn begin(near: TcpStream, to: SocketAddr, shared: &Arc<Shared>) -> std::io::Result<()> {
    let far = TcpStream::connect_timeout(&to, Duration::from_secs(1))?;
    for stream in [&near, &far] {
        stream.set_nonblocking(true)?;
        stream.set_nodelay(true)?;
        shared.open().push(stream.try_clone()?);
    }
    // A cut since the connection was accepted may have missed both streams.
    if shared.is_cut.load(Ordering::Relaxed) {
        return near
            .shutdown(Shutdown::Both)
            .and(far.shutdown(Shutdown::Both));
    }
    shared.connections.fetch_add(1, Ordering::Relaxed);
    let directions = [
        (near.try_clone()?, far.try_clone()?, Direction::Request),
        (far, near, Direction::Reply),
    ];
    for (from, into, direction) in directions {
        let shared = Arc::clone(shared);
        std::thread::spawn(move || {
            pass(&from, &into, direction, &shared);
            from.shutdown(Shutdown::Both).ok();
            into.shutdown(Shutdown::Both).ok();
        });
    }
    Ok(())
}

/// Forwards one direction of a connection until either side closes it.
fn pass(mut from: &TcpStream, mut into: &TcpStream, direction: Direction, shared: &Shared) {
    let mut waiting: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut free_at = Instant::now();
    let (mut is_ended, mut received) = (false, 0);
    while !(shared.is_over() || is_ended && waiting.is_empty()) {
        let mut moved = false;
        if !is_ended && waiting.len() < WAITING_CHUNKS_MAX {
            match from.read(&mut chunk) {
                Ok(0) => is_ended = true,
                Ok(count) => {
                    if let Some(observer) = shared.observer.get() {
                        observer(&chunk[..count], direction);
                    }
                    received += count as u64;
                    is_ended = (1..received).contains(&shared.bytes_max.load(Ordering::Relaxed));
                    let delay = Duration::from_micros(shared.delay_us.load(Ordering::Relaxed));
                    waiting.push_back((Instant::now() + delay, chunk[..count].to_vec()));
                    moved = true;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(_) => return,
            }
        }
        let now = Instant::now();
        if now >= free_at
            && let Some((at, bytes)) = waiting.front_mut()
            && *at <= now
        {
            match into.write(bytes) {
                Ok(count) => {
                    shared.bytes.fetch_add(count as u64, Ordering::Relaxed);
                    let rate = shared.bytes_per_second.load(Ordering::Relaxed);
                    if let Some(us) = (count as u64 * 1_000_000).checked_div(rate) {
                        free_at = now.max(free_at) + Duration::from_micros(us);
                    }
                    bytes.drain(..count);
                    if bytes.is_empty() {
                        waiting.pop_front();
                    }
                    moved = true;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(_) => return,
            }
        }
        if !moved {
            let due = waiting
                .front()
                .map(|(at, _)| free_at.max(*at).saturating_duration_since(now));
            let may_read = !is_ended && waiting.len() < WAITING_CHUNKS_MAX;
            let readable = may_read.then(|| PollFd::new(&from, PollFlags::IN));
            let writable =
                (due == Some(Duration::ZERO)).then(|| PollFd::new(&into, PollFlags::OUT));
            let limit = due.filter(|due| !due.is_zero()).unwrap_or(WAIT_MAX);
            wait_until_ready(readable.into_iter().chain(writable), limit);
        }
    }
}

/// Waits until one of the sockets is ready, but no longer than `limit` or [`WAIT_MAX`].
fn wait_until_ready<'s>(sockets: impl IntoIterator<Item = PollFd<'s>>, limit: Duration) {
    let limit = Timespec::try_from(limit.min(WAIT_MAX)).ok();
    // After an error, the caller finds out from the socket.
    poll(&mut Vec::from_iter(sockets), limit.as_ref()).ok();
}
