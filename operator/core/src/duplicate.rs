//! The part of a reconcile that concerns other clusters. Its commands run in the background, and
//! its failures never fail the reconcile.

use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use tandem_api::instances::GatewayStatus;
use tandem_plan::duplication::{DuplicationStep, Outcome, Planner};
use tandem_plan::fleet::Fleet;
use tandem_plan::observed::InstanceObservation;
use tandem_plan::outcome::GroupPlan;
use tandem_plan::{Address, Observed, Reply};
use tandem_proto::{Code, Refusal};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::task::JoinSet;

use crate::error::chain;
use crate::instance_client::{Access, COMMAND_TIMEOUT, Error, Failure, InstanceClient};
use crate::observe::Tracker;
use crate::runtime::Runtime;
use crate::system::clock::unix_ms;
use crate::view::Announcer;

/// Delay after commands, during which a probe observes their effect. It also limits the rate of retries.
const SETTLE_DELAY: Duration = Duration::from_millis(300);

/// Maintains the duplications of one resource.
#[derive(Debug, Default)]
pub(crate) struct Duplicator {
    planner: Planner,
    running: Option<oneshot::Receiver<Vec<Outcome>>>,
    /// The error of the runtime that was announced last.
    error: Option<String>,
    /// Commands that end the wait of an instance for a duplication.
    releases: JoinSet<()>,
    /// Answers to requests, which the next reconcile hands to the runtime.
    pub(crate) replies: Vec<Reply>,
}

impl Duplicator {
    /// Plans, starts the commands and publishes the status of the objects. Returns the addition to
    /// the status of the resource.
    pub(crate) async fn reconcile<R: Runtime>(
        &mut self,
        runtime: &Arc<R>,
        tracker: &Tracker,
        announcer: &Announcer,
        fleet: &Fleet,
        groups: &[GroupPlan],
        observed: &Observed,
    ) -> Option<GatewayStatus> {
        match self.running.as_mut().map(oneshot::Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => {}
            Some(outcomes) => {
                self.planner.record(outcomes.unwrap_or_default());
                self.running = None;
            }
        }
        let masters: Vec<_> = groups
            .iter()
            .filter_map(|group| group.state.serving())
            .collect();
        let declared = runtime.duplications();
        let plan = self
            .planner
            .plan(fleet, &declared, &masters, observed, unix_ms());
        for event in &plan.events {
            announcer.event(event);
        }
        if let Some(gateway) = &plan.gateway
            && let Some(seen) = observed.instances.get(gateway)
            && self.running.is_none()
            && !plan.steps.is_empty()
        {
            let (done, running) = oneshot::channel();
            self.running = Some(running);
            let sending = send(
                seen.address.clone(),
                runtime.access(),
                plan.steps,
                fleet.is_shard(),
            );
            let (probe, changed) = (tracker.probe_trigger(gateway), runtime.changed());
            tokio::spawn(async move {
                let outcomes = sending.await;
                probe.notify_one();
                tokio::time::sleep(SETTLE_DELAY).await;
                if done.send(outcomes).is_ok() {
                    changed.notify_one();
                }
            });
        }
        self.end_needless_waits(runtime.as_ref(), observed);
        let reported = runtime.report_duplications(plan.reports, announcer);
        let exposed = runtime.expose(plan.ingress).await;
        let error = reported.and(exposed).err().map(|error| chain(&error));
        if let Some(text) = error.as_ref().filter(|_| error != self.error) {
            announcer.say(text);
        }
        self.error = error;
        self.replies = plan.replies;
        plan.summary
    }

    /// Lets the instances serve that wait for a duplication which was removed or paused before they got it.
    fn end_needless_waits(&mut self, runtime: &impl Runtime, observed: &Observed) {
        while self.releases.try_join_next().is_some() {}
        let awaits = |seen: &&InstanceObservation| {
            seen.last_status()
                .is_some_and(|it| it.sites.awaits_duplication)
        };
        let mut waiting = observed.instances.values().filter(awaits).peekable();
        if waiting.peek().is_none() || !self.releases.is_empty() || runtime.is_filled_remotely() {
            return;
        }
        for seen in waiting {
            self.releases
                .spawn(release(seen.address.clone(), runtime.access()));
        }
    }
}

/// Sends all steps, even if some of them are rejected. A shard gets those of one kind for all partitions as one command,
/// so that they switch over together.
async fn send(
    address: Address,
    access: Access,
    steps: Vec<DuplicationStep>,
    is_shard: bool,
) -> Vec<Outcome> {
    let mut client = InstanceClient::connect_with_any(&address, &access, COMMAND_TIMEOUT).await;
    let mut outcomes = Vec::new();
    let is_alike = |one: &DuplicationStep, other: &DuplicationStep| {
        one.remote == other.remote && discriminant(&one.command) == discriminant(&other.command)
    };
    for batch in steps.chunk_by(|one, other| is_shard && is_alike(one, other)) {
        let (step, count) = (&batch[0], batch.len());
        let arguments: Vec<_> = batch.iter().map(DuplicationStep::arguments).collect();
        let answer = match &mut client {
            Ok(client) => client
                .dup(&arguments.join(&"AND".to_owned()))
                .await
                .map_err(|error| to_refusal(&error)),
            Err(error) => Err(to_refusal(error)),
        };
        match &answer {
            Ok(()) => tracing::info!(%address, ?step, count, "duplication changed"),
            Err(error) => tracing::debug!(%address, ?step, count, %error, "step failed"),
        }
        outcomes.extend(batch.iter().map(|step| (step.clone(), answer.clone())));
    }
    outcomes
}

async fn release(address: Address, access: Access) {
    let sent = match InstanceClient::connect_with_any(&address, &access, COMMAND_TIMEOUT).await {
        Ok(mut client) => client.await_duplication(false).await,
        Err(error) => Err(error),
    };
    if let Err(error) = sent {
        tracing::debug!(%address, error = %chain(&error), "failed to end the wait for a duplication");
    }
    tokio::time::sleep(SETTLE_DELAY).await;
}

/// Returns the gateway's refusal. Any other failure becomes a refusal without a code.
fn to_refusal(error: &Error) -> Refusal {
    match error {
        Error::Command {
            source: Failure::Refused(refusal),
            ..
        } => refusal.clone(),
        _ => Refusal::new(Code::Other, chain(error)),
    }
}
