//! Lets the route of `-rw` and the tenure follow the term, in groups that elect.

use crate::call::{Command, Reply};
use crate::dial::{address, index};
use crate::front::{Heir, RollCall};
use crate::world::World;
use std::collections::{BTreeMap, BTreeSet};
use tandem_link::routing::{Surroundings, VoterView};
use tandem_proto::status::{InstanceStatus, LinkKind};

/// Timeout of a question to another group.
const QUESTION_MS: u64 = 1_000;

/// Whether an instance was named the holder, and has not opened yet.
fn is_opening(status: &InstanceStatus) -> bool {
    let closed = status.rw.as_ref().filter(|rw| !rw.is_open);
    let route = closed.and_then(|rw| rw.route.as_ref());
    route.is_some_and(|it| it.holder == status.instance_id)
}

impl World {
    fn voter_view(&self, at: usize) -> Option<VoterView> {
        let instance = &self.instances[at];
        let identity = &instance.identity;
        let groups = identity.members.iter().chain(identity.peers.values());
        let surroundings = Surroundings {
            siblings: identity.siblings.iter().cloned().collect(),
            other_groups: groups
                .copied()
                .filter(|it| *it != identity.server_id())
                .collect(),
            is_listed: false,
        };
        VoterView::read(
            instance.quorum(),
            instance.role.is_writable(),
            surroundings,
            self.uptime_ms(at),
        )
    }

    pub(crate) fn tend_route(&mut self, at: usize) {
        let view = self.voter_view(at);
        let front = &mut self.instances[at].front;
        let has_changed = front.routing.review(view.as_ref());
        let Some(view) = view else {
            front.heir = None;
            front.roll_call = None;
            return;
        };
        let tenure = front.tenure.get_mut();
        tenure.set_election_timeout(view.timeout_ms);
        if front.routing.trusts_group(&view)
            && let Some(at_ms) = view.beacon_ms
        {
            tenure.renew(at_ms);
        }
        self.call_roll(at, &view);
        if self.inherit(at, &view) || has_changed {
            let name = self.name(at);
            let routing = self.instances[at].front.routing.clone();
            self.say(|| {
                format!(
                    "{name} is {:?} under {:?}",
                    routing.phase(),
                    routing.route()
                )
            });
        }
    }

    fn neighbours_of(&self, at: usize) -> BTreeSet<usize> {
        let all = self.instances[at].book.neighbours.all().into_iter();
        all.map(|it| index(it.address.port))
            .chain(self.known_to(at))
            .collect()
    }

    fn hear_route(&mut self, at: usize, status: &InstanceStatus) {
        if let Some(rw) = &status.rw {
            let routing = &mut self.instances[at].front.routing;
            routing.hear(
                rw.route.as_ref(),
                &status.instance_id,
                address(index(rw.port)),
            );
        }
    }

    fn begin_inheritance(&self, at: usize, view: &VoterView) -> Option<Heir> {
        let instance = &self.instances[at];
        let attempt = instance
            .front
            .routing
            .inheritance(view, self.uptime_ms(at))?;
        let mut targets = self.neighbours_of(at);
        targets.retain(|it| self.instances[*it].group != instance.group);
        Some(Heir {
            attempt,
            targets,
            questions: BTreeMap::new(),
        })
    }

    /// Asks the other groups whether a new leader may open its port. Returns whether it did.
    fn inherit(&mut self, at: usize, view: &VoterView) -> bool {
        let begun = self.instances[at].front.heir.take();
        let Some(mut heir) = begun.or_else(|| self.begin_inheritance(at, view)) else {
            return false;
        };
        let uptime_ms = self.uptime_ms(at);
        for to in heir.targets.clone() {
            let Some(&(call, asked_ms)) = heir.questions.get(&to) else {
                let call = self.call((at, to), vec![Command::Status], QUESTION_MS);
                heir.questions.insert(to, (call, uptime_ms));
                continue;
            };
            let Some(outcome) = self.calls.poll(call, self.now_ms) else {
                continue;
            };
            heir.questions.remove(&to);
            if let Ok(Reply::Status(status)) = outcome {
                self.hear_route(at, &status);
                // The members of a hub do not know each other.
                if status.hub {
                    let peers = status.links.iter().filter(|it| it.kind == LinkKind::Peer);
                    heir.targets.extend(peers.map(|it| index(it.port)));
                }
                heir.attempt.hear(*status, asked_ms, uptime_ms);
            }
        }
        let own = self.status(at);
        let front = &mut self.instances[at].front;
        let has_opened = front.routing.inherit(&heir.attempt, view, &own, uptime_ms);
        if front.routing.awaits(&heir.attempt, view) && !heir.attempt.has_expired(uptime_ms) {
            front.heir = Some(heir);
        }
        has_opened
    }

    fn begin_roll_call(&mut self, at: usize) -> Option<RollCall> {
        let asked_ms = self.uptime_ms(at);
        let instance = &mut self.instances[at];
        let tenure = instance.front.tenure.get_mut();
        // Only forwarding depends on the result.
        if self.clients.is_empty() || instance.role.is_writable() || !tenure.is_check_due(asked_ms)
        {
            return None;
        }
        let timeout_ms = tenure.check_timeout_ms();
        let targets = self.neighbours_of(at).into_iter();
        let calls = targets.map(|to| self.call((at, to), vec![Command::Status], timeout_ms));
        Some(RollCall {
            asked_ms,
            calls: calls.collect(),
            answered: vec![self.name(at)],
        })
    }

    /// Renews the tenure of a voter that gets no beacons, if others answer it.
    fn call_roll(&mut self, at: usize, view: &VoterView) {
        let begun = self.instances[at].front.roll_call.take();
        let Some(mut roll) = begun.or_else(|| self.begin_roll_call(at)) else {
            return;
        };
        for call in std::mem::take(&mut roll.calls) {
            let Some(outcome) = self.calls.poll(call, self.now_ms) else {
                roll.calls.push(call);
                continue;
            };
            let Ok(Reply::Status(status)) = outcome else {
                continue;
            };
            // The former holder drains only if it gets the new route from the operator.
            if !is_opening(&status) {
                self.hear_route(at, &status);
            }
            roll.answered.push(status.instance_id);
            let instance = &mut self.instances[at];
            let has_majority = view.voters.has_majorities(|id| roll.answered.contains(id));
            if status.server_id != instance.identity.server_id()
                || (has_majority && instance.front.routing.trusts_group(view))
            {
                instance.front.tenure.get_mut().renew(roll.asked_ms);
            }
        }
        self.instances[at].front.roll_call = (!roll.calls.is_empty()).then_some(roll);
    }
}
