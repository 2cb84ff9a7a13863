//! The stack through which Rust and Lua exchange values.

use super::error::{Error, Result, check_size};
use super::heap::{BYTES_MAX, Heap};
use crate::state::State;
use mlua_sys as ffi;
use std::cell::Cell;
use std::ffi::c_int;

/// Bytes that a string takes besides its content.
const STRING_HEADER_BYTES: usize = 25;

/// The stack of the running Rust function.
pub(crate) struct Stack<'l> {
    pub(super) thread: *mut ffi::lua_State,
    pub(super) heap: &'l Heap,
    /// Number of values.
    pub(super) top: Cell<c_int>,
    /// Number of values for which there is room. One more slot is free, for the message of an error.
    room: Cell<c_int>,
}

impl<'l> Stack<'l> {
    /// # Safety
    /// `heap` must be that of the thread, and not enforce its limit. The thread's current frame must have
    /// `LUA_MINSTACK` free slots, and no other `Stack`.
    pub(super) unsafe fn new(thread: *mut ffi::lua_State, heap: &'l Heap) -> Self {
        // SAFETY: the thread is alive.
        let top = unsafe { ffi::lua_gettop(thread) };
        Self {
            thread,
            heap,
            top: Cell::new(top),
            room: Cell::new(top + ffi::LUA_MINSTACK - 1),
        }
    }

    pub(crate) fn state(&self) -> &'l State {
        &self.heap.state
    }

    /// Returns the number of bytes that Lua values leave below the limit.
    pub(crate) fn bytes_left(&self) -> usize {
        self.heap.bytes_left()
    }

    /// Fails if the script must stop. A function whose work can outgrow its arguments calls this as it goes.
    pub(crate) fn check_running(&self) -> Result {
        if self.state().check_stop() {
            return Err(Error::Stopped);
        }
        Ok(())
    }

    pub(crate) fn push(&self, value: impl Push) -> Result {
        value.push_onto(self)
    }

    /// Pushes the values of `work`, and before them the number that it returns.
    pub(crate) fn push_after_number(&self, work: impl FnOnce() -> Result<f64>) -> Result {
        self.push(0.0)?;
        let index = self.top.get();
        self.push(work()?)?;
        // SAFETY: both slots exist, and were not lent.
        unsafe { ffi::lua_replace(self.thread, index) };
        self.top.update(|top| top - 1);
        Ok(())
    }

    /// Runs `work`, and pops what it has pushed, even after a panic.
    pub(super) fn scope<T>(&self, work: impl FnOnce() -> T) -> T {
        let _scope = Scope {
            stack: self,
            top: self.top.get(),
        };
        work()
    }

    /// Pops all values above `top`.
    ///
    /// # Safety
    /// The stack must hold at least `top` values, and those above must not be lent any more.
    pub(super) unsafe fn truncate(&self, top: c_int) {
        // SAFETY: the stack only shrinks.
        unsafe { ffi::lua_settop(self.thread, top) };
        self.top.set(top);
    }

    /// Counts a value that the caller pushes next, and returns the thread.
    ///
    /// # Safety
    /// The caller must push that value, or truncate the stack, before anything else uses it.
    #[inline]
    pub(super) unsafe fn claim_slot(&self) -> Result<*mut ffi::lua_State> {
        if self.top.get() >= self.room.get() {
            self.grow()?;
        }
        self.top.update(|top| top + 1);
        Ok(self.thread)
    }

    #[cold]
    fn grow(&self) -> Result {
        // SAFETY: the allocator refuses nothing. The contents of strings do not move with the stack.
        if unsafe { ffi::lua_checkstack(self.thread, 2) } == 0 {
            return Err(Error::StackFull);
        }
        self.room.set(self.top.get() + 1);
        Ok(())
    }

    /// Pushes a string without checking the memory limit.
    fn push_text(&self, text: &[u8]) -> Result {
        // An empty slice may dangle, which C does not allow.
        let start = if text.is_empty() { &[0] } else { text }.as_ptr();
        // SAFETY: the slot is claimed, and Lua copies the bytes.
        unsafe { ffi::lua_pushlstring_(self.claim_slot()?, start.cast(), text.len()) };
        Ok(())
    }
}

/// Restores the height of a stack when it is dropped.
struct Scope<'s> {
    stack: &'s Stack<'s>,
    top: c_int,
}

impl Drop for Scope<'_> {
    #[inline]
    fn drop(&mut self) {
        // SAFETY: work within a scope pops only its own values, and lends them no longer than it runs.
        unsafe { self.stack.truncate(self.top) };
    }
}

/// A Rust value that becomes one Lua value.
///
/// # Safety
/// If `push_onto` succeeds, the stack must have grown by exactly one value. After an error, it may have grown by any
/// number. The values below must stay as they are.
pub(crate) unsafe trait Push {
    fn push_onto(self, stack: &Stack<'_>) -> Result;
}

// SAFETY: it fills the one slot that it claims.
unsafe impl Push for &[u8] {
    fn push_onto(self, stack: &Stack<'_>) -> Result {
        check_size(STRING_HEADER_BYTES + self.len(), stack.bytes_left())?;
        stack.push_text(self)
    }
}

/// For names and short messages, which are needed even when the memory limit is reached.
// SAFETY: it fills the one slot that it claims.
unsafe impl Push for &str {
    fn push_onto(self, stack: &Stack<'_>) -> Result {
        check_size(self.len(), BYTES_MAX)?;
        stack.push_text(self.as_bytes())
    }
}

// SAFETY: it fills the one slot that it claims.
unsafe impl Push for f64 {
    fn push_onto(self, stack: &Stack<'_>) -> Result {
        // SAFETY: the slot is claimed.
        unsafe { ffi::lua_pushnumber(stack.claim_slot()?, self) };
        Ok(())
    }
}

// SAFETY: it fills the one slot that it claims.
unsafe impl Push for bool {
    fn push_onto(self, stack: &Stack<'_>) -> Result {
        // SAFETY: the slot is claimed.
        unsafe { ffi::lua_pushboolean(stack.claim_slot()?, self.into()) };
        Ok(())
    }
}
