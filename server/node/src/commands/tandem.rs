//! `TANDEM`: parses the subcommand, and runs those for the status, roles, links and imports.

use super::flow::Flow;
use super::replication::LINKS_NOT_UP;
use super::{bulk, conflicts, key_changes, quorum, rw, shards};
use crate::import::control::Control;
use crate::import::error::ImportError;
use crate::report::status::{full_status, status};
use crate::state::server::Server;
use crate::state::session::Session;
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_client::url::Url;
use tandem_instance::RoleError;
use tandem_instance::base::inbox::Message;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::identity::Target;
use tandem_instance::import_state::{Source, Verification};
use tandem_link::backup::Request;
use tandem_proto::admin::{AdminCommand, Context, ImportCommand, ParseError, Peer};
use tandem_proto::reply::Reply;
use tandem_proto::status::InstanceStatus;
use tandem_proto::{Epoch, Refusal, ServerId};
use tandem_replication::Links;
use tandem_replication::links::removal;
use tandem_replication::quorum::charter::dissolve;
use tandem_replication::quorum::listed::Initiative;
use tandem_replication::quorum::step_down::step_down;
use tokio::task::block_in_place;

/// Default timeout for collecting records before a promotion.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn run(
    server: &Arc<Server>,
    session: &mut Session,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Flow {
    session.route.is_tool = true;
    if let Some(request) = Request::parse(&args[1..]) {
        return bulk::download(server, session, request);
    }
    if args[1].eq_ignore_ascii_case(b"conflicts") {
        conflicts::run(server, session, args, reply);
        return Flow::Next;
    }
    administer(server, session, args, reply)
}

/// Runs an [`AdminCommand`].
fn administer(
    server: &Arc<Server>,
    session: &mut Session,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Flow {
    use AdminCommand as Command;
    use ParseError::{BulkUsage, NoSuchDatabase, NoSuchSlice, RwUsage};
    let instance = &server.instance;
    let context = Context {
        server_id: instance.meta().server_id,
        database_count: instance.store.count(),
    };
    // Only `RW` and the bulk subcommands work before the links have started.
    match (Command::parse(&args[1..], context), server.links()) {
        (Ok(Command::Bulk(command)), _) => return bulk::run(server, session, command),
        (Ok(Command::Rw(command)), _) => return rw::run(server, Ok(command), reply),
        (Err(RwUsage), _) => return rw::run(server, Err(RwUsage), reply),
        (Err(error @ (BulkUsage | NoSuchSlice | NoSuchDatabase(_))), _) | (Err(error), Some(_)) => {
            reply.error_display(error);
        }
        (_, None) => reply.refusal(&LINKS_NOT_UP),
        (Ok(Command::Status), Some(links)) => json(&status(server, links), reply),
        (Ok(Command::FullStatus), Some(links)) => json(&full_status(server, links), reply),
        (Ok(Command::Probe { hang_timeout_ms }), Some(links)) => {
            let tenure = &instance.tenure;
            tenure.with(|it| it.probed(hang_timeout_ms, uptime_ms()));
            json(&status(server, links), reply);
        }
        (
            Ok(Command::Promote {
                epoch,
                from,
                timeout,
            }),
            Some(links),
        ) => return promote(server, links, epoch, from, timeout),
        (Ok(Command::Quorum(command)), Some(links)) => return quorum::run(server, links, command),
        (Ok(Command::Shards(command)), Some(links)) => {
            return shards::run(server, &links.shared, session, command, reply);
        }
        (Ok(Command::CutOver(command)), _) => {
            return super::cut_over::run(server, session.id, command);
        }
        (Ok(Command::KeyChanges(command)), _) => {
            return key_changes::run(server, session.id, command);
        }
        (Ok(Command::Demote { epoch }), _) => return demote(server, epoch),
        (Ok(Command::Follow { epoch, primary }), Some(links)) => {
            return store(links, move |it| it.follow(epoch, primary));
        }
        (Ok(Command::Peer { address, server_id }), Some(links)) => {
            let peer = Peer {
                target: address,
                server_id,
                password: None,
            };
            return store(links, |it| it.set_peers(vec![peer]));
        }
        (Ok(Command::Peers(peers)), Some(links)) => return store(links, |it| it.set_peers(peers)),
        (Ok(Command::Members(ids)), _) => {
            return write(instance, |it| it.update(|meta| meta.members = ids));
        }
        (
            Ok(Command::Remove {
                server_id,
                is_forced,
            }),
            Some(links),
        ) => return remove(server, links, server_id, is_forced),
        (Ok(Command::Resync { server_id }), Some(links)) => {
            return store(links, move |it| it.resync(server_id));
        }
        (Ok(Command::Instances(ids)), Some(links)) => {
            return write(links, move |it| it.set_siblings(&ids));
        }
        (Ok(Command::LateWrites(is_on)), _) => {
            return write(instance, move |it| it.expect_late_writes(is_on));
        }
        (Ok(Command::Await(is_on)), _) => {
            return write(instance, move |it| it.announce_copy(is_on));
        }
        (Ok(Command::Meet(addresses)), _) => {
            server.instance.neighbours.meet(addresses);
            reply.ok();
        }
        (Ok(Command::Disconnect), _) => tell_workers(server, || Message::Disconnect, reply),
        (Ok(Command::Drain), _) => tell_workers(server, || Message::Drain, reply),
        (Ok(Command::Recall { age_ms }), _) => {
            tell_workers(server, || Message::Recall(age_ms.clone()), reply);
        }
        (Ok(Command::Import(command)), _) => {
            reply.ok_or_error(import(server, command).map_err(Refusal::from));
        }
    }
    Flow::Next
}

fn tell_workers(server: &Server, message: impl Fn() -> Message, reply: &mut Reply<'_>) {
    server.send_all(&message);
    reply.ok();
}

fn json(status: &InstanceStatus, reply: &mut Reply<'_>) {
    reply.bulk(&serde_json::to_vec(status).unwrap_or_default());
}

/// Runs a change that writes the identity file.
fn store<T: Send + Sync + 'static, E: Display>(
    subject: &Arc<T>,
    change: impl FnOnce(&T) -> Result<(), E> + Send + 'static,
) -> Flow {
    let subject = Arc::clone(subject);
    Flow::syncing(move |reply| reply.ok_or_error(change(&subject)))
}

