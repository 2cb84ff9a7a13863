//! Writes at and above the size limit of a record. Accepted ones reach the replica, and rejected ones change nothing.

use super::support::{Client, Site, bulk, converged, pair, primary_with_replica, simple, until};
use tandem_merge::record::RECORD_BYTES_MAX;
use tandem_proto::value::Value;

const MIB: usize = 1 << 20;

fn megabytes(count: usize) -> Vec<u8> {
    vec![b'x'; count * 1_000_000]
}

/// Asserts that the reply rejects a record as too large.
#[track_caller]
fn refused(reply: &Value) {
    match reply {
        Value::Error(text) => assert!(
            text.starts_with("ERR this write is a record of ") && text.contains("smaller"),
            "{text}"
        ),
        other => panic!("taken: {other:?}"),
    }
}

fn offset(client: &mut Client) -> Option<String> {
    client.info("replication", "master_repl_offset")
}

#[test]
#[ignore = "long"]
fn a_write_above_the_limit_is_refused_entirely_and_the_link_survives() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    client.ok(&["SET", "old", "1"]);
    // The first write to a database follows the mark of the level.
    client.expect(&[("COPY old old DB 1", "1")]);
    let before = offset(&mut client);
    refused(&client.call(&[b"SET".to_vec(), b"old".to_vec(), megabytes(70)]));
    let half = megabytes(35);
    let (mset, one, two) = (b"MSET".to_vec(), b"old".to_vec(), b"new".to_vec());
    refused(&client.call(&[mset, one, half.clone(), two, half.clone()]));
    client.ok(&[b"SET".to_vec(), b"half".to_vec(), half]);
    let before = offset(&mut client).filter(|now| Some(now) != before.as_ref());
    client.ok(&["MULTI"]);
    client.call(&["SET", "small", "1"]);
    for copy in ["one", "two"] {
        let queued = client.call(&["COPY", "half", copy, "DB", "1"]);
        assert_eq!(queued, simple("QUEUED"));
    }
    refused(&client.call(&["EXEC"]));
    client.ok(&["SELECT", "1"]);
    assert_eq!(client.line("KEYS *"), "[old]");
    client.ok(&["SELECT", "0"]);
    assert_eq!(client.integer(&["EXISTS", "new", "small"]), 0);
    assert_eq!(client.call(&["GET", "old"]), bulk("1"));
    assert_eq!(offset(&mut client), before, "nothing is in the log");
    client.ok(&["SET", "after", "1"]);
    converged(&primary, &replica);
}

#[test]
#[ignore = "long"]
fn a_record_just_below_the_limit_is_replicated() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    let value = vec![b'x'; RECORD_BYTES_MAX - 100];
    client.ok(&[b"SET".to_vec(), b"big".to_vec(), value.clone()]);
    client.ok(&["SET", "after", "1"]);
    replica.client().wait_for_value("after", "1");
    assert_eq!(
        replica.client().integer(&["STRLEN", "big"]),
        value.len() as i64
    );
    let links = replica.status().links;
    assert_eq!(links[0].full_resyncs, 0, "{links:?}");
}

#[test]
#[ignore = "long"]
fn a_hash_above_the_limit_is_replicated_and_removed_by_one_del() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    for n in 0..70 {
        let field = format!("f{n}").into_bytes();
        client.ask(&[b"HSET".to_vec(), b"h".to_vec(), field, vec![b'y'; MIB]]);
    }
    for _ in 0..70 {
        assert_eq!(client.reply(), Value::Integer(1));
    }
    refused(&client.call(&["COPY", "h", "copy", "DB", "1"]));
    refused(&client.call(&["COPY", "h", "copy"]));
    // The record of a RENAME only refers to the hash.
    client.ok(&["RENAME", "h", "copy"]);
    client.ok(&["RENAME", "copy", "h"]);
    assert_eq!(client.integer(&["HLEN", "h"]), 70);
    assert_eq!(client.integer(&["EXISTS", "copy"]), 0);
    converged(&primary, &replica);
    assert_eq!(client.integer(&["DEL", "h"]), 1);
    converged(&primary, &replica);
    assert_eq!(replica.client().integer(&["DBSIZE"]), 0);
}

/// A hash whose counters cannot be removed by one record.
fn counters(client: &mut Client, key: &str) {
    let field = |n: u32| [vec![b'f'; 60_000], n.to_le_bytes().to_vec()].concat();
    for n in 0..1_200 {
        let words = [b"HINCRBY".to_vec(), key.as_bytes().to_vec()];
        client.ask(&[words.as_slice(), &[field(n), b"1".to_vec()]].concat());
    }
    for _ in 0..1_200 {
        assert_eq!(client.reply(), Value::Integer(1));
    }
}

