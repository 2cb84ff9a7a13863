//! The connection limit, the exception for administrators, and the cleanup after clients disconnect.

use super::support::{Client, Site, simple, until};
use std::net::Shutdown;
use tandem_proto::value::Value;

#[test]
fn clients_that_disconnect_while_blocked_are_noticed() {
    let site = Site::start(&[]);
    let mut client = site.client();
    for round in 0..2 {
        let waiting: Vec<Client> = (0..20)
            .map(|_| {
                let mut client = site.client();
                client.ok(&["SET", "k", "v"]);
                client.ask(&["WAIT", "1", "0"]);
                client
            })
            .collect();
        client.wait_for_info("clients", "connected_clients", "21");
        for one in &waiting {
            if round == 0 {
                one.socket().shutdown(Shutdown::Write).expect("half closes");
            }
        }
        // The first 20 clients stay connected, and have only shut down their sending side.
        let kept = (round == 0).then_some(waiting);
        client.wait_for_info("clients", "connected_clients", "1");
        drop(kept);
    }
}

#[test]
fn a_half_closed_client_gets_its_reply() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.ask(&["SET", "k", "v"]);
    client.ask(&["WAIT", "1", "50"]);
    client
        .socket()
        .shutdown(Shutdown::Write)
        .expect("half closes");
    assert_eq!(client.reply(), simple("OK"));
    assert_eq!(client.reply(), Value::Integer(0));
    assert_eq!(client.next_reply(), None);
}

#[test]
fn a_full_server_admits_only_administrators() {
    let site = Site::start(&["--maxclients", "3"]);
    let mut clients: Vec<Client> = (0..3).map(|_| site.client()).collect();
    for client in &mut clients {
        client.ok(&["SET", "k", "v"]);
    }
    let full = "ERR max number of clients reached";
    for command in [&["GET", "k"][..], &["PING"]] {
        let mut late = site.client();
        assert_eq!(late.error(command), full);
        assert_eq!(late.next_reply(), None);
    }
    // Idle connections do not lock out an administrator.
    let silent: Vec<Client> = (0..40).map(|_| site.client()).collect();
    let mut operator = site.client();
    let status = operator.text(&["TANDEM", "STATUS"]);
    assert!(status.contains("\"writable\":true"), "{status}");
    operator.ok(&["CONFIG", "SET", "maxclients", "100"]);
    site.client().ok(&["SET", "k", "w"]);
    assert_eq!(operator.error(&["GET", "k"]), full);
    drop(silent);
}

#[test]
fn idle_connections_are_probed_by_the_kernel() {
    /// Lines of /proc/net/tcp: the keepalive timer runs.
    const KEEPALIVE: &str = "02:";
    for (seconds, is_probed) in [("60", true), ("0", false)] {
        let site = Site::start(&["--tcp-keepalive", seconds]);
        let mut client = site.client();
        client.ok(&["SET", "k", "v"]);
        // The table can skip or repeat a line while other sockets change.
        until(&format!("the timer for {seconds} seconds"), || {
            let table = std::fs::read_to_string("/proc/net/tcp").expect("the table of sockets");
            let local = format!(":{:04X}", site.port);
            let established = table
                .lines()
                .map(|line| line.split_whitespace().collect::<Vec<_>>());
            let timers: Vec<bool> = established
                .filter(|fields| fields[1].ends_with(&local) && fields[3] == "01")
                .map(|fields| fields[5].starts_with(KEEPALIVE))
                .collect();
            timers == [is_probed]
        });
    }
}
