//! Random command lines. They use few keys and fields so that they interact, values of every sort, and both valid and
//! invalid options.

/// Patterns: `K` a key, `F` a field, `V` a value, `I` an integer, `D` a decimal, `T` a span of
/// seconds, `M` one of milliseconds, `U` a Unix time in seconds, `N` one in milliseconds, `O` an
/// offset, `S` a score, `A` degrees, `E` the id of an entry; anything else stands for itself.
pub const PATTERNS: &[&str] = &[
    "SET K V",
    "SET K V",
    "SET K V",
    "SET K I",
    "SET K V NX",
    "SET K V XX",
    "SET K V GET",
    "SET K V NX GET",
    "SET K V XX GET",
    "SET K V KEEPTTL",
    "SET K V EX T",
    "SET K V PX M",
    "SET K V EXAT U",
    "SET K V PXAT N",
    "SET K V NX EX T",
    "SET K V XX KEEPTTL GET",
    "SET K V PXAT 1000000000",
    "SET K V GET EXAT 1000000000",
    "GET K",
    "GET K",
    "GETSET K V",
    "GETDEL K",
    "GETEX K",
    "GETEX K EX T",
    "GETEX K PX M",
    "GETEX K EXAT U",
    "GETEX K PXAT N",
    "GETEX K PERSIST",
    "GETEX K PXAT 1000000000",
    "SETNX K V",
    "SETEX K T V",
    "PSETEX K M V",
    "MSET K V K V",
    "MSET K V K V K V",
    "MGET K K K",
    "MSETNX K V",
    "MSETNX K V K V",
    "APPEND K V",
    "APPEND K I",
    "STRLEN K",
    "GETRANGE K O O",
    "SUBSTR K O O",
    "SETRANGE K O V",
    "LCS K K",
    "LCS K K IDX WITHMATCHLEN MINMATCHLEN O",
    "SETBIT K O 1",
    "SETBIT K O 1",
    "SETBIT K I 0",
    "GETBIT K O",
    "BITCOUNT K",
    "BITCOUNT K O O",
    "BITCOUNT K O O BIT",
    "BITPOS K 0",
    "BITPOS K 1 O",
    "BITPOS K 0 O O",
    "BITPOS K 1 O O BIT",
    "BITOP AND K K K",
    "BITOP OR K K K",
    "BITOP XOR K K K",
    "BITOP NOT K K",
    "BITFIELD K GET u7 O SET i5 O I",
    "BITFIELD K INCRBY u2 #1 I GET i64 O",
    "BITFIELD K OVERFLOW SAT INCRBY i8 O I SET u9 O I",
    "BITFIELD K OVERFLOW FAIL INCRBY u4 O I INCRBY i64 3 I",
    "BITFIELD_RO K GET i7 O",
    "INCR K",
    "INCR K",
    "DECR K",
    "INCRBY K I",
    "DECRBY K I",
    "INCRBYFLOAT K D",
    "INCRBYFLOAT K I",
    "HSET K F V",
    "HSET K F I",
    "HSET K F V F V",
    "HSET K F D F I F V",
    "HSETNX K F V",
    "HMSET K F V F V",
    "HGET K F",
    "HGET K F",
    "HMGET K F F",
    "HGETALL K",
    "HDEL K F",
    "HDEL K F F F",
    "HEXISTS K F",
    "HLEN K",
    "HKEYS K",
    "HVALS K",
    "HSTRLEN K F",
    "HINCRBY K F I",
    "HINCRBYFLOAT K F D",
    "HSCAN K 0",
    "HSCAN K 0 MATCH F*",
    "HSCAN K 0 COUNT 1",
    "HRANDFIELD K",
    "HRANDFIELD K O",
    "HRANDFIELD K O WITHVALUES",
    "SADD K F",
    "SADD K F F",
    "SADD K F V I",
    "SADD K I I I",
    "SREM K F",
    "SREM K F V I",
    "SISMEMBER K F",
    "SMISMEMBER K F F",
    "SCARD K",
    "SMEMBERS K",
    "SMOVE K K F",
    "SPOP K",
    "SPOP K O",
    "SRANDMEMBER K",
    "SRANDMEMBER K O",
    "SINTER K K",
    "SINTERCARD 2 K K",
    "SINTERCARD 2 K K LIMIT O",
    "SINTERSTORE K K K",
    "SUNION K K",
    "SUNIONSTORE K K K",
    "SDIFF K K",
    "SDIFFSTORE K K K",
    "SSCAN K 0",
    "SSCAN K 0 MATCH F*",
    "RPUSH K V",
    "RPUSH K V F F",
    "LPUSH K F V",
    "RPUSH K F F F I",
    "LPUSHX K V",
    "RPUSHX K F",
    "LLEN K",
    "LINDEX K O",
    "LRANGE K O O",
    "LRANGE K 0 -1",
    "LPOP K",
    "RPOP K",
    "LPOP K O",
    "RPOP K O",
    "LSET K O V",
    "LINSERT K BEFORE F V",
    "LINSERT K AFTER F F",
    "LREM K O F",
    "LTRIM K 1 -1",
    "LTRIM K 0 -2",
    "LPOS K F",
    "LPOS K F RANK 2 COUNT O",
    "LPOS K F RANK -1 MAXLEN O",
    "LMOVE K K LEFT RIGHT",
    "LMOVE K K RIGHT RIGHT",
    "RPOPLPUSH K K",
    "LMPOP 2 K K LEFT COUNT O",
    "ZADD K S F",
    "ZADD K S F",
    "ZADD K S F S F S V",
    "ZADD K NX S F",
    "ZADD K XX CH S F S F",
    "ZADD K GT CH S F",
    "ZADD K LT CH S F",
    "ZADD K INCR S F",
    "ZADD K NX INCR S F",
    "ZADD K GT INCR S F",
    "ZINCRBY K S F",
    "ZREM K F",
    "ZREM K F F F",
    "ZCARD K",
    "ZSCORE K F",
    "ZMSCORE K F F",
    "ZRANK K F",
    "ZREVRANK K F",
    "ZCOUNT K S S",
    "ZRANGE K O O",
    "ZRANGE K O O REV WITHSCORES",
    "ZRANGE K S S BYSCORE",
    "ZRANGE K S S BYSCORE REV LIMIT O O WITHSCORES",
    "ZREVRANGE K O O",
    "ZRANGEBYSCORE K S S LIMIT O O",
    "ZREVRANGEBYSCORE K S S WITHSCORES",
    "ZRANGESTORE K K O O",
    "ZREMRANGEBYRANK K O O",
    "ZREMRANGEBYSCORE K S S",
    "ZPOPMIN K",
    "ZPOPMAX K O",
    "ZMPOP 2 K K MIN COUNT O",
    "ZUNION 2 K K WITHSCORES",
    "ZUNIONSTORE K 2 K K WEIGHTS S S",
    "ZUNIONSTORE K 2 K K AGGREGATE MAX",
    "ZINTER 2 K K WITHSCORES",
    "ZINTERSTORE K 2 K K",
    "ZINTERCARD 2 K K LIMIT O",
    "ZDIFF 2 K K WITHSCORES",
    "ZDIFFSTORE K 2 K K",
    "ZRANDMEMBER K O WITHSCORES",
    "ZSCAN K 0",
    "GEOADD K A A F",
    "GEOADD K CH A A F A A F",
    "GEOPOS K F",
    "GEOHASH K F",
    "GEODIST K F F km",
    "GEOSEARCH K FROMMEMBER F BYRADIUS 500 km ASC WITHDIST",
    "GEOSEARCH K FROMLONLAT A A BYBOX 900 2000 km ASC",
    "GEORADIUS K A A 700 km ASC STORE K",
    "SORT K ALPHA",
    "SORT K DESC LIMIT O O",
    "SORT K ALPHA DESC GET #",
    "SORT K ALPHA STORE K",
    "PFADD K V F",
    "PFADD K F F I V",
    "PFCOUNT K K",
    "PFMERGE K K K",
    "DEL K",
    "DEL K K",
    "UNLINK K",
    "EXISTS K K",
    "TYPE K",
    "TYPE K",
    "EXPIRE K T",
    "PEXPIRE K M",
    "EXPIREAT K U",
    "PEXPIREAT K N",
    "EXPIRE K T NX",
    "EXPIRE K T XX",
    "EXPIRE K T GT",
    "EXPIRE K T LT",
    "PEXPIRE K M XX GT",
    "EXPIREAT K U XX LT",
    "EXPIRE K -1",
    "PEXPIREAT K 1",
    "TTL K",
    "PTTL K",
    "EXPIRETIME K",
    "PEXPIRETIME K",
    "PERSIST K",
    "RENAME K K",
    "RENAMENX K K",
    "COPY K K",
    "COPY K K REPLACE",
    "COPY K K DB 0 REPLACE",
    "TOUCH K K",
    "OBJECT ENCODING K",
    "OBJECT REFCOUNT K",
    "OBJECT IDLETIME K",
    "OBJECT FREQ K",
];

