//! Blocking commands: which client is served, when, and by which write.

use super::support::{
    Client, Site, assert_error, bulk, converged, pair, primary_with_replica, simple, until,
};
use std::time::{Duration, Instant};
use tandem_merge::record::RECORD_BYTES_MAX;
use tandem_proto::value::Value;
use tandem_support::tier::assert_within;

fn popped(key: &str, member: &str, score: &str) -> Value {
    Value::Array(vec![bulk(key), bulk(member), bulk(score)])
}

#[test]
fn the_client_that_waits_longest_is_served_first() {
    let site = Site::start(&[]);
    let mut waiting: Vec<Client> = (0..4).map(|_| site.client()).collect();
    for (at, client) in waiting.iter_mut().enumerate() {
        client.ask_line("BZPOPMIN z other 0");
        site.wait_for_blocked(at + 1);
    }
    let mut writer = site.client();
    assert_eq!(writer.integer(&["ZADD", "z", "1", "a"]), 1);
    assert_eq!(waiting[0].reply(), popped("z", "a", "1"));
    // One record serves as many clients as it has elements. Surplus elements stay in the key.
    assert_eq!(writer.integer(&["ZADD", "other", "3", "c", "2", "b"]), 2);
    assert_eq!(waiting[1].reply(), popped("other", "b", "2"));
    assert_eq!(waiting[2].reply(), popped("other", "c", "3"));
    assert_eq!(writer.integer(&["EXISTS", "z", "other"]), 0);
    site.wait_for_blocked(1);
    assert_eq!(writer.integer(&["ZADD", "z", "1", "a", "2", "b"]), 2);
    assert_eq!(waiting[3].reply(), popped("z", "a", "1"));
    assert_eq!(writer.integer(&["ZCARD", "z"]), 1);
    site.wait_for_blocked(0);
    // A client that was served can send further commands.
    assert_eq!(waiting[0].call_line("PING"), simple("PONG"));
}

#[test]
fn existing_content_is_returned_at_once_and_a_transaction_never_blocks() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.integer(&["ZADD", "z", "1", "a", "2", "b"]);
    assert_eq!(client.call_line("BZPOPMAX none z 0"), popped("z", "b", "2"));
    let found = client.call_line("BZMPOP 0 2 none z MIN COUNT 5");
    let members = Value::Array(vec![Value::Array(vec![bulk("a"), bulk("1")])]);
    assert_eq!(found, Value::Array(vec![bulk("z"), members]));
    client.ok(&["MULTI"]);
    client.ask_line("BZPOPMIN z 0");
    client.reply();
    assert_eq!(client.call_line("EXEC"), Value::Array(vec![Value::Null]));
    for (line, refusal) in [
        ("BZPOPMIN z x", "ERR timeout is not a float or out of range"),
        ("BZPOPMIN z -1", "ERR timeout is negative"),
        ("BZMPOP 0 0 z MIN", "ERR numkeys should be greater than 0"),
        ("BZMPOP -1 1 z MIN", "ERR timeout is negative"),
    ] {
        assert_eq!(client.call_line(line).as_error(), Some(refusal), "{line}");
    }
}

#[test]
fn a_wait_ends_by_timeout_unblock_or_disconnection() {
    let site = Site::start(&[]);
    let (mut client, mut other) = (site.client(), site.client());
    let begun = Instant::now();
    assert_eq!(client.call_line("BZPOPMIN z 0.05"), Value::Null);
    let took = begun.elapsed();
    assert!(took >= Duration::from_millis(50), "{took:?}");
    assert_within(took, Duration::from_secs(1), "the timeout");
    let id = client.integer(&["CLIENT", "ID"]).to_string();
    for (words, is_error) in [(&["TIMEOUT"][..], false), (&["ERROR"], true), (&[], false)] {
        client.ask_line("BZPOPMIN z 0");
        site.wait_for_blocked(1);
        let command = [&["CLIENT", "UNBLOCK", &id], words].concat();
        assert_eq!(other.integer(&command), 1);
        assert_eq!(client.reply().as_error().is_some(), is_error);
        assert_eq!(
            other.integer(&command),
            0,
            "the client is no longer blocked"
        );
    }
    client.ask_line("BZPOPMIN z 0");
    site.wait_for_blocked(1);
    drop(client);
    let begun = Instant::now();
    site.wait_for_blocked(0);
    assert_within(begun.elapsed(), Duration::from_millis(500), "noticing it");
    assert_eq!(other.integer(&["ZADD", "z", "1", "a"]), 1);
    assert_eq!(
        other.integer(&["ZCARD", "z"]),
        1,
        "the dead client took nothing"
    );
}

