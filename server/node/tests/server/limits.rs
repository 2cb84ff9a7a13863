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

#[test]
#[ignore = "long"]
fn a_command_can_have_more_than_a_million_arguments() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let members = "$1\r\na\r\n".repeat(1_100_000);
    client.send(format!("*1100002\r\n$4\r\nSADD\r\n$1\r\ns\r\n{members}").as_bytes());
    assert_eq!(client.reply(), Value::Integer(1));
}

#[test]
fn the_names_of_a_client_count_towards_the_memory_of_all_clients() {
    let site = Site::start(&["--maxmemory-clients", "1mb"]);
    let names = |round: usize| (0..100).map(move |n| format!("{:01000}", round * 100 + n));
    let watch = |round| {
        ["WATCH".to_owned()]
            .into_iter()
            .chain(names(round))
            .collect()
    };
    let track = |round| {
        let prefixes = names(round).flat_map(|name| ["PREFIX".to_owned(), name]);
        let head = ["CLIENT", "TRACKING", "ON", "BCAST"].map(String::from);
        head.into_iter().chain(prefixes).collect()
    };
    let commands: [&dyn Fn(usize) -> Vec<String>; 2] = [&watch, &track];
    for command in commands {
        let mut client = site.client();
        let is_closed = |round| {
            let sent = client.try_ask_line("PING").is_ok() && client.next_reply().is_some();
            !sent || {
                client.ask(&command(round));
                client.next_reply().is_none()
            }
        };
        assert!((0..20).any(is_closed));
    }
    let mut client = site.client();
    let keys = (0..4).flat_map(names);
    let words = ["BLPOP".to_owned()]
        .into_iter()
        .chain(keys)
        .chain(["0".to_owned()]);
    client.ask(&words.collect::<Vec<_>>());
    assert_eq!(client.next_reply(), None);
}

#[test]
#[ignore = "long"]
fn scripts_functions_users_and_client_names_have_limits() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let padding = "x".repeat(4 << 20);
    let script = |n| ["SCRIPT", "LOAD", &format!("return {n} --{padding}")].map(String::from);
    let library = |n| {
        let code =
            format!("#!lua name=l{n}\nredis.register_function('f{n}', function() end) --{padding}");
        ["FUNCTION", "LOAD", &code].map(String::from)
    };
    for n in 0..11 {
        client.text(&script(n));
        client.text(&library(n));
    }
    client.fails_saying(&script(11), "SCRIPT FLUSH");
    client.text(&script(0));
    client.ok(&["SCRIPT", "FLUSH"]);
    client.text(&script(11));
    client.fails_saying(&library(11), "FUNCTION DELETE");
    client.ok(&["FUNCTION", "DELETE", "l0"]);
    client.text(&library(11));

    let pattern = format!("~{}", padding.repeat(12));
    client.fails_saying(&["ACL", "SETUSER", "large", &pattern], "ACL DELUSER");
    let rules = [&["ACL", "SETUSER", "many"][..], &vec!["on"; 20_001]].concat();
    client.fails_saying(&rules, "at most 20000 rules");
    client.fails_saying(&["CLIENT", "SETNAME", &padding[..5_000]], "4096 bytes");
}

#[test]
fn a_long_removal_counts_each_key_once() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let keys = || (0..1_500).map(|n| format!("k{n}"));
    let pairs = keys().flat_map(|key| [key, "v".to_owned()]);
    client.ok(&["MSET".to_owned()]
        .into_iter()
        .chain(pairs)
        .collect::<Vec<_>>());
    let words = ["DEL", "missing"].map(String::from).into_iter();
    let words: Vec<String> = words.chain(keys()).chain(keys()).collect();
    assert_eq!(client.integer(&words), 1_500);
    assert_eq!(client.integer(&["DBSIZE"]), 0);
}
