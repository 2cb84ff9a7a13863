//! Isolation of scripts from the server and from each other.

use std::cell::Cell;
use tandem_proto::{Protocol, Reply};
use tandem_script::{Ended, Host, Inputs, LogLevel, Machine, Permission, STACK_BYTES, Script};

/// Answers every command with OK.
struct AlwaysOk;

impl Host for AlwaysOk {
    fn call(&mut self, _: &[&[u8]], protocol: Protocol, encoded: &mut Vec<u8>) -> bool {
        Reply::new(encoded, protocol).ok();
        true
    }

    fn permission(&self, _: &[&[u8]]) -> Permission {
        Permission::Granted
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}
}

/// Creates a machine that stops its script after this many polls.
fn machine(polls_max: u32) -> Machine {
    let polls = Cell::new(0);
    let must_stop = move || {
        polls.set(polls.get() + 1);
        polls.get() > polls_max
    };
    Machine::new("7.2.0", 1, 8 << 20, must_stop).expect("memory")
}

fn run(machine: &mut Machine, body: &str) -> (Ended, String) {
    let script = Script::parse(body.as_bytes()).expect("a script");
    let mut encoded = Vec::new();
    let mut reply = Reply::new(&mut encoded, Protocol::Resp2);
    let ended = machine.run(&script, Inputs::default(), &mut AlwaysOk, &mut reply);
    (ended, String::from_utf8_lossy(&encoded).into_owned())
}

#[test]
fn a_protected_call_returns_more_values_than_its_frame_holds() {
    let body = "return select('#', pcall(string.byte, string.rep('a', 30), 1, -1))";
    assert_eq!(run(&mut machine(u32::MAX), body).1, ":31\r\n");
}

#[test]
fn a_command_takes_all_that_unpack_returns() {
    for call in ["call", "pcall"] {
        let body = format!(
            "local a = {{}} for i = 1, 7999 do a[i] = i end return redis.{call}('rpush', 'l', unpack(a))"
        );
        assert_eq!(run(&mut machine(u32::MAX), &body).1, "+OK\r\n");
    }
}

#[test]
fn server_is_another_name_for_redis() {
    let mut machine = machine(u32::MAX);
    let body = "return server == redis and server.call('ping')";
    assert_eq!(run(&mut machine, body).1, "+OK\r\n");
    for body in ["server.call = nil", "server = {}"] {
        let (_, reply) = run(&mut machine, body);
        assert!(reply.contains("readonly table"), "{body}: {reply}");
    }
    let code =
        b"#!lua name=a\nserver.register_function('f', function() return server.call('ping') end)";
    let library = machine.load(code).expect("a library");
    let mut encoded = Vec::new();
    let mut reply = Reply::new(&mut encoded, Protocol::Resp2);
    machine.call(&library, "f", Inputs::default(), &mut AlwaysOk, &mut reply);
    assert_eq!(encoded, b"+OK\r\n");
    let refusal = machine.load(b"#!lua name=b\nserver.call('ping')").err();
    assert!(format!("{refusal:?}").contains("nonexistent global variable 'call'"));
}

#[test]
fn scripts_reach_no_environment_but_their_own() {
    let mut machine = machine(u32::MAX);
    for name in [
        "getfenv",
        "setfenv",
        "io",
        "debug",
        "package",
        "require",
        "dofile",
        "loadfile",
        "guarded",
        "protected",
    ] {
        let (_, reply) = run(&mut machine, &format!("return type({name})"));
        assert!(
            reply.contains("nonexistent global variable"),
            "{name}: {reply}"
        );
    }
    for body in [
        "return type(os.execute) .. type(os.remove) .. type(os.getenv)",
        "return select(2, xpcall(function() string.x = 1 end, function() return getfenv(3) end)) == nil and '' or 'x'",
    ] {
        let (_, reply) = run(&mut machine, body);
        assert!(
            !reply.contains("function") && !reply.contains("table"),
            "{body}: {reply}"
        );
    }
}

#[test]
fn a_script_cannot_evade_being_stopped() {
    for body in [
        "while true do end",
        "('1'):rep(1000):gsub('.', bit.tobit)",
        "local function f(n) if n > 0 then coroutine.wrap(f)(n - 1) coroutine.wrap(f)(n - 1) end end f(20)",
        "xpcall(function() while true do end end, function() while true do end end)",
        "while true do pcall(function() while true do end end) end",
        "pcall(coroutine.wrap(function() while true do end end))
         while true do pcall(function() while true do end end) end",
    ] {
        let mut machine = machine(3);
        assert_eq!(run(&mut machine, body).0, Ended::Stopped, "{body}");
    }
}

