//! Support for hubs in which some nodes run an earlier release.
//!
//! Such a node drops the fields of the registry that it does not know. Its relay also expects a command to promote a
//! replica itself, and does not record the promotion.

use crate::node::Node;
use crate::registry::{Leaving, Registry};
use crate::relay::plan::{Round, promote};
use crate::relay::send;
use std::collections::BTreeMap;
use tandem_proto::ServerId;
use tandem_proto::status::InstanceStatus;

impl Registry {
    /// Restores the removals that a node of an earlier release has dropped or has not recorded, from a previous
    /// version of the registry.
    pub(crate) fn restore_removals(&mut self, previous: &Self) {
        if self.has_removals {
            return;
        }
        self.has_removals = true;
        let is_gone = |id: &ServerId| !self.members.contains_key(id);
        for (id, member) in previous.with_leaving().filter(|(id, _)| is_gone(id)) {
            let is_forced = previous.leaving.get(&id).is_some_and(|one| one.is_forced);
            let member = member.clone();
            self.leaving.insert(id, Leaving { member, is_forced });
        }
        self.removed
            .extend(previous.removed.iter().copied().filter(is_gone));
    }
}

/// Whether another node runs an earlier release. Those do not report the ballot that they have accepted.
pub(crate) fn is_mixed(node: &Node) -> bool {
    node.others().iter().any(|one| one.accepted.is_none())
}

/// Promotes the instance of a member, as the relay of this release would.
pub(crate) async fn promote_without_relay(
    node: &Node,
    mut registry: Registry,
    id: ServerId,
    found: InstanceStatus,
) {
    let Some(member) = registry.members.get_mut(&id) else {
        return;
    };
    // A node of an earlier release drops this field.
    member.promotes.get_or_insert(found.server_id);
    let answers = BTreeMap::from([(member.target.clone(), found)]);
    let round = Round::new(node.own().server(), &registry, answers);
    send(node, promote(&round, id)).await;
}
