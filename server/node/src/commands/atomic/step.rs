//! A single command of a transaction: copies to other databases, and keyspace events.

use super::by_database::ByDatabase;
use crate::commands::step::Step;
use crate::notify::keyspace_events::{KeyEvent, KeyStates, Ran, transfer};
use crate::state::session::Session;
use tandem_execute::{CopyRequest, copy_across};
use tandem_merge::Draft;
use tandem_proto::reply::Reply;

/// Whether a step copies or moves a key into another database.
pub(super) fn copies_across(step: Step<'_>, session: &Session) -> bool {
    CopyRequest::parse(step.spec.id, step.args)
        .and_then(|request| request.database)
        .is_some_and(|target| i64::from(target) != i64::from(session.number_of(step.database)))
}

/// Runs a `COPY` or `MOVE` into another database.
pub(super) fn copy_step(
    drafts: &mut ByDatabase<Draft<'_>>,
    step: Step<'_>,
    session: &Session,
    reply: &mut Reply<'_>,
) {
    let request = CopyRequest::parse(step.spec.id, step.args);
    let target = request
        .and_then(|r| r.database)
        .and_then(|n| u32::try_from(n).ok())
        .map(|number| session.stored(number));
    match request.zip(target.and_then(|target| drafts.get_both(step.database, target))) {
        Some((request, [source, into])) => copy_across(&request, source, into, reply),
        None => reply.error("ERR DB index is out of range"),
    }
}

/// Returns the keyspace events of a command that has written `answer`. `before` contains the
/// existence of its keys, and `changes` is the number of earlier changes.
pub(super) fn events_of<'q>(
    step: Step<'q>,
    session: &Session,
    before: &KeyStates,
    changes: usize,
    draft: &Draft<'_>,
    answer: &[u8],
) -> Vec<KeyEvent<'q>> {
    if answer.starts_with(b"-") {
        return Vec::new();
    }
    if copies_across(step, session) {
        let request = CopyRequest::parse(step.spec.id, step.args).filter(|_| answer == b":1\r\n");
        let events = request.and_then(|request| {
            let target = u32::try_from(request.database?).ok()?;
            Some(transfer(&request, step.database, session.stored(target)))
        });
        return events.unwrap_or_default();
    }
    let ran = Ran {
        database: step.database,
        spec: step.spec,
        args: step.args,
        has_changed: draft.changes() > changes,
    };
    ran.events(before, draft)
}
