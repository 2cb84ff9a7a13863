//! TLS between two parties that have no certificates.
//!
//! Each session agrees on fresh keys, so a recording of it cannot be read, not even with the password. The session
//! does not show who the other side is. A link learns that from proofs that cover the session.
//!
//! On a port for commands, a connection that begins with [`REQUEST`] gets [`CONSENT`] and continues with TLS.

use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rustls::{ClientConfig, ServerConfig};
use tandem_proto::{Code, Wording};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, client, server};

use crate::raw_keys::{self, Seed};
use crate::{Connection, Error, tls};

/// The command that asks for encryption. It counts only as the first bytes of a connection, and by itself.
pub const REQUEST: &[u8] = b"*2\r\n$6\r\nTANDEM\r\n$7\r\nENCRYPT\r\n";
/// The last bytes that the server sends in clear.
pub const CONSENT: &[u8] = b"+OK\r\n";

/// TLS needs a signing key on each side. This one is public, and takes no part in the keys that encrypt.
const SEED: Seed = [0; 32];

static CLIENT: LazyLock<Arc<ClientConfig>> =
    LazyLock::new(|| raw_keys::client(&SEED, &SEED).expect("every seed gives a key"));
static SERVER: LazyLock<Arc<ServerConfig>> =
    LazyLock::new(|| raw_keys::server(&SEED, &SEED).expect("every seed gives a key"));

/// Returns the settings of the side that accepts.
pub fn server_config() -> Arc<ServerConfig> {
    Arc::clone(&SERVER)
}

/// Begins a session as the side that has dialled. The caller sets the deadline.
pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
) -> io::Result<client::TlsStream<S>> {
    tls::handshake(Arc::clone(&CLIENT), "tandem", stream).await
}

/// Begins a session as the side that has accepted. The caller sets the deadline.
pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
) -> io::Result<server::TlsStream<S>> {
    TlsAcceptor::from(server_config()).accept(stream).await
}

/// Encrypts a new connection to a port for commands. It stays as it is if the server does not know the request, as
/// Redis does not. The caller sets the deadline.
pub async fn encrypt(mut connection: Connection) -> Result<Connection, Error> {
    match connection.call(&["TANDEM", "ENCRYPT"], Duration::MAX).await {
        Ok(_) => Ok(Connection::new(connect(connection.into_stream()?).await?)),
        // After these two refusals, the server closes the connection.
        Err(Error::Refused(refusal))
            if refusal.code != Code::Denied
                && refusal.wording() != Some(Wording::TooManyClients) =>
        {
            Ok(connection)
        }
        Err(error) => Err(error),
    }
}
