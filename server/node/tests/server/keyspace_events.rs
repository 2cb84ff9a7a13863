//! Keyspace notifications: the events that Redis publishes, and those of other instances' writes.

use super::support::{Client, Site, primary_with_replica};
use tandem_support::reference::Redis;

const LINES: &[&str] = &[
    "SET a 1",
    "SET a 2",
    "SET a 3 EX 100",
    "PSETEX p 100000 x",
    "SETNX a 1",
    "SETNX b 1",
    "MSET c 1 d 2",
    "MSETNX c 1 e 2",
    "GETSET c 2",
    "GETDEL c",
    "GETEX d EX 100",
    "GETEX d PERSIST",
    "GETEX d",
    "INCR a",
    "DECRBY a 2",
    "INCRBYFLOAT a 1.5",
    "APPEND a x",
    "SETRANGE a 1 y",
    "SETBIT bits 7 1",
    "SETBIT bits 7 1",
    "BITFIELD bits SET u8 0 9",
    "BITOP NOT bits2 bits",
    "BITOP AND bits2 none",
    "HSET h f v g 1",
    "HSETNX h f v",
    "HMSET h f w",
    "HINCRBY h g 1",
    "HINCRBYFLOAT h g 0.5",
    "HDEL h x",
    "HDEL h f",
    "HDEL h g",
    "RPUSH l a b c d e f g h",
    "LPUSHX l z",
    "LPUSHX none z",
    "LSET l 0 y",
    "LINSERT l BEFORE a x",
    "LPOP l",
    "RPOP l 2",
    "LREM l 1 x",
    "LTRIM l 1 -1",
    "LMOVE l m LEFT RIGHT",
    "RPOPLPUSH l m",
    "LMPOP 2 none l RIGHT",
    "BLPOP none l 0",
    "BRPOP m 0",
    "BLMOVE m n LEFT LEFT 0",
    "SORT n ALPHA STORE sorted",
    "SORT none STORE sorted",
    "SADD s a b c d",
    "SADD s a",
    "SREM s x",
    "SREM s a",
    "SMOVE s t b",
    "SADD s b",
    "SMOVE s t b",
    "SPOP s",
    "SINTERSTORE u s t",
    "SUNIONSTORE u s t",
    "SDIFFSTORE u none",
    "ZADD z 1 a 2 b 3 c 4 d 5 e 6 f 7 g",
    "ZADD z 1 a",
    "ZADD z INCR 1 a",
    "ZINCRBY z 1 a",
    "ZREM z x",
    "ZREM z a",
    "ZPOPMIN z",
    "ZMPOP 1 z MAX",
    "BZPOPMAX none z 0",
    "ZREMRANGEBYRANK z 0 0",
    "ZREMRANGEBYSCORE z 9 9",
    "ZUNIONSTORE y 1 z",
    "ZRANGESTORE y z 0 -1",
    "ZRANGESTORE y z 9 9",
    "GEOADD geo 13 38 x",
    "GEOSEARCHSTORE geo2 geo FROMLONLAT 13 38 BYRADIUS 9 km",
    "EXPIRE a 100",
    "EXPIRE a 50 GT",
    "PERSIST a",
    "PERSIST a",
    "EXPIRE a -1",
    "EXPIRE none 9",
    "RENAME b b2",
    "RENAME b2 d",
    "RENAMENX d p",
    "COPY d d2",
    "COPY d d3 DB 1",
    "MOVE d2 1",
    "GET none",
    "MGET none d none2",
    "EXISTS none",
    "LLEN none",
    "MULTI",
    "SET in 1",
    "HDEL in x",
    "RPUSH inl a",
    "SADD ins a",
    "SADD ins a",
    "SREM ins a",
    "DEL in none",
    "MOVE inl 1",
    "EXEC",
    "DEL none p d p",
    "UNLINK t none",
    "FLUSHALL",
];

/// Runs the lines, and returns the sorted events of each. Redis reports the events of several keys in arbitrary order.
fn events(port: u16) -> Vec<(&'static str, Vec<String>)> {
    let [mut client, mut listener, mut publisher] = [(); 3].map(|()| Client::connect(port));
    client.line("CONFIG SET notify-keyspace-events KEAnm");
    listener.line("PSUBSCRIBE *");
    let mut all = Vec::new();
    for line in LINES {
        client.line(line);
        publisher.line("PUBLISH end x");
        let mut events = Vec::new();
        loop {
            let message = String::from_utf8(listener.reply_bytes()).expect("a text");
            let parts: Vec<&str> = message.split("\r\n").collect();
            if parts[6] == "end" {
                break;
            }
            events.push(format!("{} {}", parts[6], parts[8]));
        }
        events.sort_unstable();
        all.push((*line, events));
    }
    all
}

