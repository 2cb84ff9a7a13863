//! Publish and subscribe: compatibility with Redis, and delivery across replicas and masters.

use super::support::{Client, Site, pair, until};
use std::time::Duration;
use tandem_proto::status::LinkState;
use tandem_support::reference::Redis;

/// One request per line, with the client that sends it. `? n`: n more messages arrive.
const DIALOGUE: &str = "
    a SUBSCRIBE news sport
    ? 1
    b PSUBSCRIBE n* s*
    ? 1
    a PING
    a PING x
    a GET k
    a MULTI
    b UNSUBSCRIBE
    b SUNSUBSCRIBE nobody
    c PUBSUB CHANNELS
    c PUBSUB CHANNELS s*
    c PUBSUB NUMSUB news sport none
    c PUBSUB NUMSUB
    c PUBSUB NUMPAT
    c PUBSUB SHARDCHANNELS
    c PUBSUB WHAT
    c PUBLISH news one
    a ?
    b ?
    c PUBLISH sport two
    a ?
    b ?
    c PUBLISH none x
    b ?
    c PUBLISH
    c SPUBLISH news sharded
    b SSUBSCRIBE news
    c SPUBLISH news sharded
    b ?
    c PUBSUB SHARDNUMSUB news
    b PUNSUBSCRIBE n*
    a UNSUBSCRIBE news
    c PUBLISH news three
    a UNSUBSCRIBE
    a GET k
    c MULTI
    c PUBLISH sport four
    c SUBSCRIBE own
    c EXEC
    b ?
    a HELLO 3
    a SUBSCRIBE own sport
    ? 1
    a GET k
    a PING
    d PUBLISH sport five
    a ?
    b ?
    b RESET
    d PUBLISH sport six
    a ?
    a UNSUBSCRIBE own own
    ? 1
";

/// Runs the dialogue and returns all replies.
fn answers(mut connect: impl FnMut() -> Client) -> Vec<(String, String)> {
    let mut clients = [connect(), connect(), connect(), connect()];
    let mut last = 0;
    let mut found = Vec::new();
    for line in DIALOGUE
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
    {
        let words: Vec<&str> = line.split(' ').collect();
        let bytes = match words.as_slice() {
            ["?", count] => {
                let count = count.parse().expect("a count");
                (0..count)
                    .flat_map(|_| clients[last].reply_bytes())
                    .collect()
            }
            [client, words @ ..] => {
                last = usize::from(client.as_bytes()[0] - b'a');
                if words == ["?"] {
                    clients[last].reply_bytes()
                } else {
                    let words: Vec<Vec<u8>> = words.iter().map(|word| (*word).into()).collect();
                    clients[last].call_bytes(&words)
                }
            }
            [] => continue,
        };
        found.push((
            line.to_owned(),
            String::from_utf8_lossy(&bytes).into_owned(),
        ));
    }
    found
}

#[test]
#[ignore = "needs redis-server"]
fn subscribers_and_publishers_get_the_replies_of_redis() {
    let redis = Redis::start();
    let site = Site::start(&[]);
    let theirs = answers(|| Client::connect(redis.port));
    let ours = answers(|| Client::connect(site.port));
    assert_eq!(ours.len(), theirs.len());
    // Names are unordered, and the reply to HELLO contains the connection's id.
    let sorted = |answer: &str| {
        let mut lines: Vec<String> = answer.lines().map(ToOwned::to_owned).collect();
        lines.sort_unstable();
        lines
    };
    for ((line, ours), (_, theirs)) in ours.iter().zip(&theirs) {
        if line.contains("PUBSUB CHANNELS") {
            assert_eq!(sorted(ours), sorted(theirs), "{line}");
        } else if !line.contains("HELLO") {
            assert_eq!(ours, theirs, "{line}");
        }
    }
}

fn listen(site: &Site, channel: &str) -> Client {
    let mut client = site.client();
    client.call(&["SUBSCRIBE", channel]);
    client
}

#[test]
fn messages_arrive_while_replies_are_turned_off() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.ask(&["CLIENT", "REPLY", "OFF"]);
    client.ask(&["GET", "k"]);
    client.expect(&[("SUBSCRIBE c", "[subscribe c 1]")]);
    assert_eq!(site.client().integer(&["PUBLISH", "c", "x"]), 1);
    assert_eq!(client.next_line(), "[message c x]");
}

