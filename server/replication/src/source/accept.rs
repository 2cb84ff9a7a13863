//! The source's side of links: listener, handshake, and one task per receiver.

use super::error::SendError;
use super::sender::Sender;
use crate::exchanges::audit;
use crate::exchanges::overruled;
use crate::handshake::admission::{self, Admitted, Purpose};
use crate::handshake::copies;
use crate::handshake::messages::{local, remember_as_source, welcome};
use crate::handshake::rivals;
use crate::handshake::swaps;
use crate::peers::call_transport;
use crate::receiver::handover;
use crate::repair;
use crate::state::downstream::Downstream;
use crate::state::shared::{Settings, Shared};
use crate::transport::medium::Medium;
use crate::transport::wire::{WireError, write_bytes, write_message};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::machine::now;
use tandem_instance::base::tasks::boxed;
use tandem_instance::base::unauthenticated::{Bounds, ConnectionLimiter, Permit};
use tandem_instance::identity::Target;
use tandem_instance::socket;
use tandem_instance::socket::Socket;
use tandem_link::freshness::Scope;
use tandem_link::handshake::decide;
use tandem_link::source::{Receiver, SourceSession, check_not_cloned};
use tandem_link::{FullMode, Hello, Message, Refusal, RefuseCode, Verdict, Welcome};
use tandem_proto::status::LinkKind;
use tandem_proto::{Epoch, StoredDatabase};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// Timeout for the last message to a receiver.
const LAST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the message that ends an established link.
const BYE_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for the TLS handshake.
const TLS_TIMEOUT: Duration = Duration::from_secs(5);
/// Limits of connections before the hello.
pub(crate) const UNAUTHENTICATED_LIMITS: Bounds = Bounds {
    total: 256,
    per_address: 64,
};
/// Largest number of receivers.
const RECEIVERS_MAX: usize = 256;

