//! Tests of the merge model through the crate's public interface. They form one binary, which is linked only once.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "helpers of a test fail the test"
)]

mod applications;
mod deadlines;
mod drafts;
mod exchange;
mod golden;
mod large;
mod lists;
mod objects;
mod overruled;
mod pages;
mod patches;
mod random;
mod shortcuts;
mod worlds;