const KEYS: &[&str] = &["a", "b", "c", "d", "\0key\r\n:\u{7f}", ""];
const FIELDS: &[&str] = &["f", "g", "h", "\0\u{80}", ""];
const VALUES: &[&str] = &[
    "",
    "v",
    "hello",
    "world!",
    "10",
    "-3",
    "0",
    "007",
    "+5",
    " 7",
    "7 ",
    "1.5",
    "-0.25",
    "abc\r\ndef",
    "\x00\x01",
    "9223372036854775807",
    "-9223372036854775808",
    "9223372036854775808",
    "inf",
    "nan",
    "3.0",
    "-0",
    "1e17",
    "9007199254740993",
    "a value of more than forty-four bytes, so that it is raw",
];
const INTEGERS: &[&str] = &[
    "0",
    "1",
    "-1",
    "2",
    "7",
    "-10",
    "100",
    "12345",
    "-99999",
    "9223372036854775807",
    "-9223372036854775808",
    "4611686018427387904",
    "9007199254740993",
    "99999999999999999999",
    "01",
    "+1",
    "x",
    "1.5",
    "",
];
const DECIMALS: &[&str] = &[
    "0.5",
    "-0.5",
    "1.25",
    "0.1",
    "0.2",
    "-3.75",
    "10",
    "-1",
    "1e2",
    "2.5e-1",
    ".5",
    "5.",
    "+1.5",
    "-0.0",
    "abc",
    "",
    "nan",
    "inf",
    "-inf",
    "1e",
    " 1",
    "1e15",
    "1e17",
    "5e-10",
    "1e-18",
    "3.0",
    "17179869184.5",
    "123456789.123456789",
];
/// Scores and bounds that both servers format identically, as they do their sums.
const SCORES: &[&str] = &[
    "0", "1", "1", "2", "3", "-1", "0.5", "2.25", "1e3", "inf", "-inf", "(1", "(2.25", "x", "nan",
    "",
];
/// Coordinates that are far enough apart for both servers to round distances alike.
const DEGREES: &[&str] = &[
    "0", "13.5", "15.25", "37.75", "-70", "-12.125", "180", "91", "x",
];
const OFFSETS: &[&str] = &[
    "0",
    "1",
    "2",
    "3",
    "5",
    "-1",
    "-2",
    "-3",
    "-20",
    "20",
    "9",
    "x",
    "-9223372036854775808",
    "9223372036854775807",
];
const ENTRIES: &[&str] = &[
    "1-1",
    "1-2",
    "2",
    "2-1",
    "3-7",
    "1-*",
    "2-*",
    "3-*",
    "4-*",
    "5-*",
    "5-*",
    "0-0",
    "0",
    "x",
    "4-",
    "7-18446744073709551615",
];
/// None of these numbers, read as a time, expires during a test.
const STRAYS: &[&str] = &[
    "NX",
    "XX",
    "GET",
    "EX",
    "PX",
    "KEEPTTL",
    "PERSIST",
    "GT",
    "LT",
    "REPLACE",
    "COUNT",
    "MATCH",
    "WITHVALUES",
    "foo",
    "40000000000",
    "-1",
    "0",
    "",
];

