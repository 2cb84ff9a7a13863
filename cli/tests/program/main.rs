//! Tests that run the `tandem` program.

#![expect(clippy::unwrap_used, reason = "a failed setup fails the test")]

mod example;
mod export;
mod log_lines;
mod password;
mod ping;
mod service;
