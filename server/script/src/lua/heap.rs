//! The allocator of an interpreter, and its memory limit.

use crate::state::State;
use mlua_sys as ffi;
use std::alloc::{self, Layout};
use std::cell::Cell;
use std::ffi::c_void;
use std::ptr::null_mut;
use std::rc::Rc;

/// Highest limit. Lua counts in 32 bits, so no string may reach 2 GiB, and no table 2^26 fields.
pub(super) const BYTES_MAX: usize = 1 << 30;
/// Alignment of Lua's largest types, which are pointers and doubles.
const ALIGNMENT: usize = 8;

/// The memory of an interpreter. Callbacks from Lua find their state through it.
pub(super) struct Heap {
    used: Cell<usize>,
    limit: usize,
    /// Whether the allocator enforces the limit, which it does while Lua code runs.
    is_enforcing: Cell<bool>,
    pub(super) state: Rc<State>,
}

impl Heap {
    pub(super) fn new(state: Rc<State>) -> Self {
        Self {
            used: Cell::new(0),
            limit: state.bytes_max.min(BYTES_MAX),
            is_enforcing: Cell::new(false),
            state,
        }
    }

    /// Returns the heap of a thread.
    ///
    /// # Safety
    /// The thread must belong to a `Lua` that outlives the result.
    pub(super) unsafe fn of<'l>(thread: *mut ffi::lua_State) -> &'l Self {
        let mut heap = null_mut();
        // SAFETY: `Lua::new` has passed a `Heap` to the allocator.
        unsafe {
            ffi::lua_getallocf(thread, &raw mut heap);
            &*heap.cast()
        }
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.used.get()
    }

    pub(super) fn bytes_left(&self) -> usize {
        self.limit.saturating_sub(self.used.get())
    }

    /// Runs `work` while the allocator refuses memory beyond the limit.
    ///
    /// # Safety
    /// A refusal raises an error, so `work` may call only functions of Lua that catch their errors.
    pub(super) unsafe fn with_limit<T>(&self, work: impl FnOnce() -> T) -> T {
        self.enforcing(true, work)
    }

    /// Runs `work` while the allocator refuses nothing.
    pub(super) fn without_limit<T>(&self, work: impl FnOnce() -> T) -> T {
        self.enforcing(false, work)
    }

    fn enforcing<T>(&self, is_enforcing: bool, work: impl FnOnce() -> T) -> T {
        let before = self.is_enforcing.replace(is_enforcing);
        let result = work();
        self.is_enforcing.set(before);
        result
    }
}

/// Lua's `realloc`. `heap` must be a `Heap`, and `block` null or an earlier result with the size `old`.
pub(super) unsafe extern "C" fn allocate(
    heap: *mut c_void,
    block: *mut c_void,
    old: usize,
    new: usize,
) -> *mut c_void {
    // SAFETY: Lua passes the pointer that `Lua::new` has given it.
    let heap = unsafe { &*heap.cast::<Heap>() };
    if new > old && new - old > heap.bytes_left() && heap.is_enforcing.get() {
        return null_mut();
    }
    heap.used.update(|used| used - old + new);
    // SAFETY: Lua passes the size of each block. Rust code has checked its sizes against the limit, or has taken them
    // from a slice, so they fit a `Layout`.
    unsafe {
        let layout = |size| Layout::from_size_align_unchecked(size, ALIGNMENT);
        let moved = match (block.is_null(), new) {
            (true, 0) => return null_mut(),
            (false, 0) => {
                alloc::dealloc(block.cast(), layout(old));
                return null_mut();
            }
            (true, _) => alloc::alloc(layout(new)),
            (false, _) => alloc::realloc(block.cast(), layout(old), new),
        };
        if moved.is_null() {
            alloc::handle_alloc_error(layout(new));
        }
        moved.cast()
    }
}
