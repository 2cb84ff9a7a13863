//! Throttled writers and long reads hold up no other client of their I/O thread.

use crate::gate::Gate;
use crate::support::{Client, Site, until};
use std::net::Shutdown;

#[test]
fn throttled_writers_share_one_rate_and_readers_go_on() {
    const WRITERS: usize = 100;
    let gate = Gate::default();
    let site = Site::start_on(&["--io-threads", "1", "--maxmemory", "2mb"], gate.machine());
    let mut reader = site.client();
    reader.ok(&["SET", "small", "v"]);
    // No checkpoint ends, so the value stays in memory, and each further write costs a second.
    gate.hold_syncs("MANIFEST");
    reader.ok(&["SET", "large", &"v".repeat(4 << 20)]);
    until("writers are throttled", || {
        reader.line("MEMORY DOCTOR").contains("are throttled")
    });
    let value = "v".repeat(60_000);
    let mut writers: Vec<Client> = (0..WRITERS).map(|_| site.client()).collect();
    for (number, writer) in writers.iter_mut().enumerate() {
        writer.ask(&["SET", &format!("key:{number}"), &value]);
    }
    let mut written = 0;
    until("each writer has written or waits", || {
        let waiting = site.number("clients", "blocked_clients") as usize;
        written = reader.integer(&["DBSIZE"]) as usize - 2;
        waiting + written >= WRITERS
    });
    let reads = ["PING", "PUBLISH news 1", "MULTI", "GET small", "EXEC"];
    let replies = reads.map(|line| reader.line(line));

    // This client is last in the queue, and gives up.
    let mut impatient = site.client();
    impatient.ask(&["SET", "small", "late"]);
    impatient
        .socket()
        .shutdown(Shutdown::Write)
        .expect("closes its end");
    let throttled_ms = || site.number("persistence", "throttled_ms");
    let before = throttled_ms();
    until("it has waited", || throttled_ms() > before + 3_000);
    gate.open(None);
    assert_eq!(replies, ["PONG", "0", "OK", "QUEUED", "[v]"]);
    assert!(written < WRITERS / 2, "{written} have written");

    reader.ok(&["CONFIG", "SET", "maxmemory", "1gb"]);
    for writer in &mut writers {
        assert_eq!(writer.next_line(), "OK");
    }
    assert_eq!(impatient.next_reply(), None);
    assert_eq!(reader.line("GET small"), "v");
}

/// Starts a server on which a read of all keys takes far longer than an I/O thread allows.
fn with_many_keys() -> Site {
    let site = Site::start(&["--io-threads", "1"]);
    let fill = "for n = 1, 1000 do redis.call('SET', ARGV[1] .. ':' .. n, 'v') end return 0";
    let mut client = site.client();
    let address = format!("127.0.0.1 {}", site.port);
    client.ok(&["CONFIG", "SET", "cluster-emulation", &address]);
    for round in 0..50 {
        client.integer(&["EVAL", fill, "0", &round.to_string()]);
    }
    site
}

#[test]
fn other_clients_are_served_during_a_read_of_all_keys() {
    let site = with_many_keys();
    let mut reader = site.client();
    let mut other = site.client();
    let digest = reader.line("DEBUG DIGEST");
    let slot = reader.line("CLUSTER KEYSLOT 7:7");
    reader.ok(&["MULTI"]);
    let count = format!("CLUSTER COUNTKEYSINSLOT {slot}");
    reader.line(&count);
    let counted = reader.line("EXEC");
    for (command, reply) in [
        ("KEYS 7:7", "[7:7]"),
        ("SCAN 0 MATCH 7:7 COUNT 1000000", "[0 [7:7]]"),
        (&count, counted.trim_matches(['[', ']'])),
        ("DEBUG DIGEST", &digest),
    ] {
        // The name is visible only while the command runs.
        let request = format!("CLIENT SETNAME reading\r\n{command}\r\nCLIENT SETNAME done\r\n");
        until(command, || {
            reader.send(request.as_bytes());
            assert_eq!(reader.next_line(), "OK");
            let clients = other.line("CLIENT LIST");
            assert_eq!(reader.next_line(), reply);
            assert_eq!(reader.next_line(), "OK");
            clients.contains("name=reading")
        });
    }

    other.ok(&[
        "CONFIG",
        "SET",
        "client-output-buffer-limit",
        "normal 500kb 0 0",
    ]);
    reader.ask_line("KEYS *");
    assert_eq!(reader.next_reply(), None, "the reply exceeds its limit");
}

#[test]
fn a_script_does_not_wait_for_its_own_locks_to_count_the_keys_of_a_slot() {
    let site = with_many_keys();
    let mut client = site.client();
    let script = "return redis.call('CLUSTER', 'COUNTKEYSINSLOT', 1)";
    let count = client.integer(&["CLUSTER", "COUNTKEYSINSLOT", "1"]);
    assert_eq!(client.integer(&["EVAL", script, "0"]), count);
    client.ask(&["EVAL", script, "1", "key"]);
    assert!(client.next_line().contains("not allowed"));
}
