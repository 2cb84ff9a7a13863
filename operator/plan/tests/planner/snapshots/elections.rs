//! A group whose voters elect their primary.

use tandem_api::InstanceName;
use tandem_plan::fleet::FleetPlan;
use tandem_plan::report::FailoverReport;
use tandem_plan::{Observed, Step, Trouble};
use tandem_proto::Epoch;
use tandem_proto::status::quorum::{
    Charter, Election, ElectionCause, ElectionMode, LeaderStatus, QuorumStatus, Term,
};
use tandem_proto::status::{InstanceStatus, Role, Route, RwStatus};

use super::fixture::edited_plan_of;
use super::inspect::{claimant, message, reason, state, steps, target};
use super::voters::{voters, voters_yaml};

const NAMES: [&str; 3] = ["sm-a-0", "sm-a-1", "sm-a-2"];
const HEALTHY: [&str; 3] = [""; 3];
const HUNG: [&str; 3] = [", age: 900, missed: 3", ", contact: 900", ", contact: 900"];
const AUTOMATIC: &str = "prefer sm-a-0: automatic sm-a-0=100 sm-a-1=100 sm-a-2=100";
const PAUSED: &str = "prefer sm-a-0: paused sm-a-0=100 sm-a-1=100 sm-a-2=100";
const APPOINTED: &str = "prefer sm-a-0: appointed";
const NOTHING: [&str; 0] = [];

fn name(at: usize) -> InstanceName {
    InstanceName::parse(NAMES[at]).expect("a name")
}

fn term(epoch: u64) -> Term {
    Term {
        epoch: Epoch(epoch),
        round: 0,
    }
}

/// The observations of three voters.
struct Trio<'o>(&'o mut Observed);

impl Trio<'_> {
    fn status(&mut self, at: usize) -> &mut InstanceStatus {
        let seen = self.0.instances.get_mut(&name(at)).expect("an instance");
        &mut seen.answer.as_mut().expect("an answer").status
    }

    fn voter(&mut self, at: usize) -> &mut QuorumStatus {
        self.status(at).quorum.as_mut().expect("a voter")
    }

    fn leader(&mut self) -> &mut LeaderStatus {
        self.voter(0).leader.as_mut().expect("a leader")
    }

    fn charters(&mut self, edit: impl Fn(&mut Charter)) {
        for at in 0..3 {
            edit(self.voter(at).charter.as_mut().expect("a charter"));
        }
    }

    fn set_mode(&mut self, mode: ElectionMode) {
        self.charters(|it| it.mode = mode);
    }

    /// Lets both replicas promise an epoch to one of them.
    fn promise(&mut self, candidate: usize, epoch: u64) {
        for at in 1..3 {
            self.voter(at).promised = term(epoch);
            self.voter(at).promised_to = NAMES[candidate].into();
        }
    }

    /// Lets the replicas elect one of them, 700 ms after a failure that was `ago_ms` ago.
    fn elect(&mut self, winner: usize, cause: ElectionCause, ago_ms: u64) {
        let epoch = self.voter(winner).promised.epoch.0 + 1;
        let lost_ms = self.status(winner).now_ms - ago_ms;
        let election = Election {
            term: term(epoch),
            from: self.voter(winner).promised_to.clone(),
            to: NAMES[winner].into(),
            cause,
            last_served_ms: Some(lost_ms),
            opened_ms: lost_ms + 700,
        };
        self.promise(winner, epoch);
        let leader = self.leader().clone();
        for at in 1..3 {
            let wins = at == winner;
            self.voter(at).synced = term(epoch);
            self.voter(at).elections.push(election.clone());
            self.voter(at).leader = wins.then(|| leader.clone());
            let status = self.status(at);
            status.epoch = Epoch(epoch);
            status.role = if wins { Role::Primary } else { Role::Replica };
            status.writable = wins;
        }
    }

    /// Writes the claim of a switchover to the first replica.
    fn claim_transfer(&mut self) {
        let claim = self.0.claims.values_mut().next().expect("a claim");
        claim.instance = name(1);
        claim.epoch = Epoch(2);
    }

    /// Gives an instance an `rw-port`, with a route that `holder` has inherited in `epoch`.
    fn route(&mut self, at: usize, holder: usize, epoch: u64) -> &mut RwStatus {
        let address = self.0.instances[&name(holder)].address.clone();
        let port = address.port;
        let route = Route {
            revision: 4,
            epoch: Epoch(epoch),
            holder: NAMES[holder].into(),
            address: Some(address),
        };
        let rw = RwStatus {
            port,
            route: Some(route),
            is_open: at == holder,
            lingering: 0,
        };
        self.status(at).rw.insert(rw)
    }

    fn route_all(&mut self) {
        for at in 0..3 {
            self.route(at, 0, 0);
        }
    }

    fn lose_volume(&mut self, at: usize) {
        self.leader().in_sync.retain(|id| id.as_str() != NAMES[at]);
        let status = self.status(at);
        status.instance_id = format!("new{at}").into();
        status.quorum = None;
    }
}

