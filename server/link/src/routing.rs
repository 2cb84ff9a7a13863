//! Decides where the connections to the `rw-port` of an instance go, so that their clients write to one master at a
//! time, however stale their routes are.
//!
//! The operator names one *holder* in a [`Route`](tandem_proto::status::Route). Only the holder serves the port, and all
//! others forward to it.
//!
//! ```text
//! Closed ─ named ─▶ Opening ─ has the former holder's writes ─▶ Open ─ a planned move ─▶ Draining ─▶ Closed
//!                                                                └──── any other move ─────────────▶ Closed
//! ```
//!
//! In a group that elects its primary, the route follows the term. A voter that promises a term to another instance
//! than the holder stops serving and forwarding, and holds new connections. The winner *inherits* the route: it keeps
//! the revision and adds its epoch, so that any later move by the operator outranks it.

mod inheritance;
mod state;
#[cfg(test)]
mod tests;
mod voter;

pub use crate::quorum::DRAIN_MS;
pub use inheritance::Inheritance;
pub use state::{FORWARD_MS, Phase, Routing, StaleRoute};
pub use voter::{Surroundings, VoterView};
