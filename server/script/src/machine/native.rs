//! The functions that `sandbox.lua` builds on.

use super::call::{self, fail};
use crate::flags::ScriptFlags;
use crate::host::LogLevel;
use crate::json_settings::JsonSettings;
use crate::library::{LibraryError, is_name};
use crate::lua::{Call, Error, Native, Result, Stack, Table, Value, check_size};
use crate::module::{Module, bit, cjson, cmsgpack, structure};
use crate::pattern_cost::{Search, is_affordable};
use crate::script::digest;
use std::ffi::CStr;
use tandem_proto::Protocol;

/// Chunk name of `sandbox.lua`. Its frames are skipped when an error is located.
pub(super) const SANDBOX: &CStr = c"=sandbox";

const FUNCTIONS: &[Native] = &[
    Native("sha1hex", sha1hex),
    Native("set_repl", check_replication),
    Native("swap_json_settings", swap_json_settings),
    Native("is_affordable", check_search),
    Native("check_function", check_function),
    Native("position", position),
    Native("is_stopped", |call| {
        call.push(call.state().is_stopped.get())
    }),
    Native("poll", |call| call.check_running()),
    Native("log", log),
    Native("setresp", choose_protocol),
    Native("random", random),
    Native("randomseed", |call| {
        let seed = u64::from(call.integer(1)? as u32);
        call.state().random.set(seed << 16 | 0x330E);
        Ok(())
    }),
];

/// Pushes the table of native functions and libraries.
pub(super) fn push(stack: &Stack<'_>) -> Result {
    let version = stack.state().version.as_str();
    let numbers = version.split('.').map(|part| part.parse().unwrap_or(0));
    let number = numbers.fold(0i64, |all, part: i64| all << 8 | part);
    let commands = Module {
        functions: &[call::FUNCTIONS],
        constants: &[],
    };
    stack.push_table(0, 0, |native| {
        native.set("version", version)?;
        native.set("version_number", number as f64)?;
        native.set("commands", commands)?;
        native.set("bit", bit::MODULE)?;
        native.set("struct", structure::MODULE)?;
        native.set("cmsgpack", cmsgpack::MODULE)?;
        native.set("cjson", cjson::MODULE)?;
        FUNCTIONS
            .iter()
            .try_for_each(|function| native.set(function.0, function))
    })
}

/// `is_affordable(subject, pattern, way, skipped)`
fn check_search(call: &Call<'_>) -> Result {
    let search = match call.integer(3)? {
        0 => Search::Plain,
        1 => Search::First,
        way => Search::All {
            is_anchored: way == 3,
        },
    };
    let subject = call.string(1)?.get(call.integer(4)? as usize..);
    call.push(is_affordable(
        subject.unwrap_or_default(),
        call.string(2)?,
        search,
    ))
}

/// `sha1hex(text)`. Any value other than a string or a number counts as empty.
fn sha1hex(call: &Call<'_>) -> Result {
    if call.count() != 1 {
        return fail(call, "ERR wrong number of arguments");
    }
    let text = call.string(1).unwrap_or_default();
    call.check_running_for(text)?;
    call.push(&digest(text)[..])
}

/// `set_repl(flags)`. The log is both the storage and the stream of replication, so no write can stay out of either.
fn check_replication(call: &Call<'_>) -> Result {
    if call.count() != 1 {
        return fail(call, "ERR redis.set_repl() requires one argument.");
    }
    match call.integer(1).unwrap_or(0) {
        0..=3 => Ok(()),
        _ => fail(
            call,
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        ),
    }
}

/// `swap_json_settings(settings)`: takes an earlier result, or an empty string for the defaults.
fn swap_json_settings(call: &Call<'_>) -> Result {
    let settings = JsonSettings::from_words(call.string(1)?.as_chunks().0);
    let before = call.state().json.replace(settings.unwrap_or_default());
    call.push(before.to_words().as_flattened())
}

/// `log(level, ...)`
fn log(call: &Call<'_>) -> Result {
    if call.count() < 2 {
        return fail(call, "ERR redis.log() requires two arguments or more.");
    }
    let Ok(level) = call.integer(1) else {
        return fail(call, "ERR First argument must be a number (log level).");
    };
    let Some(level) = LogLevel::of(level) else {
        return fail(call, "ERR Invalid log level.");
    };
    let state = call.state();
    let count = |bytes| {
        state.log_bytes.update(|before| before + bytes);
        check_size(state.log_bytes.get(), call.bytes_left())
    };
    count(size_of::<(LogLevel, Vec<u8>)>())?;
    let mut line = Vec::new();
    for text in (2..=call.count()).filter_map(|index| call.string(index).ok()) {
        count(text.len() + 1)?;
        if !line.is_empty() {
            line.push(b' ');
        }
        line.extend_from_slice(text);
    }
    state.log.borrow_mut().push((level, line));
    Ok(())
}

/// `setresp(version)`
fn choose_protocol(call: &Call<'_>) -> Result {
    if call.count() != 1 {
        return fail(call, "ERR redis.setresp() requires one argument.");
    }
    call.state().protocol.set(match call.integer(1) {
        Ok(2) => Protocol::Resp2,
        Ok(3) => Protocol::Resp3,
        _ => return fail(call, "ERR RESP version must be 2 or 3."),
    });
    Ok(())
}

/// A private `lrand48` generator, as in Redis' `rand.c`. A seed yields the same numbers on every platform.
fn random(call: &Call<'_>) -> Result {
    const MASK: u64 = (1 << 48) - 1;
    let next = (call.state().random.get().wrapping_mul(0x5_DEEC_E66D) + 0xB) & MASK;
    call.state().random.set(next);
    // The highest of the 2^31 values maps to 0, so that the result is below 1.
    let most = i32::MAX.unsigned_abs();
    let part = f64::from((next >> 17) as u32 % most) / f64::from(most);
    let low = match call.count() {
        0 => return call.push(part),
        1 => 1.0,
        2 => call.number(1)?.trunc(),
        _ => return Err(Error::new("wrong number of arguments")),
    };
    let high = call.number(call.count())?.trunc();
    if low > high {
        return Err(call.bad_argument(call.count(), "interval is empty"));
    }
    call.push((part * (high - low + 1.0)).floor() + low)
}

/// Returns the source and line of the innermost Lua frame outside the sandbox.
fn position(call: &Call<'_>) -> Result {
    let Some((source, line)) = call.caller(SANDBOX) else {
        return Ok(());
    };
    call.push(&source[..])?;
    call.push(f64::from(line))
}

/// `check_function(name, flags)`: returns the error message if either is invalid.
fn check_function(call: &Call<'_>) -> Result {
    let flags = call.argument(2).as_table().map(read_flags).transpose()?;
    if flags.flatten().is_none() {
        return call.push("unknown flag given");
    }
    if !std::str::from_utf8(call.string(1)?).is_ok_and(is_name) {
        return call.push(&*LibraryError::InvalidName.to_string());
    }
    Ok(())
}

/// Reads the names before the first nil. Returns `None` if one is unknown.
pub(super) fn read_flags(names: Table<'_>) -> Result<Option<ScriptFlags>> {
    let mut flags = ScriptFlags::default();
    for index in 1..=u32::MAX {
        let read = |name: Value<'_>| {
            Ok((!name.is_nil()).then(|| name.as_string().and_then(ScriptFlags::find)))
        };
        match names.get(f64::from(index), read)? {
            Some(Some(flag)) => flags = flags.union(flag),
            Some(None) => return Ok(None),
            None => break,
        }
    }
    Ok(Some(flags))
}
