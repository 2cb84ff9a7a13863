//! The link port admits no one whom the client port would refuse, and what has a secret is encrypted.

use super::encrypted::{Certificates, listen_in};
use super::support::{Client, Site, free_port, until, wait_for_link};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use tandem_client::anonymous::{CONSENT, REQUEST};
use tandem_config::LINK_PORT_OFFSET;
use tandem_proto::status::LinkState;
use tandem_replication::peers::Port;

const ADMIN: &str = "on >right ~* &* +@all";
const DEFAULT_USER: &[&str] = &["--user", "default", "on", ">right", "~*", "+@all"];

/// Starts a replica of the server at this port.
fn replica_of(port: u16, words: &[&str]) -> Site {
    Site::start(&[&["--replicaof", "127.0.0.1", &port.to_string()], words].concat())
}

#[track_caller]
fn wait_for_refusal(replica: &Site, reason: &str) {
    until(reason, || {
        let links = replica.status().links;
        links
            .iter()
            .any(|it| it.state == LinkState::Refused && it.reason.contains(reason))
    });
    assert_eq!(replica.client().line("GET card"), "nil");
}

/// Waits until a replica has the key, also if it has received a password for `default` with it.
fn wait_for_card(replica: &Site) {
    until("the replica has the key", || {
        let mut client = replica.client();
        client.line("AUTH right");
        client.line("GET card").contains("private")
    });
}

#[test]
fn every_kind_of_password_protects_the_link_port() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, format!("user default {ADMIN}\n")).expect("writes");
    let ways: [(&[&str], &str); 4] = [
        (
            &["--aclfile", file.path().to_str().expect("text")],
            "AUTH right",
        ),
        (DEFAULT_USER, "AUTH right"),
        (&[], &format!("ACL SETUSER default {ADMIN}")),
        (&[], "CONFIG SET requirepass right"),
    ];
    for (words, command) in ways {
        let primary = Site::start(words);
        let mut client = primary.client();
        client.expect(&[
            (command, "OK"),
            ("AUTH right", "OK"),
            ("SET card private", "OK"),
        ]);
        let replica = replica_of(primary.port, &[]);
        wait_for_refusal(&replica, "wrong password");
        replica
            .client()
            .ok(&["CONFIG", "SET", "masterauth", "right"]);
        wait_for_card(&replica);
    }
}

#[test]
fn only_a_user_with_full_access_admits_a_link_and_only_while_it_exists() {
    let users = "--user default on nopass ~* +@all -@admin --user root on >root ~* +@all \
                 --user app on >app ~* +@all -@admin --user gone off >gone ~* +@all \
                 --user shop on >shop ~shop:* +@all";
    let primary = Site::start(&Vec::from_iter(users.split(' ')));
    let mut client = primary.client();
    client.expect(&[
        ("AUTH root root", "OK"),
        ("SET card private", "OK"),
        (&format!("ACL SETUSER copier {ADMIN}"), "OK"),
    ]);
    for password in ["", "app", "gone", "shop"] {
        let replica = replica_of(primary.port, &["--masterauth", password]);
        wait_for_refusal(&replica, "wrong password");
    }
    let replica = replica_of(primary.port, &["--masterauth", "right"]);
    wait_for_card(&replica);
    assert_eq!(client.integer(&["ACL", "DELUSER", "copier"]), 1);
    client.wait_for_info("replication", "connected_slaves", "0");
}

#[test]
fn a_secret_that_is_set_later_encrypts_the_open_link() {
    let (primary, line) = (Site::start(&[]), free_port());
    let taps = [0, LINK_PORT_OFFSET].map(|by| listen_in(line + by, primary.port + by));
    let [replica, stranger] = [line, primary.port].map(|port| replica_of(port, &[]));
    for site in [&replica, &stranger] {
        wait_for_link(site);
    }
    for site in [&replica, &primary] {
        (site.client()).ok(&["CONFIG", "SET", "link-secret", "right"]);
    }
    wait_for_refusal(&stranger, "link-secret");
    let mut round = 0;
    until("a value passes unseen", || {
        round += 1;
        let value = format!("private-{round}");
        primary.client().ok(&["SET", "later", &value]);
        replica.client().wait_for_value("later", &value);
        let passed = taps[1].1.lock().expect("whole");
        !String::from_utf8_lossy(&passed).contains(&value)
    });
}

