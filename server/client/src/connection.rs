//! A connection that sends one command at a time. It keeps no buffer between commands, because the operator has a
//! connection to each of thousands of instances, and most of them are idle.

use std::time::Duration;
use std::{fmt, io};

use tandem_proto::value::{Value, decode, encode_command_into};
use tandem_proto::{Code, ProtocolError, Refusal};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpStream, ToSocketAddrs};

/// Initial size of the buffer for a reply. It is small because all probes can be in flight at once.
const READ_BYTES: usize = 2 << 10;
/// Default limit for the size of a reply. A status has a few thousand bytes.
const REPLY_BYTES_MAX: usize = 64 << 20;

/// Failure of a command.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The server replied with this error. The connection remains usable.
    #[error("{0}")]
    Refused(Refusal),
    /// The server replied to `AUTH` with this error.
    #[error("the password is refused: {0}")]
    WrongPassword(Refusal),
    /// The reply did not arrive within this time. The command may have run.
    #[error("no answer within {} ms", .0.as_millis())]
    Timeout(Duration),
    /// The connection could not be opened, or broke.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The reply is not valid RESP.
    #[error(transparent)]
    Protocol(#[from] ProtocolError),
    /// The reply exceeds this number of bytes.
    #[error("the answer is longer than {0} bytes")]
    TooLong(usize),
}

/// Transport of a connection: a socket, a TLS session or a forwarded port.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> Stream for S {}

/// Opens a TCP connection with Nagle's algorithm disabled. The caller sets the deadline.
pub async fn connect(address: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// A connection to a server.
///
/// # Cancel safety
/// A command that is cancelled or times out closes the connection, so that its reply is not mistaken for the reply
/// to the next command. Later commands fail with [`io::ErrorKind::NotConnected`].
pub struct Connection {
    /// `None` while a command is in flight, and after one did not get its reply.
    stream: Option<Box<dyn Stream>>,
    reply_bytes_max: usize,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("is_open", &self.is_open())
            .finish_non_exhaustive()
    }
}

impl Connection {
    /// Creates a connection that accepts replies of up to 64 MiB.
    pub fn new(stream: impl Stream + 'static) -> Self {
        Self::from_boxed(Box::new(stream))
    }

    pub(crate) fn from_boxed(stream: Box<dyn Stream>) -> Self {
        Self {
            stream: Some(stream),
            reply_bytes_max: REPLY_BYTES_MAX,
        }
    }

    /// Sets the number of bytes after which an incomplete reply fails with [`Error::TooLong`].
    #[must_use]
    pub fn with_reply_bytes_max(self, reply_bytes_max: usize) -> Self {
        Self {
            reply_bytes_max,
            ..self
        }
    }

    /// Whether every command so far has received its reply.
    pub fn is_open(&self) -> bool {
        self.stream.is_some()
    }

    /// Returns the stream, for an exchange that is not a request with one reply.
    pub fn into_stream(self) -> io::Result<Box<dyn Stream>> {
        self.stream.ok_or(io::ErrorKind::NotConnected.into())
    }

    /// Waits until the server closes the connection, or breaks the protocol by sending something between two commands.
    /// Cancelling this leaves the connection open.
    pub async fn closed(&mut self) {
        if let Some(stream) = &mut self.stream {
            drop(stream.read(&mut [0]).await);
        }
        self.stream = None;
    }

    /// Sends `AUTH`. Any error reply becomes [`Error::WrongPassword`].
    pub async fn authenticate(&mut self, password: &str, timeout: Duration) -> Result<(), Error> {
        match self.call(&["AUTH", password], timeout).await {
            Err(Error::Refused(refusal)) => Err(Error::WrongPassword(refusal)),
            result => result.map(drop),
        }
    }

    /// Sends a command and returns its reply. An error reply becomes [`Error::Refused`].
    pub async fn call(
        &mut self,
        args: &[impl AsRef<[u8]>],
        timeout: Duration,
    ) -> Result<Value, Error> {
        self.call_with_password(None, args, timeout).await
    }

    /// Like [`call`](Self::call), but pipelines `AUTH` before the command, which saves a round trip.
    ///
    /// Only `WRONGPASS` fails the call. A server without a password rejects `AUTH` too, but runs the command.
    pub async fn call_with_password(
        &mut self,
        password: Option<&str>,
        args: &[impl AsRef<[u8]>],
        timeout: Duration,
    ) -> Result<Value, Error> {
        let mut request = Vec::new();
        if let Some(password) = password {
            encode_command_into(["AUTH", password], &mut request);
        }
        encode_command_into(args, &mut request);
        let exchange = tokio::time::timeout(timeout, self.exchange(request, password.is_some()));
        match exchange.await.map_err(|_| Error::Timeout(timeout))?? {
            Value::Error(line) => Err(Error::Refused(Refusal::parse(&line))),
            reply => Ok(reply),
        }
    }

