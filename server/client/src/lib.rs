//! The RESP client that the server, the hub, the operator and the tools use to send commands to an instance.
//!
//! ```text
//! connect ─▶ [tls::handshake] ─▶ Connection::new ─▶ [anonymous::encrypt] ─▶ [authenticate] ─▶ call ─▶ ...
//! ```
//!
//! The `redis` crate does not fit here: it has no limit on the size of a reply, and it runs a task with its own
//! buffers for each connection, of which the operator has thousands.

pub mod anonymous;
mod connection;
mod pipeline;
pub mod raw_keys;
pub mod tls;
pub mod url;
pub mod validity;

pub use connection::{Connection, Error, Stream, connect};
pub use pipeline::Pipeline;
