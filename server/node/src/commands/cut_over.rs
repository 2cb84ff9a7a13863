//! `TANDEM HANDOVER`, and the redirection of clients once a cluster has taken over.
//!
//! ```text
//! BEGIN ─ the tool copies and follows ─ PAUSE ─ it copies the last keys ─ TO ─▶ MOVED
//! ```
//!
//! The pause ends by itself, and `TO` is refused from then on. So a tool that fails or stalls costs the clients under
//! a second, and no write falls between the copy and the redirection.

use super::flow::Flow;
use crate::state::pause::{CutOverPause, Paused};
use crate::state::pause_guard::{COMMANDS_TIMEOUT, PauseGuard};
use crate::state::server::Server;
use anyhow::{Context as _, Result, ensure};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::base::random::random_hex;
use tandem_instance::caller::Caller;
use tandem_instance::succession::KEY;
use tandem_merge::NEVER;
use tandem_proto::admin::CutOverCommand;
use tandem_proto::reply::{Protocol, Reply, encoded};
use tandem_proto::shards::Successor;
use tandem_proto::{Code, Refusal, Value};
use tandem_store::hash::hash_key;
use tandem_store::{Listener as _, SYSTEM, StoreError};
use tokio::task::block_in_place;

const PAUSE_MAX: Duration = Duration::from_millis(800);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn run(server: &Arc<Server>, client: u64, command: CutOverCommand) -> Flow {
    let server = Arc::clone(server);
    Flow::Spawn(Box::pin(async move {
        let answer =
            block_in_place(|| answer(&server, &format!("tandem:hand-over:{client}:"), command));
        encoded(Protocol::Resp2, |reply| match answer {
            Ok(value) => write(&value, reply),
            Err(error) => reply.error_display(format_args!("ERR {error:#}")),
        })
    }))
}

/// `prefix` begins the names of this client's pauses. Blocks.
fn answer(server: &Arc<Server>, prefix: &str, command: CutOverCommand) -> Result<Value> {
    let _step = server.instance.succession.step.lock();
    let (instance, successor) = (&server.instance, server.instance.succession.successor());
    ensure!(
        instance.is_writable(),
        "this instance is not a master; use its primary"
    );
    let is_alone = instance.meta().groups().len() <= 1 && !instance.catalog.is_in_use();
    ensure!(
        matches!(command, CutOverCommand::Status | CutOverCommand::Undo)
            || (is_alone && !instance.shards.is_enabled() && !instance.import.is_active()),
        "only a single master without duplications and imports can hand over its keys"
    );
    match command {
        CutOverCommand::Status => return Ok(Value::Bulk(serde_json::to_vec(&successor)?)),
        CutOverCommand::Scripts => {
            let bodies = server.scripts.loaded().into_iter();
            return Ok(Value::Array(bodies.map(Value::Bulk).collect()));
        }
        CutOverCommand::Undo => store(server, None)?,
        _ if instance.succession.is_complete() => anyhow::bail!("a cluster has taken over already"),
        CutOverCommand::Begin(cluster) => {
            // Another tool must not complete it with the address of its own cluster.
            server.cut_over.lock().take();
            store(
                server,
                Some(&Successor {
                    cluster,
                    address: None,
                }),
            )?;
        }
        CutOverCommand::Pause => {
            let name = pause(server, format!("{prefix}{}", random_hex(16)))?;
            return Ok(Value::Bulk(name.into_bytes()));
        }
        CutOverCommand::To(address) => {
            let pause = server
                .cut_over
                .lock()
                .take_if(|it| it.name.starts_with(prefix));
            let pause = pause.filter(|it| it.origin == instance.current_origin());
            let _pause = pause.context("the pause has ended; try again")?;
            let mut successor = successor.context("no cut-over has begun")?;
            successor.address = Some(address);
            store(server, Some(&successor))?;
            tracing::info!(cluster = successor.cluster, "a cluster has taken over");
        }
    }
    Ok(Value::Simple("OK".into()))
}

