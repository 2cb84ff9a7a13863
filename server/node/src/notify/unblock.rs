//! Serves blocked clients as soon as a key gets content. The client that has waited longest is
//! served first, before other commands can use the content.

use super::blocked::BlockedRequest;
use super::frontend::Frontend;
use super::keyspace_events::Ran;
use crate::stats::command_log::CommandLogs;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_execute::{Env, execute, time_to_retry};
use tandem_instance::Instance;
use tandem_instance::base::inbox::Message;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::base::random::random_u64;
use tandem_merge::EffectWriter;
use tandem_proto::StoredDatabase;
use tandem_proto::command::{CommandId, CommandSpec, KeyPosition};
use tandem_proto::reply::Reply;
use tandem_store::{Database, Locked, LockedView, Receipt, StoreError};

/// Reply to a blocked client. It can be sent when the log contains the record.
#[derive(Debug)]
pub struct Answer {
    request: Arc<BlockedRequest>,
    reply: Vec<u8>,
    /// How long the command took.
    took: Duration,
    /// Database and record that the reply depends on.
    pub write: (StoredDatabase, Receipt),
}

impl Answer {
    /// Records the command if it was slow, and if its reply is large.
    pub fn log(&self, logs: &CommandLogs) {
        let request = &self.request;
        let args: Vec<&[u8]> = request.args.iter().map(Vec::as_slice).collect();
        let sender = (request.peer, &request.name[..]);
        logs.note_result(self.took, self.reply.len(), &args, sender);
    }

    pub fn send(self) {
        self.request.answer(self.reply, Some(self.write));
    }
}

/// Whether a reply of a blocking command means that there was no content.
pub fn is_nothing(reply: &[u8]) -> bool {
    matches!(reply, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
}

/// Whether a blocked command ends with an error when its key or group is removed.
pub fn fails_on_removal(spec: &CommandSpec) -> bool {
    spec.id == CommandId::XReadGroup
}

/// Reduces the keys of a blocking command to one. The target of a move is kept.
fn narrow<'a>(spec: &CommandSpec, args: &[&'a [u8]], key: &'a [u8]) -> Vec<&'a [u8]> {
    match spec.keys.first().map(|keys| keys.position) {
        Some(KeyPosition::Range {
            first, last: -2, ..
        }) => {
            let (head, tail) = (&args[..first.into()], &args[args.len() - 1..]);
            [head, &[key], tail].concat()
        }
        Some(KeyPosition::Counted { count, .. }) => {
            let (count, keys) = (usize::from(count), spec.keys_in(args).count());
            [&args[..count], &[b"1", key], &args[count + 1 + keys..]].concat()
        }
        Some(KeyPosition::FirstHalf { .. }) => {
            let count = spec.keys_in(args).count();
            let first = args.len() - 2 * count;
            let at = spec.keys_in(args).position(|one| one == key).unwrap_or(0);
            [&args[..first], &[key, args[first + count + at]]].concat()
        }
        _ => args.to_vec(),
    }
}

/// Serves the clients that are blocked on the keys in `ready`, all of which are locked. The lock is
/// only released for commands that need additional keys.
///
/// A failure concerns neither the write that made the keys ready nor the clients that were served before.
pub fn serve<'d>(
    instance: &Instance,
    frontend: &Frontend,
    database: &'d Arc<Database>,
    locked: Locked<'d>,
    ready: Vec<Vec<u8>>,
) -> Vec<Answer> {
    let mut answers = Vec::new();
    if let Err(error) = serve_keys(
        instance,
        frontend,
        database,
        locked,
        ready.into(),
        &mut answers,
    ) {
        let error = &error as &dyn std::error::Error;
        tracing::warn!(
            error,
            "failed to read the keys of blocked clients; they keep waiting"
        );
    }
    answers
}

fn serve_keys<'d>(
    instance: &Instance,
    frontend: &Frontend,
    database: &'d Arc<Database>,
    mut locked: Locked<'d>,
    mut ready: VecDeque<Vec<u8>>,
    answers: &mut Vec<Answer>,
) -> Result<(), StoreError> {
    let mut position = 0;
    while let Some(key) = ready.front().cloned() {
        let next = serve_key(
            instance,
            frontend,
            &mut locked,
            &key,
            &mut position,
            answers,
        )?;
        if matches!(next, Next::Key) {
            ready.pop_front();
            position = 0;
        }
        // A served command may have made more keys ready. They are taken now, as the next lock may not cover them.
        for key in locked.take_ready() {
            if !ready.contains(&key) {
                ready.push_back(key);
            }
        }
        if let Next::Lock(more) = next {
            let now = locked.now();
            drop(locked);
            let keys = ready.iter().chain([&more]).map(Vec::as_slice);
            locked = database.lock_keys(keys, now)?;
        }
    }
    Ok(())
}

/// Next step after a key.
enum Next {
    /// Continue with the next key.
    Key,
    /// Continue with this key, with this additional key locked.
    Lock(Vec<u8>),
}

