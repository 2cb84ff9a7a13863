//! The receiver's side of one connection.
//!
//! ```text
//! socket ─ reader ─▶ queue (bounded in bytes) ─▶ applier thread ─▶ acks ─▶ writer ─ socket
//! ```
//!
//! The applier thread of a replica also runs the reader and the writer while it keeps up (`transport::shortcut`).

use super::apply::{Applier, ApplyError, withheld_by};
use super::read_write::Transport;
use crate::exchanges::audit::answer_questions;
use crate::exchanges::level;
use crate::exchanges::overruled::{self, Exchange};
use crate::exchanges::questions;
use crate::handshake::authenticate::{HandshakeError, introduce};
use crate::handshake::messages::{Adoption, Agreed, hello};
use crate::handshake::rivals;
use crate::peers::call_transport::{card_only, send};
use crate::state::refill::Refill;
use crate::state::shared::{Settings, Shared};
use crate::state::spares::{SourceInfo, Spare};
use crate::state::upstream::Upstream;
use crate::transport::queue::{QUEUE_FRAMES, Queue, TransportError};
use crate::transport::shared_socket::{SharedSocket, SharedStream};
use crate::transport::shared_task::SharedTask;
use crate::transport::shortcut::{Shortcut, attend};
use crate::transport::wire::{WireError, read_frame, within, write_bytes, write_message};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tandem_config::LINK_PORT_OFFSET;
use tandem_instance::base::machine::now;
use tandem_instance::base::threads::applying_threads;
use tandem_instance::identity::{StoredRole, Target};
use tandem_instance::socket;
use tandem_instance::socket::Socket;
use tandem_link::freshness::Scope;
use tandem_link::handshake::check_welcome;
use tandem_link::message::FRAME_BYTES_MAX;
use tandem_link::receiver::{self, ACK_PERIOD_MS, Acks, ReceiveError};
use tandem_link::source::check_not_cloned;
use tandem_link::{FullMode, Message, ReceiverSession, Refusal, RefuseCode, Verdict};
use tandem_merge::history::Refused;
use tandem_proto::status::{LinkKind, LinkState};
use tandem_store::{Crew, StoreError};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Mutex, mpsc};
use tokio::time::{sleep, timeout};
use tokio_util::either::Either;

/// Timeout for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// End of a connection.
#[derive(Debug)]
pub(crate) struct LinkEnd {
    pub(crate) state: LinkState,
    pub(crate) reason: String,
    /// Whether the handshake has succeeded.
    pub(crate) worked: bool,
    /// Whether the connection was refused, which means that the process has ended.
    pub(crate) is_gone: bool,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error("failed to connect to {target}: {reason}")]
    Connect {
        target: String,
        reason: String,
        is_gone: bool,
    },
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Apply(#[from] ApplyError),
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error("waiting for another source to complete an interrupted full resync")]
    Resyncing,
    #[error("asking for a full resync, because {0}")]
    Damaged(String),
    #[error("failed to store the result of the handshake: {0}")]
    Persist(std::io::Error),
}

impl From<HandshakeError> for Failure {
    fn from(error: HandshakeError) -> Self {
        match error {
            HandshakeError::Wire(error) => Self::Wire(error),
            HandshakeError::Refused(refusal) => Self::Refused(refusal),
        }
    }
}

