//! The functions that `sandbox.lua` builds on.

use super::state::State;
use crate::flags::ScriptFlags;
use crate::host::LogLevel;
use crate::library::{LibraryError, is_name};
use crate::memory;
use crate::module::{bit, cjson, cmsgpack, structure};
use crate::pattern_cost::{Search, is_affordable};
use crate::script::digest;
use mlua::{Lua, LuaString, Table, Value, Variadic};
use std::rc::Rc;
use tandem_proto::Protocol;

/// Chunk name of `sandbox.lua`. Its frames are skipped when an error is located.
const SANDBOX: &str = "=sandbox";
/// Most stack frames that are searched for the location of an error.
const LEVELS_MAX: usize = 20;

/// Creates the table of native functions.
pub(super) fn create(lua: &Lua, state: &Rc<State>) -> mlua::Result<Table> {
    let (native, version) = (lua.create_table()?, state.version.as_str());
    native.raw_set("version", version)?;
    let numbers = version.split('.').map(|part| part.parse().unwrap_or(0));
    let number = numbers.fold(0i64, |all, part: i64| all << 8 | part);
    native.raw_set("version_number", number)?;
    native.raw_set("bit", bit::create(lua)?)?;
    native.raw_set("struct", structure::create(lua)?)?;
    native.raw_set("cmsgpack", cmsgpack::create(lua)?)?;
    native.raw_set("cjson", cjson::create(lua, &state.cjson)?)?;
    let sha1 = |lua: &Lua, text: LuaString| lua.create_string(digest(&text.as_bytes()));
    native.raw_set("sha1hex", lua.create_function(sha1)?)?;
    let affordable = |_: &Lua, (subject, pattern, how, from): (LuaString, LuaString, u8, usize)| {
        let search = [
            Search::Plain,
            Search::First,
            Search::All { is_anchored: false },
            Search::All { is_anchored: true },
        ][usize::from(how)];
        let subject = subject.as_bytes();
        Ok(is_affordable(
            subject.get(from..).unwrap_or_default(),
            &pattern.as_bytes(),
            search,
        ))
    };
    native.raw_set("is_affordable", lua.create_function(affordable)?)?;
    let check = |_: &Lua, (name, flags): (LuaString, Table)| Ok(registration_error(&name, &flags));
    native.raw_set("check_function", lua.create_function(check)?)?;
    native.raw_set(
        "position",
        lua.create_function(|lua, ()| Ok(position(lua)))?,
    )?;
    let shared = Rc::clone(state);
    let dry_run = move |_: &Lua, ()| {
        shared.is_dry_run.set(true);
        Ok(())
    };
    native.raw_set("run_packed", super::call::create_packed(lua, state)?)?;
    native.raw_set("dry_run", lua.create_function(dry_run)?)?;
    let shared = Rc::clone(state);
    let is_stopped = move |_: &Lua, ()| Ok(shared.is_stopped.get());
    native.raw_set("is_stopped", lua.create_function(is_stopped)?)?;
    let shared = Rc::clone(state);
    let poll = move |lua: &Lua, ()| super::stop::poll(lua, &shared);
    native.raw_set("poll", lua.create_function(poll)?)?;
    let shared = Rc::clone(state);
    let log = move |lua: &Lua, (level, words): (i64, Variadic<Value>)| {
        let Some(level) = LogLevel::of(level) else {
            return Ok(false);
        };
        let count = |bytes| {
            shared.log_bytes.update(|before| before + bytes);
            memory::check(shared.log_bytes.get(), memory::bytes_left(lua))
        };
        count(size_of::<(LogLevel, Vec<u8>)>())?;
        let mut line = Vec::new();
        for word in words {
            if let Some(text) = lua.coerce_string(word)? {
                count(text.as_bytes().len() + 1)?;
                if !line.is_empty() {
                    line.push(b' ');
                }
                line.extend_from_slice(&text.as_bytes());
            }
        }
        shared.log.borrow_mut().push((level, line));
        Ok(true)
    };
    native.raw_set("log", lua.create_function(log)?)?;
    let shared = Rc::clone(state);
    let setresp = move |_: &Lua, version: i64| {
        let protocol = match version {
            2 => Protocol::Resp2,
            3 => Protocol::Resp3,
            _ => return Ok(false),
        };
        shared.protocol.set(protocol);
        Ok(true)
    };
    native.raw_set("setresp", lua.create_function(setresp)?)?;
    create_random(lua, state, &native)?;
    Ok(native)
}

/// Adds a private `lrand48` generator, as in Redis' `rand.c`. A seed yields the same numbers on every platform.
fn create_random(lua: &Lua, state: &Rc<State>, native: &Table) -> mlua::Result<()> {
    const MASK: u64 = (1 << 48) - 1;
    let shared = Rc::clone(state);
    let draw = move |_: &Lua, ()| {
        let next = (shared.random.get().wrapping_mul(0x5_DEEC_E66D) + 0xB) & MASK;
        shared.random.set(next);
        // The highest of the 2^31 values maps to 0, so that the result is below 1.
        let most = i32::MAX.unsigned_abs();
        Ok(f64::from((next >> 17) as u32 % most) / f64::from(most))
    };
    native.raw_set("random", lua.create_function(draw)?)?;
    let shared = Rc::clone(state);
    let seed = move |_: &Lua, seed: f64| {
        let seed = u64::from((seed as i64) as u32);
        shared.random.set(seed << 16 | 0x330E);
        Ok(())
    };
    native.raw_set("randomseed", lua.create_function(seed)?)
}

/// Returns the source and line of the innermost Lua frame outside the sandbox.
fn position(lua: &Lua) -> (Option<String>, Option<usize>) {
    for level in 1..LEVELS_MAX {
        let found = lua.inspect_stack(level, |debug| {
            let source = debug.source();
            let name = source.source.map(std::borrow::Cow::into_owned);
            let is_code = !matches!(source.what, "C" | "tail");
            let name = name.filter(|name| is_code && name != SANDBOX)?;
            Some((name, debug.current_line()))
        });
        match found {
            None => break,
            Some(Some((name, line))) => return (Some(name), line),
            Some(None) => {}
        }
    }
    (None, None)
}

/// Returns the error message if the name or the flags of a function are invalid.
fn registration_error(name: &LuaString, flags: &Table) -> Option<String> {
    for flag in flags.sequence_values::<Value>() {
        let is_known = matches!(
            flag, Ok(Value::String(name)) if ScriptFlags::find(&name.as_bytes()).is_some()
        );
        if !is_known {
            return Some("unknown flag given".to_owned());
        }
    }
    let is_valid = name.to_str().is_ok_and(|name| is_name(&name));
    (!is_valid).then(|| LibraryError::InvalidName.to_string())
}
