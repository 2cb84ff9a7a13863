//! The load generator: one thread, one epoll loop, fifty connections. A connection sends a batch
//! and waits for all its replies, as redis-benchmark does, at a fraction of its cost.
//!
//! ```text
//! closed loop:  idle connection ─▶ batch at once
//! open loop:    arrivals at a rate ─▶ queue ─▶ idle connection      (latency counts from arrival)
//! ```

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use tandem_proto::value::encode_command;

use super::request::{Order, Requests};
use super::scan::ReplyScanner;

/// Default number of connections.
pub const CONNECTIONS: usize = 50;
/// Size of the read buffer.
const READ_BYTES: usize = 64 << 10;
/// The load fails if the server sends nothing for this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Resolution of arrival times, which is that of the epoll timeout.
const ARRIVAL_STEP: Duration = Duration::from_millis(1);

/// The requests, rate and limits of a load. It ends at the first limit that it reaches, so it needs at least one.
#[derive(Debug)]
pub struct Load<'a> {
    /// Address of the server.
    pub address: SocketAddr,
    /// Template of the requests.
    pub requests: &'a Requests,
    /// Sequence of request numbers. The load ends when it is exhausted.
    pub order: Order,
    /// Number of concurrent connections.
    pub connections: usize,
    /// Number of databases, which the connections select by turns.
    pub databases: usize,
    /// Requests per batch.
    pub pipeline: usize,
    /// Maximum number of requests.
    pub count_max: u64,
    /// Maximum duration.
    pub time_max: Option<Duration>,
    /// Arrivals per second, or `None` for a closed loop.
    pub rate: Option<f64>,
    /// Counter of the replies, for another thread to watch.
    pub answered: Option<&'a AtomicU64>,
}

/// The measurements of a load.
#[derive(Debug, Default)]
pub struct LoadReport {
    /// Requests answered.
    pub requests: u64,
    /// Time from the first request to the last reply.
    pub elapsed: Duration,
    /// Number of null replies.
    pub nulls: u64,
    /// Microseconds from arrival to reply, in the order of the replies. Only for loads with a rate.
    pub latencies_us: Vec<u32>,
    /// The highest latency of each second, by the time of the reply.
    pub worst_us: Vec<u32>,
    /// The number of replies in each second.
    pub replies_by_second: Vec<u64>,
}

impl LoadReport {
    /// Returns the requests per second.
    pub fn rate(&self) -> f64 {
        self.requests as f64 / self.elapsed.as_secs_f64().max(1e-9)
    }

    /// Returns the replies of the slowest whole second as a share of the mean, if the load took that long.
    pub fn worst_second_share(&self) -> Option<f64> {
        let (_, whole) = self.replies_by_second.split_last()?;
        Some(*whole.iter().min()? as f64 / self.rate())
    }
}

impl<'a> Load<'a> {
    /// Creates a load of fifty connections without limits.
    pub fn new(address: SocketAddr, requests: &'a Requests, order: Order) -> Self {
        Self {
            address,
            requests,
            order,
            connections: CONNECTIONS,
            databases: 1,
            pipeline: 1,
            count_max: u64::MAX,
            time_max: None,
            rate: None,
            answered: None,
        }
    }

    /// Sends the requests and waits for all replies.
    pub fn run(self) -> Result<LoadReport> {
        self.run_until(&AtomicBool::new(false))
    }

    /// Runs the load in another thread until `act` returns, so it needs no limit.
    pub fn run_during<T>(self, act: impl FnOnce() -> Result<T>) -> Result<(T, LoadReport)> {
        let stop = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let load = scope.spawn(|| self.run_until(&stop));
            let done = act();
            stop.store(true, Ordering::Relaxed);
            let report = load.join().map_err(|_| anyhow!("the load panicked"))?;
            Ok((done?, report?))
        })
    }

    fn run_until(self, stop: &AtomicBool) -> Result<LoadReport> {
        let address = self.address;
        Driver::new(self)
            .and_then(|driver| driver.run(stop))
            .with_context(|| format!("the load on {address} failed"))
    }

    /// Whether a limit has been reached.
    fn is_over(&self, elapsed: Duration, sent: u64) -> bool {
        sent >= self.count_max || self.time_max.is_some_and(|time_max| elapsed >= time_max)
    }
}

struct Connection {
    stream: TcpStream,
    scanner: ReplyScanner,
    out: Vec<u8>,
    /// Bytes of `out` that have been written to the socket.
    written: usize,
    /// Number of outstanding replies.
    waiting: u64,
    /// When the batch in flight arrived.
    arrived: Instant,
}

struct Driver<'a> {
    load: Load<'a>,
    poll: Poll,
    connections: Vec<Connection>,
    idle: Vec<usize>,
    /// Arrivals that are waiting for an idle connection.
    queue: VecDeque<Instant>,
    /// Arrivals so far.
    arrivals: u64,
    sent: u64,
    start: Instant,
    report: LoadReport,
}

impl<'a> Driver<'a> {
    fn new(load: Load<'a>) -> Result<Self> {
        let poll = Poll::new()?;
        let mut connections = Vec::with_capacity(load.connections);
        for index in 0..load.connections {
            let stream = std::net::TcpStream::connect(load.address)?;
            stream.set_nodelay(true)?;
            if load.databases > 1 {
                select(&stream, index % load.databases)?;
            }
            stream.set_nonblocking(true)?;
            let mut stream = TcpStream::from_std(stream);
            let interest = Interest::READABLE | Interest::WRITABLE;
            poll.registry()
                .register(&mut stream, Token(index), interest)?;
            connections.push(Connection {
                stream,
                scanner: ReplyScanner::default(),
                out: Vec::new(),
                written: 0,
                waiting: 0,
                arrived: Instant::now(),
            });
        }
        Ok(Self {
            poll,
            idle: (0..connections.len()).collect(),
            connections,
            queue: VecDeque::new(),
            arrivals: 0,
            sent: 0,
            start: Instant::now(),
            report: LoadReport::default(),
            load,
        })
    }