/// Runs a connection until it ends.
pub(crate) async fn run(shared: &Arc<Shared>, upstream: &Arc<Upstream>) -> LinkEnd {
    let mut contact = HandshakeState::default();
    let ended = session(shared, upstream, &mut contact).await;
    if let Err(failure) = &ended
        && let Some(refill) = upstream.refill.lock().as_mut()
    {
        refill.link_lost(&shared.instance, &failure.to_string());
    }
    let HandshakeState { worked, is_trusted } = contact;
    match ended {
        Ok(()) => LinkEnd {
            state: LinkState::Streaming,
            reason: String::new(),
            worked,
            is_gone: false,
        },
        Err(failure) => {
            let state = match &failure {
                Failure::Refused(refusal)
                | Failure::Apply(ApplyError::Receive(ReceiveError::Refused(refusal)))
                    if refusal.code == RefuseCode::LostPlace =>
                {
                    LinkState::LostPlace
                }
                Failure::Refused(_)
                | Failure::Apply(ApplyError::Receive(
                    ReceiveError::Refused(_) | ReceiveError::Store(StoreError::Refused(_)),
                )) => LinkState::Refused,
                _ => LinkState::Connecting,
            };
            if let Failure::Apply(ApplyError::Receive(ReceiveError::Store(error))) = &failure
                && let StoreError::Refused(refused) = error
                && matches!(refused, Refused::Cloned { .. })
                && is_trusted
            {
                shared.stop_cloned(&refused.to_string());
            }
            LinkEnd {
                state,
                reason: failure.to_string(),
                worked,
                is_gone: matches!(failure, Failure::Connect { is_gone: true, .. }),
            }
        }
    }
}

/// Progress of a connection.
#[derive(Debug, Default)]
struct HandshakeState {
    /// Whether the handshake has succeeded.
    worked: bool,
    /// See [`SourceInfo::is_trusted`].
    is_trusted: bool,
}

async fn session(
    shared: &Arc<Shared>,
    upstream: &Arc<Upstream>,
    contact: &mut HandshakeState,
) -> Result<(), Failure> {
    let settings = shared.settings_for(&upstream.wanted.target);
    let (mut socket, source) = open(shared, &settings, &upstream.wanted.target).await?;
    if shared.seeks_neighbours() && !upstream.is_newly_requested() {
        within(CONNECT_TIMEOUT, Box::pin(check_source(shared, upstream))).await??;
    }
    contact.is_trusted = source.is_trusted;
    let is_forced = shared.instance.meta().discards_for.as_ref() == Some(&upstream.wanted.target);
    // Continues a full resync that was interrupted by a crash, with one source only, because the
    // local state is partly discarded.
    let unfinished = if shared.instance.meta().unfinished_resync {
        Some(shared.unfinished.take().ok_or(Failure::Resyncing)?)
    } else {
        None
    };
    let unfinished_mode = unfinished.is_some().then_some(FullMode::Overwrite);
    let forced_mode = is_forced.then_some(FullMode::Overwrite);
    let requested = forced_mode.or(*upstream.requested_resync.lock());
    let requested = requested.or(unfinished_mode);
    let agreed =
        exchange_hello(shared, &settings, upstream, source, requested, &mut socket).await?;
    contact.worked = true;
    upstream.record_message();
    upstream.met(&agreed.welcome);
    if let Some(refill) = upstream.refill.lock().as_mut() {
        refill.answered(&agreed.welcome);
    }
    if upstream.wanted.kind == LinkKind::Peer {
        rivals::end_others(shared, upstream);
    }
    let mut lendable = None;
    let socket = if upstream.wanted.kind == LinkKind::Replica {
        tokio::task::block_in_place(|| shared.instance.await_first_copy(&agreed.welcome));
        let socket = Arc::new(SharedSocket::new(socket).map_err(WireError::from)?);
        lendable = Some(Arc::clone(&socket));
        Either::Left(SharedStream(socket))
    } else {
        Either::Right(socket)
    };
    pull(shared, upstream, &settings, agreed, socket, lendable).await
}

/// Returns an authenticated connection: a spare, or a new one if that is sooner.
async fn open(
    shared: &Shared,
    settings: &Settings,
    target: &Target,
) -> Result<(Socket, SourceInfo), Failure> {
    let dial = async {
        let socket = connect(shared, target).await?;
        Ok(introduce(settings, socket).await?)
    };
    tokio::select! {
        biased;
        Spare { socket, source } = shared.calls.spares.next(target) => Ok((*socket, source)),
        dialled = Box::pin(dial) => dialled,
    }
}

