//! Client connections. Each I/O thread has its own event loop and runs commands to completion.
//!
//! ```text
//! a turn:  poll ─▶ read ─▶ parse ─▶ execute … (every readable connection)
//!               ─▶ log.flush once for all writes of the turn ─▶ write replies
//! ```
//!
//! Commands do not wait. Those that take long (`WAIT`, `SLAVEOF`, `TANDEM PROMOTE`) run in another
//! thread, which sends the reply to the worker. The connection does not read input meanwhile.

mod acceptor;
mod admit;
mod batch;
mod connection;
pub(crate) mod forward;
mod input;
mod loading;
mod socket;
mod stall;
mod unix;
mod withheld;
mod worker;

pub use acceptor::{Acceptor, ListenAddress};
pub use worker::Worker;
