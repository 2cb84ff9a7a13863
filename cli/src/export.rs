//! `tandem export`: saves a snapshot of a server or a sharded cluster as an RDB file.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, BufReader, IsTerminal as _, Read, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_execute::{Dialect, Piece, RdbError, RdbFile, RdbItem};
use tandem_operator_core::instance_client::{BULK_TIMEOUT, Endpoint};
use tandem_operator_core::view;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::backup::convert;
use crate::cluster::Cluster;
use crate::stale::Staleness;

/// Longest first line of the reply to `SYNC`.
const LINE_BYTES_MAX: u64 = 1024;
const READ_BYTES: usize = 256 << 10;

#[derive(Debug, clap::Args)]
pub(crate) struct ExportOptions {
    /// RDB file, or `-` for the standard output
    file: PathBuf,
    #[command(flatten)]
    endpoint: Endpoint,
    /// Write the format of Valkey 9, which it needs if hash fields expire
    #[arg(long)]
    valkey: bool,
    /// Replace an existing file, once the new one is complete
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    staleness: Staleness,
}

pub(crate) async fn run(options: ExportOptions) -> Result<()> {
    let (path, mut output) = (
        &options.file,
        File::from(io::stdout().as_fd().try_clone_to_owned()?),
    );
    let id = |found: io::Result<Metadata>| found.ok().map(|it| (it.dev(), it.ino()));
    let is_output = path == "-" || id(path.metadata()) == id(output.metadata());
    let exported = async {
        if is_output {
            export(&options, &mut output).await
        } else if path.metadata().is_ok_and(|found| !found.is_file()) {
            export(&options, &mut OpenOptions::new().write(true).open(path)?).await
        } else {
            replace(&options).await
        }
    };
    let (keys, has_expiring_fields) = exported
        .await
        .with_context(|| format!("failed to export to `{}`", path.display()))?;
    let say = if is_output { view::complain } else { view::put };
    say(&format!("exported {keys} keys\n"));
    if has_expiring_fields && !options.valkey {
        say(
            "Some hash fields expire, so the file needs Redis 7.4 or later. For Valkey 9, use --valkey.\n",
        );
    }
    Ok(())
}

/// Exports to a file that appears once it is verified and durable.
async fn replace(options: &ExportOptions) -> Result<(u64, bool)> {
    let path = std::path::absolute(&options.file)?;
    let (name, directory) = (
        path.file_name().unwrap_or_default(),
        path.with_file_name(""),
    );
    let ensure_free = || {
        let is_free = options.replace || !path.metadata().is_ok_and(|it| it.len() > 0);
        ensure!(is_free, "it exists; choose another name, or add --replace");
        Ok(())
    };
    ensure_free()?;
    let mut builder = tempfile::Builder::new();
    let mut temporary = builder
        .prefix(name)
        .suffix(".partial")
        .tempfile_in(&directory)?;
    let summary = export(options, temporary.as_file_mut()).await?;
    temporary.as_file().sync_all()?;
    ensure_free()?;
    temporary.persist(&path)?;
    File::open(directory)?.sync_all()?;
    Ok(summary)
}

/// Writes a snapshot, and verifies it meanwhile.
async fn export(options: &ExportOptions, out: &mut File) -> Result<(u64, bool)> {
    ensure!(
        !out.is_terminal(),
        "it is a terminal; name a file, or use a pipe"
    );
    let (reader, mut writer) = io::pipe()?;
    let verified = tokio::task::spawn_blocking(|| verify(reader));
    let write = move |bytes: &[u8]| {
        // It fails only after the verification has.
        drop(writer.write_all(bytes));
        out.write_all(bytes)
    };
    download(options, write).await?;
    verified.await?.context("the snapshot is damaged")
}

/// Receives a snapshot, which lies between two copies of a random mark.
async fn download(
    options: &ExportOptions,
    mut write: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<()> {
    let mut server = options.endpoint.connect(PASSWORD_VARIABLE).await?;
    if let Some(cluster) = Cluster::of(&mut server, &options.endpoint, PASSWORD_VARIABLE).await? {
        let dialect = if options.valkey {
            Dialect::Valkey
        } else {
            Dialect::Redis
        };
        return convert::export(cluster, dialect, write).await;
    }
    options.staleness.announce(&mut server).await?;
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
        write(&held[..passed])?;
        held.drain(..passed);
        let read = timeout(BULK_TIMEOUT, stream.read_buf(&mut held)).await?;
        ensure!(
            read.is_ok_and(|count| count > 0),
            "the server has ended the snapshot early; its log has the reason"
        );
    }
    Ok(write(&held[..held.len() - mark.len()])?)
}

/// Reads a whole snapshot and verifies its checksum. Returns the number of keys, and whether any hash field expires.
fn verify(input: impl Read) -> Result<(u64, bool)> {
    let mut file = RdbFile::open(BufReader::new(input))?;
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
