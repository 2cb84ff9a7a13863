//! Changes of role in quorum mode. [`tandem_link::role`] and [`tandem_link::quorum`] decide, and this folder adds the
//! sockets and timers. `net::withheld` delays the replies.
//!
//! ```text
//! operator: TANDEM QUORUM LEAD ─┐
//! REPLICAOF NO ONE ─▶ listed ───┼─▶ promotion ─ TANDEM QUORUM SEAL ─▶ other instances: step_down, ballot
//! restart ─▶ resume ────────────┘
//! ```

pub(crate) mod listed;
pub(crate) mod promotion;
pub(crate) mod resume;
pub(crate) mod step_down;
