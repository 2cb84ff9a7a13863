//! Compiles and calls Lua code.

use super::error::{Error, Result};
use super::stack::{Push, Stack};
use super::value::{Table, Value};
use mlua_sys as ffi;
use std::ffi::{CStr, c_int, c_void};

/// First byte of a compiled chunk.
const BINARY_MARK: u8 = 0x1B;
/// Most stack frames that are searched for a caller.
const LEVELS_MAX: c_int = 20;

/// The first result of a function, or its error.
pub(crate) type Outcome<'s> = std::result::Result<Value<'s>, Value<'s>>;

/// A value that is safe from the collector until [`Stack::release`], or the end of its interpreter. In another
/// interpreter it stands for an arbitrary value, so unsafe code assumes nothing about its type.
pub(crate) struct Kept(c_int);

// SAFETY: it fills the one slot that it claims.
unsafe impl Push for &Kept {
    fn push_onto(self, stack: &Stack<'_>) -> Result {
        // SAFETY: the slot is claimed.
        unsafe { ffi::lua_rawgeti_(stack.claim_slot()?, ffi::LUA_REGISTRYINDEX, self.0) };
        Ok(())
    }
}

impl Stack<'_> {
    pub(crate) fn keep(&self, value: impl Push) -> Result<Kept> {
        self.scope(|| {
            self.push(value)?;
            // SAFETY: `luaL_ref` pops the value, and needs only the spare slot.
            Ok(Kept(unsafe {
                ffi::luaL_ref(self.thread, ffi::LUA_REGISTRYINDEX)
            }))
        })
    }

    #[expect(clippy::needless_pass_by_value, reason = "the number is used again")]
    pub(crate) fn release(&self, kept: Kept) {
        // SAFETY: `luaL_unref` needs only the spare slot.
        unsafe { ffi::luaL_unref(self.thread, ffi::LUA_REGISTRYINDEX, kept.0) };
    }

    /// Makes a table the environment of all code that is compiled from now on.
    pub(crate) fn set_globals(&self, globals: Table<'_>) -> Result {
        self.scope(|| {
            self.push(Value::Table(globals))?;
            // SAFETY: a table is on top.
            unsafe { ffi::lua_replace(self.thread, ffi::LUA_GLOBALSINDEX) };
            Ok(())
        })
    }

    /// Compiles source code into a function. Bytecode is refused, because it can escape the sandbox.
    pub(crate) fn compile(&self, source: &[u8], name: &CStr) -> Result<Kept> {
        if source.first() == Some(&BINARY_MARK) {
            return Err(Error::new("attempt to load a binary chunk (mode is 't')"));
        }
        self.scope(|| {
            // SAFETY: this is not bytecode.
            unsafe { self.load(source, name) }?;
            // SAFETY: the function stays on top.
            self.keep(unsafe { self.value(self.top.get()) })
        })
    }

    /// Returns the binary form of a Lua function, and nothing for any other value.
    pub(crate) fn dump(&self, function: &Kept) -> Result<Vec<u8>> {
        self.scope(|| {
            self.push(function)?;
            let mut compiled = Vec::<u8>::new();
            // SAFETY: Lua checks the value on top, and `append` takes a `Vec<u8>`.
            unsafe { ffi::lua_dump_(self.thread, append, (&raw mut compiled).cast()) };
            Ok(compiled)
        })
    }

    /// Keeps a table under a name, for `NewTable::set_metatable`.
    pub(crate) fn name_metatable(&self, name: &CStr, table: Table<'_>) -> Result {
        self.scope(|| {
            self.push(Value::Table(table))?;
            // SAFETY: the registry has no metatable, and is never traversed.
            unsafe { ffi::lua_setfield(self.thread, ffi::LUA_REGISTRYINDEX, name.as_ptr()) };
            Ok(())
        })
    }

    /// Pushes the function of a chunk.
    ///
    /// # Safety
    /// Bytecode must be valid, because Lua checks it only in part.
    unsafe fn load(&self, code: &[u8], name: &CStr) -> Result {
        let start = code.as_ptr().cast();
        // SAFETY: Lua catches its own errors, and pushes the function or a message.
        let status = unsafe {
            let thread = self.claim_slot()?;
            let load = || ffi::luaL_loadbuffer(thread, start, code.len(), name.as_ptr());
            self.heap.with_limit(load)
        };
        if status == 0 {
            return Ok(());
        }
        // SAFETY: the message is copied at once.
        let message = unsafe { self.value(self.top.get()) }.as_string();
        let message = String::from_utf8_lossy(message.unwrap_or_default());
        Err(Error::new(message))
    }

    /// Calls a function, and leaves its outcome on top.
    ///
    /// # Safety
    /// The function can change any table, and runs natives in frames of their own. So no table may be in a traversal,
    /// and no native may be able to reach this `Stack`. The outcome must not be used after it is popped.
    pub(super) unsafe fn call(
        &self,
        handler: Option<&Kept>,
        function: &Kept,
        push_arguments: impl FnOnce(&Stack<'_>) -> Result,
    ) -> Result<Outcome<'_>> {
        let handler = match handler {
            Some(handler) => self.push(handler).map(|()| self.top.get())?,
            None => 0,
        };
        self.push(function)?;
        let index = self.top.get();
        push_arguments(self)?;
        let count = self.top.get() - index;
        // SAFETY: Lua catches all errors. It replaces the function and the arguments, which are not lent.
        let status = unsafe {
            let call = || ffi::lua_pcall(self.thread, count, 1, handler);
            self.heap.with_limit(call)
        };
        self.top.set(index);
        // SAFETY: the slot exists, and the caller keeps it.
        let value = unsafe { self.value(index) };
        Ok(if status == 0 { Ok(value) } else { Err(value) })
    }

    /// Returns the chunk name and the line of the innermost Lua code outside the chunk `skipped`.
    pub(crate) fn caller(&self, skipped: &CStr) -> Option<(Vec<u8>, c_int)> {
        // SAFETY: zero is valid for all fields. `lua_getinfo` sets both strings, which live as long as the frame.
        unsafe {
            let mut frame: ffi::lua_Debug = std::mem::zeroed();
            for level in 1..LEVELS_MAX {
                if ffi::lua_getstack(self.thread, level, &raw mut frame) == 0 {
                    break;
                }
                ffi::lua_getinfo(self.thread, c"Sl".as_ptr(), &raw mut frame);
                let (kind, source) = (CStr::from_ptr(frame.what), CStr::from_ptr(frame.source));
                if kind != c"C" && kind != c"tail" && source != skipped {
                    return Some((source.to_bytes().to_vec(), frame.currentline));
                }
            }
        }
        None
    }
}

/// Appends a part of a dump to the `Vec<u8>` at `out`.
unsafe extern "C-unwind" fn append(
    _: *mut ffi::lua_State,
    part: *const c_void,
    length: usize,
    out: *mut c_void,
) -> c_int {
    // The pointer of an empty part may be null.
    if length > 0 {
        // SAFETY: `dump` passes its vector, and Lua a part of this length.
        unsafe {
            let part = std::slice::from_raw_parts(part.cast(), length);
            (*out.cast::<Vec<u8>>()).extend_from_slice(part);
        }
    }
    0
}
