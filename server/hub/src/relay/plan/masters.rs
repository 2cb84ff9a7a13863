//! Commands that give each member exactly one master. Every step follows from the status of the instance, so another
//! relay can continue after any of them.

use super::round::{Order, Round, held, is_writer, peer_links, tandem};
use tandem_node::instance::identity::Target;
use tandem_proto::status::{InstanceStatus, Role, VvRow};

/// Plans the commands for all members.
pub(super) fn plan(round: &Round) -> Vec<Order> {
    let mut orders = superseded(round);
    if round.is_confirmed {
        orders.extend(round.members.keys().flat_map(|id| promote(round, *id)));
        orders.extend(emptied(round));
        orders.extend(outdated(round));
        orders.extend(separated(round));
    }
    orders
}

/// Makes the replica that `TRANSFER` or `COPY` has named the master of a member.
pub(crate) fn promote(round: &Round, id: u32) -> Vec<Order> {
    let Some((member, status)) = round.members.get(&id) else {
        return Vec::new();
    };
    let status = status.as_ref().or(round.copies.get(&id));
    let Some((status, source)) = status.zip(member.promotes) else {
        return Vec::new();
    };
    let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let set_id = |id: u32| words(&format!("CONFIG SET server-id {id}"));
    // A server without a configuration file refuses this.
    let rewrite = || words("CONFIG REWRITE");
    let commands = match status.role {
        // A replica takes the server id of its master, so a copy stops following first.
        Role::Replica if source != id => vec![tandem("DEMOTE", [status.epoch.to_string()])],
        // Its configuration may name the new id already, and setting a key to its present value has no effect.
        Role::Waiting if status.server_id != id => vec![set_id(source), set_id(id), rewrite()],
        Role::Replica | Role::Waiting if round.is_listed_by_all(id) => {
            let rewrite = (source != id).then(rewrite);
            [promotion(round, status)]
                .into_iter()
                .chain(rewrite)
                .collect()
        }
        _ => Vec::new(),
    };
    let order = |words| round.order(&member.target, words);
    commands.into_iter().map(order).collect()
}

/// Returns the command that makes an instance write above all known lives of its member.
fn promotion(round: &Round, status: &InstanceStatus) -> Vec<String> {
    let lives = round.lives(status.server_id).map(|life| life.epoch);
    let highest = lives.fold(status.epoch, u64::max);
    tandem("PROMOTE", [(highest + 1).to_string()])
}

/// Raises the epoch of a master that has lost its disk. It can close the lives of its predecessor only from above.
fn emptied(round: &Round) -> Vec<Order> {
    let orders = round.present().filter_map(|(id, member, status)| {
        let is_forgotten = |life: &VvRow| {
            life.epoch >= status.epoch
                && !held(status).any(|own| own.incarnation == life.incarnation)
        };
        let is_new = is_writer(status) && peer_links(status).next().is_none();
        (is_new && round.lives(id).any(is_forgotten))
            .then(|| round.order(&member.target, promotion(round, status)))
    });
    orders.collect()
}

/// Stops a master whose successor the registry has forgotten, as after `RECOVER` on a stale node.
fn outdated(round: &Round) -> Vec<Order> {
    let orders = round.present().filter_map(|(id, member, status)| {
        let is_linked = is_writer(status) && peer_links(status).next().is_some();
        let is_replaced = round.lives(id).any(|life| life.epoch > status.epoch);
        let demote = || round.order(&member.target, tandem("DEMOTE", [status.epoch.to_string()]));
        (is_linked && is_replaced).then(demote)
    });
    orders.collect()
}

/// Tells a master that a replica has become another member. It would wait for the records of that replica.
fn separated(round: &Round) -> Vec<Order> {
    let is_master = |id: &&String| {
        let mut members = round.present();
        members.any(|(_, _, other)| other.instance_id == **id && is_writer(other))
    };
    let orders = round.present().filter_map(|(_, member, status)| {
        let siblings = status.siblings.iter();
        let (gone, rest): (Vec<_>, Vec<_>) = siblings.partition(is_master);
        let words = tandem("INSTANCES", rest.into_iter().cloned());
        (!gone.is_empty()).then(|| round.order(&member.target, words))
    });
    orders.collect()
}

/// Has a former master that has returned follow the one that took its place. It refuses an outdated command,
/// because that has a lower epoch.
fn superseded(round: &Round) -> Vec<Order> {
    let returned = round.returned.iter();
    let orders = returned.filter_map(|(former, id)| {
        let (member, status) = round.members.get(id)?;
        let status = status.as_ref().filter(|status| is_writer(status))?;
        let Target { host, port } = &member.target;
        let words = [status.epoch.to_string(), host.clone(), port.to_string()];
        Some(round.order(former, tandem("FOLLOW", words)))
    });
    orders.collect()
}
