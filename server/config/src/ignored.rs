//! Keys of Redis, its forks and Pika that have no effect here.
//!
//! Most are harmless, so that an existing file can be used. Keys that would be dangerous to ignore
//! (access control, encryption, topology) are rejected. A value that describes the actual behaviour
//! is accepted silently.

/// Reaction to a key without effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Treatment {
    /// Listed with the others in one log line.
    Harmless,
    /// Harmless, and also accepted by `CONFIG SET`: it only tunes the encoding of values, which
    /// clients cannot notice, and tools set it and read it back.
    Advice,
    /// Logged with its reason, because the server behaves differently from what was asked for.
    Warned,
    /// Prevents the server from starting.
    Refused,
}

/// A key without effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Foreign {
    /// The name, or a prefix of names that ends with `*`.
    pub(crate) name: &'static str,
    /// Value that describes the actual behaviour, if there is one. `CONFIG GET` shows it, because
    /// tools ask for some of these keys.
    pub(crate) shown: Option<&'static str>,
    /// Explanation, with an alternative.
    pub(crate) reason: &'static str,
    pub(crate) treatment: Treatment,
}

impl Foreign {
    /// Returns the name under which a value from `CONFIG SET` is kept. Redis has two names for some keys.
    pub(crate) fn current_name(&self) -> String {
        self.name.replace("ziplist", "listpack")
    }

    /// Whether the value describes the actual behaviour.
    pub(crate) fn holds(&self, value: &str) -> bool {
        self.shown
            .is_some_and(|own| own.eq_ignore_ascii_case(value))
    }
}

/// Keys with the value that describes the actual behaviour.
type Shown = &'static [(&'static str, &'static str)];

/// Keys with a common treatment and explanation: those with a value, and others separated by spaces.
struct Group(Treatment, &'static str, Shown, &'static str);

/// Finds a key by its lower-case name.
pub(crate) fn find(name: &str) -> Option<Foreign> {
    all().find(|foreign| match foreign.name.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => foreign.name == name,
    })
}

/// Explains why a setting has no effect. Returns `None` if it has one, or describes the actual behaviour.
pub fn why_ignored(key: &str, value: &str) -> Option<&'static str> {
    let foreign = find(key)?;
    (!foreign.holds(value)).then_some(foreign.reason)
}

/// Returns all keys without effect.
pub(crate) fn all() -> impl Iterator<Item = Foreign> {
    GROUPS
        .iter()
        .flat_map(|&Group(treatment, reason, shown, hidden)| {
            let shown = shown.iter().map(|&(name, value)| (name, Some(value)));
            let hidden = hidden.split_whitespace().map(|name| (name, None));
            shown.chain(hidden).map(move |(name, shown)| Foreign {
                name,
                shown,
                reason,
                treatment,
            })
        })
}

const fn ignored(reason: &'static str, shown: Shown, hidden: &'static str) -> Group {
    Group(Treatment::Harmless, reason, shown, hidden)
}

const fn advice(reason: &'static str, shown: Shown, hidden: &'static str) -> Group {
    Group(Treatment::Advice, reason, shown, hidden)
}

const fn warned(reason: &'static str, shown: Shown, hidden: &'static str) -> Group {
    Group(Treatment::Warned, reason, shown, hidden)
}

const fn refused(reason: &'static str, shown: Shown, hidden: &'static str) -> Group {
    Group(Treatment::Refused, reason, shown, hidden)
}

