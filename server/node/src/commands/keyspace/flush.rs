//! `FLUSHDB` and `FLUSHALL`. A flush that has to search for counters of other masters runs outside
//! of the workers, and goes on if its client leaves.

use crate::commands::context::Context;
use crate::commands::data::note;
use crate::commands::flow::Flow;
use crate::commands::resolve::{database, refuse_or_redirect};
use crate::commands::waiters::serve_waiting;
use crate::notify::unblock::serve_ready;
use crate::state::server::Server;
use crate::state::session::Session;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::inbox::Message;
use tandem_instance::base::writes::Write;
use tandem_proto::StoredDatabase;
use tandem_proto::reply::{Protocol, Reply, encoded};
use tandem_store::hash::{SLICES, STRIPES};
use tandem_store::{Database, Locked, Receipt, StoreError};
use tokio::task::block_in_place;

/// Interval at which a flush checks whether a pause of writes has ended.
const PAUSE_PERIOD: Duration = Duration::from_millis(10);
/// Bytes of memory that a removed counter takes until the next checkpoint, per byte of log.
const MEMORY_PER_LOG_BYTE: u64 = 4;

/// Empties these databases.
pub(super) fn run(
    context: &mut Context<'_>,
    numbers: &[StoredDatabase],
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    let server = context.server;
    let databases = numbers.iter().map(|number| database(server, *number));
    let mut databases: Vec<&Arc<Database>> = databases.collect::<Result<_, _>>()?;
    databases.iter().try_for_each(|one| one.check_open())?;
    if databases.iter().any(|one| one.is_slow_to_flush()) {
        run_in_background(
            server,
            context.session,
            databases.into_iter().cloned().collect(),
        );
        return Ok(Flow::AwaitReply);
    }
    if server.instance.shards.is_enabled() {
        // Other shards empty their partitions at other moments anyway.
        for database in databases {
            empty_jointly(context, &[database])?;
        }
    } else {
        databases.sort_by_key(|it| it.number);
        empty_jointly(context, &databases)?;
    }
    reply.ok();
    Ok(Flow::Next)
}

/// Empties databases with one joint write. They are in order of their numbers.
fn empty_jointly(
    context: &mut Context<'_>,
    databases: &[&Arc<Database>],
) -> Result<(), StoreError> {
    let mut drafted = Vec::new();
    for database in databases {
        let mut locked = database.lock_all(context.turn.now);
        locked.load_contributors()?;
        let effects = locked.draft_flush()?;
        drafted.push((locked, effects));
    }
    let mut parts: Vec<_> = drafted.iter_mut().map(|(it, all)| (it, &*all)).collect();
    Locked::commit_jointly(&mut parts, |number, receipt| {
        note(number, receipt, context.session, context.turn);
    })?;
    for (database, (locked, _)) in databases.iter().zip(drafted).rev() {
        serve_waiting(context.server, database, locked, context.turn);
    }
    Ok(())
}

/// Starts the flush in the background. The reply arrives through the inbox of the client's worker.
fn run_in_background(server: &Arc<Server>, session: &Session, databases: Vec<Arc<Database>>) {
    let (ticket, inbox) = (session.ticket(), Arc::clone(&session.inbox));
    let shared = Arc::clone(server);
    server.spawn(async move {
        let mut writes = Vec::new();
        let done = empty_all(&shared, &databases, &mut writes).await;
        let bytes = encoded(Protocol::Resp2, |reply| match done {
            Ok(()) => reply.ok(),
            Err(error) => refuse_or_redirect(&shared, None, &error, reply),
        });
        inbox.send(Message::Reply(ticket, bytes, writes));
        // The reply waits for a sync if `appendfsync` says so.
        shared.instance.announce_log();
    });
}

async fn empty_all(
    server: &Server,
    databases: &[Arc<Database>],
    writes: &mut Vec<Write>,
) -> Result<(), StoreError> {
    let now = || server.instance.clock.now();
    for database in databases {
        let at_once = || match database.lock_for_flush(now)? {
            Some(mut locked) if !server.holds_writes() => {
                let receipt = locked.flush();
                locked.leave_ready();
                receipt
            }
            _ => Ok(None),
        };
        let mut last = match step(server, database, at_once).await {
            Err(StoreError::TooLarge { .. }) => None,
            receipt => receipt?,
        };
        if last.is_none() {
            for slice in 0..STRIPES * SLICES {
                let in_steps = || database.remove_slice(slice, now());
                last = step(server, database, in_steps).await?.or(last);
            }
        }
        writes.extend(last.map(|receipt| Write::new(database.number, &receipt)));
    }
    Ok(())
}

/// Runs a write when writes are not paused, and does what a worker does after one.
async fn step(
    server: &Server,
    database: &Arc<Database>,
    write: impl FnOnce() -> Result<Option<Receipt>, StoreError>,
) -> Result<Option<Receipt>, StoreError> {
    while server.holds_writes() {
        tokio::time::sleep(PAUSE_PERIOD).await;
    }
    block_in_place(|| {
        let Some(receipt) = write()? else {
            return Ok(None);
        };
        let bytes = receipt.lsn.bytes_since(database.log.written());
        database.flush(receipt.lsn)?;
        server.instance.announce_log();
        serve_ready(&server.instance, &server.frontend, database)?;
        server.instance.pressure.wrote(bytes * MEMORY_PER_LOG_BYTE);
        Ok(Some(receipt))
    })
}
