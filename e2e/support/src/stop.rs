//! Ends the threads of a scope even after a panic. The scope would otherwise wait for them for ever.

use std::sync::atomic::{AtomicBool, Ordering};

/// Sets a flag when it is dropped.
#[derive(Debug)]
pub struct Stop<'a>(pub &'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}
