//! The driver: chooses the gateway, configures the declared remotes, and removes the others.

use tandem_api::InstanceName;
use tandem_api::duplication::Dial;
use tandem_api::instances::{GatewayStatus, RemoteSummary};
use tandem_proto::status::quorum::ElectionMode;
use tandem_proto::{Code, Refusal};

use super::declared::Declared;
use super::gateway::{Gateway, GatewayChoice, RemoteView};
use super::invitation::check_cluster_name;
use super::removal::{Removals, was_member, writes_for_others};
use super::status::{self, Report};
use super::step::{Command, DuplicationStep, Outcome};
use super::wanted::{Problem, Wanted, collect, misdirected};
use super::{summary, writer};
use crate::events::{Event, Reason};
use crate::fleet::Fleet;
use crate::observed::Observed;
use crate::request::{Reply, Request, RequestKind};

/// Whether other clusters connect to this one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Ingress {
    /// Not known. An existing Service stays, because a new one might get another address.
    #[default]
    Unknown,
    /// No other cluster connects.
    Closed,
    /// The Service routes to this instance. With `None`, it keeps its target.
    Open(Option<InstanceName>),
    /// The Service routes to all instances of a group that elects its primary. The gateway comes first, and the others
    /// forward to it.
    Group(Vec<InstanceName>),
}

/// Everything to do for the duplications of a resource.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DuplicationPlan {
    /// The instance that receives the steps.
    pub gateway: Option<InstanceName>,
    /// Commands, in order.
    pub steps: Vec<DuplicationStep>,
    /// The Service for other clusters.
    pub ingress: Ingress,
    /// Status and events of each object.
    pub reports: Vec<Report>,
    /// Addition to the status of the resource; `None` without remotes.
    pub summary: Option<GatewayStatus>,
    /// Events of the resource.
    pub events: Vec<Event>,
    /// Answers to requests that give up pending writes.
    pub replies: Vec<Reply>,
}

impl DuplicationPlan {
    fn add(&mut self, remote: &str, commands: impl IntoIterator<Item = Command>) {
        self.steps
            .extend(commands.into_iter().map(|command| DuplicationStep {
                remote: remote.into(),
                command,
            }));
    }

    /// Answers a request to give up writes, unless a removal is still under way.
    fn answer(&mut self, request: &Request, is_known: bool) {
        let remote = request.text.trim();
        let (reason, message) = if !is_known {
            let why = "there is no gateway, or the Duplications cannot be listed; repeat it later";
            (Reason::RequestRefused, why.into())
        } else if self
            .steps
            .iter()
            .any(|it| it.remote == remote && matches!(it.command, Command::Remove(..)))
        {
            return;
        } else {
            (
                Reason::RequestDone,
                format!("no removal waits for {remote}"),
            )
        };
        self.events
            .push(Event::new(reason, format!("{request}: {message}")));
        self.replies.push(Reply {
            request: request.clone(),
            done: is_known,
            message,
        });
    }

    fn describe(&mut self, remote: RemoteSummary) {
        let remotes = &mut self.summary.get_or_insert_default().remotes;
        if remotes.iter().all(|known| known.name != remote.name) {
            remotes.push(remote);
        }
    }
}

/// Plans for one resource. It holds only timers and recent answers, which a restart may lose.
#[derive(Debug, Default)]
pub struct Planner {
    choice: GatewayChoice,
    removals: Removals,
    /// The request to give up the writes of a remote, in the current plan.
    abandon: Option<Request>,
    /// Answers to the latest steps. A success counts for one plan, an error until the next attempt.
    outcomes: Vec<Outcome>,
}

impl Planner {
    /// Records the answers to the steps of an earlier plan.
    pub fn record(&mut self, outcomes: Vec<Outcome>) {
        self.outcomes = outcomes;
    }

