//! Tests that apply to the commands of all types.

use crate::site::{Site, next_random, shown};
use tandem_execute::{execute, is_data_command};
use tandem_merge::{Kind, Objects};
use tandem_proto::{CommandId, Flags, Group, Protocol, Reply, command};

#[test]
fn a_transaction_sees_its_own_writes_and_leaves_one_record() {
    let mut site = Site::new();
    let reply = site.run_as_one(&[
        "SET k 5",
        "INCR k",
        "APPEND k 0",
        "GET k",
        "HSET h f v",
        "HSET h f w g x",
        "HLEN h",
        "HDEL h f g",
        "EXISTS h",
        "SET h now",
        "GET h",
        "RENAME k l",
        "GET k",
        "INCRBY l 40",
        "COPY l m",
        "EXPIRE m 100",
        "DEL l l",
        "INCR s",
        "INCR s",
        "GETDEL s",
        "SETNX s x",
        "SETRANGE s 3 y",
    ]);
    assert_eq!(
        shown(&reply),
        "+OK|:6|:2|$2|60|:1|:1|:2|:2|:0|+OK|$3|now|+OK|$-1|:100|:1|:1|:1|:1|:2|$1|2|:1|:4"
    );
    assert_eq!(site.sequence, 1, "one record");
    site.check(&[
        ("GET h", "$3|now"),
        ("GET m", "$3|100"),
        ("TTL m", ":100"),
        ("EXISTS k l", ":0"),
        ("INCR m", ":101"),
        ("GET s", "$4|x\\x00\\x00y"),
    ]);
}

#[test]
fn a_refused_command_inside_a_transaction_changes_nothing() {
    let mut site = Site::new();
    site.run("SET s abc");
    let refused = [
        "INCR s",
        "HSET s f v",
        "SETRANGE s -1 x",
        "MSET s",
        "HSET h f",
        "EXPIRE s x",
    ];
    let reply = shown(&site.run_as_one(&refused));
    assert_eq!(reply.matches("-ERR").count(), 5, "{reply}");
    assert_eq!(reply.matches("-WRONGTYPE").count(), 1, "{reply}");
    assert_eq!(site.sequence, 1, "no record");
    let reply = shown(&site.run_as_one(&["SET s 1", "INCRBY s x", "INCR s", "HGET s f"]));
    assert_eq!(
        reply,
        "+OK|-ERR value is not an integer or out of range|:2|-WRONGTYPE Operation against a key \
         holding the wrong kind of value"
    );
    assert_eq!(shown(&site.run("GET s")), "$1|2");
}

/// Commands of all types on two keys.
const LINES: &[&str] = &[
    "SET a 1",
    "SET a 2 EX 100",
    "INCR a",
    "INCRBY a -4",
    "INCRBYFLOAT a 0.5",
    "APPEND a 7",
    "GET a",
    "SET b x",
    "RENAME a b",
    "RENAME b a",
    "COPY a b REPLACE",
    "DEL a",
    "DEL b",
    "HSET a f 1 g 2",
    "HSET b f 3",
    "HINCRBY a f 2",
    "HINCRBYFLOAT b f 0.25",
    "HDEL a f",
    "HDEL a f g",
    "HDEL b f",
    "HGET a f",
    "HLEN a",
    "EXPIRE a 200",
    "PERSIST a",
    "TTL a",
    "GETDEL a",
    "SETRANGE a 2 zz",
    "SET a 9 KEEPTTL",
    "SETNX b 5",
    "MSETNX a 1 b 2",
    "MSETEX 2 a 1 b 2 XX KEEPTTL",
    "SET a 2 IFEQ 1",
    "DELEX a IFNE 1",
    "INCREX a UBOUND 2 SATURATE EX 100 ENX",
    "HGETDEL a FIELDS 2 f g",
    "HGETEX b EX 100 FIELDS 1 f",
    "TYPE a",
    "GETEX b EX 300",
    "TTL b",
    "EXISTS a b",
    "EXPIRE b -1",
    "GETSET a 12",
    "STRLEN a",
    "HRANDFIELD a 0",
    "MGET a b",
    "HMGET b f g",
    "HSETNX b f 1",
    "SADD a x y",
    "SADD b y 2",
    "SREM a x",
    "SMOVE a b y",
    "SPOP b 9",
    "SUNIONSTORE b a a",
    "SINTERSTORE a a b",
    "SDIFFSTORE b a a",
    "SISMEMBER a x",
    "ZADD a 1 x 2 y",
    "ZADD b 3 y",
    "ZINCRBY a 1.5 x",
    "ZPOPMIN a",
    "ZREMRANGEBYRANK a 0 0",
    "ZUNIONSTORE b 2 a b",
    "ZRANGE a 0 -1 WITHSCORES",
    "RPUSH a x y x",
    "LPUSH b z",
    "LPUSHX a w",
    "LPOP a",
    "RPOP b 2",
    "LMOVE a b LEFT RIGHT",
    "LSET a 0 v",
    "LINSERT a AFTER x u",
    "LREM a 1 x",
    "LTRIM a 1 2",
    "LRANGE a 0 -1",
];

