//! EVAL, SCRIPT, FUNCTION and FCALL: their effects, limits and replication.

mod against_redis;

use super::support::{Client, Site, bulk, pair, primary_with_replica, until};
use tandem_proto::StoredDatabase;
use tandem_proto::value::Value;

#[test]
fn a_script_is_one_record_and_may_access_any_key() {
    let mut site = Site::start(&[]);
    let mut client = site.client();
    for number in 0..100 {
        client.ok(&["SET", &format!("k{number}"), "1"]);
    }
    client.ok(&["DEBUG", "CHECKPOINT"]);
    site.restart();
    let mut client = site.client();
    let _heartbeat = site.hold("heartbeat");
    let database = site.database(StoredDatabase(0));
    let count_records = || {
        let commit = database.commit();
        let sequences = commit.history.vv.rows().map(|(_, row)| row.high);
        sequences.sum::<u64>()
    };
    let before = count_records();
    let sum = "local sum = 0
        for n = 0, 99 do
            sum = sum + redis.call('get', 'k' .. n)
            redis.call('incr', 'k' .. n)
        end
        return sum";
    assert_eq!(client.integer(&["EVAL", sum, "0"]), 100);
    assert_eq!(client.integer(&["EVAL", sum, "0"]), 200);
    assert_eq!(count_records(), before + 2);
    assert_eq!(client.text(&["GET", "k99"]), "3");
}

#[test]
fn scripts_are_known_until_they_are_flushed() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let digest = client.text(&["SCRIPT", "LOAD", "return 'loaded'"]);
    assert_eq!(digest, "b534286061d4b9e4026607613b95c06c06015ae8");
    assert_eq!(
        client.text(&["EVALSHA", &digest.to_uppercase(), "0"]),
        "loaded"
    );
    let known = client.call(&["SCRIPT", "EXISTS", &digest, "nope"]);
    assert_eq!(
        known,
        Value::Array(vec![Value::Integer(1), Value::Integer(0)])
    );
    client.ok(&["SCRIPT", "FLUSH"]);
    let refusal = client.error(&["EVALSHA", &digest, "0"]);
    assert_eq!(refusal, "NOSCRIPT No matching script. Please use EVAL.");
    // Only scripts from SCRIPT LOAD are never evicted.
    for number in 0..600 {
        client.call(&["EVAL", &format!("return {number}"), "0"]);
    }
    let known = client.info("memory", "number_of_cached_scripts");
    assert_eq!(known.as_deref(), Some("500"));
    assert_eq!(site.number("stats", "evicted_scripts"), 100);
    assert!(site.number("memory", "used_memory_lua") > 50_000);
}

#[test]
fn a_long_running_script_is_reported_and_can_be_killed() {
    let site = Site::start(&["--busy-reply-threshold", "20"]);
    let (mut running, mut other) = (site.client(), site.client());
    running.ask(&[
        "EVAL",
        "redis.call('set', 'k', 1) while true do pcall(function() while true do end end) end",
        "0",
    ]);
    until("other clients learn of the busy script", || {
        let reply = other.call(&["PING"]);
        reply
            .as_error()
            .is_some_and(|text| text.starts_with("BUSY "))
    });
    other.fails_with(&["FUNCTION", "KILL"], "BUSY ");
    other.ok(&["SCRIPT", "KILL"]);
    let Value::Error(text) = running.reply() else {
        panic!("it was killed");
    };
    assert!(text.contains("killed by user"), "{text}");
    assert_eq!(other.call(&["GET", "k"]), Value::Null);
    assert_eq!(
        other.error(&["SCRIPT", "KILL"]),
        "NOTBUSY No scripts in execution right now."
    );
    // A slow script that finishes in time keeps its writes.
    let slow = "for n = 1, 3e7 do end return redis.call('incr', KEYS[1])";
    assert_eq!(running.integer(&["EVAL", slow, "1", "k"]), 1);
    assert_eq!(other.text(&["GET", "k"]), "1");
}

const LIBRARY: &str = "#!lua name=lib
    redis.register_function('put', function(keys, args) return redis.call('SET', keys[1], args[1]) end)
    redis.register_function{function_name='look', callback=function(keys) return redis.call('GET', keys[1]) end,
        flags={'no-writes'}, description='Reads.'}";