/// Accepts connections until the task is dropped.
pub(crate) async fn listen(shared: Arc<Shared>, listener: TcpListener) {
    let limiter = ConnectionLimiter::new("link", UNAUTHENTICATED_LIMITS);
    loop {
        match listener.accept().await {
            Ok((socket, address)) => {
                let Some(permit) = limiter.admit(address.ip()) else {
                    continue;
                };
                let shared = Arc::clone(&shared);
                tokio::spawn(boxed(async move {
                    if let Err(error) = serve(&shared, socket, address, permit).await {
                        tracing::debug!(%address, error = &error as &dyn std::error::Error, "receiver left");
                    }
                }));
            }
            Err(error) => {
                if let Some(omitted) = shared.refusals.admit() {
                    let error = &error as &dyn std::error::Error;
                    tracing::warn!(error, omitted, "link not accepted");
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

async fn serve(
    shared: &Arc<Shared>,
    socket: TcpStream,
    address: SocketAddr,
    mut permit: Permit,
) -> Result<(), WireError> {
    shared.check_not_cut()?;
    let settings = shared.settings();
    let is_encrypted = shared.instance.config.read().links_use_certificates();
    let begun = permit.hold(timeout(
        TLS_TIMEOUT,
        socket::accept(&shared.instance, socket, is_encrypted),
    ));
    let Some(begun) = begun.await else {
        return Ok(());
    };
    let socket = begun.map_err(|_| WireError::Silent(TLS_TIMEOUT))??;
    let (mut socket, admitted) =
        admission::accept(shared, &settings, socket, address, &mut permit).await?;
    let Admitted { purpose, access } = match admitted {
        Ok(admitted) => admitted,
        Err(refusal) => return refuse(shared, &mut socket, address, refusal).await,
    };
    let serving = async {
        match purpose {
            Purpose::Repair(request) => repair::serve(shared, &request, &mut socket).await,
            Purpose::Calls(first) => {
                drop(permit);
                Box::pin(call_transport::serve(shared, first, &mut socket, address)).await
            }
            Purpose::Link(hello) => {
                Box::pin(serve_link(
                    shared,
                    &settings,
                    (socket, address),
                    *hello,
                    permit,
                ))
                .await
            }
        }
    };
    tokio::select! {
        served = serving => served,
        () = admission::until_revoked(shared, access) => {
            tracing::info!(%address, "link closed, because the credentials have changed");
            Ok(())
        }
    }
}

async fn refuse(
    shared: &Shared,
    socket: &mut Socket,
    address: SocketAddr,
    refusal: Refusal,
) -> Result<(), WireError> {
    if let Some(omitted) = shared.refusals.admit() {
        let reason = refusal.reason.as_str();
        tracing::info!(%address, reason, omitted, "receiver refused");
    }
    write_message(socket, &Message::Refuse(refusal), LAST_MESSAGE_TIMEOUT).await
}

async fn serve_link(
    shared: &Arc<Shared>,
    settings: &Settings,
    (mut socket, address): (Socket, SocketAddr),
    hello: Hello,
    permit: Permit,
) -> Result<(), WireError> {
    let checked = copies::check_voter(shared, &hello.instance_id, hello.run).await;
    let decide = |()| tokio::task::block_in_place(|| answer(shared, settings, &hello));
    let answer = match checked.and_then(decide) {
        Ok(answer) => answer,
        Err(refusal) => return refuse(shared, &mut socket, address, refusal).await,
    };
    drop(permit);
    let host = if hello.host.is_empty() {
        address.ip().to_string()
    } else {
        hello.host.clone()
    };
    if hello.kind == LinkKind::Replica {
        shared.instance.expect_failover();
        shared.repair.note_replica(Target {
            host: host.clone(),
            port: hello.port,
        });
    }
    fetch_if_ahead(shared, &hello, &answer.welcome, &host);
    let frame = Message::Welcome(Box::new(answer.welcome.clone())).to_handshake(hello.version);
    write_bytes(&mut socket, &frame, settings.timeout).await?;
    serve_connection(shared, settings, socket, &Arc::new(hello), &answer, host).await
}

/// Answer to a receiver. `cluster_id` is the data set that this instance belongs to; the welcome of a handover may name
/// another one.
struct HelloOutcome {
    welcome: Welcome,
    cluster_id: String,
}

/// Decides about a hello, and stores the decision if necessary.
fn answer(shared: &Shared, settings: &Settings, hello: &Hello) -> Result<HelloOutcome, Refusal> {
    copies::check_replica(shared, hello)?;
    let instance = &shared.instance;
    check_not_ahead_of_promotion(instance, hello)?;
    let meta = instance.meta();
    let held = hello.databases.iter();
    let held = held.map(|held| (held.number, &held.origins, &held.vv));
    if hello.kind == LinkKind::Peer {
        let reservations = &shared.endpoint.reservations;
        reservations.check_removed(hello.server_id, held.clone())?;
        swaps::check_peer(&instance.store, held.clone())?;
    }
    instance
        .level
        .check_receiver(&instance.store, hello.version)?;
    let decision = decide(hello, &local(&meta, &meta.peer_ids()));
    if let Err(refusal) = &decision
        && refusal.code == RefuseCode::Superseded
        && let Err(error) = instance.update(|meta| meta.epoch = meta.epoch.max(hello.epoch))
    {
        tracing::error!(
            error = &error as &dyn std::error::Error,
            "epoch not persisted"
        );
    }
    let decision = decision?;
    rivals::check(shared, hello)?;
    check_not_cloned(&instance.store, shared.own(), held)
        .inspect_err(|refusal| shared.stop_cloned(&refusal.reason))?;
    let failed =
        |error: &dyn std::error::Error| Refusal::new(RefuseCode::Failed, error.to_string());
    remember_as_source(instance, hello, &decision).map_err(|error| failed(&error))?;
    if hello.kind == LinkKind::Replica && instance.awaits_first_copy() {
        let text = "the source is a new replica, and has not received its own data yet";
        return Err(Refusal::new(RefuseCode::Busy, text));
    }
    if shared.receivers.lock().len() >= RECEIVERS_MAX {
        let text = format!("{RECEIVERS_MAX} receivers are served already; chain some of them");
        return Err(Refusal::new(RefuseCode::Busy, text));
    }
    let welcome = welcome(shared, settings, hello, &decision).map_err(|error| failed(&error))?;
    let cluster_id = if decision.agree {
        decision.cluster_id
    } else {
        meta.cluster_id
    };
    Ok(HelloOutcome {
        welcome,
        cluster_id,
    })
}

/// Puts off a replica that names the epoch for which this instance stands, until that epoch is stored here. Noting it as
/// one that the group has reached would make the promotion fail.
fn check_not_ahead_of_promotion(instance: &Instance, hello: &Hello) -> Result<(), Refusal> {
    if hello.kind != LinkKind::Replica || !instance.elections.is_promoting() {
        return Ok(());
    }
    let standing = instance.quorum.standing();
    let meta = instance.meta();
    let is_own_epoch =
        standing.promised.epoch == hello.epoch && standing.promised_to == meta.instance_id;
    if is_own_epoch && hello.epoch > meta.epoch {
        let text = format!("it is still storing its promotion to epoch {}", hello.epoch);
        return Err(Refusal::new(RefuseCode::Busy, text));
    }
    Ok(())
}

/// Fetches the records that only a replica has: if it is ahead of its primary, the primary dials
/// it.
fn fetch_if_ahead(shared: &Arc<Shared>, hello: &Hello, welcome: &Welcome, host: &str) {
    let ahead = |number: StoredDatabase| {
        let held = hello.databases.iter().find(|held| held.number == number)?;
        let answer = welcome
            .databases
            .iter()
            .find(|answer| answer.number == number)?;
        let foreign = match &answer.verdict {
            Verdict::Refused(refusal) => refusal.code == RefuseCode::Foreign,
            _ => false,
        };
        let given_up = held.requested_resync == Some(FullMode::Overwrite);
        (!foreign && !given_up && held.is_ahead_of(answer)).then_some(())
    };
    let same_group = hello.server_id == welcome.server_id;
    let wanted = hello
        .databases
        .iter()
        .filter(|held| held.requested_resync != Some(FullMode::Overwrite))
        .any(|held| ahead(held.number).is_some());
    let is_primary = shared.instance.is_writable() || shared.instance.quorum.leading().is_some();
    if hello.kind == LinkKind::Replica && same_group && wanted && is_primary {
        let target = Target {
            host: host.to_owned(),
            port: hello.port,
        };
        handover::in_background(shared, target);
    }
}

async fn serve_connection(
    shared: &Arc<Shared>,
    settings: &Settings,
    mut socket: Socket,
    hello: &Arc<Hello>,
    answer: &HelloOutcome,
    host: String,
) -> Result<(), WireError> {
    let welcome = &answer.welcome;
    let (store, endpoint) = (&shared.instance.store, &shared.endpoint);
    let owner = endpoint.reservations.attach(store, hello, welcome);
    let receiver = Arc::new(Receiver::new(hello, host, owner, now()));
    let said = (hello, welcome);
    let session = SourceSession::begin(store, endpoint, &receiver, said, settings.source, now());
    let session = match session {
        Ok(session) => session,
        Err(error) => {
            let message = Message::Bye {
                reason: error.to_string(),
            };
            return write_message(&mut socket, &message, LAST_MESSAGE_TIMEOUT).await;
        }
    };
    let downstream = Downstream::new(&shared.instance, Arc::clone(&receiver), hello, Scope::All);
    let downstream = Arc::new(downstream);
    let medium = Medium::accepted(socket)?;
    let mut sender = Sender::new(shared, settings, &downstream, session, medium);
    let bye = attend(shared, &downstream, hello, answer, Box::pin(sender.run())).await;
    sender.end(&bye, BYE_TIMEOUT).await
}

/// Lists the receiver, and runs `exchange` with the link's other duties until one ends. Returns the last message.
async fn attend(
    shared: &Arc<Shared>,
    downstream: &Arc<Downstream>,
    hello: &Hello,
    answer: &HelloOutcome,
    exchange: impl Future<Output = Result<(), SendError>>,
) -> Message<'static> {
    let receiver = &downstream.receiver;
    let entered = enter(shared, downstream);
    tracing::info!(
        kind = ?receiver.kind,
        host = receiver.host.as_str(),
        port = receiver.port,
        instance = receiver.instance_id.as_str(),
        "receiver attached"
    );
    let reason = tokio::select! {
        ended = exchange => ended.err().map(|error| error.to_string()),
        reason = downstream.closed() => Some(reason),
        never = Box::pin(audit::run(shared, downstream, &answer.welcome)) => match never {},
        never = Box::pin(overruled::serve(shared, downstream)) => match never {},
        reason = until_rejected(shared, hello, answer) => Some(reason),
    };
    drop(entered);
    let reason = reason.unwrap_or_default();
    tracing::info!(
        kind = ?receiver.kind,
        instance = receiver.instance_id.as_str(),
        reason = reason.as_str(),
        "receiver detached"
    );
    Message::Bye { reason }
}

/// Removes the receiver from the list when the link ends.
struct Entered<'s>(&'s Shared, Arc<Downstream>);

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        self.0
            .receivers
            .lock()
            .retain(|other| !Arc::ptr_eq(other, &self.1));
    }
}

/// Adds the receiver to the list, and closes an older link of the same instance and kind.
fn enter<'s>(shared: &'s Shared, downstream: &Arc<Downstream>) -> Entered<'s> {
    let mut list = shared.receivers.lock();
    let new = &downstream.receiver;
    for older in list.iter() {
        let known = &older.receiver;
        if known.instance_id == new.instance_id && known.kind == new.kind {
            older.close("replaced by a newer link of the same instance");
        }
    }
    list.push(Arc::clone(downstream));
    Entered(shared, Arc::clone(downstream))
}

/// Resolves when this instance has changed so that it would refuse the link or belongs to another
/// data set.
async fn until_rejected(shared: &Shared, hello: &Hello, answer: &HelloOutcome) -> String {
    loop {
        let generation = shared.instance.generation();
        let meta = shared.instance.meta();
        if meta.cluster_id != answer.cluster_id {
            return "the id of the data set has changed".to_owned();
        }
        if meta.server_id != answer.welcome.server_id {
            return format!("its server id is {} now", meta.server_id);
        }
        // The hello is outdated. Agreements made since then are no reason to refuse it.
        let now = Hello {
            cluster_id: meta.cluster_id.clone(),
            epoch: Epoch::NONE,
            ..hello.clone()
        };
        if let Err(refusal) = decide(&now, &local(&meta, &meta.peer_ids())) {
            return refusal.reason;
        }
        shared.instance.changed(generation).await;
    }
}
