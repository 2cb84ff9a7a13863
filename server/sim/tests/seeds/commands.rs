//! Random commands of every family.
//!
//! A family mostly uses two keys of its own, so that its collections grow, and sometimes any key, so
//! that types conflict. A word with `$` is a placeholder: see [`Choice::word`].

use tandem_sim::random::Random;

/// A command with its arguments.
pub(crate) type CommandLine = Vec<Vec<u8>>;

/// The commands of each family. The first one adds an element.
const FAMILIES: &[&str] = &[
    "APPEND $key $name; SET $key $value; SET $key $value; SET $key $value PX $ttl; \
     SET $key $value KEEPTTL; SETRANGE $key $offset $name; MSET $key $value $other $value",
    "INCRBY $key $number; INCR $key; INCRBYFLOAT $key 0.5; SET $key $number; GETDEL $key",
    "SETBIT $key $offset 1; SETBIT $key $offset 0; BITFIELD $key INCRBY u8 $offset $number; \
     BITOP XOR $key $key $other",
    "PFADD $key $value; PFMERGE $key $other",
    "HSET $key $name $value; HSET $key $name $number; HINCRBY $key $name $number; HDEL $key $name; \
     HPEXPIRE $key $ttl FIELDS 2 $name $name; HPERSIST $key FIELDS 1 $name",
    "SADD $key $name; SADD $key $number; SREM $key $name; SPOP $key; SPOP $key $count; \
     SMOVE $key $other $name; SUNIONSTORE $key $key $other; SINTERSTORE $key $key $other",
    "ZADD $key $number $name; ZINCRBY $key $number $name; ZREM $key $name; ZPOPMIN $key; \
     ZREMRANGEBYRANK $key $index $count; ZUNIONSTORE $key 2 $key $other; \
     GEOADD $key $count $index $name; \
     GEOSEARCHSTORE $key $other FROMLONLAT 0 0 BYRADIUS 5000 km",
    "RPUSH $key $name; LPUSH $key $value; LPOP $key; RPOP $key; RPOP $key $count; \
     LINSERT $key BEFORE $name $name; LSET $key $index $value; LREM $key 1 $name; \
     LTRIM $key $index $count; LMOVE $key $other LEFT RIGHT; \
     LMOVEM $key $other RIGHT RIGHT COUNT 3 BULK; SORT $key ALPHA STORE $other",
    "XADD $key * $name $value; XADD $key $id $name $value; XADD $key MAXLEN $count * $name $value; \
     XDEL $key $id; XTRIM $key MAXLEN $count; XGROUP CREATE $key g 0 MKSTREAM; \
     XGROUP CREATE $key g $ MKSTREAM; XREADGROUP GROUP g $name COUNT $count STREAMS $key >; \
     XREADGROUP GROUP g $name STREAMS $key >; XACK $key g $id $id; \
     XAUTOCLAIM $key g $name 0 0; XGROUP SETID $key g 0; XGROUP DELCONSUMER $key g $name; \
     XGROUP DESTROY $key g",
    "JSON.MERGE $key $ $object; JSON.SET $key $ $object; JSON.SET $key $member $object; \
     JSON.SET $key $member $number; JSON.NUMINCRBY $key $..* $number; JSON.DEL $key $member; \
     JSON.ARRAPPEND $key $..* $number; JSON.ARRINSERT $key $.* 0 $object; JSON.ARRPOP $key $.* $index",
    "BF.ADD $key $value; BF.MADD $key $name $name; BF.INSERT $key CAPACITY $count ITEMS $value $name",
];

/// Commands for keys of any type.
const GENERIC: &str = "DEL $key; DEL $key; PEXPIRE $key $ttl; PERSIST $key; RENAME $key $other; \
    COPY $key $other REPLACE";

/// Number of additions after which a collection has several leaves.
const BULK: usize = 100;

/// The keys and names that the commands of one transaction use.
struct Choice {
    key: String,
    other: String,
    is_bulk: bool,
}

impl Choice {
    fn word(&self, word: &str, random: &mut Random) -> String {
        match word {
            "$key" => self.key.clone(),
            "$other" => self.other.clone(),
            "$name" => format!("f{}", random.below(if self.is_bulk { 300 } else { 4 })),
            "$value" if !self.is_bulk && random.below(20) == 0 => {
                format!("{:016x}", random.bits()).repeat(random.pick(&[200, 2_500]))
            }
            "$value" => format!("{:x}", random.bits()),
            "$number" => random.below(1_000).to_string(),
            "$member" => format!("$.{}", self.word("$name", random)),
            "$object" => {
                let name = self.word("$name", random);
                format!(r#"{{"{name}":[{}]}}"#, self.records(random.below(9)))
            }
            "$index" => random.below(3).to_string(),
            "$count" => random.pick(&[1, 2, 5, 80]).to_string(),
            "$offset" => (random.pick(&[0, 0, 0, 40_000]) + random.below(64)).to_string(),
            "$ttl" => (1 + random.below(3_000)).to_string(),
            "$id" => format!("{}-1", random.below(4)),
            word => word.to_owned(),
        }
    }

    /// Returns records with one member each, whose names begin at `first`. Some lists are too long for one cell.
    fn records(&self, first: usize) -> String {
        let width = if first < 2 && !self.is_bulk { 600 } else { 1 };
        let record = |number: usize| format!(r#"{{"r{number}":[0,"{number:width$}"]}}"#);
        [first, first + 1].map(record).join(",")
    }
}

/// Returns all keys that the commands use.
pub(crate) fn keys() -> impl Iterator<Item = String> {
    (0..FAMILIES.len()).flat_map(|family| [0, 1].map(|number| format!("k{family}-{number}")))
}

/// Draws the commands of one record: mostly one, sometimes a transaction.
pub(crate) fn draw(random: &mut Random) -> Vec<CommandLine> {
    let family = random.below(FAMILIES.len());
    let mut key = || match random.below(12) {
        0 => format!("k{}-0", random.below(FAMILIES.len())),
        number => format!("k{family}-{}", number / 8),
    };
    let choice = Choice {
        key: key(),
        other: key(),
        is_bulk: random.below(30) == 0,
    };
    let count = if choice.is_bulk {
        BULK
    } else {
        random.pick(&[1, 1, 1, 1, 4])
    };
    let own: Vec<&str> = FAMILIES[family].split("; ").collect();
    let generic: Vec<&str> = GENERIC.split("; ").collect();
    let command = |_| {
        let line = match random.below(6) {
            _ if choice.is_bulk => own[0],
            0 => own[0],
            1 => random.pick(&generic),
            _ => random.pick(&own),
        };
        let words = line.split(' ');
        words
            .map(|word| choice.word(word, random).into_bytes())
            .collect()
    };
    (0..count).map(command).collect()
}
