//! Generates `docs/reference/commands.md` from the command table. `UPDATE_EXPECT=1` writes the page.

use super::{CommandSpec, all, lookup};
use expect_test::expect_file;
use std::fmt::Write as _;

/// The commands of Redis and Valkey that clients may send, by family.
const REDIS: &[(&str, &str)] = &[
    (
        "Strings and counters",
        "append decr decrby delex delifeq delvx digest get getdel getex getrange getset incr incrby \
         incrbyfloat increx lcs mget mset msetex msetnx pksetexat psetex set setex setnx setrange strlen substr",
    ),
    (
        "Bitmaps",
        "bitcount bitfield bitfield_ro bitop bitpos getbit setbit",
    ),
    ("HyperLogLog", "pfadd pfcount pfdebug pfmerge"),
    (
        "Hashes",
        "hdel hexists hget hgetall hgetdel hincrby hincrbyfloat hkeys hlen hmget hmset hrandfield \
         hscan hset hsetnx hstrlen hvals",
    ),
    (
        "Expiry of hash fields (Redis 7.4 and later)",
        "hexpire hexpireat hexpiretime hgetex hpersist hpexpire hpexpireat hpexpiretime hpttl hsetex httl",
    ),
    (
        "Sets",
        "sadd scard sdiff sdiffcard sdiffstore sinter sintercard sinterstore sismember smembers smismember \
         smove spop srandmember srem sscan sunion sunioncard sunionstore",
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
        "blmove blmovem blmpop blpop brpop brpoplpush lindex linsert llen lmove lmovem lmpop lpop lpos lpush \
         lpushx lrange lrem lset ltrim rpop rpoplpush rpush rpushx",
    ),
    (
        "Streams",
        "xack xackdel xadd xautoclaim xcfgset xclaim xdel xdelex xgroup xidmprecord xinfo xlen \
         xnack xpending xrange xread xreadgroup xrevrange xsetid xtrim",
    ),
    (
        "JSON",
        "json.arrappend json.arrindex json.arrinsert json.arrlen json.arrpop json.arrtrim json.clear \
         json.debug json.del json.forget json.get json.merge json.mget json.mset json.numincrby \
         json.nummultby json.numpowby json.objkeys json.objlen json.resp json.set json.strappend \
         json.strlen json.toggle json.type",
    ),
    (
        "Bloom filters",
        "bf.add bf.card bf.debug bf.exists bf.info bf.insert bf.loadchunk bf.madd bf.mexists \
         bf.reserve bf.scandump",
    ),
    (
        "Keys",
        "copy del dump exists expire expireat expiretime keys migrate move object persist pexpire \
         pexpireat pexpiretime pkpatternmatchdel pttl randomkey rename renamenx restore restore-asking scan sort \
         sort_ro touch ttl type unlink wait waitaof waitsites",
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
        "acl asking bgrewriteaof bgsave cluster command commandlog config dbsize debug failover \
         flushall flushdb hotkeys info lastsave latency lolwut memory module monitor psync \
         replconf replicaof role save shutdown slaveof slowlog swapdb sync time",
    ),
];

const HEAD: &str = "# Commands

Every command, with its complexity in Tandem. `COMMAND DOCS` describes each one. Those marked with * \
[differ from Redis](../develop/compatibility.md) in some cases. This page is generated from the command table.

A collection is a tree with up to 64 entries per node. A lookup by name or at an end counts as O(1): a million \
elements take four levels. See [limits](limits.md) for deleting and renaming large collections.
";

/// Whether the compatibility page has a row for the command, or for one of its subcommands.
fn differs(name: &str) -> bool {
    let page = include_str!("../../../../docs/develop/compatibility.md");
    let rows = page.lines().filter(|line| line.starts_with('|'));
    let mut first_cells = rows.filter_map(|row| row.split('|').nth(1));
    first_cells.any(|cell| {
        let mut quoted = cell.split('`').skip(1).step_by(2);
        quoted.any(|one| one.split(' ').next() == Some(name))
    })
}

/// Formats a table with one row for each complexity, in the order of first appearance.
fn table(commands: &[&CommandSpec]) -> String {
    let mut rows: Vec<(&str, Vec<String>)> = Vec::new();
    for spec in commands {
        let name = spec.name.to_uppercase();
        let mark = if differs(&name) { "\\*" } else { "" };
        let entry = format!("`{name}`{mark}");
        match rows.iter_mut().find(|row| row.0 == spec.complexity) {
            Some((_, entries)) => entries.push(entry),
            None => rows.push((spec.complexity, vec![entry])),
        }
    }
    let mut table = "\n| Commands | Complexity |\n|---|---|\n".to_owned();
    for (complexity, entries) in rows {
        table += &["| ", &entries.join(", "), " | ", complexity, " |\n"].concat();
    }
    table
}

#[test]
fn the_page_lists_every_command() {
    let mut page = HEAD.to_owned();
    let mut own: Vec<&CommandSpec> = all().iter().collect();
    for (title, names) in REDIS {
        let (mut supported, mut missing) = (Vec::new(), Vec::new());
        for name in names.split_whitespace() {
            match lookup(name.as_bytes()) {
                Some(spec) => supported.push(spec),
                None => missing.push(format!("`{}`", name.to_uppercase())),
            }
        }
        own.retain(|spec| supported.iter().all(|listed| listed.id != spec.id));
        write!(page, "\n## {title}\n{}", table(&supported)).unwrap();
        if !missing.is_empty() {
            writeln!(page, "\nNot supported: {}.", missing.join(", ")).unwrap();
        }
    }
    page += "\n## Tandem\n\nSee [admin commands](admin-commands.md).\n";
    page += &table(&own);
    expect_file!["../../../../docs/reference/commands.md"].assert_eq(&page);
}
