//! Failure detection: the votes that are needed with 0, 1 and 2 replicas.

use std::fmt::Write as _;

use expect_test::expect;
use tandem_plan::state::State;

use super::fixture::{plan_of, text_of};
use super::inspect::{state, target};
use super::pair::{FIRST_CLAIMS, HEALTHY_PAIR, pair};

/// A primary that does not answer the operator, and one that has just refused its connection.
const SILENT: &str = "age: 700, missed: 3";
const REFUSING: &str = "age: 30, missed: 1, refusing: true";

/// Returns the state of slot `a`. Each letter is a witness, the peer first: `d` has lost contact, `a` has contact, `n`
/// has no link, `r` has just been refused, `l` was refused but is silent now, `s` is silent, and `x` has exited.
fn verdict(primary: &str, replicas: u8, observers: &str) -> String {
    let mut yaml = format!(
        "
spec: {{replicasPerMaster: {replicas}}}
{FIRST_CLAIMS}
instances:
  dm-a-0: {{role: double_master, epoch: 1, {primary}, holds: {{1: 9}}}}
"
    );
    for (index, word) in observers.chars().enumerate() {
        let (name, link) = match index {
            0 => (
                "dm-b-0".to_string(),
                "role: double_master, peer: dm-a-0".to_string(),
            ),
            n => (
                format!("dm-a-{n}"),
                "role: replica, follows: dm-a-0".to_string(),
            ),
        };
        let rest = match word {
            'd' | 'n' => "contact: 700",
            'a' => "contact: 30",
            'r' => "link: connecting, source_gone: true",
            'l' => "link: connecting, source_gone: true, age: 700, missed: 3",
            's' => "age: 700, missed: 3",
            _ => "exited: 5000",
        };
        let link = if word == 'n' {
            link.replace("dm-a-0", "dm-b-5")
        } else {
            link
        };
        let _ = writeln!(
            yaml,
            "  {name}: {{{link}, epoch: 1, holds: {{1: 9}}, {rest}}}"
        );
    }
    match &plan_of(&yaml).groups[0].state {
        State::Suspect { .. } => "suspect".into(),
        State::Opening { .. } => "failover".into(),
        State::Lost { .. } => "dead".into(),
        other => other.to_string(),
    }
}

#[test]
fn the_table_of_votes_is_as_documented() {
    let cases = [
        // No replica: operator and peer, both.
        (0, "d", "dead"),
        (0, "a", "suspect"),
        (0, "s", "suspect"),
        (0, "x", "dead"),
        // One replica: two of three, one in the data plane.
        (1, "dd", "failover"),
        (1, "ad", "failover"),
        (1, "da", "failover"),
        (1, "aa", "suspect"),
        (1, "sd", "failover"),
        (1, "ss", "suspect"),
        (1, "xd", "failover"),
        (1, "xa", "suspect"),
        // Two replicas: three of four.
        (2, "ddd", "failover"),
        (2, "add", "failover"),
        (2, "dad", "failover"),
        (2, "aad", "suspect"),
        (2, "sad", "suspect"),
        (2, "sdd", "failover"),
        (2, "xdd", "failover"),
        (2, "xxd", "failover"),
        (2, "xad", "failover"),
        (2, "xaa", "suspect"),
        // An instance without a link to the suspect does not count, but at least one instance has to vote.
        (2, "nnd", "failover"),
        (2, "nda", "failover"),
        (2, "naa", "suspect"),
        (1, "nd", "failover"),
        (1, "na", "suspect"),
        (1, "nn", "suspect"),
        (0, "n", "suspect"),
    ];
    for (replicas, observers, wanted) in cases {
        assert_eq!(
            verdict(SILENT, replicas, observers),
            wanted,
            "{replicas} replicas, {observers}"
        );
    }
}

