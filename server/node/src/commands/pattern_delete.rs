//! `PKPATTERNMATCHDEL` of Pika: a search for some matching keys, and a `DEL` of them.
//!
//! If the search has to leave the I/O thread, the command runs twice. The second run is admitted like any write, so it
//! obeys a pause, a change of the role and the loss of a majority.

use super::atomic::{self, AtomicBatch, Needs, Outcome};
use super::context::Context;
use super::eval::run_script;
use super::flow::Flow;
use super::keyspace::{FoundKeys, scan_step};
use super::long_read::{Attempt, LongRead};
use super::resolve::database;
use super::step::Step;
use crate::state::read_slots::Extent;
use crate::state::session::{Watched, Watches};
use std::sync::{Arc, OnceLock};
use tandem_merge::Kind;
use tandem_proto::command::{CommandId, Named};
use tandem_proto::glob;
use tandem_proto::number::parse_i64;
use tandem_proto::reply::{Protocol, Reply, SYNTAX};
use tandem_proto::value::{Value, decode};
use tandem_store::StoreError;

/// Largest number of keys that one call removes, and the default (`BATCH_DELETE_LIMIT` in Pika).
const COUNT_MAX: usize = 100;
/// Number of keys that one step of the search visits.
const STEP_KEYS: usize = 1000;

const SEARCH: LongRead = LongRead {
    extent: Extent::Whole,
    answer: search,
};

/// The arguments. Pika 3 needs a type, and Pika 4 takes none.
struct Selection<'a> {
    pattern: &'a [u8],
    kind: Option<Kind>,
    count: usize,
}

impl<'a> Selection<'a> {
    fn parse(args: &[&'a [u8]]) -> Result<Self, &'static str> {
        let names = |kind: &Kind| {
            let name = kind.name().as_bytes();
            args.get(2).is_some_and(|it| it.eq_ignore_ascii_case(name))
        };
        let kind = Kind::ALL.into_iter().find(names);
        let count = match args[2 + usize::from(kind.is_some())..] {
            [] => COUNT_MAX,
            [count] => usize::try_from(parse_i64(count).ok_or(SYNTAX)?).unwrap_or(0),
            _ => return Err(SYNTAX),
        };
        if !(1..=COUNT_MAX).contains(&count) {
            return Err(
                "ERR the count must be from 1 to 100; repeat the command until it returns 0",
            );
        }
        Ok(Self {
            pattern: args[1],
            kind,
            count,
        })
    }

    fn includes(&self, key: &[u8], kind: Kind) -> bool {
        self.kind.is_none_or(|wanted| wanted == kind) && glob::matches(self.pattern, key)
    }
}

pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    if let Some(found) = context.session.awaited.search.take() {
        return remove(context, step, found.get().map_or(&[], Vec::as_slice), reply);
    }
    let mut found = Vec::new();
    let flow = SEARCH.run(context, step, &mut Reply::new(&mut found, Protocol::Resp2))?;
    let Flow::Spawn(searching) = flow else {
        return remove(context, step, &found, reply);
    };
    let found = Arc::new(OnceLock::new());
    context.session.awaited.search = Some(Arc::clone(&found));
    Ok(Flow::RetryAfter(Box::pin(async move {
        let encoded = searching.await;
        found.get_or_init(|| encoded);
        Vec::new()
    })))
}

/// Replies with the first selected keys that the user may delete.
fn search(attempt: Attempt<'_>, reply: &mut Reply<'_>) -> Result<(), StoreError> {
    let Ok(selection) = Selection::parse(attempt.args).inspect_err(|text| reply.error(text)) else {
        return Ok(());
    };
    let user = &attempt.session.user.account.user;
    let may_delete = |key: &[u8]| {
        let args = [b"del", key];
        let named = Named::of(CommandId::Del.spec(), &args);
        user.check(named, &args).is_ok()
    };
    let database = database(attempt.server, attempt.session.database)?;
    let mut found = FoundKeys::for_reply(reply);
    let mut room = selection.count;
    let mut cursor = 0;
    loop {
        if !(attempt.goes_on)() {
            return Err(StoreError::Interrupted);
        }
        cursor = scan_step(database, attempt, cursor, STEP_KEYS, &mut |key, kind| {
            if room > 0 && selection.includes(key, kind) && may_delete(key) {
                found.push(key);
                room -= 1;
            }
        })?;
        if cursor == 0 || room == 0 {
            found.answer(reply);
            return Ok(());
        }
    }
}

/// Deletes the keys in the encoded reply of the search, or passes its error on.
fn remove(
    context: &mut Context<'_>,
    step: Step<'_>,
    found: &[u8],
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    match decode(found) {
        Ok(Some((Value::Array(keys), _))) if keys.is_empty() => reply.integer(0),
        Ok(Some((Value::Array(keys), _))) => {
            let keys: Vec<_> = keys.iter().filter_map(Value::as_bytes).collect();
            let start = reply.written().len();
            if !remove_selected(context, step, &keys, reply)? {
                // A reply of 0 would tell the client that no key is left.
                reply.rewind(start);
                return Ok(Flow::RetryAfter(Box::pin(async { Vec::new() })));
            }
        }
        Ok(Some((Value::Error(text), _))) => reply.error(&text),
        _ => reply.error("ERR the search was interrupted, and no key was removed; try again"),
    }
    Ok(Flow::Next)
}

/// Deletes those of the keys that are still selected. Returns `false` if none is, or if one changes meanwhile.
fn remove_selected(
    context: &mut Context<'_>,
    step: Step<'_>,
    keys: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<bool, StoreError> {
    let server = context.server;
    let Ok(selection) = Selection::parse(step.args) else {
        return Ok(false);
    };
    let mut locked =
        database(server, step.database)?.lock_keys(keys.iter().copied(), context.turn.now)?;
    locked.show_outlines(true);
    let mut args: Vec<&[u8]> = vec![b"del"];
    let mut watched = Watches::new();
    for key in keys {
        let kind = locked.read(|view| view.draft().kind(key))?;
        if kind.is_some_and(|kind| selection.includes(key, kind)) {
            let watch = Watched {
                was_shown: true,
                changed: locked.watch(key),
                stay: server.stay_of(step.database),
            };
            watched.insert((step.database, key.to_vec()), watch);
            args.push(key);
        }
    }
    drop(locked);
    if watched.is_empty() {
        return Ok(false);
    }
    let removal = AtomicBatch {
        steps: &[Step {
            spec: CommandId::Del.spec(),
            args: &args,
            database: step.database,
        }],
        watched: &watched,
        needs: Needs::default(),
        is_transaction: false,
    };
    Ok(atomic::run(context, removal, run_script, reply)? == Outcome::Done)
}
