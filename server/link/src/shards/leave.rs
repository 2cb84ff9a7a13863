//! The old shard's steps: it sends the partition, and writes the marks that give it away.

use super::group::{Member, agrees_on};
use super::layout::Layout;
use super::marks::Marks;
use super::state::Stored as _;
use super::{MoveError, require};
use crate::Hello;
use crate::message::WelcomeDatabase;
use crate::source::{Receiver, answer_database};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tandem_merge::Origin;
use tandem_proto::shards::{Assignment, Move};
use tandem_store::{Database, Place, SYSTEM, Store, StoreError};

/// Returns the layout and the new shard, if this is a master whose map orders the move.
pub fn ordered(member: &dyn Member, id: &Move) -> Result<(Arc<Layout>, u32), MoveError> {
    require(member.is_master(), "this instance is not a master")?;
    let layout = member.shards().layout();
    let layout = layout.filter(|it| it.move_of(id.partition).as_ref() == Some(id));
    let found = layout.and_then(|layout| {
        let entry = layout.assignment.map.partitions[id.partition as usize];
        let to = entry
            .to
            .filter(|_| entry.shard == layout.assignment.shard)?;
        Some((layout, to))
    });
    found.ok_or_else(|| {
        MoveError::Refused("the map of this shard does not order the move yet".into())
    })
}

/// Answers the new shard's hello.
pub fn answer(store: &Store, hello: &Hello, partition: u32) -> Result<WelcomeDatabase, MoveError> {
    let [theirs, ..] = &hello.databases[..] else {
        return Err(MoveError::Refused("the hello names no database".into()));
    };
    Ok(answer_database(store, hello, partition, theirs, false)?)
}

/// Stops serving a partition, unless its clients would have to wait long for the new shard, which is `receiver`.
/// `intent_lsn` lasts as long as its session. `confirm` can object, early and again at the last moment. Blocks.
pub fn give(
    member: &dyn Member,
    id: &Move,
    receiver: Option<&Receiver>,
    intent_lsn: &mut Option<u64>,
    mut confirm: impl FnMut() -> Result<(), MoveError>,
) -> Result<(), MoveError> {
    let (layout, to) = ordered(member, id)?;
    if !layout.places[id.partition as usize].is_served() {
        return Ok(());
    }
    let database = member.store().open_stored(id.partition)?;
    require(
        receiver.is_some_and(|it| it.is_near(database)),
        "the copy has not caught up with the writes",
    )?;
    require(
        !database.is_resyncing(),
        "waiting for a copy from another cluster",
    )?;
    if let Some(name) = member.group().straggler(database) {
        return Err(MoveError::Refused(format!("waiting for {name}")));
    }
    confirm()?;
    // A master cannot tell whether the replicas of another one have `Intent`.
    if member.endpoint().quorum.is_member() && member.group().masters.len() == 1 {
        spread_intent(member, database, layout.marks, id, to, intent_lsn)?;
    }
    // This leaves less to sync while clients wait.
    database.sync()?;
    confirm()?;
    let leave = layout
        .marks
        .leave(id.number, to, member.group().masters.len());
    if layout
        .marks
        .intents()
        .handoff(id.number, &database.commit().history)
        .is_some()
    {
        mark(member, database, leave)?;
    } else {
        first_mark(member, database, (id, to), leave)?;
    }
    tracing::info!(partition = id.partition, to, "partition leaves");
    Ok(())
}

/// Writes `Intent`, and fails until every instance has it on disk.
fn spread_intent(
    member: &dyn Member,
    database: &Database,
    marks: Marks,
    id: &Move,
    to: u32,
    intent_lsn: &mut Option<u64>,
) -> Result<(), MoveError> {
    let (group, quorum) = (member.group(), &member.endpoint().quorum);
    let intents = marks.intents();
    if intents
        .handoff(id.number, &database.commit().history)
        .is_none()
    {
        first_mark(member, database, (id, to), intents.leave(id.number, to, 1))?;
    }
    let lsn = *intent_lsn.get_or_insert_with(|| {
        let lsn = database.last_record();
        member.request_sync(database.number, lsn);
        lsn
    });
    if let Some(name) = group.find_lacking(|it| it.durable_lsn(database.number) >= lsn) {
        return Err(MoveError::Refused(format!("waiting for {name}")));
    }
    let is_linked = |id: &str| group.linked.iter().any(|it| it.instance_id == id);
    require(
        quorum.are_all_voters(is_linked) && database.committed() >= lsn,
        "waiting for all voters",
    )
}