#[test]
#[ignore = "long"]
fn many_counters_are_removed_in_several_records() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    counters(&mut client, "deleted");
    client.ok(&["SET", "other", "1"]);
    assert_eq!(client.integer(&["DEL", "deleted", "other", "absent"]), 2);
    assert_eq!(client.integer(&["DBSIZE"]), 0);
    converged(&primary, &replica);
    counters(&mut client, "flushed");
    client.ok(&["FLUSHDB"]);
    assert_eq!(client.integer(&["DBSIZE"]), 0);
    converged(&primary, &replica);
    counters(&mut client, "expired");
    assert_eq!(client.integer(&["PEXPIRE", "expired", "1"]), 1);
    until("the sweep has removed it", || {
        client.integer(&["DBSIZE"]) == 0
    });
    converged(&primary, &replica);
    until("the replica holds no key either", || {
        replica.client().integer(&["DBSIZE"]) == 0
    });
    assert!(site_streams(&replica));
}

fn site_streams(replica: &Site) -> bool {
    let links = replica.status().links;
    links[0].full_resyncs == 0 && links[0].state == tandem_proto::status::LinkState::Streaming
}

#[test]
fn expired_fields_are_freed_after_a_restart_without_being_read() {
    let mut site = Site::start(&[]);
    let mut client = site.client();
    let fill = "for i = 1, 3000 do
                    redis.call('HSETEX', 'part', 'PX', 1, 'FIELDS', 1, i, string.rep('x', 100))
                end
                redis.call('HSETEX', 'whole', 'PX', 1, 'FIELDS', 1, 'f', 'v')
                return redis.call('HSET', 'part', 'kept', 'v')";
    client.ok(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]);
    client.integer(&["EVAL", fill, "0"]);
    client.ok(&["DEBUG", "CHECKPOINT"]);
    site.restart();
    let mut client = site.client();
    until("the fields are removed", || {
        client
            .info("keyspace", "db0")
            .is_some_and(|counts| counts.starts_with("keys=1,expires=0"))
    });
    assert_eq!(client.integer(&["HLEN", "part"]), 1);
    assert!(client.integer(&["MEMORY", "USAGE", "part"]) < 10_000);
}

/// Creates a group with 10,000 pending entries in the stream `s`, and another one with 100.
fn fill_groups(client: &mut Client) {
    let add = "for i = 1, 10000 do redis.call('XADD', KEYS[1], i, 'f', 'v') end";
    client.call(&["EVAL", add, "1", "s"]);
    for (group, count) in [("g", 10_000), ("h", 100)] {
        client.call_line(&format!("XGROUP CREATE s {group} 0"));
        client.call_line(&format!(
            "XREADGROUP GROUP {group} ann COUNT {count} STREAMS s >"
        ));
    }
}

fn pending(client: &mut Client, group: &str) -> Value {
    match client.call(&["XPENDING", "s", group]) {
        Value::Array(mut summary) => summary.remove(0),
        other => other,
    }
}

#[test]
fn a_large_group_is_destroyed_in_several_records() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut client = primary.client();
    fill_groups(&mut client);
    let records = || primary.number("replication", "master_repl_offset");
    let before = records();
    let mut follower = primary.client();
    follower.ask(&["SYNC"]);
    primary
        .client()
        .wait_for_info("replication", "psync_snapshots", "1");
    let fed = || primary.number("replication", "psync_offset");
    let fed_before = fed();
    assert_eq!(client.integer(&["XGROUP", "DESTROY", "s", "g"]), 1);
    assert_eq!(records() - before, 3);
    assert!(fed() - fed_before < 1000, "the stream was sent again");
    assert_eq!(client.integer(&["XGROUP", "DESTROY", "s", "g"]), 0);
    assert_eq!(records() - before, 3, "nothing was left");
    converged(&primary, &replica);
    assert_eq!(pending(&mut replica.client(), "h"), Value::Integer(100));
    assert_eq!(replica.client().integer(&["XLEN", "s"]), 10_000);
}

#[test]
fn masters_converge_when_one_claims_entries_of_a_large_group_that_the_other_destroys() {
    let (one, two) = pair(&[]);
    fill_groups(&mut one.client());
    converged(&one, &two);
    one.client().ok(&["DEBUG", "CUT-LINKS", "60000"]);
    two.client()
        .call_line("XCLAIM s g bob 0 1 700 701 9999 JUSTID");
    assert_eq!(one.client().integer(&["XGROUP", "DESTROY", "s", "g"]), 1);
    one.client().ok(&["DEBUG", "CUT-LINKS", "0"]);
    converged(&one, &two);
    two.client().ok(&["XGROUP", "CREATE", "s", "g", "$"]);
    assert_eq!(pending(&mut two.client(), "g"), Value::Integer(0));
}
