//! Executes plans in the simulated world. A plan may be stale, repeated or executed only in part.

use std::collections::BTreeMap;

use tandem_api::InstanceName;
use tandem_plan::fleet::FleetPlan;
use tandem_plan::{Claim, Resync, Step};
use tandem_proto::status::{LinkKind, LinkState, Role};
use tandem_proto::{Epoch, ServerId};

use super::world::{Instance, LatePromotion, Link, Scope, World, merge, write_targets};

impl World {
    /// Executes a plan that may be stale. Claims are updated by compare-and-swap, and a step with an epoch fails if the
    /// claim has changed.
    pub(crate) fn apply(&mut self, plan: &FleetPlan, scope: Scope) -> Result<(), String> {
        for name in write_targets(&self.services) {
            self.left.insert(name.clone(), self.now);
        }
        self.services.clone_from(&plan.services);
        self.requests
            .retain(|request| plan.replies.iter().all(|reply| reply.request != *request));
        for group in &plan.groups {
            if let Some(step) = &group.claim {
                if self.claims.get(&group.group) != step.expected.as_ref() {
                    continue;
                }
                self.claims.insert(group.group.clone(), step.claim.clone());
            }
            if scope == Scope::ClaimsOnly {
                continue;
            }
            for step in &group.steps {
                let outcome = self.execute(step, plan)?;
                let last = self.attempts.entry(step.key()).or_default();
                if self.now - last.at > 10_000 {
                    last.count = 0;
                }
                last.at = self.now;
                last.count += 1;
                last.error = outcome.err().unwrap_or_default();
            }
        }
        Ok(())
    }

    pub(crate) fn claim_is(&self, holder: &InstanceName, epoch: Epoch) -> bool {
        self.claims
            .values()
            .any(|claim| claim.instance == *holder && claim.epoch == epoch)
    }

    /// Applies a step to the processes; returns `None` for a command to an instance.
    fn execute_on_process(
        &mut self,
        step: &Step,
        plan: &FleetPlan,
    ) -> Result<Option<Result<(), String>>, String> {
        match step {
            Step::Start { instance } | Step::Restart { instance, .. } => {
                let mut wanted = plan.instances.iter();
                let wanted = wanted.find(|wanted| wanted.name == *instance);
                let server_id = wanted.ok_or("start of an unwanted instance")?.server_id;
                let found = self.instances.get(instance);
                if found.is_some_and(|found| found.ends_at.is_some()) {
                    return Ok(Some(Err("its old pod still exists".into())));
                }
                self.start(instance, server_id);
            }
            Step::Stop { instance } => self.remove(instance),
            Step::Replace { instance, .. } => {
                let server_id = self.instances[instance].server_id;
                self.remove(instance);
                self.start(instance, server_id);
            }
            _ => return Ok(None),
        }
        Ok(Some(Ok(())))
    }

    /// Executes one step. The outer error is a violated invariant, the inner one a failed step.
    fn execute(&mut self, step: &Step, plan: &FleetPlan) -> Result<Result<(), String>, String> {
        if let Some(done) = self.execute_on_process(step, plan)? {
            return Ok(done);
        }
        if !self.answers(step.instance()) {
            return Ok(Err("does not answer".into()));
        }
        if let Some(done) = self.execute_on_voter(step)? {
            return Ok(done);
        }
        self.execute_command(step)
    }

    fn set_members(
        &mut self,
        instance: &InstanceName,
        server_ids: &[ServerId],
        late_writes: Option<bool>,
    ) -> Result<(), String> {
        let target = self.instances.get_mut(instance).ok_or("unknown")?;
        target.members = server_ids.to_vec();
        target.expects_late_writes = late_writes.unwrap_or(target.expects_late_writes);
        Ok(())
    }

