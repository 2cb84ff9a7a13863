//! The commands that change members and nodes. Each of them reads the latest registry from a majority, checks the
//! instances, and records the change. No instance is changed before that; the relay carries the change out, and the
//! command waits for it.

use crate::node::{Node, REQUEST_TIMEOUT};
use crate::registry::{Change, HubNode, Member, Outcome, not_found};
use crate::relay::plan::is_writer;
use std::time::{Duration, Instant};
use tandem_instance::caller::Caller;
use tandem_proto::status::{InstanceStatus, Role};
use tandem_proto::{Address, Refusal, ServerId};
use tokio::time::sleep;

/// Maximum number of records that a replica may lack when `COPY` makes it a member.
const MISSING_MAX: u64 = 10_000;
/// Silence after which a master counts as offline.
const OFFLINE_AFTER: Duration = Duration::from_secs(3);
/// How long a command waits for a promotion, which may need a new relay first.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long `REMOVE` waits for the last writes of a member.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a command checks whether its change is complete.
const POLL_PERIOD: Duration = Duration::from_millis(50);

/// Returns the status of an instance without which a command fails.
async fn fetch_status(node: &Node, member: &Member) -> Result<InstanceStatus, Refusal> {
    status_within(node, member, OFFLINE_AFTER).await
}

/// Returns the status of an instance.
pub(crate) async fn status_within(
    node: &Node,
    member: &Member,
    timeout: Duration,
) -> Result<InstanceStatus, Refusal> {
    let target = &member.target;
    let mut caller = Caller::new(target.clone(), member.password.clone());
    let answer = caller.status(&node.instance, timeout).await;
    let answer =
        answer.map_err(|error| Refusal::err(format!("{target} does not answer: {error}")))?;
    answer.ok_or_else(|| {
        Refusal::err(format!(
            "{target} is not a Tandem server of release 0.3.0 or later"
        ))
    })
}

/// Returns the status of the server in this node.
async fn own_status(node: &Node) -> Result<InstanceStatus, Refusal> {
    fetch_status(node, &Member::new(node.own().server(), None)).await
}

/// Runs `ADD` for a member.
pub(crate) async fn add(node: &Node, id: ServerId, member: Member) -> Outcome {
    let registry = node.latest().await?.registry;
    let (target, found) = (&member.target, fetch_status(node, &member).await?);
    if found.server_id != id {
        return Err(Refusal::err(format!(
            "{target} has server_id {}; start it with `server-id {id}`, or use COPY if it is a replica",
            found.server_id
        )));
    }
    let change = Change::Add {
        id,
        source: None,
        member: member.clone(),
    };
    registry.check(&change)?;
    if !registry.members.contains_key(&id) {
        let own = own_status(node).await?;
        if registry.removed.contains(&id) && found.members.contains(&own.server_id) {
            return Err(Refusal::err(format!(
                "server_id {id} was removed from this hub; start it with an empty data directory"
            )));
        }
        if !is_writer(&found) {
            return Err(Refusal::err(format!(
                "{target} is not a master; give its master, or promote it with `REPLICAOF NO ONE`"
            )));
        }
        check_data_set(&own, target, &found)?;
    }
    node.change(&change).await
}

/// Refuses an instance that has replicated with a different data set than the hub.
fn check_data_set(own: &InstanceStatus, target: &Address, found: &InstanceStatus) -> Outcome {
    let mut origins = own.databases.iter().flat_map(|one| &one.version_vector);
    let is_bound = origins.any(|origin| origin.server_id != own.server_id);
    let has_replicated = found.members.len() > 1 || found.role == Role::Replica;
    if is_bound && has_replicated && found.cluster_id != own.cluster_id {
        return Err(Refusal::err(format!(
            "{target} belongs to another data set; start it with an empty data directory"
        )));
    }
    Ok(())
}

fn check_eligible(target: &Address, found: &InstanceStatus) -> Outcome {
    match &found.not_eligible_reason {
        Some(reason) => Err(Refusal::err(format!(
            "{target} cannot be promoted: {reason}; give another replica"
        ))),
        None => Ok(()),
    }
}

/// Whether the master of a member answers within [`OFFLINE_AFTER`]. Rejecting the password counts as an answer.
async fn is_online(node: &Node, id: ServerId, member: &Member) -> bool {
    let deadline = Instant::now() + OFFLINE_AFTER;
    while Instant::now() < deadline {
        let mut caller = Caller::new(member.target.clone(), member.password.clone());
        match caller.status(&node.instance, REQUEST_TIMEOUT).await {
            Ok(found) => {
                return found.is_none_or(|found| found.server_id == id && is_writer(&found));
            }
            Err(error) if error.refusal().is_some() => return true,
            Err(_) => sleep(REQUEST_TIMEOUT / 5).await,
        }
    }
    false
}