    /// Plans the next commands. `masters` are the primaries of all groups that have one; `now_ms` is Unix time.
    pub fn plan(
        &mut self,
        fleet: &Fleet,
        declared: &Declared,
        masters: &[&InstanceName],
        observed: &Observed,
        now_ms: u64,
    ) -> DuplicationPlan {
        let gateway = self.choice.choose(fleet, masters, observed, now_ms);
        let cluster = gateway.and_then(Gateway::cluster);
        let in_use = cluster.filter(|cluster| !cluster.remotes.is_empty());
        let (wanted, name) = collect(fleet, declared, in_use.map(|cluster| &*cluster.name));
        let mut plan = DuplicationPlan {
            gateway: gateway.map(|gateway| gateway.instance.clone()),
            ingress: ingress(&wanted, gateway, declared, fleet, observed),
            ..DuplicationPlan::default()
        };
        let is_named = cluster.map(|cluster| &*cluster.name) == name;
        let active = gateway.filter(|gateway| gateway.is_active() && is_named);
        if gateway.is_some() && active.is_none() {
            plan.add("", name.map(|name| Command::Cluster(name.into())));
        }
        self.removals.begin_plan(active.map(|it| it.instance));
        let mut requests = observed.requests.iter();
        self.abandon = requests.find(|it| it.kind == RequestKind::Abandon).cloned();
        for one in &wanted {
            let found = match active {
                Some(gateway) => Some(gateway.find(&one.spec.remote.name)),
                None => (gateway.is_some() && in_use.is_none()).then(RemoteView::default),
            };
            let mut removal = None;
            if let Some(found) = found.as_ref().filter(|_| active.is_some()) {
                let remote = &one.spec.remote.name;
                removal = self.remove(&mut plan, fleet, remote, &one.dropped(found), now_ms);
                plan.add(&one.spec.remote.name, one.commands(found));
            }
            let removal = removal.map(|why| ("Removing", why));
            self.report(&mut plan, one, found.as_ref(), removal, now_ms);
        }
        for object in &declared.objects {
            if let Some(problem) = misdirected(fleet, object) {
                plan.reports
                    .push(Report::new(object, Some(problem), now_ms));
            }
        }
        let informed = active.filter(|_| declared.is_complete);
        if let Some(gateway) = informed {
            self.remove_others(&mut plan, fleet, &wanted, gateway, now_ms);
        }
        if let Some(request) = &self.abandon
            && (informed.is_some() || !observed.is_incomplete(&fleet.timing))
        {
            plan.answer(request, informed.is_some());
        }
        if let Some(summary) = &mut plan.summary {
            summary.cluster = name.unwrap_or_default().into();
            summary.gateway = active.map(|gateway| gateway.instance.to_string());
        }
        for (step, _) in self.outcomes.extract_if(.., |(_, answer)| answer.is_ok()) {
            if step.command == Command::Forget {
                let message = format!("The duplication with {} has ended", step.remote);
                plan.events
                    .push(Event::new(Reason::DuplicationRemoved, message));
            }
        }
        // A new operator waits for the first answers before it reports that there is no gateway.
        if observed.is_incomplete(&fleet.timing) && gateway.is_none() {
            plan.reports.clear();
        }
        if fleet.pause {
            plan.steps.clear();
        }
        plan
    }

    /// Returns the error of the last attempt at one of these steps.
    fn refusal(&self, steps: &[DuplicationStep], remote: &str) -> Option<&Refusal> {
        self.outcomes.iter().find_map(|(step, answer)| {
            let is_due = [remote, ""].contains(&step.remote.as_str()) && steps.contains(step);
            if is_due { answer.as_ref().err() } else { None }
        })
    }

    /// Describes a declared remote, and plans the switchover that its object asks for.
    fn report(
        &self,
        plan: &mut DuplicationPlan,
        wanted: &Wanted<'_>,
        found: Option<&RemoteView<'_>>,
        removal: Option<Problem>,
        now_ms: u64,
    ) {
        let (spec, remote) = (wanted.spec, &wanted.spec.remote.name);
        let refusal = self.refusal(&plan.steps, remote);
        let problem = removal.or_else(|| status::problem(wanted, found, refusal));
        let nothing = RemoteView::default();
        let found = found.unwrap_or(&nothing);
        plan.describe(summary::remote(
            remote,
            wanted.object.is_none(),
            found,
            problem.clone(),
        ));
        let Some(object) = wanted.object else {
            return;
        };
        let mut report = Report::new(object, problem, now_ms);
        if wanted.terms.is_ok() && !found.duplications.is_empty() {
            let first = plan.steps.len();
            let status = &mut report.status;
            let previous = std::mem::take(&mut status.databases);
            status.status = status::phase(found).as_str().into();
            status.lag_seconds = 0;
            for one in &found.duplications {
                let mut database = status::database(one, &previous);
                plan.add(
                    remote,
                    writer::plan(
                        spec,
                        one,
                        &found.duplications,
                        &self.outcomes,
                        &mut database,
                    ),
                );
                status.lag_seconds = status.lag_seconds.max(database.lag_seconds);
                status.databases.push(database);
            }
            let switches = &plan.steps[first..];
            let why = self
                .refusal(switches, remote)
                .map_or("it is being requested", |refusal| &*refusal.text);
            let pending = (!switches.is_empty()).then_some(why);
            report.describe_writer(&spec.writer, found, pending, now_ms);
        }
        report.describe_definitions(spec, found, now_ms);
        plan.reports.push(report);
    }