/// Fails if a stranger has taken the address of the source.
///
/// This precedes the hello, from which the stranger would take an epoch and a replica. It follows the connection of the
/// link, which breaks if the address changes hands afterwards. An older connection that still works leads to the same
/// process.
async fn check_source(shared: &Shared, upstream: &Upstream) -> Result<(), Failure> {
    let target = &upstream.wanted.target;
    let Some(reply) = send(shared, target, &card_only(shared)).await? else {
        return Ok(());
    };
    let neighbours = &shared.instance.neighbours;
    let is_stranger =
        neighbours.with(|it| it.is_stranger(upstream.wanted.kind, target, &reply.card));
    // An administrator may have chosen this source.
    let was_source = upstream.source().0 == reply.card.instance_id
        && reply.card.cluster_id == shared.instance.meta().cluster_id;
    if is_stranger && !was_source {
        return Err(Failure::Connect {
            target: target.to_string(),
            reason: "an instance of another data set has taken this address".to_owned(),
            is_gone: true,
        });
    }
    neighbours.learn(|it| it.called(&reply.card, &target.host));
    Ok(())
}

/// Receives and applies the source's messages after the handshake, until the connection ends. `lendable` is the
/// connection below `socket`, if the applying thread may wait for it.
pub(crate) async fn pull(
    shared: &Arc<Shared>,
    upstream: &Arc<Upstream>,
    settings: &Settings,
    agreed: Agreed,
    socket: impl AsyncRead + AsyncWrite + Send + 'static,
    lendable: Option<Arc<SharedSocket>>,
) -> Result<(), Failure> {
    let lost = shared.instance.meta().lost_databases;
    let refused = match agreed.hello.kind {
        // It fetches the other databases to their end, however long that takes.
        LinkKind::Handover => None,
        LinkKind::Replica | LinkKind::Peer => {
            receiver::reason_to_redial(&agreed.hello, &agreed.welcome)
                .or_else(|| crate::handshake::lost::reason_to_redial(&lost, &agreed.welcome))
        }
    };
    let exchange = Exchange::of(&agreed);
    let announcements = agreed.welcome.announcements(agreed.hello.version);
    let (name, version) = (upstream.wanted.target.to_string(), agreed.hello.version);
    let (outgoing, to_send) = mpsc::unbounded_channel();
    let (incoming, frames) = mpsc::channel(QUEUE_FRAMES);
    let (asked, audited) = mpsc::channel(1);
    let begun = tokio::task::block_in_place(|| begin(shared, upstream, agreed));
    if let Err(ReceiveError::Diverged { needs_resync }) = begun {
        if needs_resync {
            *upstream.requested_resync.lock() = Some(FullMode::Overwrite);
        }
        let loaded = tokio::task::block_in_place(|| shared.load_system_state());
        loaded.map_err(|error| ApplyError::Receive(error.into()))?;
    }
    let (applier, session) = begun.map_err(ApplyError::from)?;
    let acks = Arc::clone(session.acks());
    let offered = Arc::clone(&applier.conflicts_offered);
    let asks = upstream.wanted.kind != LinkKind::Handover;
    let asking = questions::ask(shared, upstream, applier.withheld.is_empty(), &outgoing);
    let (reading, writing) = tokio::io::split(socket);
    let writing = Arc::new(Mutex::new(writing));
    // The senders are cloned, so that no queue ends before the reason for that is known here.
    let transport = Transport {
        shared: Arc::clone(shared),
        upstream: Arc::clone(upstream),
        settings: settings.clone(),
        incoming: incoming.clone(),
        asked: asked.clone(),
        outgoing: outgoing.clone(),
        to_send,
        announcements,
    };
    let transport = Arc::new(SharedTask::new(
        transport.run(reading, Arc::clone(&writing)),
    ));
    let shortcut = lendable.as_ref().map(|it| Shortcut::new(&transport, it));
    let shortcut = shortcut.transpose().map_err(WireError::from)?;
    let queue = Queue::new(frames, outgoing.clone(), shortcut);
    let applying = move || applier.run(session, queue);
    let mut applying = shared.runtime.spawn_blocking(applying);
    let ended = tokio::select! {
        ended = attend(transport, lendable.as_deref()) => ended.map_err(Failure::from),
        () = answer_questions(shared, audited, &outgoing) => Ok(()),
        never = Box::pin(overruled::request(shared, exchange, &offered, &outgoing)) => match never {},
        never = Box::pin(asking), if asks => match never {},
        ended = run_timers(shared, &acks, &outgoing) => ended,
        never = level::tell_source(shared, name, version, &outgoing), if upstream.scope == Scope::All => match never {},
        ended = retry_refused(refused) => ended,
        ended = await_refill(shared, upstream) => ended,
        applied = &mut applying => {
            let message = Message::Bye { reason: "done".to_owned() };
            drop(write_message(&mut *writing.lock().await, &message, settings.timeout).await);
            return Ok(applied.map_err(|_| ApplyError::Gone)??);
        }
    };
    drop(incoming);
    // Applies all received frames before the next attempt. An error of the session takes
    // precedence.
    applying.await.map_err(|_| ApplyError::Gone)??;
    ended
}

