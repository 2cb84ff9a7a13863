//! Plans the commands that leave each member with exactly one master. Every step follows from the status of the
//! instance, so another relay can resume after any of them.

use super::round::{Command, Order, Round, held, is_writer, peer_links};
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::{InstanceStatus, Role, VvRow};
use tandem_proto::{Epoch, InstanceId, ServerId};

/// Plans the commands for all members.
pub(super) fn plan(round: &Round) -> Vec<Order> {
    let mut orders = redirect_replaced(round);
    if round.is_confirmed {
        orders.extend(round.members.keys().flat_map(|id| promote(round, *id)));
        orders.extend(raise_epochs(round));
        orders.extend(demote_outdated(round));
        orders.extend(forget_copies(round));
    }
    orders
}

/// Makes the replica that `TRANSFER` or `COPY` has named the master of a member.
pub(super) fn promote(round: &Round, id: ServerId) -> Vec<Order> {
    let Some((member, status)) = round.members.get(&id) else {
        return Vec::new();
    };
    let status = status.as_ref().or(round.copies.get(&id));
    let Some((status, source)) = status.zip(member.promotes) else {
        return Vec::new();
    };
    let commands = match status.role {
        // A replica takes the server id of its master, so a copy stops following first.
        Role::Replica if source != id => vec![demotion(status)],
        // Its configuration may name the new id already, and setting a key to its present value has no effect.
        Role::Waiting if status.server_id != id => vec![
            Command::SetServerId(source),
            Command::SetServerId(id),
            Command::RewriteConfig,
        ],
        Role::Replica | Role::Waiting if round.is_listed_by_all(id) => {
            let rewrite = (source != id).then_some(Command::RewriteConfig);
            [promotion(round, status)]
                .into_iter()
                .chain(rewrite)
                .collect()
        }
        _ => Vec::new(),
    };
    let order = |command| round.order(&member.target, command);
    commands.into_iter().map(order).collect()
}

/// Returns the command that promotes an instance above the epochs of all known origins of its member.
fn promotion(round: &Round, status: &InstanceStatus) -> Command {
    let origins = round.origins(status.server_id).map(|origin| origin.epoch);
    let highest = origins.fold(status.epoch, Epoch::max);
    Command::Admin(AdminCommand::Promote {
        epoch: highest.next(),
        from: Vec::new(),
        timeout: None,
    })
}

pub(super) fn demotion(status: &InstanceStatus) -> Command {
    Command::Admin(AdminCommand::Demote {
        epoch: status.epoch,
    })
}

/// Raises the epoch of a master that has lost its disk, because it can close the origins of its predecessor only from a
/// higher epoch.
fn raise_epochs(round: &Round) -> Vec<Order> {
    let orders = round.present().filter_map(|(id, member, status)| {
        let is_forgotten = |origin: &VvRow| {
            origin.epoch >= status.epoch
                && !held(status).any(|own| own.incarnation == origin.incarnation)
        };
        let is_new = is_writer(status) && peer_links(status).next().is_none();
        (is_new && round.origins(id).any(is_forgotten))
            .then(|| round.order(&member.target, promotion(round, status)))
    });
    orders.collect()
}

/// Demotes a master whose successor is missing from the registry, as after `RECOVER` on a stale node.
fn demote_outdated(round: &Round) -> Vec<Order> {
    let orders = round.present().filter_map(|(id, member, status)| {
        let is_linked = is_writer(status) && peer_links(status).next().is_some();
        let is_replaced = round.origins(id).any(|origin| origin.epoch > status.epoch);
        let demote = || round.order(&member.target, demotion(status));
        (is_linked && is_replaced).then(demote)
    });
    orders.collect()
}

/// Makes a master forget a replica that has become another member. Otherwise it would wait for the records of that
/// replica.
fn forget_copies(round: &Round) -> Vec<Order> {
    let is_master = |id: &&InstanceId| {
        let mut members = round.present();
        members.any(|(_, _, other)| other.instance_id == **id && is_writer(other))
    };
    let orders = round.present().filter_map(|(_, member, status)| {
        let siblings = status.siblings.iter();
        let (gone, rest): (Vec<_>, Vec<_>) = siblings.partition(is_master);
        let command = AdminCommand::Instances(rest.into_iter().cloned().collect());
        (!gone.is_empty()).then(|| round.order(&member.target, command))
    });
    orders.collect()
}

/// Makes a replaced master that has returned follow its successor. An outdated command is harmless, because the
/// instance rejects its lower epoch.
fn redirect_replaced(round: &Round) -> Vec<Order> {
    let returned = round.returned.iter();
    let orders = returned.filter_map(|(former, id)| {
        let (member, status) = round.members.get(id)?;
        let status = status.as_ref().filter(|status| is_writer(status))?;
        let (epoch, primary) = (status.epoch, member.target.clone());
        Some(round.order(former, AdminCommand::Follow { epoch, primary }))
    });
    orders.collect()
}
