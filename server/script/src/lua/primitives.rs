//! C functions with which `sandbox.lua` guards Lua's own library, without changing its errors.
//!
//! - `protected` maps each read-only view to its table. `next`, `pairs` and `rawget` look through these views.
//! - `guarded(original, check, harmless)` returns a function that runs `check`, and then a C function without upvalues.
//!   The check is skipped for at most `harmless` arguments, if the first has no metatable and so is no view.
//!
//! Unlike a `Native`, they run as Lua code does: under the memory limit, and any call may raise an error. So their
//! frames hold nothing to drop. Each needs fewer than `LUA_MINSTACK` slots.

use mlua_sys as ffi;
use std::ffi::c_int;

/// Number of arguments that a check gets, before the count of all arguments.
const CHECKED_ARGUMENTS: c_int = 4;

/// Sets the globals.
///
/// # Safety
/// The stack must be empty, the globals must have no metatable, and the allocator must refuse nothing.
pub(super) unsafe fn install(thread: *mut ffi::lua_State) {
    // SAFETY: see above. Each closure gets the upvalue that it expects.
    unsafe {
        ffi::lua_newtable(thread);
        ffi::lua_pushvalue(thread, 1);
        ffi::lua_pushcclosure(thread, rawget, 1);
        ffi::lua_setglobal(thread, c"rawget".as_ptr());
        ffi::lua_pushvalue(thread, 1);
        ffi::lua_pushcclosure(thread, next, 1);
        ffi::lua_pushvalue(thread, 2);
        ffi::lua_getfield_(thread, ffi::LUA_GLOBALSINDEX, c"next".as_ptr());
        ffi::lua_pushcclosure(thread, pairs, 2);
        ffi::lua_setglobal(thread, c"pairs".as_ptr());
        ffi::lua_setglobal(thread, c"next".as_ptr());
        ffi::lua_setglobal(thread, c"protected".as_ptr());
        ffi::lua_pushcfunction(thread, guarded);
        ffi::lua_setglobal(thread, c"guarded".as_ptr());
    }
}

/// Leaves two arguments. The first must be a table, and a view is replaced by the table behind it.
///
/// # Safety
/// The upvalue of the running closure must be `protected`.
#[inline]
unsafe fn look_through(thread: *mut ffi::lua_State) {
    // SAFETY: see above.
    unsafe {
        ffi::luaL_checktype(thread, 1, ffi::LUA_TTABLE);
        ffi::lua_settop(thread, 2);
        if ffi::lua_getmetatable(thread, 1) != 0 {
            ffi::lua_pushvalue(thread, 1);
            ffi::lua_rawget_(thread, ffi::lua_upvalueindex(1));
            if ffi::lua_type(thread, -1) == ffi::LUA_TTABLE {
                ffi::lua_replace(thread, 1);
            }
            ffi::lua_settop(thread, 2);
        }
    }
}

unsafe extern "C-unwind" fn rawget(thread: *mut ffi::lua_State) -> c_int {
    // SAFETY: the stack holds a table and a key after `look_through`.
    unsafe {
        ffi::luaL_checktype(thread, 1, ffi::LUA_TTABLE);
        ffi::luaL_checkany(thread, 2);
        look_through(thread);
        ffi::lua_rawget_(thread, 1);
    }
    1
}

unsafe extern "C-unwind" fn next(thread: *mut ffi::lua_State) -> c_int {
    // SAFETY: the stack holds a table and a key after `look_through`.
    unsafe {
        look_through(thread);
        if ffi::lua_next(thread, 1) != 0 {
            return 2;
        }
        ffi::lua_pushnil(thread);
    }
    1
}

unsafe extern "C-unwind" fn pairs(thread: *mut ffi::lua_State) -> c_int {
    // SAFETY: the upvalues are our `next` and Lua's own, which is faster.
    unsafe {
        ffi::luaL_checktype(thread, 1, ffi::LUA_TTABLE);
        let may_be_view = ffi::lua_getmetatable(thread, 1) != 0;
        let upvalue = if may_be_view { 1 } else { 2 };
        ffi::lua_pushvalue(thread, ffi::lua_upvalueindex(upvalue));
        ffi::lua_pushvalue(thread, 1);
        ffi::lua_pushnil(thread);
    }
    3
}

unsafe extern "C-unwind" fn guarded(thread: *mut ffi::lua_State) -> c_int {
    // SAFETY: the three arguments become the upvalues.
    unsafe {
        ffi::lua_settop(thread, 3);
        ffi::lua_pushcclosure(thread, check_and_run, 3);
    }
    1
}

/// The original runs in this frame, so its errors name the script's line, and the function as the script has called it.
unsafe extern "C-unwind" fn check_and_run(thread: *mut ffi::lua_State) -> c_int {
    // SAFETY: the original finds only its arguments, and its free slots.
    unsafe {
        let count = ffi::lua_gettop(thread);
        let harmless = ffi::lua_tonumber(thread, ffi::lua_upvalueindex(3)) as c_int;
        if count == 0 || count > harmless || ffi::lua_getmetatable(thread, 1) != 0 {
            ffi::lua_settop(thread, count);
            check(thread, count);
        }
        match ffi::lua_tocfunction(thread, ffi::lua_upvalueindex(1)) {
            Some(original) => original(thread),
            None => 0,
        }
    }
}

/// If the check returns a value, its two results replace all arguments but the first.
///
/// # Safety
/// A guarded function must be running, with only its `count` arguments on the stack.
unsafe fn check(thread: *mut ffi::lua_State, count: c_int) {
    // SAFETY: only existing arguments are copied.
    unsafe {
        ffi::lua_pushvalue(thread, ffi::lua_upvalueindex(2));
        for index in 1..=count.min(CHECKED_ARGUMENTS) {
            ffi::lua_pushvalue(thread, index);
        }
        ffi::lua_settop(thread, count + 1 + CHECKED_ARGUMENTS);
        ffi::lua_pushnumber(thread, count.into());
        ffi::lua_call(thread, CHECKED_ARGUMENTS + 1, 2);
        if count == 0 || ffi::lua_type(thread, -2) == ffi::LUA_TNIL {
            ffi::lua_settop(thread, count);
        } else {
            ffi::lua_insert(thread, 2);
            ffi::lua_insert(thread, 2);
            ffi::lua_settop(thread, 3);
            ffi::luaL_checkstack(thread, ffi::LUA_MINSTACK, c"no room".as_ptr());
        }
    }
}
