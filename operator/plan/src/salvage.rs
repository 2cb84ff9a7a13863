//! Decides the steps of a *salvage*, which merges the last writes of a volume that was replaced with its lost node.
//!
//! A temporary server runs on the volume and follows the primary, which fetches the records that it lacks, as from any
//! former primary. That server is not an instance of the resource: it is never promoted, and no plan waits for it.

use tandem_proto::Address;
use tandem_proto::shards::{Assignment, ShardStatus};
use tandem_proto::status::{InstanceStatus, LinkKind};

use crate::group::has_merged;

const DAY_MS: u64 = 86_400_000;
/// Time after the replacement of a volume in which a salvage begins without the user's consent.
pub const BEGINS_WITHIN_MS: u64 = 7 * DAY_MS;
/// Time for which a group keeps the watermarks that late increments need. The extra day lets the last salvage end.
pub const EXPECTED_FOR_MS: u64 = BEGINS_WITHIN_MS + DAY_MS;

/// The state of a salvage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// The volume has no data of this group. Following the primary would overwrite it.
    Foreign,
    /// This partition of the volume has moved since, so the primary cannot take its late writes.
    Moved(u32),
    /// Its server has to be pointed at the primary.
    Unlinked,
    /// The primary is fetching its records.
    Sending,
    /// Nothing is transferred, for this reason.
    Waiting(&'static str),
    /// The group has all its writes.
    Merged,
}

/// The answers of the group that receives the writes.
#[derive(Debug, Clone, PartialEq)]
pub struct Recipients {
    /// Address of the holder of the claim.
    pub address: Address,
    /// Status of that instance.
    pub primary: InstanceStatus,
    /// Status of each replica, if it answers.
    pub replicas: Vec<Option<InstanceStatus>>,
}

/// Compares the shard map on the old volume with the current one. Returns the state of the salvage if a move keeps it
/// from beginning or ending.
///
/// Once its server follows the primary, it has the current map. A move then shows as a copy that is left over, which
/// that server never removes.
///
/// A partition that has come back counts too, because the other shard has closed its origins. One that was arriving may
/// have been served already, because the map is updated after the switch.
pub fn blocked_by_move(volume: &ShardStatus, current: &Assignment) -> Option<Progress> {
    if let Some(number) = volume.leftovers.first() {
        return Some(Progress::Moved(*number));
    }
    let old = volume.assignment.as_ref()?;
    let own = old.shard;
    let mut blocked = None;
    for ((number, before), now) in old.map.numbered().zip(&current.map.partitions) {
        if !before.involves(own) {
            continue;
        }
        let arrivals = u32::from(before.shard != own);
        if now.moves.saturating_sub(before.moves) > arrivals {
            return Some(Progress::Moved(number));
        }
        if now.to.is_some() {
            blocked = Some(Progress::Waiting("one of its partitions is moving"));
        }
    }
    blocked
}

/// Compares the status of the server on the old volume with later ones of its group.
pub fn progress(old: &InstanceStatus, group: &Recipients) -> Progress {
    let primary = &group.primary;
    if !primary.role.is_primary() || !primary.eligible || primary.quorum.is_some() {
        return Progress::Waiting("its group has no intact primary in Async mode");
    }
    if old.cluster_id != primary.cluster_id || old.server_id != primary.server_id {
        return Progress::Foreign;
    }
    if old.epoch > primary.epoch {
        return Progress::Waiting("it knows a later epoch than the primary");
    }
    let has_all =
        |other: &InstanceStatus| has_merged(other, old, old.server_id, primary.epoch.next());
    if !old.role.is_primary() && has_all(primary) {
        // The volume is never read again, so the writes must survive the loss of the primary.
        if group.replicas.is_empty() || group.replicas.iter().flatten().any(has_all) {
            return Progress::Merged;
        }
        return Progress::Waiting("no replica has its writes");
    }
    let is_linked = old.links.iter().any(|link| {
        link.kind == LinkKind::Replica
            && link.host == group.address.host
            && link.port == group.address.port
    });
    if !is_linked || old.epoch < primary.epoch {
        Progress::Unlinked
    } else if old.receivers.iter().any(|it| it.kind == LinkKind::Handover) {
        Progress::Sending
    } else {
        Progress::Waiting("the primary has not fetched its writes; the primary's log says why")
    }
}
