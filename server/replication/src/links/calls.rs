//! Requests to other instances of the group, which are addressed by id.

use super::handle::Links;
use crate::handshake::authenticate::HandshakeError;
use crate::peers::call_transport::{card_only, send};
use crate::state::shared::Shared;
use crate::transport::wire::{WireError, within};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::io::ErrorKind;
use std::time::Duration;
use tandem_instance::identity::Target;
use tandem_link::message::Call;
use tandem_proto::InstanceId;
use tokio::sync::mpsc;

pub(crate) use crate::state::call_state::IncomingCall;

/// Reason why a request has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallFailure {
    /// The connection was refused, or another instance has answered.
    #[error("it no longer runs at its last address")]
    Gone,
    /// The instance may still run, and may have handled the request.
    #[error("{0}")]
    Failed(String),
}

fn failed(reason: impl Display) -> CallFailure {
    CallFailure::Failed(format!("the call failed: {reason}"))
}

impl Links {
    /// Sends a request, which may arrive more than once, and returns its answer.
    ///
    /// Only the last known address is dialled, so that an election waits for no search. A failure starts one.
    pub(crate) async fn call<Q: Serialize + Sync, A: DeserializeOwned>(
        &self,
        to: &InstanceId,
        request: &Q,
        timeout: Duration,
    ) -> Result<A, CallFailure> {
        let body = serde_json::to_string(request).map_err(failed)?;
        let answer = within(timeout, Box::pin(ask(&self.shared, to, body))).await;
        let answer = answer.unwrap_or_else(|error| Err(failed(error)));
        if answer.is_err() {
            self.shared.instance.neighbours.with(|it| it.look_for(to));
        }
        serde_json::from_str(&answer?).map_err(failed)
    }

    /// Like [`call`](Self::call), to an instance at a listed address, which may be no neighbour yet.
    pub(crate) async fn call_at<Q: Serialize + Sync, A: DeserializeOwned>(
        &self,
        target: &Target,
        to: &InstanceId,
        request: &Q,
        limit: Duration,
    ) -> Result<A, CallFailure> {
        let call = Call {
            to: Some(to.clone()),
            body: Some(serde_json::to_string(request).map_err(failed)?),
            ..card_only(&self.shared)
        };
        let asked = Box::pin(ask_at(&self.shared, target, &call));
        let answer = within(limit, asked).await;
        serde_json::from_str(&answer.map_err(failed)??).map_err(failed)
    }

    /// Returns the queue of incoming requests. Until it exists, they fail.
    pub(crate) fn take_calls(&self) -> mpsc::Receiver<IncomingCall> {
        self.shared.calls.open_queue()
    }
}

/// Sends a request, and sends it again whenever the instance is found at another address.
async fn ask(shared: &Shared, to: &InstanceId, body: String) -> Result<String, CallFailure> {
    let neighbours = &shared.instance.neighbours;
    let call = Call {
        to: Some(to.clone()),
        body: Some(body),
        ..card_only(shared)
    };
    loop {
        let target = neighbours.address_of(to);
        let target = target.ok_or_else(|| failed("its address is not known"))?;
        tokio::select! {
            answer = ask_at(shared, &target, &call) => return answer,
            () = until_moved(shared, to, &target) => {}
        }
    }
}

async fn ask_at(shared: &Shared, target: &Target, call: &Call) -> Result<String, CallFailure> {
    let reply = match send(shared, target, call).await {
        Ok(Some(reply)) => reply,
        Ok(None) => return Err(failed("it has closed the connection")),
        Err(HandshakeError::Wire(WireError::Io(error)))
            if error.kind() == ErrorKind::ConnectionRefused =>
        {
            return Err(CallFailure::Gone);
        }
        Err(error) => return Err(failed(error)),
    };
    let neighbours = &shared.instance.neighbours;
    neighbours.learn(|it| it.called(&reply.card, &target.host));
    if call.to.as_ref() != Some(&reply.card.instance_id) {
        return Err(CallFailure::Gone);
    }
    // The right instance with another id of the data set is not gone: a primary changes that id when it is first paired.
    reply
        .body
        .ok_or_else(|| failed("it is not ready, or belongs to another group"))
}

async fn until_moved(shared: &Shared, instance_id: &InstanceId, from: &Target) {
    let neighbours = &shared.instance.neighbours;
    let mut news = neighbours.subscribe();
    while neighbours.address_of(instance_id).as_ref() == Some(from) {
        // The sender lives as long as `shared`.
        _ = news.changed().await;
    }
}
