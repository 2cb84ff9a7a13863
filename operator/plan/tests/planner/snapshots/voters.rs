//! The fixture of a `SingleMaster` in quorum mode.

use tandem_plan::fleet::FleetPlan;

use super::fixture::single_plan_of;

/// Plans for three voters that elect. `head` adds entries to the fixture, and the others add fields to the instances.
pub(crate) fn voters(head: &str, fields: [&str; 3]) -> FleetPlan {
    single_plan_of(&voters_yaml(head, fields))
}

/// Like [`voters`], before they have a charter. The operator then replaces their primary.
pub(crate) fn appointed(head: &str, fields: [&str; 3]) -> FleetPlan {
    let fields = fields.map(|it| format!(", appointed: true{it}"));
    voters(head, fields.each_ref().map(String::as_str))
}

/// Returns the fixture of [`voters`].
pub(crate) fn voters_yaml(head: &str, [first, second, third]: [&str; 3]) -> String {
    let spec = if head.contains("spec:") {
        ""
    } else {
        "spec: {}"
    };
    format!(
        "
{spec}
{head}
claims: {{a: {{epoch: 1, instance: sm-a-0, voters: [sm-a-0, sm-a-1, sm-a-2]}}}}
services: {{sm-rw: [sm-a-0], sm-ro: [sm-a-1, sm-a-2]}}
instances:
  sm-a-0: {{role: primary, epoch: 1, votes: true, members: [1], holds: {{1: 9}}{first}}}
  sm-a-1: {{role: replica, epoch: 1, votes: true, members: [1], follows: sm-a-0, holds: {{1: 9}}{second}}}
  sm-a-2: {{role: replica, epoch: 1, votes: true, members: [1], follows: sm-a-0, holds: {{1: 8}}{third}}}
"
    )
}
