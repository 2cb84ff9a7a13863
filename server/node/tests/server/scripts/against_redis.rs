//! Runs the same scripts here and on Redis 8, and compares the replies.

use crate::support::{Client, Site};
use tandem_support::reference::Redis;

/// Scripts without keys and arguments, run on both servers in this order.
const SCRIPTS: &[&str] = &[
    // Values.
    "return 'hello'",
    "return 100.5",
    "return {1, 2.9, 'a', {3, {4}}, true, false, 5}",
    "return {1, 2, nil, 4}",
    "return {}",
    "return nil",
    "return _G",
    "return -0.5",
    "return 1e300",
    "return 0/0",
    "return {ok='fine\\r\\nline'}",
    "return {err='MY own'}",
    "return {err='alone'}",
    "return {double=3.25}",
    "return {map={a=1}}",
    "return {set={a=true}}",
    "return {big_number='12345678901234567890'}",
    "return {verbatim_string={format='txt', string='x'}}",
    "return function() end",
    // Commands.
    "return redis.call('nosuch')",
    "return redis.call('get')",
    "return redis.call()",
    "return redis.call('ping', {})",
    "return redis.call('ping', 'x')",
    "return redis.call('blpop', 'x', 0)",
    "return redis.call('bzpopmin', 'x', 0)",
    "return redis.call('xread', 'block', 0, 'streams', 'x', '$')",
    "return redis.call('wait', 1, 0)",
    "local all = {} for i = 1, 9999 do all[i] = redis.call('echo', i / 7 * 10 ^ (i % 40 - 20)) end return all",
    "local first = redis.call('time') for i = 1, 1e5 do end return first[2] == redis.call('time')[2]",
    "return redis.call('multi')",
    "return redis.call('select', 99)",
    "redis.call('set', 'n', 9007199254740991) return redis.call('get', 'n')",
    "redis.call('set', 'n', 0.1) return redis.call('get', 'n')",
    "redis.call('set', 'n', 1e17) return redis.call('get', 'n')",
    "redis.setresp(3) return redis.call('get', 'none') == nil",
    "redis.setresp(3) return {true, false}",
    "redis.setresp(4)",
    "redis.call('select', 1) redis.call('set', 'there', 1) return redis.call('dbsize')",
    "return redis.call('exists', 'there')",
    // Errors.
    "error({err='CODE text'})",
    "error()",
    "error({})",
    "return {err='MY own\\r\\n'}",
    "return load(error) == nil",
    "return string.find(nil, 'a')",
    "return ('a'):gsub('a')",
    "return {pcall(function() table.insert(nil, 1) end)}",
    "return unpack(nil)",
    "return math.random(1, {})",
    "local x = nil\nreturn x.y",
    "return foo",
    "foo = 1",
    "return 1 +",
    "return 'a' .. nil",
    // The sandbox.
    "redis.call = 1",
    "_G.x = 1",
    "setmetatable(_G, {})",
    "getmetatable(_G).__index = {}",
    "string.upper = 1",
    "return print",
    "return type(rawget(_G, 'cjson'))",
    "for name in pairs(os) do return name end",
    "return getmetatable('').__index == string",
    "local M = {} function M.f(n) if n == 0 then return 1 end return M.f(n - 1) end return M.f(50000)",
    "return redis.sha1hex(false)",
    "redis.set_repl(redis.REPL_NONE)",
    "redis.set_repl()",
    "return redis.acl_check_cmd('get')",
    "return cjson.encode(setmetatable({}, {__is_cjson_array = true}))",
    "return dofile",
    "return loadstring(string.dump(function() return 1 end))",
    "return loadstring('return 7')()",
    "return type(redis) .. type(math) .. type(coroutine)",
    "return coroutine.wrap(function() coroutine.yield(redis.call('ping')) end)()",
    "return {pcall(error, 'x')}",
    "return select('#', pcall(function() return 1, nil, nil end))",
    "return {xpcall(function() error('x', 0) end, function(e) return e .. 'y' end)}",
    "return ('x'):rep(3)",
    "return tostring(1e15) .. tostring(0.1) .. tostring(2^53)",
    "return redis.sha1hex('')",
    "return redis.sha1hex()",
    "return redis.status_reply('A b')",
    "return redis.error_reply('A b')",
    "return redis.error_reply('-A b')",
    "return redis.error_reply('')",
    "return redis.error_reply('word')",
    "return redis.error_reply(1, 2)",
    "return redis.log(redis.LOG_DEBUG, 'x')",
    "return redis.log(9, 'x')",
    "return redis.log('x')",
    "math.randomseed(10) return {tostring(math.random()), math.random(5), math.random(3, 9)}",
    "return math.random(0)",
    "return redis.replicate_commands()",
    "redis.set_repl(99)",
    "return redis.acl_check_cmd('get', 'x')",
    "return redis.acl_check_cmd('nosuch')",
    // bit
    "return {bit.tobit(0xffffffff), bit.bnot(0), bit.band(12, 10, 9), bit.bor(1, 2, 4), bit.bxor(5, 1)}",
    "return {bit.lshift(1, 31), bit.rshift(-1, 28), bit.arshift(-8, 2), bit.rol(1, 33), bit.ror(1, 1), bit.bswap(1)}",
    "return {bit.tohex(255), bit.tohex(-1, 4), bit.tohex(48879, -4)}",
    "return bit.tobit(2^40 + 5)",
    "return bit.band('x')",
    // struct
    "return struct.pack('>I2hBs', 1, -2, 3, 'abc')",
    "return struct.pack('<i4 d f', -5, 1.5, 0.25)",
    "return struct.pack('!8 b l', 1, 2)",
    "return {struct.unpack('>I2hBs', struct.pack('>I2hBs', 1, -2, 3, 'abc'))}",
    "return {struct.unpack('Bc0', struct.pack('Bc0', 3, 'xyz'))}",
    "return {struct.unpack('i3', '\\255\\255\\255')}",
    "return struct.size('>I2hBd')",
    "return struct.size('s')",
    "return struct.pack('y', 1)",
    "return struct.unpack('I4', 'a')",
    "return struct.pack('i99', 1)",
    // cmsgpack
    "return cmsgpack.pack(1, -1, 200, 70000, 2^40, 0.5, 0.1, 'x', true, nil)",
    "return cmsgpack.pack({1, 2, {a=1}}, {}, -100000, -2^40)",
    "return {cmsgpack.unpack(cmsgpack.pack(1, 'a', {1, 2}, {b='c'}))}",
    "return {cmsgpack.unpack_one(cmsgpack.pack(1, 2, 3))}",
    "return {cmsgpack.unpack_limit(cmsgpack.pack(1, 2, 3), 2, 1)}",
    "return cmsgpack.unpack('\\217')",
    "return cmsgpack.unpack('\\193')",
    "return cmsgpack.pack()",
    // cjson
    "return cjson.encode({1, 2, 'a/b\\\"\\n', true, 0.1, 1e20, 100000000000000})",
    "return cjson.encode({a=1})",
    "return cjson.encode({}) .. cjson.encode(cjson.null) .. cjson.encode('\\127\\1')",
    "return cjson.encode({[1]=1, [3]=3})",
    "return cjson.encode({[1]=1, [100]=3})",
    "return cjson.encode({[1.5]=1})",
    "return cjson.encode({[true]=1})",
    "return cjson.encode(0/0)",
    "return cjson.encode(function() end)",
    "return cjson.encode()",
    "local t = {} t[1] = t return cjson.encode(t)",
    "return cjson.decode('[1, 2.5, \"a\\\\u00e9\\\\ud83d\\\\ude00\", {\"b\": [null]}]')[3]",
    "return cjson.decode('[1, -2.5e1, true, [], {}]')",
    "return cjson.decode('{\"a\": null}').a == cjson.null",
    "return cjson.decode('[1,')",
    "return cjson.decode('{\"a\" 1}')",
    "return cjson.decode('{1}')",
    "return cjson.decode('[1 2]')",
    "return cjson.decode('nope')",
    "return cjson.decode('\"\\\\x\"')",
    "return cjson.decode('\"abc')",
    "return cjson.decode('1 2')",
    "return cjson.decode('')",
    "return {cjson.encode_max_depth(), cjson.encode_sparse_array()}",
    "cjson.encode_max_depth(1) return cjson.encode({{1}})",
    // Redis keeps such a setting for the scripts that follow.
    "return cjson.encode_max_depth(1000)",
    // Shebang lines.
    "#!lua\nreturn 1",
    "#!lua flags=no-writes\nreturn redis.call('set', 'x', 1)",
    "#!lua flags=nope\nreturn 1",
    "#!perl\nreturn 1",
];

