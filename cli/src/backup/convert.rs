//! Turns the frames of a backup into keys, for a target that divides them differently or is not Tandem. One database
//! or partition at a time is restored into `TMPDIR`, and read from there.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::pin::pin;

use anyhow::{Context as _, Result, ensure};
use futures::TryStreamExt as _;
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_execute::{Dialect, RdbWriter};
use tandem_node::import::file::Snapshot;
use tandem_node::process::trial::Trial;
use tandem_operator_core::instance_client::{Endpoint, call_for_bytes};
use tandem_operator_core::system::clock::unix_ms;
use tandem_operator_core::view::{self, Progress};
use tandem_proto::admin::{AdminCommand, BulkCommand};
use tandem_proto::shards::{SLOTS, partition_of, slots_of, tag_for};

use super::archive::{Archive, Manifest};
use super::chunks::Log;
use super::transfer::{frames, libraries};
use super::until::{Continuation, Plan};
use crate::cluster::{Cluster, Goal, Visit};
use crate::eviction::Caches;
use crate::exchange::errors;
use crate::import::send::send;
use crate::keyspace::remote::Remote;

/// Restores one database of a backup into `TMPDIR`.
pub(super) async fn try_out(
    archive: &Archive,
    (backup, rest): (&Manifest, Option<Continuation>),
    number: u32,
    progress: &Progress,
) -> Result<Trial> {
    let (log, mut trial) = (Log::new(&archive.store, &backup.data_set), Trial::begin()?);
    let mut all = pin!(frames((archive, &log), (backup, rest), number));
    loop {
        let bytes = all.try_next().await?;
        let bytes = bytes.with_context(|| format!("database {number} is incomplete"))?;
        progress.step();
        if trial
            .push(&bytes)
            .with_context(|| format!("failed to restore database {number} into TMPDIR"))?
        {
            return Ok(trial);
        }
    }
}

/// Writes an RDB file with the content that `fill` adds.
async fn write_file(
    dialect: Dialect,
    mut write: impl FnMut(&[u8]) -> io::Result<()>,
    fill: impl AsyncFnOnce(&mut RdbWriter<'_>, &dyn Fn() -> io::Result<()>) -> Result<()>,
) -> Result<()> {
    let failure = Cell::new(None);
    let mut sink = |part: &[u8]| failure.set(failure.take().or_else(|| write(part).err()));
    let check = || failure.take().map_or(Ok(()), Err);
    let mut file = RdbWriter::new(dialect, &mut sink);
    fill(&mut file, &check).await?;
    if file.simplified_streams > 0 {
        view::complain(
            "warning: streams lose their idempotent ids, and released entries get an empty consumer\n",
        );
    }
    file.finish();
    Ok(check()?)
}

/// Writes all keys and functions of a cluster as one RDB file. Each partition is that of its own moment.
pub(crate) async fn export(
    mut cluster: Cluster,
    dialect: Dialect,
    write: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<()> {
    let progress = Progress::new("exporting", cluster.partition_count().into());
    write_file(dialect, write, async |file, check| {
        let list = async |mut visit: Visit| libraries(&mut visit.server).await;
        for code in cluster.attempt(Goal::Partition(0), list).await?.values() {
            file.library(code);
        }
        for database in 0..cluster.partition_count() {
            let args = AdminCommand::Bulk(BulkCommand::Backup { database }).to_args();
            let fetch = async |mut visit: Visit| {
                let mut trial = Trial::begin()?;
                loop {
                    let piece = call_for_bytes(&mut visit.server, &args).await?;
                    ensure!(!piece.is_empty(), "it is incomplete");
                    if trial.push(&piece)? {
                        return Ok(trial);
                    }
                }
            };
            let trial = cluster.attempt(Goal::Partition(database), fetch).await;
            let trial = trial
                .with_context(|| format!("failed to read partition {database} into TMPDIR"))?;
            trial.write_keys(0, unix_ms(), file)?;
            check()?;
            progress.step();
        }
        Ok(())
    })
    .await
}

/// The part of a server or a cluster that a restore fills.
pub(super) struct Target<'t> {
    pub(super) endpoint: &'t Endpoint,
    pub(super) cluster: Option<Cluster>,
    /// The database of an unsharded server.
    pub(super) database: u32,
    /// Whether keys without a mark are the result of an earlier run.
    pub(super) if_missing: bool,
}

impl Target<'_> {
    async fn connect(&self) -> Result<Remote> {
        let server = self.endpoint.connect(PASSWORD_VARIABLE).await?;
        let mut remote = Remote::over(server, self.endpoint, self.cluster.clone())?;
        remote.ask(&["SELECT", &self.database.to_string()]).await?;
        Ok(remote)
    }

    fn slots(&self) -> BTreeSet<u16> {
        let Some(cluster) = &self.cluster else {
            return (0..SLOTS as u16).collect();
        };
        let partitions = cluster
            .scope()
            .flat_map(|shard| cluster.map.owned_by(shard));
        partitions
            .flat_map(|it| slots_of(it, cluster.partition_count()))
            .collect()
    }
}

