//! The global allocator and its options.

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::c_void;

use mimalloc::MiMalloc;

/// mimalloc suits the server's load: small, short-lived allocations of many sizes that other threads free.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// The alignment that all blocks of mimalloc have.
const NATURAL_ALIGNMENT: usize = 8;

/// [`MiMalloc`], but without its slower functions for aligned blocks where they are not needed.
struct Allocator;

#[expect(unsafe_code, reason = "an allocator cannot be safe")]
// SAFETY: each call goes to mimalloc, which frees the blocks of all its functions alike.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() <= NATURAL_ALIGNMENT {
            return mi_malloc(layout.size()).cast();
        }
        // SAFETY: the caller has the same duties.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller has the same duties.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller has the same duties.
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller has the same duties.
        unsafe { MiMalloc.realloc(block, layout, size) }
    }
}

#[expect(unsafe_code, reason = "the crate has none of these functions")]
unsafe extern "C" {
    safe fn mi_malloc(size: usize) -> *mut c_void;
    safe fn mi_collect(force: bool);
    safe fn mi_option_set(option: std::ffi::c_int, value: std::ffi::c_long);
}

/// `mi_option_purge_delay`: milliseconds until unused memory is returned to the system.
const PURGE_DELAY: (std::ffi::c_int, std::ffi::c_long) = (15, 10);
/// `mi_option_allow_thp`: huge pages are allowed, but may be split to return memory.
const HUGE_PAGES: (std::ffi::c_int, std::ffi::c_long) = (43, 1);

/// Keeps the resident memory close to what is in use. Must be called first.
pub(crate) fn configure() {
    // A burst of large values frees megabytes in each 10 ms. With the default of one second, and even with a tenth of
    // it, a server exceeds its memory budget.
    mi_option_set(PURGE_DELAY.0, PURGE_DELAY.1);
    // By default, only whole ranges of 2 MiB are returned, even if the process has no huge pages.
    mi_option_set(HUGE_PAGES.0, HUGE_PAGES.1);
    tandem_node::maintenance::trim::install(|| mi_collect(true));
    // Even the parsing of the arguments would make a huge page resident. A server enables them again if it is
    // configured so. A failure only costs memory.
    rustix::thread::disable_transparent_huge_pages(true).ok();
}
