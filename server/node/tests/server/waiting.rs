//! What clients see of a quorum that has lost its majority: delays and closed connections, and errors only on request.

use crate::quorum::{await_voters, cut_links, promote, send_alone, shorten_timeout, start_voters};
use crate::support::{Client, Site, assert_error, until};
use std::net::Shutdown;
use tandem_proto::value::Value;

/// Starts three voters with the default settings. The first is the primary.
pub(crate) fn default_group() -> [Site; 3] {
    start_voters(&[], &Default::default())
}

pub(crate) fn await_loss(primary: &Site) {
    until("the primary reports the loss of its majority", || {
        let status = primary.status();
        status.leader().is_some_and(|it| it.has_lost_majority)
    });
}

fn blocked_on(site: &Site, line: &str) -> Client {
    let before = site.number("clients", "blocked_clients");
    let mut client = site.client();
    client.ask_line(line);
    site.wait_for_blocked(before as usize + 1);
    client
}

/// Returns a blocked client, and a command that ends its wait like a timeout.
fn idle_worker(site: &Site) -> (Client, String) {
    let before = site.number("clients", "blocked_clients");
    let mut client = site.client();
    let id = client.line("CLIENT ID");
    client.ask_line("BRPOP none 0");
    site.wait_for_blocked(before as usize + 1);
    (client, format!("CLIENT UNBLOCK {id} TIMEOUT"))
}

#[test]
fn replies_and_new_commands_wait_until_the_majority_returns() {
    let [primary, _second, _third] = default_group();
    let mut subscriber = primary.client();
    subscriber.line("SUBSCRIBE news");
    let mut worker = blocked_on(&primary, "BRPOP jobs 0");
    let (mut idle, time_out) = idle_worker(&primary);
    let mut producer = send_alone(&primary, "RPUSH jobs job\r\nPUBLISH news pushed");
    primary.client().expect(&[(&time_out, "1")]);
    await_loss(&primary);

    let exchanges = [
        ("SET key 1", vec!["OK"]),
        ("LLEN jobs", vec!["0"]),
        ("EVAL return(7) 0", vec!["7"]),
        ("MULTI\r\nINCR id\r\nEXEC", vec!["OK", "QUEUED", "[1]"]),
    ];
    let waiting = exchanges.map(|(lines, replies)| {
        let mut client = primary.client();
        client.expect(&[("PING", "PONG"), ("SELECT 0", "OK")]);
        client.send(format!("{lines}\r\n").as_bytes());
        (client, replies)
    });
    // The operator is not held up.
    let mut operator = primary.client();
    operator.fails_with(&["DUP", "PAUSE", "any"], "NOREPLICAS");

    cut_links(&primary, "1");
    assert_eq!(worker.next_line(), "[jobs job]");
    assert_eq!(idle.next_line(), "nil");
    assert_eq!(subscriber.next_line(), "[message news pushed]");
    assert_eq!(
        [(); 4].map(|()| producer.next_line()),
        ["0", "OK", "1", "1"]
    );
    for (mut client, replies) in waiting {
        for reply in replies {
            assert_eq!(client.next_line(), reply);
        }
    }
}

#[test]
fn a_waiting_command_whose_client_has_given_up_takes_no_job() {
    let [primary, _second, _third] = default_group();
    primary.client().expect(&[("RPUSH jobs job", "1")]);
    cut_links(&primary, "60000");
    await_loss(&primary);
    let mut worker = primary.client();
    worker.expect(&[("PING", "PONG")]);
    worker.ask_line("BRPOP jobs 0");
    worker.socket().shutdown(Shutdown::Write).expect("closes");
    assert_eq!(worker.next_reply(), None);

    cut_links(&primary, "1");
    primary.client().expect(&[("LLEN jobs", "1")]);
}

#[test]
fn a_replaced_primary_closes_its_waiting_clients_without_an_error() {
    let [old, new, _third] = default_group();
    let mut worker = blocked_on(&old, "BRPOP jobs 0");
    let mut idle = blocked_on(&old, "BRPOP none 0");
    let mut producer = send_alone(&old, "RPUSH jobs job");
    old.wait_for_blocked(1);
    promote(&new);
    for client in [&mut worker, &mut idle, &mut producer] {
        assert_eq!(client.next_reply(), None);
    }
    cut_links(&old, "1");
    await_voters(&new, 2);
}

#[test]
fn with_a_quorum_timeout_only_a_write_is_uncertain() {
    let [primary, _second, _third] = default_group();
    let (mut idle, time_out) = idle_worker(&primary);
    let mut publisher = send_alone(
        &primary,
        &format!("PUBLISH news 1\r\nSET key 1\r\n{time_out}"),
    );
    shorten_timeout(&primary);
    assert_error(&publisher.reply(), "UNCERTAIN");
    assert_error(&idle.reply(), "MASTERDOWN");
    assert_eq!(idle.next_reply(), None);
}

#[test]
fn a_quorum_timeout_can_be_set_and_removed_while_clients_wait() {
    let [primary, _second, _third] = default_group();
    let mut writer = send_alone(&primary, "SET key 1");
    let mut admin = primary.client();
    admin.expect(&[("CONFIG GET quorum-timeout", "[quorum-timeout 0]")]);
    await_loss(&primary);
    admin.ok(&["CONFIG", "SET", "quorum-timeout", "3000"]);
    assert_error(&writer.reply(), "UNCERTAIN");
    admin.fails_with(&["INCR", "key"], "NOREPLICAS");

    admin.ok(&["CONFIG", "SET", "quorum-timeout", "0"]);
    admin.ask(&["INCR", "key"]);
    cut_links(&primary, "1");
    assert_eq!(admin.reply(), Value::Integer(2));
}
