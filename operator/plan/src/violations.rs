//! Checks a plan against the observations that it was made from. Invariants that hold for any observation are asserted
//! in [`GroupPlan`].

use crate::observed::Observed;
use crate::outcome::{FleetPlan, GroupPlan};
use crate::request::Target;
use crate::step::Step;

impl FleetPlan {
    /// Returns the violated invariants. Any violation is a bug in the planner.
    pub fn violations(&self, observed: &Observed) -> Vec<String> {
        self.groups
            .iter()
            .flat_map(|group| self.violations_of(group, observed))
            .collect()
    }

    /// Takes the claim and the steps away from each group that violates an invariant, and returns the violations. The
    /// other groups go on, so that a bug in the plan for one does not stop their failovers.
    pub fn disarm(&mut self, observed: &Observed) -> Vec<String> {
        let mut all = Vec::new();
        for at in 0..self.groups.len() {
            let found = self.violations_of(&self.groups[at], observed);
            if !found.is_empty() {
                let group = &mut self.groups[at];
                (group.claim, group.failover, group.steps) = (None, None, Vec::new());
                // Its requests stay pending.
                self.replies.retain(|reply| match reply.request.target() {
                    Ok(Target::Instance(name)) => name.group() != group.group.as_str(),
                    Ok(Target::Slot { group: name, .. }) => name != group.group,
                    Ok(Target::Remote(_)) | Err(_) => true,
                });
            }
            all.extend(found);
        }
        all
    }

    fn violations_of(&self, group: &GroupPlan, observed: &Observed) -> Vec<String> {
        let mut found = Vec::new();
        // The claim of a primary that serves already is only a record.
        if let Some(step) = &group.claim
            && group.state.serving().is_none()
        {
            let own = self.instances.iter().filter(|one| one.group == group.group);
            let mut seen = own.filter_map(|one| observed.instances.get(&one.name)?.last_status());
            if seen.any(|status| status.epoch >= step.claim.epoch) {
                found.push(format!(
                    "group {} claims an epoch that was used",
                    group.group
                ));
            }
        }
        let steps = group.steps.iter();
        found.extend(steps.filter_map(|step| self.step_violation(group, step, observed)));
        found
    }

    fn step_violation(
        &self,
        group: &GroupPlan,
        step: &Step,
        observed: &Observed,
    ) -> Option<String> {
        let name = step.instance();
        if name.group() != group.group.as_str() {
            return Some(format!("{name} does not belong to group {}", group.group));
        }
        match step {
            Step::Start { .. } | Step::Restart { .. } => {
                let mut wanted = self.instances.iter();
                if !wanted.any(|wanted| wanted.name == *name) {
                    return Some(format!("{name} is started but not desired"));
                }
                let seen = observed.instances.get(name);
                let is_terminating = seen.is_some_and(|seen| seen.placement.terminating);
                (is_terminating && matches!(step, Step::Start { .. }))
                    .then(|| format!("{name} is started while it is terminating"))
            }
            _ => None,
        }
    }
}
