//! A simulated world of processes, data and links. It models only what the planner relies on: an instance hands over
//! its writes before it becomes a replica, and masters merge their writes.

use std::collections::BTreeMap;

use tandem_api::{GroupName, InstanceName, ServiceName};
use tandem_plan::fleet::{Fleet, GroupSpec};
use tandem_plan::stalls::{Allowance, Stalls};
use tandem_plan::{
    Address, Answer, Attempt, Claim, InstanceObservation, Observed, Placement, Process, Request,
    StepKey, Trouble, VolumeIdentity,
};
use tandem_proto::status::quorum::QuorumStatus;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, Role};
use tandem_proto::{Epoch, ServerId};

/// (server id, epoch, incarnation).
pub(crate) type Origin = (ServerId, Epoch, u64);

#[derive(Debug, Clone)]
pub(crate) struct Instance {
    pub(crate) running_since: Option<u64>,
    pub(crate) exited_at: Option<u64>,
    pub(crate) quick_exits: u32,
    /// When it last ran without hanging.
    pub(crate) worked_at: u64,
    pub(crate) hung_until: u64,
    pub(crate) server_id: ServerId,
    pub(crate) role: Role,
    pub(crate) epoch: Epoch,
    pub(crate) incarnation: u64,
    pub(crate) data: BTreeMap<Origin, u64>,
    pub(crate) links: BTreeMap<InstanceName, Link>,
    pub(crate) members: Vec<ServerId>,
    pub(crate) expects_late_writes: bool,
    pub(crate) answer: Option<(InstanceStatus, u64)>,
    pub(crate) missed: u32,
    /// Revision of the specification that its pod was created from.
    pub(crate) revision: u32,
    pub(crate) cordoned_until: u64,
    /// Time at which its terminating pod disappears.
    pub(crate) ends_at: Option<u64>,
    /// Earliest time at which a promotion can complete.
    pub(crate) promotable_from: u64,
    pub(crate) quorum: Option<QuorumStatus>,
}

impl Instance {
    /// Takes one write, if it is a primary.
    pub(crate) fn write(&mut self) {
        if self.role.is_primary() {
            let origin = (self.server_id, self.epoch, self.incarnation);
            *self.data.entry(origin).or_insert(0) += 1;
        }
    }

    pub(crate) fn demote(&mut self, epoch: Epoch) {
        self.epoch = self.epoch.max(epoch);
        self.role = Role::Waiting;
        self.links.clear();
    }
}

/// The latest attempt at a step.
#[derive(Debug, Default)]
pub(crate) struct LastAttempt {
    pub(crate) at: u64,
    pub(crate) count: u32,
    pub(crate) error: String,
}

/// A promotion that completes after its command has timed out.
#[derive(Debug, Clone)]
pub(crate) struct LatePromotion {
    pub(crate) at: u64,
    pub(crate) instance: InstanceName,
    pub(crate) epoch: Epoch,
}

#[derive(Debug, Clone)]
pub(crate) struct Link {
    pub(crate) kind: LinkKind,
    pub(crate) state: LinkState,
    pub(crate) contact_at: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct World {
    pub(crate) fleet: Fleet,
    pub(crate) now: u64,
    pub(crate) instances: BTreeMap<InstanceName, Instance>,
    pub(crate) claims: BTreeMap<GroupName, Claim>,
    pub(crate) services: BTreeMap<ServiceName, Vec<InstanceName>>,
    pub(crate) attempts: BTreeMap<StepKey, LastAttempt>,
    /// The instance that was promoted under each epoch of a group.
    pub(crate) owners: BTreeMap<(ServerId, Epoch), InstanceName>,
    pub(crate) incarnations: u64,
    pub(crate) requests: Vec<Request>,
    /// Current revision of the specification. Odd revisions have a broken image.
    pub(crate) revision: u32,
    pub(crate) late: Vec<LatePromotion>,
    /// The last time that each instance was the target of a service for writes.
    pub(crate) left: BTreeMap<InstanceName, u64>,
    /// Whether nodes keep routing clients to the old target of a Service for a while.
    pub(crate) lingers: bool,
    /// Delay with which nodes apply a change of a Service.
    pub(crate) route_delay_ms: u64,
    /// Time at which the current planner started.
    pub(crate) planner_since: u64,
    /// Offset between the nodes of one group and those of the next.
    pub(crate) shift: u64,
    /// Number of members added so far.
    pub(crate) members_added: usize,
    /// Stalls that the planner has seen; `None` if its timeouts are fixed.
    pub(crate) stalls: Option<Stalls>,
    /// The planner does not probe before this time.
    pub(crate) planner_stalled_until: u64,
    /// The planner does not reach these instances before these times.
    pub(crate) unseen_until: BTreeMap<InstanceName, u64>,
}

/// Number of nodes in the cluster.
const NODES: u64 = 3;

/// Silence after which a receiver closes its link.
const LINK_TIMEOUT_MS: u64 = 10_000;

/// Time for which a former target of a Service is remembered.
const LINGER_MS: u64 = 60_000;

/// Returns the targets of the Services for writes.
pub(crate) fn write_targets(
    services: &BTreeMap<ServiceName, Vec<InstanceName>>,
) -> impl Iterator<Item = &InstanceName> {
    let pointed = services.iter().filter(|(name, _)| name.suffix() != "ro");
    pointed.flat_map(|(_, targets)| targets)
}

impl World {
    pub(crate) fn new(fleet: Fleet) -> Self {
        Self {
            fleet,
            now: 1_000_000,
            instances: BTreeMap::new(),
            claims: BTreeMap::new(),
            services: BTreeMap::new(),
            attempts: BTreeMap::new(),
            owners: BTreeMap::new(),
            incarnations: 0,
            requests: Vec::new(),
            revision: 0,
            late: Vec::new(),
            left: BTreeMap::new(),
            lingers: false,
            route_delay_ms: 0,
            planner_since: 0,
            shift: 0,
            members_added: 0,
            stalls: None,
            planner_stalled_until: 0,
            unseen_until: BTreeMap::new(),
        }
    }

