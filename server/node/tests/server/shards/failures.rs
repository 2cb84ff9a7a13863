//! Instances fail in each phase of a move. The move completes, with one writer at a time and no acknowledged write lost.

mod group;
mod writers;

use super::{Cluster, address, key_of, keys_of};
use crate::support::{Site, converged, until};
use group::{Group, Kind};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::num::NonZeroU32;
use tandem_link::shards::Marks;
use tandem_proto::shards::{ArrivalPhase, Partition};
use tandem_proto::value::Value;
use tandem_proto::{ShardId, StoredDatabase};
use tandem_sim::disk::Crash;
use tandem_support::client::Client;
use writers::{Writers, members};

/// Part of the path of each file of the partition that moves.
const FILES: &str = "/db0/";

#[derive(Debug, Clone, Copy)]
enum Phase {
    /// The new primary has data, and the old one has no mark.
    Copying,
    /// The old shard has written `Leave`, and cannot complete it with `Closed`.
    Switching,
    /// The new shard takes writes, and has synced neither them nor the marks.
    Serving,
    /// The map has just recorded the move, and the old shard removes its copy.
    Discarding,
}

#[derive(Debug, Clone, Copy)]
enum Side {
    Old,
    New,
}

/// Two shards, between which partition 0 moves back and forth.
struct World {
    cluster: Cluster,
    groups: [Group; 2],
    /// The acknowledged writes of all completed moves.
    acknowledged: BTreeSet<String>,
}

impl World {
    fn start(kind: Kind) -> Self {
        let groups = [ShardId(0), ShardId(1)].map(|shard| Group::start(kind, shard));
        Self {
            cluster: Cluster::new(&groups.each_ref().map(Group::primary)),
            groups,
            acknowledged: BTreeSet::new(),
        }
    }

    fn entry(&self) -> Partition {
        self.cluster.map.partitions[0]
    }

    /// Returns the old and the new shard of the next move.
    fn route(&self) -> (ShardId, ShardId) {
        (self.entry().shard, ShardId(1 - self.entry().shard.0))
    }

    fn group(&self, shard: ShardId) -> &Group {
        &self.groups[shard.index()]
    }

    fn start_writers(&self) -> Writers {
        let ports = |shard| {
            let hosts = self.group(shard).hosts.iter();
            hosts.map(move |host| (shard, host.site.port))
        };
        let writers = Writers::start(ports(ShardId(0)).chain(ports(ShardId(1))));
        writers.await_write(self.entry().shard);
        writers
    }

    /// Orders a move, and stops it in a phase.
    fn advance_to(&mut self, phase: Phase, writers: &Writers) {
        let (from, to) = self.route();
        let (old, new) = (&self.groups[from.index()], &self.groups[to.index()]);
        match phase {
            Phase::Copying => {
                // A shard asks for the partition only while all its instances are linked.
                new.cut_last_links("60000");
                until("the link is down", || {
                    new.primary().status().receivers.len() < new.hosts.len() - 1
                });
                self.cluster.order(0, to);
                until("the copy has begun", || {
                    let reason = self.cluster.status(to).arrivals[&0].reason.clone();
                    reason.starts_with("waiting for the")
                });
                writers.await_write(from);
                self.cluster.await_phase(0, ArrivalPhase::Copying);
            }
            Phase::Switching => {
                old.other_gates().for_each(|it| it.hold_logs(FILES));
                self.cluster.order(0, to);
                if old.kind == Kind::Quorum {
                    self.admit_syncs_before_leave();
                }
                self.cluster.await_phase(0, ArrivalPhase::Switching);
            }
            Phase::Serving => {
                // The map has to pass the ring first.
                self.advance_to(Phase::Switching, writers);
                let old = self.group(from);
                let new = self.group(to);
                new.hosts.iter().for_each(|it| it.gate.hold_logs(FILES));
                old.other_gates().for_each(|it| it.open(None));
                self.cluster.await_phase(0, ArrivalPhase::Serving);
                writers.await_write(to);
            }
            Phase::Discarding => {
                self.cluster.order(0, to);
                self.record_move();
            }
        }
    }

