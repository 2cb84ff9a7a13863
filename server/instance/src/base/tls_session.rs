//! Reads and writes a TLS session on a non-blocking socket.

use rustls::{ConnectionCommon, ServerConnection};
use std::io::{self, Read, Write};

/// A session with its socket, for the duration of a call. It behaves like the socket itself: a short read means that
/// there is no more input, and written bytes are sent by the next flush at the latest.
pub struct TlsIo<'s, S> {
    pub session: &'s mut ServerConnection,
    pub socket: S,
}

/// Whether an operation has failed only because the socket is not ready.
pub fn would_block<T>(result: &io::Result<T>) -> bool {
    matches!(result, Err(error) if error.kind() == io::ErrorKind::WouldBlock)
}

/// Reads decrypted bytes, and uses the socket only while the session has none. The end of the connection is an
/// `UnexpectedEof` error unless the peer has closed the session.
pub fn read_some<Side>(
    session: &mut ConnectionCommon<Side>,
    socket: &mut dyn Read,
    space: &mut [u8],
) -> io::Result<usize> {
    loop {
        let read = session.reader().read(space);
        if !would_block(&read) {
            return read;
        }
        // The reader reports the end of the connection.
        session.read_tls(socket)?;
        let processed = session.process_new_packets();
        processed.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    }
}

/// Sends all records that wait in the session.
pub fn send_records<Side>(
    session: &mut ConnectionCommon<Side>,
    socket: &mut dyn Write,
) -> io::Result<()> {
    while session.wants_write() {
        if session.write_tls(socket)? == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    Ok(())
}

impl<S: Read + Write> Read for TlsIo<'_, S> {
    fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < space.len() {
            match read_some(self.session, &mut self.socket, &mut space[filled..]) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && filled > 0 => break,
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    // Sends the TLS alert with the reason.
                    drop(self.flush());
                    return Err(error);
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
        send_records(self.session, &mut self.socket)
    }
}
