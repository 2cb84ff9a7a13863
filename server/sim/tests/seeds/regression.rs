//! Faults that seeds have found, each as a sequence of events on a [stage](crate::stage). A test first asserts that the
//! world has reached its case, and then checks the outcome.

use crate::call::{Command, Nomination, OPERATOR};
use crate::instance::{Obstacle, Pause};
use crate::link::Link;
use crate::settings::{ElectionSettings, QuorumSettings, Settings};
use crate::unrest::Channel;
use crate::world::World;
use std::path::Path;
use tandem_link::quorum::{Barrier, CALL_TIMEOUT_MS_MIN, Passage};
use tandem_link::role::Role;
use tandem_link::{Frontier, FullMode};
use tandem_proto::status::quorum::{Authority, Voters};
use tandem_proto::status::{LinkKind, LinkState};
use tandem_proto::{Epoch, ServerId, ShardId, StoredDatabase};
use tandem_sim::disk::Crash;
use tandem_store::Place;

/// The first instance, which begins as the primary.
const A: usize = 0;
const B: usize = 1;
const C: usize = 2;
/// End of a fault that lasts until the test heals it.
const EVER: u64 = u64::MAX;

/// Lets an instance stand for an epoch of a quorum of all instances, and waits until it has won.
#[track_caller]
fn elect(world: &mut World, at: usize, epoch: u64) {
    let all = 0..world.instances.len();
    let nomination = Nomination {
        epoch: Epoch(epoch),
        voters: Voters {
            version: 1,
            current: all.clone().map(|it| world.name(it)).collect(),
            earlier: Vec::new(),
        },
        first: None,
        ballot_timeout_ms: CALL_TIMEOUT_MS_MIN,
        from: all.filter(|it| *it != at).collect(),
        authority: Authority::Appointment,
    };
    world.call((OPERATOR, at), vec![Command::Lead(nomination)], 1_000);
    world.reach("the candidate has won", |it| {
        it.instances[at].quorum().leading().is_some()
    });
}

/// Returns a pair whose former primary `A` has writes that its successor `B` lacks. `A` has no role.
fn with_former_primary_ahead() -> World {
    let mut world = World::replicating(2);
    for line in ["INCR shared"; 20] {
        world.write(A, line);
        world.reach("the replica has the write", |it| !it.lacks(B, A));
    }
    world.cut(A, B, EVER);
    world.write(A, "SET lease 1 PX 60000");
    world.order(A, &Command::Demote { epoch: Epoch(1) });
    world.idle(100);
    world.heal();
    assert!(world.lacks(B, A));
    world
}

#[test]
fn a_failover_during_the_change_to_quorum_mode_keeps_the_writes_of_async_mode() {
    let mut world = World::replicating(3);
    world.jam(Channel::Links, B, A, EVER);
    world.jam(Channel::Links, C, A, EVER);
    world.write(A, "SET acknowledged 1");
    let acknowledged = Frontier::of(&world.database(A));
    elect(&mut world, A, 2);
    world.cut(A, B, EVER);
    world.cut(A, C, EVER);
    elect(&mut world, B, 3);
    world.attach(C, B, 3);
    world.reach("the successor leads without the write", |it| {
        let has_never_led = matches!(it.instances[A].role.role(), Role::Elected(_));
        has_never_led && it.instances[B].own().is_some() && it.lacks(B, A)
    });

    world.heal();
    world.attach(A, B, 3);
    world.reach("the successor has merged the write", |it| {
        Frontier::of(&it.database(B)).lacks(&acknowledged) == 0
    });
}

#[test]
fn a_replica_that_leaves_quorum_mode_voids_its_waiting_replies() {
    let mut world = World::replicating(3);
    elect(&mut world, A, 2);
    world.reach("the leader writes", |it| it.instances[A].own().is_some());
    world.cut(A, B, EVER);
    world.cut(A, C, EVER);
    world.write(A, "SET uncommitted 1");
    world.attach(A, B, 3);
    let instance = &world.instances[A];
    let generation = instance.quorum().generation();
    let reply = Barrier::new(instance.store(), generation, world.uptime_ms(A));
    world.appoint(B, 3);
    world.idle(100);
    assert_eq!(world.instances[A].passage(&reply), Passage::Pending);

    world.heal();
    world.reach("the replica has left quorum mode", |it| {
        !it.instances[A].quorum().is_member()
    });
    assert_eq!(world.instances[A].passage(&reply), Passage::Void);
}

