//! The new shard's steps: it follows the old one, asks for the partition when it has caught up, and reports its arrival.

use super::group::Member;
use super::layout::Layout;
use crate::Rule;
use std::collections::BTreeMap;
use tandem_proto::shards::{Arrival, ArrivalPhase, Move};
use tandem_store::{Database, Place};

/// Iterates over the moves whose data has to be fetched, each with its old shard.
pub fn wanted(layout: &Layout) -> impl Iterator<Item = (Move, u32)> {
    layout.numbered().filter_map(|(number, place)| match place {
        Place::Arriving { from } | Place::Due { from } => Some((layout.move_of(number)?, from)),
        _ => None,
    })
}

/// Whether the old shard has stopped serving a partition. It has to be asked all the same, because it may have lost its
/// mark in a failover.
pub fn has_stopped(member: &dyn Member, partition: u32) -> bool {
    matches!(member.store().place(partition), Place::Due { .. })
}

/// Names the instance for which this shard has to wait before it asks for a partition whose link has caught up.
pub fn obstacle(member: &dyn Member, database: &Database) -> Option<String> {
    member.group().straggler(database)
}

/// Describes the moves to this shard, if this is a master. The caller knows why a copy waits.
pub(super) fn report(member: &dyn Member, layout: &Layout) -> BTreeMap<u32, Arrival> {
    let is_durable = |database: &Database| {
        let marks = layout
            .marks
            .last_handoff(&database.commit().history)?
            .records;
        let own = member
            .endpoint()
            .reservations
            .held_by_group(database, true, member.now());
        let lacking = member
            .group()
            .find_lacking(|it| it.group_holds(database.number, &marks));
        Some((own.lacks(&marks) == 0 && lacking.is_none()) || member.shards().omits(Rule::Complete))
    };
    let describe = |number: u32| {
        let is_durable = || member.store().get(number).and_then(|it| is_durable(it));
        let (phase, reason) = match layout.places[number as usize] {
            Place::Here { .. } if is_durable() == Some(true) => (ArrivalPhase::Complete, ""),
            Place::Here { .. } => (
                ArrivalPhase::Serving,
                "waiting until all instances of the new shard have it on disk",
            ),
            Place::Due { .. } => (
                ArrivalPhase::Switching,
                "waiting for the instances of the old shard to stop writing",
            ),
            _ => (ArrivalPhase::Copying, ""),
        };
        let reason = reason.to_owned();
        let arrival = Arrival {
            phase,
            reason,
            transfer: None,
        };
        (number, arrival)
    };
    let moves = layout.assignment.map.numbered();
    let here = moves.filter(|(_, it)| it.to == Some(layout.assignment.shard) && member.is_master());
    here.map(|(number, _)| describe(number)).collect()
}
