//! `tandem export`: saves a snapshot of a server as an RDB file.

use std::fs::{File, OpenOptions};
use std::io::{BufReader, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_execute::{Piece, RdbError, RdbFile, RdbItem};
use tandem_operator_core::instance_client::{BULK_TIMEOUT, Endpoint};
use tandem_operator_core::view;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::cluster::shard_status;

/// Longest first line of the reply to `SYNC`.
const LINE_BYTES_MAX: u64 = 1024;
const READ_BYTES: usize = 256 << 10;

#[derive(Debug, clap::Args)]
pub(crate) struct ExportOptions {
    /// RDB file. An existing one is replaced when the new one is complete
    file: PathBuf,
    #[command(flatten)]
    endpoint: Endpoint,
    /// Write the format of Valkey 9, which it needs if hash fields expire
    #[arg(long)]
    valkey: bool,
}

pub(crate) async fn run(options: ExportOptions) -> Result<()> {
    let mut temporary = options.file.clone().into_os_string();
    temporary.push(format!(".{}.partial", std::process::id()));
    let temporary = PathBuf::from(temporary);
    let exported = export(&options, &temporary).await;
    if exported.is_err() {
        drop(std::fs::remove_file(&temporary));
    }
    exported.with_context(|| format!("failed to export to `{}`", options.file.display()))
}

async fn export(options: &ExportOptions, temporary: &Path) -> Result<()> {
    let mut open = OpenOptions::new();
    let mut file = open
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(temporary)?;
    download(options, &mut file).await?;
    file.sync_all()?;
    let (keys, has_expiring_fields) = verify(temporary).context("the snapshot is damaged")?;
    std::fs::rename(temporary, &options.file)?;
    let directory = std::path::absolute(&options.file)?.with_file_name("");
    File::open(directory)?.sync_all()?;
    view::put(&format!("exported {keys} keys\n"));
    if has_expiring_fields && !options.valkey {
        view::put(
            "Some hash fields expire, so the file needs Redis 7.4 or later. For Valkey 9, use --valkey.\n",
        );
    }
    Ok(())
}

/// Receives a snapshot, which lies between two copies of a random mark.
async fn download(options: &ExportOptions, file: &mut File) -> Result<()> {
    let mut server = options.endpoint.connect(PASSWORD_VARIABLE).await?;
    ensure!(
        shard_status(&mut server).await?.is_none(),
        "a shard has only some of the keys; use `tandem copy --no-follow` into an unsharded server, and export that"
    );
    let mut request = vec!["REPLCONF", "capa", "eof", "rdb-only", "1"];
    if options.valkey {
        request.extend(["version", "9.0.0"]);
    }
    server.call(&request, BULK_TIMEOUT).await?;
    let mut stream = tokio::io::BufReader::new(server.into_stream()?);
    stream.write_all(b"SYNC\r\n").await?;
    stream.flush().await?;
    let (mut line, mut first) = (String::new(), (&mut stream).take(LINE_BYTES_MAX));
    timeout(BULK_TIMEOUT, first.read_line(&mut line)).await??;
    let Some(mark) = line.trim_end().strip_prefix("$EOF:") else {
        bail!("the server sent no snapshot: {}", line.trim_end());
    };
    let mut held = Vec::with_capacity(READ_BYTES);
    while !held.ends_with(mark.as_bytes()) {
        let passed = held.len().saturating_sub(mark.len());
        file.write_all(&held[..passed])?;
        held.drain(..passed);
        let read = timeout(BULK_TIMEOUT, stream.read_buf(&mut held)).await?;
        ensure!(
            read.is_ok_and(|count| count > 0),
            "the server has ended the snapshot early; its log has the reason"
        );
    }
    Ok(file.write_all(&held[..held.len() - mark.len()])?)
}

/// Reads the whole file and verifies its checksum. Returns the number of keys, and whether any hash field expires.
fn verify(path: &Path) -> Result<(u64, bool)> {
    let mut file = RdbFile::open(BufReader::new(File::open(path)?))?;
    let (mut keys, mut has_expiring_fields) = (0, false);
    while let Some(item) = file.next_item()? {
        if let RdbItem::Key(key) = item {
            keys += 1;
            file.read_value::<RdbError>(&key, &mut |piece| {
                has_expiring_fields |= matches!(piece, Piece::ExpiringField(..));
                Ok(())
            })?;
        }
    }
    Ok((keys, has_expiring_fields))
}
