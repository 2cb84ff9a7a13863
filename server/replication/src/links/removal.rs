//! `TANDEM REMOVE`: removes a group from the data set. Records that only this group has are fetched
//! first, unless `FORCE` discards them. Afterwards the group is refused.

use super::handle::Links;
use crate::peers::Port;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::caller::call;
use tandem_instance::identity::Peer;
use tandem_merge::{Origin, Origins, VersionVector};
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::{DatabaseStatus, InstanceStatus};
use tandem_proto::{Code, Refusal, ServerId, StoredDatabase};
use tokio::task::block_in_place;
use tokio::time::timeout;

/// Timeout for a reply of the group.
const ASK_TIMEOUT: Duration = Duration::from_millis(400);
/// Timeout for the group's last records. The operator gives the whole command two seconds, and then retries.
const RECORDS_TIMEOUT: Duration = Duration::from_secs(1);

/// Removes a group.
pub async fn remove(
    instance: &Instance,
    links: &Links,
    server_id: ServerId,
    is_forced: bool,
) -> Result<(), Refusal> {
    let meta = instance.meta();
    if server_id == meta.server_id {
        return Err(Refusal::err(format!(
            "server id {server_id} is this group itself; run the command on the groups that stay"
        )));
    }
    let mut peers = meta.peers.iter();
    if let Some(peer) = peers.find(|peer| peer.server_id == server_id)
        && !is_forced
    {
        collect_writes(instance, links, peer).await?;
    }
    let was_peer = links.remove(server_id).await?;
    tracing::info!(
        %server_id,
        was_peer,
        is_forced,
        "group removed"
    );
    Ok(())
}

/// Makes the group stop accepting writes, and waits until this instance has all its records.
async fn collect_writes(instance: &Instance, links: &Links, peer: &Peer) -> Result<(), Refusal> {
    let Peer {
        target, server_id, ..
    } = peer;
    let lost = |cause: &str| {
        Refusal::new(
            Code::TryAgain,
            format!(
                "server id {server_id} at {target} {cause}; what it alone holds would be lost. Repeat \
                 the command when it is back, or give that up with `TANDEM REMOVE {server_id} FORCE`"
            ),
        )
    };
    let peers = links.peers();
    let ask = || peers.ask(target, Port::Client, ASK_TIMEOUT);
    let mut status = ask().await.ok_or_else(|| lost("does not answer"))?;
    if status.server_id != *server_id {
        return Err(lost(&format!("is server id {} now", status.server_id)));
    }
    if status.writable {
        let demote = AdminCommand::Demote {
            epoch: status.epoch,
        };
        let demoted = call(instance, target, &demote, ASK_TIMEOUT).await;
        demoted.map_err(|error| lost(&format!("did not stop writing: {error}")))?;
        status = ask().await.ok_or_else(|| lost("does not answer"))?;
    }
    let held = held_by(&status);
    if links.refuses(*server_id, &held) {
        // It returned with data from before an earlier removal, which all links refuse.
        return Ok(());
    }
    let written = &instance.logs.written;
    let complete = written.until(|| missing_records(instance, &held) == 0);
    if timeout(RECORDS_TIMEOUT, complete).await.is_ok() {
        // The removed group may have the only other copy, so the records are synced.
        let synced = block_in_place(|| instance.store.make_durable());
        return synced.map_err(|error| {
            Refusal::new(
                Code::TryAgain,
                format!("its last records are not durable: {error}"),
            )
        });
    }
    let (links, _) = links.status();
    let link = links.iter().find(|link| link.server_id == *server_id);
    Err(Refusal::new(
        Code::TryAgain,
        format!(
            "server id {server_id} holds {} records that are missing here (the link is {}); it takes no \
             more writes, repeat the command until they have arrived",
            missing_records(instance, &held),
            link.map_or("down", |link| link.state.as_str()),
        ),
    ))
}

/// The number of a database, with its origins and version vector on another instance.
type Held = (StoredDatabase, Origins, VersionVector);

/// Returns the version vectors in the status of an instance.
fn held_by(status: &InstanceStatus) -> Vec<Held> {
    let held = |database: &DatabaseStatus| {
        let (mut origins, mut vv) = (Origins::default(), VersionVector::new());
        for row in &database.version_vector {
            if let Ok(incarnation) = u64::from_str_radix(&row.incarnation, 16) {
                let origin = origins.intern(Origin {
                    server_id: row.server_id,
                    epoch: row.epoch,
                    incarnation,
                });
                vv.raise(origin, row.high);
            }
        }
        (database.database, origins, vv)
    };
    status.databases.iter().map(held).collect()
}

/// Returns the number of records that another instance has and this one lacks.
fn missing_records(instance: &Instance, held: &[Held]) -> u64 {
    let mut missing = 0;
    for (number, origins, vv) in held {
        let database = instance.store.get(*number);
        let commit = database.map(|database| database.commit());
        for (index, row) in vv.rows() {
            let own = commit.as_ref().and_then(|commit| {
                let history = &commit.history;
                let index = history.origins.get(&origins.origin(index)?)?;
                Some(history.vv.high(index))
            });
            missing += row.high.saturating_sub(own.unwrap_or(0));
        }
    }
    missing
}
