//! Keys of Redis and Pika that have no effect here.
//!
//! Most are accepted with a warning, so that an existing file can be used. Keys that would be
//! dangerous to ignore (access control, encryption, other files) are rejected. A value that
//! describes the actual behaviour is accepted without a warning.

/// A key without effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Foreign {
    pub(super) name: &'static str,
    /// Value that describes the actual behaviour, if there is one. `CONFIG GET` shows it, because
    /// tools ask for some of these keys.
    pub(super) shown: Option<&'static str>,
    /// Explanation, with an alternative.
    pub(super) reason: &'static str,
    /// Whether the key is rejected because ignoring it would be dangerous.
    pub(super) is_refused: bool,
    /// Whether the key only tunes the encoding of values, which clients cannot notice. `CONFIG SET`
    /// accepts such keys, because tools set them.
    pub(super) is_advice: bool,
}

/// Keys with a common explanation.
struct Group {
    is_refused: bool,
    is_advice: bool,
    reason: &'static str,
    /// Keys with the value that describes the actual behaviour.
    shown: &'static [(&'static str, &'static str)],
    /// Other keys, separated by spaces.
    hidden: &'static str,
}

/// Finds a key by its lower-case name.
pub(super) fn find(name: &str) -> Option<Foreign> {
    all().find(|foreign| foreign.name == name)
}

/// Returns all keys without effect.
pub(super) fn all() -> impl Iterator<Item = Foreign> {
    GROUPS.iter().flat_map(|group| {
        let foreign = |name, shown| Foreign {
            name,
            shown,
            reason: group.reason,
            is_refused: group.is_refused,
            is_advice: group.is_advice,
        };
        let shown = group
            .shown
            .iter()
            .map(move |&(name, value)| foreign(name, Some(value)));
        shown.chain(
            group
                .hidden
                .split_whitespace()
                .map(move |name| foreign(name, None)),
        )
    })
}

const fn ignored(
    reason: &'static str,
    shown: &'static [(&'static str, &'static str)],
    hidden: &'static str,
) -> Group {
    Group {
        is_refused: false,
        is_advice: false,
        reason,
        shown,
        hidden,
    }
}

const fn refused(
    reason: &'static str,
    shown: &'static [(&'static str, &'static str)],
    hidden: &'static str,
) -> Group {
    Group {
        is_refused: true,
        is_advice: false,
        reason,
        shown,
        hidden,
    }
}

const fn advice(reason: &'static str, hidden: &'static str) -> Group {
    Group {
        is_refused: false,
        is_advice: true,
        reason,
        shown: &[],
        hidden,
    }
}