/// A transaction has the same replies and final state as its commands run separately.
#[test]
fn commands_on_one_draft_behave_as_if_run_separately() {
    let mut seed = 11;
    for round in 0..400 {
        let mut one_by_one = Site::new();
        for _ in 0..8 {
            let at = (next_random(&mut seed) % LINES.len() as u64) as usize;
            one_by_one.run(LINES[at]);
        }
        let mut as_one = one_by_one.clone();
        let chosen: Vec<&str> = (0..6)
            .map(|_| LINES[(next_random(&mut seed) % LINES.len() as u64) as usize])
            .collect();
        let single: Vec<u8> = chosen
            .iter()
            .flat_map(|line| one_by_one.run(line))
            .collect();
        let whole = as_one.run_as_one(&chosen);
        assert_eq!(shown(&whole), shown(&single), "round {round}: {chosen:?}");
        for line in [
            "TYPE a",
            "TYPE b",
            "GET a",
            "GET b",
            "TTL a",
            "TTL b",
            "HLEN a",
            "HGET a f",
            "HGET a g",
            "HLEN b",
            "HGET b f",
            "INCR a",
            "HINCRBY b f 1",
            "SCARD a",
            "SISMEMBER b y",
            "ZRANGE a 0 -1 WITHSCORES",
            "ZSCORE b y",
            "LRANGE a 0 -1",
            "LINDEX b 0",
            "RPUSH a t",
            "LINSERT a BEFORE t s",
        ] {
            let (left, right) = (as_one.run(line), one_by_one.run(line));
            assert_eq!(
                shown(&left),
                shown(&right),
                "round {round}: {line} after {chosen:?}"
            );
        }
    }
}

#[test]
fn the_table_and_the_dispatch_know_the_same_commands() {
    for spec in command::all() {
        let site = Site::new();
        let mut draft = site.draft();
        let mut random = || 0;
        let mut env = site.env(draft.now(), &mut random);
        let mut out = Vec::new();
        let mut reply = Reply::new(&mut out, Protocol::Resp2);
        // The minimum number of arguments. Their content does not matter here.
        let count = spec.arity.unsigned_abs() as usize;
        let mut args: Vec<&[u8]> = vec![b"1"; count];
        args[0] = spec.name.as_bytes();
        execute(spec, &args, &mut draft, &mut env, &mut reply);
        let is_known = !out.starts_with(b"-ERR unknown command");
        assert_eq!(is_known, is_data_command(spec.id), "{}", spec.name);
    }
    assert!(!is_data_command(CommandId::Scan) && !is_data_command(CommandId::FlushDb));
    assert!(is_data_command(CommandId::Get) && is_data_command(CommandId::Object));
}

#[test]
fn a_command_with_too_few_arguments_is_refused_and_not_run() {
    let mut site = Site::new();
    for spec in command::all()
        .iter()
        .filter(|spec| is_data_command(spec.id))
    {
        let reply = shown(&site.run(spec.name));
        let words = format!("-ERR wrong number of arguments for '{}' command", spec.name);
        assert_eq!(reply, words);
    }
}

