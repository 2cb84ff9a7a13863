//! Takes a backup of a server, and deletes old ones.

use std::num::NonZeroUsize;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::{Connection, Endpoint, full_status};
use tandem_operator_core::view::Progress;
use tandem_proto::status::{Role, SYSTEM_DATABASE};

use super::archive::{Archive, Base, Manifest};
use super::chunks::Log;
use super::download::Download;
use super::location::Location;
use super::save::save;
use super::sharded;
use super::transfer::{head, libraries, save_functions};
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

/// Deletes the backups before the last `count`, except one that the archived log needs.
pub(super) async fn retain(
    archive: &Archive,
    newest: &Manifest,
    count: NonZeroUsize,
) -> Result<()> {
    let log = Log::new(&archive.store, &newest.data_set);
    archive
        .retain(newest, count.get(), async |all| {
            log.last_continued(all).await
        })
        .await
}

/// Takes a complete backup of the server at `endpoint`, or of its cluster.
pub(super) async fn take(
    mut server: Connection,
    endpoint: &Endpoint,
    archive: &Archive,
) -> Result<Manifest> {
    if let Some(mut cluster) = Cluster::of(&mut server, endpoint, PASSWORD_VARIABLE).await? {
        return sharded::take(&mut cluster, archive).await;
    }
    let mut download = Download::open(server, endpoint.clone()).await?;
    let saved = Box::pin(save_all(&mut download, archive)).await;
    download.close().await;
    let backup = saved?;
    archive.complete(&backup).await?;
    Ok(backup)
}

/// Stores everything but the manifest.
async fn save_all(download: &mut Download, archive: &Archive) -> Result<Manifest> {
    let begun = download.call(head).await?;
    let status = download.call(full_status).await?;
    let mut backup = Manifest::new(&status.cluster_id, Timestamp::now())?;
    let mut databases = status.databases;
    databases.retain(|one| one.database != SYSTEM_DATABASE && !one.version_vector.is_empty());
    let progress = Progress::new("backing up", databases.iter().map(|one| one.keys).sum());
    for database in &databases {
        let before = backup.keys as f64;
        let report = |share: f64| progress.set(before + share * database.keys as f64);
        save(
            download,
            archive,
            &mut backup,
            database,
            progress.is_shown().then_some(&report),
        )
        .await
        .with_context(|| format!("failed to back up database {}", database.database))?;
    }
    ensure!(
        !backup.databases.is_empty() || matches!(status.role, Role::Primary | Role::DoubleMaster),
        "this instance has not received any data yet; back up its primary"
    );
    let functions = download.call(libraries).await?;
    let storing = save_functions(archive, &mut backup, &functions);
    download.keep_alive(storing).await??;
    backup.base = Base::between(begun, download.call(head).await?);
    Ok(backup)
}
