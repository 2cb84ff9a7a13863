//! Short sequences of failovers, absences and restarts, with the log that has to be kept in each.

use super::*;
use tandem_merge::Origin;
use tandem_merge::codec::Reader;
use tandem_proto::Epoch;

/// Returns the frontier after the first `high` records of group 1.
fn upto(high: u64) -> Frontier {
    let origin = Origin {
        server_id: ServerId(1),
        epoch: Epoch(1),
        incarnation: 7,
    };
    let mut frontier = Frontier::default();
    if high > 0 {
        frontier.0.insert(origin, high);
    }
    frontier
}

fn high(frontier: &Frontier) -> u64 {
    frontier.0.values().copied().max().unwrap_or(0)
}

fn from_log(held: u64) -> [(StoredDatabase, Start); 1] {
    let (held, base) = (upto(held), Frontier::default());
    [(StoredDatabase(0), Start::Log { held, base })]
}

const PEER: Owner = Owner::Member(ServerId(2));

fn replica(name: &str) -> Owner {
    Owner::Replica(name.into())
}

/// An instance and its reservations.
#[derive(Default)]
struct Source {
    all: Reservations,
    linked: BTreeMap<Owner, BTreeSet<InstanceId>>,
    is_replica: bool,
    peers: Vec<ServerId>,
    /// Number of records that were purged from the log.
    purged: u64,
    /// Number of records that were written.
    written: u64,
}

const ABSENCE_MS: u64 = 1_000_000;
const BOUNDS: Bounds = Bounds {
    absence_max_ms: ABSENCE_MS,
    peer_absence_max_ms: ABSENCE_MS,
    peer_log_bytes_max: 500,
};

impl Source {
    fn link(&mut self, owner: &Owner, id: &str, held: u64) {
        self.all.attach(owner.clone(), &id.into(), from_log(held));
        let linked = self.linked.entry(owner.clone()).or_default();
        linked.insert(id.into());
    }

    fn unlink(&mut self, owner: &Owner, id: &str) {
        let linked = self.linked.get_mut(owner).expect("it is linked");
        linked.remove(id);
        if linked.is_empty() {
            self.linked.remove(owner);
        }
    }

    fn report(&mut self, owner: &Owner, id: &str, held: u64) {
        self.all
            .report(owner, &id.into(), StoredDatabase(0), upto(held));
    }

    fn review(&mut self, now_ms: u64) -> Vec<(Owner, End)> {
        let (purged, written) = (self.purged, self.written);
        self.all.review(&ReviewInput {
            now_ms,
            bounds: BOUNDS,
            is_writer: !self.is_replica,
            others: Some(&[ServerId(2)]),
            peers: &self.peers,
            linked: &self.linked,
            kept_bytes: &|_, one| {
                let from = high(one.frontier(StoredDatabase(0)));
                (from >= purged).then(|| written.saturating_sub(from))
            },
            bases: &|| [(StoredDatabase(0), upto(purged))].into(),
        })
    }

    fn owners(&self) -> Vec<Owner> {
        self.all.iter().map(|(owner, _)| owner.clone()).collect()
    }

    /// Returns the first record that is kept in the log, or `None` if no receiver needs any.
    fn kept_from(&self) -> Option<u64> {
        let lowest = self
            .all
            .lowest(|one| Some(Lsn(high(one.frontier(StoredDatabase(0))))));
        lowest.map(|lsn| lsn.0)
    }
}

#[test]
fn the_slowest_owner_decides() {
    let mut a = Source::default();
    assert_eq!(a.kept_from(), None);
    a.link(&PEER, "b0", 0);
    a.link(&replica("a1"), "a1", 0);
    a.report(&PEER, "b0", 100);
    a.report(&replica("a1"), "a1", 50);
    assert_eq!(a.kept_from(), Some(50));
    a.report(&replica("a1"), "a1", 200);
    assert_eq!(a.kept_from(), Some(100));
}

#[test]
fn after_a_failover_of_the_receiver_its_new_primary_alone_decides() {
    let mut a = Source::default();
    a.link(&PEER, "b0", 0);
    a.report(&PEER, "b0", 100);
    a.link(&PEER, "b1", 90);
    assert_eq!(a.kept_from(), Some(90), "it lacks what the old one had");
    a.report(&PEER, "b1", 500);
    assert_eq!(a.kept_from(), Some(100), "both are linked, one is behind");
    a.unlink(&PEER, "b0");
    a.review(1);
    a.report(&PEER, "b1", 500);
    assert_eq!(a.kept_from(), Some(500), "b0 never pulls again");
}