/// Writes the keys of a backup with ordinary commands. They appear one by one, so a key marks the target until all are
/// there. Only a target with that mark may be overwritten.
pub(super) async fn restore(target: &Target<'_>, archive: &Archive, mut plan: Plan) -> Result<()> {
    let (slots, saved) = (target.slots(), plan.backup.partitions.len() as u32);
    let Some(first) = slots.first() else {
        return Ok(());
    };
    if saved > 0 {
        let needed: BTreeSet<u32> = slots
            .iter()
            .map(|slot| partition_of(*slot, saved))
            .collect();
        plan.databases.retain(|number, _| needed.contains(number));
    } else if let [one, other, ..] = plan.databases.keys().collect::<Vec<_>>()[..] {
        anyhow::bail!(
            "the backup has the databases {one} and {other}, and a cluster has only one; choose it with --database"
        );
    }
    let mark = format!(
        "tandem:restoring:{}:{{{}}}",
        plan.backup.id,
        tag_for(*first)
    );
    let mut remote = target.connect().await?;
    if remote.ask(&["EXISTS", &mark]).await?.as_integer() == Some(0)
        && remote.key_count().await? > 0
    {
        ensure!(
            target.if_missing,
            "the target has keys; restore into a new server or resource"
        );
        view::put("skipped, the target has keys\n");
        return Ok(());
    }
    remote
        .ask(&["SET", &mark, "repeat `tandem restore` to complete it"])
        .await?;
    let caches = Caches::before_import(remote.masters(target.endpoint)).await?;
    let progress = Progress::new("restoring", plan.size());
    for (number, rest) in plan.databases {
        let trial = try_out(archive, (&plan.backup, rest), number, &progress).await?;
        let mut file =
            tempfile::tempfile().context("failed to create a temporary file; set TMPDIR")?;
        let fill = async |file: &mut RdbWriter<'_>, _: &dyn Fn() -> io::Result<()>| {
            trial.write_keys(target.database, unix_ms(), file)
        };
        write_file(Dialect::Latest, |part| file.write_all(part), fill).await?;
        drop(trial);
        let snapshot = Snapshot::check(file)?.context("the temporary file is invalid")?;
        // The steps above can take longer than a connection may be idle.
        let (slots, mut remote) = (slots.clone(), target.connect().await?);
        let sent = send(snapshot, &mut remote, move |slot| slots.contains(&slot)).await;
        sent.context("the restore is incomplete; repeat the command")?;
        view::put(&format!(
            "{} {number}: restored\n",
            if saved > 0 { "partition" } else { "database" }
        ));
    }
    let mut remote = target.connect().await?;
    if let Some(dump) = plan.functions {
        let replies = remote
            .call_each(&[b"FUNCTION", b"RESTORE", &dump, b"REPLACE"])
            .await?;
        let refusal = errors(&replies).next();
        ensure!(
            refusal.is_none(),
            "the functions were not restored: {}",
            refusal.unwrap_or_default()
        );
        view::put("functions: restored\n");
    }
    remote.ask(&["DEL", &mark]).await?;
    caches.ensure_no_evictions().await
}