    fn execute_command(&mut self, step: &Step) -> Result<Result<(), String>, String> {
        match step {
            Step::Promote {
                instance,
                epoch,
                collect_from,
                ..
            } if self.claim_is(instance, *epoch) => {
                self.promote_async(instance, *epoch, collect_from)
            }
            Step::Promote { .. } => Ok(Err("claim moved on".into())),
            Step::Fence {
                instance,
                epoch,
                primary,
            }
            | Step::Follow {
                instance,
                epoch,
                primary,
            } => {
                if !self.claim_is(primary, *epoch) {
                    return Ok(Err("claim moved on".into()));
                }
                Ok(self.follow(instance, *epoch, primary))
            }
            Step::Withdraw { instance, epoch } => {
                let lost =
                    |claim: &Claim| claim.epoch == epoch.next() && claim.instance != *instance;
                if !self.claims.values().any(lost) {
                    return Ok(Err("claim moved on".into()));
                }
                self.instance(instance).demote(*epoch);
                Ok(Ok(()))
            }
            Step::Peer { instance, peers } => {
                let peers: Vec<_> = peers.iter().map(|it| it.instance.clone()).collect();
                self.set_peers(instance, &peers);
                Ok(Ok(()))
            }
            Step::Remove {
                instance,
                server_id,
            } => Ok(self.remove_group(instance, *server_id)),
            Step::Members {
                instance,
                server_ids,
                late_writes,
                ..
            } => self.set_members(instance, server_ids, *late_writes).map(Ok),
            Step::FullResync {
                instance,
                source,
                mode,
                ..
            } => {
                if !self.is_up(source) {
                    return Ok(Err("source does not answer".into()));
                }
                if *mode == Resync::Replace {
                    let taken = self.instances[source].data.clone();
                    self.link(instance, source, LinkKind::Replica);
                    let target = self.instances.get_mut(instance).ok_or("unknown")?;
                    target.data = taken;
                } else {
                    self.link(instance, source, LinkKind::Peer);
                }
                Ok(Ok(()))
            }
            Step::Disconnect { .. }
            | Step::EndArchive { .. }
            | Step::Meet { .. }
            | Step::TakeRw { .. }
            | Step::ReleaseRw { .. }
            | Step::ForwardRw { .. }
            | Step::Start { .. }
            | Step::Restart { .. }
            | Step::Move { .. }
            | Step::Relocate { .. }
            | Step::Resize { .. }
            | Step::Replace { .. }
            | Step::Configure { .. }
            | Step::SetVoters { .. }
            | Step::Prefer { .. }
            | Step::Stop { .. } => Ok(Ok(())),
        }
    }

    pub(crate) fn start(&mut self, name: &InstanceName, server_id: ServerId) {
        let (now, revision) = (self.now, self.revision);
        let instance = self
            .instances
            .entry(name.clone())
            .or_insert_with(|| Instance {
                running_since: None,
                exited_at: None,
                quick_exits: 0,
                worked_at: now,
                hung_until: 0,
                server_id,
                role: Role::Waiting,
                epoch: Epoch::NONE,
                incarnation: 0,
                data: BTreeMap::new(),
                links: BTreeMap::new(),
                members: Vec::new(),
                expects_late_writes: false,
                answer: None,
                missed: 0,
                revision: 0,
                cordoned_until: 0,
                ends_at: None,
                promotable_from: 0,
                quorum: None,
            });
        if instance.exited_at.is_none() {
            // A new pod has the current specification.
            instance.revision = revision;
        }
        instance.running_since = Some(now);
        instance.exited_at = None;
        instance.hung_until = 0;
        instance.role = Role::Waiting;
        instance.links.clear();
        instance.missed = 0;
        if let Some(quorum) = &mut instance.quorum {
            quorum.unheard_ms = 0;
        }
    }