    /// Plans the removal of some duplications with a remote, or returns why it waits.
    fn remove(
        &mut self,
        plan: &mut DuplicationPlan,
        fleet: &Fleet,
        remote: &str,
        leaving: &RemoteView<'_>,
        now_ms: u64,
    ) -> Option<String> {
        let is_abandoned = self
            .abandon
            .as_ref()
            .is_some_and(|it| it.text.trim() == remote);
        let commands = self.removals.remove(leaving, is_abandoned, now_ms);
        let obstacle = commands.map(|all| plan.add(remote, all)).err()?;
        Some(format!(
            "The removal waits until both clusters have the last writes: {obstacle}. To give them up, annotate {} \
             with tandem.dev/abandon={remote}, or run DUP REMOVE on the gateway",
            fleet.name
        ))
    }

    fn remove_others(
        &mut self,
        plan: &mut DuplicationPlan,
        fleet: &Fleet,
        wanted: &[Wanted<'_>],
        gateway: Gateway<'_>,
        now_ms: u64,
    ) {
        for name in gateway.remotes().iter().map(|remote| &remote.name) {
            // An invalid name may be a misspelling of this one.
            let mut declared = wanted.iter().map(|one| &one.spec.remote.name);
            if declared.any(|one| one == name || check_cluster_name(one).is_err()) {
                continue;
            }
            let found = gateway.find(name);
            let is_member = was_member(fleet, &found);
            if is_member && writes_for_others(&found, wanted) {
                let why = "It is the only writer; change spec.writer in a remaining Duplication";
                plan.describe(summary::remote(
                    name,
                    is_member,
                    &found,
                    Some(("Leaving", why.into())),
                ));
                continue;
            }
            let obstacle = self.remove(plan, fleet, name, &found, now_ms);
            if self.removals.may_forget(name, &found, now_ms) {
                plan.add(name, [Command::Forget]);
            }
            let refused = self
                .refusal(&plan.steps, name)
                .map(|refusal| match refusal.code {
                    // Only the code tells the reader that this obstacle ends without help.
                    Code::TryAgain => refusal.to_string(),
                    _ => refusal.text.to_string(),
                });
            let why = refused.or(obstacle);
            let why = why.as_deref().unwrap_or("It is no longer declared");
            plan.describe(summary::remote(
                name,
                is_member,
                &found,
                Some(("Leaving", why.into())),
            ));
        }
    }
}

fn ingress(
    wanted: &[Wanted<'_>],
    gateway: Option<Gateway<'_>>,
    declared: &Declared,
    fleet: &Fleet,
    observed: &Observed,
) -> Ingress {
    let mut known = gateway.into_iter().flat_map(Gateway::remotes);
    if wanted.iter().any(|one| one.spec.remote.dial == Dial::In)
        || known.any(|remote| remote.addresses.is_empty())
    {
        match gateway.and_then(|it| electing_group(it, fleet, observed)) {
            Some(instances) => Ingress::Group(instances),
            None => Ingress::Open(gateway.map(|gateway| gateway.instance.clone())),
        }
    } else if declared.is_complete && gateway.is_some() {
        Ingress::Closed
    } else {
        Ingress::Unknown
    }
}

/// Returns the gateway and its replicas, if they elect their primary. All have to follow it, because a Service would
/// also send connections to one that cannot forward them.
fn electing_group(
    gateway: Gateway<'_>,
    fleet: &Fleet,
    observed: &Observed,
) -> Option<Vec<InstanceName>> {
    if gateway.status.charter()?.mode == ElectionMode::Appointed {
        return None;
    }
    let in_sync = &gateway.status.leader()?.in_sync;
    let mut instances = vec![gateway.instance.clone()];
    for (name, seen) in &observed.instances {
        if name == gateway.instance || name.group() != gateway.instance.group() {
            continue;
        }
        let status = seen.fresh_status(&fleet.timing)?;
        if !in_sync.contains(&status.instance_id) {
            return None;
        }
        instances.push(name.clone());
    }
    Some(instances)
}
