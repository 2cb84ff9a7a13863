//! Asks the instance at one address for its status.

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
use tandem_proto::{Address, Code};
use tokio::time::{Instant, timeout};

/// The port at which an instance is asked. An answer also shows that the port works, so there are two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    /// A call to the link port, for decisions among instances. The client port stands in for the instances that cannot
    /// be called: unlisted ones that have sent no card, and those whose link port is not reachable from here.
    Link,
    /// `TANDEM STATUS` at the client port, for those who will send clients or commands there.
    Client,
}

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
    pub(super) async fn ask(&mut self, port: Port, limit: Duration) -> Option<InstanceStatus> {
        let at = Instant::now();
        let neighbours = &self.shared.instance.neighbours;
        let neighbour = neighbours.with(|it| it.telling_status_at(self.address).cloned());
        let neighbour = neighbour.filter(|_| port == Port::Link);
        let is_listed = self
            .shared
            .instance
            .config
            .read()
            .sync_voters
            .contains(self.address);
        let is_called = port == Port::Link && (neighbour.is_some() || is_listed);
        let fetched = timeout(limit, Box::pin(self.fetch(is_called, limit))).await;
        let address = self.address;
        let table = &self.shared.peer_table;
        match fetched.unwrap_or_else(|_| Err(format!("{address} does not answer in time"))) {
            Ok(answer) => {
                table.note_error(address, None);
                // Subscribers take a sighting as proof that the client port works.
                if port == Port::Client {
                    let status = Some(Arc::new(answer.clone()));
                    table.note(address, Sighting { status, at });
                }
                Some(answer)
            }
            Err(error) => {
                table.note_error(address, Some(error));
                if let Some(neighbour) = &neighbour {
                    neighbours.with(|it| it.look_for(neighbour));
                }
                None
            }
        }
    }

    async fn fetch(&mut self, is_called: bool, limit: Duration) -> Result<InstanceStatus, String> {
        // A silent link port must leave time for the other one.
        if is_called && let Ok(Some(status)) = timeout(limit / 2, self.call()).await {
            return Ok(status);
        }
        if is_called {
            self.socket = None;
        }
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
            Ok(None) => Err(format!(
                "{address} is not a Tandem server of release 0.3.0 or later"
            )),
            Err(error) => {
                // The refusal shows that the port works, and this instance would refuse such a client too.
                if error.refusal().is_some_and(|it| it.code == Code::NoAuth)
                    && self.lacks_login()
                    && let Some(status) = self.call().await
                {
                    return Ok(status);
                }
                if error.refusal().is_some_and(|it| it.code != Code::Loading)
                    && let Some(omitted) = REFUSALS.admit()
                {
                    let error = &error as &dyn std::error::Error;
                    tracing::warn!(
                        error,
                        omitted,
                        "an instance does not tell its status; check `masteruser` and `masterauth`"
                    );
                }
                Err(error.to_string())
            }
        }
    }

    /// Whether the instances rely on the secret of their links alone.
    fn lacks_login(&self) -> bool {
        let has_password = self
            .shared
            .instance
            .config
            .read()
            .given_password()
            .is_some();
        !has_password && self.shared.clients.needs_login()
    }

    /// Waits until the other instance closes the connection to its client port. Never completes without one.
    pub(super) async fn closed(&mut self) {
        match &mut self.caller {
            Some(caller) => caller.closed().await,
            None => std::future::pending().await,
        }
    }
}
