//! The memory limit of an interpreter.
//!
//! Lua's allocator enforces it for Lua values. Copies outside Lua are checked against it here, because a few values
//! can refer to each other, or to one long string, any number of times.

use mlua::Lua;
use std::cell::Cell;

/// Stack size that a thread needs to run scripts. Lua allows 200 nested calls from C, a level of `string.gsub`
/// takes about 10 KiB, and the innermost one may match a long pattern or decode nested JSON.
pub const STACK_BYTES: usize = 16 << 20;

/// Lua's own message for a failed allocation.
pub(crate) const EXHAUSTED: &str = "not enough memory";

/// Messages that `lua_resume` creates outside a protected call, where a failed allocation would end the process.
/// Strings that exist already are not allocated again.
const UNPROTECTED_MESSAGES: [&str; 3] = [
    "C stack overflow",
    "error in error handling",
    "cannot resume non-suspended coroutine",
];

struct Limit {
    bytes_max: usize,
    /// Bytes of the arguments that were copied for the next command.
    argument_bytes: Cell<usize>,
}

/// Limits the memory of an interpreter.
pub(crate) fn limit(lua: &Lua, bytes_max: usize) -> mlua::Result<()> {
    lua.set_named_registry_value("messages", UNPROTECTED_MESSAGES)?;
    lua.set_app_data(Limit {
        bytes_max,
        argument_bytes: Cell::new(0),
    });
    lua.set_memory_limit(bytes_max).map(drop)
}

/// Returns the number of bytes that Lua values leave below the limit.
pub(crate) fn bytes_left(lua: &Lua) -> usize {
    let bytes_max = lua.app_data_ref::<Limit>().map_or(0, |one| one.bytes_max);
    bytes_max.saturating_sub(lua.used_memory())
}

/// Fails if a copy of this size exceeds `bytes_max`.
pub(crate) fn check(bytes: usize, bytes_max: usize) -> mlua::Result<()> {
    if bytes > bytes_max {
        return Err(mlua::Error::MemoryError(EXHAUSTED.to_owned()));
    }
    Ok(())
}

/// Counts an argument of the next command. Returns whether it may be copied.
pub(crate) fn admit_argument(lua: &Lua, bytes: usize) -> bool {
    lua.app_data_ref::<Limit>().is_some_and(|limit| {
        limit.argument_bytes.update(|before| before + bytes);
        limit.argument_bytes.get() <= limit.bytes_max
    })
}

/// Resets the count of [`admit_argument`].
pub(crate) fn forget_arguments(lua: &Lua) {
    if let Some(limit) = lua.app_data_ref::<Limit>() {
        limit.argument_bytes.set(0);
    }
}