#[test]
fn deep_nesting_fails_without_overflowing_the_stack() {
    let thread = std::thread::Builder::new().stack_size(tandem_script::STACK_BYTES);
    thread.spawn(nest_deeply).unwrap().join().unwrap();
}

fn nest_deeply() {
    let mut machine = machine(u32::MAX);
    for body in [
        "cjson.decode_max_depth(1000000) return cjson.decode(string.rep('[', 1000000))",
        "cjson.encode_max_depth(2147483647) local t = {} t[1] = t return cjson.encode(t)",
        "return cmsgpack.unpack(string.rep('\\145', 1000000))",
        "return string.find(string.rep('a', 300000), string.rep('a?', 300000))",
        "return ('a'):rep(300000):gsub(('a?'):rep(300000), '')",
        "return ('a'):rep(300000):gfind(('a?'):rep(300000))()",
    ] {
        let (_, reply) = run(&mut machine, body);
        assert!(reply.starts_with('-'), "{body}: {reply}");
        assert!(!reply.contains("memory"), "{body}: {reply}");
    }
}

#[test]
fn a_library_that_times_out_leaves_no_trace() {
    let mut machine = machine(1);
    let endless = b"#!lua name=endless\nwhile true do end";
    assert!(machine.load(endless).is_err());
    assert_eq!(
        run(&mut machine, "return #KEYS"),
        (Ended::Done, ":0\r\n".to_owned())
    );
}

#[test]
fn errors_report_their_line_and_tail_recursion_is_unbounded() {
    let mut machine = machine(u32::MAX);
    let (_, reply) = run(&mut machine, "local x = 1\nreturn redis.call()");
    assert!(reply.ends_with("on @user_script:2.\r\n"), "{reply}");
    let body =
        "local function f(n) if n == 0 then return 7 end return f(n - 1) end return f(1000000)";
    assert_eq!(run(&mut machine, body).1, ":7\r\n");
}

/// Runs scripts on one machine with the stack of a server's thread, and checks a part of each reply.
fn check(cases: &'static [(&str, &str)]) {
    let run_all = move || {
        let mut machine = machine(u32::MAX);
        for (body, expected) in cases {
            let (_, reply) = run(&mut machine, body);
            assert!(reply.contains(expected), "{body}: {reply:.500}");
            let (_, next) = run(&mut machine, "return #string.rep('x', 500000)");
            assert_eq!(next, ":500000\r\n", "after {body}");
        }
    };
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    let thread = thread.spawn(run_all).expect("a thread");
    thread.join().expect("all cases hold");
}