/// Like [`store`], for a change that only the disk can refuse.
fn write<T: Send + Sync + 'static>(
    subject: &Arc<T>,
    change: impl FnOnce(&T) -> io::Result<()> + Send + 'static,
) -> Flow {
    store(subject, |it| change(it).map_err(Refusal::err))
}

fn import(server: &Arc<Server>, command: ImportCommand) -> Result<(), ImportError> {
    let mut control = Control::lock(server);
    match command {
        ImportCommand::Start {
            source,
            replaces,
            is_encrypted,
            credentials,
        } => {
            let source = Source {
                target: source,
                credentials: Some(credentials),
                is_encrypted,
                verification: Verification::Configured,
            };
            control.start(source, replaces)
        }
        ImportCommand::StartAt { url, replaces } => {
            let url: Url = url.expose().parse()?;
            if url.database.is_some_and(|number| number > 0) {
                return Err(ImportError::OneDatabase);
            }
            control.start(Source::at(url), replaces)
        }
        ImportCommand::Stop { is_forced } => control.cut_over(is_forced),
    }
}

/// Fetches the records that only the group has, then removes it.
fn remove(server: &Arc<Server>, links: &Arc<Links>, server_id: ServerId, is_forced: bool) -> Flow {
    let (server, links) = (Arc::clone(server), Arc::clone(links));
    Flow::Spawn(Box::pin(async move {
        let removed = removal::remove(&server.instance, &links, server_id, is_forced).await;
        quorum::encode(removed.map(|()| None))
    }))
}

/// Stops accepting writes. The leader of a quorum commits its last ones first.
fn demote(server: &Arc<Server>, epoch: Epoch) -> Flow {
    let server = Arc::clone(server);
    Flow::Spawn(Box::pin(async move {
        // The voters may have elected since the sender looked.
        let seen = server.instance.quorum.promised().epoch;
        if epoch < seen && server.instance.quorum.is_bound() {
            return quorum::encode(Err(RoleError::Stale { asked: epoch, seen }));
        }
        let _promoting = server.instance.elections.begin_promotion();
        let _leaving = match server.instance.quorum.leading() {
            Some(_) => Some(step_down(&server.as_node()).await),
            None => None,
        };
        let stored = block_in_place(|| server.instance.demote(Some(epoch)));
        quorum::encode(stored.map(|()| None).map_err(Refusal::err))
    }))
}

/// Collects the records of the instances in `from`, then accepts writes in Async mode.
fn promote(
    server: &Arc<Server>,
    links: &Arc<Links>,
    epoch: Epoch,
    from: Vec<Target>,
    timeout: Option<Duration>,
) -> Flow {
    if server.instance.has_listed_voters() {
        return quorum::promote_listed(server, links, Initiative::Server, Some(epoch));
    }
    let (server, links) = (Arc::clone(server), Arc::clone(links));
    Flow::Spawn(Box::pin(async move {
        let (instance, begun) = (&server.instance, Instant::now());
        let timeout = timeout.unwrap_or(PROMOTION_TIMEOUT);
        let collected = links.collect(from, timeout).await.records;
        let _turn = match instance.quorum.promised().epoch {
            Epoch::NONE => None,
            _ => Some(instance.promoting.lock().await),
        };
        let _promoting = instance.elections.begin_promotion();
        if let Err(error) = dissolve(&links, epoch).await {
            return quorum::encode(Err(error));
        }
        let _leaving = match instance.quorum.leading() {
            Some(term) if term.epoch < epoch => Some(step_down(&server.as_node()).await),
            _ => None,
        };
        let promoted = block_in_place(|| instance.become_writer(epoch));
        quorum::encode(
            promoted.map(|_| Some(quorum::describe_promotion(&server, collected, begun))),
        )
    }))
}
