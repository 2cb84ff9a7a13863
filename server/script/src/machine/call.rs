//! `redis.call` and its relatives, which pass a command of a script to its host.

use crate::host::{Host, Permission};
use crate::lua::{Call, Error, Native, Result, Value};
use crate::number::write_argument;
use crate::reply;
use smallvec::SmallVec;
use tandem_proto::Reply;

/// Largest buffer that is kept for the next reply.
const REPLY_BYTES_KEPT: usize = 64 << 10;
const NO_ARGUMENTS: &str = "ERR Please specify at least one argument for this redis lib call";

// A Lua function that borrows the host would have to be created and collected for each script.
scoped_tls_hkt::scoped_thread_local!(static mut HOST: for<'h> &'h mut (dyn Host + 'h));

/// These work only within [`with_host`].
pub(super) const FUNCTIONS: &[Native] = &[
    Native("call", |call| {
        if run(call)? {
            Ok(())
        } else {
            Err(Error::Pushed)
        }
    }),
    Native("pcall", |call| run(call).map(drop)),
    Native("acl_check_cmd", check_permission),
];

/// Passes the commands of the Lua code that `run` calls to `host`.
pub(super) fn with_host<T>(host: &mut dyn Host, run: impl FnOnce() -> T) -> T {
    HOST.set(host, run)
}

/// Raises an error reply.
pub(super) fn fail(call: &Call<'_>, message: &str) -> Result {
    call.push_table(0, 1, |table| table.set("err", message))?;
    Err(Error::Pushed)
}

/// Lends the arguments as the words of a command. The error is the reply to the script.
fn with_words<T>(
    call: &Call<'_>,
    work: impl FnOnce(&[&[u8]]) -> T,
) -> std::result::Result<T, &'static str> {
    // The texts of the numbers, each with its end and its place among the words.
    let (mut digits, mut numbers) = (call.state().digits.take(), SmallVec::<_, 8>::new());
    let mut words = SmallVec::<&[u8], 16>::with_capacity(call.count());
    let mut bytes = 0;
    digits.clear();
    for value in call.arguments() {
        match value {
            Value::String(text) => {
                bytes += text.len();
                words.push(text);
            }
            Value::Number(number) => {
                write_argument(number, &mut digits);
                numbers.push((digits.len(), words.len()));
                words.push(b"");
            }
            _ => return Err("ERR Lua redis lib command arguments must be strings or integers"),
        }
    }
    // The command may copy each word, even if all are the same string.
    if bytes > call.state().bytes_max {
        return Err("ERR not enough memory for the arguments of the command");
    }
    if words.is_empty() {
        return Err(NO_ARGUMENTS);
    }
    let mut start = 0;
    for (end, at) in numbers {
        words[at] = &digits[start..end];
        start = end;
    }
    let result = work(&words);
    drop(words);
    call.state().digits.set(digits);
    Ok(result)
}

/// Runs a command and pushes its reply. Returns false if that is an error.
fn run(call: &Call<'_>) -> Result<bool> {
    if !HOST.is_set() {
        fail(
            call,
            "ERR redis.call/pcall can only be called inside a script invocation",
        )?;
    }
    let state = call.state();
    let (protocol, mut encoded) = (state.protocol.get(), state.reply.take());
    // Another coroutine may have been stopped.
    let run = |words: &[&[u8]]| {
        !state.is_stopped.get() && HOST.with(|host| host.call(words, protocol, &mut encoded))
    };
    match with_words(call, run) {
        Ok(true) => {}
        Ok(false) => {
            state.is_stopped.set(true);
            return Err(Error::Stopped);
        }
        Err(refusal) => Reply::new(&mut encoded, protocol).error(refusal),
    }
    reply::push(call, &mut &encoded[..], protocol)?;
    let is_error = encoded.first() == Some(&b'-');
    if encoded.capacity() <= REPLY_BYTES_KEPT {
        encoded.clear();
        state.reply.set(encoded);
    }
    Ok(!is_error)
}

fn check_permission(call: &Call<'_>) -> Result {
    if !HOST.is_set() {
        return fail(
            call,
            "ERR redis.acl_check_cmd can only be called inside a script invocation",
        );
    }
    match with_words(call, |words| HOST.with(|host| host.permission(words))) {
        Ok(Permission::Granted) => call.push(true),
        Ok(Permission::Denied) => call.push(false),
        Ok(Permission::UnknownCommand) => {
            fail(call, "ERR Invalid command passed to redis.acl_check_cmd()")
        }
        Ok(Permission::WrongArity) => {
            fail(call, "ERR Wrong number of args for redis.acl_check_cmd()")
        }
        Err(refusal) => fail(call, refusal),
    }
}
