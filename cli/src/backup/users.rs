//! Saves the users of a data set, and creates them in the target of a restore.
//!
//! A restore never changes a user that the target has. So it cannot lock itself or the operator out, and a repeated
//! run does not undo the change of a password.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tandem_link::backup::{Head, SavedUsers};
use tandem_operator_core::instance_client::{BULK_TIMEOUT, Connection, Failure};
use tandem_operator_core::view;
use tandem_proto::{Code, ShardId};
use tokio::time::{Instant, sleep};

use super::archive::{Archive, Manifest};
use super::store::checksum_of;
use crate::cluster::{Cluster, Goal, Visit};
use crate::exchange::words;

const RETRY_INTERVAL: Duration = Duration::from_millis(400);

/// The treatment of a saved user that the target lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Missing {
    Create,
    /// The target was restored before, and the user may have been deleted since.
    Report,
}

/// Returns the checksum that a chunk records for its users.
pub(super) fn checksum(users: &SavedUsers) -> Result<String> {
    Ok(checksum_of(&serde_json::to_vec(users)?))
}

/// Adds the users to a backup, as they were at its beginning.
pub(super) async fn save(
    archive: &Archive,
    backup: &mut Manifest,
    begun: Option<&Head>,
) -> Result<()> {
    match begun.and_then(|head| head.users.as_ref()) {
        Some(users) if users.is_empty() => {}
        Some(users) => backup.users = Some(archive.put(backup, serde_json::to_vec(users)?).await?),
        None => view::complain("warning: the users are not saved; allow TANDEM ARCHIVE\n"),
    }
    Ok(())
}

/// Returns the users of a backup.
pub(super) async fn load(archive: &Archive, backup: &Manifest) -> Result<SavedUsers> {
    let Some(part) = &backup.users else {
        return Ok(SavedUsers::default());
    };
    let bytes = archive.get(backup, part).await?;
    serde_json::from_slice(&bytes).context("failed to read the users of the backup")
}

/// Restores users to the first shard, if it is in the cluster's scope. That shard passes them on to the others.
pub(super) async fn restore_to_cluster(
    cluster: &mut Cluster,
    users: &SavedUsers,
    missing: Missing,
) -> Result<()> {
    if users.is_empty() || !cluster.scope().any(|shard| shard == ShardId::FIRST) {
        return Ok(());
    }
    let work = async |mut visit: Visit| restore(&mut visit.server, users, missing).await;
    Box::pin(cluster.attempt(Goal::Shard(ShardId::FIRST), work)).await
}

/// Restores users to a master.
pub(super) async fn restore(
    server: &mut Connection,
    users: &SavedUsers,
    missing: Missing,
) -> Result<()> {
    if users.is_empty() {
        return Ok(());
    }
    restore_each(server, users, missing)
        .await
        .context("the data was restored, but not all users; repeat the command with --if-missing")
}

async fn restore_each(server: &mut Connection, users: &SavedUsers, missing: Missing) -> Result<()> {
    let names = server.call(&["ACL", "USERS"], BULK_TIMEOUT).await?;
    let present = BTreeSet::from_iter(words(names)?);
    for (name, rules) in users.entries() {
        if present.contains(name.as_bytes()) {
            view::put(&format!("user {name}: skipped, the target keeps its own\n"));
        } else if missing == Missing::Report {
            view::complain(&format!(
                "warning: the target lacks the user {name}; if an earlier restore was interrupted, add --if-missing\n"
            ));
        } else {
            create(server, name, &rules).await?;
            view::put(&format!("user {name}: restored\n"));
        }
    }
    Ok(())
}

/// Creates a user. With `min-replicas-to-write`, that has to wait until replicas have copied the restored data.
async fn create(server: &mut Connection, name: &str, rules: &[&[u8]]) -> Result<()> {
    let mut command = vec![b"ACL".as_slice(), b"SETUSER", name.as_bytes()];
    command.extend_from_slice(rules);
    let begun = Instant::now();
    loop {
        match server.call(&command, BULK_TIMEOUT).await {
            Err(Failure::Refused(refusal))
                if refusal.code == Code::NoReplicas && begun.elapsed() < BULK_TIMEOUT =>
            {
                sleep(RETRY_INTERVAL).await;
            }
            reply => return reply.map(drop).with_context(|| format!("user {name}")),
        }
    }
}
