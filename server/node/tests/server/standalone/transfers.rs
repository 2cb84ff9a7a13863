//! `MOVE` and `MIGRATE` in quorum mode. A moved key is in one database. A migrated one may be on both servers, but
//! never on neither.

use super::pair_by_command;
use crate::elections::{await_group, prepare, start};
use crate::quorum::{await_voters, cut_links, group, promote, send_alone, shorten_timeout};
use crate::support::{Site, assert_error, converged, until};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tandem_proto::StoredDatabase;

#[test]
fn move_has_the_replies_and_the_events_of_redis() {
    let [primary, replica, _third] = group(&["--notify-keyspace-events", "Eg"]);
    let mut listener = primary.client();
    listener.call_line("PSUBSCRIBE __keyevent@*");
    primary.client().expect(&[
        ("MSET key 1 taken 1", "OK"),
        ("MOVE key 1", "1"),
        ("MOVE key 1", "0"),
        ("SELECT 1", "OK"),
        ("SET taken 2", "OK"),
        ("MOVE taken 0", "0"),
        ("MOVE key 99", "ERR DB index is out of range"),
        ("MGET key taken", "[1 2]"),
        ("DEL taken", "1"),
    ]);
    for event in ["0__:move_from key]", "1__:move_to key]", "1__:del taken]"] {
        let message = listener.next_line();
        assert!(message.ends_with(event), "{message}");
    }
    converged(&primary, &replica);
}

#[test]
fn no_client_sees_a_moving_key_twice() {
    let [primary, _second, _third] = group(&[]);
    let mut mover = primary.client();
    mover.ok(&["SET", "key", "1"]);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let mut reader = primary.client();
        let is_over = &is_over;
        scope.spawn(move || {
            while !is_over.load(Ordering::SeqCst) {
                reader
                    .send(b"MULTI\r\nSELECT 0\r\nEXISTS key\r\nSELECT 1\r\nEXISTS key\r\nEXEC\r\n");
                let seen = (0..6).map(|_| reader.next_line()).last().unwrap();
                assert!(seen == "[OK 1 OK 0]" || seen == "[OK 0 OK 1]", "{seen}");
            }
        });
        let replies: Vec<String> = (0..100)
            .map(|round| {
                mover.line(&format!("SELECT {}", round % 2));
                mover.line(&format!("MOVE key {}", (round + 1) % 2))
            })
            .collect();
        is_over.store(true, Ordering::SeqCst);
        assert_eq!(replies, ["1"; 100]);
    });
}

#[test]
fn a_pause_of_writes_during_a_move_delays_no_read() {
    let [primary, _second, _third] = group(&[]);
    let [mut mover, mut pauser, mut reader] = [(); 3].map(|()| primary.client());
    mover.ok(&["SET", "key", "1"]);
    for round in 0..100 {
        mover.line(&format!("SELECT {}", round % 2));
        mover.ask_line(&format!("MOVE key {}", (round + 1) % 2));
        // The pause meets each step of the move in some round.
        std::thread::sleep(Duration::from_micros(20 * round));
        reader.ask_line("GET other");
        pauser.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
        assert_eq!(reader.next_line(), "nil");
        reader.send(b"MULTI\r\nSELECT 0\r\nEXISTS key\r\nSELECT 1\r\nEXISTS key\r\nEXEC\r\n");
        let seen = (0..6).map(|_| reader.next_line()).last().unwrap();
        assert!(seen == "[OK 1 OK 0]" || seen == "[OK 0 OK 1]", "{seen}");
        pauser.ok(&["CLIENT", "UNPAUSE"]);
        assert_eq!(mover.next_line(), "1");
    }
}

#[test]
fn a_cut_over_finds_no_half_of_a_move() {
    let [primary, _second, _third] = group(&[]);
    primary.client().ok(&["SET", "key", "1"]);
    let mut mover = send_alone(&primary, "MOVE key 1");
    let keys = |number| primary.database(StoredDatabase(number)).cells.keys();
    until("the key is moved without a majority", || {
        [keys(0), keys(1)] == [0, 1]
    });
    cut_links(&primary, "0");
    assert_eq!(mover.next_line(), "1", "the reply to DBSIZE");
    assert_eq!([mover.next_line(), mover.next_line()], ["OK", "1"]);
    assert_eq!([keys(0), keys(1)], [0, 1]);
}

