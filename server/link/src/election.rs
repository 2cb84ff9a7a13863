//! Decides when a voter stands for election, and which leader an instance follows. docs/internals/elections.md has the
//! rules.
//!
//! ```text
//! Facts ───▶ Health: can this instance lead? ─┐             ┌─▶ Order::Call, with a Notice
//!            Watch: does it hear a leader? ───┼─▶ Elector ──┼─▶ Order::Stand, after the pre-vote
//! Notice ──▶ Peers, Witness, Chronicle ───────┘             ├─▶ Order::Follow
//!                                                           └─▶ Order::Store
//! ```
//!
//! A wrong decision here costs time, but no data: the [`Candidacy`](crate::quorum::Candidacy) checks every promotion.

mod chores;
mod chronicle;
mod elector;
mod facts;
mod health;
mod memory;
mod notice;
mod order;
mod peers;
mod prevote;
mod stalls;
#[cfg(test)]
mod tests;
mod watch;
mod witness;

pub use elector::{Elector, Report};
pub use facts::{Facts, TICK_MS, Vitals};
pub use memory::{Memory, MemoryFile};
pub use notice::{Notice, Reply};
pub use order::{Chore, Order};
