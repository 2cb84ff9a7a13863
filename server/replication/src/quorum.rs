//! Changes of role in quorum mode. [`tandem_link::role`], [`tandem_link::quorum`] and [`tandem_link::election`] decide,
//! and this folder adds the sockets and timers. `net::withheld` delays the replies.
//!
//! ```text
//! fitness ─▶ elector ───────────────────┐
//! operator: TANDEM QUORUM LEAD ─────────┤
//! REPLICAOF NO ONE ─▶ listed ───────────┼─▶ promotion ─ seal ─▶ other instances: step_down, ballot
//! restart without a charter ─▶ resume ──┘
//!
//! operator: TANDEM QUORUM PREFER ───────┬─▶ charter
//! sync-voters ─▶ listed ─▶ membership ──┘
//! ```

pub mod charter;
pub mod elector;
mod fitness;
mod founding;
pub mod listed;
pub mod membership;
pub mod obstacle;
pub mod promotion;
mod request;
pub mod rest;
pub mod resume;
pub mod step_down;
