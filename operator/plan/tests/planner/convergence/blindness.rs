//! A planner that cannot reach instances which work, the other witnesses that it then has, and what it must not do.

use tandem_api::InstanceName;
use tandem_plan::fleet::FleetPlan;
use tandem_plan::{Observed, Step};
use tandem_proto::status::{LinkKind, LinkState, ReceiverStatus, Role};

use super::world::{Instance, World, address};

/// Time after which the kubelet's probe shows a hang.
const KUBELET_DELAY_MS: u64 = 3000;

impl World {
    /// Whether the planner's packets to an instance are dropped.
    pub(crate) fn is_unseen(&self, name: &InstanceName) -> bool {
        let until = self.unseen_until.get(name);
        until.is_some_and(|until| *until > self.now)
    }

    /// Whether an instance answers the planner.
    pub(crate) fn answers(&self, name: &InstanceName) -> bool {
        self.is_up(name) && !self.is_unseen(name)
    }

    /// Whether the kubelet's probe has failed for an instance that had a role.
    pub(crate) fn is_failing(&self, instance: &Instance) -> bool {
        instance.hung_until > self.now && self.now >= instance.worked_at + KUBELET_DELAY_MS
    }

    /// Whether the kubelet reports an instance as ready.
    pub(crate) fn is_ready(&self, instance: &Instance) -> bool {
        instance.running_since.is_some()
            && instance.role != Role::Waiting
            && !self.is_failing(instance)
    }

    /// Returns the instances that stream from `source`, as it reports them.
    pub(crate) fn receivers(&self, source: &InstanceName) -> Vec<ReceiverStatus> {
        let receiver = |(name, instance): (&InstanceName, &Instance)| {
            instance.running_since?;
            let link = instance.links.get(source)?;
            let last_ack_ms = self.now - link.contact_at?;
            (link.state == LinkState::Streaming).then(|| ReceiverStatus {
                kind: link.kind,
                host: address(name).host,
                port: address(name).port,
                server_id: instance.server_id,
                instance_id: name.as_str().into(),
                state: link.state,
                lag_bytes: 0,
                lag_records: 0,
                last_ack_ms,
                last_durable_ms: last_ack_ms,
                audit: None,
                echoes: 0,
                stalled_ms: 0,
            })
        };
        self.instances.iter().filter_map(receiver).collect()
    }

    /// Whether an instance serves clients: as the primary of its group, or as a replica that streams from it.
    fn is_in_service(&self, name: &InstanceName) -> bool {
        let is_primary = |name: &InstanceName| {
            let instance = &self.instances[name];
            self.is_up(name) && instance.role.is_primary() && self.claim_is(name, instance.epoch)
        };
        let follows = || {
            self.instances[name].links.iter().any(|(source, link)| {
                link.kind == LinkKind::Replica
                    && link.state == LinkState::Streaming
                    && is_primary(source)
            })
        };
        self.is_up(name) && (is_primary(name) || follows())
    }
}

/// Checks that a plan takes nothing out of service that works and does not answer. If no instance answers, it must not
/// make a claim or unroute such an instance either.
pub(crate) fn check_harmless(
    world: &World,
    observed: &Observed,
    plan: &FleetPlan,
) -> Result<(), String> {
    if world.fleet.maintenance.hibernate {
        return Ok(());
    }
    let is_silent =
        |name: &InstanceName| observed.fresh_status(name, &world.fleet.timing).is_none();
    // After a hang, the reports of the others are outdated for a moment.
    let is_steady = |name: &InstanceName| {
        let linked = world.instances[name].links.keys();
        (linked.chain([name])).all(|it| world.instances[it].hung_until + 1000 < world.now)
    };
    let is_hidden = |name: &InstanceName| {
        world.is_unseen(name) && is_silent(name) && world.is_in_service(name) && is_steady(name)
    };
    for step in plan.steps() {
        let ends_process = matches!(
            step,
            Step::Restart { .. } | Step::Stop { .. } | Step::Replace { .. } | Step::Relocate { .. }
        );
        if ends_process && is_hidden(step.instance()) {
            return Err(format!("`{step}` hits an instance that is in service"));
        }
    }
    if !world.instances.keys().all(is_silent) {
        return Ok(());
    }
    if plan.groups.iter().any(|group| group.claim.is_some()) {
        return Err("a planner without answers makes a claim".into());
    }
    for (service, targets) in &plan.services {
        let mut before = observed.services.get(service).into_iter().flatten();
        if let Some(name) = before.find(|name| is_hidden(name) && !targets.contains(name)) {
            return Err(format!("{service} loses {name}, which is in service"));
        }
    }
    Ok(())
}
