//! Subcommands of `TANDEM` that read or write a whole database. They run outside of the workers.

use super::flow::Flow;
use crate::instance::Instance;
use crate::notify::unblock::serve_received;
use crate::replication::backup::{Transfer, database};
use crate::state::server::Server;
use crate::state::session::Session;
use anyhow::{Context as _, Result, bail, ensure};
use parking_lot::Mutex;
use std::sync::Arc;
use tandem_link::backup::Restored;
use tandem_proto::reply::{Protocol, Reply};
use tandem_proto::status::{DIGEST_SLICES, SYSTEM_DATABASE};
use tandem_store::hash::{SHARDS, SLICES};

const NAMES: [&[u8]; 5] = [
    b"backup",
    b"restore",
    b"digest",
    b"slicedigests",
    b"keydigests",
];
const USAGE: &str = "use TANDEM BACKUP db, RESTORE db saved-db bytes, DIGEST [db], SLICEDIGESTS db slice... or \
                     KEYDIGESTS db slice";

const _: () = assert!(DIGEST_SLICES == SHARDS * SLICES && SYSTEM_DATABASE == tandem_store::SYSTEM);

pub(super) fn has(subcommand: &[u8]) -> bool {
    NAMES
        .iter()
        .any(|name| name.eq_ignore_ascii_case(subcommand))
}

pub(super) fn run(server: &Arc<Server>, session: &mut Session, args: &[&[u8]]) -> Flow {
    let (server, transfer) = (
        Arc::clone(server),
        Arc::clone(session.transfer.get_or_insert_default()),
    );
    let name = args[1].to_ascii_lowercase();
    let words: Vec<Vec<u8>> = args[2..].iter().map(|word| word.to_vec()).collect();
    Flow::Elsewhere(Box::pin(async move {
        let mut bytes = Vec::new();
        let mut reply = Reply::new(&mut bytes, Protocol::Resp2);
        if let Err(error) =
            tokio::task::block_in_place(|| answer(&server, &transfer, (&name, &words), &mut reply))
        {
            reply.rewind(0);
            reply.error_display(format_args!("ERR {error}"));
        }
        bytes
    }))
}

fn answer(
    server: &Server,
    transfer: &Mutex<Transfer>,
    command: (&[u8], &[Vec<u8>]),
    reply: &mut Reply<'_>,
) -> Result<()> {
    let instance = &server.instance;
    let hex = |digest: u128| format!("{digest:032x}");
    match command {
        (b"backup", [db]) => reply.bulk(&transfer.lock().read(instance, number(db)?)?),
        (b"restore", [db, saved, piece]) => {
            match transfer
                .lock()
                .write(instance, (number(saved)?, number(db)?), piece)?
            {
                Restored::Partly => reply.bulk(b"more"),
                Restored::Already => reply.bulk(b"present"),
                Restored::Completely => {
                    serve_received(instance, &server.frontend, database(instance, number(db)?)?)?;
                    reply.bulk(b"done");
                }
            }
        }
        (b"digest", db @ ([] | [_])) => {
            let found = instance
                .store
                .get(db.first().map_or(Ok(0), |db| number(db))?);
            let digest = found
                .map(|one| one.digest(instance.clock.now()))
                .transpose()?;
            reply.bulk(hex(digest.unwrap_or_default().0).as_bytes());
        }
        (b"slicedigests", [db, slices @ ..]) if slices.len() <= DIGEST_SLICES => {
            reply.array(slices.len());
            for slice in slices {
                let mut sum = 0u128;
                digest_slice(instance, db, slice, |_, digest| {
                    sum = sum.wrapping_add(digest);
                })?;
                reply.bulk(hex(sum).as_bytes());
            }
        }
        (b"keydigests", [db, slice]) => {
            let mut all = Vec::new();
            digest_slice(instance, db, slice, |key, digest| {
                all.extend([key.to_vec(), hex(digest).into()]);
            })?;
            reply.array(all.len());
            for word in all {
                reply.bulk(&word);
            }
        }
        _ => bail!(USAGE),
    }
    Ok(())
}

fn digest_slice(
    instance: &Instance,
    db: &[u8],
    slice: &[u8],
    each: impl FnMut(&[u8], u128),
) -> Result<()> {
    let slice = number(slice)? as usize;
    ensure!(
        slice < DIGEST_SLICES,
        "a database has {DIGEST_SLICES} slices"
    );
    let db = number(db)?;
    ensure!(db < instance.store.count(), "database {db} does not exist");
    if let Some(found) = instance.store.get(db) {
        found.digest_slice(slice, instance.clock.now(), each)?;
    }
    Ok(())
}

fn number(word: &[u8]) -> Result<u32> {
    str::from_utf8(word)
        .ok()
        .and_then(|word| word.parse().ok())
        .context(USAGE)
}
