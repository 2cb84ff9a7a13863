//! Encodes Lua values as JSON.

use super::settings::{DEPTH_MAX, InvalidNumbers, Settings};
use crate::arguments::{Arguments, CallError, Results, type_name};
use crate::memory;
use crate::number::general;
use mlua::{Table, Value};

/// `encode(value)`
pub(super) fn encode(call: &Arguments<'_>, settings: Settings) -> Results {
    let [value] = call.values() else {
        return Err(call.bad_argument(1, "expected 1 argument"));
    };
    let mut encoder = Encoder {
        call,
        settings,
        out: Vec::new(),
        bytes_max: memory::bytes_left(call.lua),
    };
    encoder.value(value, 0)?;
    call.returning(call.lua.create_string(&encoder.out)?)
}

struct Encoder<'c> {
    call: &'c Arguments<'c>,
    settings: Settings,
    out: Vec<u8>,
    bytes_max: usize,
}

fn cannot_serialise(value: &Value, reason: &str) -> CallError {
    let name = type_name(value);
    CallError(format!("Cannot serialise {name}: {reason}"))
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: i64) -> Result<(), CallError> {
        match value {
            Value::String(text) => self.string(&text.as_bytes())?,
            Value::Integer(number) => self.number(*number as f64)?,
            Value::Number(number) => self.number(*number)?,
            Value::Boolean(value) => self.out.extend(value.to_string().as_bytes()),
            Value::Nil => self.out.extend(b"null"),
            Value::LightUserData(pointer) if pointer.0.is_null() => self.out.extend(b"null"),
            Value::Table(table) => self.table(table, depth + 1)?,
            other => return Err(cannot_serialise(other, "type not supported")),
        }
        Ok(memory::check(self.out.len(), self.bytes_max)?)
    }

    fn string(&mut self, text: &[u8]) -> Result<(), CallError> {
        self.out.push(b'"');
        for byte in text {
            memory::check(self.out.len(), self.bytes_max)?;
            match byte {
                b'"' | b'\\' | b'/' => self.out.extend([b'\\', *byte]),
                8 => self.out.extend(b"\\b"),
                b'\t' => self.out.extend(b"\\t"),
                b'\n' => self.out.extend(b"\\n"),
                12 => self.out.extend(b"\\f"),
                b'\r' => self.out.extend(b"\\r"),
                0..=31 | 127 => self.out.extend(format!("\\u{byte:04x}").as_bytes()),
                _ => self.out.push(*byte),
            }
        }
        self.out.push(b'"');
        Ok(())
    }

    fn number(&mut self, number: f64) -> Result<(), CallError> {
        if !number.is_finite() {
            match self.settings.encode_invalid {
                InvalidNumbers::Refuse => {
                    return Err(cannot_serialise(
                        &Value::Number(number),
                        "must not be NaN or Inf",
                    ));
                }
                InvalidNumbers::Null => {
                    self.out.extend(b"null");
                    return Ok(());
                }
                // The sign of NaN is not written.
                InvalidNumbers::Write if number.is_nan() => {
                    self.out.extend(b"nan");
                    return Ok(());
                }
                InvalidNumbers::Write => {}
            }
        }
        let text = general(number, self.settings.precision as usize);
        self.out.extend(text.as_bytes());
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: i64) -> Result<(), CallError> {
        self.call.check_running()?;
        if depth > self.settings.encode_depth_max.min(DEPTH_MAX) {
            return Err(CallError(format!(
                "Cannot serialise, excessive nesting ({depth})"
            )));
        }
        match self.array_length(table)? {
            Some(length) if length > 0 => {
                self.out.push(b'[');
                for index in 1..=length {
                    if index > 1 {
                        self.out.push(b',');
                    }
                    self.value(&table.raw_get(index)?, depth)?;
                }
                self.out.push(b']');
            }
            _ => {
                self.out.push(b'{');
                let mut is_first = true;
                for pair in table.pairs::<Value, Value>() {
                    let (key, value) = pair?;
                    if !std::mem::take(&mut is_first) {
                        self.out.push(b',');
                    }
                    self.key(&key)?;
                    self.value(&value, depth)?;
                }
                self.out.push(b'}');
            }
        }
        Ok(())
    }

    fn key(&mut self, key: &Value) -> Result<(), CallError> {
        match key {
            Value::String(text) => self.string(&text.as_bytes())?,
            Value::Integer(_) | Value::Number(_) => {
                self.out.push(b'"');
                self.value(key, 0)?;
                self.out.push(b'"');
            }
            _ => {
                return Err(cannot_serialise(
                    key,
                    "table key must be a number or string",
                ));
            }
        }
        self.out.push(b':');
        Ok(())
    }

    /// Returns the highest index if the table is encoded as an array, and `None` if it is encoded as an object.
    fn array_length(&self, table: &Table) -> Result<Option<i64>, CallError> {
        let (mut last, mut count) = (0, 0);
        for pair in table.pairs::<Value, Value>() {
            match pair?.0 {
                Value::Integer(index) if index > 0 => last = last.max(index),
                _ => return Ok(None),
            }
            count += 1;
        }
        let settings = &self.settings;
        let is_sparse = settings.sparse_ratio > 0
            && last > i64::saturating_mul(count, settings.sparse_ratio)
            && last > settings.sparse_safe;
        if is_sparse && !settings.converts_sparse {
            let reason = "excessively sparse array";
            return Err(cannot_serialise(&Value::Table(table.clone()), reason));
        }
        Ok((!is_sparse).then_some(last))
    }
}
