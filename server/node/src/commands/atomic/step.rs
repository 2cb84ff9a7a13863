//! A single command of a transaction: copies to other databases, and keyspace events.

use super::by_database::ByDatabase;
use crate::commands::resolve::{OUT_OF_RANGE, Transfer};
use crate::commands::step::Step;
use crate::notify::keyspace_events::{KeyEvent, KeyStates, Ran, transfer};
use tandem_execute::copy_across;
use tandem_merge::Draft;
use tandem_proto::StoredDatabase;
use tandem_proto::reply::Reply;

/// Runs a `COPY` or `MOVE` from the stored database `from` into another one, and returns its keyspace events.
pub(super) fn copy_step<'q>(
    drafts: &mut ByDatabase<Draft<'_>>,
    from: StoredDatabase,
    across: &Transfer<'q>,
    reply: &mut Reply<'_>,
) -> Vec<KeyEvent<'q>> {
    let both = across
        .target
        .and_then(|target| drafts.get_both(from, target));
    let Some((target, [source, into])) = across.target.zip(both) else {
        reply.refusal(&OUT_OF_RANGE);
        return Vec::new();
    };
    let request = &across.request;
    let kinds = [into.kind(request.target), source.kind(request.source)];
    let start = reply.written().len();
    copy_across(request, source, into, reply);
    if &reply.written()[start..] == b":1\r\n" {
        transfer(request, from, target, kinds)
    } else {
        Vec::new()
    }
}

/// Returns the keyspace events of a command that has written `answer`. `before` contains the
/// existence of its keys, and `changes` is the number of earlier changes.
pub(super) fn events_of<'q>(
    step: Step<'q>,
    before: &KeyStates,
    changes: usize,
    draft: &Draft<'_>,
    answer: &[u8],
) -> Vec<KeyEvent<'q>> {
    if answer.starts_with(b"-") {
        return Vec::new();
    }
    let ran = Ran {
        database: step.database,
        spec: step.spec,
        args: step.args,
        has_changed: draft.changes() > changes,
    };
    ran.events(before, draft)
}
