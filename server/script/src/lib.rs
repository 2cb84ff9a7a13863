//! Lua scripts and functions as Redis runs them, without I/O.
//!
//! ```text
//! EVAL body ─ Script ─┐                              ┌─ redis.call ─▶ Host (runs the command) ─▶ RESP
//!                     ├─▶ Machine: Lua in a sandbox ─┤                                            │
//! FCALL name ─ Library┘         │                    └─ cjson, cmsgpack, bit, struct   Lua values ◀┘
//!                               └─▶ RESP reply
//! ```
//! A [`Machine`] runs one script at a time. Its global tables are read-only, so scripts cannot affect each other. Time,
//! randomness and commands come in through [`Host`] and the arguments of [`Machine::new`].

mod captures;
mod decimal;
mod flags;
mod host;
mod json_settings;
mod library;
mod lua;
mod machine;
mod module;
mod number;
mod pattern_cost;
mod reply;
mod script;
mod state;

pub use flags::ScriptFlags;
pub use host::{Host, LogLevel, Permission};
pub use library::{Function, Library, LibraryError};
pub use machine::{Ended, Inputs, Machine, STACK_BYTES};
pub use script::{Digest, Script, digest};
