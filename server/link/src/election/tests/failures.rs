//! The failures that cause an election, and those that must not.

use super::group::{A, B, C, D, Group, Process, id, term};
use crate::election::prevote::Obstacle;
use tandem_proto::status::quorum::{ElectionCause, ElectionMode};
use tandem_proto::{Epoch, StoredDatabase};

#[track_caller]
fn assert_undisturbed(group: &Group) {
    assert!(group.candidates.is_empty(), "{:?}", group.candidates);
    assert_eq!(group.leader(), Some(A));
}

#[track_caller]
fn assert_only_candidate_leads(group: &Group, at: usize) {
    assert_eq!(group.candidates, [at]);
    assert_eq!(group.leader(), Some(at));
}

#[track_caller]
fn assert_hindered(group: &Group, at: usize, obstacle: Obstacle) {
    let report = group.all[at].elector.report();
    assert_eq!(report.obstacle, Some(obstacle.to_string()));
}

fn stall(group: &mut Group, stalled: &[usize], duration_ms: u64) {
    for at in stalled {
        group.all[*at].process = Process::Hung;
    }
    group.run(duration_ms);
    for at in stalled {
        group.all[*at].process = Process::Running;
    }
}

#[test]
fn a_healthy_group_makes_only_routine_calls() {
    let mut group = Group::of_three();
    group.calls = 0;
    group.run(10_000);
    assert_eq!(group.calls, 12);
    assert_undisturbed(&group);
}

#[test]
fn a_crash_needs_no_timeout() {
    let mut group = Group::of_three();
    group.all[A].process = Process::Dead;
    group.run(100);
    assert_only_candidate_leads(&group, B);
    assert_eq!(group.causes(C), [ElectionCause::Crashed]);
}

#[test]
fn a_hung_leader_is_replaced_and_then_learns_of_the_election() {
    let mut group = Group::of_three();
    let hung_ms = group.now_ms;
    stall(&mut group, &[A], 700);
    assert_only_candidate_leads(&group, B);
    group.run(200);
    assert_eq!(group.all[A].facts.ballot.synced, term(2, 0));
    group.restart(A);
    let election = group.all[A].elector.report().elections.remove(0);
    assert_eq!(election.from, id(A));
    assert_eq!(election.to, id(B));
    assert_eq!(election.cause, ElectionCause::Silent);
    assert_eq!(election.last_served_ms, Some(hung_ms));
    assert!(election.opened_ms >= hung_ms + 600);
}

#[test]
fn one_voter_with_a_bad_link_deposes_no_leader() {
    for cuts in [vec![(A, B)], vec![(B, A)], vec![(A, B), (C, B)]] {
        let mut group = Group::of_three();
        group.cuts = cuts;
        group.run(5_000);
        group.cuts.clear();
        group.run(2_000);
        assert_undisturbed(&group);
    }
}

#[test]
fn starved_voters_depose_no_leader() {
    for stalled in [&[B][..], &[B, C], &[A, B, C]] {
        let mut group = Group::of_three();
        for _ in 0..3 {
            stall(&mut group, stalled, 12_000);
            group.run(300);
        }
        assert_undisturbed(&group);
    }
}

#[test]
fn the_own_stall_of_a_voter_is_not_silence() {
    let mut group = Group::of_three();
    group.all[A].process = Process::Hung;
    stall(&mut group, &[B, C], 20_000);
    stall(&mut group, &[A], 400);
    group.run(1_000);
    assert_undisturbed(&group);
}

#[test]
fn a_stall_lengthens_the_timeout_but_not_the_reaction_to_a_crash() {
    let mut group = Group::of_three();
    stall(&mut group, &[A], 450);
    group.run(1_500);
    stall(&mut group, &[A], 2_000);
    group.run(1_500);
    assert_undisturbed(&group);
    group.all[A].process = Process::Dead;
    group.run(100);
    assert_only_candidate_leads(&group, B);
}

#[test]
fn a_leader_that_is_cut_off_in_either_direction_is_replaced() {
    for (cuts, cause) in [
        ([(A, B), (A, C)], ElectionCause::Silent),
        ([(B, A), (C, A)], ElectionCause::Isolated),
    ] {
        let mut group = Group::of_three();
        let cut_ms = group.now_ms;
        group.cuts = cuts.into();
        group.run(750);
        assert_only_candidate_leads(&group, B);
        let election = group.all[B].elector.report().elections.remove(0);
        assert_eq!(election.cause, cause);
        assert!(election.last_served_ms.unwrap().abs_diff(cut_ms) <= 50);
    }
}

