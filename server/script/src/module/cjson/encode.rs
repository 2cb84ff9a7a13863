//! Encodes Lua values as JSON.

use crate::json_settings::{DEPTH_MAX, InvalidNumbers, JsonSettings};
use crate::lua::{Call, Error, Result, Table, Value, check_size};
use crate::number::write_general;

/// Longest chain of `__index` tables that is followed, as in Lua.
const INHERITANCE_MAX: u32 = 100;

/// `encode(value)`
pub(super) fn encode(call: &Call<'_>) -> Result {
    if call.count() != 1 {
        return Err(call.bad_argument(1, "expected 1 argument"));
    }
    let mut encoder = Encoder {
        call,
        settings: call.state().json.get(),
        out: Vec::new(),
        bytes_max: call.bytes_left(),
    };
    encoder.value(call.argument(1), 0)?;
    call.push(&encoder.out[..])
}

struct Encoder<'c> {
    call: &'c Call<'c>,
    settings: JsonSettings,
    out: Vec<u8>,
    bytes_max: usize,
}

fn cannot_serialise(value: Value<'_>, reason: &str) -> Error {
    let name = value.type_name();
    Error::new(format!("Cannot serialise {name}: {reason}"))
}

/// Whether a metatable has the field that marks an array, or inherits it.
fn marks_array(meta: Table<'_>, depth: u32) -> Result<bool> {
    let inherits = |outer: Table<'_>| {
        outer.get("__index", |parent| match parent {
            Value::Table(parent) if depth < INHERITANCE_MAX => marks_array(parent, depth + 1),
            _ => Ok(false),
        })
    };
    meta.get("__is_cjson_array", |mark| match mark {
        Value::Nil => Ok(meta.metatable(inherits)? == Some(true)),
        Value::Boolean(is_set) => Ok(is_set),
        _ => Ok(true),
    })
}

impl Encoder<'_> {
    fn value(&mut self, value: Value<'_>, depth: i64) -> Result {
        match value {
            Value::String(text) => self.string(text)?,
            Value::Number(number) => self.number(number)?,
            Value::Boolean(true) => self.out.extend(b"true"),
            Value::Boolean(false) => self.out.extend(b"false"),
            Value::Nil | Value::Null => self.out.extend(b"null"),
            Value::Table(table) => self.table(table, depth + 1)?,
            other => return Err(cannot_serialise(other, "type not supported")),
        }
        check_size(self.out.len(), self.bytes_max)
    }

    fn string(&mut self, text: &[u8]) -> Result {
        self.call.check_running_for(text)?;
        self.out.push(b'"');
        for byte in text {
            check_size(self.out.len(), self.bytes_max)?;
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

    fn number(&mut self, number: f64) -> Result {
        if !number.is_finite() {
            match self.settings.encode_invalid {
                InvalidNumbers::Refuse => {
                    return Err(cannot_serialise(
                        Value::Number(number),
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
        write_general(number, self.settings.precision as u32, &mut self.out);
        Ok(())
    }

    fn table(&mut self, table: Table<'_>, depth: i64) -> Result {
        self.call.check_running()?;
        if depth > self.settings.encode_depth_max.min(DEPTH_MAX) {
            return Err(Error::new(format!(
                "Cannot serialise, excessive nesting ({depth})"
            )));
        }
        if let Some(length) = self.array_length(table)? {
            self.out.push(b'[');
            for index in 1..=length {
                if index > 1 {
                    self.out.push(b',');
                }
                table.get(index as f64, |value| self.value(value, depth))?;
            }
            self.out.push(b']');
        } else {
            self.out.push(b'{');
            let mut is_first = true;
            table.each(|key, value| {
                if !std::mem::take(&mut is_first) {
                    self.out.push(b',');
                }
                self.key(key)?;
                self.value(value, depth)
            })?;
            self.out.push(b'}');
        }
        Ok(())
    }

    fn key(&mut self, key: Value<'_>) -> Result {
        match key {
            Value::String(text) => self.string(text)?,
            Value::Number(_) => {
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
    fn array_length(&self, table: Table<'_>) -> Result<Option<i64>> {
        if table.metatable(|meta| marks_array(meta, 0))? == Some(true) {
            return Ok(Some(table.len() as i64));
        }
        let (count, Some(last @ 1..)) = table.survey()? else {
            return Ok(None);
        };
        let settings = &self.settings;
        let is_sparse = settings.sparse_ratio > 0
            && last > i64::saturating_mul(count, settings.sparse_ratio)
            && last > settings.sparse_safe;
        if is_sparse && !settings.converts_sparse {
            let reason = "excessively sparse array";
            return Err(cannot_serialise(Value::Table(table), reason));
        }
        Ok((!is_sparse).then_some(last))
    }
}