/// Serves the clients of a key, starting at a position in its wait queue, and advances that position.
fn serve_key(
    instance: &Instance,
    frontend: &Frontend,
    locked: &mut Locked<'_>,
    key: &[u8],
    from: &mut u64,
    answers: &mut Vec<Answer>,
) -> Result<Next, StoreError> {
    let was_shown = locked.is_shown(key)?;
    while let Some((position, client)) = locked.waiter(key, *from) {
        *from = position + 1;
        // Clients for which no content is left are skipped without cost.
        if was_shown && !locked.is_shown(key)? {
            break;
        }
        let Some(request) = frontend.blocked.get(client) else {
            continue;
        };
        let is_refused = (request.is_rw && !instance.routing.serves())
            || (request.spec.is_write()
                && (!instance.is_writable() || instance.import.is_active()));
        if is_refused
            || instance.has_moved(request.selected, locked.number())
            || !(locked.read(|view| has_content(view, key, request.spec))?
                || fails_on_removal(request.spec))
        {
            continue;
        }
        if request.spec.is_write() && is_in_doubt(instance, &request) {
            if frontend.blocked.take(client).is_some() {
                request.repeat();
            }
            continue;
        }
        let args: Vec<&[u8]> = request.args.iter().map(Vec::as_slice).collect();
        if let Err(refusal) = request.authorize(&frontend.users, &args) {
            if frontend.blocked.take(client).is_some() {
                request.answer(format!("-{refusal}\r\n").into_bytes(), None);
            }
            continue;
        }
        let args = narrow(request.spec, &args, key);
        for needed in request.spec.keys_in(&args) {
            if !locked.reach(needed)? {
                *from = position;
                return Ok(Next::Lock(needed.to_vec()));
            }
        }
        let notifier = &frontend.notifier;
        let begun = Instant::now();
        let attempted = locked.read(|view| {
            let before = notifier.snapshot(request.spec, &args, view);
            attempt(instance, view, &request, &args)
                .map(|(reply, effects)| (before, reply, effects))
        });
        let Some(attempted) = attempted.transpose() else {
            schedule_retry(instance, locked, &request, position, &args)?;
            continue;
        };
        if frontend.blocked.take(client).is_none() {
            continue;
        }
        let committed = attempted
            .and_then(|(before, reply, effects)| Ok((before, reply, locked.commit(&effects)?)));
        match committed {
            Ok((before, reply, Some(receipt))) => {
                if let Some(before) = before {
                    let ran = Ran {
                        database: locked.number(),
                        spec: request.spec,
                        args: &args,
                        has_changed: true,
                    };
                    notifier.publish_if_read(locked.read(|view| ran.events(&before, view)));
                }
                answers.push(Answer {
                    request: Arc::clone(&request),
                    reply,
                    took: begun.elapsed(),
                    write: (locked.number(), receipt),
                });
            }
            // An error, such as a target of the wrong type.
            Ok((_, reply, None)) => request.answer(reply, None),
            Err(_) if instance.has_moved(request.selected, locked.number()) => request.repeat(),
            Err(error @ StoreError::Closed(_)) => {
                request.answer(format!("-READONLY {error}\r\n").into_bytes(), None);
            }
            Err(error) => request.answer(format!("-ERR {error}\r\n").into_bytes(), None),
        }
    }
    Ok(Next::Key)
}

/// Tells the worker of a blocked `XREADGROUP` when to retry, because pending entries can be claimed by then.
fn schedule_retry(
    instance: &Instance,
    locked: &mut Locked<'_>,
    request: &BlockedRequest,
    position: u64,
    args: &[&[u8]],
) -> Result<(), StoreError> {
    let wall_ms = instance.clock.present().wall_ms;
    if let Some(time) =
        locked.read(|view| time_to_retry(request.spec, args, &view.draft(), wall_ms))?
    {
        let retry = Message::RetryAt(request.ticket, position, Instant::now() + time);
        request.inbox.send(retry);
    }
    Ok(())
}

/// Whether a blocked client may have left unnoticed, while this instance was unreachable.
fn is_in_doubt(instance: &Instance, request: &BlockedRequest) -> bool {
    let (tenure, now_ms) = (&instance.tenure, uptime_ms());
    tenure.is_replaceable()
        && now_ms > request.since_ms + tenure.timeout_ms()
        && (request.inbox.has_stalled(now_ms) || tenure.has_lapsed(now_ms))
}

/// Whether a key has content for a command.
fn has_content(view: &LockedView<'_, '_>, key: &[u8], spec: &CommandSpec) -> bool {
    view.draft().kind(key) == tandem_execute::kind_of(spec.group)
}

/// Runs a blocked command. Returns `None` if it has to keep waiting.
fn attempt(
    instance: &Instance,
    view: &LockedView<'_, '_>,
    request: &BlockedRequest,
    args: &[&[u8]],
) -> Option<(Vec<u8>, EffectWriter)> {
    let mut draw = random_u64;
    let mut env = Env {
        now: view.now(),
        wall_ms: instance.clock.present().wall_ms,
        concurrency: instance.concurrency(),
        writer: instance.writer_tag(),
        style: tandem_execute::Style::USUAL,
        random: &mut draw,
    };
    let (mut bytes, mut effects) = (Vec::new(), EffectWriter::default());
    let mut reply = Reply::new(&mut bytes, request.protocol);
    let mut draft = view.draft();
    execute(request.spec, args, &mut draft, &mut env, &mut reply);
    draft.finish(&mut effects);
    (!is_nothing(&bytes)).then_some((bytes, effects))
}

/// Serves clients that are blocked on keys which other instances or background work have changed.
pub fn serve_ready(
    instance: &Instance,
    frontend: &Frontend,
    database: &Arc<Database>,
) -> Result<(), StoreError> {
    let ready = database.take_ready();
    if ready.is_empty() {
        return Ok(());
    }
    let now = instance.clock.present().now;
    let locked = database.lock_keys(ready.iter().map(Vec::as_slice), now)?;
    let answers = serve(instance, frontend, database, locked, ready);
    let Some(last) = answers.iter().map(|answer| answer.write.1.lsn).max() else {
        return Ok(());
    };
    // After a failure, each connection holds its reply back until the log is written.
    let flushed = database.begin_flush(last);
    instance.announce_log();
    answers.into_iter().for_each(Answer::send);
    flushed
}