#[test]
fn a_transaction_serves_blocked_clients_after_it_ends() {
    let site = Site::start(&[]);
    let (mut waiting, mut writer) = (site.client(), site.client());
    waiting.ask_line("BZPOPMIN z 0");
    site.wait_for_blocked(1);
    writer.ok(&["MULTI"]);
    for line in [
        "ZADD z 5 a",
        "ZREM z a",
        "ZADD z 3 b",
        "ZADD z 1 c",
        "ZCARD z",
    ] {
        writer.call_line(line);
    }
    let answers = writer.call_line("EXEC");
    assert_eq!(
        answers.as_elements().expect("answers")[4],
        Value::Integer(2)
    );
    assert_eq!(waiting.reply(), popped("z", "c", "1"));
    // A value of another type does not wake the client.
    waiting.ask_line("BZPOPMIN k 0");
    site.wait_for_blocked(1);
    writer.ok(&["SET", "k", "v"]);
    writer.integer(&["DEL", "k"]);
    writer.integer(&["ZADD", "y", "1", "a"]);
    writer.ok(&["RENAME", "y", "k"]);
    assert_eq!(waiting.reply(), popped("k", "a", "1"));
}

#[test]
fn a_replicated_write_serves_a_client_and_a_demotion_unblocks_it() {
    let (one, two) = pair(&[]);
    let mut waiting = one.client();
    waiting.ask_line("BZPOPMIN z 0");
    one.wait_for_blocked(1);
    two.client().integer(&["ZADD", "z", "1", "a"]);
    assert_eq!(waiting.reply(), popped("z", "a", "1"));
    converged(&one, &two);
    assert_eq!(two.client().integer(&["EXISTS", "z"]), 0);

    let (primary, replica) = primary_with_replica(&[]);
    let mut waiting = primary.client();
    waiting.ask_line("BZPOPMIN z 0");
    primary.wait_for_blocked(1);
    primary.follow(&replica);
    assert_error(&waiting.reply(), "UNBLOCKED");
}

#[test]
fn a_move_serves_clients_blocked_on_its_target() {
    let site = Site::start(&[]);
    let mut last = site.client();
    last.ask_line("BLPOP end 0");
    site.wait_for_blocked(1);
    // Use eight keys, so that several shards are involved.
    let mut movers: Vec<Client> = Vec::new();
    for at in 0..8 {
        let mut client = site.client();
        let target = if at == 7 {
            "end".to_owned()
        } else {
            format!("l{}", at + 1)
        };
        client.ask_line(&format!("BLMOVE l{at} {target} LEFT RIGHT 0"));
        site.wait_for_blocked(at + 2);
        movers.push(client);
    }
    let mut writer = site.client();
    assert_eq!(writer.integer(&["RPUSH", "l0", "a", "b"]), 2);
    for mover in &mut movers {
        assert_eq!(mover.reply(), bulk("a"));
    }
    assert_eq!(last.reply(), Value::Array(vec![bulk("end"), bulk("a")]));
    assert_eq!(writer.integer(&["LLEN", "l0"]), 1);
    // A move to a target of another type fails, and leaves the element in the source.
    writer.ok(&["SET", "s", "v"]);
    last.ask_line("BRPOPLPUSH l9 s 0");
    site.wait_for_blocked(1);
    assert_eq!(writer.integer(&["RPUSH", "l9", "c"]), 1);
    assert_error(&last.reply(), "WRONGTYPE");
    assert_eq!(writer.integer(&["LLEN", "l9"]), 1);
}

