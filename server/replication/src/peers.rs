//! Finds the other instances, calls them at their link ports, and asks them for their status.
//!
//! ```text
//! search ─ cards ───────────────────────┬─▶ call_transport
//! handle: ask now ──┬─▶ asker ─ status ─┘
//! subscription ─────┘     └─▶ the table of peers
//! ```

mod asker;
pub(crate) mod call_transport;
mod handle;
pub(crate) mod search;
mod subscription;

pub use crate::state::peer_table::Sighting;
pub use asker::Port;
pub use handle::Peers;
pub use subscription::Subscription;
