//! `MIGRATE`. The command runs twice on its I/O thread, which serves other clients in between.
//!
//! ```text
//! begin: dump and watch the keys ─▶ job: RESTORE at the target ─▶ finish: remove those acknowledged and unchanged
//! ```
//!
//! In quorum mode, the job first waits until a majority has the dumped values.
//!
//! The second run is admitted like any write, so it obeys a pause, a change of the role and the loss of a majority. If it
//! is refused or never happens, both servers have the keys, and a refusal says so.

mod target;

use super::atomic::{self, AtomicBatch, Needs, Outcome};
use super::confirm;
use super::context::Context;
use super::data::run_on;
use super::eval::run_script;
use super::flow::Flow;
use super::resolve::{database, refuse_or_redirect};
use super::step::Step;
use crate::state::session::{Delivery, Migration, Session, Watched, Watches};
use crate::state::turn::Turn;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tandem_link::quorum::Passage;
use tandem_proto::command::CommandId;
use tandem_proto::reply::{Protocol, Reply};
use tandem_proto::value::{Value, decode};
use tandem_proto::{Code, Refusal};
use tandem_store::{LockedView, StoreError};
use target::{Dumped, Request};

const UNCONFIRMED: Refusal = Refusal::fixed(
    Code::NoReplicas,
    "no majority of the group has confirmed the values, so none was sent; try again",
);

pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    if let Some(migration) = context.session.migration.take() {
        let start = reply.written().len();
        let delivery = Arc::clone(&migration.delivery);
        if let Err(error) = finish(context, *migration, reply) {
            refuse_or_redirect(context.server, Some(context.session), &error, reply);
            name_copies(delivery.get(), reply, start);
        }
        return Ok(Flow::Next);
    }
    match Request::parse(step.args) {
        Ok(request) => begin(context, request, step, reply),
        Err(refusal) => {
            reply.refusal(&refusal);
            Ok(Flow::Next)
        }
    }
}

/// Ends the migration of a session, if any, after its second run was refused with the error at `start`.
pub(super) fn abandon(session: &mut Session, reply: &mut Reply<'_>, start: usize) {
    if let Some(migration) = session.migration.take() {
        name_copies(migration.delivery.get(), reply, start);
    }
}

/// Adds to the error at `start` that the target has keys. Its code stays, because clients act on it, except for
/// `MOVED`, which cannot have more text.
fn name_copies(delivery: Option<&Delivery>, reply: &mut Reply<'_>, start: usize) {
    let keys = delivery.map_or(&[][..], |delivery| &delivery.acknowledged);
    let (Some(first), Some([b'-', line @ ..])) = (keys.first(), reply.written().get(start..))
    else {
        return;
    };
    let mut refusal = Refusal::parse(String::from_utf8_lossy(line).trim_end());
    if refusal.code == Code::Moved {
        refusal = Refusal::err("the slot has moved to another node");
    }
    reply.rewind(start);
    reply.error_display(format_args!(
        "{}. The target already has {} of the keys, first '{}', and they may still be here; repeat with REPLACE \
         where writes are accepted",
        refusal.to_string().trim_end_matches('.'),
        keys.len(),
        first.escape_ascii()
    ));
}

