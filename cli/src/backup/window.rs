//! Reads the pieces of a download with many requests in flight, so that the round-trip time does not limit the rate.

use tandem_link::backup::{Content, Request, WINDOW_PIECES};
use tandem_operator_core::instance_client::{Failure, Pipeline};
use tandem_proto::value::{Value, encode_command};
use tandem_proto::{Code, Refusal};
use tokio::sync::mpsc::Sender;

/// Number of requests with which a sequence begins. A small database needs no more.
const FIRST_PIECES: usize = 16;
/// Number of received pieces at which the whole window opens.
const OPENING_PIECES: usize = 4;

/// The reason why reading has stopped.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stop {
    Complete,
    /// The queue of pieces has no room.
    Full,
    /// The server has replied with this error.
    Refused(Refusal),
}

/// A client's position in a sequence of pieces.
pub(super) struct Window {
    pub(super) id: u64,
    pub(super) content: Content,
    /// Number of pieces that are in the queue or have passed it.
    pub(super) received: usize,
}

impl Window {
    /// Appends the next pieces to a queue. Unless it fails, no reply is outstanding afterwards.
    ///
    /// It requests only pieces for which the queue has room. Others would wait in the buffers of the network, and be
    /// lost with the connection.
    pub(super) async fn read(
        &mut self,
        server: &mut Pipeline,
        queue: &Sender<Vec<u8>>,
    ) -> Result<Stop, Failure> {
        let mut requested = self.received;
        let stop = loop {
            let limit = self.limit(queue.capacity());
            if requested < limit {
                let requests: Vec<u8> = (requested..limit)
                    .flat_map(|index| self.request(index))
                    .collect();
                // The replies that have arrived are still of use, and reading beyond them reports the failure.
                server.exchange(&requests, 0).await.ok();
                requested = limit;
            }
            if requested == self.received {
                return Ok(Stop::Full);
            }
            match server.receive().await? {
                Value::Bulk(piece) if piece.is_empty() => break Stop::Complete,
                Value::Bulk(piece) => {
                    if queue.try_send(piece).is_err() {
                        break Stop::Full;
                    }
                    self.received += 1;
                }
                Value::Error(line) => break Stop::Refused(Refusal::parse(&line)),
                _ => break Stop::Refused(Refusal::fixed(Code::Other, "the reply is not a string")),
            }
        };
        for _ in self.received + 1..requested {
            server.receive().await?;
        }
        Ok(stop)
    }

    /// Returns the index of the first piece that must not be requested yet.
    fn limit(&self, room: usize) -> usize {
        let limit = self.received + room.min(WINDOW_PIECES);
        if self.received < OPENING_PIECES {
            limit.min(FIRST_PIECES)
        } else {
            limit
        }
    }

    fn request(&self, index: usize) -> Vec<u8> {
        let request = Request::Read {
            id: self.id,
            content: self.content,
            index,
        };
        encode_command::<String>(request.to_args())
    }
}

#[cfg(test)]
mod tests {
    use tandem_operator_core::instance_client::{BULK_TIMEOUT, Connection};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn a_whole_window_is_requested_before_the_next_reply() {
        for (room, in_flight) in [(1000, WINDOW_PIECES), (3, 3)] {
            let (near, mut far) = duplex(1 << 20);
            far.shutdown().await.unwrap();
            let mut server = Pipeline::new(Connection::new(near), BULK_TIMEOUT).unwrap();
            let (queue, _pieces) = tokio::sync::mpsc::channel(room);
            let mut window = Window {
                id: 1,
                content: Content::Frames(0),
                received: 50,
            };
            window.read(&mut server, &queue).await.unwrap_err();
            drop(server);
            let mut sent = Vec::new();
            far.read_to_end(&mut sent).await.unwrap();
            let expected: Vec<u8> = (50..50 + in_flight)
                .flat_map(|index| window.request(index))
                .collect();
            assert_eq!(sent, expected);
        }
    }
}