#[test]
fn refused_connections_need_the_same_votes_but_no_timeout() {
    let cases = [
        (0, "r", "dead"),
        (1, "ar", "failover"),
        (1, "ra", "failover"),
        (2, "arr", "failover"),
        (2, "adr", "failover"),
        (2, "xar", "failover"),
        (2, "aar", "suspect"),
        (2, "alr", "suspect"),
        // A firewall may reject the operator alone.
        (1, "aa", "suspect"),
        (1, "dd", "suspect"),
        (1, "nn", "suspect"),
        (0, "x", "suspect"),
    ];
    for (replicas, observers, wanted) in cases {
        let found = verdict(REFUSING, replicas, observers);
        assert_eq!(found, wanted, "{replicas} replicas, {observers}");
    }
}

#[test]
fn refused_links_prove_nothing_unless_the_operator_is_refused_too() {
    assert_eq!(verdict("age: 30", 1, "rr"), "serving dm-a-0 epoch 1");
    assert_eq!(verdict(SILENT, 1, "rr"), "suspect");
}

#[test]
fn a_hang_is_confirmed_by_the_replica_and_reported_with_all_witnesses() {
    expect![[r#"
        group a: opening dm-a-1 epoch 2
          claim epoch 1 => 2 dm-a-1
          witness operator: no contact for 650 ms
          witness dm-a-1: no contact for 660 ms
          witness dm-b-0: contact 120 ms ago
          candidate dm-a-1 own 100 total 100 chosen
          candidate dm-a-0 own 100 total 100 not chosen: no answer for 650 ms
          step! promote dm-a-1 epoch 2
        group b: serving dm-b-0 epoch 1
        service dm-a -> dm-b-0
        service dm-b -> dm-b-0
        service dm-ro -> dm-b-1
        service dm-rw -> dm-b-0
        event Warning FailoverStarted: dm-a-1 replaces dm-a-0 as the primary of group a, epoch 2. Cause: no answer for 650 ms. Writes since 1970-01-12T13:46:38.700Z may be missing until the volume of dm-a-0 is back.
        event Normal SlotSwitched: dm-a now routes to dm-b-0 instead of dm-a-0
        event Normal WriterSwitched: dm-rw now routes to dm-b-0 instead of dm-a-0
        requeue after 1000 ms
    "#]].assert_eq(&text_of(&format!(
        "{HEALTHY_PAIR}
instances:
  dm-a-0: {{role: double_master, epoch: 1, age: 650, missed: 5, holds: {{1: 100}}}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0, contact: 640, holds: {{1: 100}}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0, contact: 100, holds: {{1: 100}}}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0}}
"
    )));
}

