//! Tells connections with and without TLS apart on a port that accepts both (`tls-allow-plaintext`), and counts the
//! clients that have yet to move to TLS.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::net::TcpStream;

/// Number of bytes that [`is_handshake`] examines.
pub const OPENING_BYTES: usize = 3;

/// Whether the first bytes of a connection, as far as they have arrived, are the type and version of a TLS handshake
/// record (RFC 8446, section 5.1).
///
/// No command begins with that type. The length of a link's first frame can, but it arrives in one piece, and is too
/// small to match all three bytes.
pub fn is_handshake(opening: &[u8]) -> bool {
    matches!(opening, [0x16] | [0x16, 3] | [0x16, 3, 1..=4])
}

/// Waits for the first bytes, leaves them in the socket, and returns whether they begin a TLS handshake.
pub async fn opens_with_handshake(socket: &TcpStream) -> io::Result<bool> {
    let mut opening = [0; OPENING_BYTES];
    match socket.peek(&mut opening).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        count => Ok(is_handshake(&opening[..count])),
    }
}

/// Numbers of clients without TLS on ports that offer it.
#[derive(Debug, Default)]
pub struct PlaintextClients {
    pub connected: AtomicU64,
    pub total: AtomicU64,
}

/// Counts as a connected client until it is dropped.
#[derive(Debug)]
pub struct PlaintextClient(Arc<PlaintextClients>);

impl PlaintextClients {
    pub fn enter(self: &Arc<Self>) -> PlaintextClient {
        self.connected.fetch_add(1, Ordering::Relaxed);
        self.total.fetch_add(1, Ordering::Relaxed);
        PlaintextClient(Arc::clone(self))
    }
}

impl Drop for PlaintextClient {
    fn drop(&mut self) {
        self.0.connected.fetch_sub(1, Ordering::Relaxed);
    }
}
