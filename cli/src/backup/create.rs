//! `tandem backup`.

use std::num::NonZeroUsize;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_link::backup::Head;
use tandem_operator_core::instance_client::{
    BULK_TIMEOUT, Connection, Endpoint, Failure, call_for_bytes, full_status,
};
use tandem_operator_core::view;
use tandem_proto::admin::{AdminCommand, ArchiveCommand, BulkCommand};
use tandem_proto::status::{Role, SYSTEM_DATABASE};

use super::archive::{Archive, Base, Manifest};
use super::location::Location;
use super::transfer::{has_functions, save};
use super::{chunks, sharded};
use crate::cluster::Cluster;

/// A server, and the store to which it is saved.
#[derive(Debug, clap::Args)]
pub(crate) struct SaveOptions {
    #[command(flatten)]
    pub(super) store: Location,
    #[command(flatten)]
    pub(super) endpoint: Endpoint,
    /// Delete older backups of the same data set, so that this many remain
    #[arg(long, value_name = "COUNT")]
    pub(super) keep: Option<NonZeroUsize>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct BackupOptions {
    #[command(flatten)]
    options: SaveOptions,
    /// List the backups instead of taking one
    #[arg(long, conflicts_with = "keep")]
    list: bool,
}

pub(crate) async fn run(BackupOptions { options, list }: BackupOptions) -> Result<()> {
    if list {
        let listing = options.store.open()?.list().await?;
        show(&listing.complete);
        ensure!(
            !listing.is_partial,
            "the list is incomplete; see the warnings above"
        );
        return Ok(());
    }
    let mut server = options.endpoint.connect(PASSWORD_VARIABLE).await?;
    let cluster = Cluster::of(&mut server, &options.endpoint, PASSWORD_VARIABLE).await?;
    options.store.create()?;
    let archive = options.store.open()?;
    let backup = match cluster {
        Some(mut cluster) => sharded::take(&mut cluster, &archive).await?,
        None => take(&mut server, &archive).await?,
    };
    show(std::slice::from_ref(&backup));
    match options.keep {
        Some(count) => retain(&archive, &backup, count)
            .await
            .context("the backup is complete, but older ones were not deleted"),
        None => Ok(()),
    }
}

/// Deletes the backups before the last `count`, except one that the archived log needs.
pub(super) async fn retain(
    archive: &Archive,
    newest: &Manifest,
    count: NonZeroUsize,
) -> Result<()> {
    let needed = chunks::last_continued(archive, &newest.data_set).await?;
    archive.retain(newest, count.get(), needed.as_deref()).await
}

/// Takes a complete backup.
pub(super) async fn take(server: &mut Connection, archive: &Archive) -> Result<Manifest> {
    let begun = head(server).await?;
    let status = full_status(server).await?;
    let mut backup = Manifest::new(&status.cluster_id, Timestamp::now())?;
    for database in status
        .databases
        .iter()
        .filter(|one| one.database != SYSTEM_DATABASE && !one.version_vector.is_empty())
    {
        save(server, archive, &mut backup, database)
            .await
            .with_context(|| format!("failed to back up database {}", database.database))?;
    }
    ensure!(
        !backup.databases.is_empty() || matches!(status.role, Role::Primary | Role::DoubleMaster),
        "this instance has not received any data yet; back up its primary"
    );
    if has_functions(server).await? {
        let dump = call_for_bytes(server, &["FUNCTION", "DUMP"]).await?;
        backup.functions = Some(archive.put(&mut backup, &dump).await?);
    }
    if let Some((begun, ended)) = begun.zip(head(server).await?) {
        backup.base = Some(Base {
            position: begun.position,
            begun_ms: begun.after_ms,
            ended_ms: ended.after_ms,
        });
    }
    archive.complete(&backup).await?;
    Ok(backup)
}

/// Returns the end of the server's logs, or `None` if it refuses the command, as earlier releases do.
pub(super) async fn head(server: &mut Connection) -> Result<Option<Head>> {
    let args = AdminCommand::Bulk(BulkCommand::Archive(ArchiveCommand::Head)).to_args();
    match server.call(&args, BULK_TIMEOUT).await {
        Err(Failure::Refused(_)) => Ok(None),
        reply => Ok(Some(serde_json::from_slice(
            reply?.as_bytes().unwrap_or_default(),
        )?)),
    }
}

fn show(backups: &[Manifest]) {
    view::put(&format!(
        "{:<25} {:>12} {:>14}  DATA SET\n",
        "BACKUP", "KEYS", "BYTES"
    ));
    for Manifest {
        id,
        keys,
        bytes,
        data_set,
        ..
    } in backups
    {
        view::put(&format!("{id:<25} {keys:>12} {bytes:>14}  {data_set}\n"));
    }
}