#[test]
fn a_replica_that_is_ahead_and_connects_before_the_promotion_hands_over_its_writes() {
    let mut world = with_former_primary_ahead();
    world.order(B, &Command::Demote { epoch: Epoch(1) });
    world.attach(A, B, 1);
    world.reach("the replica streams, and is still ahead", |it| {
        it.shows(A, B, LinkState::Streaming) && it.lacks(B, A)
    });

    world.appoint(B, 2);
    world.reach("the primary has the writes", |it| !it.lacks(B, A));
}

#[test]
fn a_replica_that_is_ahead_and_connects_during_an_earlier_handover_gets_another() {
    let mut world = World::replicating(3);
    world.cut(A, B, EVER);
    world.write(A, "SET early 1");
    world.reach("one replica has the write", |it| !it.lacks(C, A));
    world.appoint(B, 2);

    // The source sends all that it has, and the network then holds the handover up.
    let is_handover = |link: &Link| link.is(LinkKind::Handover, B, C);
    world.instances[B].ahead.insert(C);
    world.reach("the handover has begun", |it| {
        it.links.iter().any(is_handover)
    });
    world.instances[B].pause = Some((Pause::Disk, EVER));
    world.idle(300);
    let held_up: Vec<Link> = world.links.extract_if(.., |it| is_handover(it)).collect();
    world.jam(Channel::Links, B, C, EVER);
    world.instances[B].pause = None;

    world.write(A, "SET late 1");
    world.reach("the replica has the late write", |it| !it.lacks(C, A));
    world.attach(C, B, 2);
    world.reach("the replica has connected during the handover", |it| {
        it.shows(C, B, LinkState::Streaming) && it.instances[B].pulls.contains_key(&C)
    });
    world.instances[C].pause = Some((Pause::Process, EVER));
    world.links.extend(held_up);
    world.reach("the handover has ended without the late write", |it| {
        !it.instances[B].collected.is_empty() && it.lacks(B, C)
    });

    world.instances[C].pause = None;
    world.heal();
    world.reach("the primary has the late write", |it| !it.lacks(B, C));
}

#[test]
fn a_damaged_replica_that_is_ahead_is_repaired_after_its_handover() {
    let mut world = with_former_primary_ahead();
    world.appoint(B, 2);
    // Else the start would repair the log from the ring.
    world.database(A).sync().unwrap();
    world.stop(A, Crash::Process);
    let instance = &mut world.instances[A];
    let segments = instance.disk.files_in(Path::new("data/db0/log"));
    let length = instance.disk.bytes(&segments[1]).unwrap().len();
    // Some entries are no records.
    (length / 2..length).for_each(|offset| instance.disk.flip(&segments[1], offset, 1));
    instance.is_damaged = true;
    instance.has_hidden_damage = true;
    let has_holes = |it: &World| it.instances[A].obstacle() == Some(Obstacle::Holes);
    world.reach("the former primary has holes, and is ahead", |it| {
        has_holes(it) && it.lacks(B, A)
    });
    world.attach(A, B, 2);
    world.reach("the primary has put off the repair", |it| {
        has_holes(it) && it.shows(A, B, LinkState::Streaming)
    });

    world.reach("the replica is repaired", |it| {
        it.instances[A].obstacle().is_none() && !it.lacks(B, A)
    });
}

