//! The loop of a hub node around the real relay planner: observe all instances, plan, and send the orders.

use crate::call::{CallId, Command, Reply};
use crate::dial::{address, index};
use crate::failure::Failure;
use crate::hub::{Hub, Phase};
use crate::world::World;
use std::collections::BTreeMap;
use std::time::Duration;
use tandem_hub::{Candidate, Member, Order, Round, plan, should_relay};
use tandem_proto::Address;
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::InstanceStatus;

// The periods and timeouts of `server/hub`.
const PERIOD_MS: u64 = 200;
const ASK_TIMEOUT_MS: u64 = 500;
const ORDER_TIMEOUT_MS: u64 = 3_000;
const RESYNC_PAUSE_MS: u64 = 5_000;

impl World {
    /// Runs the nodes of the hub, if the world has one.
    pub(crate) fn relay(&mut self) -> Result<(), Failure> {
        let Some(mut hub) = self.hub.take() else {
            return Ok(());
        };
        for at in 0..hub.nodes.len() {
            if self.can_reach(at, at) {
                let phase = std::mem::replace(&mut hub.nodes[at].phase, Phase::Sleep(0));
                hub.nodes[at].phase = self.advance(&mut hub, at, phase)?;
            }
        }
        self.hub = Some(hub);
        Ok(())
    }

    fn advance(&mut self, hub: &mut Hub, at: usize, phase: Phase) -> Result<Phase, Failure> {
        let now_ms = self.now_ms;
        let sleep = Phase::Sleep(now_ms + PERIOD_MS);
        Ok(match phase {
            Phase::Sleep(until_ms) if now_ms < until_ms => phase,
            Phase::Sleep(_) if self.decide_relay(hub, at) => {
                let former = hub.registry.members.values().flat_map(Member::replaced);
                let members = hub.registry.with_leaving().map(|(_, one)| &one.target);
                let all =
                    (0..hub.nodes.len()).chain(former.chain(members).map(|it| index(it.port)));
                let ask = |to| {
                    (
                        to,
                        self.call((at, to), vec![Command::Status], ASK_TIMEOUT_MS),
                    )
                };
                Phase::Observe(all.map(ask).collect(), BTreeMap::new())
            }
            Phase::Sleep(_) => sleep,
            Phase::Observe(mut asked, mut answers) => {
                asked.retain(|(to, call)| {
                    let outcome = self.calls.poll(*call, now_ms);
                    let is_open = outcome.is_none();
                    if let Some(Ok(Reply::Status(status))) = outcome {
                        answers.insert(address(*to), *status);
                    }
                    is_open
                });
                if asked.is_empty() {
                    self.plan_orders(hub, at, answers)
                } else {
                    Phase::Observe(asked, answers)
                }
            }
            Phase::Send(round, orders, mut succeeded) => {
                let orders = self.send_orders(at, orders, &mut succeeded)?;
                if !orders.is_empty() {
                    return Ok(Phase::Send(round, orders, succeeded));
                }
                for order in &succeeded {
                    if let Some(peers) = order.peers_for(&round.own) {
                        hub.nodes[at].sent_peers = Some(peers.to_vec());
                    } else if order.is_resync() {
                        hub.nodes[at].resyncs_ms.insert(order.to.clone(), now_ms);
                    }
                }
                if self.has_majority(hub, at) {
                    for change in round.completed(&succeeded) {
                        let applied = hub.registry.apply(&change);
                        self.say(|| format!("{change:?}: {applied:?}"));
                    }
                }
                sleep
            }
        })
    }

    fn has_majority(&self, hub: &Hub, at: usize) -> bool {
        let reached = (0..hub.nodes.len()).filter(|to| self.can_reach(at, *to));
        2 * reached.count() > hub.nodes.len()
    }