#[test]
fn functions_are_replicated_and_persisted() {
    let (mut primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    assert_eq!(client.text(&["FUNCTION", "LOAD", LIBRARY]), "lib");
    let refusal = client.error(&["FUNCTION", "LOAD", LIBRARY]);
    assert_eq!(refusal, "ERR Library 'lib' already exists");
    assert_eq!(
        client.text(&["FUNCTION", "LOAD", "REPLACE", LIBRARY]),
        "lib"
    );
    client.ok(&["FCALL", "put", "1", "k", "v"]);
    assert_eq!(client.call(&["FCALL_RO", "look", "1", "k"]), bulk("v"));
    let refusal = client.error(&["FCALL_RO", "put", "1", "k", "v"]);
    assert_eq!(
        refusal,
        "ERR Can not execute a script with write flag using *_ro command."
    );
    client.ok(&["FLUSHALL"]);
    client.ok(&["FCALL", "put", "1", "k", "again"]);
    until("the replica has both", || {
        replica.client().call(&["FCALL", "look", "1", "k"]) == bulk("again")
    });
    replica
        .client()
        .fails_with(&["FCALL", "put", "1", "k", "v"], "READONLY ");
    primary.restart();
    assert_eq!(
        primary.client().call(&["FCALL", "look", "1", "k"]),
        bulk("again")
    );
    let dump = match primary.client().call(&["FUNCTION", "DUMP"]) {
        Value::Bulk(dump) => dump,
        other => panic!("{other:?}"),
    };
    let mut client = primary.client();
    client.ok(&["FUNCTION", "DELETE", "lib"]);
    assert_eq!(
        client.error(&["FCALL", "look", "1", "k"]),
        "ERR Function not found"
    );
    client.ok(&[&b"FUNCTION"[..], b"RESTORE", &dump]);
    assert_eq!(client.call(&["FCALL", "look", "1", "k"]), bulk("again"));
}

#[test]
fn libraries_of_two_masters_are_merged() {
    let (one, two) = pair(&[]);
    let library = |name: &str| {
        format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return '{name}' end)"
        )
    };
    one.client().text(&["FUNCTION", "LOAD", &library("a")]);
    two.client().text(&["FUNCTION", "LOAD", &library("b")]);
    for site in [&one, &two] {
        for name in ["a", "b"] {
            until("both masters have both", || {
                site.client().call(&["FCALL", name, "0"]) == bulk(name)
            });
        }
    }
}

#[test]
fn messages_of_a_script_follow_its_writes() {
    let site = Site::start(&[]);
    let (mut listener, mut client) = (site.client(), site.client());
    listener.call(&["SUBSCRIBE", "c"]);
    let script = "local n = redis.call('publish', 'c', 'm') redis.call('set', KEYS[1], n) return n";
    assert_eq!(client.integer(&["EVAL", script, "1", "k"]), 1);
    let message = listener.reply();
    assert_eq!(
        message,
        Value::Array(vec![bulk("message"), bulk("c"), bulk("m")])
    );
    assert_eq!(client.text(&["GET", "k"]), "1");
}

#[test]
fn names_of_functions_and_subcommands_are_resolved_as_in_redis() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let code = "#!lua name=\"l\"\nredis.register_function('Run', function(_, a) return redis.pcall(unpack(a)) end)";
    assert_eq!(client.text(&["FUNCTION", "LOAD", code]), "l");
    client.expect(&[
        (
            "FCALL rUN 0 command nothing",
            "ERR Unknown Redis command called from script",
        ),
        (
            "FCALL run 0 command getkeys",
            "ERR Wrong number of args calling Redis command from script",
        ),
    ]);
}

#[test]
fn server_threads_have_enough_stack_for_the_deepest_script() {
    let site = Site::start(&[]);
    let script = "local json = ('['):rep(1000) .. (']'):rep(1000)
        local function nest(depth)
            if depth > 0 then return (('a'):gsub('a', function() return nest(depth - 1) end)) end
            return #cjson.encode(cjson.decode(json)) + #('a'):rep(2500):match(('a?'):rep(2500))
        end
        return nest(192)";
    assert_eq!(site.client().call(&["EVAL", script, "0"]), bulk("4500"));
}

#[test]
fn script_show_returns_the_source_until_a_flush() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let body = "#!lua flags=no-writes\nreturn server.call('ping')";
    let digest = client.text(&["SCRIPT", "LOAD", body]);
    assert_eq!(client.text(&["EVALSHA", &digest, "0"]), "PONG");
    assert_eq!(
        client.text(&["SCRIPT", "SHOW", &digest.to_uppercase()]),
        body
    );
    client.ok(&["SCRIPT", "FLUSH"]);
    for unknown in [&digest, "abc"] {
        let refusal = client.error(&["SCRIPT", "SHOW", unknown]);
        assert_eq!(refusal, "NOSCRIPT No matching script.");
    }
}