/// Makes command lines from a seed.
#[derive(Debug)]
pub struct Generator {
    random: fastrand::Rng,
    patterns: Vec<&'static str>,
}

impl Generator {
    /// Creates a generator for lines of these patterns.
    pub fn new(seed: u64, patterns: &[&'static str]) -> Self {
        let random = fastrand::Rng::with_seed(seed);
        let patterns = patterns.to_vec();
        Self { random, patterns }
    }

    /// Returns a random number below `end`.
    pub fn below(&mut self, end: usize) -> usize {
        self.random.usize(..end)
    }

    fn pick<'a>(&mut self, from: &[&'a str]) -> &'a str {
        from[self.below(from.len())]
    }

    /// The next command.
    pub fn command(&mut self) -> Vec<Vec<u8>> {
        let pattern = self.below(self.patterns.len());
        let pattern = self.patterns[pattern];
        let mut args: Vec<Vec<u8>> = pattern.split(' ').map(|part| self.argument(part)).collect();
        match self.below(40) {
            0 => {
                args.pop();
            }
            1 => args.push(self.pick(STRAYS).into()),
            2 => {
                args.push(self.pick(STRAYS).into());
                args.push(self.pick(STRAYS).into());
            }
            3 if args.len() > 1 => {
                let at = 1 + self.below(args.len() - 1);
                args[at] = self.pick(STRAYS).into();
            }
            4 => args[0].make_ascii_lowercase(),
            _ => {}
        }
        let name = args.first().map(|name| name.to_ascii_lowercase());
        if matches!(name.as_deref(), Some(b"zrank" | b"zrevrank")) {
            // WITHSCORE came with Redis 7.2.
            args.truncate(3);
        }
        if name.as_deref() == Some(b"bitcount") && args.len() == 3 {
            // A start without an end is accepted as in Valkey, while Redis refuses it.
            args.pop();
        }
        // AGGREGATE COUNT came with Redis 8.8.
        let is_count = |two: &[Vec<u8>]| two[0] == b"AGGREGATE" && two[1] == b"COUNT";
        if args.is_empty() || args.windows(2).any(is_count) {
            self.command()
        } else {
            args
        }
    }

    fn argument(&mut self, part: &str) -> Vec<u8> {
        match part {
            "K" => self.pick(KEYS).into(),
            "F" => self.pick(FIELDS).into(),
            "F*" => format!("{}*", self.pick(FIELDS)).into(),
            "V" => self.pick(VALUES).into(),
            "I" => self.pick(INTEGERS).into(),
            "D" => self.pick(DECIMALS).into(),
            "O" => self.pick(OFFSETS).into(),
            "S" => self.pick(SCORES).into(),
            "A" => self.pick(DEGREES).into(),
            "E" => self.pick(ENTRIES).into(),
            // Durations and timestamps are far apart, so that their order never depends on a clock reading.
            "T" => (10_000 * (1 + self.below(100_000))).to_string().into(),
            "M" => (10_000_000 * (1 + self.below(20_000))).to_string().into(),
            "U" => (5_000_000_000 + 10_000 * self.below(100_000))
                .to_string()
                .into(),
            "N" => (5_000_000_000_000 + 10_000_000 * self.below(100_000))
                .to_string()
                .into(),
            word => word.into(),
        }
    }
}
