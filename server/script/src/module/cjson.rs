//! `cjson`: JSON text and Lua values, as in lua-cjson 2.1.0.

mod decode;
mod encode;
mod settings;

pub(crate) use settings::Settings;

use crate::arguments::function;
use mlua::{LightUserData, Lua, Table};
use std::cell::Cell;
use std::rc::Rc;

/// Creates the library. Its functions read and change `settings`.
pub(crate) fn create(lua: &Lua, settings: &Rc<Cell<Settings>>) -> mlua::Result<Table> {
    let module = settings::create(lua, settings)?;
    let read = Rc::clone(settings);
    let encode = function(lua, "encode", move |call| encode::encode(call, read.get()))?;
    module.raw_set("encode", encode)?;
    let read = Rc::clone(settings);
    let decode = function(lua, "decode", move |call| decode::decode(call, read.get()))?;
    module.raw_set("decode", decode)?;
    module.raw_set("null", LightUserData(std::ptr::null_mut()))?;
    module.raw_set("_NAME", "cjson")?;
    module.raw_set("_VERSION", "2.1.0")?;
    Ok(module)
}
