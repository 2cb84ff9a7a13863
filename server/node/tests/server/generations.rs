//! What the clients of a pair read after both masters have written to one key, and what is left of that in the end.

use crate::support::{Site, converged, pair, until, until_within, write_apart};
use std::time::Duration;
use tandem_merge::Objects as _;
use tandem_proto::StoredDatabase;

/// Returns the size of a key's state, also of one that clients do not see.
fn stored_bytes(site: &Site, key: &str) -> Option<usize> {
    let database = site.database(StoredDatabase(0));
    let locked = database.lock_one(key.as_bytes(), 1).expect("a lock");
    let bytes = locked.read(|view| {
        let mut state = Vec::new();
        view.object(key.as_bytes())?.encode(&mut state);
        Some(state.len())
    });
    bytes.expect("a read")
}

#[test]
fn the_later_replacement_wins_whole_and_a_removal_leaves_nothing() {
    let (mut one, mut two) = pair(&[]);
    one.client().ok(&["SET", "plan", "free"]);
    converged(&one, &two);
    let first = [
        "SET session a",
        "SET price 1 EX 900",
        "RPUSH new a b",
        "RENAME new menu",
        "SETRANGE plan 0 5",
    ];
    let second = [
        "DEL session",
        "SET price 2",
        "RPUSH next c d",
        "RENAME next menu",
        "SET plan team",
    ];
    write_apart(&mut one, &mut two, &first, &second);
    converged(&one, &two);
    for site in [&one, &two] {
        site.client().expect(&[
            ("EXISTS session", "0"),
            ("GET price", "2"),
            ("TTL price", "-1"),
            ("LRANGE menu 0 -1", "[c d]"),
            ("GET plan", "team"),
        ]);
        until("the absence is gone", || {
            stored_bytes(site, "session").is_none()
        });
        site.client().expect(&[("DBSIZE", "3")]);
    }
}

#[test]
fn every_kind_of_replacement_wins_whole() {
    let (mut one, mut two) = pair(&[]);
    one.client().expect(&[
        ("SET kept 0 EX 900", "OK"),
        ("RPUSH list a b", "2"),
        ("SET moved 0", "OK"),
    ]);
    converged(&one, &two);
    let board = |score| {
        format!("EVAL redis.call('DEL','board');redis.call('ZINCRBY','board',{score},'m') 0")
    };
    let (lower, higher) = (board(5), board(7));
    let first = ["SET kept 1", "COPY list list DB 1", "SET moved 1", &lower];
    let second = [
        "SET kept 2 KEEPTTL",
        "COPY list list DB 1",
        "MOVE moved 1",
        &higher,
    ];
    write_apart(&mut one, &mut two, &first, &second);
    converged(&one, &two);
    for site in [&one, &two] {
        let mut client = site.client();
        assert!(client.integer(&["TTL", "kept"]) > 0);
        client.expect(&[
            ("EXISTS moved", "0"),
            ("ZSCORE board m", "7"),
            ("SELECT 1", "OK"),
        ]);
        until("the other database has arrived", || {
            client.line("GET moved") == "0"
        });
        client.expect(&[("LRANGE list 0 -1", "[a b]")]);
    }
}

#[test]
fn a_value_that_has_lost_stays_hidden_after_the_winner_has_expired() {
    let (mut one, mut two) = pair(&[]);
    two.end();
    one.client().ok(&["SET", "k", "old", "EX", "900"]);
    one.end();
    two.begin();
    two.client().ok(&["SET", "k", "new", "PX", "100"]);
    until("the key is removed", || {
        two.number("stats", "expired_keys") == 1
    });
    one.begin();
    converged(&one, &two);
    for site in [&one, &two] {
        site.client().expect(&[("EXISTS k", "0")]);
        until("the absence is gone", || stored_bytes(site, "k").is_none());
    }
}

#[test]
fn the_events_of_another_master_follow_the_result() {
    let (mut one, mut two) = pair(&["--notify-keyspace-events", "KA"]);
    two.end();
    one.client().ok(&["SET", "k", "v"]);
    one.end();
    two.begin();
    two.client().expect(&[("DEL k", "0"), ("SET last v", "OK")]);
    let mut winner = two.client();
    winner.line("SUBSCRIBE __keyspace@0__:k");
    two.client().ok(&["DEBUG", "CUT-LINKS", "600000"]);
    one.begin();
    let mut loser = one.client();
    loser.line("SUBSCRIBE __keyspace@0__:k");
    two.client().ok(&["DEBUG", "CUT-LINKS", "1"]);
    converged(&one, &two);
    assert_eq!(loser.next_line(), "[message __keyspace@0__:k del]");
    two.client().expect(&[("SADD k m", "1")]);
    assert_eq!(winner.next_line(), "[message __keyspace@0__:k sadd]");
}

#[test]
fn the_removal_of_a_missing_key_is_no_change_for_clients() {
    let (one, _two) = pair(&["--notify-keyspace-events", "KA"]);
    let (mut watcher, mut subscriber) = (one.client(), one.client());
    subscriber.line("SUBSCRIBE __keyspace@0__:k");
    watcher.expect(&[("WATCH k", "OK")]);
    one.client()
        .expect(&[("DEL k", "0"), ("DBSIZE", "0"), ("KEYS *", "[]")]);
    watcher.expect(&[("MULTI", "OK"), ("SET k v", "QUEUED"), ("EXEC", "[OK]")]);
    assert_eq!(subscriber.next_line(), "[message __keyspace@0__:k set]");
}

