//! The handshake: how the source answers a hello, and how the receiver checks the answer.

mod databases;
mod overlap;

#[cfg(test)]
mod tests;

pub use crate::message::Verdict;
pub use databases::{Held, judge, shorten};
pub use overlap::Overlap;

use crate::message::{Hello, Refusal, RefuseCode, Welcome};
use tandem_proto::status::LinkKind;
use tandem_proto::{Epoch, InstanceId, ServerId};

/// Identity of the source.
#[derive(Debug, Clone, Copy)]
pub struct Local<'a> {
    /// Id of its data set.
    pub cluster_id: &'a str,
    /// Whether contact with another instance has confirmed that id.
    pub cluster_agreed: bool,
    /// Server id of its group; 0 if it has none.
    pub server_id: ServerId,
    /// Id of its data directory.
    pub instance_id: &'a InstanceId,
    /// Highest epoch seen in its group.
    pub epoch: Epoch,
    /// Server ids of the groups that it exchanges writes with.
    pub peers: &'a [ServerId],
    /// Server ids of all groups that write to the data set.
    pub members: &'a [ServerId],
}

/// Largest difference by which an epoch may exceed the known one. A promotion increments the epoch
/// by one, so a larger difference is an error or an attack, and would leave no room for later
/// promotions.
pub const EPOCH_LEAD_MAX: u64 = 1 << 20;

/// An accepted hello.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Decision {
    /// Id of the data set that both sides belong to from now on.
    pub cluster_id: String,
    /// Whether the deciding side has to persist that id as agreed.
    pub agree: bool,
    /// Whether both sides named the same data set in the handshake.
    pub same_cluster: bool,
}

/// Decides about a hello. Its sender has already proved a secret if one is required.
pub fn decide(hello: &Hello, local: &Local<'_>) -> Result<Decision, Refusal> {
    Refusal::unless_spoken(hello.version)?;
    if hello.instance_id == *local.instance_id {
        let text = "The master ip:port and the slave ip:port are the same";
        return Err(Refusal::new(RefuseCode::Same, text));
    }
    check_server_ids(hello, local)?;
    check_epoch(hello, local)?;
    let same_cluster = hello.cluster_id == local.cluster_id;
    let mine = (local.cluster_id, local.cluster_agreed);
    let theirs = (hello.cluster_id.as_str(), hello.cluster_agreed);
    let cluster_id = agree(hello.kind, mine, theirs)?;
    let agree =
        hello.kind == LinkKind::Peer && (!local.cluster_agreed || cluster_id != local.cluster_id);
    Ok(Decision {
        cluster_id: cluster_id.to_owned(),
        agree,
        same_cluster,
    })
}

/// Checks the source's answer. `expected` is the server id that the configuration names for it.
pub fn check_welcome(
    hello: &Hello,
    welcome: &Welcome,
    expected: Option<ServerId>,
) -> Result<Decision, Refusal> {
    if hello.instance_id == welcome.instance_id {
        let text = "The master ip:port and the slave ip:port are the same";
        return Err(Refusal::new(RefuseCode::Same, text));
    }
    if let Some(expected) = expected
        && welcome.server_id != expected
    {
        let text = format!(
            "it has server id {}, not {expected}; correct its `server-id` or `double-master-server-id` here",
            welcome.server_id
        );
        return Err(Refusal::new(RefuseCode::ServerId, text));
    }
    if hello.kind == LinkKind::Replica {
        let is_same_group = hello.server_id == welcome.server_id;
        if is_same_group && welcome.epoch < hello.epoch {
            return Err(superseded(welcome.epoch, hello.epoch));
        }
        check_lead(
            welcome.epoch,
            if is_same_group {
                hello.epoch
            } else {
                Epoch::NONE
            },
        )?;
    }
    let same_cluster = hello.cluster_id == welcome.cluster_id;
    if hello.kind != LinkKind::Replica && hello.cluster_agreed && !same_cluster {
        return Err(other_cluster(&hello.cluster_id, &welcome.cluster_id));
    }
    let agree = !same_cluster || !hello.cluster_agreed;
    Ok(Decision {
        cluster_id: welcome.cluster_id.clone(),
        agree,
        same_cluster,
    })
}

