//! Fuzz targets for the parsers of the server.
//!
//! A target is a plain function of bytes. `tests/corpus.rs` replays its seeds and the inputs in `corpus/`, and the
//! script `run` passes it to libFuzzer. Where a format has a checksum, the target computes it, so that mutated
//! inputs reach the code after the check.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a target reports a fault by panicking"
)]

mod allocator;
mod keyspace;
mod targets;

pub use targets::{TARGETS, Target};