static GROUPS: &[Group] = &[
    ignored(
        "every write is logged, and there are no snapshots",
        &[("save", ""), ("stop-writes-on-bgsave-error", "yes")],
        "rdbcompression rdbchecksum dbfilename rdb-del-sync-files \
         rdb-save-incremental-fsync sanitize-dump-payload dump-path dump-prefix \
         dump-expire",
    ),
    ignored(
        "the log is always written; use `appendfsync` to control when it is synced to disk",
        &[
            ("appendonly", "yes"),
            ("write-binlog", "yes"),
            ("no-appendfsync-on-rewrite", "no"),
        ],
        "appendfilename appenddirname auto-aof-rewrite-percentage \
         auto-aof-rewrite-min-size aof-load-truncated aof-use-rdb-preamble \
         aof-timestamp-enabled aof-rewrite-incremental-fsync aof-disable-auto-gc",
    ),
    ignored(
        "the server always runs in the foreground; use a service manager",
        &[("daemonize", "no"), ("supervised", "no"), ("pidfile", "")],
        "set-proc-title proc-title-template always-show-logo shutdown-timeout \
         shutdown-on-sigint shutdown-on-sigterm crash-log-enabled \
         crash-memcheck-enabled",
    ),
    ignored(
        "clients connect over TCP; use `port` and `bind`",
        &[("unixsocket", "")],
        "unixsocketperm network-interface bind-source-addr socket-mark-id",
    ),
    ignored(
        "keys are never evicted; `maxmemory` limits caches and buffers",
        &[
            ("maxmemory-policy", "noeviction"),
            ("maxmemory-clients", "0"),
            ("maxmemory-samples", "0"),
        ],
        "maxmemory-eviction-tenacity replica-ignore-maxmemory \
         slave-ignore-maxmemory lfu-log-factor lfu-decay-time",
    ),
    ignored(
        "memory is always freed in the background",
        &[
            ("activedefrag", "no"),
            ("lazyfree-lazy-eviction", "yes"),
            ("lazyfree-lazy-expire", "yes"),
            ("lazyfree-lazy-server-del", "yes"),
            ("lazyfree-lazy-user-del", "yes"),
            ("lazyfree-lazy-user-flush", "yes"),
            ("replica-lazy-flush", "yes"),
            ("slave-lazy-flush", "yes"),
            ("oom-score-adj", "no"),
        ],
        "active-defrag-ignore-bytes active-defrag-threshold-lower \
         active-defrag-threshold-upper active-defrag-cycle-min active-defrag-cycle-max \
         active-defrag-max-scan-fields activerehashing jemalloc-bg-thread \
         oom-score-adj-values",
    ),
    advice(
        "there is only one encoding per type",
        "hash-max-listpack-entries hash-max-listpack-value hash-max-ziplist-entries \
         hash-max-ziplist-value list-max-listpack-size list-max-ziplist-size \
         list-compress-depth set-max-intset-entries set-max-listpack-entries \
         set-max-listpack-value zset-max-listpack-entries zset-max-listpack-value \
         zset-max-ziplist-entries zset-max-ziplist-value hll-sparse-max-bytes \
         stream-node-max-bytes stream-node-max-entries",
    ),
    ignored(
        "threads are assigned automatically; `io-threads` sets their number",
        &[],
        "io-threads-do-reads thread-num thread-pool-size sync-thread-num \
         sync-binlog-thread-num slow-cmd-pool slow-cmd-thread-pool-size slow-cmd-list \
         admin-thread-pool-size admin-cmd-list dynamic-hz active-expire-effort \
         server_cpulist bio_cpulist aof_rewrite_cpulist bgsave_cpulist sync-buffer-size",
    ),
    ignored(
        "resyncs use the log; there is no replication backlog",
        &[],
        "repl-diskless-sync repl-diskless-sync-delay repl-diskless-sync-max-replicas \
         repl-diskless-load repl-backlog-size repl-backlog-ttl repl-disable-tcp-nodelay \
         propagation-error-behavior replica-ignore-disk-write-errors replica-announced \
         db-sync-path rsync-timeout-ms replication-num consensus-level run-id \
         master-run-id replication-id internal-used-unfinished-full-sync",
    ),
    ignored(
        "use `throttle-bytes-per-second`",
        &[],
        "db-sync-speed rate-limiter-bandwidth",
    ),
    ignored(
        "links have no user names; use `masterauth`",
        &[("masteruser", "")],
        "",
    ),
    ignored("use `client-query-buffer-limit`", &[], "max-conn-rbuf-size"),
    ignored(
        "replication is limited by bytes, not by records; use `sync-window-bytes`",
        &[],
        "sync-window-size",
    ),
    ignored(
        "use `client-output-buffer-limit`",
        &[],
        "max-client-response-size",
    ),
    ignored(
        "use `logfile` and `loglevel`",
        &[("syslog-enabled", "no")],
        "log-path syslog-ident syslog-facility slowlog-write-errorlog \
         log-retention-time log-net-activities",
    ),
    ignored(
        "modules are not supported",
        &[("enable-module-command", "no")],
        "",
    ),
    ignored(
        "latencies are always counted; use `INFO latencystats` or the metrics",
        &[
            ("latency-tracking", "yes"),
            ("latency-tracking-info-percentiles", "50 99 99.9"),
        ],
        "",
    ),
    ignored(
        "cluster mode is not supported",
        &[("slotmigrate", "no"), ("instance-mode", "classic")],
        "cluster-config-file cluster-node-timeout cluster-port \
         cluster-replica-validity-factor cluster-slave-validity-factor \
         cluster-migration-barrier cluster-allow-replica-migration \
         cluster-require-full-coverage cluster-replica-no-failover \
         cluster-slave-no-failover cluster-allow-reads-when-down \
         cluster-allow-pubsubshard-when-down cluster-link-sendbuf-limit \
         cluster-announce-ip cluster-announce-port cluster-announce-tls-port \
         cluster-announce-bus-port cluster-announce-hostname \
         cluster-preferred-endpoint-type default-slot-num slotmigrate-thread-num \
         thread-migrate-keys-num",
    ),
    ignored(
        "the storage engine needs no tuning",
        &[],
        "db-instance-num compression compression_per_level compact-cron \
         compact-interval write-buffer-size arena-block-size max-write-buffer-size \
         max-write-buffer-num min-write-buffer-number-to-merge max-total-wal-size \
         level0-stop-writes-trigger level0-slowdown-writes-trigger \
         level0-file-num-compaction-trigger target-file-size-base \
         max-background-flushes max-background-compactions max-background-jobs \
         max-subcompactions max-cache-files max-cache-statistic-keys \
         small-compaction-threshold small-compaction-duration-threshold \
         max-bytes-for-level-base max-bytes-for-level-multiplier block-size block-cache \
         num-shard-bits share-block-cache cache-index-and-filter-blocks \
         pin_l0_filter_and_index_blocks_in_cache optimize-filters-for-hits \
         level-compaction-dynamic-level-bytes disable_auto_compactions \
         delayed-write-rate enable-partitioned-index-filters \
         rate-limiter-refill-period-us rate-limiter-fairness rate-limiter-auto-tuned \
         rate-limiter-mode enable-blob-files min-blob-size blob-file-size \
         blob-compression-type enable-blob-garbage-collection \
         blob-garbage-collection-age-cutoff blob_garbage_collection_force_threshold \
         blob-cache blob-num-shard-bits enable-db-statistics db-statistics-level",
    ),
    ignored(
        "writes resume automatically when a full disk has space again",
        &[],
        "min-check-resume-ratio least-free-disk-resume-size manually-resume-interval",
    ),
    ignored(
        "the cache is managed automatically; `maxmemory` limits it",
        &[],
        "cache-num cache-mode cache-type cache-maxmemory cache-maxmemory-policy \
         cache-maxmemory-samples cache-lfu-decay-time cache-value-item-max-size \
         max-key-size-in-cache zset-cache-start-direction zset-cache-field-num-per-key",
    ),
    ignored(
        "16 connections are always reserved for administration",
        &[],
        "root-connection-num",
    ),
    ignored(
        "restrict DEBUG and CONFIG with ACL rules, such as `-@admin`",
        &[],
        "enable-debug-command enable-protected-configs ignore-warnings",
    ),
    refused(
        "define users and their permissions in `aclfile` or with `ACL SETUSER`",
        &[("userpass", ""), ("userblacklist", "")],
        "user acl-file rename-command",
    ),
    refused(
        "links show the certificate of `tls-cert-file`, the key in `tls-key-file` has no password, and all \
         authorities are in `tls-ca-cert-file`; remove the key",
        &[],
        "tls-key-file-pass tls-client-cert-file tls-client-key-file tls-client-key-file-pass tls-ca-cert-dir",
    ),
    refused(
        "TLS 1.2 and 1.3 are spoken, with ciphers that are safe; remove the key",
        &[("tls-prefer-server-ciphers", "no")],
        "tls-dh-params-file tls-protocols tls-ciphers tls-ciphersuites",
    ),
    ignored(
        "sessions are resumed as the client and the TLS library agree",
        &[("tls-session-caching", "yes")],
        "tls-session-cache-size tls-session-cache-timeout",
    ),
    refused(
        "there is no cluster bus; links follow `tls-replication`",
        &[("tls-cluster", "no")],
        "",
    ),
    refused(
        "cluster mode does not exist; use two masters (`double-master-*`) instead",
        &[("cluster-enabled", "no")],
        "",
    ),
    refused(
        "the configuration is a single file; copy the lines of the other file",
        &[],
        "include",
    ),
    refused("there are no modules; remove the key", &[], "loadmodule"),
];
