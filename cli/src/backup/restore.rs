//! `tandem restore`. Each database is restored completely or not at all, so an interrupted run can be repeated.

use anyhow::{Context as _, Result, bail, ensure};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::{Connection, Endpoint, call_for_bytes, full_status};
use tandem_operator_core::tools::restore::Selection;
use tandem_operator_core::view;
use tandem_proto::admin::{AdminCommand, BulkCommand};

use super::archive::{Archive, Listing, Manifest};
use super::create::{has_functions, keep_alive};
use super::location::Location;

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
}

pub(crate) async fn run(
    RestoreOptions {
        store,
        endpoint,
        selection,
    }: RestoreOptions,
) -> Result<()> {
    let archive = store.open()?;
    let mut server = endpoint.connect(PASSWORD_VARIABLE).await?;
    let mut backup = if let Some(id) = &selection.backup {
        keep_alive(&mut server, archive.manifest(id))
            .await?
            .with_context(|| format!("there is no complete backup {id}; see `backup --list`"))?
    } else {
        let listing = keep_alive(&mut server, archive.list()).await?;
        newest(listing, &full_status(&mut server).await?.cluster_id)?
    };
    if let Some(number) = selection.database {
        backup.databases.retain(|saved, _| *saved == number);
        backup.functions = None;
        ensure!(
            !backup.databases.is_empty(),
            "backup {} has no database {number}",
            backup.id
        );
    }
    view::put(&format!("restoring backup {}\n", backup.id));
    let mut is_new = backup.databases.is_empty();
    for saved in backup.databases.keys().copied() {
        let number = selection.into.unwrap_or(saved);
        let sent = send(&mut server, &archive, &backup, (saved, number)).await;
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
    is_new |= backup.functions.is_some() && !has_functions(&mut server).await?;
    ensure!(
        is_new,
        "nothing was restored: a restore does not undo later writes or deletions; restore into a new server or resource"
    );
    if let Some(part) = &backup.functions {
        let dump = keep_alive(&mut server, archive.get(&backup, part)).await?;
        let command: [&[u8]; 4] = [b"FUNCTION", b"RESTORE", &dump, b"REPLACE"];
        call_for_bytes(&mut server, &command)
            .await
            .context("the data was restored, but not the functions; repeat the command")?;
        view::put("functions: restored\n");
    }
    Ok(())
}

/// Returns the newest backup of a data set other than the server's. Fails if the choice is ambiguous.
fn newest(listing: Listing, own: &str) -> Result<Manifest> {
    let mut all = listing.complete;
    ensure!(!all.is_empty(), "the store has no complete backup");
    all.retain(|one| one.data_set != own);
    let newest = all.pop().context(
        "all backups are of this data set itself; restore into a new server or resource",
    )?;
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

/// Sends one database of a backup. Returns false if the server already has its writes.
async fn send(
    server: &mut Connection,
    archive: &Archive,
    backup: &Manifest,
    (saved, number): (u32, u32),
) -> Result<bool> {
    for part in &backup.databases[&saved] {
        let bytes = keep_alive(server, archive.get(backup, part)).await?;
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
