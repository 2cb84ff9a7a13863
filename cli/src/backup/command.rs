//! `tandem backup`, which takes, lists or verifies backups.

use std::num::NonZeroUsize;

use anyhow::{Context as _, Result};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::view;

use super::archive::Manifest;
use super::create::{SaveOptions, retain, take};
use super::verify;
use crate::stale::Staleness;

#[derive(Debug, clap::Args)]
pub(crate) struct BackupOptions {
    #[command(flatten)]
    options: SaveOptions,
    #[command(flatten)]
    staleness: Staleness,
    /// List the backups instead of taking one
    #[arg(long, conflicts_with_all = ["keep", "allow_stale"])]
    list: bool,
    /// Restore the backups and the log into TMPDIR instead, and compare the result with digests of the source
    #[arg(long, conflicts_with_all = ["keep", "list", "allow_stale"])]
    verify: bool,
    /// Read only this many of the newest backups, and their log [default: all]
    #[arg(long, value_name = "COUNT", requires = "verify")]
    last: Option<NonZeroUsize>,
    /// Do not use the server. The archived log is then replayed, but not compared
    #[arg(long, requires = "verify")]
    offline: bool,
}

pub(crate) async fn run(
    BackupOptions {
        options,
        staleness,
        list,
        verify,
        last,
        offline,
    }: BackupOptions,
) -> Result<()> {
    if verify {
        let source = (!offline).then_some(&options.endpoint);
        return verify::run(&options.store.open()?, source, last).await;
    }
    if list {
        let listing = options.store.open()?.list(&[]).await?;
        show(&listing.complete);
        return listing.ensure_complete();
    }
    let mut server = options.endpoint.connect(PASSWORD_VARIABLE).await?;
    staleness.announce(&mut server).await?;
    options.store.create()?;
    let archive = options.store.open()?;
    let backup = take(server, &options.endpoint, &archive).await?;
    show(std::slice::from_ref(&backup));
    match options.retention() {
        Some(retention) => retain(&archive, &backup, retention)
            .await
            .context("the backup is complete, but older ones were not deleted"),
        None => Ok(()),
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