/// Runs `TRANSFER`: makes a replica the master of its member, and promotes it if necessary.
pub(crate) async fn transfer(node: &Node, id: ServerId, target: Address) -> Outcome {
    let registry = node.latest().await?.registry;
    let current = registry.transferable(id);
    let current = current.ok_or_else(|| not_found("server_id", id))?;
    if is_online(node, id, current).await {
        return Err(Refusal::err(format!(
            "server_id {id} is online, could not transfer"
        )));
    }
    let found = fetch_status(node, &Member::new(target.clone(), current.password.clone())).await?;
    if found.server_id != id {
        return Err(Refusal::err(format!(
            "{target} belongs to server_id {}; give an instance of server_id {id}",
            found.server_id
        )));
    }
    check_eligible(&target, &found)?;
    check_data_set(&own_status(node).await?, &target, &found)?;
    let change = Change::Transfer {
        id,
        target: target.clone(),
    };
    node.change_by(|registry| match registry.transferable(id) {
        Some(now) if now.target != current.target && now.target != target => {
            Err(Refusal::err(format!(
                "server_id {id} was transferred to {} meanwhile; nothing was changed",
                now.target
            )))
        }
        _ => registry.apply(&change),
    })
    .await?;
    await_master(node, id, &target).await
}

/// Runs `COPY`: makes a replica of a member a separate member.
pub(crate) async fn copy(node: &Node, source: ServerId, id: ServerId, member: Member) -> Outcome {
    let change = Change::Add {
        id,
        source: Some(source),
        member: member.clone(),
    };
    let registry = node.latest().await?.registry;
    // For the master of another member, "no replica" below is the more helpful reply.
    let is_other = |(other, one): (ServerId, &Member)| other != id && one.target == member.target;
    if !registry.with_leaving().any(is_other) {
        registry.check(&change)?;
    }
    let (target, found) = (&member.target, fetch_status(node, &member).await?);
    if found.server_id != id && (found.server_id != source || is_writer(&found)) {
        return Err(Refusal::err(format!(
            "{target} is not a replica of server_id {source}"
        )));
    }
    let own = own_status(node).await?;
    let missing = own.missing_at(&found, source);
    if missing > MISSING_MAX {
        return Err(Refusal::err(format!(
            "{target} lacks {missing} records of server_id {source}; wait until it is close"
        )));
    }
    check_eligible(target, &found)?;
    check_data_set(&own, target, &found)?;
    node.change(&change).await?;
    await_master(node, id, target).await
}

/// Waits until the instance at `target` is the master of a member.
async fn await_master(node: &Node, id: ServerId, target: &Address) -> Outcome {
    let deadline = Instant::now() + PROMOTION_TIMEOUT;
    loop {
        let is_late = Instant::now() >= deadline;
        let registry = node.registry().unwrap_or_default();
        let member = registry.members.get(&id);
        let member = member.filter(|member| member.target == *target);
        let member = member.ok_or_else(|| {
            Refusal::err(format!(
                "another command has changed server_id {id} meanwhile; see INFO"
            ))
        })?;
        if let Ok(found) = status_within(node, member, REQUEST_TIMEOUT).await
            && found.server_id == id
            && is_writer(&found)
            && (member.promotes.is_none() || is_late)
        {
            return Ok(());
        }
        if is_late {
            return Err(Refusal::err(format!(
                "the change is recorded, but {target} is not a master yet; the hub promotes it when it \
                 answers, see INFO"
            )));
        }
        sleep(POLL_PERIOD).await;
    }
}

/// Runs `REMOVE` for a member. If the member does not answer, its removal stays pending, and `INFO` shows it.
pub(crate) async fn remove(node: &Node, id: ServerId, is_forced: bool) -> Outcome {
    let registry = node.latest().await?.registry;
    if !registry.with_leaving().any(|(known, _)| known == id) {
        let meta = node.instance.meta();
        if !meta.members.contains(&id) || id == meta.server_id || registry.removed.contains(&id) {
            return Err(not_found("server_id", id));
        }
        if !is_forced {
            return Err(Refusal::err(format!(
                "the hub does not know the address of server_id {id}; ADD it first, or give up its last \
                 writes with `REMOVE {id} FORCE`"
            )));
        }
    }
    let change = if is_forced {
        Change::Discard { id }
    } else {
        Change::Remove { id }
    };
    node.change(&change).await?;
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    let is_leaving = || {
        node.registry()
            .is_some_and(|now| now.leaving.contains_key(&id))
    };
    while is_leaving() && Instant::now() < deadline {
        sleep(POLL_PERIOD).await;
    }
    Ok(())
}

/// Runs `ADD` for a node.
pub(crate) async fn add_node(node: &Node, address: Address) -> Outcome {
    let latest = node.latest().await?;
    let found = node.probe(&address).await;
    let found = found.map_err(Refusal::err)?;
    let added = HubNode {
        address,
        server_port: found.server_port,
    };
    if !latest.registry.nodes.contains_key(&found.id) {
        // A later version from another hub would replace the registry of this one.
        let mut is_foreign = found.belongs || found.accepted > latest.ballot;
        if !is_foreign && found.records > 0 {
            let theirs = fetch_status(node, &Member::new(added.server(), None)).await?;
            is_foreign = theirs.cluster_id != node.instance.meta().cluster_id;
        }
        if is_foreign {
            return Err(Refusal::err(format!(
                "{} belongs to another hub; start it with an empty `floyd-path`, and name a node of this hub in \
                 its `floyd-servers`",
                added.address
            )));
        }
    }
    let change = Change::AddNode {
        id: found.id,
        node: added,
    };
    node.change(&change).await
}

/// Runs `REMOVE` for a node.
pub(crate) async fn remove_node(node: &Node, address: Address) -> Outcome {
    node.latest().await?;
    node.change(&Change::RemoveNode { address }).await
}