#[test]
fn a_script_gets_a_set_in_order_even_if_it_asks_for_none() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.call(&["SADD", "s", "e", "b", "f", "a", "d", "c"]);
    let body = "return table.concat(redis.call('SORT', KEYS[1], 'BY', 'nosort', 'LIMIT', 1, 4))";
    assert_eq!(client.text(&["EVAL", body, "1", "s"]), "bcde");
}

/// `next` counts its calls in a variable and in a table, and then runs the command in its arguments.
const COUNTER: &str = "#!lua name=ids
    local count, calls = 0, {}
    redis.register_function('next', function(_, command)
        count = count + 1
        calls[#calls + 1] = count
        redis.call(unpack(command))
        return count == #calls and count
    end)";

#[test]
fn all_threads_share_the_state_of_a_library_until_it_is_replaced() {
    let site = Site::start(&["--io-threads", "4"]);
    let mut clients: Vec<_> = (0..8).map(|_| site.client()).collect();
    clients[0].text(&["FUNCTION", "LOAD", COUNTER]);
    for client in &mut clients {
        client.ask_line("FCALL next 0 PING");
    }
    let mut ids: Vec<_> = clients.iter_mut().map(Client::next_line).collect();
    ids.sort();
    assert_eq!(ids.concat(), "12345678");
    clients[0].text(&["FUNCTION", "LOAD", "REPLACE", COUNTER]);
    assert_eq!(clients[1].line("FCALL next 0 PING"), "1");
}

#[test]
fn a_call_with_an_undeclared_key_changes_the_state_once() {
    let site = Site::start(&[]);
    let mut client = site.client();
    for earlier in [0, 3, 100] {
        client.text(&["FUNCTION", "LOAD", "REPLACE", COUNTER]);
        for _ in 0..earlier {
            client.line("FCALL next 0 PING");
        }
        assert_eq!(
            client.integer(&["FCALL", "next", "0", "GET", "k"]),
            earlier + 1
        );
    }
    client.text(&["FUNCTION", "LOAD", "REPLACE", COUNTER]);
    client.expect(&[
        ("MULTI", "OK"),
        ("FCALL next 0 PING", "QUEUED"),
        ("FCALL next 0 GET k", "QUEUED"),
        ("EXEC", "[1 2]"),
    ]);
}

#[test]
fn calls_that_use_another_database_change_a_large_state_once() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.text(&["FUNCTION", "LOAD", COUNTER]);
    for id in 1..50 {
        assert_eq!(client.line("FCALL next 0 COPY a b DB 2"), id.to_string());
    }
}

#[test]
fn commands_that_would_wait_return_at_once() {
    let (primary, _replica) = primary_with_replica(&[]);
    let body = "redis.call('RPUSH', 'l', 19.99)
        assert(redis.call('WAIT', 2, 0) < 2 and redis.call('WAITAOF', 1, 2, 0)[2] < 2)
        assert(not redis.call('XREAD', 'BLOCK', 0, 'STREAMS', 'none', '$'))
        assert(not redis.call('BLPOP', 'none', 0))
        return redis.call('BLPOP', 'l', 0)[2]";
    assert_eq!(primary.client().text(&["EVAL", body, "0"]), "19.99");
}

#[test]
fn only_the_keys_that_a_script_reads_are_tracked() {
    let site = Site::start(&[]);
    let mut client = site.client();
    client.line("HELLO 3");
    client.ok(&["CLIENT", "TRACKING", "ON"]);
    client.call(&["EVAL", "redis.call('GET', KEYS[2])", "2", "unread", "read"]);
    site.client()
        .expect(&[("SET unread 1", "OK"), ("SET read 1", "OK")]);
    assert_eq!(client.next_line(), "[invalidate [read]]");
}

#[test]
fn an_error_is_counted_once_whether_or_not_the_script_catches_it() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let before = site.number("stats", "total_error_replies");
    for call in ["redis.pcall", "return redis.pcall", "redis.call"] {
        client.call(&["EVAL", &format!("{call}('SELECT', -1)"), "0"]);
    }
    assert_eq!(site.number("stats", "total_error_replies"), before + 3);
}