/// Dumps and watches the keys under one lock, and returns the job that sends them.
fn begin(
    context: &mut Context<'_>,
    request: Request,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    let server = context.server;
    let session = &mut *context.session;
    let turn = &mut *context.turn;
    let keys = || step.spec.keys_in(step.args);
    let mut locked = database(server, session.database)?.lock_keys(keys(), turn.now)?;
    let load_bytes_max = database(server, session.database)?
        .cells
        .keys_load_bytes_max();
    let mut watched = Watches::new();
    let mut dumps = Vec::new();
    let mut bytes = 0;
    for key in keys() {
        let name = (session.database, key.to_vec());
        if watched.contains_key(&name) {
            continue;
        }
        let dumped = match locked.read(|view| dump(view, key, turn))? {
            Ok(Some(dumped)) => dumped,
            Ok(None) => continue,
            Err(refusal) => {
                reply.refusal(&refusal);
                return Ok(Flow::Next);
            }
        };
        bytes += dumped.payload.len();
        if bytes > load_bytes_max && !dumps.is_empty() {
            let bytes_max = load_bytes_max;
            return Err(tandem_store::loading::LoadsTooMuch { bytes_max }.into());
        }
        if bytes > turn.limits.output.hard_bytes {
            reply.error("ERR the values are larger than client-output-buffer-limit allows; migrate fewer keys at once, or raise it");
            return Ok(Flow::Next);
        }
        dumps.push(dumped);
        let watch = Watched {
            was_shown: true,
            changed: locked.watch(key),
            stay: server.stay_of(session.database),
        };
        watched.insert(name, watch);
    }
    if dumps.is_empty() {
        reply.simple("NOKEY");
        return Ok(Flow::Next);
    }
    if request.keeps_keys {
        watched.clear();
    }
    let delivery = Arc::new(OnceLock::new());
    let shared = Arc::clone(&delivery);
    session.migration = Some(Box::new(Migration { watched, delivery }));
    let barrier = confirm::barrier(context);
    let instance = Arc::clone(&server.instance);
    Ok(Flow::RetryAfter(Box::pin(async move {
        let is_confirmed = match &barrier {
            Some(barrier) => confirm::passage(&instance, barrier).await == Passage::Open,
            None => true,
        };
        let delivered = if is_confirmed {
            target::deliver(&request, dumps).await
        } else {
            Delivery {
                failure: Some(UNCONFIRMED),
                ..Delivery::default()
            }
        };
        shared.get_or_init(|| delivered);
        Vec::new()
    })))
}

/// Serializes a key. Returns `None` if it does not exist, and the error of `DUMP` if that fails.
fn dump(view: &LockedView<'_, '_>, key: &[u8], turn: &mut Turn) -> Result<Option<Dumped>, Refusal> {
    let mut ask = |id: CommandId| {
        let (spec, mut encoded) = (id.spec(), Vec::new());
        let mut reply = Reply::new(&mut encoded, Protocol::Resp2);
        run_on(view, spec, &[spec.name.as_bytes(), key], &mut reply, turn).map_err(Refusal::err)?;
        Ok::<_, Refusal>(decode(&encoded).ok().flatten().map(|(value, _)| value))
    };
    match (ask(CommandId::Dump)?, ask(CommandId::PTtl)?) {
        (Some(Value::Null), _) => Ok(None),
        (Some(Value::Bulk(payload)), Some(Value::Integer(ttl_ms))) => Ok(Some(Dumped {
            key: key.to_vec(),
            payload,
            ttl: u64::try_from(ttl_ms).ok().map(Duration::from_millis),
            at: Instant::now(),
        })),
        (Some(Value::Error(line)), _) => Err(Refusal::parse(&line)),
        _ => Err(Refusal::err(
            "the value is too large for MIGRATE; copy it in parts",
        )),
    }
}

/// Removes the keys that the target has acknowledged, except those that have changed since their dump.
fn finish(
    context: &mut Context<'_>,
    migration: Migration,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let Migration {
        mut watched,
        delivery,
    } = migration;
    let Some(Delivery {
        acknowledged,
        failure,
    }) = delivery.get()
    else {
        reply.error("IOERR the transfer was interrupted, and no key was removed");
        return Ok(());
    };
    let mut changed = Vec::new();
    for key in acknowledged {
        let Some(watch) = watched.remove_entry(&(context.session.database, key.clone())) else {
            continue;
        };
        let removal = AtomicBatch {
            steps: &[Step {
                spec: CommandId::Del.spec(),
                args: &[b"del", key],
                database: context.session.database,
            }],
            watched: &Watches::from([watch]),
            needs: Needs::default(),
            is_transaction: false,
        };
        let mut discarded = Vec::new();
        let mut count = Reply::new(&mut discarded, Protocol::Resp2);
        if atomic::run(context, removal, run_script, &mut count)? != Outcome::Done {
            changed.push(key);
        }
    }
    match (failure, changed.first()) {
        (Some(failure), _) => reply.refusal(failure),
        (None, Some(first)) => reply.error_display(format_args!(
            "TRYAGAIN {} of the keys changed or expired during MIGRATE, first '{}', and the target has their old values; \
             repeat with REPLACE, unless the target shares its data with this server",
            changed.len(),
            first.escape_ascii()
        )),
        (None, None) => reply.ok(),
    }
    Ok(())
}
