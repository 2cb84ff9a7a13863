//! `cmsgpack`: `MessagePack`, as in lua-cmsgpack 0.4.0.

use crate::arguments::{Arguments, CallError, Results, check_room};
use crate::memory;
use mlua::{IntoLua, Lua, MultiValue, Table, Value};
use rmp::Marker;
use rmp::decode::{RmpRead, read_marker};
use rmp::encode::{
    write_array_len, write_bool, write_f32, write_f64, write_map_len, write_nil, write_sint,
    write_str_len,
};

/// Deepest nesting that is encoded. Deeper tables become nil.
const ENCODE_DEPTH_MAX: usize = 16;
/// Deepest nesting that is decoded.
const DECODE_DEPTH_MAX: usize = 1000;

/// Creates the library.
pub(crate) fn create(lua: &Lua) -> mlua::Result<Table> {
    let module = super::table(
        lua,
        &[
            ("pack", pack),
            ("unpack", |call| unpack(call, None, 0)),
            ("unpack_one", |call| {
                unpack(call, Some(1), call.integer_or(2, 0)?)
            }),
            ("unpack_limit", |call| {
                unpack(call, Some(call.integer(2)?), call.integer_or(3, 0)?)
            }),
        ],
    )?;
    module.raw_set("_NAME", "cmsgpack")?;
    module.raw_set("_VERSION", "lua-cmsgpack 0.4.0")?;
    module.raw_set("_DESCRIPTION", "MessagePack C implementation for Lua")?;
    Ok(module)
}

/// `pack(...)`: the concatenated encodings of all arguments.
fn pack(call: &Arguments<'_>) -> Results {
    if call.count() == 0 {
        return Err(call.bad_argument(0, "MessagePack pack needs input."));
    }
    let mut encoder = Encoder {
        call,
        out: Vec::new(),
        bytes_max: memory::bytes_left(call.lua),
    };
    for value in call.values() {
        encoder.value(value, 0)?;
    }
    call.returning(call.lua.create_string(&encoder.out)?)
}

/// Converts the result of a write to a `Vec`, which cannot fail.
fn done<T, E>(result: Result<T, E>) -> Result<(), CallError> {
    result
        .map(drop)
        .map_err(|_| CallError("out of memory".to_owned()))
}

struct Encoder<'c> {
    call: &'c Arguments<'c>,
    out: Vec<u8>,
    bytes_max: usize,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<(), CallError> {
        let out = &mut self.out;
        memory::check(out.len(), self.bytes_max)?;
        match value {
            Value::String(text) => {
                let text = text.as_bytes();
                done(write_str_len(out, text.len() as u32))?;
                out.extend_from_slice(&text);
                Ok(())
            }
            Value::Boolean(value) => done(write_bool(out, *value)),
            Value::Integer(value) => done(write_sint(out, *value)),
            Value::Number(value) => {
                let short = *value as f32;
                if *value == 0.0 {
                    done(write_sint(out, 0))
                } else if f64::from(short).to_bits() == value.to_bits() {
                    done(write_f32(out, short))
                } else {
                    done(write_f64(out, *value))
                }
            }
            Value::Table(table) if depth < ENCODE_DEPTH_MAX => self.table(table, depth + 1),
            _ => done(write_nil(out)),
        }
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<(), CallError> {
        self.call.check_running()?;
        let (mut count, mut last, mut is_array) = (0, 0, true);
        for pair in table.pairs::<Value, Value>() {
            match pair?.0 {
                Value::Integer(index) if index > 0 => last = last.max(index),
                _ => is_array = false,
            }
            count += 1;
        }
        if is_array && last == count {
            done(write_array_len(&mut self.out, count as u32))?;
            return (1..=count).try_for_each(|index| self.value(&table.raw_get(index)?, depth));
        }
        done(write_map_len(&mut self.out, count as u32))?;
        for pair in table.pairs::<Value, Value>() {
            let (key, value) = pair?;
            self.value(&key, depth)?;
            self.value(&value, depth)?;
        }
        Ok(())
    }
}