    /// A quorum writes `Leave` only when its replicas have synced `Intent`, and some of the writes after it.
    fn admit_syncs_before_leave(&self) {
        let (from, to) = self.route();
        let old = self.group(from);
        let leave = Marks::of("test").leave(self.entry().moves + 1, to, NonZeroU32::MIN);
        let database = old.primary().database(StoredDatabase(0));
        let has_leave = || leave.is_in(&database.commit().history);
        until("the primary has written Leave", || {
            old.other_gates().any(|it| it.admit_until(has_leave))
        });
    }

    /// Waits for the ordered move, and records it in the map.
    fn record_move(&mut self) {
        self.cluster.await_phase(0, ArrivalPhase::Complete);
        let (from, shard) = self.route();
        let (moves, to) = (self.entry().moves + 1, None);
        for host in &self.group(from).hosts {
            assert_ends_with_marks(&host.site, moves);
        }
        self.cluster.map.partitions[0] = Partition::new(shard, moves, to);
        self.cluster.publish();
    }

    /// Makes the primary of a shard fail. A quorum replaces it, and the other kinds wait for its restart.
    fn strike(&mut self, shard: ShardId, how: Crash) {
        let group = &mut self.groups[shard.index()];
        let port = group.primary().port;
        group.hosts[0].fail(how);
        self.groups.iter().for_each(Group::release);
        let group = &mut self.groups[shard.index()];
        if group.kind == Kind::Quorum {
            group.promote();
        }
        let failed = group.hosts.iter_mut().find(|it| it.site.port == port);
        failed.expect("the failed instance").begin();
        group.await_links();
        self.redirect(shard);
    }

    /// Does what a Service does after a failover.
    fn redirect(&mut self, shard: ShardId) {
        let primary = address(self.group(shard).primary().port);
        let entry = self.cluster.map.shards.get_mut(&shard);
        entry.expect("a shard").primary = primary;
        self.cluster.publish();
    }

    /// Completes the move to a shard, and checks the writes.
    fn finish(&mut self, to: ShardId, writers: &Writers) {
        if self.entry().to.is_some() {
            self.record_move();
        }
        until("the old copy is gone", || {
            self.cluster.status(ShardId(1 - to.0)).leftovers.is_empty()
        });
        writers.await_write(to);
        writers.assert_one_writer(to);
        self.acknowledged.extend(writers.acknowledged());
        // The other master of a pair may have acknowledged the last ones.
        until("the new shard has every acknowledged write", || {
            members(self.group(to).primary()).is_superset(&self.acknowledged)
        });
    }

    fn assert_converged(&self) {
        for group in &self.groups {
            for host in &group.hosts[1..] {
                converged(group.primary(), &host.site);
            }
        }
    }
}

impl Drop for World {
    /// Prints the state of all instances that answer, if the test has failed.
    fn drop(&mut self) {
        let hosts = self.groups.iter().flat_map(|group| &group.hosts);
        for host in hosts.filter(|_| std::thread::panicking()) {
            let address = (Ipv4Addr::LOCALHOST, host.site.port).into();
            for command in [&["TANDEM", "SHARDS", "STATUS"][..], &["TANDEM", "STATUS"]] {
                let reply = Client::connect(address).and_then(|mut it| it.ask(command));
                let text = reply.as_ref().map(Value::as_str);
                eprintln!("{address}: {text:?}");
            }
        }
    }
}

/// Asserts that no master's record follows its `Closed` mark in an instance's copy of the partition.
fn assert_ends_with_marks(site: &Site, number: u32) {
    let (database, marks) = (site.database(StoredDatabase(0)), Marks::of("test"));
    let history = database.commit().history.clone();
    for server_id in marks.former_masters(&history) {
        if let Some(mark) = marks.closed(number, server_id).record_in(&history) {
            assert_eq!(history.vv.high(mark.origin), mark.sequence);
        }
    }
}

/// Carries out one move for each phase, in which the primary of one side fails.
fn fail_in_each_phase(kind: Kind, side: Side, how: Crash) {
    use Phase::{Copying, Discarding, Serving, Switching};
    let mut world = World::start(kind);
    for phase in [Copying, Switching, Serving, Discarding] {
        eprintln!("{how:?} of the {side:?} primary while {phase:?}");
        let ((from, to), writers) = (world.route(), world.start_writers());
        world.advance_to(phase, &writers);
        match side {
            Side::Old => world.strike(from, how),
            Side::New => world.strike(to, how),
        }
        world.finish(to, &writers);
    }
    world.assert_converged();
}