/// Starts the session after the handshake.
fn begin(
    shared: &Arc<Shared>,
    upstream: &Arc<Upstream>,
    agreed: Agreed,
) -> Result<(Applier, ReceiverSession), ReceiveError> {
    let Agreed {
        hello,
        welcome,
        adoption,
    } = agreed;
    let threads = applying_threads(&shared.instance.config.read());
    let applier = Applier {
        shared: Arc::clone(shared),
        upstream: Arc::clone(upstream),
        adoption,
        crew: (threads > 1).then(|| Crew::new("tandem-apply", threads)),
        has_begun_resync: false.into(),
        has_resynced: false.into(),
        conflicts_offered: Arc::default(),
        withheld: withheld_by(&welcome),
    };
    let mut session =
        ReceiverSession::begin(&applier, &shared.endpoint, (&hello, &welcome), now())?;
    applier.note(session.take_progress());
    let has_keys = |number| {
        shared
            .instance
            .store
            .get(number)
            .is_some_and(|it| it.cells.keys() > 0)
    };
    let mut answers = welcome.databases.iter();
    if answers.any(|it| matches!(it.verdict, Verdict::Full(_)) && has_keys(it.number)) {
        shared.refills.fetch_add(1, Ordering::Relaxed);
    }
    let answers = welcome.databases.iter();
    let partial = answers.filter(|answer| answer.verdict == Verdict::Partial);
    upstream
        .counts
        .partial_resyncs
        .fetch_add(partial.count() as u64, Ordering::Relaxed);
    Ok((applier, session))
}

/// Time after which a link is replaced if the source has refused some of its databases, or put off a repair.
const REFUSED_RETRY_DELAY: Duration = Duration::from_secs(5);

async fn retry_refused(refused: Option<Refusal>) -> Result<(), Failure> {
    let Some(refusal) = refused else {
        return std::future::pending().await;
    };
    sleep(REFUSED_RETRY_DELAY).await;
    Err(refusal.into())
}

/// Ends the link when a refill is due, because only a hello can ask for a full resync.
async fn await_refill(shared: &Shared, upstream: &Upstream) -> Result<(), Failure> {
    loop {
        sleep(Duration::from_millis(ACK_PERIOD_MS)).await;
        if upstream.status().state != LinkState::Streaming {
            continue;
        }
        if let Some(refill) = upstream.refill.lock().as_mut()
            && let Some(damage) = refill.due(&shared.instance, &shared.repair)
        {
            return Err(Failure::Damaged(damage));
        }
    }
}

pub(crate) async fn connect(shared: &Shared, target: &Target) -> Result<Socket, Failure> {
    let port = u32::from(target.port) + u32::from(LINK_PORT_OFFSET);
    let failed = |reason: String, is_gone| Failure::Connect {
        target: format!("{target} at its link port {port} (client port + {LINK_PORT_OFFSET})"),
        reason,
        is_gone,
    };
    let port = u16::try_from(port).map_err(|_| failed("there is no such port".into(), false))?;
    let instance = &shared.instance;
    let is_encrypted = instance.config.read().links_use_certificates();
    let connecting = socket::dial(instance, &target.host, port, is_encrypted);
    let Ok(connected) = timeout(CONNECT_TIMEOUT, connecting).await else {
        let reason = format!("no answer for {} ms", CONNECT_TIMEOUT.as_millis());
        return Err(failed(reason, false));
    };
    connected.map_err(|error| {
        let is_gone = error.kind() == std::io::ErrorKind::ConnectionRefused;
        failed(error.to_string(), is_gone)
    })
}