    pub(crate) fn promote(
        &mut self,
        name: &InstanceName,
        epoch: Epoch,
        collect_from: &[InstanceName],
    ) -> Result<Result<(), String>, String> {
        let instance = &self.instances[name];
        let already = instance.role.is_primary() && instance.epoch == epoch;
        if instance.promotable_from > self.now && !already {
            // The promotion hangs, and completes long after the operator has given up.
            self.late.push(LatePromotion {
                at: instance.promotable_from,
                instance: name.clone(),
                epoch,
            });
            return Ok(Err("no answer".into()));
        }
        if instance.epoch >= epoch && !already {
            return Ok(Err(format!("-STALE {epoch}")));
        }
        let group = instance.server_id;
        let owner = self
            .owners
            .entry((group, epoch))
            .or_insert_with(|| name.clone());
        if owner != name {
            return Err(format!(
                "epoch {epoch} of {group} belongs to {owner}, not {name}"
            ));
        }
        let collected: Vec<_> = collect_from
            .iter()
            .filter(|from| self.is_up(from))
            .map(|from| self.instances[from].data.clone())
            .collect();
        self.incarnations += 1;
        let incarnation = self.incarnations;
        let instance = self.instances.get_mut(name).ok_or("unknown")?;
        for data in &collected {
            merge(&mut instance.data, data);
        }
        if !already {
            instance.incarnation = incarnation;
            instance.links.clear();
        }
        instance.role = Role::DoubleMaster;
        instance.epoch = epoch;
        Ok(Ok(()))
    }

    pub(crate) fn follow(
        &mut self,
        name: &InstanceName,
        epoch: Epoch,
        primary: &InstanceName,
    ) -> Result<(), String> {
        if !self.is_up(primary) {
            return Err("the primary does not answer".into());
        }
        if self.instances[name].epoch > epoch {
            return Err("-STALE".into());
        }
        let alone = self.instances[name].data.clone();
        let target = self.instances.get_mut(primary).ok_or("unknown")?;
        merge(&mut target.data, &alone);
        let is_async = target.quorum.is_none();
        let instance = self.instances.get_mut(name).ok_or("unknown")?;
        if is_async {
            instance.quorum = None;
        }
        instance.role = Role::Replica;
        instance.epoch = epoch;
        instance.links.clear();
        self.link(name, primary, LinkKind::Replica);
        Ok(())
    }

    /// A hub demotes the primary of the group and merges all its data. Other instances only drop the group.
    fn remove_group(&mut self, name: &InstanceName, server_id: ServerId) -> Result<(), String> {
        let is_master = |link: &Link| link.kind == LinkKind::Peer;
        let links = self.instances[name].links.iter();
        let mut peers = links
            .filter(|(_, link)| is_master(link))
            .map(|(to, _)| to.clone());
        let master = peers.find(|peer| self.instances[peer].server_id == server_id);
        let mut taken = BTreeMap::new();
        if let Some(master) = &master {
            if !self.is_up(master) {
                return Err("it does not answer".into());
            }
            let master = self.instances.get_mut(master).ok_or("unknown")?;
            master.role = Role::Waiting;
            taken.clone_from(&master.data);
        }
        let target = self.instances.get_mut(name).ok_or("unknown")?;
        merge(&mut target.data, &taken);
        target.members.retain(|id| *id != server_id);
        target.links.retain(|to, _| Some(to) != master.as_ref());
        Ok(())
    }

    pub(crate) fn set_peers(&mut self, name: &InstanceName, peers: &[InstanceName]) {
        let links = &mut self.instance(name).links;
        links.retain(|to, link| link.kind != LinkKind::Peer || peers.contains(to));
        for peer in peers {
            if !self.instances[name].links.contains_key(peer) {
                self.link(name, peer, LinkKind::Peer);
            }
        }
    }

    fn link(&mut self, name: &InstanceName, source: &InstanceName, kind: LinkKind) {
        if let Some(instance) = self.instances.get_mut(name) {
            // One replica link, and one peer link for each other group.
            let is_other_group =
                |to: &InstanceName| kind == LinkKind::Peer && to.group() != source.group();
            let links = &mut instance.links;
            links.retain(|to, link| link.kind != kind || is_other_group(to));
            let state = LinkState::Connecting;
            instance.links.insert(
                source.clone(),
                Link {
                    kind,
                    state,
                    contact_at: None,
                },
            );
        }
    }
}
