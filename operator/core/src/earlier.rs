//! Support for instances of earlier releases.

use tandem_proto::admin::{AdminCommand, Peer};

/// Returns the command that replaces the peers. It is `TANDEM PEER` where possible, because earlier releases do not
/// know `PEERS`.
pub(crate) fn peers_command(peers: Vec<Peer>) -> AdminCommand {
    match peers.as_slice() {
        [peer] if peer.password.is_none() => AdminCommand::Peer {
            address: peer.target.clone(),
            server_id: peer.server_id,
        },
        _ => AdminCommand::Peers(peers),
    }
}
