//! Settings of `cjson`. Changes last until the script ends.

use crate::arguments::{Arguments, CallError, Results, function};
use mlua::{Lua, MultiValue, Table, Value};
use std::cell::Cell;
use std::ops::RangeInclusive;
use std::rc::Rc;

/// Upper bound of both depth settings, so that the stack cannot overflow.
pub(super) const DEPTH_MAX: i64 = 1000;

/// Handling of numbers that JSON cannot represent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InvalidNumbers {
    Refuse,
    Write,
    Null,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Settings {
    /// Whether excessively sparse arrays are encoded as objects instead of being rejected.
    pub(super) converts_sparse: bool,
    /// Ratio of highest index to elements above which an array is excessively sparse. 0 disables the check.
    pub(super) sparse_ratio: i64,
    /// Highest index up to which an array never counts as excessively sparse.
    pub(super) sparse_safe: i64,
    pub(super) encode_depth_max: i64,
    pub(super) decode_depth_max: i64,
    pub(super) encode_invalid: InvalidNumbers,
    pub(super) decodes_invalid: bool,
    /// Significant digits of numbers.
    pub(super) precision: i64,
    /// Value of `encode_keep_buffer`, which has no effect.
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

/// Stores an integer argument in a setting if it is given, and returns the setting.
fn integer(
    call: &Arguments<'_>,
    index: usize,
    setting: &mut i64,
    range: RangeInclusive<i64>,
) -> Result<Value, CallError> {
    if !call.value(index).is_nil() {
        let value = call.integer(index)?;
        if !range.contains(&value) {
            let (min, max) = range.into_inner();
            let reason = format!("expected integer between {min} and {max}");
            return Err(call.bad_argument(1, &reason));
        }
        *setting = value;
    }
    Ok(Value::Integer(*setting))
}

/// Like [`integer`], for a boolean or the words `on` and `off`.
fn switch(call: &Arguments<'_>, index: usize, setting: &mut bool) -> Result<Value, CallError> {
    match call.value(index) {
        Value::Nil => {}
        Value::Boolean(value) => *setting = *value,
        _ => {
            let word = call.string(index)?.to_string_lossy();
            *setting = match word.as_str() {
                "on" => true,
                "off" => false,
                _ => return Err(call.bad_argument(index, &format!("invalid option '{word}'"))),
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
        return call.returning("null");
    }
    let mut writes = settings.encode_invalid == InvalidNumbers::Write;
    let shown = switch(call, 1, &mut writes)?;
    settings.encode_invalid = if writes {
        InvalidNumbers::Write
    } else {
        InvalidNumbers::Refuse
    };
    call.returning(shown)
}

/// Creates a table of the functions that change `settings`.
pub(super) fn create(lua: &Lua, settings: &Rc<Cell<Settings>>) -> mlua::Result<Table> {
    type Change = fn(&Arguments<'_>, &mut Settings) -> Results;
    const MAX: i64 = i32::MAX as i64;
    let rows: [(&'static str, usize, Change); 7] = [
        ("encode_sparse_array", 3, |call, settings| {
            let converts = switch(call, 1, &mut settings.converts_sparse)?;
            let ratio = integer(call, 2, &mut settings.sparse_ratio, 0..=MAX)?;
            let safe = integer(call, 3, &mut settings.sparse_safe, 0..=MAX)?;
            Ok(MultiValue::from_vec(vec![converts, ratio, safe]))
        }),
        ("encode_max_depth", 1, |call, settings| {
            call.returning(integer(call, 1, &mut settings.encode_depth_max, 1..=MAX)?)
        }),
        ("decode_max_depth", 1, |call, settings| {
            call.returning(integer(call, 1, &mut settings.decode_depth_max, 1..=MAX)?)
        }),
        ("encode_number_precision", 1, |call, settings| {
            call.returning(integer(call, 1, &mut settings.precision, 1..=14)?)
        }),
        ("encode_keep_buffer", 1, |call, settings| {
            call.returning(switch(call, 1, &mut settings.keeps_buffer)?)
        }),
        ("encode_invalid_numbers", 1, invalid_numbers),
        ("decode_invalid_numbers", 1, |call, settings| {
            call.returning(switch(call, 1, &mut settings.decodes_invalid)?)
        }),
    ];
    let module = lua.create_table()?;
    for (name, count_max, change) in rows {
        let shared = Rc::clone(settings);
        let body = move |call: &Arguments<'_>| {
            if call.count() > count_max {
                return Err(call.bad_argument(count_max + 1, "found too many arguments"));
            }
            let mut settings = shared.get();
            let results = change(call, &mut settings)?;
            shared.set(settings);
            Ok(results)
        };
        module.raw_set(name, function(lua, name, body)?)?;
    }
    Ok(module)
}