async fn exchange_hello(
    shared: &Arc<Shared>,
    settings: &Settings,
    upstream: &Upstream,
    source: SourceInfo,
    requested: Option<FullMode>,
    socket: &mut Socket,
) -> Result<Agreed, Failure> {
    shared.check_not_cut()?;
    let by_hand = upstream.by_hand.load(Ordering::Relaxed);
    let kind = upstream.wanted.kind;
    let mut hello = hello(
        shared,
        settings,
        source.version,
        kind,
        by_hand,
        requested,
        None,
    );
    crate::handshake::lost::request(&shared.instance.meta().lost_databases, &mut hello);
    let new = || Refill::new(kind, upstream.wanted.target.clone());
    upstream.refill.lock().get_or_insert_with(new).ask(
        &shared.instance,
        &shared.repair,
        &shared.endpoint.paused,
        &mut hello,
    );
    let frame = Message::Hello(Box::new(hello.clone())).to_handshake(hello.version);
    write_bytes(socket, &frame, settings.timeout).await?;
    let mut buffer = Vec::new();
    read_frame(socket, &mut buffer, FRAME_BYTES_MAX, settings.timeout).await?;
    let welcome = match Message::decode(&buffer).map_err(WireError::from)? {
        Message::Welcome(welcome) => *welcome,
        Message::Refuse(refusal) => {
            if refusal.code == RefuseCode::SecondProcess && source.is_trusted {
                shared.stop_cloned(&refusal.reason);
            }
            if refusal.is_of_removed() && source.is_trusted {
                shared.stop_removed(&refusal.reason);
            }
            return Err(refusal.into());
        }
        _ => return Err(WireError::Unexpected("neither welcome nor refusal").into()),
    };
    let held = welcome.databases.iter();
    let held = held.map(|answer| (answer.number, &answer.origins, &answer.vv));
    if kind == LinkKind::Peer {
        let reservations = &shared.endpoint.reservations;
        reservations.check_removed(welcome.server_id, held.clone())?;
        crate::handshake::swaps::check_peer(&shared.instance.store, held.clone())?;
    }
    let decision = check_welcome(&hello, &welcome, upstream.wanted.expected)?;
    check_not_cloned(&shared.instance.store, shared.own(), held).inspect_err(|refusal| {
        if source.is_trusted {
            shared.stop_cloned(&refusal.reason);
        }
    })?;
    let adoption = Adoption::new(&upstream.wanted, &welcome, decision);
    if !adoption.waits() {
        adoption
            .remember(&shared.instance)
            .map_err(Failure::Persist)?;
    }
    Ok(Agreed {
        hello,
        welcome,
        adoption,
    })
}

/// Acknowledges durable records, requests a sync of old ones, and sends pings.
async fn run_timers(
    shared: &Arc<Shared>,
    acks: &Arc<Acks>,
    outgoing: &mpsc::UnboundedSender<Vec<u8>>,
) -> Result<(), Failure> {
    loop {
        let logs = &shared.instance.logs;
        let follows_commits = acks.follows_commits() && shared.instance.quorum.is_member();
        let moved = async {
            tokio::select! {
                () = logs.until_durable(|| acks.has_news()) => {}
                () = logs.readable.until(|| acks.has_news()), if follows_commits => {}
            }
        };
        drop(timeout(Duration::from_millis(ACK_PERIOD_MS), moved).await);
        let is_writer = shared.instance.meta().role == StoredRole::Writer;
        let mut bytes = Vec::new();
        acks.tick(&shared.endpoint, is_writer, now(), &mut bytes);
        if !bytes.is_empty() && outgoing.send(bytes).is_err() {
            return Ok(());
        }
        if acks.wants_sync(now()) {
            shared.instance.syncer.request();
        }
    }
}