/// The defence against each advisory, by CVE:
///
/// - 2025-46817: the range of `unpack` is checked first.
/// - 2025-46819, 2022-24834: the memory limit prevents the 2 GiB text that overflows the lexer, `cjson` or `cmsgpack`.
/// - 2025-49844: `load` reads the whole text before parsing.
/// - 2025-46818, 2022-24735, 2022-24736: globals, libraries and their metatables are read-only, and there is no
///   `getfenv` or `setfenv`.
/// - 2024-46981: there are no finalizers (`newproxy`), and scripts cannot control the collector.
/// - 2024-31449, 2020-14147, 2018-11218, 2018-11219, 2015-8080: the Rust libraries check all sizes.
/// - 2022-0543, 2021-32672, 2015-4335: there is no `package`, debugger or bytecode.
/// - 2021-32626: the stack is checked, and nesting is limited.
/// - 2014-5461: the bundled Lua has the fix.
#[test]
fn the_inputs_of_published_advisories_are_harmless() {
    check(&[
        // CVE-2025-46817
        ("return {unpack({1}, 0, 2147483647)}", "too many results"),
        ("return {unpack({1}, -2147483648, -1)}", "too many results"),
        (
            "return {unpack({1}, '-2', '0x7fffffff')}",
            "too many results",
        ),
        ("return {unpack({1}, -2147483646)}", "too many results"),
        ("return {unpack({1}, 2^31 - 1, 2^31)}", "out of range"),
        ("return {unpack({1}, 0/0, 2^31 - 1)}", "too many results"),
        ("return {unpack({1, 2, 3}, 2.5, '2')}", "*1\r\n:2\r\n"),
        ("return {unpack({1, 2, 3}, 1, -1)}", "*0\r\n"),
        ("return type(({1})[-2147483648])", "nil"),
        // CVE-2025-46818, CVE-2022-24735, CVE-2022-24736
        ("getmetatable('').__index = {}", "readonly"),
        ("getmetatable('').__index.rep = nil", "readonly"),
        ("select(2, pairs(string)).rep = nil", "readonly"),
        ("rawget(_G, 'string').rep = nil", "readonly"),
        ("return type(getmetatable(cjson.null))", "nil"),
        ("rawset(redis, 'call', 1)", "readonly"),
        ("setmetatable(_G, nil)", "readonly"),
        ("getmetatable(_G).__index = {}", "readonly"),
        ("table.insert(string, 1)", "readonly"),
        // CVE-2025-46819
        (
            "local s = ('='):rep(1e5) return loadstring('return #[' .. s .. '[ab]' .. s .. ']')()",
            ":2\r\n",
        ),
        ("return loadstring('[' .. ('='):rep(2^31 - 2))", "memory"),
        // CVE-2025-49844
        (
            "local parts = {'e', 'rror(', '\"x\")'}
             local function read() collectgarbage(); ('y'):rep(9) return table.remove(parts, 1) end
             return select(2, pcall(load(read, '=' .. 'chunk' .. 7)))",
            "chunk7:1: x",
        ),
        // CVE-2024-46981
        ("return newproxy(true)", "nonexistent global"),
        (
            "setmetatable({}, {__gc = error}) collectgarbage('step', -1) return collectgarbage()",
            ":0\r\n",
        ),
        // CVE-2024-31449
        ("return bit.tohex(65535, -2147483648)", "0000FFFF"),
        // CVE-2022-0543
        ("return package.loadlib", "nonexistent global"),
        // CVE-2021-32626
        ("local t = {} t[1] = t return t", "reached lua stack limit"),
        // CVE-2020-14147, CVE-2015-8080, CVE-2018-11219
        ("return struct.pack('>I2147483648', 1)", "size overflow"),
        ("return struct.unpack('bc0', '\\255')", "too short"),
        ("return struct.unpack('b', 'x', 2^63)", "too short"),
        // CVE-2018-11218
        (
            "return cmsgpack.unpack(('\\1'):rep(1e6))",
            "too many results",
        ),
        (
            "return cmsgpack.unpack('\\219\\255\\255\\255\\255')",
            "Missing bytes",
        ),
        ("return cmsgpack.unpack('\\129\\192\\1')", "index is nil"),
        // CVE-2015-4335
        (
            "return select(2, loadstring(string.dump(function() end)))",
            "binary chunk",
        ),
        (
            "local parts = {string.dump(function() end)}
             return select(2, load(function() return table.remove(parts) end))",
            "binary chunk",
        ),
        ("\x1bLuaQ", "binary chunk"),
        // CVE-2014-5461
        (
            "local f = loadstring('return function(' .. ('p,'):rep(190) .. '...) return 5 end')()
             return coroutine.wrap(function() return f() end)()",
            ":5\r\n",
        ),
    ]);
}

#[test]
fn recursion_through_c_functions_fails_without_overflowing_the_stack() {
    check(&[
        (
            "local text, pattern = ('a'):rep(2500), ('a?'):rep(2500)
             local json = ('['):rep(1000) .. (']'):rep(1000)
             local function f()
               if not pcall(string.gsub, 'a', 'a', f) then text:find(pattern) cjson.encode(cjson.decode(json)) end
             end
             local function g(n) if n == 0 then f() else ('a'):gsub('a', function() g(n - 1) end) end end
             g(190) return 1",
            ":1\r\n",
        ),
        ("local function f() ('a'):gsub('a', f) end f()", "C stack overflow"),
        ("local function f() coroutine.wrap(f)() end f()", "C stack overflow"),
        ("local function f() table.sort({1, 2}, f) end f()", "C stack overflow"),
        ("local function f() return 1 + f() end f()", "stack overflow"),
        ("return select(2, xpcall(error, error))", "error handling"),
        ("return select(2, loadstring(('('):rep(1e5)))", "too many syntax levels"),
    ]);
}

