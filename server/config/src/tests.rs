//! Tests of accepted and rejected settings, and of reading back what `CONFIG GET` shows.

mod refused;

use crate::keys::{Change, Read};
use crate::*;
use std::collections::BTreeSet;
use std::error::Error as _;
use std::path::Path;
use std::path::PathBuf;
use std::time::Duration;
use tandem_proto::ServerId;
use tandem_proto::admin::Peer;

fn args(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

fn by_args(words: &[&str]) -> Result<Config, String> {
    Config::parse(None, &args(words)).map_err(|error| error.to_string())
}

fn by_file(text: &str) -> Result<Config, String> {
    Config::parse(Some((Path::new("t.conf"), text)), &[]).map_err(|error| error.to_string())
}

fn rewritten(config: &Config, text: &str) -> String {
    String::from_utf8(config.rewrite(text.as_bytes()).unwrap()).unwrap()
}

/// Removes the fields that do not belong to the settings.
fn settings(config: Config) -> Config {
    Config {
        file: None,
        warnings: Vec::new(),
        named: [].into(),
        ..config
    }
}

fn address(host: &str, port: u16) -> Address {
    Address {
        host: host.to_owned(),
        port,
    }
}

#[test]
fn no_settings_yield_the_defaults() {
    let config = by_args(&[]).unwrap();
    assert_eq!(config, Config::default());
    assert_eq!(
        (config.port, config.link_port(), config.databases),
        (6379, 8379, 16)
    );
    assert_eq!(config.get("bind"), Some("127.0.0.1 -::1".to_owned()));
    assert_eq!(config.double_master(), None);
}

#[test]
fn the_reference_lists_every_key_with_its_default_and_whether_it_is_live() {
    let page = include_str!("../../../docs/reference/configuration.md");
    let mut listed = BTreeSet::new();
    for line in page.lines() {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let ["", name, default, live, ..] = cells.as_slice() else {
            continue;
        };
        let Some(default) = default.strip_prefix('`').and_then(|d| d.strip_suffix('`')) else {
            continue;
        };
        let name = name.trim_matches('`');
        let key = keys::all().find(|key| key.name == name);
        let key = key.unwrap_or_else(|| panic!("there is no key `{name}`"));
        let words: Vec<&str> = match (default, key.read) {
            (r#""""#, _) => vec![""],
            (_, Read::One(_)) => vec![default],
            (_, Read::Words(_)) => default.split(' ').collect(),
        };
        let mut config = Config::default();
        key.apply(&mut config, &words).unwrap();
        assert_eq!(
            (key.show)(&config),
            (key.show)(&Config::default()),
            "{name}"
        );
        assert_eq!(*live == "yes", key.change == Change::AtRunTime, "{name}");
        listed.insert(name);
    }
    let known: BTreeSet<&str> = keys::all().map(|key| key.name).collect();
    assert_eq!(listed, known);
}

#[test]
fn the_pair_of_the_quickstart_is_read() {
    let line = "--port 7001 --dir d --server-id 1 --double-master-ip 127.0.0.1 \
                --double-master-port 7002 --double-master-server-id 2";
    let config = by_args(&line.split_whitespace().collect::<Vec<_>>()).unwrap();
    assert_eq!((config.port, config.server_id), (7001, ServerId(1)));
    assert_eq!(config.dir, PathBuf::from("d"));
    let peer = Peer {
        target: address("127.0.0.1", 7002),
        server_id: ServerId(2),
        password: None,
    };
    assert_eq!(config.double_master(), Some(peer));
    assert_eq!(config.warnings, [""; 0]);
}

#[test]
fn a_redis_file_is_read() {
    let text = "# a comment\n\n  PORT 7000\nbind 0.0.0.0 -::1\nrequirepass \"a b\\\"#\"\n\
                appendfsync always\nmaxmemory 512mb\ntimeout 30\nslaveof 10.0.0.1 6380\n\
                client-output-buffer-limit replica 1gb 0 0\n\
                client-output-buffer-limit normal 2mb 1mb 9 pubsub 3mb 0 0\n\
                slowlog-log-slower-than -1\nslave-serve-stale-data no\nlogfile /var/log/t\n\
                masterauth secret\n";
    let limit = |hard_bytes, soft_bytes, seconds| OutputBufferLimit {
        hard_bytes,
        soft_bytes,
        soft_duration: Duration::from_secs(seconds),
    };
    let expected = Config {
        port: 7000,
        bind: ["0.0.0.0", "-::1"]
            .map(|ip| BindAddress::parse(ip).unwrap())
            .to_vec(),
        requirepass: Secret::new("a b\"#"),
        appendfsync: Some(AppendFsync::Always),
        maxmemory: 512 << 20,
        timeout: Some(Duration::from_secs(30)),
        replicaof: Some(address("10.0.0.1", 6380)),
        client_output_buffer_limit: OutputBufferLimits {
            normal: limit(2 << 20, 1 << 20, 9),
            replica: limit(1 << 30, 0, 0),
            pubsub: limit(3 << 20, 0, 0),
        },
        slowlog_log_slower_than: -1,
        replica_serve_stale_data: false,
        logfile: Some(PathBuf::from("/var/log/t")),
        masterauth: Secret::new("secret"),
        file: Some(PathBuf::from("t.conf")),
        ..Config::default()
    };
    let found = by_file(text).unwrap();
    assert!(found.named.contains("timeout") && !found.named.contains("maxdata"));
    assert_eq!(
        Config {
            named: [].into(),
            ..found
        },
        expected
    );
}

#[test]
fn a_pika_file_is_read_and_ignored_keys_are_reported() {
    let text = "port : 9221\nthread-num : 1\ndb-path : ./db/\nrequirepass :\nmasterauth : p:w\n\
                slaveof : 10.0.0.1:9222\nslave-read-only : 1\ndouble-master-ip :\n\
                expire-logs-days : 3\nloglevel : info\nuserpass :\nbinlog-file-size: 104857600\n\
                databases:1\n#daemonize : yes\n";
    let config = by_file(text).unwrap();
    let expected = Config {
        port: 9221,
        dir: PathBuf::from("./db/"),
        masterauth: Secret::new("p:w"),
        replicaof: Some(address("10.0.0.1", 9222)),
        expire_logs_days: 3,
        databases: 1,
        ..Config::default()
    };
    assert_eq!(settings(config.clone()), expected);
    assert_eq!(
        config.warnings,
        ["these keys are not needed and have no effect: thread-num"]
    );
}

#[test]
fn arguments_override_the_file() {
    let file = Some((Path::new("t.conf"), "port 1000\nmaxclients 5\n"));
    let config = Config::parse(file, &args(&["--port", "2000"])).unwrap();
    assert_eq!((config.port, config.maxclients), (2000, 5));
}

#[test]
fn arguments_have_several_forms() {
    let words = [
        "--slaveof",
        "h",
        "1",
        "--requirepass=--x",
        "--bind",
        "127.0.0.1 ::1",
    ];
    let config = by_args(&words).unwrap();
    assert_eq!(config.replicaof, Some(address("h", 1)));
    assert_eq!(config.requirepass, Secret::new("--x"));
    assert_eq!(config.bind.len(), 2);
    assert_eq!(
        settings(by_args(&["--slaveof", "no", "one"]).unwrap()),
        Config::default()
    );
    assert_eq!(
        by_args(&["--save", "", "--appendonly", "yes"]).unwrap(),
        Config::default()
    );
}

#[test]
fn the_file_is_the_first_word_or_named() {
    let directory = std::env::temp_dir().join(format!("tandem-config-{}", std::process::id()));
    std::fs::create_dir_all(&directory).unwrap();
    let path = directory.join("t.conf");
    std::fs::write(&path, "port 7123\n").unwrap();
    let path = path.to_str().unwrap();
    for words in [
        vec![path, "--databases", "3"],
        vec!["--databases", "3", "--config", path],
    ] {
        let config = Config::load(&args(&words)).unwrap();
        assert_eq!((config.port, config.databases), (7123, 3));
        assert_eq!(config.file, Some(PathBuf::from(path)));
    }
    let missing = directory.join("missing.conf").display().to_string();
    let error = Config::load(&args(&[&missing])).unwrap_err();
    assert_eq!(
        error.to_string(),
        format!("failed to read configuration file `{missing}`")
    );
    assert!(error.source().is_some(), "the cause is kept");
    std::fs::remove_dir_all(&directory).unwrap();
}

#[test]
fn risky_settings_cause_warnings() {
    let warnings = |text: &str| by_file(text).unwrap().warnings;
    assert_eq!(
        warnings("bind *\n"),
        [
            "`bind` lets other machines in and there is no password: clients of other machines are \
          refused; set `requirepass`"
        ]
    );
    assert_eq!(warnings("bind *\nrequirepass x\n"), [""; 0]);
    let writable = warnings("replica-read-only no\n");
    assert!(writable.len() == 1 && writable[0].contains("has no effect"));
    assert_eq!(
        warnings("requirepass x\nreplicaof h 1\n"),
        [
            "`requirepass` is set and `masterauth` is not; if the other server has a password, too, \
          it refuses this one until `masterauth` is that password"
        ]
    );
    assert_eq!(
        warnings("repl-timeout 10\n"),
        [
            "`repl-ping-replica-period` is not below `repl-timeout`; an idle link will be taken as \
          broken"
        ]
    );
}

#[test]
fn a_key_that_protects_is_honoured_or_refused() {
    for line in ["replication-num : 2\n", "consensus-level : 1\n"] {
        assert!(by_file(line).unwrap_err().contains("`sync-voters`"));
    }
    let config = by_file("enable-debug-command no\nreplication-num 0\n").unwrap();
    assert_eq!(config.enable_debug_command, crate::DebugAccess::No);
    assert_eq!(config.warnings, [""; 0]);
}

#[test]
fn names_are_unique_and_every_default_reads_back() {
    let own = keys::all().flat_map(keys::Key::spellings);
    let names: Vec<&str> = own
        .chain(ignored::all().map(|foreign| foreign.name))
        .collect();
    let unique: BTreeSet<&str> = names.iter().copied().collect();
    assert_eq!(unique.len(), names.len(), "a key is defined twice");
    assert!(names.iter().all(|name| *name == name.to_lowercase()));
    for key in keys::all() {
        // The default must replace the other value.
        let mut config = unusual();
        let shown = (key.show)(&Config::default());
        let words: Vec<&str> = match key.read {
            Read::Words(_) if !shown.is_empty() => shown.split(' ').collect(),
            _ => vec![&shown],
        };
        key.apply(&mut config, &words)
            .unwrap_or_else(|e| panic!("{}: give {e}", key.name));
        assert_eq!((key.show)(&config), shown, "{}", key.name);
    }
}

/// Returns a configuration in which every key differs from its default.
fn unusual() -> Config {
    let text = "port 7001\ntls-port 7004\ntls-cert-file c\ntls-key-file k\ntls-ca-cert-file a\n\
        tls-auth-clients optional\ntls-replication yes\nbind 10.0.0.1 -fe80::1\ntcp-backlog 100\ntcp-keepalive 0\nio-threads 4\n\
        maxclients 77\ntimeout 5\nproto-max-bulk-len 2mb\nclient-query-buffer-limit 3mb\n\
        client-output-buffer-limit normal 1mb 2 3\ndir \"/some where/#1\"\ndatabases 3\n\
        maxmemory 123456789\nmaxmemory-clients 5%\nscrub-rate 1mb\naudit-rate 1mb\nappendfsync no\nbinlog-file-size 2mb\nexpire-logs-days 1\n\
        maxmemory-policy volatile-ttl\nmaxdata 9gb\nmaxmemory-samples 9\nlfu-log-factor 1\nlfu-decay-time 0\n\
        expire-logs-nums 2\ndirect-reads no\nbinlog-size-max 9gb\nbinlog-space-percent 60\n\
        requirepass \":a \\\" '#\\n\"\nmasterauth \"\\\\x\"\n\
        server-id 127\ncluster-id 00112233445566778899aabbccddeeff00112233\nboot-role waiting\n\
        double-master-ip ::2\ndouble-master-port 7002\ndouble-master-server-id 126\n\
        requirepass-previous p\nuserpass u\nuserblacklist KEYS, flushall\nlink-secret s\nlink-secret-previous r\nprotected-mode no\n\
        duplication-port 9122\nduplication-enabled no\ncluster-enabled yes\nenable-debug-command local\n\
        tls-allow-plaintext yes\n\
        cluster-emulation seed 6379\n\
        conflict-journal-entries 5\nconflict-journal-values no\n\
        write-throttling 1K*delay*5\nwrite-throttling-by-size 1K*delay*5\nread-throttling 1K*delay*5\n\
        aclfile u\nacllog-max-len 1\nacl-pubsub-default allchannels\ntracking-table-max-keys 0\n\
        stream-idmp-duration 5\nstream-idmp-maxsize 6\n\
        stream-node-max-entries 7\nstream-node-max-bytes 1kb\nextended-replies yes\nrepl-backlog-size 1mb\n\
        unixsocket s\nunixsocketperm 770\ndaemonize yes\nsupervised auto\npidfile p\nmasteruser u\nsync-window-size 1\n\
        external-port-offset 10\nexternal-address a.example 1 2 3\n\
        rw-port-writer-only yes\n\
        rw-port 9124\nsentinel-port 9123\nsentinel-master-name m\nmetrics-port 9121\nmetrics-bind 10.0.0.2\n\
        replica-priority 0\nreplica-serve-stale-data no\nreplica-read-only no\n\
        replica-announce-ip x.example\nreplica-announce-port 7003\nrepl-timeout 61\n\
        repl-ping-replica-period 11\nmin-replicas-to-write 1\nmin-replicas-max-lag 0\n\
        sync-voters a:1 [::1]:2\nquorum-timeout 900\nelection-timeout 0\n\
        throttle-bytes-per-second 1000\nmax-rsync-parallel-num 2\n\
        sync-window-bytes 1mb\nmax-clock-skew 0\nhz 20\nbusy-reply-threshold 0\nmember-absence-bound 60\n\
        return-timeout forever\nmax-site-lag 5\non-absent-site stop\n\
        accept-damaged-data yes\ndisable-thp no\nhub yes\npeer-log-limit 1gb\npeer-log-max-age 60\n\
        commandlog-request-larger-than -1\ncommandlog-large-request-max-len 0\n\
        commandlog-reply-larger-than 0\ncommandlog-large-reply-max-len 9223372036854775807\n\
        on-lost-place report\nslowlog-log-slower-than 0\nslowlog-max-len 0\nlatency-monitor-threshold 100\nnotify-keyspace-events KEA\nloglevel debug\nlogfile l.txt\n";
    by_file(text).unwrap()
}

#[test]
fn a_rewritten_file_gives_the_same_configuration() {
    let replica = by_file("replicaof ::3 6380\nrw-port auto\n").unwrap();
    for config in [unusual(), replica, Config::default()] {
        let text = rewritten(&config, "");
        let again = by_file(&text).unwrap();
        assert_eq!(settings(again), settings(config.clone()), "{text}");
        assert_eq!(
            rewritten(&config, &text),
            text,
            "a second rewrite changes nothing"
        );
    }
    let config = unusual();
    // These keys contradict others.
    let apart = [
        "replicaof",
        "requirepass-file",
        "masterauth-file",
        "link-secret-file",
    ];
    for key in keys::all().filter(|key| !apart.contains(&key.name)) {
        assert_ne!(
            (key.show)(&config),
            (key.show)(&Config::default()),
            "{}",
            key.name
        );
    }
}

#[test]
fn only_a_cache_acknowledges_before_the_sync_unless_that_is_set() {
    for (text, policy) in [
        ("", "always"),
        ("maxmemory-policy allkeys-lru", "everysec"),
        ("maxmemory-policy allkeys-lru\nappendfsync always", "always"),
        ("appendfsync everysec", "everysec"),
    ] {
        let config = by_file(text).unwrap();
        assert_eq!(
            config.matching(b"appendfsync"),
            [("appendfsync", policy.to_owned())]
        );
        let is_written = rewritten(&config, "").contains("appendfsync");
        assert_eq!(is_written, text.contains("appendfsync"), "{text}");
    }
}

#[test]
fn a_rewrite_keeps_unknown_lines() {
    let text = "# mine\nport 7000\n\nsave 60 1000\nslave-priority : 5\nport 7000\nmaxclients 10\n\
                slaveof h 1\n";
    let mut config = by_file(text).unwrap();
    config
        .set(&[("replica-priority", "9"), ("timeout", "8")])
        .unwrap();
    config.replicaof = None;
    let expected = "# mine\nport 7000\n\nsave 60 1000\nslave-priority 9\nmaxclients 10\n\
                    # Written by CONFIG REWRITE\ntimeout 8\n";
    assert_eq!(rewritten(&config, text), expected);
}

#[test]
fn keys_are_shown_in_every_spelling() {
    let config = unusual();
    assert_eq!(config.get("PORT"), Some("7001".to_owned()));
    assert_eq!(config.get("slave-priority"), config.get("replica-priority"));
    assert_eq!(config.get("maxmemory"), Some("123456789".to_owned()));
    assert_eq!(config.get("appendonly"), Some("yes".to_owned()));
    assert_eq!(config.get("dynamic-hz"), None);
    assert_eq!(config.get("nonsense"), None);
    let names = |pattern: &str| -> Vec<&str> {
        config
            .matching(pattern.as_bytes())
            .into_iter()
            .map(|(name, _)| name)
            .collect()
    };
    assert_eq!(names("s*-PRIORITY"), ["slave-priority"]);
    assert_eq!(
        names("MAXMEMORY*"),
        [
            "maxmemory",
            "maxmemory-policy",
            "maxmemory-samples",
            "maxmemory-clients"
        ]
    );
    assert_eq!(names("save"), ["save"]);
    assert_eq!(names("nonsense"), [""; 0]);
    let default = Config::default();
    assert_eq!(
        default.get("client-output-buffer-limit").unwrap(),
        "normal 1073741824 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60"
    );
}

#[test]
fn config_set_changes_all_or_nothing() {
    let mut config = by_file("server-id 1\n").unwrap();
    let before = config.clone();
    let effect = config.set(&[("maxclients", "5"), ("slave-priority", "100"), ("save", "")]);
    assert_eq!(
        effect.unwrap(),
        Effect {
            changed: vec!["maxclients"],
            warnings: vec![]
        }
    );
    assert_eq!(
        config,
        Config {
            maxclients: 5,
            ..before
        }
    );

    let before = config.clone();
    let error = config
        .set(&[("timeout", "9"), ("appendfsync", "x")])
        .unwrap_err()
        .to_string();
    assert_eq!(
        error,
        "CONFIG SET failed (possibly related to argument 'appendfsync') - `appendfsync` cannot be `x`; \
         give one of always, everysec, no, auto"
    );
    assert_eq!(config, before);

    let pairs = [("double-master-ip", "h"), ("double-master-port", "1")];
    let error = config.set(&pairs).unwrap_err().to_string();
    assert_eq!(
        error,
        "CONFIG SET failed (possibly related to argument 'double-master-ip') - `double-master-ip` is set \
         without `double-master-server-id`; set all three double-master keys together, or none"
    );
    assert_eq!(config, before);

    let effect = config
        .set(&[pairs[0], pairs[1], ("double-master-server-id", "2")])
        .unwrap();
    assert!(effect.has("double-master-") && !effect.has("slowlog-"));
    assert_eq!(config.double_master().unwrap().target, address("h", 1));
    let effect = config.set(&[("repl-timeout", "5")]).unwrap();
    assert_eq!(effect.changed, ["repl-timeout"]);
    assert_eq!(effect.warnings.len(), 1, "{:?}", effect.warnings);
}

#[test]
fn a_shown_value_is_accepted_again() {
    let mut config = Config::default();
    for (key, value) in config.clone().matching(b"tls-*") {
        let effect = config.set(&[(key, &value)]).unwrap();
        assert_eq!(effect, Effect::default(), "{key}");
    }
}

#[test]
fn config_set_rejects_keys_without_effect() {
    let mut config = Config::default();
    for (key, held, other) in [
        ("save", "", "60 1"),
        ("appendonly", "yes", "no"),
        ("replica-read-only", "yes", "no"),
    ] {
        assert_eq!(
            config.get(key).as_deref(),
            Some(held),
            "tools ask for `{key}`"
        );
        config.set(&[(key, held)]).unwrap();
        let error = config.set(&[(key, other)]).unwrap_err().to_string();
        let held = if held.is_empty() {
            "empty".to_owned()
        } else {
            format!("`{held}`")
        };
        let expected = format!("can't set immutable config; `{key}` is always {held}: ");
        assert!(error.contains(&expected), "{error}");
    }
    let error = config.set(&[("repl-backlog-ttl", "60")]).unwrap_err();
    assert!(error.to_string().contains("has no effect: "), "{error}");
    // Encoding hints promise nothing that a client could notice.
    config.set(&[("hash-max-listpack-entries", "5")]).unwrap();
    assert_eq!(config.get("hash-max-ziplist-entries").unwrap(), "5");
    config.set(&[("hash-max-ziplist-entries", "512")]).unwrap();
    assert_eq!(config, Config::default());
}

#[test]
fn whatever_config_get_shows_can_be_set_back() {
    for mut config in [Config::default(), unusual()] {
        // Whoever sets `always` keeps it under a later eviction policy, so that differs from `auto`.
        config.appendfsync = Some(config.fsync_policy());
        let before = config.clone();
        for (name, value) in config.matching(b"*") {
            if value != "(redacted)" {
                let effect = config.set(&[(name, &value)]);
                assert_eq!(effect.unwrap(), Effect::default(), "{name} {value}");
            }
        }
        assert_eq!(config, before);
    }
}

#[test]
fn passwords_are_never_printed() {
    let mut config = by_args(&["--requirepass", "hunter2", "--link-secret", "hunter2"]).unwrap();
    assert!(!format!("{config:?}").contains("hunter2"));
    assert!(!format!("{:?}", config.matching(b"*")).contains("hunter2"));
    assert_eq!(
        config.get("masterauth").as_deref(),
        Some(""),
        "there is none"
    );
    // A tool that writes back the redacted value must not change the password.
    let shown = config.get("requirepass").unwrap();
    let error = config.set(&[("requirepass", &shown)]).unwrap_err();
    assert!(error.to_string().contains("the password itself"), "{error}");
    let wrong = [
        by_args(&["--requirepass", "hunter2", "x"]),
        by_file("requirepass=hunter2\n"),
        by_file("user app on hunter2\n"),
        by_file("rename-command confg hunter2\n"),
        by_file("requirepass \"hunter2\n"),
    ];
    for error in wrong {
        assert!(!error.unwrap_err().contains("hunter2"));
    }
}

#[test]
fn a_password_matches_itself_only() {
    let secret = Secret::new("pass").unwrap();
    let matches = ["pass", "pasS", "pas", "passs", ""].map(|p| secret.is_matched_by(p.as_bytes()));
    assert_eq!(matches, [true, false, false, false, false]);
    assert_eq!(Secret::new(""), None);
}

#[test]
fn without_a_password_only_local_clients_are_accepted() {
    let address = |text: &str| text.parse().unwrap();
    let mut config = Config::default();
    for local in ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1"] {
        assert!(!config.denies(address(local), false), "{local}");
    }
    for other in ["10.0.0.1", "::ffff:10.0.0.1", "fe80::1", "0.0.0.0"] {
        assert!(config.denies(address(other), false), "{other}");
        assert!(!config.denies(address(other), true), "{other}");
    }
    config.set(&[("protected-mode", "no")]).unwrap();
    assert!(!config.denies(address("10.0.0.1"), false));
}

#[test]
fn a_small_window_of_records_shrinks_the_window_of_bytes() {
    let window = |text| by_file(text).unwrap().sync_window();
    assert_eq!(window("sync-window-size 4500"), 32 << 20);
    assert_eq!(window("sync-window-size 90000"), 64 << 20);
    assert_eq!(window("sync-window-bytes 1mb"), 1 << 20);
}