#[test]
fn reading_leaves_no_effect() {
    let mut site = Site::new();
    site.run("SET s v EX 100");
    site.run("HSET h f 1");
    site.run("SADD t m");
    site.run("RPUSH l m");
    site.run("ZADD z 1 m");
    site.run("PFADD p m");
    site.run("JSON.SET j $ [0]");
    site.run("BF.ADD b m");
    site.run("XADD x 1 f v");
    site.run("XGROUP CREATE x 0 0");
    let sequence = site.sequence;
    for spec in command::all()
        .iter()
        .filter(|spec| is_data_command(spec.id) && spec.flags.contains(Flags::READONLY))
    {
        let key = match spec.group {
            Group::Hash => "h",
            Group::Set => "t",
            Group::List => "l",
            Group::Zset | Group::Geo => "z",
            Group::HyperLogLog => "p",
            Group::Stream => "x",
            Group::Json => "j",
            Group::Bloom => "b",
            _ => "s",
        };
        let count = spec.arity.unsigned_abs() as usize;
        let line = match spec.id {
            CommandId::Object => "OBJECT ENCODING s".to_owned(),
            CommandId::Memory => "MEMORY USAGE s".to_owned(),
            CommandId::ZLexCount | CommandId::ZRangeByLex | CommandId::ZRevRangeByLex => {
                format!("{} z - +", spec.name)
            }
            CommandId::JsonDebug => "JSON.DEBUG MEMORY j".to_owned(),
            CommandId::JsonArrIndex => "JSON.ARRINDEX j $ 0".to_owned(),
            _ if spec.group == Group::Json => format!("{} j $", spec.name),
            CommandId::XRead => "XREAD STREAMS x 0".to_owned(),
            CommandId::XInfo => "XINFO STREAM x".to_owned(),
            CommandId::SortRo => "SORT_RO l ALPHA".to_owned(),
            CommandId::GeoSearch => "GEOSEARCH z FROMLONLAT 0 0 BYRADIUS 1 km".to_owned(),
            CommandId::GeoRadiusRo => "GEORADIUS_RO z 0 0 1 km".to_owned(),
            CommandId::GeoRadiusByMemberRo => "GEORADIUSBYMEMBER_RO z m 1 km".to_owned(),
            _ if spec.syntax.contains("FIELDS") => format!("{} h FIELDS 1 f", spec.name),
            _ if spec.flags.contains(Flags::MOVABLE_KEYS) => format!("{} 1 {key}", spec.name),
            _ => format!("{} {key}{}", spec.name, " 0".repeat(count - 2)),
        };
        let reply = shown(&site.run(&line));
        assert!(!reply.starts_with('-'), "{line}: {reply}");
        assert_eq!(site.sequence, sequence, "{line}");
    }
}

#[test]
fn a_long_string_grows_to_the_limit_and_no_further() {
    let mut site = Site::new();
    // The size limit of a record; nothing larger is built.
    assert_eq!(shown(&site.run("SETRANGE k 67108863 x")), ":67108864");
    let too_large = "-ERR this write is a record of 67108865 bytes, at most 67108864 are possible; write it \
                     in several smaller commands or transactions";
    assert_eq!(shown(&site.run("APPEND k y")), too_large);
    assert_eq!(shown(&site.run("SETRANGE k 67108864 y")), too_large);
    let too_long = "-ERR string exceeds maximum allowed size (proto-max-bulk-len)";
    assert_eq!(shown(&site.run("SETRANGE k 536870912 y")), too_long);
    assert_eq!(shown(&site.run("APPEND k \"\"")), ":67108864");
    assert_eq!(shown(&site.run("GETRANGE k -2 -1")), "$2|\\x00x");
    assert_eq!(shown(&site.run("STRLEN k")), ":67108864");
    let object = site.table.object(b"k").expect("the string");
    assert_eq!(
        object.kind(site.clock.last, &site.origins),
        Some(Kind::String)
    );
}

/// Runs random transactions of `lines` after `setup`, and the same commands one by one. Compares all replies, and those
/// of `checks` after each transaction.
fn compare_transactions(setup: &[String], lines: &[&str], checks: &[&str]) {
    let mut start = Site::new();
    for line in setup {
        start.run(line);
    }
    for round in 1..=60 {
        let (mut one_by_one, mut as_one, mut seed) = (start.clone(), start.clone(), round);
        for _ in 0..4 {
            let mut draw = |below: usize| next_random(&mut seed) as usize % below;
            let chosen: Vec<&str> = (0..=draw(6)).map(|_| lines[draw(lines.len())]).collect();
            let single: Vec<u8> = chosen
                .iter()
                .flat_map(|line| one_by_one.run(line))
                .collect();
            assert_eq!(
                shown(&as_one.run_as_one(&chosen)),
                shown(&single),
                "seed {round}: {chosen:?}"
            );
            for line in checks {
                let (left, right) = (as_one.run(line), one_by_one.run(line));
                assert_eq!(
                    shown(&left),
                    shown(&right),
                    "seed {round}: {line} after {chosen:?}"
                );
            }
        }
    }
}

