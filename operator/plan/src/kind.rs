//! The interface between the planner and a kind of resource.

use tandem_api::{Condition, Object};

use crate::fleet::{self, Fleet, FleetPlan, InvalidSpec};
use crate::observed::Observed;

/// A kind of resource: its validation and planning.
pub trait Kind: Object {
    /// Validates a resource.
    ///
    /// # Errors
    /// Returns the invalid field and how to correct it.
    fn validate(&self) -> Result<Fleet, InvalidSpec>;

    /// Plans the next steps. `previous` are the last published conditions, `now_ms` is Unix time.
    fn plan(fleet: &Fleet, observed: &Observed, previous: &[Condition], now_ms: u64) -> FleetPlan {
        fleet::plan(fleet, observed, previous, now_ms)
    }
}
