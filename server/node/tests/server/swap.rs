//! `SWAPDB`: clients, restarts, replicas and backups follow a swap, and other writers exclude it.

use super::support::{Client, Site, converged, pair, primary_with_replica, until, wait_for_link};
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_config::Config;
use tandem_node::process::start::Running;
use tandem_proto::StoredDatabase;
use tandem_proto::value::Value;
use tandem_support::stop::Stop;

fn client_of(site: &Site, number: &str) -> Client {
    let mut client = site.client();
    client.ok(&["SELECT", number]);
    client
}

/// Sets `k` to `a`, `b` and `c` in the first three databases.
fn fill(site: &Site) {
    for (number, value) in [("0", "a"), ("1", "b"), ("2", "c")] {
        client_of(site, number).ok(&["SET", "k", value]);
    }
}

fn values(site: &Site) -> [String; 3] {
    ["0", "1", "2"].map(|number| client_of(site, number).line("GET k"))
}

/// Returns the frames of the backup of a database.
fn backup(client: &mut Client, number: &str) -> Vec<u8> {
    let mut frames = Vec::new();
    loop {
        match client.call(&["TANDEM", "BACKUP", number]) {
            Value::Bulk(piece) if piece.is_empty() => return frames,
            Value::Bulk(piece) => frames.extend(piece),
            other => panic!("not a piece: {other:?}"),
        }
    }
}

#[test]
fn commands_transactions_and_scripts_use_the_new_numbers() {
    let site = Site::start(&[]);
    fill(&site);
    let (mut zero, mut one) = (site.client(), client_of(&site, "1"));
    zero.expect(&[
        ("SWAPDB x 1", "ERR invalid first DB index"),
        ("SWAPDB 99 4294967296", "ERR invalid second DB index"),
        ("SWAPDB -1 0", "ERR DB index is out of range"),
        ("SWAPDB 0 16", "ERR DB index is out of range"),
        ("SWAPDB 1 1", "OK"),
        ("SWAPDB 0 1", "OK"),
        ("GET k", "b"),
        (
            "MOVE k 0",
            "ERR source and destination objects are the same",
        ),
        ("COPY k copy DB 1", "1"),
        ("MULTI", "OK"),
        ("COPY k moved DB 0", "QUEUED"),
        ("MOVE moved 1", "QUEUED"),
        ("SELECT 1", "QUEUED"),
        ("MGET k copy moved", "QUEUED"),
        ("EXEC", "[1 1 OK [a b b]]"),
        ("RESET", "RESET"),
        ("GET k", "b"),
    ]);
    let script = "redis.call('select', 0) return redis.call('get', 'k')";
    assert_eq!(one.text(&["EVAL", script, "0"]), "b");
    assert_eq!(one.line("GET k"), "a");
    assert!(one.line("CLIENT INFO").contains(" db=1 "));
    let keyspace = zero.text(&["INFO", "keyspace"]);
    assert!(keyspace.contains("db0:keys=1,") && keyspace.contains("db1:keys=3,"));
    zero.expect(&[("SWAPDB 1 2", "OK"), ("FLUSHDB", "OK")]);
    assert_eq!(values(&site), ["nil", "c", "a"]);
}

#[test]
fn events_monitors_and_caches_use_the_new_numbers() {
    let site = Site::start(&["--notify-keyspace-events", "KA"]);
    let [mut client, mut listener, mut monitor, mut cache] = [(); 4].map(|()| site.client());
    cache.line("HELLO 3");
    cache.expect(&[("CLIENT TRACKING ON", "OK"), ("GET k", "nil")]);
    listener.line("PSUBSCRIBE *");
    client.ok(&["SWAPDB", "0", "5"]);
    assert_eq!(cache.next_line(), "[invalidate nil]");
    monitor.ok(&["MONITOR"]);
    client.expect(&[("SET k v", "OK"), ("MOVE k 5", "1")]);
    assert!(monitor.next_line().contains(" [0 127.0.0.1:"));
    for event in ["0__:k set", "0__:k move_from", "5__:k move_to"] {
        let expected = format!("[pmessage * __keyspace@{event}]");
        assert_eq!(listener.next_line(), expected);
    }
}

#[test]
fn a_swap_changes_the_watched_keys_that_exist_in_either_database() {
    let site = Site::start(&[]);
    fill(&site);
    let mut client = site.client();
    for (key, other, result) in [
        ("k", "1", "nil"),
        ("absent", "1", "[PONG]"),
        ("k", "7", "nil"),
        ("k", "7", "nil"),
    ] {
        client.ok(&["WATCH", key]);
        site.client().ok(&["SWAPDB", "0", other]);
        client.expect(&[("MULTI", "OK"), ("PING", "QUEUED"), ("EXEC", result)]);
    }
}

