//! How current an instance's copy of the other groups' writes is.

use crate::ids::ServerId;
use serde::{Deserialize, Serialize};

/// The state of an instance with respect to the other sites.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SitesStatus {
    /// What the instance waits for, while it answers clients with `LOADING` after its start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub returning: Option<String>,
    /// Whether `TANDEM AWAIT ON` is in force.
    pub awaits_duplication: bool,
    /// One entry for each other group whose writes arrive here, in any cluster.
    pub groups: Vec<GroupLag>,
    /// Why `max-site-lag` delays or refuses writes at the moment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_writes: Option<String>,
}

/// The lag behind one other group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupLag {
    /// Server id of the group.
    pub server_id: ServerId,
    /// Age of the latest moment up to which the instance holds all writes of the group; absent if it knows of none.
    pub lag_ms: Option<u64>,
}
