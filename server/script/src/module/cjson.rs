//! `cjson`: JSON text and Lua values, as in lua-cjson 2.1.0.

mod configure;
mod decode;
mod encode;

use super::Module;
use crate::lua::Native;

pub(crate) const MODULE: Module = Module {
    functions: &[
        configure::FUNCTIONS,
        &[
            Native("encode", encode::encode),
            Native("decode", decode::decode),
        ],
    ],
    constants: &[
        ("null", None),
        ("_NAME", Some("cjson")),
        ("_VERSION", Some("2.1.0")),
    ],
};
