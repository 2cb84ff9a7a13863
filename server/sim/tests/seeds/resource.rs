//! A resource on Kubernetes: its specification, pods, claims and Services, and the operator that runs it.

use crate::dial::address;
use crate::failure::Failure;
use crate::identity::server_id;
use crate::settings::Settings;
use crate::tracker::Tracker;
use std::collections::BTreeMap;
use tandem_api::{DoubleMaster, DoubleMasterSpec, GroupName, HubCluster};
use tandem_api::{InstanceName, ServiceName, SingleMaster, SingleMasterSpec};
use tandem_plan::fleet::{Edge, Fleet, FleetPlan, GroupKind, GroupSpec};
use tandem_plan::{Claim, InstanceObservation, Kind as _, Observed, Placement, Process};
use tandem_plan::{Request, VolumeIdentity};
use tandem_proto::{Epoch, ServerId};
use tandem_sim::disk::Crash;

/// Time for which the operator assumes that nodes route clients to a former target.
const NODES_LATE_MS_MAX: u64 = 60_000;
/// Time within which an exit counts as a failed start.
const QUICK_EXIT_MS: u64 = 2_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PodState {
    Absent,
    /// Started at this time. The process may still be recovering.
    Running(u64),
    /// Like `Running`, but its machine has lost power, which Kubernetes has not noticed.
    Lost(u64),
    Exited(u64),
}

#[derive(Debug)]
pub(crate) struct Pod {
    pub(crate) name: InstanceName,
    server_id: ServerId,
    state: PodState,
    quick_exits: u32,
    pub(crate) is_outdated: bool,
    pub(crate) cordoned_until_ms: u64,
}

#[derive(Debug)]
pub(crate) struct Resource {
    pub(crate) fleet: Fleet,
    /// Pods by the index of their instance.
    pub(crate) pods: Vec<Pod>,
    pub(crate) claims: BTreeMap<GroupName, Claim>,
    pub(crate) services: BTreeMap<ServiceName, Vec<InstanceName>>,
    pub(crate) requests: Vec<Request>,
    /// When each instance was last the target of a Service for writes.
    routed_ms: BTreeMap<InstanceName, u64>,
    /// Suffixes of the Services whose targets do not count for `routed_ms`. Without `sentinel`, no rolling update replaces
    /// a healthy pod; the recorded seeds of worlds without elections depend on that.
    balanced: &'static [&'static str],
    pub(crate) tracker: Tracker,
    pub(crate) next_round_ms: u64,
    pub(crate) last_plan: Option<FleetPlan>,
    /// All groups, including one that was removed from the specification.
    pub(crate) groups: Vec<GroupSpec>,
}

impl Resource {
    /// Creates a resource with the default timeouts, and gives it the groups and links of a run.
    pub(crate) fn new(settings: &Settings, now_ms: u64) -> Self {
        let fleet = match settings.groups.len() {
            1 => SingleMaster::new("sim", SingleMasterSpec::default()).validate(),
            _ => DoubleMaster::new("sim", DoubleMasterSpec::default()).validate(),
        };
        let mut fleet = fleet.expect("the defaults are valid");
        // The default of ten seconds is longer than most runs.
        fleet.timing.disk_ms = 1_500;
        if settings.shard.is_some() {
            fleet
                .config
                .insert("cluster-enabled".to_owned(), "yes".to_owned());
        }
        let (mut groups, mut pods) = (Vec::new(), Vec::new());
        for (index, count) in settings.groups.iter().enumerate() {
            let name = GroupName::parse(&format!("g{}", index + 1));
            let is_hub = settings.has_hub && index == 0;
            let group = GroupSpec {
                name: name.expect("it is a name"),
                server_id: server_id(settings.shard, index),
                is_id_generated: false,
                replicas: *count as u8 - 1,
                is_quorum: settings.quorum.is_some() && !is_hub,
                kind: if is_hub {
                    GroupKind::Hub
                } else {
                    GroupKind::Member
                },
                ..fleet.groups[0].clone()
            };
            pods.extend((0..=group.replicas).map(|ordinal| Pod {
                name: fleet.name.instance(&group.name, ordinal),
                server_id: group.server_id,
                state: PodState::Absent,
                quick_exits: 0,
                is_outdated: false,
                cordoned_until_ms: 0,
            }));
            groups.push(group);
        }
        let count = groups.len();
        let pairs =
            (0..count).flat_map(|receiver| (0..count).map(move |source| (receiver, source)));
        let pairs = pairs.filter(|(receiver, source)| settings.shape.has(*receiver, *source));
        fleet.edges = pairs
            .map(|(receiver, source)| Edge { receiver, source })
            .collect();
        fleet.groups.clone_from(&groups);
        Self {
            fleet,
            tracker: Tracker::new(pods.len(), now_ms),
            pods,
            claims: BTreeMap::new(),
            services: BTreeMap::new(),
            requests: Vec::new(),
            routed_ms: BTreeMap::new(),
            balanced: if settings.elections.is_some() {
                &["ro", "sentinel"]
            } else {
                &["ro"]
            },
            next_round_ms: 0,
            last_plan: None,
            groups,
        }
    }

    /// Lists all groups in the specification but this one.
    pub(crate) fn leave_out(&mut self, group: Option<usize>) {
        self.fleet.groups.clone_from(&self.groups);
        if let Some(group) = group {
            self.fleet.groups.remove(group);
        }
    }

    /// Changes the specification of a group, while all groups are listed.
    pub(crate) fn edit(&mut self, group: usize, change: impl FnOnce(&mut GroupSpec)) {
        change(&mut self.groups[group]);
        self.leave_out(None);
        (self.last_plan, self.next_round_ms) = (None, 0);
    }