/// Tests both sides at once, because most of the time passes in waits.
fn fail_on_each_side(kind: Kind, how: Crash) {
    std::thread::scope(|scope| {
        scope.spawn(|| fail_in_each_phase(kind, Side::Old, how));
        fail_in_each_phase(kind, Side::New, how);
    });
}

#[test]
#[ignore = "long"]
fn a_move_between_quorums_survives_power_failures_of_either_primary() {
    fail_on_each_side(Kind::Quorum, Crash::Power);
}

#[test]
#[ignore = "slow"]
fn a_move_between_async_shards_survives_kills_of_either_primary() {
    fail_on_each_side(Kind::Async, Crash::Process);
}

#[test]
#[ignore = "slow"]
fn a_move_between_pairs_survives_kills_of_a_master_on_either_side() {
    fail_on_each_side(Kind::Pair, Crash::Process);
}

/// Promotes a replica that lacks the `Leave` mark which the new shard has. The former primary then returns as a replica.
fn fail_over_without_leave(how: Crash) {
    let mut world = World::start(Kind::Async);
    let add = format!("SADD {} first", key_of(0));
    let mut client = world.group(ShardId(0)).primary().client();
    client.expect(&[(&add, "1"), ("WAITAOF 1 1 0", "[1 1]")]);
    world.acknowledged.insert("first".to_owned());
    world.group(ShardId(0)).hosts[1].gate.hold_writes(FILES);
    // The primary syncs the mark at once. This stands for a power failure just before that.
    world.group(ShardId(0)).hosts[0].disk.lie(true);
    world.cluster.order(0, ShardId(1));
    world.cluster.await_phase(0, ArrivalPhase::Switching);

    let old = &mut world.groups[0];
    old.hosts[0].fail(how);
    old.hosts[0].disk.lie(false);
    old.hosts[1].fail(Crash::Process);
    old.hosts[1].begin();
    old.promote();
    // The new primary serves the partition, although the new shard has the mark.
    let writers = world.start_writers();
    world.redirect(ShardId(0));
    let old = &mut world.groups[0];
    old.hosts[1].begin();
    old.hosts[1].site.follow(old.primary());
    world.finish(ShardId(1), &writers);
    drop(writers);
    world.assert_converged();
}

#[test]
#[ignore = "long"]
fn a_move_completes_after_a_failover_has_left_its_leave_mark_on_the_former_primary() {
    fail_over_without_leave(Crash::Process);
}

#[test]
fn a_move_completes_after_the_old_shard_has_lost_its_leave_mark() {
    fail_over_without_leave(Crash::Power);
}

#[test]
fn no_record_follows_the_closed_mark() {
    let mut world = World::start(Kind::Async);
    let expiring = keys_of(0).nth(1).unwrap();
    let mut client = world.group(ShardId(0)).primary().client();
    client.ok(&["SET", &expiring, "1", "PX", "1000"]);
    let writers = world.start_writers();
    world.cluster.order(0, ShardId(1));
    world.cluster.await_phase(0, ArrivalPhase::Complete);
    let records = |site: &Site| {
        let database = site.database(StoredDatabase(0));
        let commit = database.commit();
        commit.history.vv.rows().map(|(_, it)| it.high).sum::<u64>()
    };
    let closed = records(world.group(ShardId(0)).primary());
    let assert_closed = |site: &Site| {
        let database = site.database(StoredDatabase(0));
        assert!(database.append_heartbeat(0, false, &[]).is_err());
        database.checkpoint().unwrap();
        assert_ends_with_marks(site, 1);
        assert_eq!(records(site), closed);
    };
    let new = world.group(ShardId(1)).primary();
    until("the key has expired", || {
        new.client().integer(&["EXISTS", &expiring]) == 0
    });
    assert_closed(world.group(ShardId(0)).primary());

    world.strike(ShardId(0), Crash::Process);
    assert_closed(world.group(ShardId(0)).primary());

    let old = &mut world.groups[0];
    until("the replica has the marks", || {
        records(&old.hosts[1].site) == closed
    });
    old.hosts[0].fail(Crash::Process);
    old.promote();
    assert_closed(old.primary());
    writers.await_write(ShardId(1));
    writers.assert_one_writer(ShardId(1));
}