fn check_server_ids(hello: &Hello, local: &Local<'_>) -> Result<(), Refusal> {
    let (theirs, mine) = (hello.server_id, local.server_id);
    let text = match hello.kind {
        LinkKind::Peer if theirs == ServerId::NONE || mine == ServerId::NONE => {
            "a double master needs a server id on both sides; set `server-id`".to_owned()
        }
        LinkKind::Peer if theirs == mine => {
            format!("both masters have server id {mine}; give each group its own `server-id`")
        }
        LinkKind::Peer if !is_other_group(theirs, local) => {
            let expected: Vec<String> = local.peers.iter().map(ServerId::to_string).collect();
            let known = if expected.is_empty() {
                "has no other master".to_owned()
            } else {
                format!("expects server id {}", expected.join(" or "))
            };
            format!(
                "server id {theirs} is no other master here: this server {known}; name each master on \
                 the other one, with `double-master-server-id` (and `-ip`, `-port`) or `TANDEM PEERS`"
            )
        }
        LinkKind::Replica
            if theirs != ServerId::NONE && theirs != mine && is_other_group(theirs, local) =>
        {
            format!(
                "server id {theirs} is another master's; a replica has the id of its primary ({mine}): \
                 correct its `server-id`"
            )
        }
        LinkKind::Handover
            if theirs != ServerId::NONE && mine != ServerId::NONE && theirs != mine =>
        {
            format!(
                "server id {theirs} is not that of this group ({mine}); only instances of one group hand over"
            )
        }
        _ => return Ok(()),
    };
    Err(Refusal::new(RefuseCode::ServerId, text))
}

fn is_other_group(server_id: ServerId, local: &Local<'_>) -> bool {
    local.peers.contains(&server_id) || local.members.contains(&server_id)
}

fn check_epoch(hello: &Hello, local: &Local<'_>) -> Result<(), Refusal> {
    if hello.kind != LinkKind::Replica || hello.server_id != local.server_id {
        return Ok(());
    }
    check_lead(hello.epoch, local.epoch)?;
    // If an administrator has pointed the replica at this source, the source adopts its epoch; see `by_hand`.
    if hello.epoch > local.epoch && !hello.by_hand {
        return Err(superseded(local.epoch, hello.epoch));
    }
    Ok(())
}

fn check_lead(claimed: Epoch, known: Epoch) -> Result<(), Refusal> {
    if claimed.0.saturating_sub(known.0) <= EPOCH_LEAD_MAX {
        return Ok(());
    }
    let text = format!(
        "epoch {claimed} is implausible: epoch {known} is known here, and it rises by one at each promotion; \
         start the instance that claims it with an empty data directory"
    );
    Err(Refusal::new(RefuseCode::Epoch, text))
}

fn superseded(claimed: Epoch, seen: Epoch) -> Refusal {
    let text = format!(
        "its claim to be primary (epoch {claimed}) is older than epoch {seen}, which the replica has \
         seen; follow the newer primary, or promote this one with a higher epoch"
    );
    Refusal::new(RefuseCode::Superseded, text)
}

fn other_cluster(mine: &str, theirs: &str) -> Refusal {
    let text = format!(
        "it belongs to another data set ({theirs}, here {mine}); to join, start one of them with an \
         empty data directory"
    );
    Refusal::new(RefuseCode::Cluster, text)
}

/// Chooses the cluster id for both sides. A manually configured pair keeps an agreed id, and takes the smaller id if
/// neither is agreed. A replica takes the id of its primary. The receiver of a handover keeps an agreed id and
/// otherwise takes the source's; the source keeps its own.
fn agree<'c>(
    kind: LinkKind,
    (mine, mine_agreed): (&'c str, bool),
    (theirs, theirs_agreed): (&'c str, bool),
) -> Result<&'c str, Refusal> {
    match (kind, mine_agreed, theirs_agreed) {
        _ if mine == theirs => Ok(mine),
        (LinkKind::Replica, _, _) | (LinkKind::Handover, false, false) | (_, true, false) => {
            Ok(mine)
        }
        (_, true, true) => Err(other_cluster(mine, theirs)),
        (_, false, true) => Ok(theirs),
        (_, false, false) => Ok(mine.min(theirs)),
    }
}
