//! Sends a call to an address, and answers calls. Both sides authenticate as on a link.

use crate::handshake::authenticate::{HandshakeError, introduce};
use crate::handshake::copies::check_voter;
use crate::state::call_state::IDLE_TIMEOUT;
use crate::state::shared::{Settings, Shared};
use crate::state::spares::Spare;
use crate::transport::wire::{WireError, read_frame, within, write_bytes};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tandem_config::LINK_PORT_OFFSET;
use tandem_instance::Instance;
use tandem_instance::base::tasks::boxed;
use tandem_instance::identity::Target;
use tandem_instance::socket::{self, Socket};
use tandem_link::message::{CALL_BYTES_MAX, Call};
use tandem_link::neighbours::Card;
use tokio::sync::oneshot;

/// Timeout for opening a connection.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for an answer. Callers set their own, shorter timeouts.
const ANSWER_TIMEOUT: Duration = Duration::from_mins(1);

/// Returns a call that carries only the card of this instance.
pub(crate) fn card_only(shared: &Shared) -> Call {
    Call {
        card: shared.instance.neighbours.own_card(),
        to: None,
        body: None,
    }
}

/// Sends a call, and returns the reply; `None` if the other side closes the connection instead.
pub(crate) async fn send(
    shared: &Shared,
    target: &Target,
    call: &Call,
) -> Result<Option<Call>, HandshakeError> {
    let mut kept = shared.calls.take_idle(target);
    let reply = send_over(shared, target, &mut kept, call).await;
    if let Some(socket) = kept {
        shared.calls.keep(target, socket);
    }
    reply
}

/// Like [`send`], over the connection in `kept` or a new one. It is put there only after a reply, so that no call reads
/// the reply to a cancelled one.
pub(crate) async fn send_over(
    shared: &Shared,
    target: &Target,
    kept: &mut Option<Box<Socket>>,
    call: &Call,
) -> Result<Option<Call>, HandshakeError> {
    let socket = kept.take();
    shared.check_not_cut()?;
    if let Some(mut socket) = socket
        && let Ok(reply) = exchange(shared, &mut socket, call).await
    {
        *kept = Some(socket);
        return Ok(Some(reply));
    }
    // Only a new connection shows whether the process has ended.
    let mut socket = Box::pin(open(shared, target)).await?.socket;
    match exchange(shared, &mut socket, call).await {
        Ok(reply) => {
            *kept = Some(socket);
            Ok(Some(reply))
        }
        Err(WireError::Io(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns an authenticated connection: a spare, or else the first one that is opened.
async fn open(shared: &Shared, target: &Target) -> Result<Spare, HandshakeError> {
    let spares = &shared.calls.spares;
    if let Some(spare) = spares.take(target) {
        return Ok(spare);
    }
    let (taker, own) = oneshot::channel();
    begin_spare(shared, target, Some(taker));
    tokio::select! {
        spare = spares.next(target) => Ok(spare),
        // The runtime drops the task only when it stops.
        opened = own => opened.map_err(|_| WireError::Unexpected("the end of the server"))?,
    }
}

/// Opens connections to an instance in the background until there are enough for an election: for a ballot, a handover
/// and a link.
pub(crate) fn prepare_election(shared: &Shared, target: &Target) {
    const WANTED: usize = 3;
    if shared.check_not_cut().is_ok() {
        for _ in shared.calls.spares.count(target)..WANTED {
            begin_spare(shared, target, None);
        }
    }
}

/// Opens a connection in a task of its own. It becomes a spare unless `taker` still waits for it.
fn begin_spare(
    shared: &Shared,
    target: &Target,
    taker: Option<oneshot::Sender<Result<Spare, HandshakeError>>>,
) {
    let instance = Arc::clone(&shared.instance);
    let spares = Arc::clone(&shared.calls.spares);
    let settings = shared.settings_for(target);
    let target = target.clone();
    spares.begin(&target);
    shared.runtime.spawn(boxed(async move {
        let opened = within(OPEN_TIMEOUT, connect(&instance, &settings, &target)).await;
        let opened = opened.unwrap_or_else(|silence| Err(silence.into()));
        let unclaimed = match taker {
            Some(taker) => taker.send(opened).err(),
            None => Some(opened),
        };
        spares.end(&target, unclaimed.and_then(Result::ok));
    }));
}

async fn connect(
    instance: &Instance,
    settings: &Settings,
    target: &Target,
) -> Result<Spare, HandshakeError> {
    let port = target.port.checked_add(LINK_PORT_OFFSET);
    let port =
        port.ok_or_else(|| WireError::from(io::Error::other("there is no such link port")))?;
    let is_encrypted = instance.config.read().links_use_certificates();
    let dialled = socket::dial(instance, &target.host, port, is_encrypted).await;
    let (socket, source) = introduce(settings, dialled.map_err(WireError::from)?).await?;
    let socket = Box::new(socket);
    Ok(Spare { socket, source })
}

async fn exchange(shared: &Shared, socket: &mut Socket, call: &Call) -> Result<Call, WireError> {
    write_call(shared, socket, call).await?;
    read_call(shared, socket, ANSWER_TIMEOUT).await
}

/// Answers the first call of an authenticated instance, and all that follow on its connection.
pub(crate) async fn serve(
    shared: &Shared,
    mut call: Box<Call>,
    socket: &mut Socket,
    from: SocketAddr,
) -> Result<(), WireError> {
    let Some(_permit) = shared.calls.callers.take() else {
        return Err(WireError::Unexpected("a call beyond the limit of callers"));
    };
    let neighbours = &shared.instance.neighbours;
    let host = from.ip().to_canonical().to_string();
    loop {
        neighbours.learn(|it| it.called(&call.card, &host));
        let own = neighbours.own_card();
        let body = match call.request_for(&own) {
            Some(request) => answer(shared, &call.card, request).await?,
            None if call.asks_status_of(&own) => own_status(shared),
            None => None,
        };
        let reply = Call {
            body,
            ..card_only(shared)
        };
        write_call(shared, socket, &reply).await?;
        *call = read_call(shared, socket, 2 * IDLE_TIMEOUT).await?;
    }
}

/// Handles a request, unless it comes from a copy of a voter.
async fn answer(shared: &Shared, from: &Card, request: &str) -> Result<Option<String>, WireError> {
    if check_voter(shared, &from.instance_id, from.run)
        .await
        .is_err()
    {
        return Ok(None);
    }
    within(
        ANSWER_TIMEOUT,
        shared.calls.deliver(&from.instance_id, request),
    )
    .await
}

/// Returns the status as JSON, unless it could exceed a frame once its quotes are escaped.
fn own_status(shared: &Shared) -> Option<String> {
    let status = shared.describe.get()?()?;
    let json = serde_json::to_string(&status).ok()?;
    (json.len() <= CALL_BYTES_MAX / 4).then_some(json)
}

async fn write_call(shared: &Shared, socket: &mut Socket, call: &Call) -> Result<(), WireError> {
    shared.check_not_cut()?;
    let mut frame = Vec::new();
    call.encode(&mut frame);
    write_bytes(socket, &frame, ANSWER_TIMEOUT).await
}

async fn read_call(
    shared: &Shared,
    socket: &mut Socket,
    timeout: Duration,
) -> Result<Call, WireError> {
    let mut frame = Vec::new();
    read_frame(socket, &mut frame, CALL_BYTES_MAX, timeout).await?;
    shared.check_not_cut()?;
    Call::decode(&frame)?.ok_or(WireError::Unexpected("something other than a call"))
}
