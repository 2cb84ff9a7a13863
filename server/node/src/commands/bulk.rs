//! Subcommands of `TANDEM` that read or write a whole database. They run outside of the workers.

use super::edits;
use super::flow::Flow;
use crate::feed::currency::await_current;
use crate::notify::unblock::serve_ready;
use crate::state::functions;
use crate::state::server::Server;
use crate::state::session::Session;
use anyhow::{Context as _, Result, ensure};
use std::sync::Arc;
use std::time::Duration;
use tandem_execute::dump_libraries;
use tandem_instance::Instance;
use tandem_link::backup::{BackupError, Content, Head, Request, Restored};
use tandem_lock::{Mutex, order};
use tandem_proto::admin::{ArchiveCommand, BulkCommand};
use tandem_proto::reply::{Protocol, Reply};
use tandem_proto::status::{DIGEST_SLICES, SYSTEM_DATABASE};
use tandem_proto::{Code, Refusal, StoredDatabase};
use tandem_replication::backup::archive::{Piece, Reading};
use tandem_replication::backup::session::{Served, Transfer, Transient, database};
use tandem_store::Database;
use tandem_store::hash::{SLICES, STRIPES};

const _: () =
    assert!(DIGEST_SLICES == STRIPES * SLICES && SYSTEM_DATABASE.0 == tandem_store::SYSTEM.0);

/// Longest wait for the voters after a restore. `tandem restore` waits five minutes for a reply.
const RESTORE_TIMEOUT: Duration = Duration::from_mins(4);

pub(super) fn run(server: &Arc<Server>, session: &mut Session, command: BulkCommand) -> Flow {
    if matches!(
        command,
        BulkCommand::Backup { .. } | BulkCommand::Restore { .. }
    ) {
        session.awaited.show(server.instance.quorum.generation());
    }
    let (version, allows_stale) = (session.first_numbering, session.feed.options.allows_stale);
    let (server, transfer) = (
        Arc::clone(server),
        Arc::clone(session.transfer.get_or_insert_default()),
    );
    spawn(move |reply| {
        let is_running = matches!(*transfer.lock(), Transfer::Backup(..));
        if matches!(command, BulkCommand::Backup { .. })
            && !is_running
            && let Err(refusal) = await_current(&server.instance, allows_stale)
        {
            reply.refusal(&refusal);
            return Ok(());
        }
        answer(&server, &transfer, version, command, reply)
    })
}

/// Runs a request of a backup that can be resumed.
pub(super) fn download(server: &Arc<Server>, session: &mut Session, request: Request) -> Flow {
    let generation = server.instance.quorum.generation();
    if let Request::Read {
        content: Content::Frames(_),
        ..
    } = request
    {
        session.awaited.show(generation);
    }
    let (version, allows_stale) = (session.first_numbering, session.feed.options.allows_stale);
    let user = session.user.account.name.clone();
    let server = Arc::clone(server);
    spawn(move |reply| {
        let downloads = &server.upkeep.downloads;
        match request {
            Request::Open => match await_current(&server.instance, allows_stale) {
                Ok(()) => reply.bulk(downloads.open(&user, version)?.to_string().as_bytes()),
                Err(refusal) => reply.refusal(&refusal),
            },
            Request::Read { id, content, index } => {
                let found = downloads.touch(&user, id)?;
                let piece = found
                    .lock()
                    .read(&server.instance, content, index, generation)?;
                reply.bulk(&piece);
            }
            Request::Keep(id) => {
                downloads.touch(&user, id)?;
                reply.ok();
            }
            Request::Close(id) => {
                downloads.close(&user, id)?;
                reply.ok();
            }
        }
        Ok(())
    })
}

