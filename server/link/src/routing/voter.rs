//! The facts about a group that elects its primary, on which the route and the tenure depend.

use crate::quorum::{LEASE_MS, Quorum};
use std::collections::BTreeSet;
use tandem_proto::status::quorum::Voters;
use tandem_proto::{Epoch, InstanceId, ServerId};

/// The part of a [`VoterView`] that comes from the identity and the configuration.
#[derive(Debug, Clone, Default)]
pub struct Surroundings {
    /// Other known instances of the group, which need not be voters any more.
    pub siblings: Vec<InstanceId>,
    /// The other groups of the resource.
    pub other_groups: BTreeSet<ServerId>,
    /// Whether `sync-voters` is set, so that no operator names a first holder.
    pub is_listed: bool,
}

/// The view of an instance under a binding charter, at one moment.
#[derive(Debug, Clone, Default)]
pub struct VoterView {
    pub(super) surroundings: Surroundings,
    /// The voters of the charter.
    pub voters: Voters,
    /// The promised epoch.
    pub(super) epoch: Epoch,
    /// The leader or candidate of that epoch.
    pub(super) leader: InstanceId,
    /// Whether the instance accepts writes in that epoch, under a valid lease.
    pub(super) is_leading: bool,
    /// Latest time at which a beacon has connected it with its leader, or with a majority if it leads.
    pub beacon_ms: Option<u64>,
    /// The election timeout.
    pub timeout_ms: u64,
}

impl VoterView {
    /// Returns the view, or `None` without a binding charter. `is_writable` says whether the instance has an origin.
    pub fn read(
        quorum: &Quorum,
        is_writable: bool,
        surroundings: Surroundings,
        now_ms: u64,
    ) -> Option<Self> {
        let standing = quorum.standing();
        let charter = standing.charter?;
        let lease_end_ms = quorum.lease_end_ms();
        let is_leading = is_writable
            && lease_end_ms.is_some_and(|end_ms| now_ms < end_ms)
            && quorum.leading() == Some(standing.promised);
        charter.is_binding().then_some(Self {
            surroundings,
            voters: charter.voters,
            epoch: standing.promised.epoch,
            leader: standing.promised_to,
            is_leading,
            beacon_ms: lease_end_ms.map(|end_ms| end_ms.saturating_sub(LEASE_MS)),
            timeout_ms: charter.timing.election_timeout_ms,
        })
    }

    /// Whether the resource has no other master.
    pub(super) fn is_alone(&self) -> bool {
        self.surroundings.other_groups.is_empty()
    }

    /// Whether the group decides about the route without any operator or other master.
    pub(super) fn is_standalone(&self) -> bool {
        self.surroundings.is_listed && self.is_alone()
    }

    /// Whether a holder belongs to the group.
    pub(super) fn includes(&self, holder: &InstanceId) -> bool {
        self.is_standalone()
            || self.voters.contains(holder)
            || self.surroundings.siblings.contains(holder)
    }
}
