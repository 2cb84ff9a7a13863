//! Carries out a plan. Services are switched first, because their targets are already usable. The claims are then
//! written concurrently, and after each claim the steps of its group start, each in its own task.
//!
//! A failed claim blocks the steps of its group. Any other failure is retried in the next reconcile.

mod rw;
mod settings;
mod steps;

use std::sync::Arc;

use futures::future::join_all;
use tandem_plan::outcome::{DesiredInstance, FleetPlan, GroupPlan};
use tandem_plan::{Observed, Step};

use crate::error::chain;
use crate::failover_reports::FailoverReports;
use crate::observe::Tracker;
use crate::runtime::{Arrangement, Claimed, Runtime};
use crate::traces::Span;

/// Executes plans.
#[derive(Debug)]
pub struct Actor<R> {
    runtime: Arc<R>,
    tracker: Arc<Tracker>,
    failovers: Arc<FailoverReports>,
    collect_ms: u64,
}

impl<R: Runtime> Actor<R> {
    /// Creates an actor. A promotion may collect missing writes for up to `collect_ms`.
    pub fn new(
        runtime: Arc<R>,
        tracker: Arc<Tracker>,
        failovers: Arc<FailoverReports>,
        collect_ms: u64,
    ) -> Self {
        Self {
            runtime,
            tracker,
            failovers,
            collect_ms,
        }
    }

    /// Carries out a plan. Its steps continue in the background.
    ///
    /// # Errors
    /// Returns the first failure, after everything has been attempted.
    pub async fn act(
        &self,
        plan: &FleetPlan,
        observed: &Observed,
        now_ms: u64,
        span: &Span,
    ) -> Result<(), R::Error> {
        let before = self.runtime.services();
        let switched = self.runtime.switch(&plan.services, &plan.rw_ports).await;
        let groups = plan.groups.iter().map(|group| async {
            if self.claim(group, &before, now_ms, span).await? {
                for step in &group.steps {
                    let span = span.child("step", step.purpose());
                    self.begin(step, &plan.instances, observed, span);
                }
            }
            Ok(())
        });
        let claimed = join_all(groups).await;
        let arrangement = Arrangement {
            services: &plan.services,
            rw_ports: &plan.rw_ports,
            groups: &plan.groups,
            replies: &plan.replies,
            is_restore_settled: plan.is_restore_settled,
        };
        let arranged = self.runtime.arrange(arrangement).await;
        let all = [switched, arranged].into_iter().chain(claimed);
        all.collect()
    }

    /// Writes the claim of a group, if the plan has one.
    ///
    /// Returns whether its steps may go ahead.
    async fn claim(
        &self,
        group: &GroupPlan,
        before: &crate::failover_reports::Services,
        now_ms: u64,
        span: &Span,
    ) -> Result<bool, R::Error> {
        let Some(step) = &group.claim else {
            if let Some(start) = &group.recorded_election {
                self.failovers.open_if_missing(start, now_ms);
            }
            return Ok(true);
        };
        let span = span.child("claim", step.claim.instance.to_string());
        let claimed = self.runtime.claim(step).await;
        span.end(&claimed);
        match claimed? {
            Claimed::Conflict => {
                tracing::warn!(group = %group.group, "the claim was changed concurrently, planning again");
                Ok(false)
            }
            Claimed::Yes => {
                let epoch = step.claim.epoch;
                tracing::info!(group = %group.group, %epoch, instance = %step.claim.instance, "claimed");
                for start in group.earlier_failovers.iter().chain(&group.failover) {
                    self.failovers.open(start.clone(), before, now_ms);
                }
                Ok(true)
            }
        }
    }

    fn begin(&self, step: &Step, instances: &[DesiredInstance], observed: &Observed, span: Span) {
        let status = observed.last_status(step.instance());
        self.tracker.begin(step);
        let task = steps::StepTask {
            runtime: Arc::clone(&self.runtime),
            step: step.clone(),
            planned: status
                .filter(|it| step.races_with_elections(it))
                .cloned()
                .map(Box::new),
            desired: instances
                .iter()
                .find(|instance| instance.name == *step.instance())
                .cloned(),
            collect_ms: self.collect_ms,
        };
        let tracker = Arc::clone(&self.tracker);
        let failovers = Arc::clone(&self.failovers);
        let step = step.clone();
        tokio::spawn(async move {
            let outcome = task.run().await;
            span.end(&outcome);
            match outcome {
                Ok(done) => {
                    tracing::debug!(%step, "step done");
                    if let Some(promotion) = done.promotion {
                        failovers.promoted(step.instance(), &promotion);
                    }
                    tracker.finish(&step, None);
                }
                Err(error) => {
                    let error = chain(&error);
                    tracing::warn!(%step, error, "step failed");
                    tracker.finish(&step, Some(error));
                }
            }
        });
    }
}