#[test]
fn a_switchover_interrupts_no_move() {
    let sites = start(prepare::<3>());
    let mut primary = &sites[0];
    primary.client().ok(&["SET", "key", "1"]);
    for _ in 0..5 {
        let mut mover = primary.client();
        mover.send(&b"SELECT 0\r\nMOVE key 1\r\nSELECT 1\r\nMOVE key 0\r\n".repeat(500));
        (0..20).for_each(|_| drop(mover.reply()));
        primary.client().ok(&["FAILOVER"]);
        until("the primary has stepped down", || {
            !primary.status().writable
        });
        primary = &sites[await_group(&sites)];
        let keys = |number| primary.database(StoredDatabase(number)).cells.keys();
        assert_eq!(keys(0) + keys(1), 1);
    }
}

#[test]
fn a_move_that_no_majority_has_is_discarded_as_a_whole() {
    let [old, new, _third] = group(&[]);
    old.client().ok(&["SET", "key", "1"]);
    converged(&old, &new);
    let _mover = send_alone(&old, "MOVE key 1");
    let keys = |site: &Site| [0, 1].map(|it| site.database(StoredDatabase(it)).cells.keys());
    until("the key is moved", || keys(&old) == [0, 1]);
    promote(&new);
    cut_links(&old, "0");
    await_voters(&new, 3);
    assert_eq!([keys(&old), keys(&new)], [[1, 0]; 2]);
}

#[test]
fn move_works_in_transactions_and_scripts() {
    let [primary, replica, _third] = group(&[]);
    let mut client = primary.client();
    client.expect(&[
        ("MSET one 1 two 2", "OK"),
        ("MULTI", "OK"),
        ("MOVE one 1", "QUEUED"),
        ("EXEC", "[1]"),
        ("EVAL return(redis.call('MOVE','two',1)) 0", "1"),
        ("DBSIZE", "0"),
        ("SELECT 1", "OK"),
        ("MGET one two", "[1 2]"),
    ]);
    converged(&primary, &replica);
}

#[test]
fn migrate_sends_only_what_a_majority_has() {
    let [primary, replica, _third] = group(&[]);
    let target = Site::start(&[]);
    let migrate = |key: &str| format!("MIGRATE 127.0.0.1 {} {key} 0 60000", target.port);
    primary.client().expect(&[
        ("SET key 1", "OK"),
        (&migrate("key"), "OK"),
        ("EXISTS key", "0"),
    ]);
    converged(&primary, &replica);

    let mut client = send_alone(&primary, &format!("SET lost 1\r\n{}", migrate("lost")));
    shorten_timeout(&primary);
    assert_error(&client.reply(), "UNCERTAIN");
    target.client().expect(&[("KEYS *", "[key]")]);
}

#[test]
fn a_mover_that_reads_no_replies_pauses_nobody() {
    let [primary, _second, _third] = group(&[]);
    let mut mover = primary.client();
    mover.send(b"HELLO 3\r\nSUBSCRIBE news\r\n");
    let mut publisher = primary.client();
    until("the mover has subscribed", || {
        publisher.line("PUBLISH news first") == "1"
    });
    mover.send(&b"MOVE missing 1\r\n".repeat(2_000));
    let message = "x".repeat(1 << 20);
    for _ in 0..12 {
        publisher.call(&["PUBLISH", "news", &message]);
        publisher.expect(&[("GET key", "nil")]);
    }
}

#[test]
fn a_move_that_times_out_after_its_copy_is_uncertain() {
    let [primary, _second, _third] = group(&[]);
    let mut client = primary.client();
    client.expect(&[("SET key 1", "OK"), ("MOVE key 1", "1"), ("SELECT 1", "OK")]);
    client.expect(&[("MOVE key 0", "1"), ("SELECT 0", "OK")]);
    shorten_timeout(&primary);
    // `send_alone` would add replies that share the fate of the copy.
    client.ok(&["DEBUG", "CUT-LINKS", "60000"]);
    let reply = client.call_line("MOVE key 1");
    // After a stall, the lease has lapsed before the command.
    let has_copied = primary.database(StoredDatabase(1)).cells.keys() == 1;
    assert_error(
        &reply,
        if has_copied {
            "UNCERTAIN"
        } else {
            "NOREPLICAS"
        },
    );
}

#[test]
fn an_acknowledged_move_leaves_no_element_behind_while_another_master_writes() {
    let [primary, _second, _third] = group(&["--server-id", "1"]);
    let other = Site::start(&["--server-id", "2"]);
    pair_by_command(&primary, &other);
    let (mut mover, mut pusher) = (primary.client(), other.client());
    for key in 0..200 {
        mover.line(&format!("RPUSH {key} moved"));
        pusher.ask_line(&format!("RPUSH {key} pushed"));
        let reply = mover.line(&format!("MOVE {key} 1"));
        pusher.reply();
        let left = mover.line(&format!("LRANGE {key} 0 -1"));
        let is_moved = reply == "1" && !left.contains("moved");
        assert!(
            is_moved || reply.starts_with("UNCERTAIN"),
            "{reply}, {left}"
        );
    }
}
