//! Asks the instance at one address for its status.
//!
//! A neighbour is called at its link port. `TANDEM STATUS` at the client port remains for the instances that cannot be:
//! earlier releases, those that have sent no card, such as the replicas of a standalone primary, and those whose link
//! port is not reachable from here.

use super::call_transport::send_over;
use crate::state::peer_table::Sighting;
use crate::state::shared::Shared;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::caller::Caller;
use tandem_instance::socket::Socket;
use tandem_link::message::Call;
use tandem_proto::status::InstanceStatus;
use tandem_proto::{Address, Code, InstanceId};
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, timeout};

static REFUSALS: LogLimiter = LogLimiter::new();

/// Keeps the connection of its last question, and enters each result in the table of peers.
pub(super) struct Asker<'s> {
    shared: &'s Shared,
    address: &'s Address,
    /// The connection to the link port.
    pub(super) socket: Option<Box<Socket>>,
    /// The connection to the client port.
    caller: Option<Caller>,
}

impl<'s> Asker<'s> {
    pub(super) fn new(shared: &'s Shared, address: &'s Address) -> Self {
        Self {
            shared,
            address,
            socket: None,
            caller: None,
        }
    }

    /// Returns a status that is newer than this call; `None` after any failure.
    pub(super) async fn ask(&mut self, limit: Duration) -> Option<InstanceStatus> {
        let at = Instant::now();
        let neighbours = &self.shared.instance.neighbours;
        let neighbour = neighbours.with(|it| it.telling_status_at(self.address).cloned());
        let fetched = timeout(limit, Box::pin(self.fetch(neighbour.as_ref(), limit))).await;
        let address = self.address;
        let table = &self.shared.peer_table;
        match fetched.unwrap_or_else(|_| Err(format!("{address} does not answer in time"))) {
            Ok(answer) => {
                let status = Some(Arc::new(answer.clone()));
                table.note(address, Sighting { status, at });
                Some(answer)
            }
            Err(error) => {
                table.note_error(address, error);
                if let Some(neighbour) = &neighbour {
                    neighbours.with(|it| it.look_for(neighbour));
                }
                None
            }
        }
    }

    async fn fetch(
        &mut self,
        neighbour: Option<&InstanceId>,
        limit: Duration,
    ) -> Result<InstanceStatus, String> {
        if neighbour.is_some()
            && let Some(status) = self.call().await
        {
            self.caller = None;
            return Ok(status);
        }
        self.socket = None;
        self.poll(limit).await
    }

    async fn call(&mut self) -> Option<InstanceStatus> {
        let call = Call::for_status(self.shared.instance.neighbours.own_card());
        let reply = send_over(self.shared, self.address, &mut self.socket, &call).await;
        serde_json::from_str(&reply.ok()??.body?).ok()
    }

    /// After a failure the connection is dropped, so that the next one logs in again.
    async fn poll(&mut self, limit: Duration) -> Result<InstanceStatus, String> {
        let address = self.address;
        let connect = || Caller::new(address.clone(), None);
        let mut caller = self.caller.take().unwrap_or_else(connect);
        match caller.status(&self.shared.instance, limit).await {
            Ok(Some(status)) => {
                self.caller = Some(caller);
                Ok(status)
            }
            Ok(None) => Err(format!("{address} is not a Tandem server")),
            Err(error) => {
                if error.refusal().is_some_and(|it| it.code != Code::Loading)
                    && let Some(omitted) = REFUSALS.admit()
                {
                    let error = &error as &dyn std::error::Error;
                    tracing::warn!(
                        error,
                        omitted,
                        "an instance does not tell its status; check `masterauth`"
                    );
                }
                Err(error.to_string())
            }
        }
    }

    /// Waits until the other instance closes the connection. Never completes without one.
    pub(super) async fn closed(&mut self) {
        match (&mut self.socket, &mut self.caller) {
            // An instance sends nothing unasked, so a byte ends the connection too.
            (Some(socket), _) => drop(socket.read_u8().await),
            (None, Some(caller)) => caller.closed().await,
            (None, None) => std::future::pending().await,
        }
        self.socket = None;
        self.caller = None;
    }
}
