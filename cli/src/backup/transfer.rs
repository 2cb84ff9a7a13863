//! Moves one database, or the functions, between a server and a backup.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use tandem_execute::dump_libraries;
use tandem_link::backup::{Digest, Head, Restored};
use tandem_operator_core::instance_client::{BULK_TIMEOUT, Connection, Failure, call_for_bytes};
use tandem_operator_core::view::{self, Progress};
use tandem_proto::Code;
use tandem_proto::admin::{AdminCommand, ArchiveCommand, BulkCommand};

use super::archive::{Archive, Manifest};
use super::chunks::Log;
use super::until::Continuation;
use super::users::Missing;
use crate::libraries::{LIST, Libraries, differing, in_reply};

/// Interval of pings; shorter than the smallest idle `timeout` of a server.
pub(super) const PING_INTERVAL: Duration = Duration::from_millis(400);
/// Bytes per command, below the smallest `client-query-buffer-limit`.
const PIECE_BYTES: usize = 512 << 10;

pub(super) async fn libraries(server: &mut Connection) -> Result<Libraries> {
    let reply = server.call(&LIST, BULK_TIMEOUT).await?;
    in_reply(&reply).context("the reply is not a list of libraries")
}

/// Adds functions to a backup, in the order in which the archive stores them, so that their checksums agree.
pub(super) async fn save_functions(
    archive: &Archive,
    backup: &mut Manifest,
    libraries: &Libraries,
) -> Result<()> {
    let codes: BTreeSet<&[u8]> = libraries.values().map(Vec::as_slice).collect();
    if !codes.is_empty() {
        backup.functions = Some(archive.put(backup, dump_libraries(codes)).await?);
    }
    Ok(())
}

/// Awaits a request to the store, and pings the server meanwhile. Otherwise the server might close the idle connection,
/// which would end the transfer.
pub(super) async fn keep_alive<T>(
    server: &mut Connection,
    request: impl Future<Output = Result<T>>,
) -> Result<T> {
    keep_all_alive(vec![server], BULK_TIMEOUT, request).await
}

/// Like [`keep_alive`], for several servers, each of which has to answer within `limit`.
pub(super) async fn keep_all_alive<T>(
    mut servers: Vec<&mut Connection>,
    limit: Duration,
    request: impl Future<Output = Result<T>>,
) -> Result<T> {
    let mut request = Box::pin(request);
    loop {
        if let Ok(result) = tokio::time::timeout(PING_INTERVAL, &mut request).await {
            return result;
        }
        for server in &mut servers {
            match server.call(&["PING"], limit).await {
                Ok(_) | Err(Failure::Refused(_)) => {}
                Err(error) => return Err(error).context("lost the connection to the server"),
            }
        }
    }
}

/// Returns the digest of a database as of now.
pub(super) async fn digest(
    server: &mut Connection,
    database: u32,
    report: impl Fn(f64),
) -> Result<Digest> {
    let (args, mut all) = (
        AdminCommand::Bulk(BulkCommand::BackupDigest { database }).to_args(),
        Digest::default(),
    );
    while let Some(piece) = serde_json::from_slice(&call_for_bytes(server, &args).await?)? {
        all.extend(piece);
        report(all.share());
    }
    Ok(all)
}

/// The result of a restore so far.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Outcome {
    pub(super) if_missing: bool,
    /// Whether the target lacked anything.
    pub(super) is_new: bool,
    pub(super) has_skipped: bool,
    /// Whether the target has had a database, and has none of its keys left.
    pub(super) has_emptied: bool,
}

impl Outcome {
    /// Reports a database or a partition.
    pub(super) fn note(&mut self, name: &str, restored: Restored) {
        let is_restored = restored == Restored::Completely;
        self.has_emptied |= restored == Restored::Emptied;
        let how = if is_restored {
            "restored"
        } else {
            "skipped, it has seen these writes before"
        };
        view::put(&format!("{name}: {how}\n"));
        self.is_new |= is_restored;
        self.has_skipped |= !is_restored;
    }

    fn is_useful(&self) -> bool {
        self.if_missing || (!self.has_emptied && (self.is_new || !self.has_skipped))
    }

