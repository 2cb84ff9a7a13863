//! The receiver's half of a link. It applies the source's records, or builds a copy of the source's state and switches
//! to it, and acknowledges its progress.
//!
//! ```text
//! frames ─ control: Ping, Reservations, Bye ─▶ handled at once
//!        └ all others, in order ─▶ ReceiverSession ─▶ databases
//!                                       └─▶ Acks ─ also when a log has become durable ─▶ frames
//! ```

mod acks;
mod control;
mod delivery;
mod error;
mod estimate;
mod full_resync;
mod hello;
mod incoming;
mod joint;
mod reason;
mod resume;
mod session;
mod voting;

pub use acks::{ACK_PERIOD_MS, Acks};
pub use control::{Ended, control};
pub use delivery::LARGE_BATCH_BYTES;
pub use error::ReceiveError;
pub(crate) use full_resync::CHUNK_BYTES_MAX;
pub use hello::{has_objects_to_compare, held_databases, reason_to_redial, request_refills};
pub use incoming::Switched;
pub use reason::{Delay, Reason};
pub use session::{Progress, ReceiverSession};
