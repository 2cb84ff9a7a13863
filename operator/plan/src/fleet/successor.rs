//! Derives the stage of a move from the observations.
//!
//! A *successor* is a temporary instance that fills the next volume of a replica, its *predecessor*. It is never
//! promoted. The replica keeps its name, because Services, certificates and clients depend on it.
//!
//! ```text
//! Unplaced ─▶ Filling ─▶ Filled ─▶ gets the replica's seat ─▶ the old volume is retired ─▶ HandedOver
//!    └───────────┴─────────┴─▶ Cancelled                      (the point of no return)
//! ```
//!
//! A successor is stopped when it is `Cancelled` or `HandedOver`. The replica then restarts on the filled volume.

use tandem_api::InstanceName;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState};

use super::crowd::{Crowd, needed};
use super::specification::{Fleet, GroupKind, GroupSpec};
use crate::claim::Claim;
use crate::diagnosis::why_silent;
use crate::observed::{InstanceObservation, Observed, defect, is_out_of_space, link_to};

/// Lag up to which a successor has caught up. Under write load, some records are always in flight.
const LAG_MS_MAX: u64 = 2000;
/// The same in records, for a link that is younger than that.
const LAG_RECORDS_MAX: u64 = 10_000;
/// Time without contact with its primary after which a successor is given up.
const UNLINKED_MS_MAX: u64 = 600_000;

/// The successor in a group.
#[derive(Debug)]
pub(super) struct Successor {
    pub(super) name: InstanceName,
    pub(super) predecessor: InstanceName,
    pub(super) stage: Stage,
}

/// Stage of a move. The texts are phrases that follow the name of the successor.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The scheduler has not found a node yet.
    Unplaced(String),
    /// The successor starts, or copies the data.
    Filling(String),
    /// The successor can take the place of the replica.
    Filled,
    /// The successor's volume has become that of the replica.
    HandedOver,
    /// The move cannot succeed, or no longer helps.
    Cancelled(String),
}

/// Whether a move still serves a purpose.
#[derive(Debug, PartialEq, Eq)]
enum Benefit {
    Helps,
    /// An instance is between two pods, and may return to any node.
    Unknown,
    Useless,
}

impl Successor {
    /// Returns the successor in a group with these desired instances, if it has one.
    pub(super) fn find(
        fleet: &Fleet,
        spec: &GroupSpec,
        instances: &[InstanceName],
        observed: &Observed,
    ) -> Option<Self> {
        let (name, seen) = observed.instances.iter().find(|(name, _)| {
            name.is_successor() && name.group() == spec.name.as_str() && !instances.contains(name)
        })?;
        let predecessor = name.predecessor()?;
        let benefit = benefit(fleet, spec, instances, &predecessor, seen, observed);
        let is_placed = seen.placement.node.is_some();
        let silence = why_silent(observed, name, &fleet.timing);
        let claim = observed.claims.get(&spec.name);
        let is_filled = |(status, claim): (&InstanceStatus, &Claim)| {
            // A seat does not go back and forth with the lag.
            let electorate = claim.electorate.as_ref();
            electorate.is_some_and(|it| it.has_seat(&predecessor, status))
                || (benefit == Benefit::Helps && has_caught_up(status, claim, observed))
        };
        let stage = if seen.placement.is_handed_over {
            Stage::HandedOver
        } else if let Some(why) = fault(fleet, seen) {
            Stage::Cancelled(why)
        } else if benefit == Benefit::Useless || (benefit == Benefit::Unknown && !is_placed) {
            // Without a node it has nothing to lose, and could take the room of an instance that restarts.
            Stage::Cancelled("is no longer needed".into())
        } else if !is_placed {
            Stage::Unplaced(silence.unwrap_or_default())
        } else if seen
            .fresh_status(&fleet.timing)
            .zip(claim)
            .is_some_and(is_filled)
        {
            Stage::Filled
        } else {
            Stage::Filling(silence.unwrap_or_else(|| "copies the data".into()))
        };
        Some(Self {
            name: name.clone(),
            predecessor,
            stage,
        })
    }

    /// Returns its name if it should vote in place of its predecessor.
    pub(super) fn voter(&self) -> Option<&InstanceName> {
        matches!(self.stage, Stage::Filled | Stage::HandedOver).then_some(&self.name)
    }