    /// Decides about the users that the target lacks. A restore that is repeated by mistake must grant no access.
    pub(super) fn missing_users(&self) -> Missing {
        if self.is_useful() {
            Missing::Create
        } else {
            Missing::Report
        }
    }

    /// Fails if the user expects data back that the target has changed or deleted since the backup.
    pub(super) fn ensure_useful(&self) -> Result<()> {
        ensure!(
            self.is_useful(),
            "nothing was restored where it says skipped: a restore does not undo later writes or deletions; restore \
             into a new server or resource"
        );
        Ok(())
    }
}

/// Loads the libraries that the server lacks. Fails if it has another version of one, unless `if_missing`.
pub(super) async fn load_functions(
    server: &mut Connection,
    saved: &Libraries,
    if_missing: bool,
) -> Result<()> {
    let present = libraries(server).await?;
    let (shared, missing): (Libraries, Libraries) = saved
        .clone()
        .into_iter()
        .partition(|(name, _)| present.contains_key(name));
    if !missing.is_empty() {
        // Another shard may pass on the same libraries meanwhile.
        let dump = dump_libraries(missing.values().map(Vec::as_slice));
        let command: [&[u8]; 4] = [b"FUNCTION", b"RESTORE", &dump, b"REPLACE"];
        let loaded = call_for_bytes(server, &command).await;
        loaded.context("the data was restored, but not the functions; repeat the command")?;
    }
    let kept = differing(&shared, &present).join(", ");
    ensure!(
        kept.is_empty() || if_missing,
        "the data was restored, but the target keeps its own version of the libraries {kept}; delete them and \
         repeat the command, or accept that with --if-missing"
    );
    if !kept.is_empty() {
        view::put(&format!(
            "libraries {kept}: skipped, the target keeps its own\n"
        ));
    }
    Ok(())
}

/// Returns the frames of one database of a backup, and of the archived records after it.
pub(super) fn frames<'a>(
    (archive, log): (&'a Archive, &'a Log<'a>),
    (backup, rest): (&'a Manifest, Option<Continuation>),
    saved: u32,
) -> impl Stream<Item = Result<Vec<u8>>> {
    let parts = backup.databases.get(&saved).map_or(&[][..], Vec::as_slice);
    let (opening, records) = rest.map(|rest| rest.into_frames(log)).unzip();
    stream::iter(opening.map(Ok))
        .chain(stream::iter(parts).then(|part| archive.get(backup, part)))
        .chain(stream::iter(records).flatten())
}

/// Sends the [`frames`] of a database.
pub(super) async fn send(
    server: &mut Connection,
    archive: &Archive,
    (backup, rest): (&Manifest, Option<Continuation>),
    (saved, number): (u32, u32),
    progress: &Progress,
) -> Result<Restored> {
    let log = Log::new(&archive.store, &backup.data_set);
    let mut all = pin!(frames((archive, &log), (backup, rest), saved));
    while let Some(bytes) = keep_alive(server, all.try_next()).await? {
        progress.step();
        for piece in bytes.chunks(PIECE_BYTES) {
            let command = AdminCommand::Bulk(BulkCommand::Restore {
                database: number,
                saved_database: saved,
                piece: piece.to_vec(),
            });
            match call_for_bytes(server, &command.to_args()).await?.as_slice() {
                b"more" => {}
                b"done" => return Ok(Restored::Completely),
                b"emptied" => return Ok(Restored::Emptied),
                _ => return Ok(Restored::Already),
            }
        }
    }
    bail!("the backup is incomplete; use another one")
}

/// Returns the end of the server's logs, or `None` if the user may not ask for it.
pub(super) async fn head(server: &mut Connection) -> Result<Option<Head>> {
    let args = AdminCommand::Bulk(BulkCommand::Archive(ArchiveCommand::Head)).to_args();
    match server.call(&args, BULK_TIMEOUT).await {
        Err(Failure::Refused(refusal)) if refusal.code == Code::NoPerm => Ok(None),
        reply => Ok(Some(serde_json::from_slice(
            reply?.as_bytes().unwrap_or_default(),
        )?)),
    }
}
