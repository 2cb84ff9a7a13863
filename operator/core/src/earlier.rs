//! Support for instances of earlier releases.

use std::collections::BTreeMap;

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

/// Returns the settings to send after `refusal`, if its cause is a default that earlier releases do not accept.
///
/// A key that is removed from `spec.config` is set to its default.
pub(crate) fn settings_after(
    refusal: &str,
    settings: &BTreeMap<String, String>,
) -> Option<BTreeMap<String, String>> {
    const KEY: &str = "quorum-timeout";
    if !refusal.contains(KEY) || settings.get(KEY)? != "0" {
        return None;
    }
    let mut settings = settings.clone();
    settings.insert(KEY.into(), "3000".into());
    Some(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_default_is_replaced_with_that_of_earlier_releases() {
        let of = |value: &str| BTreeMap::from([("quorum-timeout".to_owned(), value.to_owned())]);
        let refusal = "ERR CONFIG SET failed (possibly related to argument 'quorum-timeout')";
        assert_eq!(settings_after(refusal, &of("0")), Some(of("3000")));
        assert_eq!(settings_after(refusal, &of("1")), None);
        assert_eq!(settings_after("LOADING", &of("0")), None);
    }
}