#[test]
fn several_elements_are_popped_at_once() {
    let site = Site::start(&[]);
    let (mut first, mut second) = (site.client(), site.client());
    first.ask_line("BLMPOP 0 2 l m RIGHT COUNT 2");
    site.wait_for_blocked(1);
    second.ask_line("BRPOP m l 0");
    site.wait_for_blocked(2);
    assert_eq!(
        site.client().integer(&["RPUSH", "m", "a", "b", "c", "d"]),
        4
    );
    let taken = Value::Array(vec![bulk("d"), bulk("c")]);
    assert_eq!(first.reply(), Value::Array(vec![bulk("m"), taken]));
    assert_eq!(second.reply(), Value::Array(vec![bulk("m"), bulk("b")]));
    assert_eq!(site.client().integer(&["LLEN", "m"]), 1);
}

/// Writers and waiters race: every member is popped exactly once, and no client stays blocked on a key with content.
#[test]
fn no_wake_up_is_lost() {
    const MEMBERS: usize = 4000;
    let site = Site::start(&["--io-threads", "4"]);
    let port = site.port;
    let poppers = (0..4).map(|_| {
        std::thread::spawn(move || {
            let mut client = Client::connect(port);
            let mut popped = Vec::new();
            loop {
                let reply = client.call_line("BZPOPMIN a b c 10");
                let parts = reply.as_elements().expect("a member in time").to_vec();
                let member = parts[1].as_str().expect("text").to_owned();
                if member == "end" {
                    return popped;
                }
                popped.push(member);
            }
        })
    });
    let poppers: Vec<_> = poppers.collect();
    let writers = (0..3).map(|writer| {
        std::thread::spawn(move || {
            let mut client = Client::connect(port);
            for n in 0..MEMBERS / 2 {
                let key = ["a", "b", "c"][(n + writer) % 3];
                client.integer(&["ZADD", key, "1", &format!("{writer}:{n}")]);
            }
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.join().expect("a writer");
    }
    let mut client = site.client();
    for _ in &poppers {
        until("the last member is taken", || {
            client.integer(&["EXISTS", "a", "b", "c"]) == 0
        });
        client.integer(&["ZADD", "a", "9", "end"]);
    }
    let mut all: Vec<String> = poppers
        .into_iter()
        .flat_map(|popper| popper.join().expect("a popper"))
        .collect();
    assert_eq!(all.len(), 3 * (MEMBERS / 2));
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), 3 * (MEMBERS / 2), "each of them once");
}

#[test]
fn a_group_reader_gets_an_error_when_its_group_is_gone() {
    let site = Site::start(&[]);
    let (mut admin, mut reader) = (site.client(), site.client());
    for (line, code) in [
        ("XGROUP DESTROY s g", "NOGROUP"),
        ("DEL s", "NOGROUP"),
        ("FLUSHALL", "NOGROUP"),
        ("SET s v", "WRONGTYPE"),
    ] {
        admin.expect(&[("XGROUP CREATE s g $ MKSTREAM", "OK")]);
        reader.send(b"XREADGROUP GROUP g c BLOCK 0 STREAMS s >\r\n");
        site.wait_for_blocked(1);
        admin.line(line);
        assert!(reader.next_line().starts_with(code), "{line}");
    }
}

/// Delivers the entry 1-0 of a new stream `s` to the consumer `ann` of a group. Returns the client that did so.
fn deliver_entry(site: &Site, group: &str) -> Client {
    let (mut client, create) = (site.client(), format!("XGROUP CREATE s {group} $ MKSTREAM"));
    client.expect(&[(&create, "OK"), ("XADD s 1 f v", "1-0")]);
    client.line(&format!("XREADGROUP GROUP {group} ann STREAMS s >"));
    client
}

#[test]
fn a_group_reader_claims_an_entry_when_it_becomes_idle() {
    let site = Site::start(&[]);
    let (mut admin, mut reader) = (deliver_entry(&site, "g"), site.client());
    reader.ask_line("XREADGROUP GROUP g bob BLOCK 0 CLAIM 200 STREAMS s >");
    reader.ask_line("PING");
    assert!(claimed_after_ms(&mut reader) >= 200);
    assert_eq!(reader.next_line(), "PONG");
    admin.expect(&[("XPENDING s g", "[1 1-0 1-0 [[bob 1]]]")]);
}

/// Reads a reply that claims the entry 1-0 after its first delivery, and returns its idle time.
fn claimed_after_ms(reader: &mut Client) -> u64 {
    let line = reader.next_line();
    let rest = line.strip_prefix("[[s [[1-0 [f v] ");
    let idle = rest.and_then(|rest| rest.strip_suffix(" 1]]]]")?.parse().ok());
    idle.unwrap_or_else(|| panic!("{line}"))
}

#[test]
fn a_group_reader_claims_an_entry_that_was_delivered_during_its_wait() {
    let site = Site::start(&[]);
    let (mut admin, mut first, mut second) = (site.client(), site.client(), site.client());
    for key in ["s", "t"] {
        admin.line(&format!("XGROUP CREATE {key} g $ MKSTREAM"));
    }
    first.ask_line("XREADGROUP GROUP g ann BLOCK 0 STREAMS s >");
    site.wait_for_blocked(1);
    second.ask_line("XREADGROUP GROUP g bob BLOCK 0 CLAIM 200 STREAMS t s > >");
    site.wait_for_blocked(2);
    admin.line("XADD s 1 f v");
    assert_eq!(first.next_line(), "[[s [[1-0 [f v]]]]]");
    assert!(claimed_after_ms(&mut second) >= 200);
}

#[test]
fn a_group_reader_claims_an_entry_that_xclaim_has_aged() {
    let site = Site::start(&[]);
    let (mut admin, mut reader) = (deliver_entry(&site, "g"), site.client());
    reader.ask_line("XREADGROUP GROUP g bob BLOCK 0 CLAIM 3600000 STREAMS s >");
    site.wait_for_blocked(1);
    admin.line("XCLAIM s g ann 0 1 IDLE 3599800 JUSTID");
    assert!(claimed_after_ms(&mut reader) >= 3_600_000);
}

#[test]
fn a_waiting_consumer_exists_and_claims_a_released_entry() {
    let site = Site::start(&[]);
    let (mut admin, mut reader) = (deliver_entry(&site, "g"), site.client());
    reader.ask_line("XREADGROUP GROUP g bob BLOCK 0 CLAIM 3600000 STREAMS s >");
    site.wait_for_blocked(1);
    admin.expect(&[
        ("XGROUP CREATECONSUMER s g bob", "0"),
        ("XNACK s g FAIL IDS 1 1", "1"),
    ]);
    assert!(claimed_after_ms(&mut reader) >= 3_600_000);
}

#[test]
fn retries_that_claim_nothing_do_not_extend_the_timeout() {
    let site = Site::start(&[]);
    let (mut admin, mut reader) = (deliver_entry(&site, "block"), site.client());
    let begun = Instant::now();
    reader.ask_line("XREADGROUP GROUP block streams BLOCK 4000 CLAIM 3600000 STREAMS s >");
    site.wait_for_blocked(1);
    // Each round schedules a retry, and renews the entry before that is due.
    until("the reader times out", || {
        admin.line("XCLAIM s block ann 0 1 IDLE 3597000 JUSTID");
        admin.info("clients", "blocked_clients").as_deref() == Some("0")
            && begun.elapsed() >= Duration::from_secs(4)
    });
    assert_eq!(reader.reply(), admin.call_line("XREAD STREAMS nothing 0"));
}

#[test]
fn a_replica_serves_a_blocked_xread() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut reader = replica.client();
    reader.ask_line("XREAD BLOCK 0 STREAMS s $");
    replica.wait_for_blocked(1);
    primary.client().expect(&[("XADD s 1-1 f v", "1-1")]);
    assert_eq!(reader.next_line(), "[[s [[1-1 [f v]]]]]");
}

