//! The global allocator and its options.

/// mimalloc suits the server's load: small, short-lived allocations of many sizes that other threads free.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[expect(unsafe_code, reason = "the crate has no functions for options")]
unsafe extern "C" {
    safe fn mi_option_set(option: std::ffi::c_int, value: std::ffi::c_long);
}

/// `mi_option_purge_delay`: milliseconds until unused memory is returned to the system.
const PURGE_DELAY: (std::ffi::c_int, std::ffi::c_long) = (15, 100);

/// Shortens the purge delay. With the default of one second, a server exceeds its memory budget when the sizes of
/// the written values change.
pub(crate) fn configure() {
    mi_option_set(PURGE_DELAY.0, PURGE_DELAY.1);
}
