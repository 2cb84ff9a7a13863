//! Heartbeats: empty records that show other members that a writer is alive, written only when some member needs one.
//! Settled heartbeats close the group's earlier origins (merge model, rules 10 and 11).

use super::handle::Links;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use tandem_instance::Instance;
use tandem_instance::identity::Meta;
use tandem_link::reservations::Removed;
use tandem_merge::origin::Heir;
use tandem_merge::{Origin, OriginIndex, Stamp};
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::database::Commit;
use tandem_store::{Database, StoreError};

/// Statistics since the start.
#[derive(Debug, Default)]
pub struct HeartbeatCounts {
    heartbeats: AtomicU64,
    closed: AtomicU64,
}

impl HeartbeatCounts {
    /// Returns the number of heartbeats.
    pub fn heartbeats(&self) -> u64 {
        self.heartbeats.load(Ordering::Relaxed)
    }

    /// Returns the number of origins that were closed.
    pub fn closed(&self) -> u64 {
        self.closed.load(Ordering::Relaxed)
    }
}

/// Writes the required heartbeats. To be called at least once a second. `awaited` contains databases in
/// which the removal of expired keys or a claim to a string needs one. Returns whether any was written.
pub fn write(
    instance: &Instance,
    links: &Links,
    awaited: &BTreeSet<StoredDatabase>,
    counts: &HeartbeatCounts,
) -> bool {
    if !instance.is_writable() {
        return false;
    }
    let meta = instance.meta();
    // The writer has all records of the instances in its group.
    let settled = meta
        .siblings
        .iter()
        .all(|sibling| links.holds_all_of(&sibling.instance_id));
    let removed = links.removed();
    let marks = instance.shards.layout().map(|it| it.marks);
    let mut wrote = false;
    // After a failover, a swap may have arrived in only one of its databases. A failure to open is retried.
    let numberings = instance.store.numberings();
    for stored in numberings.current().moved() {
        drop(instance.store.database(stored));
    }
    for database in instance.store.opened() {
        review_heir(instance, &meta, database, settled);
        let (closes, asked) = if settled {
            let commit = database.commit();
            let former = marks.map(|it| it.former_masters(&commit.history));
            let former = former.unwrap_or_default();
            let closes = closable(&commit, &meta, &removed, &former, database);
            let (history, own) = (&commit.history, commit.own());
            let is_awaited = own.is_some_and(|own| history.is_settlement_awaited(own));
            let is_unsettled = own.is_some_and(|own| !history.is_settled(own));
            drop(commit);
            // Expired keys are only removed after this origin has written a settled heartbeat. It does so before any
            // key expires, because an instance of the group may be absent by then.
            let is_alone = meta.siblings.is_empty() && !instance.is_shared();
            let holds_up_expiry = is_unsettled && !is_alone && database.cells.has_expiries();
            (closes, is_awaited || holds_up_expiry)
        } else {
            (Vec::new(), false)
        };
        let is_awaited = database.take_owed_heartbeat()
            || awaited.contains(&database.number)
            || numberings.missing_in(database.number).is_some();
        if !(asked || !closes.is_empty() || is_awaited) {
            continue;
        }
        match write_heartbeat(database, instance.clock.now(), settled, &closes) {
            Ok(()) => {
                wrote = true;
                counts.heartbeats.fetch_add(1, Ordering::Relaxed);
                counts
                    .closed
                    .fetch_add(closes.len() as u64, Ordering::Relaxed);
            }
            Err(error) => tracing::debug!(
                error = &error as &dyn std::error::Error,
                database = database.number.0,
                "heartbeat not written"
            ),
        }
    }
    wrote
}

/// Makes the local origin the heir of its group once it is settled (rule 18). It stays the heir while a replica is
/// absent: if that one was promoted, it cannot settle without this instance.
fn review_heir(instance: &Instance, meta: &Meta, database: &Database, settled: bool) {
    let commit = database.commit();
    let origins = &commit.history.origins;
    let Some(origin) = commit.own().and_then(|own| origins.origin(own)) else {
        return;
    };
    let is_heir = origins.heir().is_some_and(|heir| heir.origin == origin);
    drop(commit);
    if !settled && !is_heir {
        return;
    }
    let is_shared = instance.is_shared();
    let groups = meta.groups();
    let mut members = groups.clone();
    members.extend(instance.members_of(database.number));
    // The source of a duplication may not count this group as a member, and then is the first one itself.
    let is_first = members == groups && groups.first() == Some(&meta.server_id);
    database.set_heir(Heir {
        origin,
        members,
        is_shared,
        is_first,
    });
}

fn write_heartbeat(
    database: &Database,
    now: Stamp,
    settled: bool,
    closes: &[Origin],
) -> Result<(), StoreError> {
    let receipt = database.append_heartbeat(now, settled, closes)?;
    if settled {
        database.note_news();
    }
    database.flush(receipt.lsn)
}