fn run_all(client: &mut Client, lines: &[&str]) {
    client.ok(&["MULTI"]);
    for line in lines {
        client.call_line(line);
    }
    assert!(client.call_line("EXEC").as_elements().is_some());
}

#[test]
fn keys_are_served_in_the_order_in_which_they_got_content() {
    let site = Site::start(&[]);
    let (mut waiting, mut writer) = (site.client(), site.client());
    for (lines, first) in [
        (&["RPUSH a v", "RPUSH b v"][..], "a"),
        (&["RPUSH b v", "RPUSH a v", "RPUSH b v"], "b"),
        (&["DEL a", "LPOP a", "RPUSH b v", "RPUSH a v"], "b"),
    ] {
        waiting.ask_line("BLPOP a b a 0");
        site.wait_for_blocked(1);
        run_all(&mut writer, lines);
        let expected = Value::Array(vec![bulk(first), bulk("v")]);
        assert_eq!(waiting.reply(), expected, "{lines:?}");
        writer.integer(&["DEL", "a", "b"]);
    }
}

#[test]
fn a_write_to_the_target_of_a_move_does_not_let_it_jump_the_queue() {
    let site = Site::start(&[]);
    let [mut first, mut second, mut writer] = [(); 3].map(|()| site.client());
    for (source, target) in [("a", "b"), ("b", "a")] {
        first.ask_line(&format!("BLPOP {source} 0"));
        site.wait_for_blocked(1);
        second.ask_line(&format!("BLMOVE {source} {target} LEFT LEFT 0"));
        site.wait_for_blocked(2);
        let pushes = [format!("RPUSH {target} x"), format!("RPUSH {source} y z")];
        run_all(&mut writer, &[&pushes[0], &pushes[1]]);
        assert_eq!(first.reply(), Value::Array(vec![bulk(source), bulk("y")]));
        assert_eq!(second.reply(), bulk("z"));
        writer.integer(&["DEL", target]);
    }
}

