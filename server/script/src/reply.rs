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

use crate::lua::{Error, Result, Stack, Table, Value, check_size};
use crate::number::truncate;
use tandem_proto::{Protocol, Reply};

/// Deepest nesting of tables that is returned.
const DEPTH_MAX: usize = 100;
/// Most values beyond that depth, each of which becomes an error.
const TOO_DEEP_MAX: usize = 10_000;
/// Number of tables between two checks whether the script must stop.
const CHECK_TABLES: usize = 64;
/// Fields that make a table something other than an array, in the order of their precedence.
pub(crate) const FIELDS: [&str; 7] = [
    "err",
    "ok",
    "double",
    "big_number",
    "verbatim_string",
    "map",
    "set",
];

/// Pushes the Lua form of the reply at the start of `encoded`, and removes it from there.
pub(crate) fn push(stack: &Stack<'_>, encoded: &mut &[u8], protocol: Protocol) -> Result {
    let invalid = || Error::new("invalid reply");
    let end = encoded.iter().position(|byte| *byte == b'\r');
    let line = end.and_then(|end| encoded.split_off(..end + 2));
    let Some([kind, line @ .., _, _]) = line else {
        return Err(invalid());
    };
    let count = || {
        let digits = line.iter().map(|digit| digit.wrapping_sub(b'0'));
        digits.fold(0usize, |sum, digit| {
            sum.wrapping_mul(10).wrapping_add(digit.into())
        })
    };
    let number = || {
        let text = std::str::from_utf8(line).ok();
        text.and_then(|text| text.parse::<f64>().ok())
            .ok_or_else(invalid)
    };
    let mut content = || {
        let text = encoded.split_off(..count());
        encoded.split_off(..2).and(text).ok_or_else(invalid)
    };
    match (kind, line) {
        (b'$' | b'*', b"-1") | (b'_', _) if protocol == Protocol::Resp2 => stack.push(false),
        (b'$' | b'*', b"-1") | (b'_', _) => stack.push(Value::Nil),
        (b'$', _) => stack.push(content()?),
        (b':', [b'0'..=b'9', ..]) => stack.push(count() as f64),
        (b':', _) => stack.push(number()?),
        (b'#', _) => stack.push(line == b"t"),
        (b'+', _) => push_field(stack, "ok", || stack.push(line)),
        (b'-', _) => push_field(stack, "err", || stack.push(line)),
        (b'(', _) => push_field(stack, "big_number", || stack.push(line)),
        (b',', _) => push_field(stack, "double", || stack.push(number()?)),
        (b'=', _) => {
            let (format, text) = content()?.split_at_checked(4).ok_or_else(invalid)?;
            push_field(stack, "verbatim_string", || {
                stack.push_table(0, 2, |table| {
                    table.set("string", text)?;
                    table.set("format", &format[..3])
                })
            })
        }
        (b'*' | b'>', _) => stack.push_table(count(), 0, |table| {
            (0..count()).try_for_each(|_| table.append(|| push(stack, encoded, protocol)))
        }),
        (b'%' | b'~', _) => {
            let is_map = *kind == b'%';
            let mut push_pair = || {
                push(stack, encoded, protocol)?;
                if is_map {
                    push(stack, encoded, protocol)
                } else {
                    stack.push(true)
                }
            };
            push_field(stack, if is_map { "map" } else { "set" }, || {
                stack.push_table(0, count(), |table| {
                    (0..count()).try_for_each(|_| table.insert(&mut push_pair))
                })
            })
        }
        _ => Err(invalid()),
    }
}

/// Pushes a table with one field.
fn push_field(stack: &Stack<'_>, name: &str, push_value: impl FnOnce() -> Result) -> Result {
    stack.push_table(0, 1, |table| {
        table.insert(|| stack.push(name).and_then(|()| push_value()))
    })
}

/// Writes the result of a script, in about as many bytes as the interpreter may use. Fails as soon as the script must
/// stop.
pub(crate) fn write_result(stack: &Stack<'_>, value: Value<'_>, reply: &mut Reply<'_>) -> Result {
    let mut output = Output {
        stack,
        end: reply
            .written()
            .len()
            .saturating_add(stack.state().bytes_max),
        reply,
        tables: 0,
        too_deep: 0,
    };
    let written = output.value(value, 0);
    // The client is disconnected because of its output limit, as after any other command.
    if reply.is_cut() { Ok(()) } else { written }
}