fn pause(server: &Arc<Server>, name: String) -> Result<String> {
    let (instance, end) = (&server.instance, Instant::now() + PAUSE_MAX);
    *server.cut_over.lock() = Some(CutOverPause {
        name: name.clone(),
        origin: instance.current_origin(),
        _guard: Box::new(PauseGuard::new(Arc::clone(server), Paused::Writes)),
    });
    let (held, own) = (Arc::clone(server), name.clone());
    server.spawn(async move {
        tokio::time::sleep_until(end.into()).await;
        held.cut_over.lock().take_if(|it| it.name == own);
    });
    ensure!(
        server.await_commands(PAUSE_MAX) && !server.scripts.is_busy(),
        "a command is still running; try again"
    );
    server
        .tracker
        .changed(hash_key(name.as_bytes()), name.as_bytes());
    Ok(name)
}

/// Stores the successor, and waits until that is on disk and committed.
fn store(server: &Server, successor: Option<&Successor>) -> Result<()> {
    let (instance, value) = (
        &server.instance,
        successor.map(serde_json::to_vec).transpose()?,
    );
    let system = instance.store.open_stored(SYSTEM)?;
    let mut locked = system.lock_one(KEY, instance.clock.now())?;
    locked.own().ok_or(StoreError::NotWriter)?;
    let ((), effects) = locked.draft(|draft| match &value {
        Some(value) => draft.set(KEY, value, NEVER),
        None => drop(draft.delete(KEY)),
    })?;
    locked.commit(&effects)?;
    drop(locked);
    instance.succession.refresh(&instance.store)?;
    system.flush_all()?;
    server.instance.announce_log();
    system.make_durable()?;
    instance.logs.announce_durable();
    let is_committed = system.await_committed(system.last_record(), COMMANDS_TIMEOUT, || {
        instance.is_writable()
    });
    ensure!(
        is_committed,
        "no majority has confirmed it; see TANDEM HANDOVER STATUS"
    );
    Ok(())
}

/// Returns the error that sends a client to the cluster, if one has taken over.
pub(crate) fn moved(server: &Server, slot: u16) -> Option<Refusal> {
    let instance = &server.instance;
    Some(match instance.succession.destination(&instance.store)? {
        (_, false) if instance.is_writable() => {
            Refusal::fixed(Code::TryAgain, "a cluster is taking over the keys")
        }
        (address, _) => Refusal::new(Code::Moved, format!("{slot} {address}")),
    })
}

/// Lets the cluster answer a subcommand of `CLUSTER`, so that clients can keep this address as their seed.
pub(super) fn relay(server: &Arc<Server>, args: &[&[u8]], protocol: Protocol) -> Option<Flow> {
    let (address, _) = server
        .instance
        .succession
        .destination(&server.instance.store)?;
    let (server, args): (_, Vec<Vec<u8>>) = (
        Arc::clone(server),
        args.iter().map(|it| it.to_vec()).collect(),
    );
    Some(Flow::Spawn(Box::pin(async move {
        let mut caller = Caller::new(address, None);
        let answer = async {
            if protocol == Protocol::Resp3 {
                caller
                    .call(&server.instance, &["HELLO", "3"], CALL_TIMEOUT)
                    .await?;
            }
            caller.call(&server.instance, &args, CALL_TIMEOUT).await
        };
        let answer = answer.await;
        encoded(protocol, |reply| match answer {
            Ok(value) => write(&value, reply),
            Err(error) => match error.refusal() {
                Some(refusal) => reply.refusal(refusal),
                None => reply.refusal(&Refusal::new(Code::ClusterDown, &error)),
            },
        })
    })))
}

/// Writes a value of the kinds that `CLUSTER` and `HANDOVER` return.
fn write(value: &Value, reply: &mut Reply<'_>) {
    match value {
        Value::Integer(number) => reply.integer(*number),
        Value::Simple(text) => reply.simple(text),
        Value::Verbatim { format, text } => reply.verbatim(*format, text),
        Value::Bulk(bytes) => reply.bulk(bytes),
        Value::Array(elements) => {
            reply.array(elements.len());
            for element in elements {
                write(element, reply);
            }
        }
        Value::Map(pairs) => {
            reply.map(pairs.len());
            for (name, value) in pairs {
                write(name, reply);
                write(value, reply);
            }
        }
        _ => reply.null(),
    }
}
