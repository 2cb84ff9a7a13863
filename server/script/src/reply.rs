//! Converts replies of commands to Lua values, and results of scripts to replies.
//!
//! ```text
//! RESP2, RESP3       Lua                          RESP2, RESP3       Lua
//! integer            number                       double             {double=1.5}
//! byte string        string                       map, set           {map={..}}, {set={a=true}}
//! array              1-based table                big number         {big_number="123"}
//! status, error      {ok="OK"}, {err="ERR .."}    verbatim           {verbatim_string={string=, format=}}
//! null               false, nil in RESP3          boolean            true, false
//! ```

use std::cell::Cell;

use crate::memory;
use mlua::{IntoLua, Lua, LuaString, Table, Value};
use tandem_proto::value::decode;
use tandem_proto::{Protocol, Reply, Value as RespValue};

/// Deepest nesting of tables that is returned.
const DEPTH_MAX: usize = 100;
/// Most values beyond that depth, each of which becomes an error.
const TOO_DEEP_MAX: usize = 10_000;
/// Number of tables between two checks whether the script must stop.
const CHECK_TABLES: usize = 64;

/// Converts the reply of a command. Also returns whether it is an error.
pub(crate) fn read(lua: &Lua, encoded: &[u8], protocol: Protocol) -> mlua::Result<(Value, bool)> {
    // Most replies are a single string, which needs no intermediate copy.
    if let Some(text) = plain_string(encoded) {
        return Ok((lua.create_string(text)?.into_lua(lua)?, false));
    }
    match decode(encoded) {
        Ok(Some((answer, _))) => {
            let is_error = matches!(answer, RespValue::Error(_));
            Ok((convert(lua, answer, protocol)?, is_error))
        }
        Ok(None) => Err(mlua::Error::runtime("incomplete reply")),
        Err(error) => Err(mlua::Error::external(error)),
    }
}

/// Returns the content of a reply that is a single bulk string.
fn plain_string(encoded: &[u8]) -> Option<&[u8]> {
    let rest = encoded.strip_prefix(b"$")?;
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    (digits > 0).then(|| rest.get(digits + 2..rest.len() - 2))?
}

fn single(lua: &Lua, field: &str, value: impl IntoLua) -> mlua::Result<Value> {
    let table = lua.create_table_with_capacity(0, 1)?;
    table.raw_set(field, value)?;
    Ok(Value::Table(table))
}

fn convert(lua: &Lua, answer: RespValue, protocol: Protocol) -> mlua::Result<Value> {
    Ok(match answer {
        RespValue::Simple(text) => single(lua, "ok", text)?,
        RespValue::Error(text) => single(lua, "err", text)?,
        RespValue::Integer(number) => Value::Integer(number),
        RespValue::Bulk(text) => lua.create_string(text)?.into_lua(lua)?,
        RespValue::Null if protocol == Protocol::Resp2 => Value::Boolean(false),
        RespValue::Null => Value::Nil,
        RespValue::Array(elements) | RespValue::Push(elements) => {
            let table = lua.create_table_with_capacity(elements.len(), 0)?;
            for (at, element) in elements.into_iter().enumerate() {
                table.raw_set(at + 1, convert(lua, element, protocol)?)?;
            }
            Value::Table(table)
        }
        RespValue::Map(pairs) => {
            let map = lua.create_table_with_capacity(0, pairs.len())?;
            for (key, value) in pairs {
                let key = convert(lua, key, protocol)?;
                map.raw_set(key, convert(lua, value, protocol)?)?;
            }
            single(lua, "map", map)?
        }
        RespValue::Set(elements) => {
            let set = lua.create_table_with_capacity(0, elements.len())?;
            for element in elements {
                set.raw_set(convert(lua, element, protocol)?, true)?;
            }
            single(lua, "set", set)?
        }
        RespValue::Double(number) => single(lua, "double", number)?,
        RespValue::Boolean(value) => Value::Boolean(value),
        RespValue::BigNumber(digits) => single(lua, "big_number", digits)?,
        RespValue::Verbatim { format, text } => {
            let table = lua.create_table_with_capacity(0, 2)?;
            table.raw_set("string", lua.create_string(text)?)?;
            table.raw_set("format", lua.create_string(format)?)?;
            single(lua, "verbatim_string", table)?
        }
    })
}

/// Converts a number like a C cast on x86-64: values out of range become `i64::MIN`.
fn truncate(number: f64) -> i64 {
    let min = i64::MIN as f64;
    if (min..-min).contains(&number) {
        number as i64
    } else {
        i64::MIN
    }
}