/// Includes CVE-2022-24834, which needs a text of gigabytes.
#[test]
fn a_script_cannot_exceed_its_memory_or_keep_it() {
    const SHORT: &str = "not enough memory";
    check(&[
        ("return ('x'):rep(2^31 - 2)", SHORT),
        ("return ('x'):rep(2^32 + 1)", "too large"),
        ("local s = 'x' while true do s = s .. s end", SHORT),
        (
            "local long, calls = ('x'):rep(1e5), {}
             for i = 1, 200 do calls[i] = loadstring('cjson.encode_keep_buffer(...)', '=' .. i) end
             for i = 1, 200 do calls[i] = select(2, pcall(calls[i], long)) end
             error(calls[200], 0)",
            SHORT,
        ),
        ("while true do KEYS[#KEYS + 1] = {} end", SHORT),
        ("local function f(...) return 1 + f(1, ...) end f()", SHORT),
        (
            "local t = {} for i = 1, 99 do t = {t, t} end return cjson.encode(t)",
            SHORT,
        ),
        (
            "cjson.encode_sparse_array(false, 0) return cjson.encode({[2^50] = 1})",
            SHORT,
        ),
        (
            "local t = {('x'):rep(999)} for i = 2, 99 do t[i] = t end return cmsgpack.pack(t)",
            SHORT,
        ),
        ("local t = {} t[1], t[2] = t, t return t", SHORT),
        (
            "local s = ('x'):rep(1e5) while true do redis.log(0, s) end",
            SHORT,
        ),
        (
            "local t = {('x'):rep(1e6)} for i = 2, 7000 do t[i] = t[1] end return redis.call(unpack(t))",
            SHORT,
        ),
        (
            "local t = {('x'):rep(1e6)} for i = 2, 7000 do t[i] = t[1] end
             return struct.pack(('s'):rep(7000), unpack(t))",
            SHORT,
        ),
        (
            "return struct.unpack(('i0'):rep(1e5), '')",
            "too many results",
        ),
    ]);
}

#[test]
fn a_coroutine_that_cannot_grow_its_stack_does_not_end_the_process() {
    check(&[(
        "local many = {} for i = 1, 7000 do many[i] = i end
         local thread = coroutine.create(function() end)
         local function resume(...)
           local kept
           pcall(function() while true do kept = {kept} end end)
           return coroutine.resume(thread, ...)
         end
         local function deep(n, ...) if n > 0 then return (deep(n - 1, ...)) end end
         deep(4, unpack(many))
         pcall(resume, unpack(many))
         return 1",
        ":1\r\n",
    )]);
}

#[test]
fn coroutines_exchange_values_and_errors() {
    check(&[
        (
            "local next = coroutine.wrap(function(a) return coroutine.yield(a + 1) * 2 end)
             return {next(1), next(5), select(2, pcall(next))}",
            "*3\r\n:2\r\n:10\r\n$28\r\ncannot resume dead coroutine",
        ),
        (
            "return (coroutine.wrap(function() error('x', 0) end)())",
            "-ERR user_script:1: x",
        ),
        ("error({err = 42})", "-42 script"),
        (
            "return coroutine.wrap(function() return redis.call('ping') end)()",
            "+OK",
        ),
    ]);
}

#[test]
fn replaced_scripts_and_libraries_free_their_memory() {
    let mut machine = machine(u32::MAX);
    let library = b"#!lua name=a\nlocal kept = {} for i = 1, 1000 do kept[i] = i end \
        redis.register_function('f', function() return #kept end)";
    for round in 0..100 {
        machine.load(library).expect("a library");
        run(
            &mut machine,
            &format!("return '{round}{}'", "x".repeat(16_000)),
        );
        machine.forget_scripts();
    }
    run(&mut machine, "collectgarbage()");
    assert!(machine.used_bytes() < 500_000, "{}", machine.used_bytes());
}

#[test]
fn a_library_that_hoards_memory_is_loaded_again() {
    let mut machine = machine(u32::MAX);
    let code = b"#!lua name=hoard\nlocal kept = {} \
        redis.register_function('f', function() while true do kept = {kept} end end)";
    let library = machine.load(code).expect("a library");
    for _ in 0..2 {
        let mut encoded = Vec::new();
        let mut reply = Reply::new(&mut encoded, Protocol::Resp2);
        machine.call(&library, "f", Inputs::default(), &mut AlwaysOk, &mut reply);
        assert!(String::from_utf8_lossy(&encoded).contains("not enough memory"));
        assert_eq!(run(&mut machine, "return #{1, 2}").1, ":2\r\n");
    }
}

