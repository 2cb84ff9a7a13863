//! Takes a backup of a server, and deletes old ones.

use std::num::NonZeroUsize;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tandem_api::instances::Backup;
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::{Connection, Endpoint};
use tandem_operator_core::view::{self, Progress};
use tandem_proto::status::{Role, SYSTEM_DATABASE};

use super::archive::{Archive, Base, Manifest};
use super::chunks::Log;
use super::download::Download;
use super::location::Location;
use super::retention::{Retention, parse_interval};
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
    /// Keep the backups of this many intervals, and delete older ones of the same data set
    #[arg(long, value_name = "COUNT")]
    keep: Option<NonZeroUsize>,
    /// Time between two scheduled backups, such as 1h or 7d. Additional backups do not count for --keep
    #[arg(long, env = Backup::INTERVAL_VARIABLE, value_name = "TIME", default_value = "1d")]
    #[arg(value_parser = parse_interval)]
    interval: Duration,
}

impl SaveOptions {
    /// Returns `None` if all backups are kept.
    pub(super) fn retention(&self) -> Option<Retention> {
        let interval = self.interval;
        self.keep.map(|count| Retention { count, interval })
    }
}

/// Deletes the backups that the retention does not need, and abandoned ones. Backups of other data sets are kept, so
/// that a new, empty deployment never deletes the backup that it is about to restore.
pub(super) async fn retain(
    archive: &Archive,
    newest: &Manifest,
    retention: Retention,
) -> Result<()> {
    let log = Log::new(&archive.store, &newest.data_set);
    let choose = async |all: &[Manifest]| {
        let older = all.partition_point(|one| one.begun_ms < newest.begun_ms);
        let counted: Vec<&Manifest> = all[..older].iter().chain([newest]).collect();
        let begun_ms: Vec<i64> = counted.iter().map(|one| one.begun_ms).collect();
        let has_gap = async |earlier: usize, later: usize| {
            log.has_gap_between(counted[earlier], counted[later]).await
        };
        let now_ms = Timestamp::now().as_millisecond();
        let mut surplus = retention.surplus(&begun_ms, now_ms, has_gap).await?;
        if !surplus.is_empty()
            && let Some(needed) = log.last_continued(all).await?
            && let Some(at) = all.iter().position(|one| one.id == needed)
            && surplus.remove(&at)
        {
            view::put(&format!(
                "backup {needed} is kept, because the archived log continues no later one\n"
            ));
        }
        Ok(surplus)
    };
    archive.retain(newest, choose).await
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