#[test]
fn a_receiver_reports_what_each_replica_holds_that_may_be_promoted() {
    let mut b = Source::default();
    b.link(&replica("b1"), "b1", 0);
    b.report(&replica("b1"), "b1", 70);
    let held = |b: &Source, now_ms| {
        high(
            &b.all
                .held_by_group(StoredDatabase(0), &upto(100), !b.is_replica, now_ms),
        )
    };
    assert_eq!(held(&b, 1), 70);
    // A replica in a full resync cannot be promoted, and gets all missing records from its source.
    b.all.attach(
        replica("b2"),
        &"b2".into(),
        [(StoredDatabase(0), Start::State(upto(10)))],
    );
    assert_eq!(held(&b, 1), 70);
    b.report(&replica("b2"), "b2", 60);
    assert_eq!(held(&b, 1), 60);
    b.linked.clear();
    b.review(5);
    assert_eq!(held(&b, 5 + PRESENCE_MS), 60, "it may come back at once");
    assert_eq!(
        held(&b, 6 + PRESENCE_MS),
        100,
        "the local log covers absent replicas"
    );
    assert_eq!(b.kept_from(), Some(60));
}

#[test]
fn a_promoted_replica_keeps_the_reservations_that_its_primary_announced() {
    let (mut a0, mut a1) = (Source::default(), Source::default());
    a1.is_replica = true;
    a0.link(&PEER, "b0", 40);
    a0.link(&replica("a1"), "a1", 0);
    a0.report(&replica("a1"), "a1", 90);
    a0.unlink(&PEER, "b0");
    a0.review(1_000);
    let announced = a0
        .all
        .with_own(replica("a0"), [(StoredDatabase(0), upto(95))].into());
    a1.all.adopt(&announced, &replica("a1"), 500);
    assert_eq!(a1.owners(), [PEER, replica("a0")], "all but itself");
    assert_eq!(a1.kept_from(), Some(40));
    // As a replica it leaves the decision to its primary. After a promotion it decides itself.
    let over = 1_500 + ABSENCE_MS + 1;
    assert_eq!(a1.review(over), []);
    a1.is_replica = false;
    assert_eq!(a1.review(over), [(PEER, End::Absence)]);
    assert_eq!(a1.kept_from(), Some(95), "the old primary left just now");
}

#[test]
fn a_replica_drops_unannounced_reservations_except_those_of_its_own_receivers() {
    let mut middle = Source {
        is_replica: true,
        ..Source::default()
    };
    middle.link(&replica("last"), "last", 5);
    middle.link(&PEER, "b0", 30);
    let mut announced = Source::default();
    announced.link(&PEER, "b0", 80);
    let both = announced.all.with_own(replica("first"), BTreeMap::new());
    middle.all.adopt(&both, &replica("middle"), 0);
    assert_eq!(
        middle.all.by_owner[&PEER].frontier(StoredDatabase(0)),
        &upto(30),
        "linked here"
    );
    // This instance was the primary until now. Its peer has connected to the new one.
    middle.unlink(&PEER, "b0");
    middle.review(1);
    middle.all.adopt(&both, &replica("middle"), 0);
    assert_eq!(
        middle.all.by_owner[&PEER].frontier(StoredDatabase(0)),
        &upto(80)
    );
    middle
        .all
        .adopt(&Reservations::default(), &replica("middle"), 0);
    assert_eq!(middle.owners(), [replica("last")]);
}

#[test]
fn a_reservation_ends_once_at_its_bound_and_begins_again_when_its_owner_is_back() {
    let mut a = Source::default();
    a.link(&PEER, "b0", 10);
    a.link(&replica("a1"), "a1", 20);
    a.review(1);
    a.linked.clear();
    assert_eq!(a.review(100), []);
    assert_eq!(a.review(100 + ABSENCE_MS), []);
    let ended = [(PEER, End::Absence), (replica("a1"), End::Absence)];
    assert_eq!(a.review(101 + ABSENCE_MS), ended);
    assert_eq!(a.review(102 + ABSENCE_MS), []);
    assert_eq!(a.kept_from(), None);
    let left: Vec<_> = a.all.iter().collect();
    assert_eq!(left.len(), 1, "a member is remembered, a replica is not");
    assert!(left[0].1.has_ended());
    a.link(&PEER, "b0", 15);
    assert_eq!(a.kept_from(), Some(15));
}