/// Decodes up to `limit` values from `offset`. With a limit, the first result is the next offset, or -1 at the end.
fn unpack(call: &Arguments<'_>, limit: Option<i64>, offset: i64) -> Results {
    let data = call.string(1)?;
    let data = data.as_bytes();
    let length = data.len();
    if offset < 0 || limit.is_some_and(|limit| limit < 0) {
        return Err(CallError(format!(
            "Invalid request to unpack with offset of {offset} and limit of {length}."
        )));
    }
    let Some(mut rest) = data.get(offset as usize..) else {
        return Err(CallError(format!(
            "Start offset {offset} greater than input length {length}."
        )));
    };
    let (mut results, mut left) = (MultiValue::new(), limit.unwrap_or(i64::MAX));
    while !rest.is_empty() && left > 0 {
        check_room(&results)?;
        results.push_back(read(call.lua, &mut rest, 0)?);
        left -= 1;
    }
    if limit.is_some() {
        let next = if rest.is_empty() {
            -1
        } else {
            (length - rest.len()) as i64
        };
        results.push_front(Value::Integer(next));
    }
    Ok(results)
}

fn missing<E>(_: E) -> CallError {
    CallError("Missing bytes in input.".to_owned())
}

fn read(lua: &Lua, rest: &mut &[u8], depth: usize) -> Result<Value, CallError> {
    let bad = || CallError("Bad data format in input.".to_owned());
    if depth > DECODE_DEPTH_MAX {
        return Err(bad());
    }
    let number = |value: f64| Ok(Value::Number(value));
    match read_marker(rest).map_err(missing)? {
        Marker::FixPos(value) => number(value.into()),
        Marker::FixNeg(value) => number(value.into()),
        Marker::Null => Ok(Value::Nil),
        Marker::True => Ok(Value::Boolean(true)),
        Marker::False => Ok(Value::Boolean(false)),
        Marker::U8 => number(rest.read_data_u8().map_err(missing)?.into()),
        Marker::U16 => number(rest.read_data_u16().map_err(missing)?.into()),
        Marker::U32 => number(rest.read_data_u32().map_err(missing)?.into()),
        Marker::U64 => number(rest.read_data_u64().map_err(missing)? as f64),
        Marker::I8 => number(rest.read_data_i8().map_err(missing)?.into()),
        Marker::I16 => number(rest.read_data_i16().map_err(missing)?.into()),
        Marker::I32 => number(rest.read_data_i32().map_err(missing)?.into()),
        Marker::I64 => number(rest.read_data_i64().map_err(missing)? as f64),
        Marker::F32 => number(rest.read_data_f32().map_err(missing)?.into()),
        Marker::F64 => number(rest.read_data_f64().map_err(missing)?),
        Marker::FixStr(length) => read_text(lua, rest, length.into()),
        Marker::Str8 => {
            let length = rest.read_data_u8().map_err(missing)?;
            read_text(lua, rest, length.into())
        }
        Marker::Str16 => {
            let length = rest.read_data_u16().map_err(missing)?;
            read_text(lua, rest, length.into())
        }
        Marker::Str32 => {
            let length = rest.read_data_u32().map_err(missing)?;
            read_text(lua, rest, length as usize)
        }
        Marker::FixArray(count) => read_array(lua, rest, count.into(), depth),
        Marker::Array16 => {
            let count = rest.read_data_u16().map_err(missing)?;
            read_array(lua, rest, count.into(), depth)
        }
        Marker::Array32 => {
            let count = rest.read_data_u32().map_err(missing)?;
            read_array(lua, rest, count, depth)
        }
        Marker::FixMap(count) => read_map(lua, rest, count.into(), depth),
        Marker::Map16 => {
            let count = rest.read_data_u16().map_err(missing)?;
            read_map(lua, rest, count.into(), depth)
        }
        Marker::Map32 => {
            let count = rest.read_data_u32().map_err(missing)?;
            read_map(lua, rest, count, depth)
        }
        _ => Err(bad()),
    }
}

fn read_text(lua: &Lua, rest: &mut &[u8], length: usize) -> Result<Value, CallError> {
    let (text, tail) = rest.split_at_checked(length).ok_or_else(|| missing(()))?;
    *rest = tail;
    Ok(lua.create_string(text)?.into_lua(lua)?)
}

fn read_array(lua: &Lua, rest: &mut &[u8], count: u32, depth: usize) -> Result<Value, CallError> {
    let table = lua.create_table()?;
    for index in 1..=count {
        table.raw_set(index, read(lua, rest, depth + 1)?)?;
    }
    Ok(Value::Table(table))
}

fn read_map(lua: &Lua, rest: &mut &[u8], count: u32, depth: usize) -> Result<Value, CallError> {
    let table = lua.create_table()?;
    for _ in 0..count {
        let key = read(lua, rest, depth + 1)?;
        let value = read(lua, rest, depth + 1)?;
        table.raw_set(key, value)?;
    }
    Ok(Value::Table(table))
}
