//! The libraries that scripts can use in addition to Lua's standard library.

pub(crate) mod bit;
pub(crate) mod cjson;
pub(crate) mod cmsgpack;
pub(crate) mod structure;

use crate::lua::{Native, Push, Result, Stack, Value};

/// A table of functions and constants.
#[derive(Clone, Copy)]
pub(crate) struct Module {
    pub(crate) functions: &'static [&'static [Native]],
    pub(crate) constants: &'static [(&'static str, Option<&'static str>)],
}

/// A constant without a text is `cjson.null`.
impl Push for Module {
    fn push_onto(self, stack: &Stack<'_>) -> Result {
        stack.push_table(0, 0, |table| {
            for function in self.functions.iter().copied().flatten() {
                table.set(function.0, function)?;
            }
            self.constants.iter().try_for_each(|(name, text)| {
                table.set(
                    *name,
                    text.map_or(Value::Null, |text| Value::String(text.as_bytes())),
                )
            })
        })
    }
}
