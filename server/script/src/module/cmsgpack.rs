//! `cmsgpack`: `MessagePack`, as in lua-cmsgpack 0.4.0.

use super::Module;
use crate::lua::{Call, Error, Native, Result, Stack, Table, Value, check_size};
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

pub(crate) const MODULE: Module = Module {
    functions: &[&[
        Native("pack", pack),
        Native("unpack", |call| unpack(call, None, 0)),
        Native("unpack_one", |call| {
            unpack(call, Some(1), call.integer_or(2, 0)?)
        }),
        Native("unpack_limit", |call| {
            unpack(call, Some(call.integer(2)?), call.integer_or(3, 0)?)
        }),
    ]],
    constants: &[
        ("_NAME", Some("cmsgpack")),
        ("_VERSION", Some("lua-cmsgpack 0.4.0")),
        ("_DESCRIPTION", Some("MessagePack C implementation for Lua")),
    ],
};

/// `pack(...)`: the concatenated encodings of all arguments.
fn pack(call: &Call<'_>) -> Result {
    if call.count() == 0 {
        return Err(call.bad_argument(0, "MessagePack pack needs input."));
    }
    let mut encoder = Encoder {
        call,
        out: Vec::new(),
        bytes_max: call.bytes_left(),
    };
    for value in call.arguments() {
        encoder.value(value, 0)?;
    }
    call.push(&encoder.out[..])
}

/// Converts the result of a write to a `Vec`, which cannot fail.
fn done<T, E>(result: std::result::Result<T, E>) -> Result {
    result.map(drop).map_err(|_| Error::Memory)
}

struct Encoder<'c> {
    call: &'c Call<'c>,
    out: Vec<u8>,
    bytes_max: usize,
}

impl Encoder<'_> {
    fn value(&mut self, value: Value<'_>, depth: usize) -> Result {
        let out = &mut self.out;
        check_size(out.len(), self.bytes_max)?;
        if let Some(integer) = value.as_integer() {
            return done(write_sint(out, integer));
        }
        match value {
            Value::String(text) => {
                self.call.check_running_for(text)?;
                done(write_str_len(out, text.len() as u32))?;
                out.extend_from_slice(text);
                Ok(())
            }
            Value::Boolean(value) => done(write_bool(out, value)),
            Value::Number(value) => {
                let short = value as f32;
                if value == 0.0 {
                    done(write_sint(out, 0))
                } else if f64::from(short).to_bits() == value.to_bits() {
                    done(write_f32(out, short))
                } else {
                    done(write_f64(out, value))
                }
            }
            Value::Table(table) if depth < ENCODE_DEPTH_MAX => self.table(table, depth + 1),
            _ => done(write_nil(out)),
        }
    }

    fn table(&mut self, table: Table<'_>, depth: usize) -> Result {
        self.call.check_running()?;
        let (count, last) = table.survey()?;
        if last == Some(count) {
            done(write_array_len(&mut self.out, count as u32))?;
            return (1..=count)
                .try_for_each(|index| table.get(index as f64, |value| self.value(value, depth)));
        }
        done(write_map_len(&mut self.out, count as u32))?;
        table.each(|key, value| {
            self.value(key, depth)?;
            self.value(value, depth)
        })
    }
}

/// Decodes up to `limit` values from `offset`. With a limit, the first result is the next offset, or -1 at the end.
fn unpack(call: &Call<'_>, limit: Option<i64>, offset: i64) -> Result {
    let data = call.long_string(1)?;
    let length = data.len();
    if offset < 0 || limit.is_some_and(|limit| limit < 0) {
        return Err(Error::new(format!(
            "Invalid request to unpack with offset of {offset} and limit of {length}."
        )));
    }
    let Some(mut rest) = data.get(offset as usize..) else {
        return Err(Error::new(format!(
            "Start offset {offset} greater than input length {length}."
        )));
    };
    let mut read_all = || {
        for _ in 0..limit.unwrap_or(i64::MAX) {
            if rest.is_empty() {
                break;
            }
            read(call, &mut rest, 0)?;
        }
        Ok(if rest.is_empty() {
            -1.0
        } else {
            (length - rest.len()) as f64
        })
    };
    match limit {
        Some(_) => call.push_after_number(read_all),
        None => read_all().map(drop),
    }
}

fn missing<E>(_: E) -> Error {
    Error::new("Missing bytes in input.")
}

/// Pushes the next value.
fn read(stack: &Stack<'_>, rest: &mut &[u8], depth: usize) -> Result {
    let bad = || Error::new("Bad data format in input.");
    if depth > DECODE_DEPTH_MAX {
        return Err(bad());
    }
    let number = |value: f64| stack.push(value);
    match read_marker(rest).map_err(missing)? {
        Marker::FixPos(value) => number(value.into()),
        Marker::FixNeg(value) => number(value.into()),
        Marker::Null => stack.push(Value::Nil),
        Marker::True => stack.push(true),
        Marker::False => stack.push(false),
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
        Marker::FixStr(length) => read_text(stack, rest, length.into()),
        Marker::Str8 => {
            let length = rest.read_data_u8().map_err(missing)?;
            read_text(stack, rest, length.into())
        }
        Marker::Str16 => {
            let length = rest.read_data_u16().map_err(missing)?;
            read_text(stack, rest, length.into())
        }
        Marker::Str32 => {
            let length = rest.read_data_u32().map_err(missing)?;
            read_text(stack, rest, length as usize)
        }
        Marker::FixArray(count) => read_array(stack, rest, count.into(), depth),
        Marker::Array16 => {
            let count = rest.read_data_u16().map_err(missing)?;
            read_array(stack, rest, count.into(), depth)
        }
        Marker::Array32 => {
            let count = rest.read_data_u32().map_err(missing)?;
            read_array(stack, rest, count, depth)
        }
        Marker::FixMap(count) => read_map(stack, rest, count.into(), depth),
        Marker::Map16 => {
            let count = rest.read_data_u16().map_err(missing)?;
            read_map(stack, rest, count.into(), depth)
        }
        Marker::Map32 => {
            let count = rest.read_data_u32().map_err(missing)?;
            read_map(stack, rest, count, depth)
        }
        _ => Err(bad()),
    }
}

fn read_text(stack: &Stack<'_>, rest: &mut &[u8], length: usize) -> Result {
    stack.push(rest.split_off(..length).ok_or_else(|| missing(()))?)
}

fn read_array(stack: &Stack<'_>, rest: &mut &[u8], count: u32, depth: usize) -> Result {
    stack.push_table(0, 0, |table| {
        (0..count).try_for_each(|_| table.append(|| read(stack, rest, depth + 1)))
    })
}

fn read_map(stack: &Stack<'_>, rest: &mut &[u8], count: u32, depth: usize) -> Result {
    stack.push_table(0, 0, |table| {
        (0..count).try_for_each(|_| {
            table
                .insert(|| read(stack, rest, depth + 1).and_then(|()| read(stack, rest, depth + 1)))
        })
    })
}