    fn run(mut self, stop: &AtomicBool) -> Result<LoadReport> {
        let mut events = Events::with_capacity(1024);
        let mut buffer = vec![0; READ_BYTES];
        let step = if self.load.rate.is_some() {
            ARRIVAL_STEP
        } else {
            SILENCE_MAX
        };
        self.start = Instant::now();
        let mut now = self.start;
        let mut heard = self.start;
        let mut is_ending = false;
        loop {
            is_ending |=
                stop.load(Ordering::Relaxed) || self.load.is_over(now - self.start, self.sent);
            if !is_ending {
                is_ending = !self.issue(now)?;
            }
            if is_ending && self.idle.len() == self.connections.len() {
                break;
            }
            match self.poll.poll(&mut events, Some(step)) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                polled => polled?,
            }
            now = Instant::now();
            if !events.is_empty() {
                heard = now;
            } else if now - heard > SILENCE_MAX && self.idle.len() < self.connections.len() {
                bail!("no reply for {} s", SILENCE_MAX.as_secs());
            }
            for event in &events {
                self.receive(event.token().0, &mut buffer, now)?;
            }
        }
        self.report.elapsed = now - self.start;
        self.report.nulls = self.connections.iter().map(|one| one.scanner.nulls).sum();
        Ok(self.report)
    }

    /// Assigns batches to idle connections. Returns false once the request numbers are exhausted.
    fn issue(&mut self, now: Instant) -> Result<bool> {
        if let Some(rate) = self.load.rate {
            let due = ((now - self.start).as_secs_f64() * rate) as u64;
            self.queue.extend((self.arrivals..due).map(|_| now));
            self.arrivals = self.arrivals.max(due);
        }
        while let Some(&index) = self.idle.last() {
            let arrived = match self.load.rate {
                Some(_) => match self.queue.pop_front() {
                    Some(arrived) => arrived,
                    None => return Ok(true),
                },
                None => now,
            };
            let connection = &mut self.connections[index];
            connection.out.clear();
            connection.written = 0;
            connection.arrived = arrived;
            while connection.waiting < self.load.pipeline as u64 && self.sent < self.load.count_max
            {
                let Some(number) = self.load.order.take() else {
                    break;
                };
                self.load.requests.append(number, &mut connection.out);
                connection.waiting += self.load.requests.commands;
                self.sent += 1;
            }
            if connection.waiting == 0 {
                return Ok(false);
            }
            self.idle.pop();
            connection.write()?;
        }
        Ok(true)
    }

    fn receive(&mut self, index: usize, buffer: &mut [u8], now: Instant) -> Result<()> {
        let connection = &mut self.connections[index];
        connection.write()?;
        if connection.waiting == 0 {
            return Ok(());
        }
        let replies = connection.read(buffer)?;
        let Some(waiting) = connection.waiting.checked_sub(replies) else {
            bail!("more replies than requests");
        };
        connection.waiting = waiting;
        self.report.requests += replies;
        if let Some(answered) = self.load.answered {
            answered.fetch_add(replies, Ordering::Relaxed);
        }
        let second = (now - self.start).as_secs() as usize;
        self.report.replies_by_second.resize(second + 1, 0);
        self.report.replies_by_second[second] += replies;
        if self.load.rate.is_some() {
            let latency = now.saturating_duration_since(connection.arrived);
            let latency_us = u32::try_from(latency.as_micros()).unwrap_or(u32::MAX);
            let worst_us = &mut self.report.worst_us;
            worst_us.resize(worst_us.len().max(second + 1), 0);
            worst_us[second] = worst_us[second].max(latency_us);
            self.report
                .latencies_us
                .extend((0..replies).map(|_| latency_us));
        }
        if waiting == 0 {
            self.idle.push(index);
        }
        Ok(())
    }
}

fn select(mut stream: &std::net::TcpStream, database: usize) -> Result<()> {
    stream.set_read_timeout(Some(SILENCE_MAX))?;
    stream.write_all(&encode_command(["SELECT", &database.to_string()]))?;
    let mut reply = [0; 5];
    stream.read_exact(&mut reply)?;
    ensure!(&reply == b"+OK\r\n", "failed to select database {database}");
    Ok(())
}

impl Connection {
    /// Writes as much as the socket accepts.
    fn write(&mut self) -> Result<()> {
        while self.written < self.out.len() {
            match self.stream.write(&self.out[self.written..]) {
                Ok(count) => self.written += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error).context("failed to send"),
            }
        }
        Ok(())
    }

    /// Reads all available bytes, and returns the number of completed replies.
    fn read(&mut self, buffer: &mut [u8]) -> Result<u64> {
        let mut replies = 0;
        loop {
            match self.stream.read(buffer) {
                Ok(0) => bail!("the server closed the connection"),
                Ok(count) => {
                    replies += self.scanner.feed(&buffer[..count])?;
                    // epoll(7): a short read means that a stream socket is drained.
                    if count < buffer.len() {
                        return Ok(replies);
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(replies),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error).context("failed to read a reply"),
            }
        }
    }
}

#[cfg(test)]
mod tests;