#[test]
fn every_function_survives_extreme_arguments() {
    check(&[(
        "local values = {-2^31, 2^31 - 1, 2^31, 2^63, -1, 0/0, '', '%', 'i0', cjson.null, type, false}
         local function value(index) return values[index] or {1, 2} end
         local names = {
           [_G] = 'unpack select tonumber rawget rawset next ipairs loadstring error xpcall',
           [string] = 'byte char find format gmatch gsub match rep sub dump',
           [table] = 'concat insert remove sort foreachi maxn',
           [math] = 'random randomseed ldexp fmod',
           [bit] = 'tohex lshift rol',
           [struct] = 'pack unpack size',
           [cmsgpack] = 'pack unpack_one unpack_limit',
           [cjson] = 'encode decode encode_number_precision',
           [redis] = 'call log sha1hex setresp error_reply',
         }
         local calls, count = 0, #values
         for module, list in pairs(names) do
           for name in list:gmatch('%S+') do
             for i = 0, count ^ 3 - 1 do
               pcall(module[name], value(i % count + 1), value(math.floor(i / count) % count + 1),
                 value(math.floor(i / count ^ 2) + 1))
               calls = calls + 1
             end
           end
         end
         return calls / count ^ 3",
        ":47\r\n",
    )]);
}

#[test]
#[ignore = "long"]
fn a_pattern_that_backtracks_without_end_is_refused_and_a_long_linear_search_is_not() {
    let body = "return string.gsub(('a'):rep(200), ('a*'):rep(12) .. 'b', '')";
    let (_, reply) = run(&mut machine(u32::MAX), body);
    assert!(reply.contains("pattern too complex"), "{reply}");
    let body = "return select(2, (('key=value; '):rep(50000)):gsub('(%w+)=(%w+)', '%2'))";
    assert_eq!(run(&mut machine(u32::MAX), body).1, ":50000\r\n");
}

#[test]
fn a_script_can_be_stopped_while_its_result_is_written() {
    let body = "local t = {} for i = 1, 40 do t = {t, t} end return t";
    assert_eq!(run(&mut machine(3), body), (Ended::Stopped, String::new()));
}

#[test]
fn slow_library_functions_can_be_stopped() {
    let nested = "local t = {} for i = 1, 15 do t = {t, t, t, t} end";
    for work in [
        "for i = 1, 20 do s:find('a*b') end",
        "for i = 1, 20 do redis.sha1hex(s) end",
        "for i = 1, 20 do pcall(bit.tobit, s) end",
        "for i = 1, 20 do table.sort({s, s}) end",
        "local t = {} for i = 1, 200 do t[i] = s end for i = 1, 2 do table.sort(t) end",
        &format!("{nested} pcall(cmsgpack.pack, t)"),
        &format!("{nested} pcall(cjson.encode, t)"),
    ] {
        let body = format!("local s = ('a'):rep(1000) {work}");
        assert_eq!(run(&mut machine(4), &body).0, Ended::Stopped, "{work}");
    }
    let body = "return (('a'):rep(1e6):gsub('', ('%0'):rep(1e5)))";
    assert!(run(&mut machine(u32::MAX), body).1.contains("too complex"));
}

#[test]
fn a_library_has_state_only_if_a_call_can_change_its_variables() {
    let mut machine = machine(u32::MAX);
    for (variables, body, has_state) in [
        ("limit = 5", "return limit", false),
        (
            "function twice(n) return 2 * n end",
            "return twice(1)",
            false,
        ),
        ("codes = {a = 1}", "return codes.a + codes[args[1]]", false),
        ("M = {} function M.f() return 1 end", "return M.f()", false),
        (
            "log = 1",
            "local n = 0 pcall(function() n = n + log end)",
            false,
        ),
        ("n = 0", "n = n + 1", true),
        ("n, M = 0, {} function M.f() n = 1 end", "M.f()", true),
        ("list = {}", "table.insert(list, 1)", true),
        ("outer = {{}}", "outer[1].x = 1", true),
        ("letters = ('ab'):gmatch('.')", "return letters()", true),
    ] {
        let code = format!(
            "#!lua name=a\nlocal {variables} redis.register_function('f', function(_, args) {body} end)"
        );
        let library = machine.load(code.as_bytes()).expect("a library");
        assert_eq!(library.has_state, has_state, "{code}");
    }
}

#[test]
fn the_settings_of_cjson_belong_to_one_module_and_one_script() {
    check(&[
        (
            "cjson.decode_array_with_array_mt(true) return cjson.encode(cjson.decode('[[],{}]'))",
            "[[],{}]",
        ),
        ("return cjson.encode(cjson.decode('[[],{}]'))", "[{},{}]"),
        (
            "local own = cjson.new() own.encode_number_precision(2) return own.encode(1.234) .. ' ' .. cjson.encode(1.234)",
            "1.2 1.234",
        ),
    ]);
}
