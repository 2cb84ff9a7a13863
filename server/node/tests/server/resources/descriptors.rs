//! A process without free file descriptors.

use crate::support::{Site, bulk, simple, until};
use rustix::process::{Resource, Rlimit, setrlimit};
use std::fs::File;
use tandem_proto::StoredDatabase;
use tandem_support::child::isolated;

fn set_soft_limit(count: u64) {
    let limit = Rlimit {
        current: Some(count),
        maximum: Some(400),
    };
    setrlimit(Resource::Nofile, limit).expect("a lower limit");
}

#[test]
fn the_log_resumes_when_descriptors_are_free_and_loses_nothing() {
    isolated(|| {
        set_soft_limit(400);
        let mut site = Site::start(&["--binlog-file-size", "1mb"]);
        let (mut writer, mut other) = (site.client(), site.client());
        writer.ok(&["SET", "k", "v"]);
        other.ok(&["SET", "k", "v"]);
        // Each value fills a segment, and only one file is created in advance.
        let (keys, value) = (["a", "b", "c", "d"], "x".repeat(1 << 20));
        let ok = simple("OK");

        set_soft_limit(3);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for key in keys {
                    until("the write succeeds", || {
                        writer.call(&["SET", key, &value]) == ok
                    });
                }
            });
            until("the log needs a file", || {
                site.database(StoredDatabase(0)).log.is_full()
            });
            other.fails_saying(&["SET", "k", "refused"], "no file descriptor is free");
            assert_eq!(other.call(&["GET", "k"]), bulk("v"));
            set_soft_limit(400);
        });

        site.restart();
        let mut client = site.client();
        assert_eq!(client.call(&["GET", "k"]), bulk("v"));
        assert_eq!(
            keys.map(|key| client.integer(&["STRLEN", key])),
            [1 << 20; 4]
        );
    });
}

#[test]
fn connections_are_accepted_again_when_descriptors_are_free() {
    isolated(|| {
        set_soft_limit(100);
        let site = Site::start(&[]);
        let mut other = site.client();
        // Of 400 descriptors, 100 are reserved for tables, 32 for logs and 96 for everything else.
        let clients_max = other.info("clients", "maxclients");
        assert_eq!(
            clients_max.as_deref(),
            Some("172"),
            "the soft limit was raised, and clients fit"
        );
        other.fails_saying(
            &["CONFIG", "SET", "maxclients", "173"],
            "limit of open files",
        );

        // This write opens the database.
        other.ok(&["SET", "k", "v"]);
        let mut taken: Vec<File> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
        drop(taken.pop());
        // The kernel completes the handshake, but the server cannot accept the connection.
        let mut late = site.client();
        late.ask(&["SET", "late", "1"]);
        other.ok(&["SET", "k", "v"]);
        drop(taken);
        assert_eq!(late.reply(), simple("OK"));
    });
}
