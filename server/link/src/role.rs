//! The role of an instance: one state machine, which the server and the simulator both run.
//!
//! ```text
//!                                  ┌─ become_writer ─▶ Writing ────────────────────────────────────────────┐
//! Waiting, Replica or Suspended ───┤                                                                       │
//!        ▲                ▲        └─ become_leader ─▶ Elected ─ open ─▶ Leading ─ stop_writing ─▶ Committing
//!        │                └───────────────────────────── suspend ──────────────────────────────────────────┤
//!        └───── stored ───── Yielding ◀───────────────── reassign ─────────────────────────────────────────┘
//! ```
//!
//! [`Role`] lists the states and the transitions, and [`Appointment`] the part that is stored, with the rules for
//! epochs. [`RoleMachine`] carries out each transition on a [`RoleHost`].
//!
//! Nothing here chooses a primary. The choice arrives as an epoch, from the operator or an administrator. Only after a
//! restart does an instance stand by itself, as [`RoleMachine::resumption`] decides.

mod appointment;
mod error;
mod host;
mod leader;
mod machine;
mod state;

pub use appointment::{Appointment, StoredRole, known_epoch};
pub use error::{PromotionError, RoleError};
pub use host::RoleHost;
pub use leader::{Promise, Resumption};
pub use machine::RoleMachine;
pub use state::Role;
