//! Support for the tests of all crates. It depends only on the protocol crate, so that it builds in seconds.
//!
//! ```text
//! ports      free ports on loopback
//! client     a blocking RESP client that exposes the exact bytes of replies
//! reference  a real Redis, random commands, and the comparison of replies
//! child      runs the current test again in a child process
//! stop       ends background threads when a test panics
//! tier       how many seeds random tests run
//! ```

pub mod child;
pub mod client;
pub mod ports;
pub mod reference;
pub mod stop;
pub mod tier;
