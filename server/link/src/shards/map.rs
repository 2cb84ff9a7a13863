//! The shard's side of its exchange with the operator: it takes the map, and reports the progress of its moves.

use super::group::Member;
use super::layout::Layout;
use super::state::Stored;
use super::{MoveError, arrive, discard, leave, require};
use crate::Rule;
use std::cmp::Ordering;
use tandem_proto::ShardId;
use tandem_proto::shards::{Assignment, Partition, ShardStatus};
use tandem_store::{Lsn, SYSTEM, Store};

/// Returns the reply to `TANDEM SHARDS STATUS`, or `None` while a failover could leave the shard without a map. The
/// operator would take that for a loss of its data, once it has seen one.
pub fn status(member: &dyn Member) -> Option<ShardStatus> {
    let shards = member.shards();
    let Some((layout, system)) = shards.layout().zip(member.store().get(SYSTEM)) else {
        return Some(ShardStatus::default());
    };
    let is_lasting = system.committed() >= shards.first_map_lsn().min(system.last_record());
    if !is_lasting && !shards.omits(Rule::FirstMap) {
        return None;
    }
    let leave::Report { kept, departures } = leave::report(member, &layout);
    Some(ShardStatus {
        assignment: Some(Assignment::clone(&layout.assignment)),
        arrivals: arrive::report(member, &layout),
        leftovers: discard::leftovers(member, &layout, true),
        directory_version: Some(shards.directory().map_or(0, |it| it.version)),
        kept,
        departures,
        ..ShardStatus::default()
    })
}

/// Whether an entry of the map can follow another in the shard `own`. One that goes back would make it discard the only
/// copy. Entries of other shards only direct clients.
fn continues(new: &Partition, old: &Partition, own: ShardId) -> bool {
    if !new.involves(own) && !old.involves(own) {
        return true;
    }
    // An order ends only by being completed or taken back, and both are counted.
    let ended_orders = |entry: &Partition| (entry.moves, entry.cancelled);
    match ended_orders(new).cmp(&ended_orders(old)) {
        Ordering::Greater => true,
        Ordering::Equal => new.shard == old.shard && old.to.is_none_or(|to| new.to == Some(to)),
        Ordering::Less => false,
    }
}

/// Stores a map and puts it into effect, unless a newer one is stored. Blocks.
pub fn assign(member: &dyn Member, new: &Assignment) -> Result<(), MoveError> {
    let store = member.store();
    let map = &new.map;
    require(
        map.is_valid() && map.shards.contains_key(&new.shard),
        "the map needs an id, and the address of this shard and of each one that a partition names",
    )?;
    let count = map.partitions.len();
    require(
        count == store.count() as usize,
        format!("the map has {count} partitions; set `databases` to that number"),
    )?;
    match member.shards().layout() {
        Some(layout) => require_successor(member, &layout, new)?,
        None => require_unused(store)?,
    }
    keep(member, new)
}

/// Refuses a map that cannot follow the one in effect.
fn require_successor(
    member: &dyn Member,
    layout: &Layout,
    new: &Assignment,
) -> Result<(), MoveError> {
    let Assignment { shard, map: old } = &*layout.assignment;
    require(
        old.id == new.map.id && *shard == new.shard,
        format!(
            "this is shard {shard} of the cluster {}; start with empty volumes to make it another one",
            old.id
        ),
    )?;
    // A late or repeated map is no error. It will not be stored.
    if new.map.epoch <= old.epoch {
        return Ok(());
    }

    let mut entries = new.map.partitions.iter().zip(&old.partitions);
    require(
        entries.all(|(new, old)| continues(new, old, *shard)),
        "the map takes back a move that this shard knows of; delete the stored map, and the operator recovers it",
    )?;
    for number in discard::leftovers(member, layout, false) {
        require(
            !new.map.partitions[number as usize].involves(new.shard),
            format!("the previous copy of partition {number} is not removed yet; try again"),
        )?;
    }
    Ok(())
}

/// Refuses a first map if the databases have been used as ordinary ones. Their keys would be in the wrong partitions.
fn require_unused(store: &Store) -> Result<(), MoveError> {
    let is_unused = store.selectable().all(|it| it.last_record() == Lsn::ZERO);
    require(
        is_unused && !store.numberings().current().has_swapped(),
        "this instance has data from before it became a shard; start with empty volumes, and use `tandem copy`",
    )
}

/// Stores a map or a directory and puts it into effect, unless a newer one is stored. Blocks.
pub fn keep(member: &dyn Member, new: &impl Stored) -> Result<(), MoveError> {
    let stored = member.shards().store(member.store(), member.stamp(), new);
    stored.map_err(MoveError::NotStored)?;
    member.announce();
    Ok(member.refresh()?)
}