#[test]
fn a_write_that_holds_up_the_beacons_deposes_no_leader_unless_it_never_ends() {
    let mut group = Group::of_three();
    group.all[A].facts.busy = vec![StoredDatabase(0)];
    group.run(25_000);
    assert_undisturbed(&group);
    group.run(10_000);
    assert_only_candidate_leads(&group, B);
}

#[test]
fn a_large_record_on_its_way_gets_more_time_than_a_small_one() {
    for (bytes, allowed_ms) in [(100, 2_000), (60 << 20, 25_000)] {
        let mut group = Group::of_three();
        let office = group.all[A].facts.office.as_mut().unwrap();
        office.uncommitted_bytes = bytes;
        group.run(allowed_ms);
        assert_undisturbed(&group);
        group.run(10_000);
        assert_only_candidate_leads(&group, B);
    }
}

#[test]
fn a_leader_stays_when_its_voters_return() {
    let mut group = Group::of_three();
    group.all[B].process = Process::Dead;
    group.all[C].process = Process::Dead;
    group.run(10_000);
    group.restart(B);
    group.restart(C);
    group.run(2_000);
    assert_undisturbed(&group);
}

#[test]
fn a_split_vote_is_not_repeated() {
    let mut group = Group::of_three();
    group.all[A].process = Process::Dead;
    group.stand(B, Epoch(2));
    group.stand(C, Epoch(2));
    group.run(500);
    assert_only_candidate_leads(&group, group.candidates[0]);
}

#[test]
fn candidates_wait_longer_until_slow_ballots_arrive() {
    let mut group = Group::of_three();
    group.ballot_ms = 6_000;
    group.all[A].process = Process::Dead;
    group.run(20_000);
    let winner = group.leader().expect("a leader");
    // It has waited for one, two, four and eight seconds.
    let candidacies = group.candidates.iter().filter(|at| **at == winner);
    assert_eq!(candidacies.count(), 4);
}

#[test]
fn the_time_for_the_links_of_a_winner_begins_when_it_has_stored_its_promotion() {
    let mut group = Group::new(5, |_| {});
    group.all[A].process = Process::Dead;
    for it in &mut group.all {
        it.linked_ms = group.now_ms + 5_000;
    }
    group.run(500);
    group.all[B].facts.vitals.is_promoting = true;
    group.run(2_500);
    group.all[B].facts.vitals.is_promoting = false;
    group.run(3_000);
    assert_only_candidate_leads(&group, B);
}

#[test]
fn half_of_the_voters_do_not_stand() {
    let mut group = Group::new(4, |_| {});
    for (one, other) in [(A, C), (A, D), (B, C), (B, D)] {
        group.cut(one, other);
    }
    group.run(5_000);
    assert_undisturbed(&group);
    assert_hindered(&group, C, Obstacle::NoMajority);
}

#[test]
fn a_winner_is_not_replaced_while_its_voters_resync() {
    let mut group = Group::new(5, |_| {});
    group.all[A].process = Process::Dead;
    for it in &mut group.all {
        it.filled_ms = 20_000;
    }
    group.run(18_000);
    assert_eq!(group.leader(), None);
    group.run(2_000);
    assert_only_candidate_leads(&group, B);
}

#[test]
fn a_candidate_may_collect_for_long_but_not_for_ever() {
    let mut group = Group::new(5, |_| {});
    group.collect_ms = 1_000_000;
    group.all[A].process = Process::Dead;
    group.run(25_000);
    assert_eq!(group.candidates, [B]);
    group.collect_ms = 0;
    group.run(6_000);
    assert_eq!(group.leader(), Some(C));
}

#[test]
fn the_leader_resumes_its_epoch_after_all_have_restarted() {
    for mode in [ElectionMode::Automatic, ElectionMode::Paused] {
        let mut group = Group::new(3, |it| it.mode = mode);
        for at in [A, B, C] {
            group.restart(at);
        }
        group.run(200);
        assert_only_candidate_leads(&group, A);
        assert_eq!(group.all[C].facts.ballot.synced, term(1, 1));
    }
}

