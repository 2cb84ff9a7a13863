//! A safe interface to Lua's C API, which copies no value and allocates nothing outside Lua.
//!
//! Lua raises an error with `longjmp`, which must not skip the destructors of Rust. So no call that Rust makes may
//! raise one:
//!
//! - Tables are accessed without their metatables, and keys are checked first.
//! - The allocator refuses memory only while Lua code runs. Rust code checks the limit itself (`heap.rs`).
//! - A [`Native`] returns its error, which is raised after its frame has ended.
//! - The few functions in `primitives.rs` may raise errors, because they have nothing to drop.
//!
//! A [`Value`] borrows a slot of the stack. Each method of a [`Stack`] pops only what was pushed while it ran, and
//! lends such values only to a closure, so no value outlives its slot. It finds them by counting, which is why
//! `Push` is an unsafe trait. Other modules describe their tables with [`Contents`].
//!
//! Lua also raises an error if a table is rearranged during a traversal. So the two ways to change an existing table,
//! [`Lua::call`] and [`Lua::set_fields`], borrow the interpreter exclusively. Code that holds a [`Stack`] or a
//! [`Table`] can reach neither.
//!
//! These rules cover what Rust code can do. `sandbox.lua` keeps scripts from the faults of Lua's own library, such as
//! loading bytecode.

#![expect(unsafe_code, reason = "Lua is a C library")]

mod code;
mod error;
mod heap;
mod native;
mod primitives;
mod stack;
mod value;

pub(crate) use code::{Kept, Outcome};
pub(crate) use error::{Error, Result, check_size};
pub(crate) use native::{Call, Native};
pub(crate) use stack::Stack;
pub(crate) use value::{Contents, NewTable, Table, Value};

use crate::state::State;
use heap::Heap;
use mlua_sys as ffi;
use stack::Push;
use std::ptr::NonNull;
use std::rc::Rc;

/// Messages that `lua_resume` creates outside a protected call, where a failed allocation would end the process.
/// Strings that exist already are not allocated again.
const UNPROTECTED_MESSAGES: [&str; 3] = [
    "C stack overflow",
    "error in error handling",
    "cannot resume non-suspended coroutine",
];

/// An interpreter with the libraries `base`, `table`, `string`, `math`, `os` and `debug`.
pub(crate) struct Lua {
    thread: NonNull<ffi::lua_State>,
    /// Lua holds a pointer to it, which a `Box` would not allow.
    heap: Rc<Heap>,
}

impl Lua {
    pub(crate) fn new(state: Rc<State>) -> Result<Self> {
        let heap = Rc::new(Heap::new(state));
        // SAFETY: `allocate` takes a `Heap`, and this one is dropped after `lua_close`.
        let thread = unsafe { ffi::lua_newstate(heap::allocate, Rc::as_ptr(&heap) as *mut _) };
        let thread = NonNull::new(thread).ok_or(Error::Memory)?;
        for open in [
            ffi::luaopen_base,
            ffi::luaopen_table,
            ffi::luaopen_string,
            ffi::luaopen_math,
            ffi::luaopen_os,
            ffi::luaopen_debug,
        ] {
            // SAFETY: the stack is empty, and these functions fail only for lack of memory.
            unsafe {
                ffi::lua_pushcfunction(thread.as_ptr(), open);
                ffi::lua_call(thread.as_ptr(), 0, 0);
            }
        }
        // Only `newproxy` can create a finalizer, which would run Lua code within any allocation.
        // SAFETY: the stack is empty, and the globals have no metatable yet.
        unsafe {
            ffi::lua_pushnil(thread.as_ptr());
            ffi::lua_setfield(thread.as_ptr(), ffi::LUA_GLOBALSINDEX, c"newproxy".as_ptr());
            primitives::install(thread.as_ptr());
        }
        let mut lua = Self { thread, heap };
        lua.enter(|stack| {
            let mut messages = UNPROTECTED_MESSAGES.into_iter();
            messages.try_for_each(|message| stack.keep(message).map(drop))
        })?;
        Ok(lua)
    }

    /// Lends the stack, and empties it afterwards.
    pub(crate) fn enter<T>(&mut self, work: impl FnOnce(&Stack<'_>) -> T) -> T {
        // SAFETY: no other `Stack` of this thread exists, and the thread has `LUA_MINSTACK` free slots.
        let stack = unsafe { Stack::new(self.thread.as_ptr(), &self.heap) };
        stack.scope(|| work(&stack))
    }

    /// Calls a function with the arguments that `push_arguments` pushes, and lends its outcome to `read`. `handler`
    /// converts an error where it is raised.
    pub(crate) fn call<T>(
        &mut self,
        handler: Option<&Kept>,
        function: &Kept,
        push_arguments: impl FnOnce(&Stack<'_>) -> Result,
        read: impl FnOnce(&Stack<'_>, Outcome<'_>) -> Result<T>,
    ) -> Result<T> {
        self.enter(|stack| {
            // SAFETY: the stack is new, so nothing else refers to it. It is emptied after `read`.
            let outcome = unsafe { stack.call(handler, function, push_arguments) }?;
            read(stack, outcome)
        })
    }

    /// Sets a few fields, without checking the memory limit for the table. Stops at the first error.
    pub(crate) fn set_fields<const COUNT: usize>(
        &mut self,
        table: &Kept,
        fields: [(&'static str, impl Push); COUNT],
    ) -> Result {
        self.enter(|stack| {
            stack.push(table)?;
            let index = stack.top.get();
            // SAFETY: the value is not used after this statement.
            unsafe { stack.value(index) }.to_table()?;
            for (name, value) in fields {
                stack.push(name)?;
                stack.push(value)?;
                // SAFETY: a string is a valid key. The stack is new, so no table is being traversed.
                unsafe { ffi::lua_rawset(stack.thread, index) };
                stack.top.set(index);
            }
            Ok(())
        })
    }

    /// Makes Lua code check now and then whether it must stop. This also lets it run again after it was stopped.
    pub(crate) fn poll_regularly(&mut self) {
        // SAFETY: the thread is alive.
        unsafe { native::poll_every(self.thread.as_ptr(), native::POLL_INSTRUCTIONS) };
    }

    /// Runs `work`, whose Lua code does not check whether it must stop.
    pub(crate) fn without_polling<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        // SAFETY: the thread is alive.
        unsafe { ffi::lua_sethook(self.thread.as_ptr(), None, 0, 0) };
        let result = work(self);
        self.poll_regularly();
        result
    }

    /// Returns the memory use, including garbage.
    pub(crate) fn used_bytes(&self) -> usize {
        self.heap.used_bytes()
    }

    /// Frees all garbage.
    pub(crate) fn collect(&mut self) {
        // SAFETY: there are no finalizers, which could raise an error.
        unsafe { ffi::lua_gc(self.thread.as_ptr(), ffi::LUA_GCCOLLECT, 0) };
    }
}

impl Drop for Lua {
    fn drop(&mut self) {
        // SAFETY: nothing borrows the thread any more.
        unsafe { ffi::lua_close(self.thread.as_ptr()) };
    }
}

#[cfg(test)]
mod tests;