/// Runs blocking work that writes a reply, or replies with its error.
fn spawn(work: impl FnOnce(&mut Reply<'_>) -> Result<()> + Send + 'static) -> Flow {
    Flow::Spawn(Box::pin(async move {
        let mut bytes = Vec::new();
        let mut reply = Reply::new(&mut bytes, Protocol::Resp2);
        if let Err(error) = tokio::task::block_in_place(|| work(&mut reply)) {
            reply.rewind(0);
            let is_transient = error.is::<Transient>()
                || matches!(
                    error.downcast_ref(),
                    Some(BackupError::Log(_) | BackupError::Disturbed(_))
                );
            let code = if is_transient {
                Code::TryAgain
            } else {
                Code::Err
            };
            reply.refusal(&Refusal::new(code, error));
        }
        bytes
    }))
}

fn answer(
    server: &Server,
    transfer: &Mutex<Transfer, order::Transfer>,
    version: u64,
    command: BulkCommand,
    reply: &mut Reply<'_>,
) -> Result<()> {
    let instance = &server.instance;
    let hex = |digest: u128| format!("{digest:032x}");
    match command {
        BulkCommand::Backup { database: db } => {
            reply.bulk(&transfer.lock().read(instance, db, version)?);
        }
        BulkCommand::BackupDigest { database: db } => {
            let piece = transfer.lock().digest(instance, db, version)?;
            reply.bulk(&serde_json::to_vec(&piece)?);
        }
        BulkCommand::Restore {
            database: db,
            saved_database,
            piece,
        } => {
            match transfer
                .lock()
                .write(instance, saved_database, db, &piece)?
            {
                Restored::Partly => reply.bulk(b"more"),
                Restored::Emptied => reply.bulk(b"emptied"),
                Restored::Already => {
                    await_majority(server, database(instance, db)?)?;
                    reply.bulk(b"present");
                }
                Restored::Completely => {
                    serve_ready(instance, &server.frontend, database(instance, db)?)?;
                    await_majority(server, database(instance, db)?)?;
                    reply.bulk(b"done");
                }
            }
        }
        BulkCommand::Archive(command) => archive(server, &mut transfer.lock(), command, reply)?,
        BulkCommand::Digest { database: db } => {
            let stay = Served::of(instance, db.0)?;
            let found = instance.store.get(db);
            let digest = found
                .map(|one| one.digest(instance.clock.now()))
                .transpose()?;
            stay.confirm(instance)?;
            reply.bulk(hex(digest.unwrap_or_default().0).as_bytes());
        }
        BulkCommand::SliceDigests {
            database: db,
            slices,
        } => {
            reply.array(slices.len());
            for slice in slices {
                let mut sum = 0u128;
                digest_slice(instance, db, slice, |_, digest| {
                    sum = sum.wrapping_add(digest);
                })?;
                reply.bulk(hex(sum).as_bytes());
            }
        }
        BulkCommand::KeyDigests {
            database: db,
            slice,
        } => {
            let mut all: Vec<Vec<u8>> = Vec::new();
            digest_slice(instance, db, slice, |key, digest| {
                all.extend([key.to_vec(), hex(digest).into()]);
            })?;
            reply.bulks(&all);
        }
    }
    Ok(())
}

/// `READ` returns the reason if the log does not continue the archive. Otherwise it returns the next piece of a batch:
/// its description and the functions, which only the last piece has, and frames.
fn archive(
    server: &Server,
    transfer: &mut Transfer,
    command: ArchiveCommand,
    reply: &mut Reply<'_>,
) -> Result<()> {
    let instance = &server.instance;
    let progress = match command {
        ArchiveCommand::Head => {
            let mut head = Head::of(&instance.store, instance.clock.now());
            head.users = Some(server.frontend.users.export(instance)?);
            reply.bulk(&serde_json::to_vec(&head)?);
            return Ok(());
        }
        ArchiveCommand::Read(position) => {
            let previous = match std::mem::take(transfer) {
                Transfer::Archive(reading) => Some(reading),
                _ => None,
            };
            let mut reading = match position {
                Some(position) => {
                    Reading::new(instance, serde_json::from_slice(&position)?, previous)
                }
                None => previous.context("no reading has begun; give a position")?,
            };
            // Before the batch, so that the functions and users are never newer than its time.
            let functions = dump_functions(instance)?;
            let users = server.frontend.users.export(instance)?;
            match reading.next(instance, users, edits::describe)? {
                Piece::Gap(reason) => reply.bulk(reason.as_bytes()),
                Piece::Frames(frames, batch) => {
                    reply.array(3);
                    reply.bulk(&serde_json::to_vec(&batch)?);
                    reply.bulk(if batch.is_some() { &functions } else { &[] });
                    reply.bulk(&frames);
                    *transfer = Transfer::Archive(reading);
                }
            }
            return Ok(());
        }
        ArchiveCommand::Stored(progress) => Some(serde_json::from_slice(&progress)?),
        ArchiveCommand::End => None,
    };
    ensure!(
        instance.is_writable() && !server.failover.is_running(),
        Transient("this instance is not a master; use its primary")
    );
    server.upkeep.archived.set(instance, progress.as_ref())?;
    server.instance.announce_log();
    reply.ok();
    Ok(())
}

/// Returns the reply to `FUNCTION DUMP`, or no bytes if there are no functions.
fn dump_functions(instance: &Instance) -> Result<Vec<u8>> {
    let Some(system) = instance.store.get(SYSTEM_DATABASE) else {
        return Ok(Vec::new());
    };
    let locked = system.lock_one(functions::KEY, instance.clock.now())?;
    let mut codes: Vec<_> = functions::stored(&locked)?.into_values().collect();
    if codes.is_empty() {
        return Ok(Vec::new());
    }
    codes.sort();
    Ok(dump_libraries(codes.iter().map(Vec::as_slice)))
}

/// Waits until a majority has a restored database, in quorum mode. The voters need a full resync for that, and a
/// record after the restore is committed only when they have finished it.
fn await_majority(server: &Server, database: &Database) -> Result<()> {
    let (instance, quorum) = (&server.instance, &server.instance.quorum);
    let Some(term) = quorum.leading() else {
        return Ok(());
    };
    let lsn = database
        .append_heartbeat(instance.clock.now(), false, &[])?
        .lsn;
    database.flush(lsn)?;
    server.instance.announce_log();
    ensure!(
        database.await_committed(lsn, RESTORE_TIMEOUT, || quorum.leading() == Some(term)),
        Transient(
            "the restored data has not reached a majority of the group; check the replicas, and repeat the restore"
        )
    );
    Ok(())
}

fn digest_slice(
    instance: &Instance,
    db: StoredDatabase,
    slice: usize,
    each: impl FnMut(&[u8], u128),
) -> Result<()> {
    let stay = Served::of(instance, db.0)?;
    if let Some(found) = instance.store.get(db) {
        found.digest_slice(slice, instance.clock.now(), each)?;
    }
    stay.confirm(instance).map(drop)
}
