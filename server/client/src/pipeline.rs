//! A connection that sends many commands at once, or receives pushed messages. Unlike a [`Connection`], it keeps a
//! buffer.

use std::time::Duration;
use std::{fmt, io};

use tandem_proto::value::{Value, decode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};

use crate::connection::{Connection, Error, Stream};

const READ_BYTES: usize = 256 << 10;
/// Limit for the size of one reply: twice the longest string of Redis.
const REPLY_BYTES_MAX: usize = 1 << 30;

/// A pipelined connection. It must be dropped after an error, or after a call was cancelled.
pub struct Pipeline {
    writer: WriteHalf<Box<dyn Stream>>,
    replies: Replies,
}

struct Replies {
    reader: ReadHalf<Box<dyn Stream>>,
    input: Vec<u8>,
    /// Length of the part of `input` that has been decoded.
    consumed: usize,
    timeout: Duration,
}

impl fmt::Debug for Pipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pipeline").finish_non_exhaustive()
    }
}

impl Pipeline {
    /// Takes over a connection. A call fails if the server sends nothing for `timeout`.
    pub fn new(connection: Connection, timeout: Duration) -> Result<Self, Error> {
        let (reader, writer) = tokio::io::split(connection.into_stream()?);
        let replies = Replies {
            reader,
            input: Vec::new(),
            consumed: 0,
            timeout,
        };
        Ok(Self { writer, replies })
    }

    /// Sends encoded commands, and returns the next `count` replies, including error replies. It reads while it
    /// writes, because a server may stop reading until its replies are taken.
    pub async fn exchange(&mut self, request: &[u8], count: usize) -> Result<Vec<Value>, Error> {
        let sending = async {
            self.writer.write_all(request).await?;
            Ok::<_, Error>(self.writer.flush().await?)
        };
        let receiving = async {
            let mut replies = Vec::with_capacity(count);
            for _ in 0..count {
                replies.push(self.replies.next().await?);
            }
            Ok(replies)
        };
        Ok(tokio::try_join!(sending, receiving)?.1)
    }

    /// Returns the connection, with the default limit for replies. All replies must have been received.
    pub fn into_connection(self) -> Connection {
        Connection::from_boxed(self.replies.reader.unsplit(self.writer))
    }

    /// Returns the next reply or message.
    pub async fn receive(&mut self) -> Result<Value, Error> {
        self.replies.next().await
    }
}

impl Replies {
    async fn next(&mut self) -> Result<Value, Error> {
        loop {
            if let Some((reply, length)) = decode(&self.input[self.consumed..])? {
                self.consumed += length;
                return Ok(reply);
            }
            self.input.drain(..std::mem::take(&mut self.consumed));
            if self.input.len() > REPLY_BYTES_MAX {
                return Err(Error::TooLong(REPLY_BYTES_MAX));
            }
            self.input.reserve(READ_BYTES);
            let reading = tokio::time::timeout(self.timeout, self.reader.read_buf(&mut self.input));
            if reading.await.map_err(|_| Error::Timeout(self.timeout))?? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
    }
}