    pub(crate) fn instance(&mut self, name: &InstanceName) -> &mut Instance {
        self.instances.get_mut(name).unwrap()
    }

    pub(crate) fn is_up(&self, name: &InstanceName) -> bool {
        self.instances
            .get(name)
            .is_some_and(|instance| instance.running_since.is_some() && !self.is_hung(instance))
    }

    /// Returns the time since which an instance has answered without interruption.
    fn up_since(&self, name: &InstanceName) -> Option<u64> {
        let instance = self.instances.get(name)?;
        let since = instance.running_since?.max(instance.hung_until);
        self.is_up(name).then_some(since)
    }

    fn is_hung(&self, instance: &Instance) -> bool {
        // An odd revision never answers.
        instance.hung_until > self.now || instance.revision % 2 == 1
    }

    /// Advances the clock: removes terminated pods, completes late promotions, writes, replicates and probes.
    pub(crate) fn advance(&mut self, ms: u64) -> Result<(), String> {
        self.now += ms;
        let now = self.now;
        for instance in self
            .instances
            .values_mut()
            .filter(|it| it.hung_until <= now)
        {
            instance.worked_at = now;
        }
        let is_over = |instance: &Instance| instance.ends_at.is_some_and(|at| at <= now);
        let ended: Vec<InstanceName> = self
            .instances
            .iter()
            .filter(|(_, instance)| is_over(instance))
            .map(|(name, _)| name.clone())
            .collect();
        for name in &ended {
            self.remove(name);
        }
        self.complete_late_promotions()?;
        self.run_voters(ms)?;
        let names: Vec<InstanceName> = self.instances.keys().cloned().collect();
        for name in &names {
            if self.is_up(name) {
                if self.clients_gone_ms(name) == 0 {
                    self.instance(name).write();
                }
                self.pull(name);
            }
        }
        if now < self.planner_stalled_until {
            return Ok(());
        }
        self.note_stalls();
        for name in &names {
            let up = self.answers(name);
            let status = self.status(name);
            let now = self.now;
            let Some(instance) = self.instances.get_mut(name) else {
                continue;
            };
            if up {
                instance.answer = Some((status, now));
                instance.missed = 0;
            } else if instance.running_since.is_some() {
                instance.missed += 1;
            }
        }
        Ok(())
    }

    /// Records the outcome of one round of probes, as the operator does.
    fn note_stalls(&mut self) {
        let Some(mut stalls) = self.stalls.take() else {
            return;
        };
        stalls.operator_ran(self.now, &self.fleet.timing);
        for (name, instance) in &self.instances {
            match instance.running_since {
                Some(started_at) if self.answers(name) => {
                    stalls.answered(name, started_at, self.now, &self.fleet.timing);
                }
                Some(_) => {}
                None => stalls.refused(name),
            }
        }
        self.stalls = Some(stalls);
    }

