//! `tandem restore`. Each database is restored completely or not at all, so an interrupted run can be repeated.

use std::pin::pin;

use anyhow::{Context as _, Result, bail, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::{Connection, Endpoint, call_for_bytes, full_status};
use tandem_operator_core::tools::restore::{IF_MISSING_VARIABLE, Selection};
use tandem_operator_core::view;
use tandem_proto::admin::{AdminCommand, BulkCommand};

use super::archive::{Archive, Listing, Manifest};
use super::create::{has_functions, keep_alive};
use super::location::Location;
use super::until::{self, Continuation, Plan};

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
}

pub(crate) async fn run(
    RestoreOptions {
        store,
        endpoint,
        selection,
        if_missing,
    }: RestoreOptions,
) -> Result<()> {
    let archive = store.open()?;
    let mut server = endpoint.connect(PASSWORD_VARIABLE).await?;
    let own = full_status(&mut server).await?.cluster_id;
    let Plan {
        backup,
        databases,
        functions,
    } = keep_alive(&mut server, plan(&archive, &selection, &own)).await?;
    view::put(&format!("restoring backup {}\n", backup.id));
    let mut is_new = databases.is_empty();
    for (saved, rest) in databases {
        let number = selection.into.unwrap_or(saved);
        let sent = send(&mut server, &archive, (&backup, rest), (saved, number)).await;
        let is_restored = sent.with_context(|| format!("database {saved} was not restored"))?;
        view::put(&format!(
            "database {number}: {}\n",
            if is_restored {
                "restored"
            } else {
                "skipped, it has seen these writes before"
            }
        ));
        is_new |= is_restored;
    }
    // An earlier run may have ended between the last database and the functions.
    is_new |= functions.is_some() && !has_functions(&mut server).await?;
    ensure!(
        is_new || if_missing,
        "nothing was restored: a restore does not undo later writes or deletions; restore into a new server or resource"
    );
    if let Some(dump) = functions {
        let command: [&[u8]; 4] = [b"FUNCTION", b"RESTORE", &dump, b"REPLACE"];
        call_for_bytes(&mut server, &command)
            .await
            .context("the data was restored, but not the functions; repeat the command")?;
        view::put("functions: restored\n");
    }
    Ok(())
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
async fn send(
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
