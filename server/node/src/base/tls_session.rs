//! Reads and writes a TLS session on a non-blocking socket. It behaves like the socket itself: a short read means that
//! there is no more input, and written bytes are sent by the next flush at the latest.

use rustls::ServerConnection;
use std::io::{self, Read, Write};

/// A session with its socket, for the duration of a call.
pub(crate) struct TlsIo<'s, S> {
    pub(crate) session: &'s mut ServerConnection,
    pub(crate) socket: S,
}

fn would_block<T>(result: &io::Result<T>) -> bool {
    matches!(result, Err(error) if error.kind() == io::ErrorKind::WouldBlock)
}

impl<S: Read + Write> Read for TlsIo<'_, S> {
    fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < space.len() {
            match self.session.reader().read(&mut space[filled..]) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    let received = self.session.read_tls(&mut self.socket);
                    if would_block(&received) && filled > 0 {
                        break;
                    }
                    if received? == 0 {
                        break;
                    }
                    if let Err(error) = self.session.process_new_packets() {
                        // Sends the TLS alert with the reason.
                        drop(self.flush());
                        return Err(io::Error::new(io::ErrorKind::InvalidData, error));
                    }
                }
                // Many clients close the connection without closing the TLS session.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }
}

impl<S: Write> Write for TlsIo<'_, S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        let count = self.session.writer().write(bytes)?;
        let flushed = self.flush();
        if count == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        if would_block(&flushed) {
            return Ok(count);
        }
        flushed.map(|()| count)
    }

    fn flush(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            self.session.write_tls(&mut self.socket)?;
        }
        Ok(())
    }
}
