//! The reconcile loop: observe, plan, act, publish the status.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tandem_api::{Condition, FleetStatus};
use tandem_plan::duplication::add_summary;
use tandem_plan::events::{Event, Reason};
use tandem_plan::fleet::{Fleet, FleetPlan};
use tandem_plan::{Observed, Reach};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::act::Actor;
use crate::duplicate::Duplicator;
use crate::error::chain;
use crate::failover_reports::FailoverReports;
use crate::observe::{Prober, Tracker, observe};
use crate::page::Panel;
use crate::runtime::Runtime;
use crate::system::clock::unix_ms;
use crate::traces::Span;
use crate::view::Announcer;

/// Receiver of the result of each reconcile.
pub trait Publish: Send + Sync + 'static {
    /// Completes the status with what only the runtime knows, and publishes it.
    fn publish(&self, status: &mut FleetStatus);

    /// Records whether the instances answered in a reconcile.
    fn reach(&self, _reach: &Reach) {}

    /// Records the duration and the outcome of a reconcile.
    fn round(&self, took: Duration, failed: bool) {
        tracing::trace!(?took, failed, "round");
    }
}

/// The planner of a kind; see [`tandem_plan::Kind::plan`].
pub type PlanFn = fn(&Fleet, &Observed, &[Condition], u64) -> FleetPlan;

/// Controller of one resource.
pub struct Controller<R, P> {
    plan: PlanFn,
    specification: watch::Receiver<Arc<Fleet>>,
    runtime: Arc<R>,
    tracker: Arc<Tracker>,
    failovers: Arc<FailoverReports>,
    announcer: Announcer,
    publisher: P,
    panel: Arc<Panel>,
    changed: Arc<Notify>,
    conditions: Vec<Condition>,
    prober: Prober,
    duplicator: Duplicator,
    pause: Duration,
    /// Result of the previous reconcile.
    reach: Reach,
}

/// Minimum interval between reconciles, so that a burst of answers costs one plan.
const ROUND_PAUSE: Duration = Duration::from_millis(2);

/// Interval at which a controller that was stalled checks for new answers.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(10);

/// Dependencies of a controller.
pub struct Parts<R, P> {
    pub plan: PlanFn,
    /// The specification. An update takes effect with the next reconcile.
    pub specification: watch::Receiver<Arc<Fleet>>,
    pub runtime: Arc<R>,
    pub failovers: Arc<FailoverReports>,
    pub announcer: Announcer,
    pub publisher: P,
    /// The entry of the resource on the live page.
    pub panel: Arc<Panel>,
    /// The conditions that were published last.
    pub conditions: Vec<Condition>,
}

impl<R: Runtime, P: Publish> Controller<R, P> {
    /// Creates a controller without observations.
    pub fn new(parts: Parts<R, P>) -> Self {
        let Parts {
            plan,
            specification,
            runtime,
            failovers,
            announcer,
            publisher,
            panel,
            conditions,
        } = parts;
        let changed = runtime.changed();
        let tracker = Arc::new(Tracker::new(Arc::clone(&changed)));
        Self {
            plan,
            specification,
            runtime,
            tracker,
            failovers,
            announcer,
            publisher,
            panel,
            changed,
            conditions,
            prober: Prober::default(),
            duplicator: Duplicator::default(),
            pause: ROUND_PAUSE,
            reach: Reach::default(),
        }
    }

    /// Sets the minimum interval between reconciles, for a process with many controllers.
    #[must_use]
    pub fn with_pause(mut self, pause: Duration) -> Self {
        self.pause = pause;
        self
    }

