//! Serves `COMPACT`: a checkpoint brings the latest removals into the tree, which then stores the request.

use std::sync::Arc;
use std::thread::JoinHandle;

use tandem_store::Database;
use tandem_store::background::lower_priority;

use super::upkeep::is_checkpoint_safe;
use crate::state::server::Server;

/// The thread that serves the requests. It exists only while there are any.
#[derive(Debug, Default)]
pub(super) struct ManualCompaction(Option<JoinHandle<()>>);

impl ManualCompaction {
    /// Starts the thread if it is needed. After a failure, the next call tries again.
    pub(super) fn review(&mut self, server: &Arc<Server>) {
        self.0.take_if(|thread| thread.is_finished());
        if self.0.is_some() || server.upkeep.compact_requests.first().is_none() {
            return;
        }
        let server = Arc::clone(server);
        let thread = std::thread::Builder::new().name("tandem-checkpoint".to_owned());
        let started = thread.spawn(move || {
            lower_priority();
            serve_all(&server);
        });
        self.0 = started.ok();
    }

    /// Stores the remaining requests of a server that stops.
    pub(super) fn finish(self, server: &Server) {
        if let Some(thread) = self.0 {
            drop(thread.join());
        }
        serve_all(server);
    }
}

fn serve_all(server: &Server) {
    let requests = &server.upkeep.compact_requests;
    let directory = server.instance.config.read().dir.clone();
    while let Some(number) = requests.first() {
        if let Some(database) = server
            .instance
            .store
            .opened()
            .find(|it| it.number == number)
        {
            serve(server, database);
        }
        requests.remove_first();
        requests.store(&directory);
    }
}

fn serve(server: &Server, database: &Database) {
    // Without the checkpoint, the compaction still frees older garbage.
    if is_checkpoint_safe(&server.instance, database)
        && let Err(error) = database.checkpoint()
    {
        let error = &error as &dyn std::error::Error;
        tracing::warn!(
            error,
            database = database.number.0,
            "checkpoint for COMPACT failed"
        );
    }
    if let Err(error) = database.request_compaction() {
        let error = &error as &dyn std::error::Error;
        tracing::warn!(
            error,
            database = database.number.0,
            "COMPACT failed; send it again"
        );
    }
}