#[test]
fn a_message_reaches_subscribers_at_replicas_and_at_the_other_master() {
    let (one, two) = pair(&[]);
    let replica = two.start_replica(&[]);
    let mut listeners = [&one, &two, &replica].map(|site| (site, listen(site, "c")));
    let mut publisher = one.client();
    for number in 0..200 {
        let text = number.to_string();
        // Earlier writes are visible when the message arrives.
        publisher.ok(&["SET", "k", &text]);
        assert_eq!(publisher.integer(&["PUBLISH", "c", &text]), 1);
        for (site, listener) in &mut listeners {
            assert_eq!(listener.next_line(), format!("[message c {text}]"));
            assert_eq!(site.client().text(&["GET", "k"]), text);
        }
    }
    // Each message arrived once, even where there are two routes.
    for (_, listener) in &mut listeners {
        let socket = listener.socket();
        socket
            .set_read_timeout(Some(Duration::from_millis(50)))
            .expect("a timeout");
        assert!(socket.peek(&mut [0]).is_err(), "nothing more comes");
    }
}

/// A message that announces a transaction's writes must not arrive before them.
#[test]
fn a_message_of_a_transaction_follows_its_writes() {
    let (one, two) = pair(&[]);
    let (mut listener, mut publisher) = (listen(&two, "c"), one.client());
    for number in 0..200 {
        let text = number.to_string();
        publisher.ok(&["MULTI"]);
        publisher.call(&["PUBLISH", "c", &text]);
        publisher.call(&["SET", "k", &text]);
        publisher.call(&["EXEC"]);
        assert_eq!(listener.next_line(), format!("[message c {text}]"));
        assert_eq!(two.client().text(&["GET", "k"]), text);
    }
}

#[test]
fn a_message_arrives_once_when_links_form_a_ring() {
    let ids = ["1", "2", "3"];
    // Fix the cluster id: three masters that first meet at the same time could agree on different ones pairwise.
    let data_set = "0123456789abcdef0123456789abcdef01234567";
    let sites = ids.map(|id| Site::start(&["--server-id", id, "--cluster-id", data_set]));
    let ports = sites.each_ref().map(Site::port_text);
    for (at, site) in sites.iter().enumerate() {
        let mut words = vec!["TANDEM", "PEERS"];
        for other in (0..3).filter(|other| *other != at) {
            words.extend(["127.0.0.1", &ports[other], ids[other]]);
        }
        site.client().ok(&words);
    }
    until("all are linked", || {
        let mut links = sites.iter().map(|site| site.status().links);
        links.all(|links| {
            let mut streaming = links.iter().map(|link| link.state == LinkState::Streaming);
            links.len() == 2 && streaming.all(|is_so| is_so)
        })
    });
    let mut listeners = sites.each_ref().map(|site| listen(site, "c"));
    let mut publisher = sites[0].client();
    for number in 0..100 {
        let text = number.to_string();
        publisher.call(&["PUBLISH", "c", &text]);
        for listener in &mut listeners {
            assert_eq!(listener.next_line(), format!("[message c {text}]"));
        }
    }
}

#[test]
fn a_subscriber_that_does_not_read_is_disconnected_without_affecting_others() {
    let site = Site::start(&["--client-output-buffer-limit", "pubsub 4mb 1mb 60"]);
    let slow = listen(&site, "c");
    let mut quick = listen(&site, "c");
    let mut publisher = site.client();
    let message = "x".repeat(1 << 20);
    let listeners = || site.client().info("clients", "pubsub_clients");
    let mut sent = 0;
    until("the slow one is gone", || {
        publisher.call(&["PUBLISH", "c", &message]);
        quick.reply();
        sent += 1;
        listeners().as_deref() == Some("1")
    });
    assert!(sent > 4, "{sent} messages");
    drop(slow);
    drop(quick);
    until("none is left", || listeners().as_deref() == Some("0"));
    assert_eq!(publisher.integer(&["PUBLISH", "c", "x"]), 0);
}

#[test]
fn subscribers_are_disconnected_only_if_they_have_missed_a_message() {
    let (one, two) = pair(&[]);
    let replica = two.start_replica(&[]);
    let mut publisher = one.client();
    let mut listeners = [&two, &replica].map(|site| listen(site, "c"));
    let mut of_events = listen(&two, "__keyevent@0__:set");
    let mut publish = |key: &str| {
        publisher.ok(&["SET", key, "v"]);
        publisher.integer(&["PUBLISH", "c", key]);
    };
    for key in ["before", "after"] {
        publish(key);
        for listener in &mut listeners {
            assert_eq!(listener.next_line(), format!("[message c {key}]"));
        }
        one.client().ok(&["DEBUG", "CUT-LINKS", "100"]);
        one.client().ok(&["SET", "cut", key]);
        two.client().wait_for_value("cut", key);
    }
    one.client().ok(&["DEBUG", "CUT-LINKS", "2000"]);
    publish("missed");
    for (site, listener) in [&two, &replica].into_iter().zip(&mut listeners) {
        assert_eq!(listener.next_reply(), None);
        site.client().expect(&[("GET missed", "v")]);
    }
    of_events.expect(&[("PING", "[pong ]")]);
}