#[test]
#[ignore = "long"]
fn a_renewal_survives_a_write_to_the_expired_key_by_either_route() {
    for by_resync in [false, true] {
        let (mut one, mut two) = pair(&[]);
        one.client().expect(&[("SADD cart old", "1")]);
        converged(&one, &two);
        one.client().expect(&[("PEXPIRE cart 8000", "1")]);
        until("the TTL has arrived", || {
            two.client().integer(&["PTTL", "cart"]) > 0
        });
        two.end();
        one.client().expect(&[("EXPIRE cart 900", "1")]);
        one.end();
        two.begin();
        until_within(Duration::from_secs(60), "the cart has expired", || {
            two.client().integer(&["EXISTS", "cart"]) == 0
        });
        two.client().expect(&[("SADD cart new", "1")]);
        if by_resync {
            let database = two.database(StoredDatabase(0));
            assert!(database.commit().history.purge_all());
        }
        one.begin();
        converged(&one, &two);
        assert_eq!(
            one.number("stats", "sync_full") + two.number("stats", "sync_full") > 0,
            by_resync
        );
        for site in [&one, &two] {
            site.client()
                .expect(&[("SMISMEMBER cart old new", "[1 1]")]);
        }
    }
}

#[test]
#[ignore = "long"]
fn counters_do_not_grow_with_the_starts_of_a_master() {
    const STARTS: usize = 10;
    let (mut one, two) = pair(&[]);
    let count = |site: &Site| {
        let mut client = site.client();
        client.integer(&["INCR", "k"]);
        client.integer(&["HINCRBY", "h", "f", "1"]);
    };
    let sizes = |site: &Site| ["k", "h"].map(|key| stored_bytes(site, key));
    let mut early = [None; 2];
    for start in 0..STARTS {
        count(&one);
        count(&two);
        converged(&one, &two);
        // No sum is folded yet, and each start adds 14 bytes.
        if start == 2 {
            early = sizes(&two).map(|size| size.map(|it| it + 30));
        }
        one.restart();
        one.wait_for_peer();
    }
    until("the sums are folded", || {
        one.client().call_line("INCRBY k 0");
        one.client().call_line("HINCRBY h f 0");
        let mut both = sizes(&two).into_iter().zip(early);
        both.all(|(now, early)| now <= early)
    });
    converged(&one, &two);
    let total = (2 * STARTS).to_string();
    for site in [&one, &two] {
        site.client()
            .expect(&[("GET k", &total), ("HGET h f", &total)]);
    }
}

#[test]
fn each_sum_of_a_field_that_both_masters_created_has_its_own_expiry() {
    let (mut one, mut two) = pair(&[]);
    let count = |field, by, ms| {
        let expire = format!("redis.call('HPEXPIRE','limits',{ms},'FIELDS',1,'{field}')");
        format!("EVAL redis.call('HINCRBY','limits','{field}',{by});{expire} 0")
    };
    one.client().line(&count("shared", 30, 900_000));
    converged(&one, &two);
    let first = [count("apart", 30, 3_000), count("shared", 1, 3_000)];
    let second = [count("apart", 2, 900_000), count("shared", 2, 900_000)];
    let [first, second] = [&first, &second].map(|it| it.each_ref().map(String::as_str));
    write_apart(&mut one, &mut two, &first, &second);
    converged(&one, &two);
    for site in [&one, &two] {
        until("the first window has ended", || {
            site.client().line("HGET limits apart") == "2"
        });
        site.client().expect(&[("HVALS limits", "[33 2]")]);
    }
    one.client().expect(&[("HINCRBY limits apart 1", "3")]);
    converged(&one, &two);
    two.client()
        .expect(&[("HMGET limits apart shared", "[3 33]")]);
}

#[test]
fn info_names_the_master_for_which_a_removal_waits() {
    let (one, mut two) = pair(&[]);
    one.client().ok(&["SET", "k", "v"]);
    converged(&one, &two);
    two.end();
    one.client().expect(&[("DEL k", "1")]);
    one.client()
        .wait_for_info("everything", "expiry_waits_for", "2");
    assert!(one.number("everything", "expiry_wait_ms") > 5_000);
    two.begin();
    one.client()
        .wait_for_info("everything", "expiry_wait_ms", "0");
}

#[test]
fn a_window_that_ends_during_a_cut_is_gone_unless_it_was_renewed() {
    let (one, two) = pair(&[]);
    let (mut first, mut second) = (one.client(), two.client());
    first.line("HSET h other 0");
    first.line("EVAL redis.call('HINCRBY','h','over',50);redis.call('HINCRBY','h','renewed',50) 0");
    first.line("HPEXPIRE h 4000 FIELDS 2 over renewed");
    until("it has arrived", || {
        second.line("HPTTL h FIELDS 1 over").len() > "[-1]".len()
    });
    first.ok(&["DEBUG", "CUT-LINKS", "600000"]);
    second.expect(&[
        ("HINCRBY h over 100", "150"),
        ("HINCRBY h renewed 3", "53"),
        ("HEXPIRE h 900 FIELDS 1 renewed", "[1]"),
    ]);
    first.expect(&[("SET k 0 NX PX 100", "OK")]);
    first.line("EVAL redis.call('INCRBY','k',100);redis.call('PEXPIRE','k',100) 0");
    second.expect(&[("SET k 0 NX EX 900", "OK"), ("INCRBY k 3", "3")]);
    until("the window has ended", || first.line("HLEN h") == "1");
    first.expect(&[
        ("HINCRBY h over 1", "1"),
        ("HINCRBY h renewed 1", "1"),
        ("HEXPIRE h 900 FIELDS 2 over renewed", "[1 1]"),
        ("DEBUG CUT-LINKS 0", "OK"),
    ]);
    converged(&one, &two);
    for client in [&mut first, &mut second] {
        client.expect(&[("HMGET h over renewed", "[1 54]"), ("GET k", "3")]);
    }
}
