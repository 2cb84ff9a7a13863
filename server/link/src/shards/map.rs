//! The shard's side of its exchange with the operator: it takes the map, and reports the progress of its moves.

use super::group::Member;
use super::state::Stored;
use super::{MoveError, arrive, discard, leave, require};
use crate::Rule;
use tandem_proto::shards::{Assignment, Partition, ShardStatus};
use tandem_store::SYSTEM;

/// Returns the reply to `TANDEM SHARDS STATUS`, or `None` while a failover could leave the shard without a map. The
/// operator would take that for a loss of its data, once it has seen one.
pub fn status(member: &dyn Member) -> Option<ShardStatus> {
    let shards = member.shards();
    let Some((layout, system)) = shards.layout().zip(member.store().get(SYSTEM)) else {
        return Some(ShardStatus::default());
    };
    let is_lasting = system.committed() >= shards.first_map_lsn().min(system.last_record());
    let (kept, departures) = leave::report(member, &layout);
    (is_lasting || shards.omits(Rule::FirstMap)).then(|| ShardStatus {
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
fn continues(new: &Partition, old: &Partition, own: u32) -> bool {
    let is_same_order = new.shard == old.shard && old.to.is_none_or(|to| new.to == Some(to));
    let (stay, previous) = ((new.moves, new.cancelled), (old.moves, old.cancelled));
    stay > previous
        || (stay == previous && is_same_order)
        || !(new.involves(own) || old.involves(own))
}

/// Stores a map and puts it into effect, unless a newer one is stored. Blocks.
pub fn assign(member: &dyn Member, new: &Assignment) -> Result<(), MoveError> {
    let (store, map) = (member.store(), &new.map);
    require(
        map.is_valid() && map.shards.contains_key(&new.shard),
        "the map needs an id, and the address of this shard and of each one that a partition names",
    )?;
    let count = map.partitions.len();
    require(
        count == store.count() as usize,
        format!("the map has {count} partitions; set `databases` to that number"),
    )?;
    if let Some(layout) = member.shards().layout() {
        let Assignment { shard, map: old } = &*layout.assignment;
        require(
            (&old.id, *shard) == (&map.id, new.shard),
            format!(
                "this is shard {shard} of the cluster {}; start with empty volumes to make it another one",
                old.id
            ),
        )?;
        let mut entries = map.partitions.iter().zip(&old.partitions);
        require(
            map.epoch <= old.epoch || entries.all(|(new, old)| continues(new, old, *shard)),
            "the map takes back a move that this shard knows of; delete the stored map, and the operator recovers it",
        )?;
        for number in discard::leftovers(member, &layout, false) {
            require(
                map.epoch <= old.epoch || !map.partitions[number as usize].involves(new.shard),
                format!("the previous copy of partition {number} is not removed yet; try again"),
            )?;
        }
    } else {
        let is_unused = store.selectable().all(|it| it.last_record() == 0);
        require(
            is_unused && !store.numberings().current().has_swapped(),
            "this instance has data from before it became a shard; start with empty volumes, and use `tandem copy`",
        )?;
    }
    keep(member, new)
}

/// Stores a map or a directory and puts it into effect, unless a newer one is stored. Blocks.
pub fn keep(member: &dyn Member, new: &impl Stored) -> Result<(), MoveError> {
    let stored = member.shards().store(member.store(), member.stamp(), new);
    stored.map_err(MoveError::NotStored)?;
    member.announce();
    Ok(member.refresh()?)
}