#[test]
fn a_paused_group_waits_for_its_leader() {
    let mut group = Group::new(3, |it| it.mode = ElectionMode::Paused);
    group.all[A].process = Process::Dead;
    group.run(3_000);
    assert_hindered(&group, B, Obstacle::Paused);
    group.restart(A);
    group.run(200);
    assert_only_candidate_leads(&group, A);
}

#[test]
fn a_doubtful_or_incomplete_voter_counts_only_if_all_answer() {
    for is_doubtful in [true, false] {
        let mut group = Group::of_three();
        group.all[A].process = Process::Dead;
        group.all[C].facts.ballot.is_doubtful = is_doubtful;
        group.all[C].facts.ballot.is_complete = is_doubtful;
        group.run(3_000);
        assert_hindered(&group, B, Obstacle::NoCover);
        group.restart(A);
        group.run(300);
        assert_only_candidate_leads(&group, A);
    }
}

#[test]
fn the_fittest_then_the_preferred_then_the_most_advanced_voter_stands() {
    for (priority, is_full, winner) in [(100, false, C), (1, false, B), (1, true, C), (0, false, C)]
    {
        let mut group = Group::new(3, |it| it.priorities = [(id(B), priority)].into());
        group.set_records(C, 5, 5);
        group.all[B].facts.vitals.is_impaired = is_full;
        group.all[A].process = Process::Dead;
        group.run(500);
        assert_only_candidate_leads(&group, winner);
    }
}

#[test]
fn an_unfit_leader_stays_until_there_is_a_fitter_successor() {
    let mut group = Group::of_three();
    for it in &mut group.all {
        it.facts.vitals.unsynced_ms = 10_000;
    }
    group.run(3_000);
    assert_undisturbed(&group);
    group.all[B].facts.vitals.unsynced_ms = 0;
    group.all[C].facts.vitals.unsynced_ms = 0;
    group.run(300);
    assert_only_candidate_leads(&group, B);
    assert_eq!(group.causes(B), [ElectionCause::Unfit]);
}

#[test]
fn a_group_recovers_if_the_candidate_of_a_transfer_fails() {
    for mode in [ElectionMode::Automatic, ElectionMode::Paused] {
        for process in [Process::Dead, Process::Hung] {
            let mut group = Group::new(3, |it| it.mode = mode);
            group.all[B].facts.vitals.is_promoting = true;
            group.promise(A, term(2, 0), B);
            group.run(1_000);
            assert!(group.candidates.is_empty());
            group.all[B].process = process;
            group.run(1_000);
            assert_only_candidate_leads(&group, group.candidates[0]);
            assert_eq!(group.all[A].facts.ballot.synced, term(3, 0));
        }
    }
}

#[test]
fn a_leader_stands_again_for_a_voter_with_a_later_promise() {
    let mut group = Group::new(5, |_| {});
    // By now, the replies to its last calls are too old for a pre-vote.
    group.run(1_000);
    group.promise(C, term(2, 0), C);
    group.run(1_000);
    assert_only_candidate_leads(&group, A);
    assert_eq!(group.all[C].facts.ballot.synced, term(3, 0));
}

#[test]
fn a_replica_without_a_seat_follows_the_winner() {
    let mut group = Group::new(4, |it| it.voters.current.truncate(3));
    group.all[A].process = Process::Dead;
    group.run(200);
    assert_only_candidate_leads(&group, B);
    assert_eq!(group.all[D].facts.link.unwrap().term, term(2, 0));
}

#[test]
fn a_second_timeout_waits_for_the_cooldown() {
    let mut group = Group::new(5, |_| {});
    for at in [A, B] {
        group.all[at].process = Process::Hung;
        group.run(1_000);
    }
    assert_hindered(&group, C, Obstacle::Cooldown);
    group.run(2_000);
    assert_eq!(group.candidates, [B, C]);
}

#[test]
fn a_leader_that_shuts_down_hands_over_if_a_majority_remains() {
    let mut group = Group::of_three();
    group.all[C].process = Process::Dead;
    group.run(100);
    group.all[A].facts.vitals.is_leaving = true;
    group.run(500);
    assert_undisturbed(&group);
    group.restart(C);
    group.run(500);
    assert_only_candidate_leads(&group, B);
    assert_eq!(group.causes(A), [ElectionCause::Shutdown]);
}