/// Returns the origins that this group has to close: previous origins of this instance, with any server id; origins of
/// the group with a lower epoch; and origins of groups that were removed here, unless they know of the removal. The
/// server id alone is not sufficient, because another group with the same id may write under the current epoch. All
/// records of a removed group came through this instance. So did those of the `former` masters of a partition.
///
/// While late writes are expected, the group's origins of lower epochs stay open. A late increment carries its origin's
/// total, so without the watermark of a reset, the counter would regain all earlier increments too (rule 9). The writer
/// is settled nevertheless, so that expiry does not wait for a volume that may never return.
fn closable(
    commit: &Commit,
    meta: &Meta,
    removed: &Removed,
    former: &BTreeSet<ServerId>,
    database: &Database,
) -> Vec<Origin> {
    let history = &commit.history;
    let Some(own) = commit.own() else {
        return Vec::new();
    };
    let was_removed = |index: OriginIndex, origin: &Origin| {
        let frontiers = removed.get(&origin.server_id);
        let frontier = frontiers
            .and_then(|frontiers| frontiers.get(&database.number))
            .filter(|frontier| frontier.knows(origin));
        let context = history.last_context(index);
        let seen = frontier.zip(context);
        seen.is_some_and(|(frontier, seen)| !frontier.is_reached_by(&history.origins, seen))
    };
    let is_superseded =
        |origin: &Origin| origin.server_id == meta.server_id && origin.epoch < meta.writer_epoch;
    let mut lives: Vec<Origin> = meta.lives.iter().copied().map(Origin::from).collect();
    // A partition that has returned has origins of the current life too. The history leaves out the one in use.
    lives.push(Origin {
        server_id: meta.server_id,
        epoch: meta.writer_epoch,
        incarnation: meta.incarnation,
    });
    let is_ended = |origin: &Origin| {
        is_superseded(origin)
            || lives
                .iter()
                .any(|life| is_origin_of(origin, life, database))
            || (former.contains(&origin.server_id) && !meta.groups().contains(&origin.server_id))
    };
    history.closable(own, |index, origin| {
        let stays_open = meta.expects_late_writes && is_superseded(origin);
        !stays_open && (is_ended(origin) || was_removed(index, origin))
    })
}

/// Whether the instance has written under `origin` while it had the origin `life`, in this or an earlier
/// [stay](tandem_store::Place::stay) of the database.
fn is_origin_of(origin: &Origin, life: &Origin, database: &Database) -> bool {
    let stay = origin.incarnation ^ life.incarnation;
    origin.server_id == life.server_id
        && origin.epoch == life.epoch
        && stay <= database.place().stay()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tandem_config::Config;
    use tandem_instance::base::machine::Machine;
    use tandem_proto::Epoch;
    use tandem_store::tree::Engine;
    use tandem_store::{Options, Store};

    #[test]
    fn only_origins_that_have_certainly_ended_are_closed() {
        let directory = tempfile::tempdir().unwrap();
        let machine = Machine::default();
        let engine = Engine::new(8 << 20, 64);
        let root = directory.path();
        let store = Store::open(
            root,
            1,
            Arc::clone(&machine.disk),
            engine,
            Options::default(),
            |_, _| {},
        );
        let instance = Instance::new(store.unwrap(), Config::default(), machine, root).unwrap();
        instance.join_group(ServerId(1), &[]).unwrap();
        let database = Arc::clone(instance.store.database(StoredDatabase(0)).unwrap().unwrap());
        let write = |origin: Origin| {
            let mut commit = database.commit();
            let index = commit.history.origins.intern(origin);
            commit.history.vv.raise(index, 1);
        };
        let origin = |server_id, epoch, incarnation| Origin {
            server_id: ServerId(server_id),
            epoch: Epoch(epoch),
            incarnation,
        };
        let earlier = instance.become_writer(Epoch(3)).unwrap();
        write(earlier);
        instance.suspend();
        // The epoch remains the same after a restart.
        write(instance.resume_writer(Epoch(3)).unwrap());
        let (superseded, newer) = (origin(1, 2, 5), origin(1, 4, 5));
        let (twin, peer) = (origin(1, 3, 5), origin(2, 1, 5));
        for one in [superseded, newer, twin, peer] {
            write(one);
        }
        let found = || -> BTreeSet<Origin> {
            let meta = instance.meta();
            let commit = database.commit();
            let (removed, former) = (Removed::new(), BTreeSet::new());
            let found = closable(&commit, &meta, &removed, &former, &database);
            found.into_iter().collect()
        };
        assert_eq!(found(), BTreeSet::from([earlier, superseded]));

        let last = instance.meta();
        instance.join_group(ServerId(7), &[]).unwrap();
        let under_the_old_id = origin(1, last.writer_epoch.0, last.incarnation);
        assert_eq!(found(), BTreeSet::from([earlier, under_the_old_id]));
    }
}
