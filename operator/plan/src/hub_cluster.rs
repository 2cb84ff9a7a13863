//! A `HubCluster`: groups that clients write to, and a hub that relays their writes.
//!
//! ```text
//! bj ◀──▶ hub ◀──▶ tj      A link between two members would carry each write a second time,
//!          ▲               so links form a star, and a record crosses the line of each
//!          ▼               member once.
//!          sh
//! ```

mod leaving;
mod links;
mod validate;
mod voting;

use tandem_api::{Condition, HubCluster};

use crate::fleet::{self, Fleet, FleetPlan, InvalidSpec};
use crate::kind::Kind;
use crate::observed::Observed;

impl Kind for HubCluster {
    fn validate(&self) -> Result<Fleet, InvalidSpec> {
        validate::validate(self)
    }

    fn plan(fleet: &Fleet, observed: &Observed, previous: &[Condition], now_ms: u64) -> FleetPlan {
        let fleet = leaving::with_leaving(fleet, observed);
        let fleet = voting::with_hub_mode(fleet, observed, now_ms);
        fleet::plan(&fleet, observed, previous, now_ms)
    }
}
