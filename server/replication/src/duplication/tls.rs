//! Mutual TLS between two clusters, with [raw keys](raw_keys) that each derives from the key that they share.
//!
//! The dialling side puts its name and the id of the key in the server name, so that the listener finds the matching
//! entry.

use rustls::{ClientConfig, Error, ServerConfig};
use std::sync::Arc;
use tandem_client::raw_keys;
use tandem_link::duplication::Key;

/// Returns the server name that the cluster `dialler` asks for with this key.
pub(super) fn server_name(key: &Key, dialler: &str) -> String {
    format!("{dialler}.k{}.tandem", key.id())
}

/// Returns the settings with which `own` dials `other`.
pub(super) fn client(key: &Key, own: &str, other: &str) -> Result<Arc<ClientConfig>, Error> {
    raw_keys::client(&key.seed_of(own), &key.seed_of(other))
}

/// Returns the settings with which `own` accepts `other`.
pub(super) fn server(key: &Key, own: &str, other: &str) -> Result<Arc<ServerConfig>, Error> {
    raw_keys::server(&key.seed_of(own), &key.seed_of(other))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    #[tokio::test]
    async fn each_side_needs_the_key_and_the_expected_name() {
        let [right, wrong] = ["a", "b"].map(|digit| Key::parse(&digit.repeat(64)).unwrap());
        let cases = [
            (&right, "east", "west", true),
            (&wrong, "east", "west", false),
            (&right, "north", "west", false),
            (&right, "east", "north", false),
        ];
        for (key, own, other, expected) in cases {
            let (near, far) = tokio::io::duplex(16 << 10);
            let name = server_name(key, own).try_into().unwrap();
            let dialling = TlsConnector::from(client(key, own, other).unwrap()).connect(name, near);
            let accepting = TlsAcceptor::from(server(&right, "west", "east").unwrap()).accept(far);
            let (_dialled, accepted) = tokio::join!(dialling, accepting);
            assert_eq!(accepted.is_ok(), expected, "{own} dials {other}");
        }
    }
}
