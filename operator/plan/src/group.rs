//! Failover of one group: decides which instance is the primary, and points the others at it.
//!
//! ```text
//!                 no claim                  claimed, not promoted yet
//!   Assembling ────────────▶ Opening ◀───────────────────────────┐
//!       ▲                       │ promoted                       │ claim epoch + 1
//!       │                       │   └─ timeout: claim epoch + 2 for another instance ──▶ Opening
//!       │ restarted, no role    ▼          silence     vote      │
//!       └─────────────────── Serving ─────▶ Suspect ───────▶ failed, with a candidate
//!                               ▲              │             failed, no candidate yet: Lost ─▶ restart
//!                               └──────────────┘ answers again
//! ```
//!
//! A failover takes several reconciles, each of which starts in [`decide()`]:
//!
//! 1. [`crate::detection`] confirms that the primary has failed.
//! 2. `failover` holds an [election](crate::election), claims the next epoch and plans the promotion.
//! 3. If that takes too long, `promotion_timeout` elects another instance, and `withdraw` demotes the first one.
//! 4. `replicas` points the other instances at the new primary, and fences the old one when it returns.
//! 5. `merged` reports when the new primary has the last writes of the old one.
//!
//! A quorum of three or more voters elects its primary instead. `preferences` tells it how, `elected` follows it, and
//! `record` writes each election into the claim.
//!
//! Invariants:
//! - A promotion needs a claim with exactly its instance and epoch, either stored or made by the same plan. So neither
//!   two operators nor a crash can produce two primaries of one epoch.
//! - A new epoch exceeds every epoch seen on an instance, a volume or a record of the group.
//! - One disruptive step runs at a time, so that its effect is observed before the next one is chosen.
//! - An instance with incomplete data is never elected.
//! - A former holder of the claim receives a higher epoch before another instance is promoted, so that its promotion
//!   cannot complete late. If it does not answer, it is fenced when it returns.
//! - A candidate whose promotion timed out ranks last, and the timeout doubles, so that the claim does not oscillate.

mod decide;
mod decision;
mod elected;
mod explain;
mod failover;
mod merged;
mod preferences;
mod promotion_timeout;
mod record;
mod replicas;
mod roll;
mod switchover;
mod voters;
mod withdraw;

pub use decide::decide;
pub use decision::{Blocked, Clock, Decision, Group};
pub(crate) use elected::NO_ELECTION;
pub(crate) use explain::explain;
pub(crate) use failover::rehearse_failover;
pub(crate) use merged::{decide_demoted, has_merged};
pub(crate) use preferences::{Elections, pause_elections};
pub use switchover::{Switchover, switch_over};
