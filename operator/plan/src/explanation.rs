//! The evidence behind the decision about a group: why it has its primary, and whether it could fail over.

use serde::{Deserialize, Serialize};
use tandem_api::{GroupName, InstanceName};
use tandem_proto::Epoch;

use crate::detection::Witness;
use crate::election::Candidate;

/// Explanation of the decision about one group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Explanation {
    /// The group.
    pub group: GroupName,
    /// Human-readable state.
    pub state: String,
    /// The holder of the claim.
    pub holder: Option<InstanceName>,
    /// The claimed epoch.
    pub epoch: Epoch,
    /// Votes on a holder that does not answer.
    pub witnesses: Vec<Witness>,
    /// The candidates for a failover, best first. Those that are not eligible have a reason.
    pub candidates: Vec<Candidate>,
    /// Why a necessary failover is impossible; empty otherwise.
    pub blocked: String,
    /// Reasons for waiting.
    pub waits_for: Vec<String>,
}