/// Writes the result of a script, in at most about `bytes_max`. `protocol` is the one that the script chose with
/// `redis.setresp`. Fails as soon as `must_stop` says so.
pub(crate) fn write_result(
    value: &Value,
    protocol: Protocol,
    bytes_max: usize,
    must_stop: &dyn Fn() -> bool,
    reply: &mut Reply<'_>,
) -> mlua::Result<()> {
    let output = Output {
        protocol,
        end: reply.written().len().saturating_add(bytes_max),
        must_stop,
        tables: &Cell::new(0),
        too_deep: &Cell::new(0),
    };
    let written = write(value, output, 0, reply);
    // The client is disconnected because of its output limit, as after any other command.
    if reply.is_cut() { Ok(()) } else { written }
}

/// The protocol of the script, and the length that the output buffer may reach.
#[derive(Clone, Copy)]
struct Output<'o> {
    protocol: Protocol,
    end: usize,
    must_stop: &'o dyn Fn() -> bool,
    /// Number of tables so far.
    tables: &'o Cell<usize>,
    /// Number of values so far that were nested too deeply.
    too_deep: &'o Cell<usize>,
}

fn write(
    value: &Value,
    output: Output<'_>,
    depth: usize,
    reply: &mut Reply<'_>,
) -> mlua::Result<()> {
    let end = if reply.is_cut() { 0 } else { output.end };
    memory::check(reply.written().len(), end)?;
    if depth > DEPTH_MAX {
        // A table that contains itself twice has 2^100 elements above the deepest level.
        output.too_deep.update(|count| count + 1);
        memory::check(output.too_deep.get(), TOO_DEEP_MAX)?;
        reply.error("ERR reached lua stack limit");
        return Ok(());
    }
    match value {
        Value::String(text) => reply.bulk(&text.as_bytes()),
        Value::Integer(number) => reply.integer(*number),
        Value::Number(number) => reply.integer(truncate(*number)),
        Value::Boolean(value) if output.protocol == Protocol::Resp3 => reply.boolean(*value),
        Value::Boolean(true) => reply.integer(1),
        Value::Table(table) => write_table(table, output, depth, reply)?,
        _ => reply.null(),
    }
    Ok(())
}

fn text_of(table: &Table, field: &str) -> mlua::Result<Option<LuaString>> {
    Ok(match table.raw_get(field)? {
        Value::String(text) => Some(text),
        _ => None,
    })
}

fn write_table(
    table: &Table,
    output: Output<'_>,
    depth: usize,
    reply: &mut Reply<'_>,
) -> mlua::Result<()> {
    output.tables.update(|count| count + 1);
    if output.tables.get().is_multiple_of(CHECK_TABLES) && (output.must_stop)() {
        return Err(mlua::Error::runtime("stopped"));
    }
    if let Some(text) = text_of(table, "err")? {
        reply.error(&text.to_string_lossy());
        return Ok(());
    }
    if let Some(text) = text_of(table, "ok")? {
        reply.simple(&text.to_string_lossy());
        return Ok(());
    }
    let double = match table.raw_get("double")? {
        Value::Integer(number) => Some(number as f64),
        Value::Number(number) => Some(number),
        _ => None,
    };
    if let Some(number) = double {
        reply.double(number);
        return Ok(());
    }
    if let Some(digits) = text_of(table, "big_number")? {
        let digits = digits.to_string_lossy().replace(['\r', '\n'], " ");
        reply.big_number(&digits);
        return Ok(());
    }
    if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
        && let Some(format) = text_of(&verbatim, "format")?
        && let Some(text) = text_of(&verbatim, "string")?
    {
        let mut name = *b"txt";
        name.iter_mut()
            .zip(&*format.as_bytes())
            .for_each(|(to, from)| *to = *from);
        reply.verbatim(name, &text.as_bytes());
        return Ok(());
    }
    if let Value::Table(map) = table.raw_get("map")? {
        reply.map(map.pairs::<Value, Value>().count());
        for pair in map.pairs::<Value, Value>() {
            let (key, value) = pair?;
            write(&key, output, depth + 1, reply)?;
            write(&value, output, depth + 1, reply)?;
        }
        return Ok(());
    }
    if let Value::Table(set) = table.raw_get("set")? {
        reply.set(set.pairs::<Value, Value>().count());
        for pair in set.pairs::<Value, Value>() {
            write(&pair?.0, output, depth + 1, reply)?;
        }
        return Ok(());
    }
    write_array(table, output, depth, reply)
}

/// Writes the elements before the first nil. If there is such a gap, the header is rewritten with the lower count.
fn write_array(
    table: &Table,
    output: Output<'_>,
    depth: usize,
    reply: &mut Reply<'_>,
) -> mlua::Result<()> {
    let start = reply.written().len();
    let length = table.raw_len();
    reply.array(length);
    let first = reply.written().len();
    for index in 1..=length {
        let element: Value = table.raw_get(index)?;
        if element.is_nil() && !reply.is_cut() {
            let written = reply.written()[first..].to_vec();
            reply.rewind(start);
            reply.array(index - 1);
            reply.raw(&written);
            break;
        }
        write(&element, output, depth + 1, reply)?;
    }
    Ok(())
}