    /// Whether the move is past the wait for a node, which may last for ever.
    pub(super) fn is_under_way(&self) -> bool {
        !matches!(self.stage, Stage::Unplaced(_))
    }

    /// Describes the stage in a sentence without a full stop.
    pub(super) fn progress(&self) -> String {
        let name = &self.name;
        match &self.stage {
            Stage::Unplaced(why) | Stage::Filling(why) => format!("its successor {name} {why}"),
            Stage::Filled => format!("its successor {name} has all data"),
            Stage::HandedOver => format!("it restarts on the volume of its successor {name}"),
            Stage::Cancelled(why) => format!("its successor {name} {why}, and is removed"),
        }
    }
}

/// Returns why a successor cannot become a good replica.
fn fault(fleet: &Fleet, seen: &InstanceObservation) -> Option<String> {
    let placement = &seen.placement;
    if let Some(why) = placement.leaving_reason() {
        return Some(format!("must stop: {why}"));
    }
    if let Some(what) = &placement.outdated {
        return Some(format!("is outdated (changed: {what})"));
    }
    if placement.node.is_some()
        && let Some(trouble) = &placement.trouble
    {
        return Some(format!("does not run: {}", trouble.reason()));
    }
    if seen.is_gone() && !placement.restarts_itself {
        return Some("has ended".into());
    }
    let status = seen.fresh_status(&fleet.timing)?;
    // The end of a large copy can look like a lack of space.
    let is_copying = status
        .links
        .iter()
        .any(|it| it.state == LinkState::FullResync);
    if !is_copying && fleet.timing.is_replacement_due(seen.full_ms) {
        return Some("has no room for the data".into());
    }
    let contacts_ms = status.links.iter().filter_map(|it| it.last_contact_ms);
    if contacts_ms.min().unwrap_or(status.uptime_ms) >= UNLINKED_MS_MAX {
        return Some("cannot reach its primary".into());
    }
    let failed = status.poisoned.then_some("has a failed disk");
    failed.or(defect(status)).map(String::from)
}

fn benefit(
    fleet: &Fleet,
    spec: &GroupSpec,
    instances: &[InstanceName],
    predecessor: &InstanceName,
    successor: &InstanceObservation,
    observed: &Observed,
) -> Benefit {
    let holder = observed.claims.get(&spec.name).map(|it| &it.instance);
    let is_replica = instances.contains(predecessor) && holder != Some(predecessor);
    if !is_replica || spec.kind == GroupKind::Leaving || fleet.maintenance.stops(predecessor) {
        return Benefit::Useless;
    }
    let status = observed.last_status(predecessor);
    if status.is_some_and(is_out_of_space) {
        return Benefit::Helps;
    }
    let has_node = |name: &InstanceName| {
        let seen = observed.instances.get(name);
        seen.is_some_and(|it| it.placement.node.is_some())
    };
    if status.is_none() || !instances.iter().all(has_node) {
        return Benefit::Unknown;
    }
    let names: Vec<&InstanceName> = instances.iter().collect();
    let Some(crowd) = Crowd::among(&names, needed(spec, names.len()), observed) else {
        return Benefit::Useless;
    };
    let node = successor.placement.node.as_deref();
    let zone = successor.placement.zone.as_deref();
    if fleet.timing.spread_delay_ms > 0
        && crowd.instances.contains(&predecessor)
        && node.is_none_or(|node| crowd.is_relieved_by(node, zone))
    {
        Benefit::Helps
    } else {
        Benefit::Useless
    }
}

/// Whether an instance has complete data, and streams from the holder of the claim with little lag.
fn has_caught_up(status: &InstanceStatus, claim: &Claim, observed: &Observed) -> bool {
    let primary = observed.instances.get(&claim.instance);
    let link = primary.and_then(|it| link_to(status, LinkKind::Replica, it));
    status.is_complete()
        && status.epoch == claim.epoch
        && link.is_some_and(|it| it.state == LinkState::Streaming && it.lag_ms <= LAG_MS_MAX)
        && link.is_some_and(|it| it.lag_records <= LAG_RECORDS_MAX)
}
