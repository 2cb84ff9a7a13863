//! Requested full resyncs, and links that report streaming but carry no data.

use tandem_plan::fleet::FleetPlan;

use super::fixture::plan_of;
use super::inspect::steps;
use super::pair::{ALL_WRITES, HEALTHY_PAIR, pair};

/// Plans a resync request for two healthy slots with one replica each. `a0` to `b1` add fields to the instances.
fn asked(instance: &str, [a0, a1, b0, b1]: [&str; 4]) -> FleetPlan {
    let head = format!("{HEALTHY_PAIR}requests: [{{kind: resync, text: {instance}}}]");
    let [a0, b0, b1] = [a0, b0, b1].map(|more| format!("{ALL_WRITES}{more}"));
    plan_of(&pair(&head, [a0, a1.to_owned(), b0, b1]))
}

/// Returns the reply, prefixed with `done` or `refused`; empty while the request is pending.
fn answer(plan: &FleetPlan) -> String {
    plan.replies.first().map_or_else(String::new, |reply| {
        let word = if reply.done { "done" } else { "refused" };
        format!("{word}: {}", reply.message)
    })
}

const HEALTHY: &str = "";

#[test]
fn a_requested_resync_replaces_the_data_of_a_replica() {
    let plan = asked("dm-a-1", [HEALTHY, ALL_WRITES, HEALTHY, HEALTHY]);
    let step = "full resync dm-a-1 <- dm-a-0, replacing its own state";
    assert_eq!(steps(&plan), [step]);
    assert_eq!(
        answer(&plan),
        "done: started: replace the data of dm-a-1 with that of dm-a-0"
    );
    let events: Vec<String> = plan.events.iter().map(ToString::to_string).collect();
    let event = "Warning ResyncRequested: dm-a-1 replaces its data with that of dm-a-0, as \
                 requested";
    assert!(events.iter().any(|line| line == event), "{plan}");
    // A refused link is the usual reason for a request. This replica has no write that would be lost.
    let refused = asked(
        "dm-a-1",
        [HEALTHY, ", holds: {1: 8}, link: refused", HEALTHY, HEALTHY],
    );
    assert!(steps(&refused).contains(&step.to_string()), "{refused}");
}

#[test]
fn a_requested_resync_merges_the_data_of_its_peer_into_a_primary() {
    let plan = asked("dm-a-0", [HEALTHY, ALL_WRITES, HEALTHY, HEALTHY]);
    assert_eq!(steps(&plan), ["full resync dm-a-0 <- dm-b-0"]);
    assert_eq!(
        answer(&plan),
        "done: started: merge all data of dm-b-0 into dm-a-0"
    );
}

#[test]
fn a_harmful_or_redundant_resync_is_not_started_and_the_reply_says_why() {
    let cases = [
        (
            asked(
                "dm-a-0",
                [
                    HEALTHY,
                    ALL_WRITES,
                    ", exited: 9, quick_exits: 9",
                    ", not_eligible: holes",
                ],
            ),
            "refused: dm-a-0 is the primary of group a, and there is no other writer",
        ),
        (
            asked(
                "dm-a-1",
                [HEALTHY, ", holds: {1: 12}, link: refused", HEALTHY, HEALTHY],
            ),
            "refused: dm-a-1 holds 3 records that dm-a-0 is not known to hold",
        ),
        (
            asked("dm-a-1", [HEALTHY, ", exited: 9", HEALTHY, HEALTHY]),
            "refused: dm-a-1 does not answer",
        ),
        (
            asked("dm-a-1", [HEALTHY, ", link: full_resync", HEALTHY, HEALTHY]),
            "done: a full resync of dm-a-1 from dm-a-0 is already running",
        ),
        (
            asked("dm-a-7", [HEALTHY; 4]),
            "refused: there is no instance dm-a-7",
        ),
    ];
    for (plan, wanted) in cases {
        assert!(answer(&plan).starts_with(wanted), "{wanted}: {plan}");
        assert!(
            !steps(&plan).iter().any(|step| step.starts_with("full")),
            "{plan}"
        );
    }
    // Without a peer link, SLAVEOF would demote the primary.
    let unpaired = plan_of(
        "
requests: [{kind: resync, text: dm-a-0}]
claims: {a: {epoch: 1, instance: dm-a-0}, b: {epoch: 1, instance: dm-b-0}}
instances:
  dm-a-0: {role: primary, epoch: 1}
  dm-b-0: {role: primary, epoch: 1}
",
    );
    assert!(
        answer(&unpaired).contains("is not connected to dm-b-0 yet"),
        "{unpaired}"
    );
}

#[test]
fn a_request_is_answered_once_its_step_is_taken() {
    let busy = asked(
        "dm-a-1",
        [
            HEALTHY,
            ", holds: {1: 9}, busy: follow dm-a-1 -> dm-a-0 epoch 1",
            HEALTHY,
            HEALTHY,
        ],
    );
    assert_eq!(
        (answer(&busy), steps(&busy).len()),
        (String::new(), 0),
        "{busy}"
    );
    let elsewhere = asked(
        "dm-a-1",
        [HEALTHY, ALL_WRITES, ", link: full_resync", HEALTHY],
    );
    assert_eq!(answer(&elsewhere), "", "{elsewhere}");
    assert!(
        elsewhere
            .to_string()
            .contains("another full resync is running"),
        "{elsewhere}"
    );
}

#[test]
fn a_link_without_traffic_does_not_count_as_paired() {
    let paired = |contact: u64| {
        let plan = asked(
            "dm-a-7",
            [
                &format!(", contact: {contact}"),
                ALL_WRITES,
                HEALTHY,
                HEALTHY,
            ],
        );
        let status = plan.status.condition("Paired").expect("a condition").status;
        (status.as_str(), plan.groups[0].paired, plan.to_string())
    };
    // An idle link is pinged once a second, and an answer may be as old as a probe.
    assert_eq!(paired(1500).0, "True");
    let (status, is_paired, text) = paired(20_000);
    assert_eq!((status, is_paired), ("False", false));
    assert!(
        text.contains("the connection is open, but no data arrives"),
        "{text}"
    );
}
