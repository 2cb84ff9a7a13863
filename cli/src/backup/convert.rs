//! Turns the frames of a backup into keys, for a target that divides them differently or is not Tandem. One database
//! or partition at a time is restored into `TMPDIR`, and read from there.

use std::cell::Cell;
use std::io;
use std::pin::pin;

use anyhow::{Context as _, Result, ensure};
use futures::TryStreamExt as _;
use tandem_execute::{Dialect, RdbWriter};
use tandem_link::backup::Content;
use tandem_node::process::trial::Trial;
use tandem_operator_core::system::clock::unix_ms;
use tandem_operator_core::view::{self, Progress};

use super::archive::{Archive, Manifest};
use super::chunks::Log;
use super::download::Download;
use super::transfer::{frames, libraries};
use super::until::Continuation;
use crate::cluster::{Cluster, Goal, Visit};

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
pub(super) async fn write_file(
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
            let fetch = async |visit: Visit| {
                let (mut trial, mut is_complete) = (Trial::begin()?, false);
                let mut download = Download::open(visit.server, *visit.endpoint).await?;
                let take = |piece: &[u8]| {
                    is_complete = trial.push(piece)?;
                    Ok(())
                };
                let read = Box::pin(download.for_each(Content::Frames(database), take)).await;
                download.close().await;
                read?;
                ensure!(is_complete, "it is incomplete");
                Ok(trial)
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