/// Syncs the partitions that are leaving. A master then writes its last record, once its group has the others. Blocks.
pub fn close(member: &dyn Member) -> Result<(), StoreError> {
    let Some(layout) = member.shards().layout() else {
        return Ok(());
    };
    for database in member.store().selectable() {
        // Unlike the layout, the database's own state shows that its writes have stopped.
        let Place::Leaving { number, to } = database.place() else {
            continue;
        };
        let has_only_intent = layout
            .marks
            .handoff(number, &database.commit().history)
            .is_none();
        if has_only_intent && member.is_master() {
            mark(
                member,
                database,
                layout.marks.leave(number, to, member.group().masters.len()),
            )?;
        }
        let durable = database.log.durable();
        if database.sync()? > durable {
            member.announce();
        }
        let intent = layout
            .marks
            .intents()
            .handoff(number, &database.commit().history);
        if member.is_master() && agrees_on(member, database, intent.is_some()) {
            mark(
                member,
                database,
                layout.marks.closed(number, member.group().server_id),
            )?;
        }
    }
    Ok(())
}

/// Returns the partitions whose move is cancelled and cannot begin any more, and those that have a mark although the map
/// orders no move. The latter would take a master that is paused across a cancellation; the operator then repeats the
/// order.
pub(super) fn report(member: &dyn Member, layout: &Layout) -> (BTreeSet<u32>, BTreeMap<u32, u32>) {
    let (store, own, mut kept, mut departures) = (
        member.store(),
        layout.assignment.shard,
        BTreeSet::new(),
        BTreeMap::new(),
    );
    for (number, entry) in layout
        .assignment
        .map
        .numbered()
        .filter(|(_, it)| it.shard == own && member.is_master())
    {
        let (database, system) = (store.get(number), store.get(SYSTEM));
        let agrees = |one: &Receiver| {
            system.is_some_and(|it| one.reaches(it)) && database.is_none_or(|it| one.is_within(it))
        };
        let is_final = entry.is_cancelled && member.group().find_lacking(agrees).is_none();
        let last = database.and_then(|it| layout.marks.last_intended(&it.commit().history, own));
        match last.filter(|it| it.number > entry.moves) {
            Some(handoff) if entry.to.is_none() => drop(departures.insert(number, handoff.to)),
            None if is_final => drop(kept.insert(number)),
            _ => {}
        }
    }
    (kept, departures)
}

/// Writes the mark that begins a move, unless the stored map has cancelled that.
fn first_mark(
    member: &dyn Member,
    database: &Database,
    (id, to): (&Move, u32),
    mark: Origin,
) -> Result<(), MoveError> {
    let locked = member
        .store()
        .open_stored(SYSTEM)?
        .lock_one(Assignment::KEY, member.stamp())?;
    let stored: Option<Assignment> = member.shards().stored(&locked)?;
    let entry = stored.and_then(|it| it.map.partitions.get(id.partition as usize).copied());
    require(
        entry.is_some_and(|it| {
            (it.moves + 1, it.to, it.is_cancelled) == (id.number, Some(to), false)
        }),
        "the move is being cancelled",
    )?;
    let receipt = database.append_heartbeat(member.stamp(), false, &[mark])?;
    drop(locked);
    Ok(announce(member, database, receipt.lsn)?)
}

fn mark(member: &dyn Member, database: &Database, mark: Origin) -> Result<(), StoreError> {
    let receipt = database.append_heartbeat(member.stamp(), false, &[mark])?;
    announce(member, database, receipt.lsn)
}

fn announce(member: &dyn Member, database: &Database, lsn: u64) -> Result<(), StoreError> {
    database.flush(lsn)?;
    member.announce();
    member.refresh()
}
