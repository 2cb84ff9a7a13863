//! `tandem restore`. Each database is restored completely or not at all, so an interrupted run can be repeated.

use anyhow::{Context as _, Result, bail, ensure};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::{Connection, Endpoint};
use tandem_operator_core::tools::restore::Selection;
use tandem_operator_core::view;

use super::archive::{Archive, Listing, Manifest};
use super::create::{has_functions, keep_alive};
use super::location::Location;

/// Bytes per command, below the smallest `client-query-buffer-limit`.
const PIECE_BYTES: usize = 512 << 10;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    store: Location,
    #[command(flatten)]
    endpoint: Endpoint,
    #[command(flatten)]
    selection: Selection,
}

pub(crate) async fn run(
    Options {
        store,
        endpoint,
        selection,
    }: Options,
) -> Result<()> {
    let archive = store.open()?;
    let mut server = endpoint.connect(PASSWORD_VARIABLE).await?;
    let mut backup = if let Some(id) = &selection.backup {
        keep_alive(&mut server, archive.manifest(id))
            .await?
            .with_context(|| format!("there is no complete backup {id}; see `backup --list`"))?
    } else {
        let listing = keep_alive(&mut server, archive.list()).await?;
        newest(listing, &server.status().await?.cluster_id)?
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
        server
            .bytes(&command)
            .await
            .context("the data was restored, but not the functions; repeat the command")?;
        view::put("functions: restored\n");
    }
    Ok(())
}

/// Chooses among the backups that the server has not taken itself, unless they come from several data sets.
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

/// Returns false if the server has the writes in the backup already.
async fn send(
    server: &mut Connection,
    archive: &Archive,
    backup: &Manifest,
    (saved, number): (u32, u32),
) -> Result<bool> {
    let numbers = [number.to_string(), saved.to_string()];
    for part in &backup.databases[&saved] {
        let bytes = keep_alive(server, archive.get(backup, part)).await?;
        for piece in bytes.chunks(PIECE_BYTES) {
            let command: [&[u8]; 5] = [
                b"TANDEM",
                b"RESTORE",
                numbers[0].as_bytes(),
                numbers[1].as_bytes(),
                piece,
            ];
            match server.bytes(&command).await?.as_slice() {
                b"more" => {}
                reply => return Ok(reply == b"done"),
            }
        }
    }
    bail!("the backup is incomplete; use another one")
}