    async fn exchange(&mut self, request: Vec<u8>, has_auth: bool) -> Result<Value, Error> {
        let closed = || io::Error::from(io::ErrorKind::NotConnected);
        let mut stream = self.stream.take().ok_or_else(closed)?;
        stream.write_all(&request).await?;
        stream.flush().await?;
        let mut input = Vec::new();
        if has_auth {
            let login = read_reply(&mut stream, &mut input, self.reply_bytes_max).await?;
            if let Some(refusal) = login.to_refusal()
                && refusal.code == Code::WrongPass
            {
                return Err(Error::WrongPassword(refusal));
            }
        }
        let reply = read_reply(&mut stream, &mut input, self.reply_bytes_max).await?;
        self.stream = Some(stream);
        Ok(reply)
    }
}

/// Reads one reply, and leaves the bytes that follow it in `input`.
async fn read_reply(
    stream: &mut impl Stream,
    input: &mut Vec<u8>,
    bytes_max: usize,
) -> Result<Value, Error> {
    loop {
        if let Some((reply, length)) = decode(input)? {
            input.drain(..length);
            return Ok(reply);
        }
        if input.len() > bytes_max {
            return Err(Error::TooLong(bytes_max));
        }
        input.reserve(READ_BYTES);
        if stream.read_buf(input).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{DuplexStream, duplex};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);
    const AUTH: &str = "*2\r\n$4\r\nAUTH\r\n$1\r\nx\r\n";
    const PING: &str = "*1\r\n$4\r\nPING\r\n";

    /// Expects a request, and sends the reply in two parts.
    async fn serve(server: &mut DuplexStream, request: &str, reply: &str) {
        let mut received = vec![0; request.len()];
        server.read_exact(&mut received).await.unwrap();
        assert_eq!(received, request.as_bytes());
        let (head, tail) = reply.split_at(reply.len() / 2);
        server.write_all(head.as_bytes()).await.unwrap();
        tokio::task::yield_now().await;
        // The client may have closed the connection after the first part.
        server.write_all(tail.as_bytes()).await.ok();
    }

    #[tokio::test]
    async fn a_rejected_password_leaves_the_connection_open() {
        let (client, mut server) = duplex(64);
        let mut connection = Connection::new(client);
        let serving = async {
            serve(&mut server, AUTH, "-ERR invalid password\r\n").await;
            serve(&mut server, PING, "$4\r\nPONG\r\n").await;
        };
        let calling = async {
            let result = connection.authenticate("x", TIMEOUT).await;
            assert!(matches!(result, Err(Error::WrongPassword(_))), "{result:?}");
            let reply = connection.call(&["PING"], TIMEOUT).await.unwrap();
            assert_eq!(reply.as_str(), Some("PONG"));
        };
        tokio::join!(serving, calling);
    }

    #[tokio::test]
    async fn only_a_complete_exchange_leaves_the_connection_open() {
        let cases = [
            ("+OK\r\n+PONG\r\n", r#"Ok(Simple("PONG"))"#, true),
            (
                "-ERR no password\r\n+PONG\r\n",
                r#"Ok(Simple("PONG"))"#,
                true,
            ),
            ("+OK\r\n-BUSY\r\n", r#"Err(Refused("BUSY"))"#, true),
            (
                "-WRONGPASS\r\n-NOAUTH\r\n",
                r#"Err(WrongPassword("WRONGPASS"))"#,
                false,
            ),
            (
                "+OK\r\n$99\r\n0123456789abcdefghij",
                "Err(TooLong(20))",
                false,
            ),
            (
                "+OK\r\n?",
                "Err(Protocol(UnknownReplyType { got: 63 }))",
                false,
            ),
            ("+OK\r\n+PO", "Err(Io(Kind(UnexpectedEof)))", false),
        ];
        for (replies, expected, is_open) in cases {
            let (client, mut server) = duplex(64);
            let mut connection = Connection::new(client).with_reply_bytes_max(20);
            let serving = async move { serve(&mut server, &[AUTH, PING].concat(), replies).await };
            let calling = connection.call_with_password(Some("x"), &["PING"], TIMEOUT);
            let ((), result) = tokio::join!(serving, calling);
            assert_eq!(
                (&*format!("{result:?}"), connection.is_open()),
                (expected, is_open)
            );
        }
    }

    #[tokio::test]
    async fn a_late_reply_is_not_mistaken_for_the_next_one() {
        let (client, mut server) = duplex(64);
        let mut connection = Connection::new(client);
        let late = connection.call(&["PING"], Duration::ZERO).await;
        assert!(matches!(late, Err(Error::Timeout(_))), "{late:?}");
        server.write_all(b"+PONG\r\n").await.ok();
        let next = connection.call(&["PING"], TIMEOUT).await;
        assert!(matches!(next, Err(Error::Io(_))), "{next:?}");
    }
}
