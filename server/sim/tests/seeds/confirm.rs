//! A writer asks its replicas and peers whether it was replaced, as the server does.

use crate::call::{Command, Reply};
use crate::front::Check;
use crate::world::World;
use tandem_link::role::known_epoch;
use tandem_link::tenure::Finding;

impl World {
    /// Whether an operator probes an instance, and could replace it.
    pub(crate) fn is_managed(&self, at: usize) -> bool {
        !self.settings.has_relay && self.instances[at].identity.is_replaceable()
    }

    /// Begins a check if one is due, or takes the answers to the running one.
    pub(crate) fn confirm(&mut self, at: usize) {
        let is_watched = self.is_managed(at) && !self.is_hub(at);
        let instance = &mut self.instances[at];
        let (uptime_ms, own) = (instance.clocks(self.now_ms).uptime_ms, instance.own());
        let front = &mut instance.front;
        front.routing.open_if_abandoned(uptime_ms);
        if let Some(check) = front.check.take() {
            return self.continue_check(at, check);
        }
        let is_due = is_watched && front.tenure.get_mut().is_check_due(uptime_ms);
        let is_wanted = std::mem::take(&mut front.wants_check);
        let Some(life) = own.filter(|_| is_due || is_wanted) else {
            return;
        };
        let timeout_ms = front.tenure.get_mut().check_timeout_ms();
        let known = self.known_to(at).into_iter();
        let calls = known.map(|to| self.call((at, to), vec![Command::Status], timeout_ms));
        let check = Check {
            asked_ms: uptime_ms,
            life,
            calls: calls.collect(),
            is_confirmed: true,
        };
        self.instances[at].front.check = Some(check);
    }

    fn continue_check(&mut self, at: usize, mut check: Check) {
        let instance = &mut self.instances[at];
        let uptime_ms = instance.clocks(self.now_ms).uptime_ms;
        let (life, is_same_life) = (check.life, instance.own() == Some(check.life));
        let front = &mut instance.front;
        for call in std::mem::take(&mut check.calls) {
            let Some(outcome) = self.calls.poll(call, self.now_ms) else {
                check.calls.push(call);
                continue;
            };
            let Ok(Reply::Status(status)) = outcome else {
                check.is_confirmed = false;
                continue;
            };
            if let Some(route) = status.rw.as_ref().and_then(|rw| rw.route.as_ref()) {
                front.routing.learn(route);
            }
            if known_epoch(&status, life.server_id) > life.epoch {
                check.is_confirmed = false;
                if is_same_life {
                    front
                        .tenure
                        .get_mut()
                        .checked(check.asked_ms, Finding::Replaced);
                }
            } else if status.server_id != life.server_id {
                front.tenure.get_mut().contact(uptime_ms);
            }
        }
        if !check.calls.is_empty() {
            front.check = Some(check);
        } else if check.is_confirmed && is_same_life {
            front
                .tenure
                .get_mut()
                .checked(check.asked_ms, Finding::Confirmed);
        }
    }

    /// Returns the siblings and peers of an instance.
    pub(crate) fn known_to(&self, at: usize) -> Vec<usize> {
        let identity = &self.instances[at].identity;
        let all = self.instances.iter().enumerate();
        let siblings = all.filter(|(_, one)| identity.siblings.iter().any(|id| one.has_had(id)));
        let siblings = siblings.map(|(sibling, _)| sibling);
        siblings.chain(identity.peers.keys().copied()).collect()
    }
}
