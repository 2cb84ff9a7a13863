//! `docs/commands.md` is made from the command table; `UPDATE_EXPECT=1` writes it.

use expect_test::expect_file;
use std::fmt::Write as _;
use tandem_proto::command::{CommandSpec, all, lookup};

/// The commands of Redis 7.2 that clients may send, by family.
const REDIS: &[(&str, &str)] = &[
    (
        "Strings and counters",
        "append decr decrby get getdel getex getrange getset incr incrby incrbyfloat lcs mget mset \
         msetnx psetex set setex setnx setrange strlen substr",
    ),
    (
        "Bitmaps",
        "bitcount bitfield bitfield_ro bitop bitpos getbit setbit",
    ),
    ("HyperLogLog", "pfadd pfcount pfdebug pfmerge"),
    (
        "Hashes",
        "hdel hexists hget hgetall hincrby hincrbyfloat hkeys hlen hmget hmset hrandfield hscan hset \
         hsetnx hstrlen hvals",
    ),
    (
        "Expiry of hash fields (Redis 7.4 and later)",
        "hexpire hexpireat hexpiretime hgetex hpersist hpexpire hpexpireat hpexpiretime hpttl hsetex httl",
    ),
    (
        "Sets",
        "sadd scard sdiff sdiffstore sinter sintercard sinterstore sismember smembers smismember \
         smove spop srandmember srem sscan sunion sunionstore",
    ),
    (
        "Sorted sets",
        "bzmpop bzpopmax bzpopmin zadd zcard zcount zdiff zdiffstore zincrby zinter zintercard \
         zinterstore zlexcount zmpop zmscore zpopmax zpopmin zrandmember zrange zrangebylex \
         zrangebyscore zrangestore zrank zrem zremrangebylex zremrangebyrank zremrangebyscore \
         zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion zunionstore",
    ),
    (
        "Geospatial indexes",
        "geoadd geodist geohash geopos georadius georadius_ro georadiusbymember \
         georadiusbymember_ro geosearch geosearchstore",
    ),
    (
        "Lists",
        "blmove blmpop blpop brpop brpoplpush lindex linsert llen lmove lmpop lpop lpos lpush \
         lpushx lrange lrem lset ltrim rpop rpoplpush rpush rpushx",
    ),
    (
        "Streams",
        "xack xadd xautoclaim xclaim xdel xgroup xinfo xlen xpending xrange xread xreadgroup \
         xrevrange xsetid xtrim",
    ),
    (
        "Keys",
        "copy del dump exists expire expireat expiretime keys migrate move object persist pexpire \
         pexpireat pexpiretime pttl randomkey rename renamenx restore scan sort sort_ro touch ttl \
         type unlink wait waitaof",
    ),
    ("Transactions", "discard exec multi unwatch watch"),
    (
        "Publish and subscribe",
        "psubscribe publish pubsub punsubscribe spublish ssubscribe subscribe sunsubscribe \
         unsubscribe",
    ),
    (
        "Scripts and functions",
        "eval eval_ro evalsha evalsha_ro fcall fcall_ro function script",
    ),
    (
        "Connections",
        "auth client echo hello ping quit readonly readwrite reset select",
    ),
    (
        "Server",
        "acl asking bgrewriteaof bgsave cluster command config dbsize debug failover flushall \
         flushdb info lastsave latency lolwut memory module monitor replicaof role save shutdown \
         slaveof slowlog swapdb time",
    ),
];

const HEAD: &str = "# Commands

Every command of Redis 7.2, and its complexity here. This page is generated from the command table of the server.

A command marked with * answers differently from Redis in some cases: see [compatibility](compatibility.md).

A collection is a tree with up to 64 entries per node. The table counts a lookup by name or at an end as O(1): a million \
elements take four levels. See [limits](limits.md) for deleting and renaming large collections.
";
const TABLE: &str = "\n| Command | Effect | Complexity |\n| --- | --- | --- |\n";

/// Whether the page about compatibility has a row for the command, or for a subcommand of it.
fn differs(name: &str, page: &str) -> bool {
    let name = name.to_uppercase();
    let rows = page.lines().filter(|line| line.starts_with('|'));
    let mut first_cells = rows.filter_map(|row| row.split('|').nth(1));
    first_cells.any(|cell| {
        let mut quoted = cell.split('`').skip(1).step_by(2);
        quoted.any(|one| one.split(' ').next() == Some(&name))
    })
}

fn row(spec: &CommandSpec, page: &str) -> String {
    let mark = if differs(spec.name, page) { " *" } else { "" };
    let name = spec.name.to_uppercase();
    format!(
        "| `{name}`{mark} | {} | {} |\n",
        spec.summary, spec.complexity
    )
}

#[test]
fn the_page_lists_every_command() {
    let compatibility = include_str!("../../../docs/compatibility.md");
    let mut page = HEAD.to_owned();
    let mut listed = Vec::new();
    for (title, names) in REDIS {
        let names = names.split_whitespace();
        let (there, missing): (Vec<&str>, Vec<&str>) =
            names.partition(|name| lookup(name.as_bytes()).is_some());
        writeln!(page, "\n## {title}").unwrap();
        if !there.is_empty() {
            page += TABLE;
        }
        for spec in there.iter().filter_map(|name| lookup(name.as_bytes())) {
            page += &row(spec, compatibility);
            listed.push(spec.id);
        }
        if !missing.is_empty() {
            let missing = missing
                .iter()
                .map(|name| format!("`{}`", name.to_uppercase()));
            let missing = missing.collect::<Vec<_>>().join(", ");
            writeln!(page, "\nNot supported: {missing}.").unwrap();
        }
    }
    page += "\n## Tandem\n";
    page += TABLE;
    for spec in all().iter().filter(|spec| !listed.contains(&spec.id)) {
        page += &row(spec, compatibility);
    }
    expect_file!["../../../docs/commands.md"].assert_eq(&page);
}
