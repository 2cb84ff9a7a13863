//! Isolation of scripts from the server and from each other.

use std::cell::Cell;
use std::rc::Rc;
use tandem_proto::{Protocol, Reply};
use tandem_script::{Ended, Host, LogLevel, Machine, Script};

/// Answers every command with OK.
struct Agreeing;

impl Host for Agreeing {
    fn call(&mut self, _: &[&[u8]], protocol: Protocol, encoded: &mut Vec<u8>) -> bool {
        Reply::new(encoded, protocol).ok();
        true
    }

    fn allows(&self, _: &[&[u8]]) -> Option<bool> {
        Some(true)
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}
}

/// A machine whose scripts have to end when they have been asked this many times.
fn machine(asked_max: u32) -> Machine {
    let asked = Rc::new(Cell::new(0));
    let is_over = move || {
        asked.set(asked.get() + 1);
        asked.get() > asked_max
    };
    Machine::new("7.2.0", 1, is_over).expect("memory")
}

fn run(machine: &mut Machine, body: &str) -> (Ended, String) {
    let script = Script::parse(body.as_bytes()).expect("a script");
    let mut encoded = Vec::new();
    let mut reply = Reply::new(&mut encoded, Protocol::Resp2);
    let ended = machine.run(&script, (&[], &[]), &mut Agreeing, &mut reply);
    (ended, String::from_utf8_lossy(&encoded).into_owned())
}

#[test]
fn scripts_reach_no_environment_but_their_own() {
    let mut machine = machine(u32::MAX);
    for name in [
        "getfenv", "setfenv", "io", "debug", "package", "require", "dofile", "loadfile",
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
fn no_script_goes_on_when_it_has_to_end() {
    for body in [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "pcall(coroutine.wrap(function() while true do end end))
         while true do pcall(function() while true do end end) end",
    ] {
        let mut machine = machine(3);
        assert_eq!(run(&mut machine, body).0, Ended::Stopped, "{body}");
    }
}

#[test]
fn nesting_ends_before_the_stack_does() {
    let mut machine = machine(u32::MAX);
    for body in [
        "cjson.decode_max_depth(1000000) return cjson.decode(string.rep('[', 1000000))",
        "cjson.encode_max_depth(2147483647) local t = {} t[1] = t return cjson.encode(t)",
        "return cmsgpack.unpack(string.rep('\\145', 1000000))",
        "return string.find(string.rep('a', 300000), string.rep('a?', 300000))",
        "return ('a'):rep(300000):gsub(('a?'):rep(300000), '')",
    ] {
        let (_, reply) = run(&mut machine, body);
        assert!(reply.starts_with('-'), "{body}: {reply}");
    }
}

#[test]
fn a_library_that_does_not_end_leaves_no_trace() {
    let mut machine = machine(1);
    let endless = b"#!lua name=endless\nwhile true do end";
    assert!(machine.load(endless).is_err());
    assert_eq!(
        run(&mut machine, "return #KEYS"),
        (Ended::Done, ":0\r\n".to_owned())
    );
}

#[test]
fn errors_tell_their_line_and_recursion_has_no_end() {
    let mut machine = machine(u32::MAX);
    let (_, reply) = run(&mut machine, "local x = 1\nreturn redis.call()");
    assert!(reply.ends_with("on @user_script:2.\r\n"), "{reply}");
    let body =
        "local function f(n) if n == 0 then return 7 end return f(n - 1) end return f(1000000)";
    assert_eq!(run(&mut machine, body).1, ":7\r\n");
}
