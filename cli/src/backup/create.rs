//! Takes a backup of a server, and deletes old ones.

use std::num::NonZeroUsize;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::{Connection, Endpoint};
use tandem_operator_core::view::{self, Progress};
use tandem_proto::status::{Role, SYSTEM_DATABASE};

use super::archive::{Archive, Base, Manifest};
use super::chunks::Log;
use super::download::Download;
use super::location::Location;
use super::save::save;
use super::transfer::{head, libraries, save_functions};
use super::{sharded, users};
use crate::cluster::{Cluster, is_transient};

/// Number of elections after which a backup begins again.
const RESTARTS_MAX: u32 = 3;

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
    let mut restarts = 0;
    let backup = loop {
        let saved = Box::pin(save_all(&mut download, archive)).await;
        let successor = match &saved {
            Err(error) if restarts < RESTARTS_MAX && is_transient(error) => {
                download.successor().await
            }
            _ => None,
        };
        download.close().await;
        let Some(successor) = successor else {
            break saved?;
        };
        view::complain(&format!(
            "warning: the primary was replaced, beginning again at {}\n",
            successor.server
        ));
        restarts += 1;
        let server = Box::pin(successor.connect(PASSWORD_VARIABLE)).await?;
        download = Download::open(server, successor).await?;
    };
    archive.complete(&backup).await?;
    Ok(backup)
}

/// Stores everything but the manifest.
async fn save_all(download: &mut Download, archive: &Archive) -> Result<Manifest> {
    let begun = download.call(head).await?;
    let status = download.status().await?;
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
    let storing = users::save(archive, &mut backup, begun.as_ref());
    download.keep_alive(storing).await??;
    backup.base = Base::between(begun, download.call(head).await?);
    Ok(backup)
}
