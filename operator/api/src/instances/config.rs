//! The server's configuration keys: those reserved for the operator, those that apply live, and those that need a
//! restart.

use kube::core::{Message, Rule};

/// Reserved keys, with their aliases: the operator sets them, they name a file, or they would lock the operator out.
/// Together with [`LIVE_KEYS`] and [`START_KEYS`], these are all keys of the server; a test of the operator checks
/// that.
pub const OPERATOR_KEYS: [&str; 64] = [
    "port",
    "bind",
    "dir",
    "db-path",
    "server-id",
    "cluster-id",
    "requirepass",
    "requirepass-previous",
    "requirepass-file",
    "aclfile",
    "masterauth",
    "link-secret",
    "link-secret-previous",
    "link-secret-file",
    "masterauth-file",
    "slaveof",
    "replicaof",
    "boot-role",
    "sync-voters",
    "election-timeout",
    "config",
    "double-master-ip",
    "double-master-port",
    "double-master-server-id",
    "min-replicas-to-write",
    "min-slaves-to-write",
    "replica-announce-ip",
    "slave-announce-ip",
    "replica-announce-port",
    "slave-announce-port",
    "metrics-port",
    "protected-mode",
    "accept-damaged-data",
    "metrics-bind",
    "logfile",
    "hub",
    "peer-log-limit",
    "peer-log-max-age",
    "on-lost-place",
    "duplication-port",
    "duplication-enabled",
    "sentinel-port",
    "sentinel-master-name",
    "external-port-offset",
    "external-address",
    "tls-port",
    "tls-cert-file",
    "tls-key-file",
    "tls-ca-cert-file",
    "tls-auth-clients",
    "tls-replication",
    "tls-allow-plaintext",
    "primaryauth",
    "masteruser",
    "primaryuser",
    "unixsocket",
    "unixsocketperm",
    "daemonize",
    "supervised",
    "pidfile",
    "include",
    "user",
    "userpass",
    "userblacklist",
];

/// Keys that users may set and that take effect when a server starts.
pub const START_KEYS: [&str; 15] = [
    "rw-port",
    "tcp-backlog",
    "tcp-keepalive",
    "io-threads",
    "server-threads",
    "proto-max-bulk-len",
    "client-query-buffer-limit",
    "databases",
    "cluster-enabled",
    "binlog-file-size",
    "max-rsync-parallel-num",
    "member-absence-bound",
    "disable-thp",
    "loglevel",
    "enable-debug-command",
];

/// A key that can be changed without a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LiveKey {
    /// Canonical name.
    pub name: &'static str,
    /// Alternative name.
    pub alias: Option<&'static str>,
    /// The server's default, which is restored when the key is removed from the specification.
    pub default: &'static str,
}

const fn live(name: &'static str, default: &'static str) -> LiveKey {
    LiveKey {
        name,
        alias: None,
        default,
    }
}

const fn live_with_alias(
    name: &'static str,
    alias: &'static str,
    default: &'static str,
) -> LiveKey {
    LiveKey {
        name,
        alias: Some(alias),
        default,
    }
}

/// Keys that apply live, besides those of the operator.
pub const LIVE_KEYS: [LiveKey; 58] = [
    live("acl-pubsub-default", "resetchannels"),
    live("acllog-max-len", "128"),
    live("appendfsync", "auto"),
    live("binlog-size-max", "0"),
    live("binlog-space-percent", "50"),
    live_with_alias("busy-reply-threshold", "lua-time-limit", "5000"),
    live(
        "client-output-buffer-limit",
        "normal 1073741824 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60",
    ),
    live("cluster-emulation", ""),
    live("commandlog-request-larger-than", "1048576"),
    live("commandlog-large-request-max-len", "128"),
    live("commandlog-reply-larger-than", "1048576"),
    live("commandlog-large-reply-max-len", "128"),
    live("expire-logs-days", "7"),
    live("expire-logs-nums", "10"),
    live("extended-replies", "no"),
    live("hz", "10"),
    live("latency-monitor-threshold", "0"),
    live("max-clock-skew", "10"),
    live("max-site-lag", "0"),
    live("on-absent-site", "continue"),
    live("return-timeout", "30"),
    live("maxclients", "10000"),
    live("maxmemory", "0"),
    live("maxmemory-policy", "noeviction"),
    live("maxmemory-samples", "5"),
    live("maxmemory-clients", "auto"),
    live("direct-reads", "auto"),
    live("scrub-rate", "8mb"),
    live("audit-rate", "4mb"),
    live("conflict-journal-entries", "10000"),
    live("conflict-journal-values", "yes"),
    live("maxdata", "0"),
    live("lfu-log-factor", "10"),
    live("lfu-decay-time", "1"),
    live_with_alias("min-replicas-max-lag", "min-slaves-max-lag", "10"),
    live("quorum-timeout", "0"),
    live("notify-keyspace-events", ""),
    live("read-throttling", ""),
    live("repl-backlog-size", "67108864"),
    live_with_alias("repl-ping-replica-period", "repl-ping-slave-period", "10"),
    live("repl-timeout", "60"),
    live_with_alias("replica-priority", "slave-priority", "100"),
    live_with_alias("replica-read-only", "slave-read-only", "yes"),
    live_with_alias("replica-serve-stale-data", "slave-serve-stale-data", "yes"),
    live("rw-port-writer-only", "no"),
    live_with_alias(
        "slowlog-log-slower-than",
        "commandlog-execution-slower-than",
        "10000",
    ),
    live_with_alias(
        "slowlog-max-len",
        "commandlog-slow-execution-max-len",
        "128",
    ),
    live("stream-idmp-duration", "100"),
    live("stream-idmp-maxsize", "100"),
    live("stream-node-max-bytes", "4096"),
    live("stream-node-max-entries", "100"),
    live("sync-window-bytes", "67108864"),
    live("sync-window-size", "9000"),
    live("throttle-bytes-per-second", "0"),
    live("timeout", "0"),
    live("tracking-table-max-keys", "1000000"),
    live("write-throttling", ""),
    live("write-throttling-by-size", ""),
];

/// Returns the server's own keys that users may set, with their aliases.
pub fn user_keys() -> impl Iterator<Item = &'static str> {
    let live = LIVE_KEYS.iter().flat_map(|key| [Some(key.name), key.alias]);
    live.flatten().chain(START_KEYS)
}

/// Refuses the reserved keys in `spec.config`. The operator checks the others, with the server's parser.
pub(crate) fn no_reserved_keys() -> Rule {
    let keys = format!("['{}']", OPERATOR_KEYS.join("','"));
    // The API server would refuse `+` in place of `format`, because it cannot estimate the cost.
    let message = format!(
        "'`%s` is set by the operator; remove it from spec.config'.format([{keys}.filter(k, k in self)[0]])"
    );
    Rule::new(format!("self.all(k, !(k in {keys}))")).message(Message::Expression(message))
}

/// Returns the live key with this name or alias.
pub fn live_key(name: &str) -> Option<&'static LiveKey> {
    LIVE_KEYS
        .iter()
        .find(|key| key.name == name || key.alias == Some(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_is_in_two_lists() {
        let mut keys: Vec<&str> = user_keys().chain(OPERATOR_KEYS).collect();
        let count = keys.len();
        keys.sort_unstable();
        keys.dedup();
        assert_eq!(keys.len(), count);
        assert_eq!(live_key("slave-priority"), live_key("replica-priority"));
        assert_eq!(live_key("databases"), None);
    }
}