    pub(crate) fn index(&self, name: &InstanceName) -> usize {
        let found = self.pods.iter().position(|pod| pod.name == *name);
        found.expect("the planner names only instances of the specification")
    }

    /// Returns the target of `-rw`.
    pub(crate) fn rw_target(&self) -> Option<usize> {
        let targets = self.services.get(&self.fleet.name.service("rw"))?;
        Some(self.index(targets.first()?))
    }

    /// Whether the process of a pod should run.
    pub(crate) fn runs(&self, at: usize) -> bool {
        matches!(
            self.pods[at].state,
            PodState::Running(_) | PodState::Lost(_)
        )
    }

    /// Starts the process of a pod, unless it is running.
    pub(crate) fn start(&mut self, at: usize, now_ms: u64) {
        if !self.runs(at) {
            self.pods[at].state = PodState::Running(now_ms);
            self.tracker.instances[at].process_started(now_ms);
        }
    }

    /// Starts the processes that have exited.
    pub(crate) fn restart_exited(&mut self, now_ms: u64) {
        for at in 0..self.pods.len() {
            if let PodState::Exited(_) = self.pods[at].state {
                self.start(at, now_ms);
            }
        }
    }

    /// Notes that a process has recovered its data.
    pub(crate) fn started(&mut self, at: usize, now_ms: u64) {
        if let PodState::Lost(_) = self.pods[at].state {
            self.pods[at].state = PodState::Absent;
            self.start(at, now_ms);
        }
    }

    pub(crate) fn ended(&mut self, at: usize, how: Crash, now_ms: u64) {
        let pod = &mut self.pods[at];
        let PodState::Running(since_ms) = pod.state else {
            return;
        };
        let is_quick = now_ms - since_ms < QUICK_EXIT_MS;
        pod.quick_exits = if is_quick { pod.quick_exits + 1 } else { 0 };
        pod.state = match how {
            Crash::Process => PodState::Exited(now_ms),
            Crash::Power => PodState::Lost(since_ms),
        };
    }

    /// Deletes a pod whose process has ended. Its volume stays.
    pub(crate) fn delete(&mut self, at: usize) {
        let pod = &mut self.pods[at];
        (pod.state, pod.quick_exits, pod.is_outdated) = (PodState::Absent, 0, false);
    }

    /// Runs the real planner on what the operator has observed.
    pub(crate) fn plan(&mut self, now_ms: u64) -> Result<FleetPlan, Failure> {
        let observed = self.observe(now_ms);
        let plan = match self.fleet.hub() {
            Some(_) => HubCluster::plan(&self.fleet, &observed, &[], now_ms),
            None if self.fleet.is_single() => {
                SingleMaster::plan(&self.fleet, &observed, &[], now_ms)
            }
            None => DoubleMaster::plan(&self.fleet, &observed, &[], now_ms),
        };
        match plan.violations(&observed).first() {
            Some(violation) => Err(Failure::new("plan", format!("{violation}:\n{plan}"))),
            None => Ok(plan),
        }
    }

    fn observe(&mut self, now_ms: u64) -> Observed {
        let for_writes = self.services.iter();
        for (_, targets) in for_writes.filter(|(name, _)| !self.balanced.contains(&name.suffix())) {
            let routed = targets.iter().map(|name| (name.clone(), now_ms));
            self.routed_ms.extend(routed);
        }
        self.routed_ms
            .retain(|_, at_ms| now_ms - *at_ms < NODES_LATE_MS_MAX);
        let routed = self.routed_ms.iter();
        let mut observed = Observed {
            claims: self.claims.clone(),
            services: self.services.clone(),
            attempts: self.tracker.attempts(now_ms),
            requests: self.requests.clone(),
            since_routed_ms: routed
                .map(|(name, at_ms)| (name.clone(), now_ms - at_ms))
                .collect(),
            ..Observed::default()
        };
        for (at, pod) in self.pods.iter().enumerate() {
            let server_id = pod.server_id;
            let epoch = Epoch::NONE;
            let volume = VolumeIdentity { server_id, epoch };
            observed.retained.insert(pod.name.clone(), volume);
            let seen = self.observation(at, now_ms);
            observed.instances.insert(pod.name.clone(), seen);
        }
        observed
    }

    fn observation(&self, at: usize, now_ms: u64) -> InstanceObservation {
        let pod = &self.pods[at];
        let (process, predates_operator) = match pod.state {
            PodState::Absent => (Process::Absent, false),
            PodState::Running(since_ms) | PodState::Lost(since_ms) => {
                let age_ms = now_ms - since_ms.max(self.tracker.since_ms);
                (
                    Process::Running { age_ms },
                    since_ms < self.tracker.since_ms,
                )
            }
            PodState::Exited(at_ms) => {
                let exited = Process::Exited {
                    age_ms: now_ms - at_ms,
                    quick_exits: pod.quick_exits,
                    how: "killed".to_owned(),
                };
                (exited, false)
            }
        };
        let is_cordoned = pod.cordoned_until_ms > now_ms;
        InstanceObservation {
            process,
            address: address(at),
            predates_operator,
            allowance: self
                .tracker
                .stalls
                .allowance(&pod.name, now_ms, &self.fleet.timing),
            placement: Placement {
                node: Some(format!("n{at}")),
                leaving: is_cordoned.then(|| "its node is cordoned".to_owned()),
                outdated: pod.is_outdated.then(|| "image".to_owned()),
                ..Placement::default()
            },
            ..self.tracker.instances[at].observation(now_ms)
        }
    }
}
