//! The status says for whom the level of the data set waits.

use super::inspect::{message, reason};
use super::voters::voters;

const WAITS: &str = ", level: {level: 3, awaited: cluster tj, remaining_ms: 9000}";
const PREVIOUS: &str = ", level: null";

#[test]
fn a_waiting_level_leaves_the_resource_ready_and_its_update_over() {
    for (fields, awaited) in [
        (["", WAITS, WAITS], "cluster tj"),
        ([WAITS, PREVIOUS, PREVIOUS], "sm-a-1, sm-a-2"),
    ] {
        let plan = voters("", fields);
        assert!(plan.is_idle() && plan.waits_for.is_empty(), "{plan}");
        assert!(plan.status.holds("Ready") && !plan.status.holds("Progressing"));
        assert_eq!(reason(&plan, "Progressing"), "WaitingForLevel");
        let beginning = format!("The data set stays at level 3, and waits for {awaited}.");
        let message = message(&plan, "Progressing");
        assert!(message.starts_with(&beginning), "{message}");
    }
}

#[test]
fn the_level_is_not_mentioned_before_during_or_after_the_upgrade() {
    let outdated = format!("{PREVIOUS}, placement: {{outdated: image}}");
    for (fields, expected) in [
        ([PREVIOUS; 3], "UpToDate"),
        ([&outdated, WAITS, WAITS], "Replacing"),
        ([""; 3], "UpToDate"),
    ] {
        assert_eq!(reason(&voters("", fields), "Progressing"), expected);
    }
}
