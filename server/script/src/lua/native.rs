//! Rust functions that Lua calls, and the hook that stops a script.

use super::error::{Error, Result};
use super::heap::Heap;
use super::stack::{Push, Stack};
use super::value::Value;
use mlua_sys as ffi;
use std::ffi::c_int;

/// Number of instructions between two checks whether the script must stop. A call of a library function is only one, so
/// those that can take long check too.
pub(super) const POLL_INSTRUCTIONS: c_int = 2_000;
/// Length of a string from which a call is slow enough for such a check.
const LONG_BYTES: usize = 1000;
/// Number of calls between two such checks. As the callback of `string.gsub`, a function runs without any instruction.
const POLL_CALLS: u32 = 32;
/// Longest location that Lua puts before a message.
const LOCATION_BYTES_MAX: usize = 128;

/// The name and the body of a function. It returns all values that the body pushes.
pub(crate) struct Native(pub(crate) &'static str, pub(crate) fn(&Call<'_>) -> Result);

/// The stack of a native function, with its arguments. They are checked as Lua's own libraries check theirs.
pub(crate) struct Call<'l> {
    stack: Stack<'l>,
    name: &'static str,
    count: usize,
}

impl<'l> std::ops::Deref for Call<'l> {
    type Target = Stack<'l>;

    fn deref(&self) -> &Stack<'l> {
        &self.stack
    }
}

impl Call<'_> {
    /// Returns the number of arguments.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Returns the argument at a 1-based index, or nil if there is none.
    #[inline]
    pub(crate) fn argument(&self, index: usize) -> Value<'_> {
        if !(1..=self.count).contains(&index) {
            return Value::Nil;
        }
        // SAFETY: arguments are never popped. Only numbers are replaced, which are not borrowed.
        unsafe { self.stack.value(index as c_int) }
    }

    pub(crate) fn arguments(&self) -> impl Iterator<Item = Value<'_>> {
        (1..=self.count).map(|index| self.argument(index))
    }

    /// Returns Lua's error for a bad argument.
    pub(crate) fn bad_argument(&self, index: usize, reason: &str) -> Error {
        let name = self.name;
        Error::new(format!("bad argument #{index} to '{name}' ({reason})"))
    }

    fn expected(&self, index: usize, wanted: &str) -> Error {
        let got = if index > self.count {
            "no value"
        } else {
            self.argument(index).type_name()
        };
        self.bad_argument(index, &format!("{wanted} expected, got {got}"))
    }

    /// Returns an argument as a number, converting a numeric string.
    pub(crate) fn number(&self, index: usize) -> Result<f64> {
        match self.argument(index) {
            Value::Number(number) => return Ok(number),
            Value::String(text) => self.check_running_for(text)?,
            _ => return Err(self.expected(index, "number")),
        }
        let (thread, slot) = (self.stack.thread, index as c_int);
        // SAFETY: the slot holds a string.
        unsafe {
            if ffi::lua_isnumber(thread, slot) != 0 {
                return Ok(ffi::lua_tonumber(thread, slot));
            }
        }
        Err(self.expected(index, "number"))
    }

    /// Returns an argument as a number, truncated to an integer.
    pub(crate) fn integer(&self, index: usize) -> Result<i64> {
        Ok(self.number(index)? as i64)
    }

    /// Like [`Self::integer`], but returns `default` for a missing argument.
    pub(crate) fn integer_or(&self, index: usize, default: i64) -> Result<i64> {
        match self.argument(index) {
            Value::Nil => Ok(default),
            _ => self.integer(index),
        }
    }

    /// Returns an argument as a string, converting a number.
    pub(crate) fn string(&self, index: usize) -> Result<&[u8]> {
        match self.argument(index) {
            Value::String(text) => Ok(text),
            // SAFETY: the string replaces the number in the slot, and stays there.
            Value::Number(_) => Ok(unsafe { self.stack.text(index as c_int) }),
            _ => Err(self.expected(index, "string")),
        }
    }

    /// Like [`Self::string`], for a function whose time grows with the length. Fails if the script must stop.
    pub(crate) fn long_string(&self, index: usize) -> Result<&[u8]> {
        let text = self.string(index)?;
        self.check_running_for(text).map(|()| text)
    }

    /// Fails if the script must stop, unless `text` is too short to take long.
    pub(crate) fn check_running_for(&self, text: &[u8]) -> Result {
        if text.len() < LONG_BYTES {
            return Ok(());
        }
        self.check_running()
    }
}

