//! Password changes at run time, and passwords from files.

use super::support::{Site, wait_for_link};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use tandem_config::{Config, applies_live};
use tandem_proto::value::Value;

#[test]
fn a_password_is_changed_without_breaking_a_link() {
    let primary = Site::start(&["--server-id", "1", "--requirepass", "old"]);
    let mut master = primary.client();
    master.ok(&["AUTH", "old"]);
    let replica = Site::start(&[
        "--masterauth",
        "old",
        "--replicaof",
        "127.0.0.1",
        &primary.port_text(),
    ]);
    wait_for_link(&replica);
    let connected = |client: &mut super::support::Client| client.info("stats", "sync_partial_ok");
    let before = connected(&mut master);
    master.ok(&[
        "CONFIG",
        "SET",
        "requirepass",
        "new",
        "requirepass-previous",
        "old",
    ]);
    for word in ["old", "new"] {
        primary.client().ok(&["AUTH", word]);
    }
    let wrong = primary.client().call(&["AUTH", "third"]);
    assert!(matches!(wrong, Value::Error(_)), "{wrong:?}");
    master.ok(&["SET", "k", "1"]);
    replica.client().wait_for_value("k", "1");
    assert_eq!(connected(&mut master), before, "the link did not reconnect");
    // A link that reconnects is accepted with the old password as well.
    replica.client().ok(&["REPLICAOF", "NO", "ONE"]);
    replica.follow(&primary);
    wait_for_link(&replica);
    replica.client().ok(&["CONFIG", "SET", "masterauth", "new"]);
    master.ok(&["CONFIG", "SET", "requirepass-previous", ""]);
    let refused = primary.client().call(&["AUTH", "old"]);
    assert!(matches!(refused, Value::Error(_)), "{refused:?}");
    master.ok(&["SET", "k", "2"]);
    replica.client().wait_for_value("k", "2");
}

#[test]
fn passwords_are_read_from_files() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("word");
    let path_text = path.display().to_string();
    let words = [
        "--requirepass-file",
        &path_text,
        "--masterauth-file",
        &path_text,
    ];
    let refused = |why: &str| {
        let site = Site::prepare(&words);
        let error = Config::load(&site.arguments()).expect_err(why).to_string();
        assert!(
            error.contains("requirepass-file") && error.contains(&path_text),
            "{error}"
        );
    };
    refused("the file is missing");
    std::fs::write(&path, "\n").expect("writes");
    refused("the file is empty");
    std::fs::write(&path, "of the file\nbefore\n").expect("writes");
    let both = [&words[..], &["--requirepass", "x"]].concat();
    let error = Config::load(&Site::prepare(&both).arguments()).expect_err("given twice");
    assert!(error.to_string().contains("keep one"), "{error}");
    let exposed = |words: &[&str]| {
        let words = [&["--bind", "0.0.0.0"], words].concat();
        let words: Vec<String> = words.into_iter().map(str::to_owned).collect();
        Config::load(&words).expect("loads").warnings
    };
    assert_eq!(exposed(&words), [""; 0]);
    assert_eq!(exposed(&[]).len(), 1);
    assert_eq!(exposed(&words[..2]), [""; 0]);
    let follows = [&words[..2], &["--replicaof", "h 1"]].concat();
    assert_eq!(exposed(&follows).len(), 1, "masterauth is still asked for");
    let follows = [&words[..], &["--replicaof", "h 1"]].concat();
    assert_eq!(exposed(&follows), [""; 0]);
    let site = Site::start(&words);
    for word in ["of the file", "before"] {
        let mut client = site.client();
        client.ok(&["AUTH", word]);
        client.ok(&["SET", "k", word]);
    }
    let answer = site.client().call(&["GET", "k"]);
    assert_eq!(
        answer,
        Value::Error("NOAUTH Authentication required.".to_owned())
    );
    let mut client = site.client();
    client.ok(&["AUTH", "of the file"]);
    client.ok(&["CONFIG", "SET", "requirepass", "another"]);
    site.client().ok(&["AUTH", "another"]);
    let config = Config::load(&site.arguments()).expect("loads");
    let text = String::from_utf8(config.rewrite(b"").expect("rewrites")).expect("text");
    assert!(
        !text.contains("of the file") && text.contains("requirepass-file"),
        "{text}"
    );
}

#[test]
fn live_settings_are_distinguished_from_those_that_need_a_restart() {
    for key in [
        "requirepass",
        "masterauth",
        "maxmemory",
        "appendfsync",
        "MaxClients",
        "timeout",
    ] {
        assert!(applies_live(key), "{key}");
    }
    for key in [
        "port",
        "dir",
        "metrics-port",
        "replicaof",
        "no-such-key",
        "requirepass-file",
    ] {
        assert!(!applies_live(key), "{key}");
    }
}

fn mode(path: &Path) -> u32 {
    let about = std::fs::metadata(path).expect("exists");
    about.permissions().mode() & 0o777
}

#[test]
fn files_of_the_server_are_readable_only_by_its_user() {
    let mut site = Site::start(&[]);
    site.client().ok(&["SET", "k", "v"]);
    site.client().ok(&["DEBUG", "CHECKPOINT"]);
    // A running server renames files while they are listed.
    site.end();
    let (mut directories, mut files) = (vec![site.directory()], 0);
    while let Some(directory) = directories.pop() {
        assert_eq!(mode(&directory), 0o700, "{}", directory.display());
        for entry in std::fs::read_dir(&directory).expect("lists") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                directories.push(path);
            } else {
                assert_eq!(mode(&path) & 0o077, 0, "{}", path.display());
                files += 1;
            }
        }
    }
    assert!(files > 3, "{files}");
}

#[test]
fn a_rewritten_configuration_keeps_its_mode() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("t.conf");
    std::fs::write(&path, "masterauth secret\n").expect("writes");
    for wanted in [0o600, 0o640] {
        let permissions = std::fs::Permissions::from_mode(wanted);
        std::fs::set_permissions(&path, permissions).expect("changes the mode");
        let site = Site::start(&["--config", &path.display().to_string()]);
        site.client().ok(&["CONFIG", "SET", "maxclients", "99"]);
        site.client().ok(&["CONFIG", "REWRITE"]);
        assert_eq!(mode(&path), wanted);
    }
    let text = std::fs::read_to_string(&path).expect("reads");
    assert!(
        text.contains("secret") && text.contains("maxclients 99"),
        "{text}"
    );
}

#[test]
fn wrong_passwords_are_counted_and_delay_no_other_client() {
    let site = Site::start(&["--requirepass", "right"]);
    let mut guessing = site.client();
    for _ in 0..10 {
        guessing.fails_with(&["AUTH", "wrong"], "WRONGPASS");
    }
    // Only this reply is delayed.
    guessing.ask(&["HELLO", "3", "AUTH", "default", "wrong"]);
    let mut client = site.client();
    client.ok(&["AUTH", "right"]);
    client.ok(&["SET", "k", "v"]);
    client.wait_for_info("stats", "acl_access_denied_auth", "11");
}
