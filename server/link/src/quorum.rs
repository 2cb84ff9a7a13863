//! Quorum mode: a reply waits until a majority of the group has the data that it shows.
//!
//! This is primary-backup replication. An election, the operator or an administrator chooses the primary; here it is
//! called the *leader*. docs/internals/quorum.md has the rules and the argument for their safety.
//!
//! ```text
//! candidate ─ Candidacy: seal the voters, collect, wait for their leases ─▶ Quorum::lead
//!
//! leader                                              voter
//!   Welcome ────────────────────────────────────────▶ promises the term, discards what the leader lacks
//!   Records, Beacon ────────────────────────────────▶ catches up, stores the term as synced
//!   Tally ◀──────────────────────────────── Vote, Ack grants a lease
//!     └─▶ commit point, lease ─▶ Barrier ─▶ replies
//!   Committed ──────────────────────────────────────▶ its own commit point
//!
//! leader ─ StepDown: close the clients, stop writing, wait for the commit, answer ─▶ Quorum::resign
//! ```
//!
//! An instance has two kinds of state. Its *standing* is durable: the terms that it has promised and caught up with, and
//! its charter. Its *leadership* ends with the process: the term that it leads, the tally, the preferences and
//! the [`Lease`].
//!
//! All times are milliseconds of a monotonic clock that also runs while the machine is suspended.

mod barrier;
mod campaign;
mod candidacy;
mod charter;
mod doubt;
mod durability;
mod leader;
mod leadership;
mod lease;
#[cfg(test)]
mod model;
mod rest;
mod standing;
mod state;
mod steering;
mod step_down;
mod tally;
mod voter;

pub use barrier::{Barrier, Passage};
pub(crate) use candidacy::ballot_timeout_for;
pub use candidacy::{
    Action, Answer, CALL_TIMEOUT_MS_MIN, Candidacy, Defeat, Event, Nomination,
    ORDERED_BALLOT_TIMEOUT_MS, call_timeout_for,
};
pub(crate) use leader::{Holding, VoterReport};
pub use lease::Lease;
pub use rest::Rest;
pub use standing::{StandingFile, VoterState};
pub use state::{BEACON_PERIOD_MS, Gate, LEASE_MS, Quorum, QuorumError};
pub use step_down::{DRAIN_MS, Departure, STEP_DOWN_MS, StepDown};
pub(crate) use tally::Vote;
