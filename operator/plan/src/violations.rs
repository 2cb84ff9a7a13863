//! Checks a plan against the observations that it was made from, for tests and debug builds. Invariants that hold for
//! any observation are asserted in [`GroupPlan`].

use crate::observed::Observed;
use crate::outcome::{GroupPlan, Plan};
use crate::step::Step;

impl<S> Plan<S> {
    /// Returns the violated invariants. Any violation is a bug in the planner.
    pub fn violations(&self, observed: &Observed) -> Vec<String> {
        let mut found = Vec::new();
        for group in &self.groups {
            if group.steps.iter().skip(1).any(Step::is_disruptive) {
                found.push(format!(
                    "a disruptive step of group {} is not its first",
                    group.group
                ));
            }
            if let Some(step) = &group.claim
                && step.expected.as_ref().map_or(0, |claim| claim.epoch) >= step.claim.epoch
            {
                found.push(format!(
                    "the claim of group {} has an old epoch",
                    group.group
                ));
            }
            if let Some(step) = group.claim.as_ref().filter(|_| group.failover.is_some()) {
                let own = self.instances.iter().filter(|one| one.group == group.group);
                let mut seen =
                    own.filter_map(|one| observed.instances.get(&one.name)?.last_status());
                if seen.any(|status| status.epoch >= step.claim.epoch) {
                    found.push(format!(
                        "group {} claims an epoch that was used",
                        group.group
                    ));
                }
            }
            let steps = group.steps.iter();
            found.extend(steps.filter_map(|step| self.wrong_step(group, step, observed)));
        }
        found
    }

    fn wrong_step(&self, group: &GroupPlan, step: &Step, observed: &Observed) -> Option<String> {
        let name = step.instance();
        if name.group() != group.group.as_str() {
            return Some(format!("{name} is not of group {}", group.group));
        }
        match step {
            Step::Start { .. } | Step::Restart { .. } => {
                let mut wanted = self.instances.iter();
                if !wanted.any(|wanted| wanted.name == *name) {
                    return Some(format!("{name} is started and not wanted"));
                }
                let seen = observed.instances.get(name);
                let goes = seen.is_some_and(|seen| seen.placement.terminating);
                (goes && matches!(step, Step::Start { .. }))
                    .then(|| format!("{name} is started before its end"))
            }
            Step::Promote { epoch, .. } => {
                let on_record = observed.claims.get(&group.group);
                let made = group.claim.as_ref().map(|step| &step.claim);
                let is_claimed = made
                    .or(on_record)
                    .is_some_and(|claim| (claim.epoch, &claim.instance) == (*epoch, name));
                (!is_claimed).then(|| format!("{name} is promoted without a claim"))
            }
            _ => None,
        }
    }
}