/// Scripts and what follows them, run after [`SCRIPTS`].
const CALLS: &[&[&str]] = &[
    &[
        "return {KEYS[1], KEYS[2], KEYS[3], ARGV[1], #ARGV}",
        "2",
        "k1",
        "k2",
        "a1",
        "a2",
    ],
    &["return redis.call('SET', KEYS[1], 'v')", "1", "s"],
    &["return redis.call('get', KEYS[1])", "1", "s"],
    &["return redis.call('get', KEYS[1])", "1", "none"],
    &["return type(redis.call('get', KEYS[1]))", "1", "none"],
    &["return redis.call('incr', KEYS[1])", "1", "s"],
    &["return redis.pcall('incr', KEYS[1])", "1", "s"],
    &["return redis.pcall('incr', KEYS[1]).err", "1", "s"],
    &[
        "local ok, e = pcall(redis.call, 'incr', KEYS[1]) return {ok, e}",
        "1",
        "s",
    ],
    &[
        "redis.call('rpush', KEYS[1], 1, 2, 3) return redis.call('lrange', KEYS[1], 0, -1)",
        "1",
        "l",
    ],
    &[
        "redis.call('hset', KEYS[1], 'f', 'v') return redis.call('hgetall', KEYS[1])",
        "1",
        "h",
    ],
    &[
        "redis.setresp(3) return redis.call('hgetall', KEYS[1])",
        "1",
        "h",
    ],
    &[
        "redis.setresp(3) return redis.call('hgetall', KEYS[1]).map.f",
        "1",
        "h",
    ],
    // An error does not undo earlier writes.
    &["redis.call('set', KEYS[1], 1) error('later')", "1", "half"],
    &["return redis.call('get', KEYS[1])", "1", "half"],
    // Wrong numbers of keys.
    &["return 1", "x"],
    &["return 1", "-1"],
    &["return 1", "2", "a"],
];

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn scripts_answer_as_in_redis() {
    let redis = Redis::start_current(&[]);
    let site = Site::start(&[]);
    for version in ["2", "3"] {
        let mut ours = Client::connect(site.port);
        let mut theirs = Client::connect(redis.port);
        for before in [&["HELLO", version][..], &["FLUSHALL"]] {
            ours.call_bytes(before);
            theirs.call_bytes(before);
        }
        let mut differences = Vec::new();
        let plain = SCRIPTS.iter().map(|script| vec![*script, "0"]);
        for case in plain.chain(CALLS.iter().copied().map(<[&str]>::to_vec)) {
            let command = [&["EVAL"], &case[..]].concat();
            let (ours, theirs) = (ours.call_bytes(&command), theirs.call_bytes(&command));
            if ours != theirs {
                let (ours, theirs) = (ours.escape_ascii(), theirs.escape_ascii());
                differences.push(format!("{case:?}\n  ours  {ours}\n  Redis {theirs}"));
            }
        }
        assert!(
            differences.is_empty(),
            "RESP{version}\n{}",
            differences.join("\n")
        );
    }
}
