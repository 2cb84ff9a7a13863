//! Volumes that go back in time, and crashes that only look like it.

use super::group::{A, B, C, Group, Process, id, term};
use crate::election::order::Order;
use crate::session::milestone::{Extent, Milestone};
use tandem_proto::Epoch;

fn evidence(group: &Group, at: usize) -> Option<String> {
    group.all[at].elector.report().restored
}

#[test]
fn a_restored_voter_vouches_for_nothing_until_it_has_caught_up() {
    let mut group = Group::of_three();
    group.set_records(B, 9, 9);
    group.run(6_000);
    group.all[A].process = Process::Dead;
    group.set_records(B, 2, 2);
    group.restart(B);
    group.run(3_000);
    let expected = "instance 2 knows that this volume had 7 more records in database 0";
    assert_eq!(evidence(&group, B).as_deref(), Some(expected));
    assert!(group.all[B].facts.ballot.is_doubtful);
    assert!(group.candidates.is_empty());

    group.restart(A);
    group.run(6_000);
    assert_eq!(group.leader(), Some(A));
    group.all[A].process = Process::Dead;
    group.run(500);
    assert_eq!(group.leader(), Some(B), "the same evidence counts once");
}

#[test]
fn a_former_leader_renews_a_forgotten_promise_even_after_all_have_restarted() {
    let mut group = Group::of_three();
    let snapshot = group.all[A].facts.clone();
    group.stand(B, Epoch(2));
    group.run(1_000);
    group.all[B].process = Process::Dead;
    group.all[A].facts = snapshot;
    group.restart(A);
    group.restart(C);
    group.run(3_000);
    let expected = "instance 2 knows that this volume had promised term 2.0";
    assert_eq!(evidence(&group, A).as_deref(), Some(expected));
    assert_eq!(group.all[A].facts.promised, term(2, 0));
    assert!(group.candidates.is_empty());
}

#[test]
fn the_loss_of_unsynced_records_is_no_evidence() {
    let mut group = Group::of_three();
    group.set_records(B, 9, 2);
    group.run(6_000);
    group.set_records(B, 2, 2);
    group.restart(B);
    group.run(1_000);
    assert_eq!(evidence(&group, B), None);
}

#[test]
fn acknowledged_records_are_evidence_unless_the_machine_has_crashed() {
    for is_doubtful in [false, true] {
        let mut group = Group::of_three();
        let extent = Extent {
            records: 9,
            ..Extent::default()
        };
        let milestone = Milestone::of_link(0, term(1, 0), id(A), vec![extent]);
        group.all[A].facts.hearing.leave_milestone(id(B), milestone);
        group.all[B].facts.ballot.is_doubtful = is_doubtful;
        group.restart(B);
        group.run(1_000);
        assert_eq!(evidence(&group, B).is_none(), is_doubtful);
    }
}

#[test]
fn a_delayed_notice_is_no_evidence() {
    let mut group = Group::of_three();
    group.restart(B);
    let sender = &mut group.all[B];
    let delayed = sender.elector.step(&sender.facts);
    group.run(100);
    group.restart(B);
    group.stand(C, Epoch(2));
    group.run(1_000);
    for order in delayed {
        if let Order::Call { to, notice, .. } = order {
            let called = &mut group.all[to.parse::<usize>().unwrap()];
            called.elector.answer(&called.facts, *notice);
        }
    }
    group.run(6_000);
    assert_eq!([A, B, C].map(|at| evidence(&group, at)), [None, None, None]);
    assert_eq!(group.leader(), Some(C));
}
