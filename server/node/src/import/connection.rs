//! The replication link to the source: a blocking, cancellable connection that sends heartbeats while it is read. It
//! cannot use [`tandem_client::Connection`], because the source sends empty lines, a raw snapshot and a stream of
//! commands instead of one reply for each request.

use bytes::{Buf, BytesMut};
use std::io::{self, Read};
use std::time::{Duration, Instant};
use tandem_client::tls::{Naming, Trust};
use tandem_instance::Instance;
use tandem_instance::import_state::{Source, Verification};
use tandem_instance::socket::Socket;
use tandem_proto::value::{decode, encode_command};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Handle;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;

/// Timeout for the source, which sends a `PING` every ten seconds (`repl-timeout` in Redis).
const TIMEOUT: Duration = Duration::from_mins(1);
const HEARTBEAT_PERIOD: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 64 << 10;
const INFO_BYTES_MAX: usize = 4 << 20;
const LINE_BYTES_MAX: usize = 4 << 10;

/// Runs I/O for a thread outside of the runtime.
#[derive(Debug, Clone)]
pub(super) struct Blocking {
    pub(super) runtime: Handle,
    pub(super) cancel: CancellationToken,
}

impl Blocking {
    /// Fails with [`io::ErrorKind::TimedOut`] after the timeout, and at once when cancelled.
    pub(super) fn wait<T>(
        &self,
        timeout: Duration,
        work: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = self.cancel.cancelled() => Err(io::Error::other("the import was cancelled")),
                result = tokio::time::timeout(timeout, work) => result?,
            }
        })
    }
}

async fn dial(instance: &Instance, source: &Source) -> io::Result<Socket> {
    let host = source.target.host.as_str();
    let connect = tandem_client::connect((host, source.target.port));
    if !source.is_encrypted {
        return Ok(Either::Left(connect.await?));
    }
    let config = instance.config.read().clone();
    let own = config
        .tls_cert_file
        .as_deref()
        .zip(config.tls_key_file.as_deref());
    let mut trust =
        Trust::read(own, config.tls_ca_cert_file.as_deref()).map_err(io::Error::other)?;
    let naming = match source.verification {
        Verification::Configured => Naming::HostOrOwn,
        Verification::AnyName => Naming::Any,
        Verification::Public => {
            trust.add_system();
            Naming::Host
        }
    };
    Ok(Either::Right(
        trust.connect(host, naming, connect.await?).await?.into(),
    ))
}

pub(super) struct SourceConnection<'c> {
    instance: &'c Instance,
    blocking: &'c Blocking,
    socket: Socket,
    /// Bytes that were received and not processed yet.
    pub(super) input: BytesMut,
    /// Offset that heartbeats acknowledge. Before there is one, they are empty lines.
    pub(super) applied: Option<u64>,
    last_sent: Instant,
}

impl<'c> SourceConnection<'c> {
    pub(super) fn open(
        instance: &'c Instance,
        blocking: &'c Blocking,
        source: &Source,
    ) -> io::Result<Self> {
        Ok(Self {
            instance,
            blocking,
            socket: blocking.wait(TIMEOUT, dial(instance, source))?,
            input: BytesMut::new(),
            applied: None,
            last_sent: Instant::now(),
        })
    }

    fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.last_sent = Instant::now();
        self.blocking.wait(TIMEOUT, async {
            self.socket.write_all(bytes).await?;
            self.socket.flush().await
        })
    }

    pub(super) fn send_heartbeat(&mut self) -> io::Result<()> {
        match self.applied {
            Some(offset) => self.send(&encode_command(["REPLCONF", "ACK", &offset.to_string()])),
            None => self.send(b"\n"),
        }
    }

    /// Sends a command and returns the line of its reply, which may be an error.
    pub(super) fn request(&mut self, words: &[&str]) -> io::Result<String> {
        self.send(&encode_command(words))?;
        self.line()
    }

    /// Sends a command and returns its status reply.
    pub(super) fn call(&mut self, words: &[&str]) -> io::Result<String> {
        let line = self.request(words)?;
        let status = line.strip_prefix('+').map(str::to_owned);
        status.ok_or_else(|| io::Error::other(format!("it answered {} with `{line}`", words[0])))
    }

    /// Returns a section of `INFO`; `None` if the source refuses it.
    pub(super) fn info(&mut self, section: &str) -> io::Result<Option<String>> {
        self.send(&encode_command(["INFO", section]))?;
        while self.input.len() <= INFO_BYTES_MAX {
            if let Some((reply, length)) = decode(&self.input).map_err(io::Error::other)? {
                self.input.advance(length);
                return Ok(reply.as_str().map(str::to_owned));
            }
            self.await_input(false)?;
        }
        Err(io::Error::other("its reply to INFO is too long"))
    }

    /// Reads a line. Skips the empty ones that the source sends while it prepares a snapshot.
    pub(super) fn line(&mut self) -> io::Result<String> {
        loop {
            match self.input.iter().position(|byte| *byte == b'\n') {
                Some(0) => self.input.advance(1),
                Some(end) => {
                    let line = self.input.split_to(end + 1);
                    return Ok(String::from_utf8_lossy(line.trim_ascii()).into_owned());
                }
                None if self.input.len() > LINE_BYTES_MAX => {
                    return Err(io::Error::other("it does not speak the Redis protocol"));
                }
                // Redis begins a diskless snapshot only when a replica has been silent for its delay.
                None => self.await_input(false)?,
            }
        }
    }

    /// Waits for more input, and sends heartbeats meanwhile.
    pub(super) fn receive(&mut self) -> io::Result<()> {
        self.await_input(true)
    }

    fn await_input(&mut self, sends_heartbeats: bool) -> io::Result<()> {
        let begun = Instant::now();
        self.input.reserve(READ_BYTES);
        loop {
            if sends_heartbeats && self.last_sent.elapsed() >= HEARTBEAT_PERIOD {
                self.send_heartbeat()?;
            }
            match self
                .blocking
                .wait(HEARTBEAT_PERIOD, self.socket.read_buf(&mut self.input))
            {
                Ok(0) => return Err(io::Error::other("it has closed the connection")),
                Ok(_) => break,
                Err(error)
                    if error.kind() == io::ErrorKind::TimedOut && begun.elapsed() < TIMEOUT => {}
                Err(error) => return Err(error),
            }
        }
        self.instance.import.progress.lock().last_received = Some(Instant::now());
        Ok(())
    }
}

impl Read for SourceConnection<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.input.is_empty() {
            self.receive()?;
        }
        (&mut self.input).reader().read(out)
    }
}