// SAFETY: it fills the one slot that it claims.
unsafe impl Push for &'static Native {
    fn push_onto(self, stack: &Stack<'_>) -> Result {
        // SAFETY: the slot is claimed. The closure replaces its upvalue, which `run` only reads.
        unsafe {
            let thread = stack.claim_slot()?;
            ffi::lua_pushlightuserdata(thread, std::ptr::from_ref(self).cast_mut().cast());
            ffi::lua_pushcclosure(thread, enter, 1);
        }
        Ok(())
    }
}

/// The C function of each [`Native`]. Raising an error skips this frame, which has nothing to drop.
unsafe extern "C-unwind" fn enter(thread: *mut ffi::lua_State) -> c_int {
    // SAFETY: Lua calls this as the closure of a `Native`. After a failure, the error is on top.
    unsafe {
        match run(thread) {
            FAILED => ffi::lua_error(thread),
            count => count,
        }
    }
}

const FAILED: c_int = -1;

/// Runs the body of a [`Native`], and returns the number of its results. A panic ends the process here, because it
/// must not unwind through Lua.
unsafe extern "C" fn run(thread: *mut ffi::lua_State) -> c_int {
    // SAFETY: the upvalue is a `Native`, and a `Lua` is running the thread.
    let (heap, Native(name, body)) = unsafe {
        let native = ffi::lua_touserdata(thread, ffi::lua_upvalueindex(1));
        (Heap::of(thread), &*native.cast::<Native>())
    };
    heap.without_limit(|| {
        // SAFETY: the frame is new.
        let stack = unsafe { Stack::new(thread, heap) };
        let base = stack.top.get();
        let count = base as usize;
        let call = Call { stack, name, count };
        heap.state.calls.update(|calls| calls.wrapping_add(1));
        let is_due = heap.state.calls.get().is_multiple_of(POLL_CALLS);
        let polled = if is_due { call.check_running() } else { Ok(()) };
        let error = match polled.and_then(|()| body(&call)) {
            Ok(()) => return call.stack.top.get() - base,
            Err(Error::Pushed) if call.stack.top.get() > base => return FAILED,
            Err(error) => error,
        };
        // SAFETY: the body has returned, so nothing is lent.
        unsafe { call.truncate(0) };
        let message = error.to_string();
        // SAFETY: the stack has room for both parts of the message.
        unsafe {
            if error == Error::Stopped {
                poll_every(thread, 1);
            }
            // Both parts exist twice for a moment.
            if 2 * (LOCATION_BYTES_MAX + message.len()) > heap.bytes_left() {
                // Lua always has this string.
                ffi::lua_pushstring_(thread, c"not enough memory".as_ptr());
            } else {
                ffi::luaL_where(thread, 1);
                ffi::lua_pushlstring_(thread, message.as_ptr().cast(), message.len());
                ffi::lua_concat(thread, 2);
            }
        }
        FAILED
    })
}

/// Makes a thread, and the coroutines that it creates, check whether the script must stop.
///
/// # Safety
/// The thread must belong to a living `Lua`.
pub(super) unsafe fn poll_every(thread: *mut ffi::lua_State, instructions: c_int) {
    // SAFETY: see above.
    unsafe { ffi::lua_sethook(thread, Some(poll), ffi::LUA_MASKCOUNT, instructions) };
}

/// Raises an error if the script must stop. Every further instruction then fails too, so that the script cannot catch
/// the error and continue. Other coroutines follow when their own hook runs next.
unsafe extern "C-unwind" fn poll(thread: *mut ffi::lua_State, _: *mut ffi::lua_Debug) {
    // SAFETY: a hook has free slots, and this frame has nothing to drop.
    unsafe {
        if must_stop(Heap::of(thread)) {
            poll_every(thread, 1);
            ffi::lua_pushnil(thread);
            ffi::lua_error(thread);
        }
    }
}

/// Asks the owner of the interpreter. As in [`run`], a panic ends the process here.
extern "C" fn must_stop(heap: &Heap) -> bool {
    heap.state.check_stop()
}
