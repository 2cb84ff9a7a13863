//! Backups of a sharded cluster. Partition P is saved as database P, as of one moment at which its shard served it.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tandem_link::backup::{Content, Head};
use tandem_operator_core::view::{self, Progress};
use tandem_proto::ShardId;
use tandem_proto::shards::{Map, Partition};
use tandem_proto::status::Role;

use super::archive::{Archive, Base, Manifest};
use super::download::Download;
use super::save::save;
use super::transfer::{self, Outcome, libraries, load_functions, save_functions, send};
use super::until::Plan;
use super::users;
use crate::cluster::{Cluster, Goal, Unavailable, Visit};
use crate::eviction::Evictions;
use crate::libraries::Libraries;

/// Names the data of a cluster. A copy of its volumes has the same id, and must not delete the original's backups.
pub(super) fn data_set(map: &Map) -> String {
    let first = map.shards.values().next().cloned().unwrap_or_default();
    format!("{}@{}", map.id, first.primary)
}

/// Takes a complete backup.
pub(super) async fn take(cluster: &mut Cluster, archive: &Archive) -> Result<Manifest> {
    let begun = head(cluster).await?;
    let mut backup = Manifest::new(&data_set(&cluster.map), Timestamp::now())?;
    let mut functions = BTreeMap::new();
    let progress = Progress::new("backing up", cluster.partition_count().into());
    for number in 0..cluster.partition_count() {
        let work = async |visit: Visit| {
            // A failed attempt leaves no trace in the manifest.
            let mut extended = backup.clone();
            let shard = visit.shard;
            let mut download = Download::open(visit.server, *visit.endpoint).await?;
            let saving = async {
                save_partition(&mut download, archive, &mut extended, number, &progress).await?;
                if let Entry::Vacant(entry) = functions.entry(shard) {
                    entry.insert(download.call(libraries).await?);
                }
                anyhow::Ok(())
            };
            let saved = Box::pin(saving).await;
            download.close().await;
            saved.map(|()| extended)
        };
        let saved = cluster.attempt(Goal::Partition(number), work).await;
        backup = saved.with_context(|| format!("failed to back up partition {number}"))?;
    }
    // A shard without partitions may be starting or ending, and must not prevent a backup.
    let mut others: Vec<ShardId> = cluster.map.shards.keys().copied().collect();
    others.retain(|shard| !functions.contains_key(shard));
    for shard in others {
        let read = async { libraries(&mut cluster.visit(Goal::Shard(shard)).await?.server).await };
        match read.await {
            Ok(found) => drop(functions.insert(shard, found)),
            Err(error) => view::complain(&format!(
                "warning: the functions of shard {shard}, which has no partition, are not saved: {error:#}\n"
            )),
        }
    }
    save_functions(archive, &mut backup, &unite(functions)).await?;
    users::save(archive, &mut backup, begun.as_ref()).await?;
    backup.set_partitions(cluster.map.partitions.iter().map(last_move).collect());
    backup.base = Base::between(begun, head(cluster).await?);
    archive.complete(&backup).await?;
    Ok(backup)
}

/// Returns the end of the logs of all partitions, or `None` if the user may not ask for it.
pub(super) async fn head(cluster: &mut Cluster) -> Result<Option<Head>> {
    let (mut all, mut asked) = (Some(Head::default()), BTreeSet::new());
    // A shard can join or leave the map meanwhile.
    for number in 0..cluster.partition_count() {
        let entry = cluster.map.partitions[number as usize];
        if entry.to.is_some() || !asked.contains(&entry.shard) {
            let ask = async |mut visit: Visit| {
                Ok((visit.shard, transfer::head(&mut visit.server).await?))
            };
            let (shard, head) = cluster.attempt(Goal::Partition(number), ask).await?;
            asked.insert(shard);
            all = all.zip(head).map(|(all, head)| all.joined(&head));
        }
    }
    Ok(all)
}

/// Returns the number of the last move that the map has ordered.
fn last_move(entry: &Partition) -> u32 {
    entry.moves + u32::from(entry.to.is_some())
}

