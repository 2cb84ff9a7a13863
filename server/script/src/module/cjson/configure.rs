//! The functions that change the settings of `cjson`.

use crate::json_settings::{InvalidNumbers, JsonSettings};
use crate::lua::{Call, Native, Result, Value};

const COUNT_MAX: i64 = i32::MAX as i64;

pub(super) const FUNCTIONS: &[Native] = &[
    Native("encode_sparse_array", |call| {
        change(call, 3, |settings| {
            switch(call, 1, &mut settings.converts_sparse)?;
            integer(call, 2, &mut settings.sparse_ratio, 0, COUNT_MAX)?;
            integer(call, 3, &mut settings.sparse_safe, 0, COUNT_MAX)
        })
    }),
    Native("encode_max_depth", |call| {
        change(call, 1, |settings| {
            integer(call, 1, &mut settings.encode_depth_max, 1, COUNT_MAX)
        })
    }),
    Native("decode_max_depth", |call| {
        change(call, 1, |settings| {
            integer(call, 1, &mut settings.decode_depth_max, 1, COUNT_MAX)
        })
    }),
    Native("encode_number_precision", |call| {
        change(call, 1, |settings| {
            integer(call, 1, &mut settings.precision, 1, 14)
        })
    }),
    Native("encode_keep_buffer", |call| {
        change(call, 1, |settings| {
            switch(call, 1, &mut settings.keeps_buffer)
        })
    }),
    Native("encode_invalid_numbers", |call| {
        change(call, 1, |settings| {
            invalid_numbers(call, &mut settings.encode_invalid)
        })
    }),
    Native("decode_invalid_numbers", |call| {
        change(call, 1, |settings| {
            switch(call, 1, &mut settings.decodes_invalid)
        })
    }),
    Native("decode_array_with_array_mt", |call| {
        change(call, 1, |settings| {
            switch(call, 1, &mut settings.marks_arrays)
        })
    }),
];

/// Keeps the changes of `edit` if it succeeds, and if there are at most `count_max` arguments.
fn change(call: &Call<'_>, count_max: usize, edit: impl Fn(&mut JsonSettings) -> Result) -> Result {
    if call.count() > count_max {
        return Err(call.bad_argument(count_max + 1, "found too many arguments"));
    }
    let mut settings = call.state().json.get();
    edit(&mut settings)?;
    call.state().json.set(settings);
    Ok(())
}

/// Stores an integer argument in a setting if it is given, and pushes the setting.
fn integer(call: &Call<'_>, index: usize, setting: &mut i64, min: i64, max: i64) -> Result {
    *setting = call.integer_or(index, *setting)?;
    if !(min..=max).contains(setting) {
        let reason = format!("expected integer between {min} and {max}");
        return Err(call.bad_argument(1, &reason));
    }
    call.push(*setting as f64)
}

/// Like [`integer`], for a boolean or the words `on` and `off`.
fn switch(call: &Call<'_>, index: usize, setting: &mut bool) -> Result {
    *setting = match call.argument(index) {
        Value::Nil => *setting,
        Value::Boolean(value) => value,
        _ => match call.string(index)? {
            b"on" => true,
            b"off" => false,
            word => {
                let word = String::from_utf8_lossy(word);
                return Err(call.bad_argument(index, &format!("invalid option '{word}'")));
            }
        },
    };
    call.push(*setting)
}

fn invalid_numbers(call: &Call<'_>, setting: &mut InvalidNumbers) -> Result {
    if let (Value::String(b"null"), _) | (Value::Nil, InvalidNumbers::Null) =
        (call.argument(1), *setting)
    {
        *setting = InvalidNumbers::Null;
        return call.push("null");
    }
    let mut writes = *setting == InvalidNumbers::Write;
    switch(call, 1, &mut writes)?;
    *setting = if writes {
        InvalidNumbers::Write
    } else {
        InvalidNumbers::Refuse
    };
    Ok(())
}