/// Plans for three voters with a settled, automatic charter.
fn plan(head: &str, fields: [&str; 3], edit: impl FnOnce(&mut Trio<'_>)) -> FleetPlan {
    edited_plan_of(&voters_yaml(head, fields), |observed| {
        edit(&mut Trio(observed));
    })
}

fn elections(plan: &FleetPlan) -> &str {
    &plan.status.groups[0].elections
}

#[test]
fn a_group_of_three_voters_is_told_to_elect() {
    let appointed = plan("", HEALTHY, |it| it.set_mode(ElectionMode::Appointed));
    assert_eq!(steps(&appointed), [AUTOMATIC]);
    assert_eq!(elections(&appointed), "Off");

    let settled = plan("", HEALTHY, |_| ());
    assert!(settled.is_idle(), "{settled}");
    assert_eq!(elections(&settled), "Automatic");
}

#[test]
fn a_leader_gets_an_epoch_above_a_failed_promotion_that_has_ended_the_elections() {
    let ended = plan("", HEALTHY, |it| {
        it.set_mode(ElectionMode::Appointed);
        it.charters(|charter| charter.stamp.term = term(7));
    });
    let claim = &ended.groups[0].claim.as_ref().expect("a new claim").claim;
    assert_eq!(claim.instance, name(0));
    assert_eq!(claim.epoch, Epoch(8));
}

#[test]
fn priorities_follow_the_ranking_of_the_planner() {
    let fields = ["", ", priority: 0", ", placement: {leaving: drained}"];
    assert_eq!(
        steps(&plan("", fields, |_| ())),
        ["prefer sm-a-0: automatic sm-a-0=100 sm-a-1=0 sm-a-2=1000100"]
    );
}

#[test]
fn the_planner_follows_an_election_and_promotes_no_instance() {
    let waiting = plan("", HUNG, |_| ());
    assert_eq!(state(&waiting), "electing after sm-a-0 epoch 1");
    assert_eq!(target(&waiting, "sm-rw"), "sm-a-0");
    let standing = plan("", HUNG, |it| it.promise(2, 2));
    assert_eq!(state(&standing), "opening sm-a-2 epoch 2");
    let won = plan("", HUNG, |it| it.elect(2, ElectionCause::Silent, 900));
    assert_eq!(target(&won, "sm-rw"), "sm-a-2");
    let all = [&waiting, &standing, &won];
    assert_eq!(all.map(claimant), [None, None, Some("sm-a-2")]);
    assert_eq!(all.map(steps).concat(), NOTHING);
}

#[test]
fn after_a_hang_rw_changes_once_and_the_inherited_route_stands() {
    let standing = plan("", HUNG, |it| {
        it.route_all();
        it.promise(2, 2);
    });
    assert_eq!(target(&standing, "sm-rw"), "sm-a-2");
    let won = plan("", HUNG, |it| {
        it.route_all();
        it.elect(2, ElectionCause::Silent, 900);
        it.route(2, 2, 2);
    });
    assert_eq!(target(&won, "sm-rw"), "sm-a-2");
    assert_eq!(steps(&won), ["forward -rw: sm-a-1 revision 4"]);
}

#[test]
fn rw_keeps_selecting_all_voters_while_no_election_succeeds() {
    let stalled = plan("spec: {services: {rwTargets: Voters}}", HUNG, |it| {
        it.voter(1).unheard_ms = 60_000;
        it.voter(2).unheard_ms = 60_000;
    });
    assert_eq!(target(&stalled, "sm-rw"), "sm-a-0");
}

#[test]
fn a_slow_primary_does_not_get_rw_back_from_its_candidate() {
    for fields in [HEALTHY, [", missed: 1", "", ""]] {
        let switching = plan("", fields, |it| {
            it.route_all();
            it.claim_transfer();
            let now_ms = it.status(1).now_ms;
            it.0.claims.values_mut().next().unwrap().at_ms = now_ms;
            let mut services = it.0.services.iter_mut();
            let (_, targets) = services.find(|(it, _)| it.suffix() == "rw").unwrap();
            *targets = vec![name(1)];
        });
        assert_eq!(state(&switching), "opening sm-a-1 epoch 2");
        assert_eq!(target(&switching, "sm-rw"), "sm-a-1");
    }
}

#[test]
fn forwarded_clients_are_released_unless_the_service_would_bring_them_back() {
    for (head, expected) in [
        ("", Some("release -rw: sm-a-1")),
        ("since_routed_ms: {sm-a-1: 0}", None),
        ("spec: {services: {rwTargets: Voters}}", None),
    ] {
        let forwarding = plan(head, HEALTHY, |it| {
            it.route_all();
            it.route(1, 0, 0).lingering = 1;
        });
        assert_eq!(steps(&forwarding), expected.as_slice(), "{head}");
    }
}

#[test]
fn the_claim_waits_for_the_winners_record_of_its_election() {
    let early = plan("", HUNG, |it| {
        it.elect(2, ElectionCause::Silent, 900);
        it.voter(2).elections.clear();
    });
    assert_eq!(state(&early), "opening sm-a-2 epoch 2");
    assert_eq!(claimant(&early), None);
}

#[test]
fn a_returning_operator_reports_each_election_with_its_own_outage() {
    let returned = plan("", HEALTHY, |it| {
        it.elect(1, ElectionCause::Isolated, 50_000);
        it.elect(2, ElectionCause::Crashed, 20_000);
    });
    let group = &returned.groups[0];
    let starts = group.earlier_failovers.iter().chain(&group.failover);
    let reports = starts.map(|it| FailoverReport::open(it.clone(), true, 60_020));
    let lines: Vec<String> = reports
        .map(|it| format!("{} {}", it.lost_at_ms, it.headline()))
        .collect();
    assert_eq!(
        lines,
        [
            "10000 sm-a-1 replaces sm-a-0 as the primary of group a, epoch 2. Cause: cut off from most of its voters. \
             The voters elected it after 700 ms without writes.",
            "40000 sm-a-2 replaces sm-a-1 as the primary of group a, epoch 3. Cause: process ended: it refuses \
             connections. The voters elected it after 700 ms without writes."
        ]
    );
}

#[test]
fn an_election_that_is_claimed_already_is_still_described() {
    let claimed = plan("", HEALTHY, |it| {
        it.elect(1, ElectionCause::Crashed, 20_000);
        it.claim_transfer();
    });
    let start = claimed.groups[0].recorded_election.as_ref().unwrap();
    assert_eq!(
        (start.old.clone(), start.old_epoch),
        (Some(name(0)), Epoch(1))
    );
    assert_eq!((start.new.clone(), start.epoch), (name(1), Epoch(2)));
    assert_eq!(plan("", HEALTHY, |_| {}).groups[0].recorded_election, None);
}

#[test]
fn a_new_operator_does_not_call_a_silent_instance_starting() {
    let silent = ", never_answered: true, predates_operator: true, running: 20000, missed: 80";
    let unheard = voters("", ["", "", silent]);
    assert_ne!(unheard.status.members[2].role, "starting");
}

#[test]
fn without_elections_an_outage_counts_from_the_loss_of_the_majority() {
    let cut_off = plan("", ["", ", contact: 5000", ", contact: 4000"], |it| {
        it.set_mode(ElectionMode::Appointed);
        it.leader().has_lost_majority = true;
    });
    assert_eq!(
        cut_off.groups[0].failover.as_ref().unwrap().lost_ms_ago,
        4020
    );
}

#[test]
fn the_status_says_why_no_election_succeeds() {
    let stalled = plan("", HUNG, |it| {
        it.voter(1).unheard_ms = 60_000;
        it.voter(2).unheard_ms = 60_000;
        it.voter(2).obstacle = Some("too few voters answer".into());
    });
    assert_eq!(reason(&stalled, "FailoverBlocked"), "NoElection");
    assert!(message(&stalled, "FailoverBlocked").contains("(sm-a-2: too few voters answer)"));
}

#[test]
fn the_planner_promotes_where_no_voter_would_stand() {
    let unpaused = plan("", HUNG, |it| it.set_mode(ElectionMode::Paused));
    let unfenced = plan("", HUNG, |it| {
        it.charters(|charter| charter.priorities.values_mut().for_each(|it| *it = 0));
    });
    assert_eq!([&unpaused, &unfenced].map(claimant), [Some("sm-a-1"); 2]);
}

#[test]
fn a_switchover_yields_to_an_election_and_its_failure_leaves_the_leader_alone() {
    let lost_race = plan("", HEALTHY, |it| {
        it.claim_transfer();
        it.elect(2, ElectionCause::Silent, 900);
    });
    assert_eq!(claimant(&lost_race), Some("sm-a-2"));
    assert_eq!(state(&lost_race), "serving sm-a-2 epoch 2");

    let failed = plan("", ["", HUNG[0], ""], |it| {
        it.claim_transfer();
        it.leader().in_sync.remove(1);
    });
    assert_eq!(state(&failed), "serving sm-a-0 epoch 1");
    assert_eq!(steps(&failed), NOTHING);
    let claim = &failed.groups[0].claim.as_ref().unwrap().claim;
    assert_eq!(claim.passed[0].instance, name(1));
}

#[test]
fn no_step_disturbs_a_voter_that_has_promised_a_later_epoch() {
    let planned = plan("", HEALTHY, |it| {
        let before = it.status(1).clone();
        it.voter(1).promised = term(2);
        it.status(1).links.clear();
        let stop = Step::Stop { instance: name(1) };
        assert!(stop.is_outdated(&before, it.status(1)));
        assert!(!stop.is_outdated(&before, &before));
    });
    assert_eq!(steps(&planned), NOTHING);
}

#[test]
fn a_pause_and_a_hibernation_wait_for_the_voters() {
    let pause = "spec: {maintenance: {pauseFailover: true}}";
    let asked = plan(pause, HEALTHY, |_| ());
    assert_eq!(steps(&asked), [PAUSED]);
    assert_eq!(reason(&asked, "FailoverBlocked"), "FailoverPausing");
    let paused = plan(pause, HUNG, |it| it.set_mode(ElectionMode::Paused));
    assert_eq!(reason(&paused, "FailoverBlocked"), "FailoverPaused");
    assert_eq!(claimant(&paused), None);

    assert_eq!(
        steps(&plan("spec: {pause: true}", HEALTHY, |_| ())),
        [PAUSED]
    );

    let hibernate = "spec: {maintenance: {hibernate: true}}";
    assert_eq!(steps(&plan(hibernate, HEALTHY, |_| ())), [PAUSED]);
    let stored = plan(hibernate, HEALTHY, |it| it.set_mode(ElectionMode::Paused));
    assert_eq!(steps(&stored), ["stop sm-a-0"]);
}

#[test]
fn async_mode_ends_the_elections_first_or_outruns_their_epochs() {
    let spec = "spec: {sync: {mode: Async}}";
    assert_eq!(steps(&plan(spec, HEALTHY, |_| ())), [APPOINTED]);
    let ended = plan(spec, HEALTHY, |it| it.set_mode(ElectionMode::Appointed));
    assert_eq!(state(&ended), "opening sm-a-0 epoch 2");
    let alone = plan(spec, ["", HUNG[0], HUNG[0]], |it| {
        it.leader().in_sync.truncate(1);
    });
    assert_eq!(state(&alone), "opening sm-a-0 epoch 1002");
}

#[test]
fn the_claim_appoints_voters_under_a_transitional_charter_but_not_under_a_binding_one() {
    let appoints = |mode: ElectionMode| {
        let planned = plan("", HEALTHY, |it| {
            it.set_mode(mode);
            it.charters(|charter| charter.is_transitional = !mode.is_binding());
            it.lose_volume(2);
            let claim = it.0.claims.values_mut().next().unwrap();
            let electorate = claim.electorate.as_mut().unwrap();
            let mut seats = electorate.seats.clone();
            seats.insert(name(2), "new2".into());
            *electorate = electorate.with_seats(seats);
        });
        steps(&planned).contains(&"voters sm-a-0: sm-a-0 sm-a-1 new2".to_owned())
    };
    assert!(appoints(ElectionMode::Appointed));
    assert!(!appoints(ElectionMode::Automatic));
}

#[test]
fn a_leader_overrides_its_charter_only_if_no_other_majority_can_exist() {
    let healed = plan("", HEALTHY, |it| (1..3).for_each(|at| it.lose_volume(at)));
    assert_eq!(
        steps(&healed),
        [
            "promote sm-a-0 epoch 2 by force with voters sm-a-0 new1 new2 collecting from sm-a-1 sm-a-2"
        ]
    );
    let silent = plan("", ["", "", HUNG[0]], |it| it.lose_volume(1));
    assert_eq!(state(&silent), "serving sm-a-0 epoch 1");
    let deposed = plan("", HEALTHY, |it| {
        (1..3).for_each(|at| it.lose_volume(at));
        it.status(1).epoch = Epoch(2);
    });
    assert_eq!(reason(&deposed, "FailoverBlocked"), "VotersLost");
}

#[test]
fn a_majority_on_lost_nodes_keeps_its_volumes_while_they_exist() {
    let relocates = |in_sync: usize, away_ms: u64| {
        let planned = plan(
            "",
            ["", "", ", unknown: true, age: 700000, missed: 9"],
            |it| {
                it.leader().in_sync.truncate(in_sync);
                let placement = &mut it.0.instances.get_mut(&name(2)).unwrap().placement;
                placement.away_ms = away_ms;
                placement.trouble = Some(Trouble::NodeLost {
                    node: "n".into(),
                    is_gone: away_ms == u64::MAX,
                });
            },
        );
        planned
            .steps()
            .any(|it| matches!(it, Step::Relocate { .. }))
    };
    assert!(relocates(2, 700_000));
    assert!(!relocates(1, 700_000));
    assert!(relocates(1, u64::MAX));
}
