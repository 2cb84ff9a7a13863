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
use tandem_proto::shards::{Assignment, Move};
use tandem_proto::{InstanceId, ShardId, StoredDatabase};
use tandem_store::mark::{Mark, MoveMark, MoveStep};
use tandem_store::{Database, Lsn, Place, SYSTEM, Store, StoreError};

/// Returns the layout and the new shard, if this is a master whose map orders the move.
pub fn ordered(member: &dyn Member, id: &Move) -> Result<(Arc<Layout>, ShardId), MoveError> {
    require(member.is_master(), "this instance is not a master")?;
    if let Some(layout) = member.shards().layout()
        && let Some(to) = layout.destination(id)
    {
        return Ok((layout, to));
    }
    Err(MoveError::Refused(
        "the map of this shard does not order the move yet".into(),
    ))
}

/// Answers the new shard's hello.
pub fn answer(
    store: &Store,
    hello: &Hello,
    partition: StoredDatabase,
) -> Result<WelcomeDatabase, MoveError> {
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
    intent_lsn: &mut Option<Lsn>,
    mut confirm: impl FnMut() -> Result<(), MoveError>,
) -> Result<(), MoveError> {
    let (layout, to) = ordered(member, id)?;
    if !layout.places[id.partition.index()].is_served() {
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
    refuse_for(member.group().straggler(database))?;
    confirm()?;

    // `Intent` lets a majority close the partition. A shard with several masters does without, because a master cannot
    // tell whether the replicas of another one have it.
    let marks = layout.marks;
    if member.endpoint().quorum.is_member() && member.group().masters.len() == 1 {
        if !marks.has_intent(id.number, &database.commit().history) {
            write_first_mark(member, database, marks.intent(id.number, to))?;
        }
        require_intent_everywhere(member, database, intent_lsn)?;
    }

    // Clients wait from `Leave` until `Closed`, which needs a synced log. This leaves less to sync while they do.
    database.sync()?;
    confirm()?;

    // After an `Intent`, the map can no longer cancel the move.
    let leave = marks.leave(id.number, to, member.group().master_count());
    if marks.has_intent(id.number, &database.commit().history) {
        write_mark(member, database, leave)?;
    } else {
        write_first_mark(member, database, leave)?;
    }
    tracing::info!(partition = id.partition.0, to = to.0, "partition leaves");
    Ok(())
}

/// Refuses a step if it has to wait for the named instance.
fn refuse_for(lacking: Option<String>) -> Result<(), MoveError> {
    match lacking {
        Some(name) => Err(MoveError::Refused(format!("waiting for {name}"))),
        None => Ok(()),
    }
}

/// Fails until every instance has `Intent` on disk.
///
/// Clients keep writing meanwhile, so the replicas might never have synced the current end of the log. The first call
/// therefore notes an LSN that includes the mark, and later calls wait for the same one.
fn require_intent_everywhere(
    member: &dyn Member,
    database: &Database,
    intent_lsn: &mut Option<Lsn>,
) -> Result<(), MoveError> {
    let group = member.group();
    let lsn = *intent_lsn.get_or_insert_with(|| {
        let lsn = database.last_record();
        member.request_sync(database.number, lsn);
        lsn
    });
    refuse_for(group.find_lacking(|it| it.durable_lsn(database.number) >= lsn))?;

    let is_linked = |id: &InstanceId| group.linked.iter().any(|it| it.instance_id == *id);
    require(
        member.endpoint().quorum.are_all_voters(is_linked) && database.committed() >= lsn,
        "waiting for all voters",
    )
}

/// Syncs the partitions that are leaving. A master then writes its last record, once its group has the others. Blocks.
pub fn close(member: &dyn Member) -> Result<(), StoreError> {
    let Some(layout) = member.shards().layout() else {
        return Ok(());
    };
    for database in member.store().selectable() {
        close_if_leaving(member, database, layout.marks)?;
    }
    Ok(())
}

fn close_if_leaving(
    member: &dyn Member,
    database: &Database,
    marks: Marks,
) -> Result<(), StoreError> {
    // A layout is published before the writes stop. Only the database's own state shows that they have.
    let Place::Leaving { number, to } = database.place() else {
        return Ok(());
    };
    assert!(
        number > 0,
        "a partition leaves by a move after its last one"
    );

    // In Async mode, `Intent` alone has stopped the writes. The new shard ignores that mark, so it still needs `Leave`.
    let has_leave = marks.has_leave(number, &database.commit().history);
    if !has_leave && member.is_master() {
        let leave = marks.leave(number, to, member.group().master_count());
        write_mark(member, database, leave)?;
    }

    // Replicas sync too, because their master waits for that.
    let durable_before = database.log.durable();
    let durable = database.make_durable()?;
    if durable > durable_before {
        member.announce();
    }

    let has_intent = marks.has_intent(number, &database.commit().history);
    if !member.is_master() || !agrees_on(member, database, has_intent) {
        return Ok(());
    }
    let closed = marks.closed(number, member.group().server_id);
    let has_closed = closed.is_in(&database.commit().history);
    if has_closed {
        // An earlier call has failed after it had written the mark, for example on a full volume.
        return put_into_effect(member, database, database.last_record());
    }
    write_mark(member, database, closed)
}

/// The report on cancelled moves that a master of the old shard gives the operator.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// The partitions whose move is cancelled, and cannot begin any more.
    pub(super) kept: BTreeSet<u32>,
    /// The new shard of each partition that has a mark although the map orders no move. That would take a master that
    /// is paused across a cancellation. The operator then repeats the order.
    pub(super) departures: BTreeMap<u32, ShardId>,
}