    /// Decides whether a node relays, by the hub's own rule.
    fn decide_relay(&mut self, hub: &mut Hub, at: usize) -> bool {
        let candidate = |node: usize| {
            let instance = &self.instances[node];
            let is_fit = self.can_reach(at, node) && instance.obstacle().is_none();
            is_fit.then(|| Candidate {
                id: node as u64,
                records: instance.held().values().map(|row| row.high).sum(),
                relays: hub.nodes[node].relays,
            })
        };
        let others = (0..hub.nodes.len()).filter(|other| *other != at);
        let (own, others) = (
            candidate(at),
            others.filter_map(candidate).collect::<Vec<_>>(),
        );
        let node = &mut hub.nodes[at];
        let is_relayed = others.iter().any(|one| one.relays.is_some());
        let relayed_ms = node
            .relayed_ms
            .filter(|_| !is_relayed)
            .unwrap_or(self.now_ms);
        node.relayed_ms = Some(relayed_ms);
        let silence = Duration::from_millis(self.now_ms - relayed_ms);
        let is_relay = own.is_some_and(|own| should_relay(&own, &others, silence));
        let has_changed = is_relay != node.relays.is_some();
        node.relays = is_relay.then_some(self.instances[at].identity.epoch());
        if has_changed {
            (node.sent_peers, node.is_idle) = (None, false);
            let name = self.name(at);
            self.say(|| format!("{name} relays: {is_relay}"));
        }
        is_relay
    }

    fn plan_orders(
        &self,
        hub: &mut Hub,
        at: usize,
        answers: BTreeMap<Address, InstanceStatus>,
    ) -> Phase {
        let mut round = Round::new(address(at), &hub.registry, answers);
        (round.is_confirmed, round.merges) = (self.has_majority(hub, at), true);
        let node = &mut hub.nodes[at];
        round.sent_peers.clone_from(&node.sent_peers);
        node.resyncs_ms
            .retain(|_, at_ms| self.now_ms < *at_ms + RESYNC_PAUSE_MS);
        let mut orders = plan(&round);
        node.is_idle = orders.is_empty() && round.completed(&[]).is_empty();
        orders.retain(|order| !order.is_resync() || !node.resyncs_ms.contains_key(&order.to));
        // Simulated instances have no configuration file.
        orders.retain(|order| order.command != tandem_hub::Command::RewriteConfig);
        let orders = orders.into_iter().map(|order| (order, None));
        Phase::Send(Box::new(round), orders.collect(), Vec::new())
    }

    /// Sends the orders, in sequence to each instance. Returns those that have not finished.
    fn send_orders(
        &mut self,
        at: usize,
        orders: Vec<(Order, Option<CallId>)>,
        succeeded: &mut Vec<Order>,
    ) -> Result<Vec<(Order, Option<CallId>)>, Failure> {
        let mut open: Vec<(Order, Option<CallId>)> = Vec::new();
        for (order, mut call) in orders {
            if call.is_none() && open.iter().all(|(earlier, _)| earlier.to != order.to) {
                let to = index(order.to.port);
                let unknown = || Failure::new("unknown order", format!("{:?}", order.command));
                let command = simulated(&order.command).ok_or_else(unknown)?;
                call = Some(self.call((at, to), vec![command], ORDER_TIMEOUT_MS));
            }
            match call.and_then(|call| self.calls.poll(call, self.now_ms)) {
                Some(Ok(_)) => succeeded.push(order),
                Some(Err(_)) => {}
                None => open.push((order, call)),
            }
        }
        Ok(open)
    }
}

/// Converts a command of the relay; `None` if the simulator does not support it.
fn simulated(command: &tandem_hub::Command) -> Option<Command> {
    let tandem_hub::Command::Admin(command) = command.clone() else {
        return None;
    };
    Some(match command {
        AdminCommand::Promote { epoch, from, .. } => Command::Promote {
            epoch,
            from: from.iter().map(|address| index(address.port)).collect(),
        },
        AdminCommand::Demote { epoch } => Command::Demote { epoch },
        AdminCommand::Follow { epoch, primary } => Command::Follow {
            epoch,
            primary: index(primary.port),
        },
        AdminCommand::Peers(peers) => {
            let peers = peers
                .iter()
                .map(|peer| (index(peer.target.port), peer.server_id));
            Command::Peers(peers.collect())
        }
        AdminCommand::Members(ids) => Command::Members(ids),
        AdminCommand::Instances(ids) => Command::Instances(ids),
        AdminCommand::Remove {
            server_id,
            is_forced,
        } => Command::Remove {
            id: server_id,
            is_forced,
        },
        AdminCommand::Resync { server_id: None } => Command::Mend,
        _ => return None,
    })
}
