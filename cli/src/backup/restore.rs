//! `tandem restore`. Each database is restored completely or not at all, so an interrupted run can be repeated.

use std::pin::pin;

use anyhow::{Context as _, Result, bail, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::{Connection, Endpoint, call_for_bytes, full_status};
use tandem_operator_core::tools::restore::{
    IF_MISSING_VARIABLE, OWN_PARTITIONS_VARIABLE, Selection,
};
use tandem_operator_core::view;
use tandem_proto::admin::{AdminCommand, BulkCommand};

use super::archive::{Archive, Listing, Manifest};
use super::create::{has_functions, keep_alive};
use super::location::Location;
use super::sharded;
use super::until::{self, Continuation, Plan};
use crate::cluster::{Cluster, await_map};

/// Bytes per command, below the smallest `client-query-buffer-limit`.
const PIECE_BYTES: usize = 512 << 10;

#[derive(Debug, clap::Args)]
pub(crate) struct RestoreOptions {
    #[command(flatten)]
    store: Location,
    #[command(flatten)]
    endpoint: Endpoint,
    #[command(flatten)]
    selection: Selection,
    /// Succeed if the server has seen all these writes before, as it has after an earlier attempt
    #[arg(long, env = IF_MISSING_VARIABLE)]
    if_missing: bool,
    /// Restore only the partitions of the shard at --server, instead of the whole cluster
    #[arg(long, env = OWN_PARTITIONS_VARIABLE)]
    own_partitions: bool,
}

/// What a run has restored so far.
pub(super) struct Outcome {
    if_missing: bool,
    /// Whether the target lacked anything.
    pub(super) is_new: bool,
    has_skipped: bool,
}

impl Outcome {
    /// Reports a database or a partition.
    pub(super) fn note(&mut self, name: &str, is_restored: bool) {
        let how = if is_restored {
            "restored"
        } else {
            "skipped, it has seen these writes before"
        };
        view::put(&format!("{name}: {how}\n"));
        self.is_new |= is_restored;
        self.has_skipped |= !is_restored;
    }

    /// Fails if the user expects data back that the target has changed or deleted since the backup.
    pub(super) fn ensure_useful(&self) -> Result<()> {
        ensure!(
            self.is_new || !self.has_skipped || self.if_missing,
            "nothing was restored: a restore does not undo later writes or deletions; restore into a new server or resource"
        );
        Ok(())
    }
}

pub(crate) async fn run(
    RestoreOptions {
        store,
        endpoint,
        selection,
        if_missing,
        own_partitions,
    }: RestoreOptions,
) -> Result<()> {
    let archive = store.open()?;
    let mut server = endpoint.connect(PASSWORD_VARIABLE).await?;
    await_map(&mut server).await?;
    let cluster = Cluster::of(&mut server, &endpoint, PASSWORD_VARIABLE).await?;
    let own = if let Some(cluster) = &cluster {
        ensure!(
            selection.until.is_none() && selection.into.is_none(),
            "a sharded cluster has no archived log, and its partitions keep their numbers; leave out --until and --into"
        );
        sharded::data_set(&cluster.map)
    } else {
        ensure!(
            !own_partitions,
            "this server is not a shard; leave out --own-partitions"
        );
        full_status(&mut server).await?.cluster_id
    };
    let plan = keep_alive(&mut server, plan(&archive, &selection, &own)).await?;
    sharded::ensure_fits(&plan.backup, cluster.as_ref())?;
    view::put(&format!("restoring backup {}\n", plan.backup.id));
    let mut outcome = Outcome {
        if_missing,
        is_new: false,
        has_skipped: false,
    };
    if let Some(mut cluster) = cluster {
        return sharded::restore(&mut cluster, &archive, (plan, own_partitions), &mut outcome)
            .await;
    }
    for (saved, rest) in plan.databases {
        let number = selection.into.unwrap_or(saved);
        let sent = send(&mut server, &archive, (&plan.backup, rest), (saved, number)).await;
        let is_restored = sent.with_context(|| format!("database {saved} was not restored"))?;
        outcome.note(&format!("database {number}"), is_restored);
    }
    // An earlier run may have ended between the last database and the functions.
    outcome.is_new |= plan.functions.is_some() && !has_functions(&mut server).await?;
    outcome.ensure_useful()?;
    if let Some(dump) = plan.functions {
        load_functions(&mut server, &dump).await?;
        view::put("functions: restored\n");
    }
    Ok(())
}

pub(super) async fn load_functions(server: &mut Connection, dump: &[u8]) -> Result<()> {
    let command: [&[u8]; 4] = [b"FUNCTION", b"RESTORE", dump, b"REPLACE"];
    let loaded = call_for_bytes(server, &command).await.map(drop);
    loaded.context("the data was restored, but not the functions; repeat the command")
}

/// Chooses what to restore into a server of the data set `own`.
async fn plan(archive: &Archive, selection: &Selection, own: &str) -> Result<Plan> {
    let mut named = None;
    if let Some(id) = &selection.backup {
        let found = archive.manifest(id).await?;
        named =
            Some(found.with_context(|| {
                format!("there is no complete backup {id}; see `backup --list`")
            })?);
    }
    let plan = match (selection.until, named) {
        (Some(time), Some(backup)) => until::plan(archive, vec![backup], time, selection).await?,
        (Some(time), None) => {
            let all = of_others(archive.list().await?.complete, own)?;
            until::plan(archive, all, time, selection).await?
        }
        (None, Some(backup)) => Plan::of(archive, backup, selection.database).await?,
        (None, None) => {
            Plan::of(
                archive,
                newest(archive.list().await?, own)?,
                selection.database,
            )
            .await?
        }
    };
    if let Some(number) = selection.database {
        ensure!(
            !plan.databases.is_empty(),
            "backup {} has no database {number}",
            plan.backup.id
        );
    }
    Ok(plan)
}

/// Returns the backups of data sets other than `own`. Fails if there is none.
fn of_others(mut all: Vec<Manifest>, own: &str) -> Result<Vec<Manifest>> {
    ensure!(!all.is_empty(), "the store has no complete backup");
    all.retain(|one| one.data_set != own);
    ensure!(
        !all.is_empty(),
        "all backups are of this data set itself; restore into a new server or resource"
    );
    Ok(all)
}

/// Returns the newest backup of a data set other than the server's. Fails if the choice is ambiguous.
fn newest(listing: Listing, own: &str) -> Result<Manifest> {
    let mut all = of_others(listing.complete, own)?;
    let newest = all.remove(all.len() - 1);
    ensure!(
        all.iter().all(|one| one.data_set == newest.data_set),
        "the store has backups of several data sets; choose one from `backup --list` with --backup"
    );
    ensure!(
        all.iter().all(|one| newest.supersedes(one)),
        "the newest backup lacks writes of an earlier one; choose one from `backup --list` with --backup"
    );
    ensure!(
        listing.unreadable.iter().all(|id| *id < newest.id),
        "the newest backup cannot be read; choose one from `backup --list` with --backup"
    );
    Ok(newest)
}

/// Sends one database of a backup, and the archived records after it. Returns false if the server already has its
/// writes.
pub(super) async fn send(
    server: &mut Connection,
    archive: &Archive,
    (backup, rest): (&Manifest, Option<Continuation>),
    (saved, number): (u32, u32),
) -> Result<bool> {
    let parts = backup.databases.get(&saved).map_or(&[][..], Vec::as_slice);
    let (opening, records) = rest.map(|rest| rest.into_frames(archive)).unzip();
    let mut all = pin!(
        stream::iter(opening.map(Ok))
            .chain(stream::iter(parts).then(|part| archive.get(backup, part)))
            .chain(stream::iter(records).flatten())
    );
    while let Some(bytes) = keep_alive(server, all.try_next()).await? {
        for piece in bytes.chunks(PIECE_BYTES) {
            let command = AdminCommand::Bulk(BulkCommand::Restore {
                database: number,
                saved_database: saved,
                piece: piece.to_vec(),
            });
            match call_for_bytes(server, &command.to_args()).await?.as_slice() {
                b"more" => {}
                reply => return Ok(reply == b"done"),
            }
        }
    }
    bail!("the backup is incomplete; use another one")
}
