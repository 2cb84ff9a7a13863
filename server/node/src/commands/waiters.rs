//! Serves blocked clients after a write.

use crate::notify::tracking::set_writer;
use crate::notify::unblock::serve;
use crate::state::server::Server;
use crate::state::turn::Turn;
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
    for answer in serve(&server.instance, &server.frontend, database, locked, ready) {
        let (number, receipt) = &answer.write;
        turn.wrote(*number, receipt);
        turn.answers.push(answer);
    }
}