#[test]
fn a_primary_neither_settles_nor_closes_an_origin_while_it_refuses_a_replica_that_is_ahead() {
    let mut world = with_former_primary_ahead();
    let former = world.instances[A].identity.latest_life().unwrap();
    let settles_and_closes = |world: &mut World| {
        let database = world.database(B);
        world.sweep(B, &database).unwrap();
        let commit = database.commit();
        let is_settled = commit.history.is_settled(commit.own().unwrap());
        (is_settled, commit.history.ends.contains_key(&former))
    };
    world.appoint(B, 2);
    world.write(B, "SET session 1 PX 60000");
    world.jam(Channel::Links, B, A, EVER);
    world.attach(A, B, 2);
    let mode = FullMode::Rescue;
    world.order(A, &Command::Resync { source: B, mode });
    world.reach("the replica is linked, and refused", |it| {
        let mut links = it.links.iter();
        let is_linked = links.any(|link| link.source == B && link.attached().is_some());
        is_linked && it.instances[A].dials[&B].reason.contains("handover first")
    });
    assert_eq!(settles_and_closes(&mut world), (false, false));

    world.heal();
    world.reach("the replica has handed over, and streams", |it| {
        !it.lacks(B, A) && !it.lacks(A, B) && it.shows(A, B, LinkState::Streaming)
    });
    assert_eq!(settles_and_closes(&mut world), (true, true));
}

#[test]
fn the_position_of_a_new_database_without_origins_does_not_break_the_link() {
    let mut world = World::unmanaged(2);
    world.attach(B, A, 0);
    world.reach("the replica streams", |it| {
        it.shows(B, A, LinkState::Streaming)
    });
    let database = world.database(A);
    world.reach("the source sends the database", |it| {
        let mut receivers = it.links.iter().filter_map(Link::attached);
        receivers.any(|one| one.acknowledged(&database).is_some())
    });

    // The source reports its positions several times a second. A broken link fails the step.
    world.idle(2_000);
    assert!(database.commit().history.origins.is_empty());
    assert_eq!(world.instances[B].databases().count(), 0);
    assert!(world.shows(B, A, LinkState::Streaming));
}

#[test]
fn the_record_that_marks_a_removal_survives_a_power_failure() {
    let mut world = World::replicating(1);
    let database = world.database(A);
    let now = world.instances[A].now(world.now_ms);
    let mark = Frontier::after_heartbeat(&database, now).unwrap();
    world.write(A, "SET unsynced 1");
    database.flush_all().unwrap();
    drop(database);

    world.stop(A, Crash::Process);
    // The power failure takes all that was not synced, and so the last write.
    world.instances[A].disk.crash(Crash::Power, &mut |_| 0);
    world.start(A).unwrap();
    assert_eq!(Frontier::of(&world.database(A)), mark);
}

/// Removes a member of a hub while another one is still without its last write.
#[track_caller]
fn assert_listed_until_the_last_write(has_relay: bool) {
    const HUB: usize = 0;
    let mut world = World::formed(Settings {
        has_relay,
        ..Settings::for_stage(&[1, 1, 1])
    });
    let lists = |it: &World, at: usize| it.instances[at].identity.members.contains(&ServerId(3));
    world.jam(Channel::Links, B, HUB, EVER);
    world.write(C, "SET last 1");
    world.begin_removal(C);
    world.reach("the hub has removed the member", |it| !lists(it, HUB));
    for _ in 0..20 {
        world.idle(100);
        assert!(world.lacks(B, HUB));
        assert!(lists(&world, B), "the last write has not arrived");
    }

    world.heal();
    world.reach("the member is forgotten", |it| !lists(it, B));
}

#[test]
fn the_operator_lists_a_removed_member_until_its_last_writes_have_arrived() {
    assert_listed_until_the_last_write(false);
}

#[test]
fn the_relay_lists_a_removed_member_until_its_last_writes_have_arrived() {
    assert_listed_until_the_last_write(true);
}

#[test]
fn an_update_replaces_a_former_primary_only_after_the_nodes_have_stopped_routing_to_it() {
    let mut world = World::formed(Settings {
        elections: Some(ElectionSettings::default()),
        ..Settings::for_stage(&[2])
    });
    let rw_target = |it: &World| it.operator.as_ref().unwrap().rw_target();
    let is_outdated = |it: &World, at: usize| it.operator.as_ref().unwrap().pods[at].is_outdated;
    assert_eq!(rw_target(&world), Some(A));
    world.operator.as_mut().unwrap().pods[A].is_outdated = true;
    world.reach("-rw has moved", |it| rw_target(it) == Some(B));
    let moved_ms = world.now_ms;

    world.reach("the former primary is replaced", |it| !is_outdated(it, A));
    // Nodes update their rules once a second.
    let waited_ms = world.now_ms - moved_ms;
    assert!(waited_ms > 1_000, "it was replaced after {waited_ms} ms");
}

