//! Finds the writes that a merge overrules, for the journal of conflicts. It never changes an object.
//!
//! ```text
//! record   a record meets the writes that it has not observed ─┐
//! state    the writes that only one of two states has meet ────┴─▶ contest: which one loses ─▶ found
//! ```
//! Only writes that meet are compared. A record that loses on arrival is reported even if its master has overwritten it
//! since. A state has neither overwritten writes nor removals, so a merge of states cannot report them.

mod contest;
mod found;
mod record;
mod state;
mod text;

pub use found::Found;
pub use record::Arrival;
pub use state::compare_states;
