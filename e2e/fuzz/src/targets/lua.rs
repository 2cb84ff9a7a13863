//! The `cjson` and `cmsgpack` libraries, called from a script. A decoded value must survive a round trip, and `cjson`
//! must accept all JSON that `serde_json` accepts.

use crate::keyspace::encoded;
use std::cell::RefCell;
use tandem_proto::{Protocol, Reply, Value, value};
use tandem_script::{Host, Inputs, LogLevel, Machine, Permission, Script};

/// Compares two values down to a depth. Numbers may differ by a relative `tolerance`.
const SAME: &str = "
local function same(a, b, depth, tolerance)
  if type(a) == 'number' and type(b) == 'number' then
    return a == b or (a ~= a and b ~= b) or math.abs(a - b) <= math.abs(a) * tolerance
  elseif type(a) ~= 'table' then
    return a == b
  elseif depth == 0 then
    return true
  elseif type(b) ~= 'table' then
    return false
  end
  for key, value in pairs(a) do
    if type(key) ~= 'table' and not same(value, b[key], depth - 1, tolerance) then return false end
  end
  return true
end";

/// Returns nil for invalid JSON, 1 for JSON with NaN or infinity, and otherwise the new encoding, which has 14
/// significant digits.
const CJSON: &str = "
local is_decoded, value = pcall(cjson.decode, ARGV[1])
if not is_decoded then return nil end
local is_encoded, text = pcall(cjson.encode, value)
if not is_encoded then
  assert(string.find(text, 'NaN or Inf'), text)
  return 1
end
local again = cjson.decode(text)
assert(same(value, again, 1000, 1e-13) and same(again, value, 1000, 1e-13), text)
return text";

/// Returns nil for an invalid first value, and otherwise 1. `pack` replaces tables below depth 16 with nil, which is
/// not a valid key.
const CMSGPACK: &str = "
pcall(cmsgpack.unpack, ARGV[1])
local is_decoded, offset, value = pcall(cmsgpack.unpack_one, ARGV[1])
if not is_decoded then return nil end
assert(offset == -1 or (offset > 0 and offset < #ARGV[1]), 'the offset is outside the input')
local is_unpacked, again = pcall(cmsgpack.unpack, cmsgpack.pack(value))
if is_unpacked then
  assert(same(value, again, 16, 0) and same(again, value, 16, 0), 'the value has changed')
else
  assert(string.find(again, 'index is nil'), again)
end
return 1";

thread_local! {
    static MACHINE: RefCell<Machine> = RefCell::new(Machine::new("7.2.0", 1, 16 << 20, || false).unwrap());
    static SCRIPTS: [Script; 2] = [CJSON, CMSGPACK]
        .map(|body| Script::parse([SAME, body].concat().as_bytes()).unwrap());
}

/// Host for scripts that call no commands.
struct NoServer;

impl Host for NoServer {
    fn call(&mut self, _: &[&[u8]], _: Protocol, _: &mut Vec<u8>) -> bool {
        false
    }

    fn permission(&self, _: &[&[u8]]) -> Permission {
        Permission::Denied
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}
}

/// Loads a library, and returns the replies to two calls of its function `f`; `None` if it is found to have state.
pub(super) fn call_twice(code: &str) -> Option<[Vec<u8>; 2]> {
    MACHINE.with_borrow_mut(|machine| {
        let library = machine.load(code.as_bytes()).unwrap();
        let mut replies = [Vec::new(), Vec::new()];
        for out in &mut replies {
            let mut reply = Reply::new(out, Protocol::Resp2);
            machine.call(&library, "f", Inputs::default(), &mut NoServer, &mut reply);
        }
        (!library.has_state).then_some(replies)
    })
}

/// Runs a script with one argument. It must not fail.
fn run(script: &Script, input: &[u8]) -> Value {
    let reply = encoded(|out| {
        let mut reply = Reply::new(out, Protocol::Resp2);
        MACHINE.with_borrow_mut(|machine| {
            let inputs = Inputs {
                keys: &[],
                arguments: &[input],
            };
            machine.run(script, inputs, &mut NoServer, &mut reply)
        });
    });
    match value::decode(&reply).unwrap().unwrap() {
        (Value::Error(error), _) => panic!("{error}"),
        (result, _) => result,
    }
}

pub(super) fn check_cjson(input: &[u8]) -> bool {
    let result = SCRIPTS.with(|[cjson, _]| run(cjson, input));
    let is_json = |text| serde_json::from_slice::<serde_json::Value>(text).is_ok();
    if is_json(input) {
        assert!(result.as_bytes().is_some_and(is_json), "{result:?}");
    }
    result != Value::Null
}

pub(super) fn check_cmsgpack(input: &[u8]) -> bool {
    SCRIPTS.with(|[_, cmsgpack]| run(cmsgpack, input)) != Value::Null
}

pub(super) fn cjson_seeds() -> Vec<Vec<u8>> {
    let seeds = [
        r#"{"a":[1,-2.5e-3,true,false,null],"b":{},"":[[]]}"#,
        r#""\u00e9\ud83d\ude00\n\/\\\"""#,
        "[0x1f, -inf, nan, +1, 007]",
        " 12345678901234567890 ",
    ];
    seeds.map(Vec::from).into()
}

pub(super) fn cmsgpack_seeds() -> Vec<Vec<u8>> {
    let values = [
        "{1, -1, 200, -200, 70000, -70000, 2^40, -2^40, 0.5, 0.1, true, false}",
        "{a = {b = {}}, [2] = 'x', [1.5] = string.rep('y', 40)}",
        "'text', 1, nil, {{{1}}}",
    ];
    let pack = |values| {
        let body = format!("return cmsgpack.pack({values})");
        let packed = run(&Script::parse(body.as_bytes()).unwrap(), b"");
        packed.as_bytes().unwrap().to_vec()
    };
    values.map(pack).into()
}