#[test]
fn a_scale_down_does_not_wait_for_a_former_voter_with_a_failed_disk() {
    const SURPLUS: usize = 3;
    let mut world = World::formed(Settings {
        quorum: Some(QuorumSettings::default()),
        segment_bytes: 100_000,
        ..Settings::for_stage(&[4])
    });
    let starts = world.report.starts;
    // Only a failed sync of records poisons the log, so the next write must create no file.
    world.write(A, "SET first 1");
    world.reach("all have the first write", World::has_converged);
    // The ring fails first.
    world.instances[SURPLUS].disk.fail_syncs(2);
    world.write(A, "SET last 1");
    world.reach("the last voter has a failed disk", |it| {
        it.instances[SURPLUS].obstacle() == Some(Obstacle::Poisoned)
    });

    world.scale(0, 3);
    world.reach("the scale-down has ended", World::has_converged);
    assert_eq!(world.report.starts, starts, "no restart has repaired it");
}

#[test]
fn the_failed_log_of_a_partition_that_has_left_is_reported() {
    let mut world = World::replicating(1);
    let database = world.database(A);
    world.write(A, "SET unsynced 1");
    database.flush_all().unwrap();
    let instance = &world.instances[A];
    instance
        .store()
        .set_place(StoredDatabase(0), Place::Absent { owner: ShardId(1) });
    instance.disk.fail_syncs(1);
    assert!(database.sync().is_err());
    assert_eq!(instance.databases().count(), 0, "the partition has left");

    assert!(world.status(A).poisoned);
}

/// Returns the number of expired keys that an instance removes. The first pass may only write a heartbeat.
fn sweep_at(world: &mut World, at: usize) -> u64 {
    let database = world.database(at);
    let before = world.report.swept;
    for _ in 0..2 {
        world.sweep(at, &database).expect("a sweep");
    }
    world.report.swept - before
}

#[test]
fn a_replica_of_a_replica_waits_for_the_last_renewal_of_the_primary() {
    let mut world = chain();
    world.write(A, "SET other 1 PX 3000");
    world.reach("the chain has both keys", |it| !it.lacks(C, A));
    world.cut(A, B, EVER);
    world.cut(A, C, EVER);
    world.write(A, "PERSIST lease");
    world.order(A, &Command::Demote { epoch: Epoch(1) });

    world.appoint(C, 2);
    world.attach(B, C, 2);
    world.idle(5_000);
    assert_eq!(sweep_at(&mut world, C), 0);

    world.heal();
    world.attach(A, C, 2);
    world.idle(2_000);
    assert_eq!(sweep_at(&mut world, C), 1, "only the other key is removed");
}

/// Returns the chain `A <- B <- C` with a key that expires, after `C` has learnt of `A`.
fn chain() -> World {
    let mut world = World::unmanaged(3);
    world.appoint(A, 1);
    world.write(A, "SET lease 1 PX 4000");
    world.attach(B, A, 1);
    world.attach(C, B, 1);
    world.reach("the last replica knows the primary", |it| {
        it.instances[C].identity.siblings.contains(&it.name(A)) && !it.lacks(C, A)
    });
    world
}

/// Turns the chain into `C <- B <- A`.
fn reverse(world: &mut World) {
    world.order(A, &Command::Demote { epoch: Epoch(1) });
    world.appoint(C, 2);
    world.attach(B, C, 2);
    world.heal();
    world.attach(A, B, 2);
    world.idle(6_000);
}

#[test]
fn a_former_primary_that_returns_below_a_replica_holds_up_no_expiry() {
    let mut world = chain();
    reverse(&mut world);
    assert_eq!(sweep_at(&mut world, C), 1);
}

#[test]
fn a_former_primary_with_late_writes_is_refused_by_a_replica() {
    let mut world = chain();
    world.cut(A, B, EVER);
    world.write(A, "PERSIST lease");
    reverse(&mut world);
    assert!(!world.shows(A, B, LinkState::Streaming));
    assert_eq!(sweep_at(&mut world, C), 0);

    world.attach(A, C, 2);
    world.reach("the primary has the late write", |it| !it.lacks(C, A));
}
