//! A blocking RESP client for tests that need exact bytes, pipelines or pushed messages. Other tests use the `redis`
//! crate.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use tandem_proto::value::{Value, decode, encode_command_into};

/// How long a reply may take.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a connection may take to come up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Shortest and longest pause between two polls of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);
/// Size of the read buffer.
const CHUNK_BYTES: usize = 64 << 10;

/// One connection.
#[derive(Debug)]
pub struct Client<S = TcpStream> {
    stream: S,
    received: Vec<u8>,
    queued: Vec<u8>,
}

impl Client {
    /// Connects to a server.
    pub fn connect(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)
            .with_context(|| format!("failed to connect to {address}"))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
        stream.set_write_timeout(Some(REPLY_TIMEOUT))?;
        Ok(Self::over(stream))
    }
}

impl<S: Read + Write> Client<S> {
    /// Uses an established stream, with the timeouts that it has.
    pub fn over(stream: S) -> Self {
        Self {
            stream,
            received: Vec::new(),
            queued: Vec::new(),
        }
    }

    /// Returns the underlying stream. The client may already have read beyond its last reply.
    pub fn stream(&self) -> &S {
        &self.stream
    }

    /// Sends one command and returns its reply, which may be an error reply.
    pub fn call<A: AsRef<[u8]>>(&mut self, args: impl AsRef<[A]>) -> io::Result<Value> {
        self.queue(args);
        self.flush()?;
        self.read()
    }

    /// Like [`Self::call`], but returns the reply as it was sent.
    pub fn call_bytes<A: AsRef<[u8]>>(&mut self, args: impl AsRef<[A]>) -> io::Result<Vec<u8>> {
        self.queue(args);
        self.flush()?;
        self.read_bytes()
    }

    /// Like [`Self::call`], but fails on an error reply.
    pub fn ask<A: AsRef<[u8]>>(&mut self, args: impl AsRef<[A]>) -> Result<Value> {
        match self.call(args)? {
            Value::Error(text) => Err(anyhow!(text)),
            value => Ok(value),
        }
    }

    /// Queues one command for the next [`Self::flush`].
    pub fn queue<A: AsRef<[u8]>>(&mut self, args: impl AsRef<[A]>) {
        encode_command_into(args, &mut self.queued);
    }

    /// Sends the queued commands without reading their replies.
    pub fn flush(&mut self) -> io::Result<()> {
        self.stream.write_all(&self.queued)?;
        self.queued.clear();
        Ok(())
    }

    /// Reads the next reply. Fails with [`io::ErrorKind::UnexpectedEof`] if the server has closed the connection.
    pub fn read(&mut self) -> io::Result<Value> {
        let (value, length) = self.receive()?;
        self.received.drain(..length);
        Ok(value)
    }

    /// Like [`Self::read`], but returns the reply as it was sent.
    pub fn read_bytes(&mut self) -> io::Result<Vec<u8>> {
        let (_, length) = self.receive()?;
        Ok(self.received.drain(..length).collect())
    }

    /// Returns one field of `INFO`, from any section.
    pub fn info(&mut self, field: &str) -> Result<Option<String>> {
        let reply = self.ask(["INFO"])?;
        let text = String::from_utf8_lossy(reply.as_bytes().unwrap_or_default());
        Ok(text.lines().find_map(|line| {
            let (name, value) = line.split_once(':')?;
            (name == field).then(|| value.trim_end().to_owned())
        }))
    }

    /// Reads until the buffer begins with a complete reply, and returns that reply with its length.
    fn receive(&mut self) -> io::Result<(Value, usize)> {
        let mut chunk = Vec::new();
        loop {
            if let Some(reply) = decode(&self.received).map_err(io::Error::other)? {
                return Ok(reply);
            }
            if chunk.is_empty() {
                chunk = vec![0; CHUNK_BYTES];
            }
            let count = self.stream.read(&mut chunk)?;
            if count == 0 {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the server closed the connection",
                ));
            }
            self.received.extend_from_slice(&chunk[..count]);
        }
    }
}

/// Calls `poll` until it returns a value, and fails with `what` after `timeout`. An error of `poll` is retried, and
/// the last one is reported. The pauses grow to a tenth of the time waited, which leaves the CPU to other tests.
pub fn wait_for<T>(
    what: &str,
    timeout: Duration,
    poll: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    poll_until(what, timeout, POLL_INTERVAL_MAX, poll)
}

/// Like [`wait_for`], for a condition that holds only briefly, or whose time is measured. The pauses do not grow.
pub fn watch_for<T>(
    what: &str,
    timeout: Duration,
    poll: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    poll_until(what, timeout, POLL_INTERVAL, poll)
}

fn poll_until<T>(
    what: &str,
    timeout: Duration,
    pause_max: Duration,
    mut poll: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let begun = Instant::now();
    let mut last = None;
    loop {
        match poll() {
            Ok(Some(value)) => return Ok(value),
            Ok(None) => {}
            Err(error) => last = Some(error),
        }
        if begun.elapsed() >= timeout {
            let waited = format!("{what} did not happen within {} s", timeout.as_secs());
            return Err(match last {
                Some(error) => error.context(waited),
                None => anyhow!(waited),
            });
        }
        std::thread::sleep((begun.elapsed() / 10).clamp(POLL_INTERVAL, pause_max));
    }
}
