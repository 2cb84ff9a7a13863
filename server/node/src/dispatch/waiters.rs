//! Serves blocked clients after a write.

use crate::io::Turn;
use crate::server::Server;
use crate::serving::serve;
use crate::tracking::set_writer;
use std::sync::Arc;
use tandem_store::{Database, Locked};

/// Serves the clients that are blocked on keys written under this lock.
#[inline]
pub(super) fn serve_waiting<'d>(
    server: &Server,
    database: &'d Arc<Database>,
    mut locked: Locked<'d>,
    turn: &mut Turn,
) {
    let ready = locked.take_ready();
    if ready.is_empty() {
        return;
    }
    // The following writes are those of other clients.
    set_writer(None);
    for answer in serve(&server.instance, database, locked, ready) {
        let (number, receipt) = &answer.write;
        turn.wrote(*number, receipt);
        turn.answers.push(answer);
    }
}