    /// Completes the late promotions that are due. An instance that has been reachable since it lost the claim must
    /// never become a primary after its successor has.
    fn complete_late_promotions(&mut self) -> Result<(), String> {
        let now = self.now;
        let due: Vec<LatePromotion> = self.late.extract_if(.., |late| late.at <= now).collect();
        for LatePromotion {
            instance, epoch, ..
        } in due
        {
            if !self.is_up(&instance) {
                continue;
            }
            let before = self.instances[&instance].epoch;
            let was_promoted = self.promote_async(&instance, epoch, &[])?.is_ok() && before < epoch;
            let group = self.instances[&instance].server_id;
            let groups = &self.fleet.groups;
            let group = groups.iter().find(|found| found.server_id == group);
            let claim = group.and_then(|group| self.claims.get(&group.name));
            let since = self.up_since(&instance).unwrap_or(now);
            let is_open = |claim: &Claim| {
                let holder = self.instances.get(&claim.instance);
                holder.is_some_and(|holder| holder.epoch == claim.epoch && holder.role.is_primary())
            };
            if let Some(claim) = claim.filter(|claim| was_promoted && claim.epoch > epoch)
                && since + 1000 < claim.at_ms
                && is_open(claim)
            {
                return Err(format!(
                    "{instance} is promoted under epoch {epoch} after {} was under {}",
                    claim.instance, claim.epoch
                ));
            }
        }
        Ok(())
    }

    fn pull(&mut self, name: &InstanceName) {
        let sources: Vec<InstanceName> = self.instances[name].links.keys().cloned().collect();
        for source in sources {
            let up = self.is_up(&source);
            // The connection to a stalled process stays open.
            let runs = |one: &Instance| one.running_since.is_some();
            let is_open = self.stalls.is_some() && self.instances.get(&source).is_some_and(runs);
            let data = if up {
                self.instances[&source].data.clone()
            } else {
                BTreeMap::new()
            };
            let now = self.now;
            let Some(instance) = self.instances.get_mut(name) else {
                return;
            };
            let Some(link) = instance.links.get_mut(&source) else {
                continue;
            };
            if !up {
                let is_recent = link.contact_at.is_some_and(|at| now < at + LINK_TIMEOUT_MS);
                if link.state == LinkState::Streaming && !(is_open && is_recent) {
                    link.state = LinkState::Connecting;
                }
                continue;
            }
            link.contact_at = Some(now);
            if link.state == LinkState::LostPlace {
                continue;
            }
            link.state = LinkState::Streaming;
            merge(&mut instance.data, &data);
        }
    }

    /// Returns the planner's observations.
    pub(crate) fn observe(&self) -> Observed {
        let instances = self
            .instances
            .iter()
            .map(|(name, instance)| (name.clone(), self.observation(name, instance)))
            .collect();
        let attempts = self
            .attempts
            .iter()
            .filter(|(_, last)| self.now - last.at < 10_000)
            .map(|(key, last)| {
                let attempt = Attempt {
                    age_ms: self.now - last.at,
                    failures: last.count,
                    error: last.error.clone(),
                };
                (key.clone(), attempt)
            })
            .collect();
        let volume = |(name, instance): (&InstanceName, &Instance)| {
            let server_id = instance.server_id;
            (
                name.clone(),
                VolumeIdentity {
                    server_id,
                    epoch: Epoch::NONE,
                },
            )
        };
        Observed {
            instances,
            claims: self.claims.clone(),
            services: self.services.clone(),
            attempts,
            requests: self.requests.clone(),
            since_routed_ms: self.since_routed_ms(),
            retained: self.instances.iter().map(volume).collect(),
            ..Observed::default()
        }
    }

    /// Returns the milliseconds since a client was last routed to an instance; 0 while clients are.
    pub(crate) fn clients_gone_ms(&self, name: &InstanceName) -> u64 {
        if write_targets(&self.services).any(|target| target == name) {
            return 0;
        }
        let left = self.left.get(name);
        left.map_or(self.now, |at| {
            self.now.saturating_sub(at + self.route_delay_ms)
        })
    }

    fn since_routed_ms(&self) -> BTreeMap<InstanceName, u64> {
        if !self.lingers {
            return BTreeMap::new();
        }
        let left = self.left.iter();
        let mut sent: BTreeMap<InstanceName, u64> = left
            .map(|(name, at)| (name.clone(), self.now - at))
            .filter(|(_, left_ms)| *left_ms < LINGER_MS)
            .collect();
        sent.extend(write_targets(&self.services).map(|name| (name.clone(), 0)));
        sent
    }

