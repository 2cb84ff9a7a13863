//! `EVAL`, `FCALL` and their variants. The commands of a script run atomically.

mod background;
mod growth;
mod host;
mod invocation;
mod run;

pub(super) use run::{declares_writes, run_script, set_limit, whole_database_locks};

use super::atomic::Outcome;
use super::flow::Flow;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use run::run_alone;
use std::sync::Arc;
use tandem_proto::command::CommandSpec;
use tandem_proto::reply::Reply;
use tandem_store::StoreError;

/// Runs a script outside of a transaction.
pub(super) fn run(
    server: &Arc<Server>,
    session: &mut Session,
    spec: &'static CommandSpec,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
    turn: &mut Turn,
) -> Result<Flow, StoreError> {
    set_limit(server, turn);
    match run_alone(server, session, spec, args, reply, turn)? {
        Outcome::Slow => Ok(background::begin(server, session, spec, args, reply)),
        Outcome::Done | Outcome::Changed => Ok(Flow::Next),
    }
}