#[test]
fn a_transaction_pushes_and_pops_at_both_ends_of_a_list() {
    let lines = [
        "LPUSH l a b",
        "RPUSH l c d",
        "LPUSH l e",
        "RPUSH l f",
        "LPOP l",
        "RPOP l",
        "LPOP l 70",
        "RPOP l 3",
        "LTRIM l 1 -2",
        "LREM l 1 c",
        "LMOVE l l RIGHT LEFT",
        "LINSERT l AFTER a g",
        "LSET l -1 h",
        "LLEN l",
    ];
    for (push, length) in [("RPUSH", 4), ("LPUSH", 4), ("RPUSH", 200)] {
        let setup: Vec<_> = (0..length).map(|at| format!("{push} l {at}")).collect();
        compare_transactions(&setup, &lines, &["LRANGE l 0 -1"]);
    }
}

#[test]
fn a_transaction_adds_to_a_long_stream_and_trims_it() {
    let lines = [
        "XADD s * f v",
        "XADD s * g w",
        "XADD s MAXLEN ~ 120 * f v",
        "XADD s MAXLEN 200 * f v",
        "XADD s MAXLEN 2 * f v",
        "XTRIM s MAXLEN 230",
        "XTRIM s MINID 90 DELREF",
        "XDEL s 20 250",
        "XREADGROUP GROUP g ann COUNT 2 STREAMS s >",
        "XRANGE s - + COUNT 3",
        "XREVRANGE s + - COUNT 3",
        "XLEN s",
    ];
    let mut setup: Vec<_> = (1..=250).map(|ms| format!("XADD s {ms} f v")).collect();
    setup.push("XGROUP CREATE s g 0".to_owned());
    compare_transactions(&setup, &lines, &["XRANGE s - +", "XINFO STREAM s"]);
}

#[test]
fn a_transaction_reads_its_writes_to_a_large_sorted_set() {
    let lines = [
        "ZADD z 1000 last",
        "ZADD z -1 first 70 between",
        "ZADD z 70 m3",
        "ZINCRBY z 2 m69",
        "ZREM z m0 m70 between",
        "ZPOPMIN z",
        "ZPOPMAX z 2",
        "ZREVRANGE z 145 -1",
        "ZREMRANGEBYRANK z 0 -150",
        "ZRANGEBYSCORE z 69 71 WITHSCORES",
        "ZRANK z m71",
        "ZCOUNT z (3 70",
    ];
    let setup: Vec<_> = (0..150).map(|at| format!("ZADD z {at} m{at}")).collect();
    compare_transactions(&setup, &lines, &["ZRANGE z 0 -1 WITHSCORES"]);
}

#[test]
fn a_transaction_lists_the_fields_that_it_has_changed_in_their_order() {
    let lines = [
        "HSET h z 1 a 2",
        "HSET h m 3",
        "HINCRBY h n 1",
        "HDEL h a m",
        "HDEL h z n",
        "DEL h",
        "HGETALL h",
        "HKEYS h",
    ];
    compare_transactions(&["HSET h q 0 a 0".to_owned()], &lines, &["HGETALL h"]);
}

#[test]
fn a_transaction_destroys_and_creates_the_groups_of_a_stream() {
    let lines = [
        "XGROUP DESTROY s g",
        "XGROUP DESTROY s g",
        "XGROUP DESTROY s h",
        "XGROUP CREATE s g 0",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g ann COUNT 2 STREAMS s >",
        "XREADGROUP GROUP g bob COUNT 90 STREAMS s >",
        "XACK s g 1 2 3",
        "XCLAIM s g cy 0 2 70 JUSTID",
        "XGROUP DELCONSUMER s g ann",
        "XPENDING s g",
    ];
    let mut setup: Vec<_> = (1..=150).map(|ms| format!("XADD s {ms} f v")).collect();
    for group in ["g", "h"] {
        setup.push(format!("XGROUP CREATE s {group} 0"));
        setup.push(format!(
            "XREADGROUP GROUP {group} ann COUNT 100 STREAMS s >"
        ));
    }
    compare_transactions(
        &setup,
        &lines,
        &["XINFO GROUPS s", "XPENDING s g", "XPENDING s h"],
    );
}

#[test]
fn a_destroyed_group_leaves_no_element() {
    let mut site = Site::new();
    for ms in 1..=300 {
        site.run(&format!("XADD s {ms} f v"));
    }
    let count = |site: &Site| site.draft().element_count(b"s", tandem_merge::Kind::Stream);
    let before = count(&site);
    site.run_all(&[
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g ann STREAMS s >",
        "XGROUP DESTROY s g",
    ]);
    assert_eq!(count(&site), before);
}