/// Compares the marks of this shard's partitions with the map, if this is a master.
pub(super) fn report(member: &dyn Member, layout: &Layout) -> Report {
    let own = layout.assignment.shard;
    let mut report = Report::default();
    for (number, entry) in layout.entries() {
        if entry.shard != own || !member.is_master() {
            continue;
        }
        // The order matters. Once no other instance can have a mark that is missing here, the local marks are final.
        let database = member.store().get(number).map(Arc::as_ref);
        let is_final = entry.is_cancelled && rules_out_unseen_marks(member, database);
        let last = database.and_then(|it| layout.marks.last_intended(&it.commit().history, own));
        match last.filter(|it| it.number > entry.moves) {
            Some(handoff) if entry.to.is_none() => {
                report.departures.insert(number.0, handoff.to);
            }
            None if is_final => {
                report.kept.insert(number.0);
            }
            _ => {}
        }
    }
    report
}

/// Whether all other instances have the local map, and no record of the partition that is missing here.
fn rules_out_unseen_marks(member: &dyn Member, database: Option<&Database>) -> bool {
    let system = member.store().get(SYSTEM);
    let agrees = |one: &Receiver| {
        system.is_some_and(|it| one.reaches(it)) && database.is_none_or(|it| one.is_within(it))
    };
    member.group().find_lacking(agrees).is_none()
}

/// Writes the mark that begins a move, unless the stored map has cancelled that.
///
/// The layout can be older than the stored map, so the map is read again, and stays locked until the mark is in the
/// log. An instance that has stored a cancellation and has no mark will therefore never write one.
fn write_first_mark(member: &dyn Member, database: &Database, mark: Mark) -> Result<(), MoveError> {
    let Mark::Move(MoveMark {
        number,
        step: MoveStep::Intent { to } | MoveStep::Leave { to, .. },
        ..
    }) = mark
    else {
        unreachable!("a move begins with Intent or Leave, not with {mark:?}");
    };
    let system = member.store().open_stored(SYSTEM)?;
    let locked = system.lock_one(Assignment::KEY, member.stamp())?;
    let stored: Option<Assignment> = member.shards().stored(&locked)?;
    let entry = stored.and_then(|it| it.map.partitions.get(database.number.index()).copied());
    require(
        entry.is_some_and(|it| it.moves + 1 == number && it.to == Some(to) && !it.is_cancelled),
        "the move is being cancelled",
    )?;
    let receipt = database.append_mark(member.stamp(), mark)?;
    drop(locked);
    Ok(put_into_effect(member, database, receipt.lsn)?)
}

/// Writes a further mark of a move that has begun.
fn write_mark(member: &dyn Member, database: &Database, mark: Mark) -> Result<(), StoreError> {
    assert!(
        matches!(mark, Mark::Move(it) if !matches!(it.step, MoveStep::Intent { .. })),
        "a move continues with Leave or Closed, not with {mark:?}"
    );
    let receipt = database.append_mark(member.stamp(), mark)?;
    put_into_effect(member, database, receipt.lsn)
}

/// Hands the mark at this LSN to the links, and updates the place of the partition.
fn put_into_effect(member: &dyn Member, database: &Database, lsn: Lsn) -> Result<(), StoreError> {
    assert_ne!(database.number, SYSTEM, "only partitions move");
    database.flush(lsn)?;
    member.announce();
    member.refresh()
}
