//! Commands over one stream, one at a time. Between two of them nothing is kept but the stream: an operator
//! has a connection to each of thousands of instances, and most of them wait.

use std::fmt;
use std::io;
use std::time::Duration;

use tandem_proto::error::ProtocolError;
use tandem_proto::value::{Value, decode, encode_command};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

/// Initial size of the buffer for a reply. It is small because all probes can be in flight at once.
const CHUNK_BYTES: usize = 2 << 10;
/// Longest answer, in bytes: a status is a few thousand.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Failure of a command.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The instance answered with an error.
    #[error("{0}")]
    Refused(String),
    /// The instance has another password.
    #[error("the password is refused: {0}")]
    WrongPassword(String),
    /// There was no answer in time.
    #[error("no answer within {} ms", .0.as_millis())]
    Timeout(Duration),
    /// The connection could not be made, or broke.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The reply is not valid RESP.
    #[error(transparent)]
    Protocol(#[from] ProtocolError),
    /// The answer is longer than any.
    #[error("the answer is longer than {ANSWER_BYTES_MAX} bytes")]
    TooLong,
}

/// Transport of a connection.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> Stream for S {}

/// A connection to an instance. A cancelled command closes it, because its reply would be mistaken for the next one.
pub struct Connection {
    stream: Option<Box<dyn Stream>>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("is_open", &self.stream.is_some())
            .finish()
    }
}

impl Connection {
    /// A connection over `stream`.
    pub fn over(stream: impl Stream + 'static) -> Self {
        Self {
            stream: Some(Box::new(stream)),
        }
    }

    /// Names the password of the instance.
    pub async fn authenticate(&mut self, password: &str, limit: Duration) -> Result<(), Failure> {
        match self.call(&["AUTH", password], limit).await {
            Err(Failure::Refused(why)) => Err(Failure::WrongPassword(why)),
            answered => answered.map(drop),
        }
    }

    /// Sends a command and returns its answer, which has to come within `limit`.
    pub async fn call(
        &mut self,
        words: &[impl AsRef<[u8]>],
        limit: Duration,
    ) -> Result<Value, Failure> {
        let exchange = self.exchange(encode_command(words));
        let answer = timeout(limit, exchange).await;
        match answer.map_err(|_| Failure::Timeout(limit))?? {
            Value::Error(why) => Err(Failure::Refused(why)),
            answer => Ok(answer),
        }
    }

    async fn exchange(&mut self, command: Vec<u8>) -> Result<Value, Failure> {
        let closed = || io::Error::from(io::ErrorKind::NotConnected);
        let mut stream = self.stream.take().ok_or_else(closed)?;
        stream.write_all(&command).await?;
        stream.flush().await?;
        let mut received = Vec::new();
        loop {
            received.reserve(CHUNK_BYTES);
            if stream.read_buf(&mut received).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            if let Some((answer, _)) = decode(&received)? {
                self.stream = Some(stream);
                return Ok(answer);
            }
            if received.len() > ANSWER_BYTES_MAX {
                return Err(Failure::TooLong);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{DuplexStream, duplex};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    /// Takes a command and answers in two parts.
    async fn answer(server: &mut DuplexStream, command: &[u8], answer: &str) {
        let mut taken = vec![0; command.len()];
        server.read_exact(&mut taken).await.unwrap();
        assert_eq!(taken, command);
        let (head, tail) = answer.split_at(answer.len() / 2);
        server.write_all(head.as_bytes()).await.unwrap();
        tokio::task::yield_now().await;
        server.write_all(tail.as_bytes()).await.unwrap();
    }

    #[tokio::test]
    async fn a_refusal_is_an_error_and_leaves_the_connection_open() {
        let (client, mut server) = duplex(64);
        let mut connection = Connection::over(client);
        let serving = async {
            let command = b"*2\r\n$4\r\nAUTH\r\n$1\r\nx\r\n";
            answer(&mut server, command, "-WRONGPASS no\r\n").await;
            answer(&mut server, b"*1\r\n$4\r\nPING\r\n", "$4\r\nPONG\r\n").await;
        };
        let asking = async {
            let refused = connection.authenticate("x", LIMIT).await;
            assert!(
                matches!(refused, Err(Failure::WrongPassword(_))),
                "{refused:?}"
            );
            let answered = connection.call(&["PING"], LIMIT).await.unwrap();
            assert_eq!(answered.as_str(), Some("PONG"));
        };
        tokio::join!(serving, asking);
    }

    #[tokio::test]
    async fn the_answer_to_a_command_that_was_given_up_is_not_taken_for_another() {
        let (client, mut server) = duplex(64);
        let mut connection = Connection::over(client);
        let late = connection.call(&["PING"], Duration::ZERO).await;
        assert!(matches!(late, Err(Failure::Timeout(_))), "{late:?}");
        // Whether or not the other side still has what was sent, it cannot answer any more.
        server.write_all(b"+PONG\r\n").await.ok();
        let next = connection.call(&["PING"], LIMIT).await;
        assert!(matches!(next, Err(Failure::Io(_))), "{next:?}");
    }
}
