//! Checks the lists of keys in the resource definitions against the server's configuration.

use std::collections::{BTreeMap, BTreeSet};

use tandem_api::instances::{LIVE_KEYS, OPERATOR_KEYS, START_KEYS};
use tandem_config::{Config, applies_live, is_key};

use super::{arguments, ignored, separate};
use crate::error::chain;

/// Returns the keys that users may set and that do, or do not, apply without a restart.
fn keys_of_server(is_live: bool) -> BTreeSet<&'static str> {
    Config::default()
        .matching(b"*")
        .into_iter()
        .map(|(name, _)| name)
        .filter(|name| is_key(name) && !OPERATOR_KEYS.contains(name))
        .filter(|name| applies_live(name) == is_live)
        .collect()
}

/// Every new key must be added to one of the three lists. It is reserved for the operator if it names a file, a port or
/// an address, or holds a secret.
#[test]
fn the_operator_knows_every_key_of_the_server() {
    let live = LIVE_KEYS
        .iter()
        .flat_map(|key| [Some(key.name), key.alias])
        .flatten()
        .collect();
    assert_eq!(keys_of_server(true), live);
    assert_eq!(keys_of_server(false), START_KEYS.into());
    // `--config` names the configuration file and is not a key.
    let mut own = OPERATOR_KEYS.into_iter().filter(|key| *key != "config");
    assert_eq!(own.find(|key| !is_key(key)), None);
}

#[test]
fn a_removed_key_returns_to_the_default_of_the_server() {
    for key in LIVE_KEYS {
        let default = Config::default();
        let mut set = Config::default();
        let accepted = set.set(&[(key.name, key.default)]);
        assert!(accepted.is_ok(), "{}: {accepted:?}", key.name);
        assert_eq!(set.get(key.name), default.get(key.name), "{}", key.name);
    }
}

#[test]
fn a_rejected_setting_is_reported_with_a_remedy() {
    let config = [
        ("databases", "4"),
        ("maxmemry", "1gb"),
        ("replica-priority", "5"),
        ("requirepass-file", "/etc/pass"),
        ("slave-priority", "6"),
        ("timeout", "soon"),
    ];
    let config = config.map(|(key, value)| (key.to_string(), value.to_string()));
    let (accepted, refused) = separate(&config.into());
    let accepted: Vec<&str> = accepted.keys().map(String::as_str).collect();
    assert_eq!(accepted, ["databases", "replica-priority"]);
    let message: Vec<String> = refused.iter().map(|error| chain(error)).collect();
    let expected = [
        "did you mean `maxmemory`?",
        "`requirepass-file`, which is set by the operator; remove it",
        "`slave-priority` was set to another value",
        "`timeout` cannot be `soon`",
    ];
    assert_eq!(message.len(), expected.len(), "{message:?}");
    for (message, expected) in message.iter().zip(expected) {
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn an_rw_port_for_the_writer_only_is_accepted_unless_the_port_is_removed() {
    let mut config = BTreeMap::from([("rw-port-writer-only".to_owned(), "yes".to_owned())]);
    assert_eq!(separate(&config).0, config);
    config.insert("rw-port".into(), "0".into());
    assert_eq!(separate(&config).0.keys().collect::<Vec<_>>(), ["rw-port"]);
}

#[test]
fn the_keys_of_a_redis_file_are_accepted_and_those_without_effect_are_reported() {
    let config = [
        ("appendonly", "yes"),
        ("rename-command", r#"FLUSHDB "" KEYS list-keys"#),
        ("save", "900 1"),
        ("server_cpulist", "--port 1"),
    ];
    let config = BTreeMap::from(config.map(|(key, value)| (key.to_string(), value.to_string())));
    assert_eq!(separate(&config).0, config);
    let server = Config::parse(None, &arguments(&config)).unwrap();
    assert!(server.command_names.lookup(b"FLUSHDB").is_none());
    assert!(server.command_names.lookup(b"list-keys").is_some());
    assert_eq!(server.get("port"), Config::default().get("port"));
    let reports = ignored(&config);
    let keys = reports.iter().filter_map(|it| it.message.split('`').nth(1));
    assert_eq!(keys.collect::<Vec<_>>(), ["save", "server_cpulist"]);
}

#[test]
fn each_refusal_names_its_key() {
    for (key, value) in [
        ("client-output-buffer-limit", "\"normal"),
        ("loadmodule", "search.so"),
        ("Maxmemory", "1gb"),
        ("maxmemry", "1gb"),
        ("rename-command", "FLUSHALL"),
        ("rename-command", "FLUSHALL get"),
        ("rename-command", "FLUSHALL --port"),
        ("rename-command", "FLUSHALL '' config ''"),
        ("user", "app on"),
    ] {
        let (_, refused) = separate(&[(key.to_string(), value.to_string())].into());
        assert_eq!(refused.len(), 1, "{key} {value}");
        let message = chain(&refused[0]);
        assert!(message.contains(&format!("`{key}`")), "{message}");
    }
}
