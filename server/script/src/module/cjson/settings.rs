//! Settings of `cjson`. Changes last until the script ends.

use crate::arguments::{Arguments, Refusal, Results, function};
use mlua::{IntoLua, Lua, MultiValue, Table, Value};
use std::cell::Cell;
use std::rc::Rc;

/// Deepest nesting whatever a script sets: the stack of a thread holds no more.
pub(super) const DEPTH_MAX: i64 = 1000;

/// Handling of numbers that JSON cannot represent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InvalidNumbers {
    Refuse,
    Write,
    Null,
}

/// The settings.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Settings {
    /// Whether very sparse arrays become objects; else they are refused.
    pub(super) converts_sparse: bool,
    /// How many times more places than elements make an array very sparse; 0: none is.
    pub(super) sparse_ratio: i64,
    /// Places up to which an array is never very sparse.
    pub(super) sparse_safe: i64,
    pub(super) encode_depth_max: i64,
    pub(super) decode_depth_max: i64,
    pub(super) encode_invalid: InvalidNumbers,
    pub(super) decodes_invalid: bool,
    /// Significant digits of numbers.
    pub(super) precision: i64,
    /// Whether memory is kept for the next text. It always is.
    keeps_buffer: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            converts_sparse: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth_max: 1000,
            decode_depth_max: 1000,
            encode_invalid: InvalidNumbers::Refuse,
            decodes_invalid: true,
            precision: 14,
            keeps_buffer: true,
        }
    }
}

/// Reads an argument into a setting, if there is one, and returns the setting.
fn integer(
    call: &Arguments<'_>,
    index: usize,
    setting: &mut i64,
    (least, most): (i64, i64),
) -> Result<Value, Refusal> {
    if !call.value(index).is_nil() {
        let value = call.integer(index)?;
        if !(least..=most).contains(&value) {
            let reason = format!("expected integer between {least} and {most}");
            return Err(call.refuse(1, &reason));
        }
        *setting = value;
    }
    Ok(Value::Integer(*setting))
}

/// The same for a truth value, or the words `on` and `off`.
fn switch(call: &Arguments<'_>, index: usize, setting: &mut bool) -> Result<Value, Refusal> {
    match call.value(index) {
        Value::Nil => {}
        Value::Boolean(value) => *setting = *value,
        _ => {
            let word = call.string(index)?.to_string_lossy();
            *setting = match word.as_str() {
                "on" => true,
                "off" => false,
                _ => return Err(call.refuse(index, &format!("invalid option '{word}'"))),
            };
        }
    }
    Ok(Value::Boolean(*setting))
}

fn invalid_numbers(call: &Arguments<'_>, settings: &mut Settings) -> Results {
    let is_null = matches!(call.value(1), Value::String(word) if *word == "null");
    if is_null {
        settings.encode_invalid = InvalidNumbers::Null;
    }
    if is_null || call.value(1).is_nil() && settings.encode_invalid == InvalidNumbers::Null {
        return call.give("null");
    }
    let mut writes = settings.encode_invalid == InvalidNumbers::Write;
    let shown = switch(call, 1, &mut writes)?;
    settings.encode_invalid = if writes {
        InvalidNumbers::Write
    } else {
        InvalidNumbers::Refuse
    };
    call.give(shown)
}

/// Makes a table of the functions that change `settings`.
pub(super) fn create(lua: &Lua, settings: &Rc<Cell<Settings>>) -> mlua::Result<Table> {
    type Change = fn(&Arguments<'_>, &mut Settings) -> Results;
    const MOST: i64 = i32::MAX as i64;
    let rows: [(&'static str, usize, Change); 7] = [
        ("encode_sparse_array", 3, |call, settings| {
            let converts = switch(call, 1, &mut settings.converts_sparse)?;
            let ratio = integer(call, 2, &mut settings.sparse_ratio, (0, MOST))?;
            let safe = integer(call, 3, &mut settings.sparse_safe, (0, MOST))?;
            Ok(MultiValue::from_vec(vec![converts, ratio, safe]))
        }),
        ("encode_max_depth", 1, |call, settings| {
            call.give(integer(call, 1, &mut settings.encode_depth_max, (1, MOST))?)
        }),
        ("decode_max_depth", 1, |call, settings| {
            call.give(integer(call, 1, &mut settings.decode_depth_max, (1, MOST))?)
        }),
        ("encode_number_precision", 1, |call, settings| {
            call.give(integer(call, 1, &mut settings.precision, (1, 14))?)
        }),
        ("encode_keep_buffer", 1, |call, settings| {
            call.give(switch(call, 1, &mut settings.keeps_buffer)?)
        }),
        ("encode_invalid_numbers", 1, invalid_numbers),
        ("decode_invalid_numbers", 1, |call, settings| {
            call.give(switch(call, 1, &mut settings.decodes_invalid)?)
        }),
    ];
    let module = lua.create_table()?;
    for (name, count_max, change) in rows {
        let shared = Rc::clone(settings);
        let body = move |call: &Arguments<'_>| {
            if call.count() > count_max {
                return Err(call.refuse(count_max + 1, "found too many arguments"));
            }
            let mut settings = shared.get();
            let results = change(call, &mut settings)?;
            shared.set(settings);
            Ok(results)
        };
        module.raw_set(name, function(lua, name, body)?.into_lua(lua)?)?;
    }
    Ok(module)
}