static GROUPS: &[Group] = &[
    ignored(
        "dumps are always validated",
        &[("sanitize-dump-payload", "yes")],
        "",
    ),
    ignored(
        "every write is logged, and there are no snapshots",
        &[("save", ""), ("stop-writes-on-bgsave-error", "yes")],
        "rdbcompression rdbchecksum dbfilename rdb-del-sync-files \
         rdb-save-incremental-fsync dump-path dump-prefix \
         dump-expire \
         rdb-version-check rdb-key-save-delay key-load-delay use-fork allow-rdb-resize-op \
         multithread-load-enabled allow-write-during-load loading-process-events-interval-bytes \
         loading-process-events-interval-keys max-snapshot-slip scratch-file-path",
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
         aof-timestamp-enabled aof-rewrite-incremental-fsync aof-disable-auto-gc \
         aof-load-corrupt-tail-max-size aof-load-broken aof-load-broken-max-size",
    ),
    ignored(
        "the process has no such option",
        &[],
        "set-proc-title proc-title-template always-show-logo shutdown-timeout \
         shutdown-on-sigint shutdown-on-sigterm crash-log-enabled crash-memcheck-enabled \
         use-exit-on-panic watchdog-period soft-shutdown enable-motd ignore-warnings \
         hash-seed key-memory-histograms extended-redis-compatibility version-override \
         lua-replicate-commands lua-enable-deprecated-api lua-enable-insecure-api \
         availability-zone debug-context",
    ),
    warned(
        "strings are compared by their bytes",
        &[("locale-collate", "")],
        "",
    ),
    warned(
        "use `bind` and `replica-announce-ip` to choose addresses",
        &[],
        "network-interface bind-source-addr",
    ),
    warned(
        "sockets are not marked; match them by the user or the ports",
        &[("socket-mark-id", "0")],
        "",
    ),
    ignored(
        "connections use plain TCP",
        &[],
        "mptcp repl-mptcp rdma-bind rdma-completion-vector rdma-rx-size",
    ),
    refused(
        "clients connect over TCP or `unixsocket`; remove the key",
        &[("rdma-port", "0"), ("gopher-enabled", "no")],
        "",
    ),
    refused(
        "put the socket into a directory of that group with the setgid bit, and remove the key",
        &[],
        "unixsocketgroup",
    ),
    ignored(
        "the primary evicts keys in the background",
        &[],
        "maxmemory-eviction-tenacity replica-ignore-maxmemory slave-ignore-maxmemory \
         delete-on-evict force-eviction-percent",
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
         oom-score-adj-values \
         active-defrag-cycle-us enable-async-rehash",
    ),
    advice(
        "there is only one encoding per type",
        &[
            ("hash-max-listpack-entries", "512"),
            ("hash-max-listpack-value", "64"),
            ("hash-max-ziplist-entries", "512"),
            ("hash-max-ziplist-value", "64"),
            ("list-max-listpack-size", "-2"),
            ("list-max-ziplist-size", "-2"),
            ("list-compress-depth", "0"),
            ("set-max-intset-entries", "512"),
            ("set-max-listpack-entries", "128"),
            ("set-max-listpack-value", "64"),
            ("zset-max-listpack-entries", "128"),
            ("zset-max-listpack-value", "64"),
            ("zset-max-ziplist-entries", "128"),
            ("zset-max-ziplist-value", "64"),
            ("hll-sparse-max-bytes", "3000"),
        ],
        "list-max-ziplist-entries list-max-ziplist-value array-slice-size array-sparse-kmax \
         array-sparse-kmin semi-ordered-set-bucket-size",
    ),
    ignored(
        "threads are assigned automatically; `io-threads` sets their number",
        &[],
        "io-threads-do-reads thread-num thread-pool-size sync-thread-num \
         sync-binlog-thread-num slow-cmd-pool slow-cmd-thread-pool-size slow-cmd-list \
         admin-thread-pool-size admin-cmd-list dynamic-hz active-expire-effort \
         server_cpulist bio_cpulist aof_rewrite_cpulist bgsave_cpulist sync-buffer-size \
         server-cpulist bio-cpulist aof-rewrite-cpulist bgsave-cpulist lookahead \
         prefetch-batch-max-size prefetch-enabled events-per-io-thread io-threads-always-active \
         min-io-threads-avoid-copy-reply min-string-size-avoid-copy-reply \
         min-string-size-avoid-copy-reply-threaded max-new-connections-per-cycle \
         max-new-tls-connections-per-cycle server-thread-affinity min-clients-per-thread \
         active-client-balancing enable-async-commands time-thread-priority \
         replica-weighting-factor overload-protect-percent overload-protect-tenacity",
    ),
    ignored(
        "resyncs use the log, and snapshots for Redis are always streamed",
        &[],
        "repl-diskless-sync repl-diskless-sync-delay repl-diskless-sync-max-replicas \
         repl-diskless-load repl-backlog-ttl repl-disable-tcp-nodelay \
         propagation-error-behavior replica-ignore-disk-write-errors \
         db-sync-path rsync-timeout-ms run-id \
         master-run-id replication-id internal-used-unfinished-full-sync \
         dual-channel-replication-enabled replica-full-sync-buffer-limit identify-binlog-type \
         repl-backlog-disk-reserve force-backlog-disk-reserve enable-keydb-fastsync \
         multi-master-no-forward replica-quorum",
    ),
    refused(
        "for writes that wait for replicas, list the instances in `sync-voters`, and remove the key",
        &[("replication-num", "0"), ("consensus-level", "0")],
        "",
    ),
    warned(
        "all replicas are listed; `replica-priority 0` keeps one from being promoted",
        &[("replica-announced", "yes")],
        "",
    ),
    warned(
        "use `throttle-bytes-per-second`",
        &[("db-sync-speed", "-1")],
        "",
    ),
    warned(
        "use `TANDEM IMPORT` to replicate from Redis",
        &[("import-mode", "no")],
        "",
    ),
    warned("use `tandem backup`", &[], "db-s3-object"),
    ignored("use `client-query-buffer-limit`", &[], "max-conn-rbuf-size"),
    ignored(
        "use `client-output-buffer-limit`",
        &[],
        "max-client-response-size",
    ),
    warned(
        "the log goes to standard error or `logfile`",
        &[("syslog-enabled", "no"), ("log-format", "legacy")],
        "",
    ),
    ignored(
        "use `logfile` and `loglevel`",
        &[],
        "log-path log-level syslog-ident syslog-facility slowlog-write-errorlog \
         log-retention-time log-net-activities log-timestamp-format",
    ),
    ignored(
        "the log never shows keys or values",
        &[("hide-user-data-from-log", "yes")],
        "",
    ),
    ignored(
        "an entry of the slow log has at most 32 arguments of 128 bytes",
        &[],
        "slowlog-entry-max-argc slowlog-entry-max-string-len",
    ),
    ignored(
        "the commands that it configures are not supported",
        &[("enable-module-command", "no")],
        "vset-force-single-threaded-execution search-* search.* ts-* bf-* bf.* cf-* json.*",
    ),
    ignored(
        "latencies are always counted; use `INFO latencystats` or the metrics",
        &[
            ("latency-tracking", "yes"),
            ("latency-tracking-info-percentiles", "50 99 99.9"),
        ],
        "",
    ),
    warned(
        "there are no slots; one server holds all keys",
        &[("slotmigrate", "no"), ("instance-mode", "classic")],
        "",
    ),
    ignored(
        "cluster mode is not supported",
        &[],
        "cluster-config-file cluster-node-timeout cluster-port \
         cluster-replica-validity-factor cluster-slave-validity-factor \
         cluster-migration-barrier cluster-allow-replica-migration \
         cluster-require-full-coverage cluster-replica-no-failover \
         cluster-slave-no-failover cluster-allow-reads-when-down \
         cluster-allow-pubsubshard-when-down cluster-link-sendbuf-limit \
         cluster-announce-ip cluster-announce-port cluster-announce-tls-port \
         cluster-announce-bus-port cluster-announce-hostname \
         cluster-preferred-endpoint-type default-slot-num slotmigrate-thread-num \
         thread-migrate-keys-num \
         cluster-announce-human-nodename cluster-announce-client-* cluster-blacklist-ttl \
         cluster-compatibility-sample-ratio cluster-config-save-behavior cluster-databases \
         cluster-manual-failover-timeout cluster-ping-interval cluster-slot-* \
         cluster-message-gossip-perc slot-migration-max-failover-repl-bytes",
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
         blob-cache blob-num-shard-bits enable-db-statistics db-statistics-level \
         max-write-buffer-number max-compaction-bytes rate-limiter-bandwidth wash-data \
         blob-garbage-collection-force-threshold rocksdb-* compaction-strategy \
         compact-every-num-of-files force-compact-file-age-seconds force-compact-min-delete-ratio \
         dont-compact-sst-created-in-seconds best-delete-min-ratio progressive-compact-* \
         storage-provider storage-provider-options storage-cache-mode storage-flush-period \
         flash-disable-key-cache",
    ),
    ignored(
        "writes resume automatically when a full disk has space again",
        &[],
        "min-check-resume-ratio least-free-disk-resume-size manually-resume-interval maxstorage",
    ),
    ignored(
        "the cache is managed automatically; `maxmemory` limits it",
        &[],
        "cache-num cache-mode cache-type cache-maxmemory cache-maxmemory-policy \
         cache-maxmemory-samples cache-lfu-decay-time cache-value-item-max-size \
         max-key-size-in-cache zset-cache-start-direction zset-cache-field-num-per-key \
         zset_cache_field_num_per_key zset-cache-start-pos cache-model rtc-cache-read",
    ),
    ignored(
        "16 connections are always reserved for administration",
        &[],
        "root-connection-num",
    ),
    ignored(
        "no password is sent in clear text",
        &[("link-allow-cleartext", "no")],
        "",
    ),
    ignored(
        "the data directory cannot be changed while the server runs",
        &[],
        "enable-protected-configs",
    ),
    refused("use `aclfile`", &[], "acl-file"),
    refused(
        "store the key without a passphrase (`openssl pkey -in OLD -out NEW`), and remove the key",
        &[],
        "tls-key-file-pass tls-client-key-file-pass",
    ),
    refused(
        "links use the certificate of `tls-cert-file`; allow it for clients, too, and remove the key",
        &[],
        "tls-client-cert-file tls-client-key-file",
    ),
    refused(
        "join the certificates into one file for `tls-ca-cert-file`, and remove the key",
        &[],
        "tls-ca-cert-dir",
    ),
    refused(
        "TLS 1.2 and 1.3 are always offered, with ciphers that are safe; remove the key",
        &[("tls-protocols", "TLSv1.2 TLSv1.3")],
        "tls-ciphers tls-ciphersuites",
    ),
    refused(
        "a certificate does not identify a user; let clients log in with `AUTH`, and remove the key",
        &[("tls-auth-clients-user", "off")],
        "tls-allowlist",
    ),
    ignored(
        "sessions are negotiated by the TLS library, and certificates are reloaded when they change",
        &[
            ("tls-session-caching", "yes"),
            ("tls-prefer-server-ciphers", "no"),
        ],
        "tls-session-cache-size tls-session-cache-timeout tls-dh-params-file tls-rotation \
         tls-auto-reload-interval",
    ),
    refused(
        "there is no cluster bus; use `tls-replication`, and remove the key",
        &[("tls-cluster", "no")],
        "",
    ),
    refused(
        "replace it and `replicaof` with `server-id` and the `double-master-*` keys, or use \
         `tandem hub` for more than two masters",
        &[("active-replica", "no"), ("multi-master", "no")],
        "",
    ),
    refused(
        "JSON and Bloom filters are built in, and no other module can be loaded; remove the key",
        &[],
        "loadmodule",
    ),
];