#[test]
fn blocked_clients_wait_in_the_database_that_has_their_number() {
    let site = Site::start(&[]);
    let [mut served, mut waiting, mut timed, mut reader] = [(); 4].map(|()| site.client());
    let mut one = client_of(&site, "1");
    one.expect(&[("RPUSH ready x", "1"), ("XADD s 1-1 f v", "1-1")]);
    served.ask(&["BLPOP", "ready", "0"]);
    waiting.ask(&["BLMPOP", "15", "1", "later", "LEFT"]);
    reader.ask(&["XREAD", "BLOCK", "0", "STREAMS", "s", "$"]);
    site.wait_for_blocked(3);
    timed.ask(&["BLPOP", "never", "0.3"]);
    one.expect(&[
        ("SWAPDB 0 1", "OK"),
        ("RPUSH later wrong", "1"),
        ("SELECT 0", "OK"),
        ("RPUSH later right", "1"),
    ]);
    assert_eq!(served.next_line(), "[ready x]");
    assert_eq!(waiting.next_line(), "[later [right]]");
    assert_eq!(reader.next_line(), "[[s [[1-1 [f v]]]]]");
    assert_eq!(timed.next_line(), "nil");
}

#[test]
fn readers_never_see_the_flush_of_the_data_that_was_swapped_out() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut builder = client_of(&primary, "1");
    fill(&primary);
    converged(&primary, &replica);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for mut reader in [primary.client(), replica.client()] {
            let is_done = &is_done;
            scope.spawn(move || {
                while !is_done.load(Ordering::Relaxed) {
                    assert_ne!(reader.line("GET k"), "nil");
                }
            });
        }
        let _stop = Stop(&is_done);
        let round = ["SET k next", "SWAPDB 0 1", "FLUSHDB"];
        let rounds: Vec<_> = (0..30).map(|_| round.map(|it| builder.line(it))).collect();
        assert_eq!(rounds, [["OK"; 3]; 30]);
    });
    // Earlier numberings do not accumulate.
    assert!(
        primary
            .database(StoredDatabase(0))
            .commit()
            .history
            .ends
            .len()
            <= 2
    );
}

#[test]
fn a_swap_survives_flushes_restarts_full_resyncs_and_a_promotion() {
    let (mut primary, mut replica) = primary_with_replica(&[]);
    fill(&primary);
    primary.client().expect(&[
        ("SWAPDB 0 1", "OK"),
        ("SWAPDB 1 2", "OK"),
        ("FLUSHDB", "OK"),
        ("SET k d", "OK"),
        ("WAIT 1 0", "1"),
        ("DEBUG CHECKPOINT", "OK"),
    ]);
    converged(&primary, &replica);
    assert!(replica.client().line("SWAPDB 0 1").starts_with("READONLY"));
    primary.restart();
    replica.restart();
    // A forced resync also discards the swaps of the receiver.
    let late = Site::start(&[]);
    late.client().ok(&["SWAPDB", "0", "2"]);
    let port = primary.port_text();
    late.client().ok(&["SLAVEOF", "127.0.0.1", &port, "force"]);
    converged(&primary, &late);
    for site in [&primary, &replica, &late] {
        assert_eq!(values(site), ["d", "c", "a"]);
    }
    primary.end();
    let mut client = replica.client();
    client.expect(&[("REPLICAOF NO ONE", "OK"), ("SWAPDB 2 0", "OK")]);
    assert_eq!(values(&replica), ["a", "c", "d"]);
}

#[test]
fn either_log_is_enough_for_a_swap_and_passes_it_on() {
    for (behind, ahead) in [("db0", 1), ("db1", 0)] {
        let mut site = Site::start(&[]);
        fill(&site);
        site.end();
        let (directory, copy) = (site.directory().join(behind), tempfile::tempdir().unwrap());
        let mut command = std::process::Command::new("cp");
        let copied = command.arg("-r").arg(&directory).arg(copy.path()).status();
        assert!(copied.unwrap().success());
        site.begin();
        site.client().ok(&["SWAPDB", "0", "1"]);
        site.end();
        std::fs::remove_dir_all(&directory).unwrap();
        std::fs::rename(copy.path().join(behind), &directory).unwrap();
        site.begin();
        assert_eq!(values(&site), ["b", "a", "c"]);

        // The log that lacked the swap has it by its next write, for a replica that gets only this log.
        client_of(&site, &ahead.to_string()).ok(&["SET", "k", "new"]);
        site.end();
        for other in [ahead, 2, 256] {
            drop(std::fs::remove_dir_all(
                site.directory().join(format!("db{other}")),
            ));
        }
        // The identity lists the removed databases if it was saved in time.
        site.configure(&["--accept-damaged-data", "yes"]);
        site.begin();
        assert_eq!(client_of(&site, &ahead.to_string()).line("GET k"), "new");
    }
}

