//! Moves by the operator, and inheritance in the group of `a`, `b` and `c`. `x` is another master.

use super::inheritance::Inheritance;
use super::state::{OPENING_MS_MAX, Phase, Routing, StaleRoute};
use super::voter::VoterView;
use crate::quorum::DRAIN_MS;
use serde_json::json;
use tandem_proto::status::{InstanceStatus, Route};
use tandem_proto::{Address, Epoch, ServerId};

fn route(revision: u64, holder: &str) -> Route {
    let host = holder.into();
    let port = 5379;
    Route {
        revision,
        epoch: Epoch::NONE,
        holder: holder.into(),
        address: Some(Address { host, port }),
    }
}

fn holder() -> Routing {
    Routing::resume("a".into(), Some(route(3, "a")))
}

#[test]
fn only_a_planned_move_drains() {
    let mut planned = holder();
    let mut unplanned = holder();
    let mut informed = holder();
    planned.adopt(route(4, "b"), true, 0).unwrap();
    unplanned.adopt(route(4, "b"), false, 0).unwrap();
    assert!(informed.learn(&route(4, "b")));
    let phases = [&planned, &unplanned, &informed].map(Routing::phase);
    assert_eq!(phases, [Phase::Draining, Phase::Closed, Phase::Closed]);
    assert_eq!(planned.holder(), route(4, "b").address.as_ref());
}

#[test]
fn late_commands_change_nothing() {
    let mut routing = holder();
    routing.adopt(route(4, "b"), false, 0).unwrap();
    let stale = |asked| Err(StaleRoute { asked, seen: 4 });
    assert_eq!(routing.adopt(route(3, "a"), false, 0), stale(3));
    assert_eq!(routing.adopt(route(4, "a"), false, 0), stale(4));
    assert_eq!(routing.open(3), stale(3));
    assert_eq!(routing.open(4), stale(4));
    assert!(!routing.learn(&route(9, "a")), "only the operator names it");
    assert_eq!(routing.phase(), Phase::Closed);
}

#[test]
fn a_new_holder_is_not_open_after_a_restart_but_opens_if_it_is_abandoned() {
    let mut routing = Routing::resume("a".into(), None);
    routing.adopt(route(1, "a"), true, 100).unwrap();
    assert_eq!(routing.stored(), None);
    assert!(!routing.open_if_abandoned(99 + OPENING_MS_MAX));
    assert!(routing.open_if_abandoned(100 + OPENING_MS_MAX));
    let resumed = Routing::resume("a".into(), routing.stored());
    assert_eq!(resumed.phase(), Phase::Open);
}

/// Returns the view of a voter that has promised epoch 2 to `b`.
fn following() -> VoterView {
    let mut view = VoterView {
        epoch: Epoch(2),
        leader: "b".into(),
        ..VoterView::default()
    };
    view.voters.current = vec!["a".into(), "b".into(), "c".into()];
    view
}

fn leading() -> VoterView {
    VoterView {
        is_leading: true,
        ..following()
    }
}

fn paired(mut view: VoterView) -> VoterView {
    view.surroundings.other_groups.insert(ServerId(2));
    view
}

fn voter(id: &str) -> Routing {
    Routing::resume(id.into(), Some(route(3, "a")))
}

fn heir() -> Routing {
    let mut routing = voter("b");
    assert!(routing.review(Some(&leading())));
    routing
}

/// Returns a status of `x` with a route and a number of its own records.
fn status(route: &Route, records: u64) -> InstanceStatus {
    let row =
        json!({"server_id": 2, "epoch": 1, "incarnation": "01", "high": records, "holes": []});
    let database =
        json!({"database": 0, "version_vector": [row], "segment": 0, "offset": 0, "keys": 0});
    let status = json!({
        "format": 1, "instance_id": "x", "cluster_id": "", "server_id": 2, "epoch": 1, "role": "double_master",
        "writable": true, "eligible": true, "priority": 1, "now_ms": 0, "uptime_ms": 0, "pid": 0,
        "databases": [database], "links": [], "receivers": [], "members": [], "last_sync_age_ms": 0,
        "poisoned": false, "sites": {}, "rw": {"port": 1, "route": route, "is_open": false},
    });
    serde_json::from_value(status).unwrap()
}

