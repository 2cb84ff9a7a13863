//! The new shard's steps: it follows the old one, asks for the partition when it has caught up, and reports its arrival.

use super::group::Member;
use super::layout::Layout;
use super::marks::Handoff;
use crate::Rule;
use std::collections::BTreeMap;
use tandem_proto::shards::{Arrival, ArrivalPhase, Move};
use tandem_proto::{ShardId, StoredDatabase};
use tandem_store::{Database, Place};

/// Iterates over the moves whose data has to be fetched, each with its old shard.
pub fn wanted(layout: &Layout) -> impl Iterator<Item = (Move, ShardId)> {
    layout.numbered().filter_map(|(number, place)| match place {
        Place::Arriving { from } | Place::Due { from } => Some((layout.move_of(number)?, from)),
        _ => None,
    })
}

/// Whether the old shard has stopped serving a partition. It has to be asked all the same, because it may have lost its
/// mark in a failover.
pub fn has_stopped(member: &dyn Member, partition: StoredDatabase) -> bool {
    matches!(member.store().place(partition), Place::Due { .. })
}

/// Names the instance for which this shard has to wait before it asks for a partition whose link has caught up.
pub fn obstacle(member: &dyn Member, database: &Database) -> Option<String> {
    member.group().straggler(database)
}

/// Whether this shard serves a partition whose move is not recorded yet. That waits until it is on disk.
pub fn awaits_sync(layout: &Layout) -> bool {
    layout.entries().any(|(number, entry)| {
        let is_here = matches!(layout.places[number.index()], Place::Here { .. });
        is_here && entry.to == Some(layout.assignment.shard)
    })
}

/// Describes the moves to this shard, if this is a master. The caller knows why a copy waits.
pub(super) fn report(member: &dyn Member, layout: &Layout) -> BTreeMap<u32, Arrival> {
    let mut arrivals = BTreeMap::new();
    for (number, entry) in layout.entries() {
        if entry.to == Some(layout.assignment.shard) && member.is_master() {
            arrivals.insert(number.0, describe(member, layout, number));
        }
    }
    arrivals
}

fn describe(member: &dyn Member, layout: &Layout, partition: StoredDatabase) -> Arrival {
    let arrival = |phase, reason: &str| Arrival {
        phase,
        reason: reason.to_owned(),
        transfer: None,
    };
    match layout.places[partition.index()] {
        Place::Here { .. } if is_durable(member, layout, partition) => {
            arrival(ArrivalPhase::Complete, "")
        }
        Place::Here { .. } => arrival(
            ArrivalPhase::Serving,
            "waiting until all instances of the new shard have it on disk",
        ),
        Place::Due { .. } => arrival(
            ArrivalPhase::Switching,
            "waiting for the instances of the old shard to stop writing",
        ),
        _ => arrival(ArrivalPhase::Copying, ""),
    }
}

/// Whether all instances of this shard have the marks of the move on disk, and therefore every write before them.
///
/// The old shard discards its copy when the move is complete. An instance that is promoted later could no longer fetch
/// what it lacks.
fn is_durable(member: &dyn Member, layout: &Layout, partition: StoredDatabase) -> bool {
    let Some(database) = member.store().get(partition) else {
        return false;
    };
    let handoff = layout.marks.last_handoff(&database.commit().history);
    let Some(Handoff { records, .. }) = handoff else {
        return false;
    };
    let reservations = &member.endpoint().reservations;
    let held = reservations.held_by_group(database, true, member.now());
    let lacking = member
        .group()
        .find_lacking(|it| it.group_holds(partition, &records));
    (held.lacks(&records) == 0 && lacking.is_none()) || member.shards().omits(Rule::Complete)
}
