//! Fixtures of a `DoubleMaster` whose instances have their first roles.

use std::fmt::Display;

use tandem_plan::fleet::FleetPlan;

use super::fixture::plan_of;

/// Claims of a pair that has had no failover.
pub(crate) const FIRST_CLAIMS: &str =
    "claims: {a: {epoch: 1, instance: dm-a-0}, b: {epoch: 1, instance: dm-b-0}}";

/// Claims and Services of a healthy pair with one replica per slot.
pub(crate) const HEALTHY_PAIR: &str = "
claims: {a: {epoch: 1, instance: dm-a-0}, b: {epoch: 1, instance: dm-b-0}}
services: {dm-rw: [dm-a-0], dm-ro: [dm-a-1, dm-b-1], dm-a: [dm-a-0], dm-b: [dm-b-0]}
";

/// The field of an instance that has all writes of both slots.
pub(crate) const ALL_WRITES: &str = ", holds: {1: 9, 2: 9}";

/// The step with which the primary of slot `a` hands over to its replica.
pub(crate) const SWITCHOVER: &str = "promote dm-a-1 epoch 2 collecting from dm-a-0";

/// Returns `head`, followed by two groups with one replica each. `a0` to `b1` add fields to the instances.
pub(crate) fn pair(head: &str, [a0, a1, b0, b1]: [impl Display; 4]) -> String {
    format!(
        "{head}
instances:
  dm-a-0: {{role: double_master, epoch: 1, peer: dm-b-0{a0}}}
  dm-a-1: {{role: replica, epoch: 1, follows: dm-a-0{a1}}}
  dm-b-0: {{role: double_master, epoch: 1, peer: dm-a-0{b0}}}
  dm-b-1: {{role: replica, epoch: 1, follows: dm-b-0{b1}}}
"
    )
}

/// Plans for a healthy pair whose instances have all writes. `rest` adds entries to the fixture.
pub(crate) fn world(rest: &str, fields: [&str; 4]) -> FleetPlan {
    let fields = fields.map(|more| format!("{ALL_WRITES}{more}"));
    plan_of(&pair(&format!("{rest}{HEALTHY_PAIR}"), fields))
}