#[test]
#[ignore = "needs redis-server"]
fn events_are_those_of_redis() {
    let redis = Redis::start();
    let site = Site::start(&[]);
    let differing: Vec<_> = events(site.port)
        .into_iter()
        .zip(events(redis.port))
        .filter(|(ours, theirs)| ours != theirs)
        .collect();
    assert!(differing.is_empty(), "ours, theirs: {differing:#?}");
}

#[test]
fn a_replica_publishes_events_for_replicated_writes_and_expired_keys() {
    let (primary, replica) = primary_with_replica(&["--notify-keyspace-events", "EA"]);
    let mut listener = Client::connect(replica.port);
    listener.line("PSUBSCRIBE __keyevent*");
    let mut client = Client::connect(primary.port);
    for (line, expected) in [
        ("SET s v", "set s"),
        ("INCR n", "incrby n"),
        ("HSET h f v", "hset h"),
        ("RPUSH l a b", "linsert l"),
        ("LPOP l", "lrem l"),
        ("EXPIRE s 100", "expire s"),
        ("PERSIST s", "persist s"),
        ("DEL s", "del s"),
        ("SET x v PX 1", "set x"),
        ("PING", "expired x"),
    ] {
        client.line(line);
        let message = String::from_utf8(listener.reply_bytes()).expect("a text");
        let parts: Vec<&str> = message.split("\r\n").collect();
        let event = parts[6].trim_start_matches("__keyevent@0__:");
        assert_eq!(format!("{event} {}", parts[8]), expected, "{line}");
    }
}

/// Runs `lines`, and asserts that they announce these events of the stream `s`.
#[track_caller]
fn assert_stream_events(site: &Site, lines: &[&str], events: &str) {
    let (mut client, mut listener) = (site.client(), site.client());
    listener.line("SUBSCRIBE __keyspace@0__:s");
    for line in lines {
        client.line(line);
    }
    for event in events.split(' ') {
        let expected = format!("[message __keyspace@0__:s {event}]");
        assert_eq!(listener.next_line(), expected);
    }
}

#[test]
fn a_consumer_that_is_created_implicitly_is_announced_once() {
    let site = Site::start(&["--notify-keyspace-events", "Kt"]);
    let mut client = site.client();
    client.expect(&[("XADD s 1 f v", "1-0"), ("XGROUP CREATE s g 0", "OK")]);
    let lines = [
        "XREADGROUP GROUP g a STREAMS s >",
        "XCLAIM s g b 0 1",
        "XAUTOCLAIM s g a 0 0",
        "XDEL s 1",
    ];
    assert_stream_events(
        &site,
        &lines,
        "xgroup-createconsumer xgroup-createconsumer xdel",
    );
}

/// The events are those of Redis 8.8, and of Valkey 9.1 for `DELIFEQ` and the order within `MSETEX`.
/// Pika's commands have those of the commands that they stand for.
#[test]
fn newer_writes_publish_their_events() {
    let site = Site::start(&["--notify-keyspace-events", "KA"]);
    let (mut client, mut listener) = (site.client(), site.client());
    listener.line("SUBSCRIBE __keyspace@0__:k");
    for (line, events) in [
        ("SET k ex IFNE ex", "set"),
        ("SET k v IFEQ other", ""),
        ("SET k v IFEQ ex EX 100", "set expire"),
        ("DELEX k IFNE v", ""),
        ("DELEX k IFEQ v", "del"),
        ("MSETEX 2 ex k k ex", "set"),
        ("MSETEX 1 k v NX", ""),
        ("MSETEX 1 k v EX 100", "set expire"),
        ("DELIFEQ k v", "del"),
        ("PKSETEXAT k 99999999999 v", "set expire"),
        ("DELVX k v", "del"),
        ("SET k v", "set"),
        ("PKPATTERNMATCHDEL k", "del"),
        ("INCREX k EX 100 ENX", "incrby expire"),
        ("INCREX k EX 100 ENX", "incrby"),
        ("INCREX k UBOUND 2 EX 100", ""),
        ("INCREX k BYFLOAT 0.5 PERSIST", "incrbyfloat persist"),
        ("INCREX k BYFLOAT 1 PXAT 1", "del"),
        (
            "HSETEX k EX 100 FIELDS 5 a 1 b 2 c 3 d 4 e 5",
            "hset hexpire",
        ),
        ("HSETEX k PXAT 1 FIELDS 1 e 5", "hset hdel"),
        ("HGETEX k FIELDS 1 a", ""),
        ("HGETEX k PERSIST FIELDS 1 a", "hpersist"),
        ("HGETEX k PERSIST FIELDS 1 a", ""),
        ("HGETEX k EX 100 FIELDS 2 a x", "hexpire"),
        ("HEXPIRE k 200 FIELDS 1 a", "hexpire"),
        ("HEXPIRE k 0 FIELDS 1 a", "hdel"),
        ("HGETDEL k FIELDS 1 a", ""),
        ("HGETDEL k FIELDS 1 b", "hdel"),
        ("HGETEX k PXAT 1 FIELDS 2 c d", "hdel del"),
    ] {
        client.line(line);
        client.line("PUBLISH __keyspace@0__:k end");
        for event in events.split_whitespace().chain(["end"]) {
            let expected = format!("[message __keyspace@0__:k {event}]");
            assert_eq!(listener.next_line(), expected, "{line}");
        }
    }
}

