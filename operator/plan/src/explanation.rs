//! Why a slot has the primary it has, and why it did or did not get another one: what a decision was
//! made from, as plain values.

use serde::{Deserialize, Serialize};
use tandem_api::{GroupName, InstanceName};

use crate::detection::Witness;
use crate::election::Candidate;

/// One slot explained.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Explanation {
    /// The slot.
    pub group: GroupName,
    /// Its state, for people.
    pub state: String,
    /// The holder of the claim.
    pub holder: Option<InstanceName>,
    /// The claimed epoch.
    pub epoch: u64,
    /// Votes on a holder that does not answer.
    pub witnesses: Vec<Witness>,
    /// The candidates for a failover, best first. Those that are not eligible have a reason.
    pub candidates: Vec<Candidate>,
    /// Why another primary is needed and cannot be had; empty when none is needed.
    pub blocked: String,
    /// Event that the link is waiting for.
    pub waits_for: Vec<String>,
}
