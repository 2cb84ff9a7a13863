//! The lists of configuration keys that the definition of the resource is made from are the server's own.

use std::collections::BTreeSet;

use tandem_api::instances::{LIVE_KEYS, OPERATOR_KEYS, START_KEYS};
use tandem_config::{Config, applies_live, is_key};

use super::separate;
use crate::error::chain;

/// Keys of the server that the operator does not keep for itself, by whether they apply live.
fn keys_of_server(is_live: bool) -> BTreeSet<&'static str> {
    Config::default()
        .matching(b"*")
        .into_iter()
        .map(|(name, _)| name)
        .filter(|name| is_key(name) && !OPERATOR_KEYS.contains(name))
        .filter(|name| applies_live(name) == is_live)
        .collect()
}

/// A new key of the server has to be given to one of the three lists: may users of the operator set it?
/// Not when it names a file, a port or an address, or carries a secret.
#[test]
fn the_operator_knows_every_key_of_the_server() {
    let live = LIVE_KEYS
        .iter()
        .flat_map(|key| [Some(key.name), key.alias])
        .flatten()
        .collect();
    assert_eq!(keys_of_server(true), live);
    assert_eq!(keys_of_server(false), START_KEYS.into());
    // `--config` names the file that the others stand in, and is no key itself.
    let mut own = OPERATOR_KEYS.into_iter().filter(|key| *key != "config");
    assert_eq!(own.find(|key| !is_key(key)), None);
}

#[test]
fn a_key_that_is_taken_away_goes_back_to_the_servers_own_default() {
    for key in LIVE_KEYS {
        let default = Config::default();
        let mut set = Config::default();
        let taken = set.set(&[(key.name, key.default)]);
        assert!(taken.is_ok(), "{}: {taken:?}", key.name);
        assert_eq!(set.get(key.name), default.get(key.name), "{}", key.name);
    }
}

#[test]
fn what_a_server_would_not_start_with_is_named_with_the_remedy() {
    let config = [
        ("databases", "4"),
        ("maxmemry", "1gb"),
        ("replica-priority", "5"),
        ("requirepass-file", "/etc/pass"),
        ("slave-priority", "6"),
        ("timeout", "soon"),
    ];
    let config = config.map(|(key, value)| (key.to_string(), value.to_string()));
    let (taken, refused) = separate(&config.into());
    let taken: Vec<&str> = taken.keys().map(String::as_str).collect();
    assert_eq!(taken, ["databases", "replica-priority"]);
    let said: Vec<String> = refused.iter().map(|error| chain(error)).collect();
    let wanted = [
        "did you mean `maxmemory`?",
        "`requirepass-file`, which is set by the operator; remove it",
        "`slave-priority` was set to another value",
        "`timeout` cannot be `soon`",
    ];
    assert_eq!(said.len(), wanted.len(), "{said:?}");
    for (said, wanted) in said.iter().zip(wanted) {
        assert!(said.contains(wanted), "{said}");
    }
}