async fn save_partition(
    download: &mut Download,
    archive: &Archive,
    backup: &mut Manifest,
    number: u32,
    progress: &Progress,
) -> Result<()> {
    let status = download.status().await?;
    ensure!(
        matches!(status.role, Role::Primary | Role::DoubleMaster),
        Unavailable("the address of its shard does not lead to a master".to_owned())
    );
    let mut written = status.databases.iter();
    if let Some(database) =
        written.find(|it| it.database.0 == number && !it.version_vector.is_empty())
    {
        let report = |share| progress.set(f64::from(number) + share);
        return save(
            download,
            archive,
            backup,
            database,
            progress.is_shown().then_some(&report),
        )
        .await;
    }
    // It was never written, unless the server refuses this because it has left.
    download.for_each(Content::Frames(number), |_| Ok(())).await
}

/// Returns the libraries that any shard has. Clients load them into each shard, so shards can differ.
fn unite(by_shard: BTreeMap<ShardId, Libraries>) -> Libraries {
    let mut all = Libraries::new();
    for (shard, libraries) in by_shard {
        for (name, code) in libraries {
            if *all.entry(name.clone()).or_insert_with(|| code.clone()) != code {
                view::complain(&format!(
                    "warning: shard {shard} has another version of the library `{}`, which is not saved\n",
                    name.escape_ascii()
                ));
            }
        }
    }
    all
}

/// Refuses a target that has the id of the saved cluster, and lacks moves of it.
fn ensure_fits(plan: &Plan, map: &Map) -> Result<()> {
    let (backup, id) = (&plan.backup, &plan.backup.id);
    let has_log = plan.databases.values().any(Option::is_some);
    // The marks of such a move would send the restored partition away (`tandem_link::shards`).
    let mut moves = backup.partitions.iter().zip(&map.partitions);
    ensure!(
        !backup.data_set.starts_with(&format!("{}@", map.id))
            || !has_log && moves.all(|(saved, entry)| *saved <= last_move(entry)),
        "backup {id} can have moves of partitions that this cluster of the same id has not made; restore into a new resource"
    );
    Ok(())
}

/// Restores each partition to the shard that serves it, then the users and functions, within the cluster's scope.
pub(super) async fn restore(
    cluster: &mut Cluster,
    archive: &Archive,
    mut plan: Plan,
    outcome: &mut Outcome,
) -> Result<()> {
    ensure_fits(&plan, &cluster.map)?;
    let owner = |number: u32| cluster.map.partitions[number as usize].shard;
    plan.databases
        .retain(|number, _| cluster.scope().any(|shard| shard == owner(*number)));
    let (progress, mut evictions) = (Progress::new("restoring", plan.size()), BTreeMap::new());
    for (number, rest) in plan.databases {
        let work = async |mut visit: Visit| {
            if let Entry::Vacant(entry) = evictions.entry(visit.shard) {
                entry.insert(Evictions::before_restore(&mut visit.server).await?);
            }
            let saved = (&plan.backup, rest.clone());
            send(
                &mut visit.server,
                archive,
                saved,
                (number, number),
                &progress,
            )
            .await
        };
        let sent = cluster.attempt(Goal::Partition(number), work).await;
        let restored = sent.with_context(|| format!("partition {number} was not restored"))?;
        outcome.note(&format!("partition {number}"), restored);
    }
    users::restore_to_cluster(cluster, &plan.users, outcome.missing_users()).await?;
    let shards = cluster.scope().collect();
    if plan.functions.is_empty() {
        outcome.ensure_useful()?;
    } else {
        restore_functions(cluster, shards, &plan.functions, outcome).await?;
    }
    for (shard, evictions) in evictions {
        let work = async |mut visit: Visit| evictions.ensure_none(&mut visit.server).await;
        cluster
            .attempt(Goal::Shard(shard), work)
            .await
            .with_context(|| format!("shard {shard}"))?;
    }
    Ok(())
}

async fn restore_functions(
    cluster: &mut Cluster,
    shards: BTreeSet<ShardId>,
    saved: &Libraries,
    outcome: &mut Outcome,
) -> Result<()> {
    for shard in &shards {
        let work = async |mut visit: Visit| libraries(&mut visit.server).await;
        let present = cluster.attempt(Goal::Shard(*shard), work).await?;
        outcome.is_new |= present.is_empty();
    }
    outcome.ensure_useful()?;
    for shard in shards {
        let work = async |mut visit: Visit| {
            load_functions(&mut visit.server, saved, outcome.if_missing).await
        };
        cluster.attempt(Goal::Shard(shard), work).await?;
    }
    view::put("functions: restored\n");
    Ok(())
}
