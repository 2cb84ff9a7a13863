//! Finds the writes that a merge overrules, for the journal of conflicts. It never changes an object.
//!
//! ```text
//! search ─▶ record   a record meets the writes that it has not observed ─┐   contest, expiry, patches, replaced:
//!           state    the writes that only one of two states has meet ────┴─▶ which one loses ─▶ found
//! ```
//! Only writes that meet are compared. A record that loses on arrival is reported even if its master has overwritten it
//! since. A state has neither overwritten writes nor removals; `removals` infers some of the latter.

mod contest;
mod document;
mod expiry;
mod found;
mod generations;
mod patches;
mod record;
mod removals;
mod replaced;
mod search;
mod state;
mod text;

pub use found::Found;
pub use record::Arrival;
pub use search::{Search, mark_as_sweep};
pub use state::{Comparison, compare_states};