#[test]
fn xdelex_and_xackdel_announce_only_deleted_entries() {
    let site = Site::start(&["--notify-keyspace-events", "Kt"]);
    let mut client = site.client();
    for id in 1..=3 {
        client.line(&format!("XADD s {id} f v"));
    }
    for group in ["g", "h"] {
        client.line(&format!("XGROUP CREATE s {group} 0"));
        client.line(&format!("XREADGROUP GROUP {group} c STREAMS s >"));
    }
    let lines = [
        "XACKDEL s g ACKED IDS 1 1",
        "XACKDEL s h ACKED IDS 1 1",
        "XDELEX s IDS 1 2",
        "XDELEX s DELREF IDS 1 2",
        "XTRIM s MAXLEN 0 DELREF",
    ];
    assert_stream_events(&site, &lines, "xdel xdel xtrim");
}

#[test]
fn xadd_announces_trimming_but_no_duplicate() {
    let site = Site::start(&["--notify-keyspace-events", "Kt"]);
    let lines = [
        "XADD s IDMP p a * f v",
        "XADD s IDMP p a MAXLEN 0 * f v",
        "XCFGSET s IDMP-MAXSIZE 5",
        "XADD s MAXLEN 1 9000000000000 f v",
        "XIDMPRECORD s p b 9000000000000",
        "XGROUP CREATE s g $",
        "XNACK s g FAIL IDS 1 9000000000000 FORCE",
        "XREADGROUP GROUP g c BLOCK 1 STREAMS s >",
    ];
    assert_stream_events(
        &site,
        &lines,
        "xadd xadd xtrim xgroup-create xgroup-createconsumer",
    );
}

#[test]
fn a_primary_with_a_replica_does_not_announce_repeated_members() {
    let (primary, _replica) = primary_with_replica(&["--notify-keyspace-events", "KA"]);
    let lines = [
        "SADD s a",
        "SADD s a",
        "DEL s",
        "ZADD s 1 a",
        "ZADD s CH 1 a",
        "ZADD s 2 a",
        "DEL s",
        "GEOADD s 1 1 a",
        "GEOADD s CH 1 1 a",
        "DEL s",
        "SETBIT s 7 1",
        "SETBIT s 7 1",
        "BITFIELD s SET u8 0 1",
        "BITFIELD s SET u8 8 0",
        "SETBIT s 7 0",
        "BITFIELD s SET u8 0 5 SET u8 0 0",
        "PERSIST s",
        "DEL s",
        "PFADD s a",
        "PFADD s a",
        "DEL s",
    ];
    let events = "sadd del zadd zadd del zadd del setbit setbit setbit setbit del pfadd del";
    assert_stream_events(&primary, &lines, events);
}

/// Runs each line on `writer`, and asserts the messages that `observer` then publishes in a channel.
#[track_caller]
fn assert_messages(writer: &Site, observer: &Site, channel: &str, cases: &[(&str, &str)]) {
    let mut client = writer.client();
    let mut listener = observer.client();
    listener.line(&format!("SUBSCRIBE {channel}"));
    for (line, messages) in cases {
        client.line(line);
        for message in messages.split_whitespace() {
            assert_eq!(
                listener.next_line(),
                format!("[message {channel} {message}]"),
                "{line}"
            );
        }
    }
}