struct Output<'o, 'r> {
    stack: &'o Stack<'o>,
    reply: &'o mut Reply<'r>,
    /// Length that the output buffer may reach.
    end: usize,
    /// Number of tables so far.
    tables: usize,
    /// Number of values so far that were nested too deeply.
    too_deep: usize,
}

impl Output<'_, '_> {
    fn value(&mut self, value: Value<'_>, depth: usize) -> Result {
        let reply = &mut *self.reply;
        check_size(
            reply.written().len(),
            if reply.is_cut() { 0 } else { self.end },
        )?;
        if depth > DEPTH_MAX {
            // A table that contains itself twice has 2^100 elements above the deepest level.
            self.too_deep += 1;
            reply.error("ERR reached lua stack limit");
            return check_size(self.too_deep, TOO_DEEP_MAX);
        }
        match value {
            Value::String(text) => reply.bulk(text),
            Value::Number(number) => reply.integer(truncate(number)),
            Value::Boolean(value) if self.stack.state().protocol.get() == Protocol::Resp3 => {
                reply.boolean(value);
            }
            Value::Boolean(true) => reply.integer(1),
            Value::Table(table) => self.table(table, depth + 1)?,
            _ => reply.null(),
        }
        Ok(())
    }

    fn table(&mut self, table: Table<'_>, depth: usize) -> Result {
        self.tables += 1;
        if self.tables.is_multiple_of(CHECK_TABLES) {
            self.stack.check_running()?;
        }
        for name in FIELDS {
            if table.get(name, |value| self.field(name, value, depth))? {
                return Ok(());
            }
        }
        self.array(table, depth)
    }

    /// Writes the reply that one of the [`FIELDS`] stands for. Returns false if the value has another type.
    fn field(&mut self, name: &str, value: Value<'_>, depth: usize) -> Result<bool> {
        let text = String::from_utf8_lossy;
        match (value, name) {
            (Value::String(message), "err") => self
                .reply
                .error(text(message).trim_end_matches(['\r', '\n'])),
            (Value::String(status), "ok") => self.reply.simple(&text(status)),
            (Value::Number(number), "double") => self.reply.double(number),
            (Value::String(digits), "big_number") => {
                self.reply
                    .big_number(&text(digits).replace(['\r', '\n'], " "));
            }
            (Value::Table(verbatim), "verbatim_string") => {
                return verbatim.get("format", |format| {
                    verbatim.get("string", |text| Ok(self.verbatim(format, text)))
                });
            }
            (Value::Table(map), "map") => {
                self.reply.map(map.survey()?.0 as usize);
                map.each(|key, value| {
                    self.value(key, depth)?;
                    self.value(value, depth)
                })?;
            }
            (Value::Table(set), "set") => {
                self.reply.set(set.survey()?.0 as usize);
                set.each(|member, _| self.value(member, depth))?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn verbatim(&mut self, format: Value<'_>, text: Value<'_>) -> bool {
        let (Value::String(format), Value::String(text)) = (format, text) else {
            return false;
        };
        let mut name = *b"txt";
        name.iter_mut()
            .zip(format)
            .for_each(|(to, from)| *to = *from);
        self.reply.verbatim(name, text);
        true
    }

    /// Writes the elements before the first nil. If there is such a gap, the header is rewritten with the lower count.
    fn array(&mut self, table: Table<'_>, depth: usize) -> Result {
        let start = self.reply.written().len();
        let length = table.len();
        self.reply.array(length);
        let first = self.reply.written().len();
        for index in 1..=length {
            let is_gap = table.get(index as f64, |element| {
                if element.is_nil() && !self.reply.is_cut() {
                    return Ok(true);
                }
                self.value(element, depth).map(|()| false)
            })?;
            if is_gap {
                let written = self.reply.written()[first..].to_vec();
                self.reply.rewind(start);
                self.reply.array(index - 1);
                self.reply.raw(&written);
                break;
            }
        }
        Ok(())
    }
}
