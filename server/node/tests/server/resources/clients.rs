//! A client's memory depends on the bytes that it has sent and on its output limit, not on the sizes that it announces
//! or requests.

use super::counting::Account;
use crate::support::{Client, Site};
use std::io::Read as _;
use tandem_proto::value::Value;
use tandem_support::child::isolated;

const MIB: usize = 1 << 20;

/// Counts the bytes until the server closes the connection.
fn drain(client: &Client) -> usize {
    let (mut chunk, mut total) = (vec![0; 64 << 10], 0);
    while let Ok(count @ 1..) = client.socket().read(&mut chunk) {
        total += count;
    }
    total
}

/// Waits until the server has processed all input sent so far. Commands of a connection run in order, and every worker
/// has answered a later one.
fn settled(site: &Site) {
    for _ in 0..4 {
        site.client().ok(&["SELECT", "0"]);
    }
}

#[test]
fn an_announced_argument_takes_no_memory_before_it_arrives() {
    isolated(|| {
        let mut account = Account::open();
        let site = Site::start(&[]);
        settled(&site);
        account.begin();
        let mut waiting: Vec<Client> = (0..100).map(|_| site.client()).collect();
        for part in [
            "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$536870912\r\nx".as_bytes(),
            b"y",
            &[b'z'; 2000],
        ] {
            for client in &mut waiting {
                client.send(part);
            }
            settled(&site);
        }
        let peak = account.peak();
        assert!(peak < 2 * MIB, "{peak} bytes for 100 clients of 2 KB each");
    });
}

#[test]
fn a_reply_beyond_its_limit_is_never_built() {
    isolated(|| {
        let mut account = Account::open();
        let site = Site::start(&["--client-output-buffer-limit", "normal 4mb 0 0"]);
        let mut client = site.client();
        client.ok(&[b"SET".to_vec(), b"big".to_vec(), vec![b'x'; MIB]]);
        for field in 0..40 {
            let words = [b"HSET".to_vec(), b"hash".to_vec()];
            let pair = [vec![field], vec![b'x'; MIB]];
            assert_eq!(client.call(&[words, pair].concat()), Value::Integer(1));
        }
        let mget = vec!["big"; 200].join(" ");
        for command in [
            format!("MGET {mget}\r\n"),
            "HGETALL hash\r\n".to_owned(),
            "HRANDFIELD hash -400 WITHVALUES\r\n".to_owned(),
            format!("MULTI\r\n{}EXEC\r\n", "GET big\r\n".repeat(200)),
        ] {
            settled(&site);
            account.begin();
            let mut client = site.client();
            client.send(command.as_bytes());
            let received = drain(&client);
            let peak = account.peak();
            assert!(received < 4 * MIB, "{received} bytes came: {command:.20}");
            assert!(
                peak < 12 * MIB,
                "{peak} bytes for a limit of 4 MiB: {command:.20}"
            );
        }
        assert_eq!(client.integer(&["DBSIZE"]), 2, "others are served");
    });
}

#[test]
fn a_string_too_large_for_a_record_is_refused_before_it_is_built() {
    isolated(|| {
        let mut account = Account::open();
        let site = Site::start(&[]);
        let mut client = site.client();
        client.ok(&[b"SET".to_vec(), b"half".to_vec(), vec![b'x'; 40 * MIB]]);
        settled(&site);
        account.begin();
        client.fails_with(
            &["SETRANGE", "k", "536870911", "x"],
            "ERR this write is a record of 536870912 bytes",
        );
        let peak = account.peak();
        assert!(peak < MIB, "{peak} bytes for a refusal");
        // In a transaction the sizes add up, and the whole transaction is refused.
        client.ok(&["MULTI"]);
        for copy in 0..20 {
            client.call(&["COPY", "half", &format!("copy{copy}")]);
        }
        client.fails_with(&["EXEC"], "ERR this write is a record of");
        let peak = account.peak();
        assert!(
            peak < 130 * MIB,
            "{peak} bytes for copies of 40 MiB that do not fit"
        );
        assert_eq!(client.integer(&["DBSIZE"]), 1);
    });
}

#[test]
fn a_request_beyond_its_limit_is_refused_when_it_is_announced() {
    isolated(|| {
        let site = Site::start(&["--client-query-buffer-limit", "1mb"]);
        let mut client = site.client();
        client.send(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$300000000\r\n");
        let refusal = client.reply();
        assert!(
            matches!(&refusal, Value::Error(text) if text.contains("client-query-buffer-limit")),
            "{refusal:?}"
        );
        assert_eq!(client.next_reply(), None, "the client is disconnected");
        let mut client = site.client();
        client.ok(&["MULTI"]);
        let word = "x".repeat(1000);
        let refused = (0..2000).find_map(|_| match client.call(&["SET", "k", &word]) {
            Value::Error(text) => Some(text),
            _ => None,
        });
        assert!(refused.is_some_and(|text| text.contains("larger than 1048576 bytes")));
    });
}

#[test]
fn sent_replies_are_freed_while_others_are_pending() {
    isolated(|| {
        let mut account = Account::open();
        let site = Site::start(&[]);
        let mut client = site.client();
        client.ok(&[b"SET".to_vec(), b"big".to_vec(), vec![b'x'; MIB]]);
        settled(&site);
        account.begin();
        // Keep some replies pending, so that the buffer is never empty.
        let mut asked = 0;
        let (mut chunk, mut received, one) =
            (vec![0; 256 << 10], 0, MIB + "$1048576\r\n\r\n".len());
        while received < 200 * one {
            while asked < 16 + received / one {
                client.ask(&["GET", "big"]);
                asked += 1;
            }
            received += client.socket().read(&mut chunk).expect("replies");
        }
        let peak = account.peak();
        assert!(peak < 16 * MIB, "{peak} bytes to send 200 MiB");
    });
}

#[test]
fn a_client_that_stays_above_the_soft_limit_is_disconnected() {
    isolated(|| {
        let site = Site::start(&["--client-output-buffer-limit", "normal 0 1mb 1"]);
        let mut client = site.client();
        client.ok(&[b"SET".to_vec(), b"big".to_vec(), vec![b'x'; 32 * MIB]]);
        client.ask(&["GET", "big"]);
        // The client reads nothing in the meantime.
        site.client()
            .wait_for_info("clients", "connected_clients", "1");
    });
}

#[test]
fn watching_a_key_again_takes_no_memory() {
    isolated(|| {
        let mut account = Account::open();
        let site = Site::start(&[]);
        let mut client = site.client();
        let watch = [&["WATCH"][..], &["key"; 500]].concat();
        client.ok(&watch);
        account.begin();
        (0..200).for_each(|_| client.ok(&watch));
        let peak = account.peak();
        assert!(peak < MIB, "{peak} bytes for one watched key");
    });
}