#[test]
fn a_backup_has_the_numbers_of_clients_and_no_swap() {
    let (site, target) = (Site::start(&[]), Site::start(&[]));
    fill(&site);
    fill(&target);
    let mut early = site.client();
    early.ok(&["SWAPDB", "0", "1"]);
    assert!(early.line("TANDEM BACKUP 0").contains("repeat the backup"));
    let frames = backup(&mut site.client(), "0");
    let mut client = target.client();
    client.ok(&["SWAPDB", "2", "7"]);
    // The numbering of the source is the newer one.
    site.client().ok(&["SWAPDB", "1", "2"]);
    let later = backup(&mut site.client(), "1");
    for (number, frames) in [(b"2", &frames), (b"3", &later)] {
        let restore: [&[u8]; 5] = [b"TANDEM", b"RESTORE", number, number, frames];
        assert_eq!(client.text(&restore), "done");
    }
    assert_eq!(values(&target), ["a", "b", "b"]);
    assert_eq!(client_of(&target, "3").line("GET k"), "c");
}

#[test]
fn other_masters_duplications_and_quorums_exclude_a_swap() {
    let refusal = |site: &Site| site.client().line("SWAPDB 0 1");
    let (one, _two) = pair(&[]);
    assert!(refusal(&one).contains("with other masters"));

    let remote = format!("DUP REMOTE west KEY {}", "0123456789abcdef".repeat(4));
    let site = Site::start(&["--server-id", "1"]);
    let mut client = site.client();
    client.expect(&[("DUP CLUSTER east", "OK"), (&remote, "OK")]);
    assert!(refusal(&site).contains("with duplications"));
    client.expect(&[("DUP FORGET west", "OK"), ("SWAPDB 0 1", "OK")]);
    for line in [&remote, &remote.replace("DUP", "DUP CLUSTER east AND")] {
        assert!(client.line(line).contains("SWAPDB has run"));
    }

    let voters = crate::quorum::group(&[]);
    voters[0].client().ok(&["SET", "k", "v"]);
    assert!(refusal(&voters[0]).contains("in quorum mode"));
}

#[test]
fn another_master_is_linked_only_if_it_has_the_swap() {
    let (one, replica) = primary_with_replica(&[]);
    fill(&one);
    one.client().ok(&["SWAPDB", "0", "1"]);
    wait_for_link(&replica);
    converged(&one, &replica);
    replica.client().ok(&["REPLICAOF", "NO", "ONE"]);
    replica.set_peer(one.port, "1", &["server-id", "2"]);
    one.set_peer(replica.port, "2", &["server-id", "1"]);
    replica.client().ok(&["SET", "k", "d"]);
    until("the write arrives", || values(&one) == ["d", "a", "c"]);

    let (swapped, plain) = (Site::start(&[]), Site::start(&[]));
    fill(&plain);
    swapped.client().ok(&["SWAPDB", "0", "1"]);
    swapped.set_peer(plain.port, "2", &["server-id", "1"]);
    plain.set_peer(swapped.port, "1", &["server-id", "2"]);
    for site in [&swapped, &plain] {
        until("the link is refused", || {
            site.client().line("TANDEM STATUS").contains("SWAPDB")
        });
    }
    assert_eq!(values(&plain), ["a", "b", "c"]);
    assert_eq!(values(&swapped), ["nil"; 3]);
}

#[test]
fn a_server_does_not_start_without_a_swapped_database() {
    let mut site = Site::start(&[]);
    site.client().ok(&["SWAPDB", "0", "9"]);
    site.end();
    site.configure(&["--databases", "4"]);
    let refused = Running::start(Config::load(&site.arguments()).expect("a configuration"));
    let text = format!("{:#}", refused.expect_err("database 9 is missing"));
    assert!(text.contains("set `databases` above 9"), "{text}");
}
