//! `SAVE` and related commands. The log already contains all writes, so they only create a
//! checkpoint, which shortens the next recovery.

use super::flow::Flow;
use crate::state::server::Server;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tandem_instance::base::machine::wall_ms;
use tandem_proto::command::CommandId;
use tandem_proto::reply::{Reply, SYNTAX};
use tandem_store::StoreError;
use tandem_store::background::run_at_low_priority;

/// Longest wait of a save for compaction. Each save adds a run, however little it writes.
const BACKLOG_WAIT_MAX: Duration = Duration::from_secs(2);
const BACKLOG_PERIOD: Duration = Duration::from_millis(10);

pub(super) fn run(
    server: &Arc<Server>,
    id: CommandId,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Flow {
    match id {
        CommandId::LastSave => reply.integer(server.stats.last_save.load(Ordering::Relaxed) as i64),
        CommandId::Save => return save(server, reply),
        CommandId::BgSave if args.len() == 2 && args[1].eq_ignore_ascii_case(b"cancel") => {
            reply.error(if server.stats.saving.load(Ordering::Acquire) {
                "ERR a checkpoint cannot be cancelled; wait until rdb_bgsave_in_progress in INFO is 0"
            } else {
                "ERR Background saving is currently not in progress or scheduled"
            });
        }
        CommandId::BgSave => {
            let known = match args {
                [_] => true,
                [_, word] => word.eq_ignore_ascii_case(b"schedule"),
                _ => false,
            };
            if !known {
                reply.error(SYNTAX);
            } else if begin(server) {
                in_background(server);
                reply.simple("Background saving started");
            } else {
                reply.error("ERR Background save already in progress");
            }
        }
        _ if begin(server) => {
            in_background(server);
            reply.simple("Background append only file rewriting started");
        }
        _ => reply.error("ERR Background append only file rewriting already in progress"),
    }
    Flow::Next
}

/// Starts a save; false if one is in progress.
fn begin(server: &Server) -> bool {
    !server.stats.saving.swap(true, Ordering::AcqRel)
}

fn save(server: &Arc<Server>, reply: &mut Reply<'_>) -> Flow {
    if !begin(server) {
        reply.error("ERR Background save already in progress");
        return Flow::Next;
    }
    let server = Arc::clone(server);
    Flow::Spawn(Box::pin(async move {
        let saved = tokio::task::spawn_blocking(move || checkpoint(&server)).await;
        match saved {
            Ok(Ok(())) => b"+OK\r\n".to_vec(),
            Ok(Err(error)) if error.is_out_of_space() => {
                format!("-ERR {error}: the volume is full; enlarge it\r\n").into_bytes()
            }
            Ok(Err(error)) => format!("-ERR {error}\r\n").into_bytes(),
            Err(_) => b"-ERR the save failed\r\n".to_vec(),
        }
    }))
}

fn in_background(server: &Arc<Server>) {
    let saving = Arc::clone(server);
    server.spawn(async move {
        let saved = tokio::task::spawn_blocking(move || checkpoint(&saving)).await;
        if let Ok(Err(error)) = saved {
            tracing::warn!(error = &error as &dyn std::error::Error, "save failed");
        }
    });
}

/// Creates a checkpoint of every database. A checkpoint is repeated if a flush has overtaken it.
fn checkpoint(server: &Server) -> Result<(), StoreError> {
    server.stats.saves.begin(wall_ms());
    let deadline = Instant::now() + BACKLOG_WAIT_MAX;
    let tried = run_at_low_priority(&|| {
        server.instance.store.opened().try_for_each(|database| {
            while database.has_backlog_of_runs() && Instant::now() < deadline {
                std::thread::sleep(BACKLOG_PERIOD);
            }
            while !database.checkpoint()? {}
            Ok(())
        })
    });
    server.stats.saves.end(wall_ms(), tried.is_err());
    if tried.is_ok() {
        let now = wall_ms() / 1000;
        server.stats.last_save.store(now, Ordering::Relaxed);
    }
    server.stats.saving.store(false, Ordering::Release);
    tried
}