fn attempt_after(answer: &InstanceStatus) -> Inheritance {
    let mut attempt = voter("b").inheritance(&paired(leading()), 0).unwrap();
    for at_ms in [0, DRAIN_MS] {
        assert_eq!(attempt.awaited(answer, at_ms), [ServerId(2)]);
        attempt.hear(answer.clone(), at_ms, at_ms);
    }
    attempt
}

#[test]
fn voters_hold_new_connections_from_their_promise_until_they_hear_the_heir() {
    let address = route(0, "b").address.unwrap();
    for mut routing in [voter("a"), voter("c")] {
        routing.review(Some(&following()));
        assert_eq!((routing.phase(), routing.holder()), (Phase::Closed, None));
        assert!(routing.hear(heir().announced().as_ref(), &"b".into(), address.clone()));
        routing.review(Some(&following()));
        assert_eq!(routing.holder(), Some(&address));
    }
}

#[test]
fn only_a_leader_with_a_lease_inherits_and_only_an_earlier_route_of_its_group() {
    let later = Route {
        epoch: Epoch(3),
        ..route(3, "c")
    };
    for (known, view) in [
        (Some(route(3, "a")), following()),
        (Some(route(3, "a")), paired(leading())),
        (Some(route(3, "x")), leading()),
        (Some(later), leading()),
        (None, leading()),
    ] {
        let mut routing = Routing::resume("b".into(), known);
        assert!(!routing.review(Some(&view)), "{routing:?}");
    }
}

#[test]
fn an_heir_keeps_its_clients_unless_the_operator_may_have_named_another_holder() {
    for (named, phase) in [
        (route(3, "b"), Phase::Open),
        (route(4, "b"), Phase::Open),
        (route(5, "b"), Phase::Opening { since_ms: 0 }),
        (route(4, "x"), Phase::Closed),
    ] {
        let mut routing = heir();
        routing.adopt(named, false, 0).unwrap();
        assert_eq!(routing.phase(), phase);
    }
    assert!(heir().adopt(route(3, "c"), false, 0).is_err());
}

#[test]
fn an_heir_waits_a_limited_time_for_the_writes_of_the_other_master() {
    let known = route(3, "a");
    let attempt = attempt_after(&status(&known, 9));
    let opens = |records, at_ms| {
        voter("b").inherit(
            &attempt,
            &paired(leading()),
            &status(&known, records),
            at_ms,
        )
    };
    assert!(opens(9, 60));
    assert!(!opens(8, 60));
    assert!(opens(8, 1000));
    assert!(!opens(9, 60_000), "the answers are too old");
}

#[test]
fn no_route_is_inherited_while_another_master_may_hold_one() {
    let view = paired(leading());
    let agreeing = status(&route(3, "a"), 0);
    for revision in [2, 4] {
        let attempt = attempt_after(&status(&route(revision, "x"), 0));
        assert!(!voter("b").inherit(&attempt, &view, &agreeing, 2000));
    }

    let mut attempt = attempt_after(&agreeing);
    let mut told = voter("b");
    told.adopt(route(4, "x"), false, 0).unwrap();
    assert!(!told.inherit(&attempt, &view, &agreeing, 2000));

    let successor = InstanceStatus {
        epoch: Epoch(2),
        ..agreeing.clone()
    };
    attempt.hear(successor, 60, 60);
    assert!(!voter("b").inherit(&attempt, &view, &agreeing, 2000));
}

#[test]
fn with_another_master_only_a_replica_that_forwards_within_its_group_trusts_beacons() {
    let outward = Routing::resume("c".into(), Some(route(3, "x")));
    assert!(heir().trusts_group(&leading()));
    assert!(voter("c").trusts_group(&paired(following())));
    assert!(!heir().trusts_group(&paired(leading())));
    assert!(!outward.trusts_group(&paired(following())));
}
