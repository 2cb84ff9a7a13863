//! Support for the tests of all crates. Of the workspace, it uses only the protocol crate.
//!
//! ```text
//! ports      free ports on loopback
//! client     a blocking RESP client that exposes the exact bytes of replies
//! process    child processes and scratch directories that never outlive the program
//! proxy      a connection that is delayed, throttled, cut or observed
//! slow_disk  syncs that take time
//! authority  certificates
//! hold       a background task of a server that a test holds and steps
//! settled    the state for which harnesses wait
//! reference  a real Redis, random commands, and the comparison of replies
//! child      runs the current test again in a child process
//! stop       ends background threads when a test panics
//! tier       the seeds of random tests
//! ```

pub mod authority;
pub mod child;
pub mod client;
pub mod hold;
pub mod ports;
pub mod process;
pub mod proxy;
pub mod reference;
pub mod settled;
pub mod slow_disk;
pub mod stop;
pub mod tier;