    fn observation(&self, name: &InstanceName, instance: &Instance) -> InstanceObservation {
        let process = match (instance.running_since, instance.exited_at) {
            (Some(since), _) => Process::Running {
                age_ms: self.now - since.max(self.planner_since),
            },
            (None, Some(at)) => Process::Exited {
                age_ms: self.now - at,
                quick_exits: instance.quick_exits,
                how: "killed".into(),
            },
            (None, None) => Process::Absent,
        };
        let heard_at = instance.answer.as_ref().map_or(0, |(_, at)| *at);
        let started_at = instance.running_since.unwrap_or(0);
        let since = heard_at.max(started_at).max(self.planner_since);
        InstanceObservation {
            process,
            address: address(name),
            answer: instance.answer.clone().map(|(status, at)| Answer {
                status,
                age_ms: self.now - at,
            }),
            silent_ms: self.now.saturating_sub(since),
            missed_probes: instance.missed,
            probe_error: None,
            is_too_old: false,
            is_idle: false,
            allowance: self
                .stalls
                .as_ref()
                .map_or_else(Allowance::default, |stalls| {
                    stalls.allowance(name, self.now, &self.fleet.timing)
                }),
            unsynced_ms: 0,
            full_ms: 0,
            predates_operator: started_at < self.planner_since,
            busy: None,
            placement: self.placement(name, instance),
            settings: None,
        }
    }

    /// Instances of a group are on different nodes.
    pub(crate) fn node(&self, name: &InstanceName) -> String {
        let mut groups = self.fleet.groups.iter();
        let at = groups.position(|group| group.name.as_str() == name.group());
        let shift = self.shift * at.unwrap_or(0) as u64;
        format!("n{}", (u64::from(name.ordinal()) + shift) % NODES)
    }

    /// Whether clients write to the group of an instance.
    pub(crate) fn takes_clients(&self, name: &InstanceName) -> bool {
        let group = self.fleet.group_of(name);
        group.is_some_and(GroupSpec::takes_clients)
    }

    fn placement(&self, name: &InstanceName, instance: &Instance) -> Placement {
        let exists = instance.running_since.is_some() || instance.exited_at.is_some();
        let leaving = instance.cordoned_until > self.now;
        let outdated = exists && instance.revision != self.revision;
        let stuck = exists && instance.revision % 2 == 1;
        Placement {
            node: Some(self.node(name)),
            leaving: leaving.then(|| "its node is cordoned".into()),
            terminating: instance.ends_at.is_some(),
            ready: Some(self.is_ready(instance)),
            is_failing: self.is_failing(instance),
            outdated: outdated.then(|| "image".into()),
            trouble: stuck.then(|| Trouble::Image {
                image: "bad".into(),
                is_denied: false,
            }),
            ..Placement::default()
        }
    }

    /// Removes the pod of an instance and keeps its volume.
    pub(crate) fn remove(&mut self, name: &InstanceName) {
        if let Some(instance) = self.instances.get_mut(name) {
            (instance.running_since, instance.exited_at) = (None, None);
            (instance.ends_at, instance.hung_until) = (None, 0);
            instance.quick_exits = 0;
        }
    }

    /// Replaces the planner with one that has no observations yet.
    pub(crate) fn replace_planner(&mut self) {
        self.planner_since = self.now;
        self.attempts.clear();
        self.stalls = self.stalls.take().map(|_| Stalls::default());
        for instance in self.instances.values_mut() {
            instance.answer = None;
            instance.missed = 0;
        }
    }

    pub(crate) fn kill(&mut self, name: &InstanceName) {
        let now = self.now;
        if let Some(instance) = self.instances.get_mut(name)
            && let Some(since) = instance.running_since.take()
        {
            instance.exited_at = Some(now);
            instance.hung_until = 0;
            let is_quick = now - since < 2000;
            instance.quick_exits = if is_quick {
                instance.quick_exits + 1
            } else {
                0
            };
        }
    }

    /// Describes two instances of one group that write under the same epoch, if there are any.
    pub(crate) fn epoch_conflict(&self) -> Option<String> {
        let mut writers = BTreeMap::new();
        for (name, instance) in &self.instances {
            if instance.running_since.is_some() && instance.role.is_primary() {
                let key = (instance.server_id, instance.epoch);
                if let Some(other) = writers.insert(key, name) {
                    return Some(format!("{other} and {name} both write under {key:?}"));
                }
            }
        }
        None
    }
}

/// How much of a plan is carried out before the planner dies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Whole,
    ClaimsOnly,
}

pub(crate) fn merge(into: &mut BTreeMap<Origin, u64>, from: &BTreeMap<Origin, u64>) {
    for (origin, high) in from {
        let mine = into.entry(*origin).or_insert(0);
        *mine = (*mine).max(*high);
    }
}

pub(crate) fn address(name: &InstanceName) -> Address {
    // The names of all groups begin with different letters.
    let letter = name.group().bytes().next().map_or(0, u16::from);
    Address {
        host: "h".into(),
        port: 7000 + 10 * letter + u16::from(name.ordinal()),
    }
}