#[test]
fn a_peer_has_a_reservation_before_it_connects() {
    let mut a = Source {
        peers: vec![ServerId(2)],
        purged: 7,
        ..Source::default()
    };
    assert_eq!(a.review(1), []);
    assert_eq!(a.kept_from(), Some(7));
    assert_eq!(a.review(2 + ABSENCE_MS), [(PEER, End::Absence)]);
    assert_eq!(a.review(3 + ABSENCE_MS), []);
    assert_eq!(a.kept_from(), None);
}

#[test]
fn a_reservation_ends_when_its_log_was_purged() {
    let mut a = Source::default();
    a.link(&PEER, "b0", 10);
    a.purged = 11;
    assert_eq!(a.review(1), [], "its link will say so");
    a.linked.clear();
    assert_eq!(a.review(2), [(PEER, End::Room)]);
    assert_eq!(a.review(3), []);
    assert_eq!(a.kept_from(), None);
}

#[test]
fn the_size_limit_applies_only_to_absent_peers() {
    let mut a = Source::default();
    a.link(&PEER, "b0", 10);
    a.link(&replica("a1"), "a1", 10);
    a.written = 600;
    assert_eq!(a.review(1), [], "it is linked, and slow");
    a.linked.clear();
    assert_eq!(a.review(2), [(PEER, End::Size)]);
    assert_eq!(a.kept_from(), Some(10), "the replica has no such bound");
}

#[test]
fn a_removed_group_is_remembered_by_every_instance() {
    let (mut a0, mut a1) = (Source::default(), Source::default());
    a0.link(&PEER, "b0", 10);
    let frontiers = BTreeMap::from([(StoredDatabase(0), upto(7))]);
    a0.all.remove_member(ServerId(2), frontiers.clone());
    assert_eq!(a0.kept_from(), None);
    let announced = a0.all.with_own(replica("a0"), BTreeMap::new());
    let mut bytes = Vec::new();
    announced.encode(&mut bytes);
    let announced = Reservations::decode(&mut Reader::new(&bytes)).expect("decodes");
    a1.all.adopt(&announced, &replica("a1"), 0);
    assert_eq!(a1.all.removed(), &Removed::from([(ServerId(2), frontiers)]));
}

#[test]
fn members_and_replicas_that_left_are_not_waited_for() {
    let mut a = Source::default();
    for (owner, id) in [
        (PEER, "b"),
        (Owner::Member(ServerId(3)), "c"),
        (replica("a1"), "a1"),
    ] {
        a.link(&owner, id, 1);
    }
    a.linked.clear();
    a.review(1);
    assert_eq!(a.owners(), [PEER, replica("a1")], "3 is not a member");
    a.all.retain_replicas(&["a2".into()]);
    assert_eq!(a.owners(), [PEER]);
}

#[test]
fn reservations_survive_a_restart_even_if_the_file_predates_a_purge() {
    let mut a = Source::default();
    a.link(&PEER, "b0", 10);
    a.link(&replica("a1"), "a1", 90);
    let mut file = Vec::new();
    a.all
        .remove_member(ServerId(9), BTreeMap::from([(StoredDatabase(0), upto(3))]));
    let written = a
        .all
        .with_own(replica("a0"), [(StoredDatabase(0), upto(100))].into());
    written.encode(&mut file);
    let read = Reservations::decode(&mut Reader::new(&file)).expect("decodes");
    assert_eq!(read, written);
    for cut in 0..file.len() {
        assert!(Reservations::decode(&mut Reader::new(&file[..cut])).is_err());
    }
    // The peer had reported 30 before the restart, and the log was purged up to 25.
    a.all = Reservations::restore(
        read,
        &replica("a0"),
        &[(StoredDatabase(0), upto(25))].into(),
        7,
    );
    a.purged = 25;
    a.linked.clear();
    assert_eq!(a.review(8), []);
    assert_eq!(a.kept_from(), Some(25));
    assert_eq!(a.all.by_owner[&PEER].away_since_ms(), Some(7));
}

#[test]
fn a_sample_counts_once_the_log_is_durable_up_to_it() {
    let mut durable = DurableFrontier::default();
    assert_eq!(durable.update(upto(1), Lsn(100), Lsn(0)), &upto(0));
    assert_eq!(durable.update(upto(2), Lsn(200), Lsn(99)), &upto(0));
    assert_eq!(durable.update(upto(3), Lsn(300), Lsn(100)), &upto(1));
    assert_eq!(durable.update(upto(4), Lsn(400), Lsn(299)), &upto(1));
    assert_eq!(durable.update(upto(4), Lsn(400), Lsn(400)), &upto(4));
}