#[test]
fn a_client_that_cannot_be_served_affects_no_other() {
    let site = Site::start(&[]);
    let [mut before, mut failing, mut after, mut writer] = [(); 4].map(|()| site.client());
    // The record for a move of the large element to this key exceeds the limit.
    let (large, target) = ("v".repeat(RECORD_BYTES_MAX - 1_000), "t".repeat(2_000));
    before.ask_line("BLPOP l 0");
    site.wait_for_blocked(1);
    failing.ask_line(&format!("BLMOVE l {target} LEFT LEFT 0"));
    site.wait_for_blocked(2);
    after.ask_line("BRPOP l 0");
    site.wait_for_blocked(3);
    assert_eq!(writer.integer(&["RPUSH", "l", "a", &large, "z"]), 3);
    assert_eq!(before.reply(), Value::Array(vec![bulk("l"), bulk("a")]));
    assert!(failing.reply().as_error().is_some());
    assert_eq!(after.reply(), Value::Array(vec![bulk("l"), bulk("z")]));
    assert_eq!(writer.integer(&["LLEN", "l"]), 1);
}

#[test]
fn moves_to_several_targets_wake_the_clients_of_each() {
    let site = Site::start(&[]);
    let mut writer = site.client();
    let targets: Vec<String> = (0..8).map(|number| format!("target-{number}")).collect();
    let mut clients = Vec::new();
    for target in &targets {
        for line in [
            format!("BLMOVE source {target} LEFT LEFT 0"),
            format!("BLPOP {target} 0"),
        ] {
            let mut client = site.client();
            client.ask_line(&line);
            clients.push(client);
            site.wait_for_blocked(clients.len());
        }
    }
    writer.call_line(&format!("RPUSH source {}", targets.join(" ")));
    for (pair, target) in clients.chunks_mut(2).zip(&targets) {
        assert_eq!(pair[0].reply(), bulk(target));
        assert_eq!(
            pair[1].reply(),
            Value::Array(vec![bulk(target), bulk(target)])
        );
    }
}

