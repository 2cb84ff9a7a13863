//! `tandem backup`.

use std::num::NonZeroUsize;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tandem_proto::status::{Role, SYSTEM_DATABASE};

use super::archive::{Archive, Manifest};
use super::location;
use crate::instance_client::{BULK_TIMEOUT, Connection, Endpoint};
use crate::runtime::kubernetes::PASSWORD_VARIABLE;
use crate::view;

/// Size of a part before compression.
const PART_BYTES: usize = 16 << 20;

#[derive(Debug, clap::Args)]
pub struct Options {
    #[arg(
        env = "TANDEM_STORE",
        help = "Directory, or s3://BUCKET/PATH with the usual AWS_ variables"
    )]
    store: String,
    #[command(flatten)]
    endpoint: Endpoint,
    /// Delete older backups of the same data set, so that this many remain
    #[arg(long, value_name = "COUNT")]
    keep: Option<NonZeroUsize>,
    /// List the backups instead of taking one
    #[arg(long, conflicts_with = "keep")]
    list: bool,
}

pub async fn run(options: Options) -> Result<()> {
    if options.list {
        show(
            &Archive(location::open(&options.store)?)
                .list()
                .await?
                .complete,
        );
        return Ok(());
    }
    let mut server = options.endpoint.connect(PASSWORD_VARIABLE).await?;
    location::create(&options.store)?;
    let archive = Archive(location::open(&options.store)?);
    let status = server.status().await?;
    let mut backup = Manifest::new(&status.cluster_id, Timestamp::now())?;
    for database in status
        .databases
        .iter()
        .filter(|one| one.database != SYSTEM_DATABASE && !one.version_vector.is_empty())
    {
        let number = database.database;
        backup.keys += database.keys;
        backup
            .vectors
            .insert(number, database.version_vector.clone());
        save(&mut server, &archive, &mut backup, number)
            .await
            .with_context(|| format!("failed to back up database {number}"))?;
    }
    ensure!(
        !backup.databases.is_empty() || matches!(status.role, Role::Primary | Role::DoubleMaster),
        "this instance has not received any data yet; back up its primary"
    );
    if has_functions(&mut server).await? {
        let dump = server.bytes(&["FUNCTION", "DUMP"]).await?;
        backup.functions = Some(archive.put(&mut backup, &dump).await?);
    }
    archive.complete(&backup).await?;
    show(std::slice::from_ref(&backup));
    match options.keep {
        Some(count) => archive
            .retain(&backup, count.get())
            .await
            .context("the backup is complete, but older ones were not deleted"),
        None => Ok(()),
    }
}

pub(super) async fn has_functions(server: &mut Connection) -> Result<bool> {
    let libraries = server.call(&["FUNCTION", "LIST"], BULK_TIMEOUT).await?;
    Ok(libraries.as_elements().is_some_and(|all| !all.is_empty()))
}

async fn save(
    server: &mut Connection,
    archive: &Archive,
    backup: &mut Manifest,
    number: u32,
) -> Result<()> {
    let mut part = Vec::new();
    loop {
        let piece = server
            .bytes(&["TANDEM", "BACKUP", &number.to_string()])
            .await?;
        if piece.is_empty() || part.len() + piece.len() > PART_BYTES {
            let checksum = archive.put(backup, &part).await?;
            backup.databases.entry(number).or_default().push(checksum);
            part.clear();
        }
        if piece.is_empty() {
            return Ok(());
        }
        part.extend_from_slice(&piece);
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
