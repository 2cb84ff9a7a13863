//! The libraries that scripts can use in addition to Lua's standard library.

pub(crate) mod bit;
pub(crate) mod cjson;
pub(crate) mod cmsgpack;
pub(crate) mod structure;

use crate::arguments::{Arguments, Results, function};
use mlua::{Lua, Table};

/// A function of a library, with its name.
type Row = (&'static str, fn(&Arguments<'_>) -> Results);

/// Creates a table of functions.
fn table(lua: &Lua, rows: &'static [Row]) -> mlua::Result<Table> {
    let module = lua.create_table()?;
    for (name, body) in rows {
        module.raw_set(*name, function(lua, name, body)?)?;
    }
    Ok(module)
}