#[test]
fn an_operator_that_was_suspended_starts_no_failover() {
    expect![[r#"
        group a: suspect dm-a-0 epoch 1: 0 probes missed, 2 needed
        group b: suspect dm-b-0 epoch 1: 0 probes missed, 2 needed
        service dm-a -> dm-a-0
        service dm-b -> dm-b-0
        service dm-ro -> dm-a-1 dm-b-1
        service dm-rw -> dm-a-0
        waits for others to confirm that dm-a-0 is lost (operator: contact 9000 ms ago; dm-a-1: does not answer; dm-b-0: does not answer)
        waits for others to confirm that dm-b-0 is lost (operator: contact 9000 ms ago; dm-b-1: does not answer; dm-a-0: does not answer)
        requeue after 250 ms
    "#]].assert_eq(&text_of(&pair(HEALTHY_PAIR, [", age: 9000"; 4])));
}

#[test]
fn a_timeout_during_the_cooldown_moves_rw_and_delays_the_promotion() {
    let yaml = |by_silence: bool| {
        format!(
            "
claims:
  a: {{epoch: 1, instance: dm-a-0, age: 1000, by_silence: {by_silence}}}
  b: {{epoch: 1, instance: dm-b-0}}
services: {{dm-rw: [dm-a-0]}}
instances:
  dm-a-0: {{role: double_master, epoch: 1, age: 650, missed: 5, holds: {{1: 100}}}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0, contact: 640, holds: {{1: 100}}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0}}
"
        )
    };
    let quiet = plan_of(&yaml(true));
    assert_eq!(
        state(&quiet),
        "lost: dm-a-0 does not answer, soon after a failover for the same reason"
    );
    let rw = quiet.services.values().next_back();
    assert_eq!(format!("{rw:?}"), "Some([dm-b-0])");
    assert_eq!(state(&plan_of(&yaml(false))), "opening dm-a-1 epoch 2");
}

#[test]
fn a_broken_link_alone_causes_no_failover() {
    let broken = ", contact: 9000, link: connecting";
    let plan = plan_of(&pair(FIRST_CLAIMS, ["", broken, broken, ""]));
    assert_eq!(state(&plan), "serving dm-a-0 epoch 1");
}

#[test]
fn a_hung_disk_is_detected_by_writes_that_are_not_durable() {
    let (hung, healthy) = (", unsynced: 10500, holds: {1: 4}", ", holds: {1: 4}");
    let plan = plan_of(&pair(FIRST_CLAIMS, [hung, healthy, "", ""]));
    assert_eq!(state(&plan), "opening dm-a-1 epoch 2");
    let cause = plan.groups[0]
        .failover
        .as_ref()
        .and_then(|start| start.cause.as_ref());
    assert_eq!(cause.unwrap().to_string(), "disk hung for 10500 ms");

    // Shared storage hangs for all instances. The claim must not move with every reconcile.
    let plan = plan_of(&pair(FIRST_CLAIMS, [hung, hung, "", ""]));
    let text = plan.to_string();
    assert!(plan.groups[0].failover.is_none(), "{text}");
    assert!(text.contains("has a hung disk"), "{text}");
}

#[test]
fn a_new_operator_trusts_the_other_witnesses() {
    let first_word = |running: u64, predates_operator: bool, contact: u64| {
        let plan = plan_of(&format!(
            "
{FIRST_CLAIMS}
instances:
  dm-a-0: {{never_answered: true, running: {running}, missed: 5, predates_operator: {predates_operator}}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0, contact: {contact}, holds: {{1: 4}}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0, contact: {contact}}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0}}
"
        ));
        state(&plan).split(' ').take(1).collect::<String>()
    };
    // The primary was lost with its node. Replica and peer confirm it, which cuts startupGraceMs short.
    assert_eq!(first_word(1100, true, 9000), "assembling,");
    assert_eq!(first_word(1200, true, 9000), "opening");
    // A process that has just started gets the whole grace period.
    assert_eq!(first_word(1200, false, 9000), "assembling,");
    assert_eq!(first_word(3000, false, 9000), "opening");
    // The other witnesses reach it, so the operator is partitioned.
    assert_eq!(first_word(1200, true, 30), "assembling,");
    assert_eq!(first_word(3000, true, 30), "suspect");
}

#[test]
fn rw_leaves_an_unreachable_primary_although_its_role_stays() {
    let rw = |b0: &str, a1: &str| {
        let plan = plan_of(&format!(
            "
spec: {{replicasPerMaster: 2}}
{FIRST_CLAIMS}
services: {{dm-rw: [dm-a-0]}}
instances:
  dm-a-0: {{role: double_master, epoch: 1, age: 700, missed: 3, holds: {{1: 9}}}}
  dm-a-1: {{role: replica, epoch: 1, {a1}}}
  dm-a-2: {{role: replica, epoch: 1, follows: dm-a-0, age: 9000, missed: 9}}
  dm-b-0: {{role: double_master, epoch: 1{b0}}}
"
        ));
        assert!(plan.groups[0].claim.is_none(), "{plan}");
        assert!(state(&plan).starts_with("suspect dm-a-0"), "{plan}");
        target(&plan, "dm-rw")
    };
    let silent = "follows: dm-a-0, age: 9000, missed: 9";
    assert_eq!(rw("", silent), "dm-b-0");
    assert_eq!(
        rw("", "follows: dm-a-0, contact: 30"),
        "dm-a-0",
        "a replica reaches it"
    );
    assert_eq!(
        rw(", read_only: true", silent),
        "dm-a-0",
        "no other master accepts writes"
    );
}
