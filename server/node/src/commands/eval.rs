//! `EVAL`, `FCALL` and their variants. The commands of a script run atomically.

mod background;
mod host;
mod invocation;
mod run;

pub(super) use run::{run_script, whole_database_locks};

use super::atomic::Outcome;
use super::context::Context;
use super::flow::Flow;
use super::script_body::set_limit;
use super::step::Step;
use run::run_alone;
use tandem_proto::reply::Reply;
use tandem_store::StoreError;

/// Runs a script outside of a transaction.
pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    set_limit(context.server, context.turn);
    match run_alone(context, step, reply)? {
        Outcome::Slow => Ok(background::begin(context, step, reply)),
        Outcome::Done | Outcome::Changed => Ok(Flow::Next),
    }
}