/// The events are those of Redis 8.8.
#[test]
fn a_replaced_value_is_announced_with_its_change_of_type() {
    let site = Site::start(&["--notify-keyspace-events", "KAnoc"]);
    let cases = [
        ("MSET k 1 k 2 text 3", "new set overwritten set"),
        ("INCR k", "incrby"),
        ("SADD s a", ""),
        ("SUNIONSTORE k s", "overwritten type_changed sunionstore"),
        ("RENAME text k", "new rename_to overwritten type_changed"),
        ("SELECT 1", ""),
        ("RPUSH l a", ""),
        (
            "COPY l k DB 0 REPLACE",
            "new copy_to overwritten type_changed",
        ),
        ("MULTI", ""),
        ("COPY l k DB 0 REPLACE", ""),
        ("EXEC", "new copy_to overwritten"),
        ("SELECT 0", ""),
        ("DEL k k", "del"),
        ("SET k 1", "new set"),
    ];
    assert_messages(&site, &site, "__keyspace@0__:k", &cases);
}

#[test]
fn a_move_of_several_elements_has_one_event_for_each_end() {
    let site = Site::start(&["--notify-keyspace-events", "KA"]);
    let cases = [
        ("RPUSH l a b c", "rpush"),
        ("LMOVEM l l LEFT RIGHT COUNT 2 OBO", "rpush lpop"),
        ("BLMOVEM l m RIGHT LEFT 0 EXACTLY 3 BULK", "rpop del"),
    ];
    assert_messages(&site, &site, "__keyspace@0__:l", &cases);
}

/// The messages are those of Redis 8.8.
#[test]
fn events_of_a_hash_name_the_affected_fields() {
    let site = Site::start(&["--notify-keyspace-events", "STIVh"]);
    let cases = [
        ("HSET h a 1 bb 2 c 3", "hset|1:a,2:bb,1:c"),
        ("HDEL h c none c", "hdel|1:c"),
        ("HEXPIRE h 100 FIELDS 2 a none", "hexpire|1:a"),
        ("HEXPIRE h 100 NX FIELDS 2 a bb", "hexpire|2:bb"),
        ("HPERSIST h FIELDS 2 a none", "hpersist|1:a"),
        (
            "HSETEX h PX 20 FIELDS 1 d 4",
            "hset|1:d hexpire|1:d hexpired|1:d",
        ),
        ("MULTI", ""),
        ("HINCRBY h a 1", ""),
        ("EXEC", "hincrby|1:a"),
    ];
    assert_messages(&site, &site, "__subkeyspace@0__:h", &cases);
    site.client().wait_for_info("stats", "expired_subkeys", "1");
    let mut listener = site.client();
    listener.line("PSUBSCRIBE *");
    site.client().line("HSET h a 5");
    for (channel, message) in [
        ("__subkeyspace@0__:h", "hset|1:a"),
        ("__subkeyevent@0__:hset", "1:h|1:a"),
        ("__subkeyspaceitem@0__:h\na", "hset"),
        ("__subkeyspaceevent@0__:hset|h", "1:a"),
    ] {
        let reply = String::from_utf8(listener.reply_bytes()).expect("a text");
        let parts: Vec<&str> = reply.split("\r\n").collect();
        assert_eq!([parts[6], parts[8]], [channel, message]);
    }
}

#[test]
fn a_replica_announces_replaced_values_and_changed_fields() {
    let (primary, replica) = primary_with_replica(&["--notify-keyspace-events", "KSAnoc"]);
    let cases = [
        ("HSET k f 1", "new hset"),
        ("HSET k f 2", "hset"),
        ("SET k a", "overwritten type_changed set"),
        ("SET k b", "overwritten set"),
    ];
    assert_messages(&primary, &replica, "__keyspace@0__:k", &cases);
    let cases = [
        ("HSET h a 1 b 2", "hset|1:a,1:b"),
        ("HEXPIRE h 100 FIELDS 1 a", "hexpire|1:a"),
        ("HDEL h a", "hdel|1:a"),
        ("HINCRBY h b 1", "hincrby|1:b"),
    ];
    assert_messages(&primary, &replica, "__subkeyspace@0__:h", &cases);
}

#[test]
fn the_two_events_of_a_renaming_are_adjacent() {
    let site = Site::start(&["--notify-keyspace-events", "Kgn"]);
    let [mut client, mut listener] = [(); 2].map(|()| site.client());
    client.line("SET a 1");
    listener.line("PSUBSCRIBE *");
    client.line("RENAME a b");
    for event in ["b new", "a rename_from", "b rename_to"] {
        assert_eq!(
            listener.next_line(),
            format!("[pmessage * __keyspace@0__:{event}]")
        );
    }
}
