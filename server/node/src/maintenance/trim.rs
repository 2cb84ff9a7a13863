//! Returns freed memory to the system. The allocator does so by itself only after thousands of further allocations,
//! which is too late if those are large.

use std::sync::OnceLock;

static TRIM: OnceLock<fn()> = OnceLock::new();

/// Takes the function that makes the program's allocator return its free memory.
pub fn install(trim: fn()) {
    assert!(TRIM.set(trim).is_ok(), "a program has one allocator");
}

/// Does nothing unless the program has [installed](install) a function.
pub(super) fn run() {
    if let Some(trim) = TRIM.get() {
        trim();
    }
}
