//! The state of a process that decides whether it runs a client's write. `Routing` and `Tenure` are the server's own.

use crate::call::CallId;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use tandem_link::routing::{Inheritance, Routing};
use tandem_link::tenure::Tenure;
use tandem_merge::Origin;
use tandem_proto::InstanceId;
use tandem_proto::status::Route;

/// A round of status requests by which an instance checks whether it was replaced.
#[derive(Debug)]
pub(crate) struct Check {
    pub(crate) asked_ms: u64,
    pub(crate) life: Origin,
    pub(crate) calls: Vec<CallId>,
    /// Whether all answers so far have come, and have named no successor.
    pub(crate) is_confirmed: bool,
}

/// A round of status requests by which a voter without beacons checks whether it is cut off.
#[derive(Debug)]
pub(crate) struct RollCall {
    pub(crate) asked_ms: u64,
    pub(crate) calls: Vec<CallId>,
    pub(crate) answered: Vec<InstanceId>,
}

/// A new leader that asks the other groups for the route.
#[derive(Debug)]
pub(crate) struct Heir {
    pub(crate) attempt: Inheritance,
    pub(crate) targets: BTreeSet<usize>,
    /// The open question to each target, and when it was asked.
    pub(crate) questions: BTreeMap<usize, (CallId, u64)>,
}

/// All times are uptimes.
#[derive(Debug)]
pub(crate) struct Front {
    pub(crate) routing: Routing,
    pub(crate) tenure: RefCell<Tenure>,
    pub(crate) check: Option<Check>,
    pub(crate) roll_call: Option<RollCall>,
    pub(crate) heir: Option<Heir>,
    /// When the operator last ended the forwarded connections that lingered.
    pub(crate) released_ms: u64,
    /// Whether a write waits for a check.
    pub(crate) wants_check: bool,
    /// Start of the worker's last turn.
    pub(crate) turn_ms: u64,
    /// End of the doubt after the worker's last stall.
    pub(crate) stalled_until_ms: u64,
    /// Until then, TCP may still repeat the requests that were dropped during the last isolation.
    pub(crate) repeats_until_ms: u64,
    /// Whether the worker waits for a stalled disk.
    pub(crate) is_blocked: bool,
    /// When a client that writes was last connected.
    pub(crate) writer_seen_ms: u64,
    pub(crate) has_writers: bool,
}

impl Front {
    pub(crate) fn new(instance_id: &InstanceId, stored: Option<Route>, now_ms: u64) -> Self {
        Self {
            routing: Routing::resume(instance_id.clone(), stored),
            tenure: RefCell::default(),
            check: None,
            roll_call: None,
            heir: None,
            released_ms: 0,
            wants_check: false,
            turn_ms: now_ms,
            stalled_until_ms: 0,
            repeats_until_ms: 0,
            is_blocked: false,
            writer_seen_ms: now_ms,
            has_writers: false,
        }
    }
}
