//! The libraries that scripts can use in addition to Lua's standard library.

pub(crate) mod bit;
pub(crate) mod cjson;
pub(crate) mod cmsgpack;
pub(crate) mod structure;

use crate::lua::{Contents, Native, NewTable, Result, Value};

/// A table of functions and constants.
#[derive(Clone, Copy)]
pub(crate) struct Module {
    pub(crate) functions: &'static [&'static [Native]],
    pub(crate) constants: &'static [(&'static str, Option<&'static str>)],
}

/// A constant without a text is `cjson.null`.
impl Contents for Module {
    fn fill(self, table: &mut NewTable<'_>) -> Result {
        for function in self.functions.iter().copied().flatten() {
            table.set(function.0, function)?;
        }
        for (name, text) in self.constants {
            let value = text.map_or(Value::Null, |text| Value::String(text.as_bytes()));
            table.set(*name, value)?;
        }
        Ok(())
    }
}
