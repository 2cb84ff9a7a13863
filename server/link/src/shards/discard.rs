//! Removes the copies of partitions that have left. Replicas go first, so that a master knows when a partition can
//! come back.

use super::group::Member;
use super::layout::Layout;
use std::collections::BTreeSet;
use std::sync::Arc;
use tandem_merge::{Origin, VersionVector};
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;
use tandem_store::{Database, SYSTEM, StoreError};

/// Returns the copies that may be removed now. Blocks.
pub fn due(member: &dyn Member) -> Result<Vec<&Arc<Database>>, StoreError> {
    let store = member.store();
    let group = member.group();
    let is_due = |number| {
        !group
            .of_kind(LinkKind::Replica)
            .any(|one| one.has_copy(number))
    };
    let leftovers = store.leftovers().filter(|it| !it.is_resyncing());
    let due: Vec<_> = leftovers.filter(|it| is_due(it.number)).collect();
    if due.is_empty() {
        return Ok(due);
    }
    let Some(system) = store.get(SYSTEM) else {
        return Ok(Vec::new());
    };

    // The marks go with the data. From then on, only the map says that the partition has left, so it must last.
    let end = system.last_record();
    let durable = system.make_durable()?;
    if durable < end || system.committed() < end {
        return Ok(Vec::new());
    }
    member.refresh()?;
    Ok(due)
}

/// Returns the records of a copy that need not be saved, or `None` if that is true of all. `is_own` tells the origins
/// under which this instance has written.
///
/// A move does not wait for an instance that a scale-down has stopped. If that was a primary in Async mode, it may
/// return with acknowledged writes that the new shard lacks.
pub fn passed_on(
    member: &dyn Member,
    database: &Database,
    is_own: impl Fn(&Origin) -> bool,
) -> Option<VersionVector> {
    let layout = member.shards().layout()?;
    let history = database.commit().history.clone();
    if member.endpoint().quorum.is_member()
        || layout.marks.has_left(&history, layout.assignment.shard)
    {
        return None;
    }
    let reported = member.endpoint().reservations.held_by_all(database.number);
    let mut passed = VersionVector::new();
    for (index, _) in history.vv.rows() {
        let origin = history.origins.origin(index)?;
        if is_own(&origin) && !history.ends.contains_key(&origin) {
            passed.raise(index, reported.high(&origin));
        } else {
            passed.raise(index, history.vv.high(index));
        }
    }
    (!history.vv.reached_by(&passed)).then_some(passed)
}

/// Removes the copies that are [`due`], once no command uses them. Afterwards, even after an error, the links have to
/// repeat their handshakes. Blocks.
pub fn run(due: &[&Arc<Database>]) -> Result<(), StoreError> {
    for database in due {
        assert_ne!(database.number, SYSTEM, "the map is never discarded");
        // The layout may have changed since the copy became due.
        if database.is_leftover() {
            tracing::info!(
                partition = database.number.0,
                "removing a partition that has left"
            );
            database.discard()?;
        }
    }
    Ok(())
}

/// Returns the absent partitions of which this instance, a replica or another master has a copy. With `is_cautious`,
/// an instance that is not linked counts as having all that were ever here.
pub(super) fn leftovers(member: &dyn Member, layout: &Layout, is_cautious: bool) -> BTreeSet<u32> {
    let group = member.group();
    let is_unknown = is_cautious && group.find_lacking(|_| true).is_some();
    let has_copy = |number: &StoredDatabase| {
        let own = member.store().get(*number);
        own.is_some_and(|it| is_unknown || it.is_leftover())
            || group.linked.iter().any(|it| it.has_copy(*number))
    };
    let absent = layout.numbered().filter(|(_, place)| place.is_absent());
    let kept = absent.map(|(number, _)| number).filter(has_copy);
    kept.map(|number| number.0).collect()
}
