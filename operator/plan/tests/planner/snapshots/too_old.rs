//! Instances of a release before the previous one.

use tandem_api::ConditionStatus;
use tandem_plan::Reach;

use super::inspect::{claimant, message, reason, steps, target};
use super::voters::voters;

const OLD: &str = ", too_old: true, missed: 200, placement: {outdated: image, ready: true}";
const UNHEARD: &str = ", contact: 60000, link: refused";

#[test]
fn an_old_instance_is_reported_and_nothing_is_changed() {
    let crashed = ", exited: 900";
    for (fields, names) in [
        ([OLD; 3], "sm-a-0, sm-a-1, sm-a-2"),
        ([OLD, UNHEARD, UNHEARD], "sm-a-0"),
        ([OLD, OLD, crashed], "sm-a-0, sm-a-1"),
        (["", "", OLD], "sm-a-2"),
    ] {
        let plan = voters("", fields);
        assert!(plan.is_halted && plan.events.is_empty(), "{plan}");
        assert_eq!((steps(&plan), claimant(&plan)), (Vec::new(), None));
        assert_eq!(target(&plan, "sm-rw"), "sm-a-0");
        assert_eq!(plan.reach, Reach::Answered);
        assert_eq!(reason(&plan, "Ready"), "ServerTooOld");
        let beginning = format!("The release of {names} is older than 0.3.0");
        assert!(message(&plan, "Ready").starts_with(&beginning), "{plan}");
        let progressing = plan.status.condition("Progressing").map(|it| it.status);
        assert_eq!(progressing, Some(ConditionStatus::Unknown));
    }
}

#[test]
fn an_old_instance_whose_pod_is_gone_is_started_again() {
    let plan = voters("", ["", "", ", too_old: true, absent: true"]);
    assert!(!plan.is_halted, "{plan}");
    assert!(steps(&plan).contains(&"start sm-a-2".to_owned()), "{plan}");
}