#[test]
fn a_server_that_has_only_tls_has_no_plain_link() {
    let certificates = Certificates::new();
    certificates.sign("server");
    let files = certificates.configuration("server");
    let files: Vec<&str> = files.iter().map(String::as_str).collect();
    let start = |words: &[&str]| {
        let mut site = Site::prepare(&files);
        let port = site.port.to_string();
        site.configure(&[&["--port", "0", "--tls-port", &port], words].concat());
        site.begin();
        site
    };
    let without_certificates = start(&["--tls-auth-clients", "no"]);
    let replica = replica_of(without_certificates.port, &[]);
    wait_for_refusal(&replica, "only with TLS");

    // The password alone does not admit a client here.
    let primary = start(&["--requirepass", "right"]);
    let stranger = replica_of(primary.port, &["--masterauth", "right"]);
    until("the connection is closed", || {
        stranger
            .status()
            .links
            .iter()
            .any(|it| !it.reason.is_empty())
    });
    let words = [
        &files[..],
        &["--tls-replication", "yes", "--masterauth", "right"],
    ]
    .concat();
    wait_for_link(&replica_of(primary.port, &words));
    let state = stranger.client().info("replication", "master_link_status");
    assert_eq!(state.as_deref(), Some("down"));
}

#[test]
fn neither_values_nor_secrets_are_readable_between_instances() {
    let kinds: [&[&str]; 3] = [
        &["--link-secret", "right"],
        &["--requirepass", "right"],
        DEFAULT_USER,
    ];
    for words in kinds {
        let words = [words, &["--masterauth", "right", "--server-id", "1"]].concat();
        let (primary, line) = (Site::start(&words), free_port());
        let taps = [0, LINK_PORT_OFFSET].map(|by| listen_in(line + by, primary.port + by));
        let mut client = primary.client();
        client.line("AUTH right");
        client.ok(&["SET", "card", "private"]);
        let replica = replica_of(line, &words);
        wait_for_card(&replica);
        client.ok(&["SET", "later", "private"]);
        let mut reader = replica.client();
        reader.line("AUTH right");
        reader.wait_for_value("later", "private");
        assert!(replica.ask_at(line, Port::Client).is_some());
        for (_, passed) in &taps {
            let passed = String::from_utf8_lossy(&passed.lock().expect("whole")).into_owned();
            assert!(passed.len() > 200, "the traffic has taken this line");
            for hidden in ["private", "right", "instance_id"] {
                assert!(!passed.contains(hidden), "{hidden} with {words:?}");
            }
        }
    }
}

#[test]
fn only_a_whole_request_at_the_start_begins_encryption() {
    let site = Site::start(&[]);
    let connect = || {
        let socket = TcpStream::connect(("127.0.0.1", site.port)).expect("connects");
        socket.set_nodelay(true).expect("sets");
        socket
    };
    // Another connection's reply gives the server the chance to read each piece by itself.
    let send_in_pieces = |mut socket: &TcpStream, bytes: &[u8]| {
        for piece in bytes.chunks(5) {
            socket.write_all(piece).expect("sends");
            assert_eq!(site.client().line("PING"), "PONG");
        }
    };
    let mut socket = connect();
    send_in_pieces(&socket, REQUEST);
    let mut reply = [0; CONSENT.len()];
    socket.read_exact(&mut reply).expect("reads");
    assert_eq!(reply, CONSENT);

    let mut client = Client::over(connect());
    send_in_pieces(client.socket(), b"*2\r\n$6\r\nTANDEM\r\n$6\r\nSTATUS\r\n");
    assert!(
        client
            .reply()
            .as_str()
            .is_some_and(|it| it.starts_with('{'))
    );
    client.fails_saying(&["TANDEM", "ENCRYPT"], "unknown");
}

#[test]
fn debug_is_refused_as_configured() {
    for (value, is_allowed) in [("yes", true), ("local", true), ("no", false)] {
        let reply = Site::start(&["--enable-debug-command", value])
            .client()
            .line("DEBUG CUT-LINKS 0");
        assert_eq!(reply == "OK", is_allowed, "{value}: {reply}");
    }
}