#[test]
fn input_after_a_blocked_command_is_kept_and_does_not_hide_a_disconnection() {
    let site = Site::start(&[]);
    let [mut gone, mut staying, mut writer] = [(); 3].map(|()| site.client());
    // More than the socket buffers hold.
    let value = "v".repeat(1 << 20);
    for (count, client) in [(1, &mut gone), (2, &mut staying)] {
        client.ask_line("BLPOP q 0");
        site.wait_for_blocked(count);
        for _ in 0..16 {
            client.ask(&["APPEND", "s", &value]);
        }
    }
    drop(gone);
    site.wait_for_blocked(1);
    writer.integer(&["RPUSH", "q", "job"]);
    assert_eq!(staying.reply(), Value::Array(vec![bulk("q"), bulk("job")]));
    for count in 1..=16 {
        assert_eq!(staying.reply(), Value::Integer(count << 20));
    }
}

#[test]
fn a_blocked_client_is_disconnected_when_its_input_reaches_the_limit() {
    let site = Site::start(&["--client-query-buffer-limit", "1mb"]);
    let [mut eager, mut writer] = [(); 2].map(|()| site.client());
    eager.ask_line("BLPOP q 0");
    site.wait_for_blocked(1);
    eager.send(&b"PING\r\n".repeat(1_000));
    until("the input is reported", || {
        writer.text(&["CLIENT", "LIST"]).contains(" qbuf=6000 ")
    });
    // The server may close the connection before all of it is sent.
    drop(std::io::Write::write_all(
        &mut eager.socket(),
        &b"PING\r\n".repeat(200_000),
    ));
    site.wait_for_blocked(0);
    writer.expect(&[("RPUSH q job", "1"), ("LLEN q", "1")]);
}

#[test]
fn a_move_of_an_exact_count_waits_until_the_list_is_long_enough() {
    let site = Site::start(&[]);
    let [mut large, mut small, mut writer] = [(); 3].map(|()| site.client());
    large.ask_line("BLMOVEM l m LEFT RIGHT 0 EXACTLY 3 BULK");
    site.wait_for_blocked(1);
    small.ask_line("BLMOVEM l m LEFT RIGHT 0 COUNT 5 BULK");
    site.wait_for_blocked(2);
    writer.line("RPUSH l a b");
    assert_eq!(small.next_line(), "[a b]");
    writer.line("RPUSH l c e");
    small.ask_line("BLMOVEM l m LEFT RIGHT 0.01 EXACTLY 3 BULK");
    assert_eq!(small.reply_bytes(), b"*-1\r\n");
    writer.line("LINSERT l AFTER c d");
    assert_eq!(large.next_line(), "[c d e]");
    writer.expect(&[("LRANGE m 0 -1", "[a b c d e]")]);
}

#[test]
fn a_group_that_waits_for_a_stream_learns_of_its_expiry() {
    let site = Site::start(&[]);
    for is_set_first in [true, false] {
        let mut writer = site.client();
        writer.ok(&["XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"]);
        let mut reader = site.client();
        if is_set_first {
            reader.send(b"PEXPIRE s 300\r\nXREADGROUP GROUP g c BLOCK 0 STREAMS s >\r\n");
            reader.reply();
        } else {
            reader.ask_line("XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
            site.wait_for_blocked(1);
            writer.integer(&["PEXPIRE", "s", "50"]);
        }
        let reply = reader.next_line();
        assert!(
            reply.contains("NOGROUP") || reply.contains("UNBLOCKED"),
            "{reply}"
        );
    }
}

#[test]
fn a_group_that_waits_for_a_stream_learns_of_its_eviction() {
    let site = Site::start(&[]);
    let mut writer = site.client();
    writer.ok(&["XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"]);
    let mut reader = site.client();
    reader.ask_line("XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    site.wait_for_blocked(1);
    writer.expect(&[("CONFIG SET maxmemory-policy allkeys-lru maxdata 1", "OK")]);
    let reply = reader.next_line();
    assert!(
        reply.contains("NOGROUP") || reply.contains("UNBLOCKED"),
        "{reply}"
    );
}
