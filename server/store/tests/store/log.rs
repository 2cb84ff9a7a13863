//! The log on a simulated disk: truncation and bit flips at every byte, segment rolls, a full disk, failed syncs and
//! concurrent readers.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "helpers of a test fail the test"
)]

mod damage;
mod follow;
mod full;
mod interrupted;
mod remembering;
mod roll;
mod torn;