    /// Reconciles until the future is dropped.
    pub async fn run(&mut self) {
        let leadership = self.runtime.access().leadership;
        loop {
            // A plan must not rely on answers from before a stall of the operator, nor on its leadership then.
            while leadership.confirm().await.is_err() || self.tracker.is_catching_up() {
                tokio::time::sleep(CATCH_UP_PAUSE).await;
            }
            let began = Instant::now();
            // Boxed, so that an idle controller does not hold the memory of this large future.
            let outcome = Box::pin(self.reconcile()).await;
            self.publisher.round(began.elapsed(), outcome.is_err());
            let requeue_after = match outcome {
                Ok(plan) => Duration::from_millis(plan.requeue_after_ms),
                Err(error) => {
                    tracing::error!(error = %chain(&error), "reconcile failed, retrying");
                    Duration::from_millis(self.specification.borrow().timing.probe_interval_ms)
                }
            };
            tokio::time::sleep(self.pause.saturating_sub(began.elapsed())).await;
            // Reconciles are level-triggered, so a timeout serves as well as a notification.
            if timeout(requeue_after, self.changed.notified())
                .await
                .is_err()
            {
                tracing::trace!("periodic reconcile");
            }
        }
    }

    pub async fn reconcile(&mut self) -> Result<FleetPlan, R::Error> {
        let fleet = Arc::clone(&self.specification.borrow_and_update());
        self.prober.sync(&self.runtime, &self.tracker, fleet.timing);
        self.tracker.set_timing(fleet.timing);
        let syncs = fleet
            .config
            .get("appendfsync")
            .is_none_or(|when| when != "no");
        self.tracker.set_syncs(syncs);
        let now_ms = unix_ms();
        let mut observed = observe(self.runtime.as_ref(), &self.tracker).await?;
        let replies = std::mem::take(&mut self.duplicator.replies);
        (observed.requests).retain(|request| replies.iter().all(|it| it.request != *request));
        let mut plan = (self.plan)(&fleet, &observed, &self.conditions, now_ms);
        if plan.is_halted {
            self.note_reach(&plan.reach);
            self.status(&plan, &observed);
            return Ok(plan);
        }
        let violations = plan.disarm(&observed);
        plan.replies.extend(replies);
        debug_assert!(violations.is_empty(), "{violations:?}:\n{plan}");
        if !violations.is_empty() {
            tracing::error!(
                ?violations,
                "the plan for a group is invalid and is not carried out; report this as a bug"
            );
        }
        // Announce first, so that a reconcile that fails halfway is visible too.
        for event in &plan.events {
            self.announcer.event(event);
        }
        self.note_reach(&plan.reach);
        let actor = Actor::new(
            Arc::clone(&self.runtime),
            Arc::clone(&self.tracker),
            Arc::clone(&self.failovers),
            fleet.timing.collect_ms,
        );
        let span = Span::reconcile(&self.panel.id, now_ms, &plan);
        let acted = actor.act(&plan, &observed, now_ms, &span).await;
        span.end(&acted);
        let (runtime, tracker, announcer) = (&self.runtime, &self.tracker, &self.announcer);
        let summary = self
            .duplicator
            .reconcile(runtime, tracker, announcer, &fleet, &plan.groups, &observed)
            .await;
        add_summary(&mut plan.status, summary, &self.conditions);
        self.failovers
            .advance(&plan.groups, &self.runtime.services_in_force());
        // Keep the status of the previous operator until the instances have answered this one.
        if !observed.is_incomplete(&fleet.timing) {
            self.status(&plan, &observed);
        }
        self.tracker
            .set_stable(acted.is_ok() && plan.waits_for.is_empty());
        acted.map(|()| plan)
    }

    /// Announces once that the operator has lost all instances.
    fn note_reach(&mut self, reach: &Reach) {
        if let Reach::Blind { message } = reach
            && !matches!(self.reach, Reach::Blind { .. })
        {
            let resource = &self.panel.id;
            tracing::warn!(%resource, problem = message, "no instance can be reached");
            let event = Event::new(Reason::InstancesUnreachable, message);
            self.announcer.event(&event);
        }
        self.publisher.reach(reach);
        self.reach.clone_from(reach);
    }

    fn status(&mut self, plan: &FleetPlan, observed: &Observed) {
        let mut status = plan.status.clone();
        self.failovers.summarize(&mut status);
        self.publisher.publish(&mut status);
        self.conditions.clone_from(&status.conditions);
        self.panel.update(status, observed);
    }
}
