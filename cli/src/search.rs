//! Finds the primary that a quorum has elected, when the address that a tool was given no longer leads to it.
//!
//! A Service moves only while the operator and the API server work. So a tool remembers the voters that the primary
//! names. Their addresses can pass to other servers, and count only if the same group answers.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::{Connection, Endpoint, call_for_bytes};
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::{InstanceStatus, LinkKind};
use tandem_proto::{Address, Epoch, InstanceId, ServerId};
use tokio::time::timeout;

/// Time after which a silent address no longer holds up the search.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the attempts side by side, and returns the first result that arrives in time.
pub(crate) async fn first_found<T>(attempts: Vec<impl Future<Output = Option<T>>>) -> Option<T> {
    let mut attempts: FuturesUnordered<_> = attempts.into_iter().collect();
    let searching = async {
        loop {
            if let Some(found) = attempts.next().await? {
                return Some(found);
            }
        }
    };
    timeout(ATTEMPT_TIMEOUT, searching).await.ok()?
}

/// Returns an endpoint with the same credentials at another address.
pub(crate) fn redirected(given: &Endpoint, address: &Address) -> Endpoint {
    let mut endpoint = given.clone();
    endpoint.server.address = format!("{address:#}");
    endpoint
}

/// A group as its primary last described it.
#[derive(Debug, Clone, Default)]
pub(crate) struct KnownGroup {
    cluster_id: String,
    server_id: ServerId,
    epoch: Epoch,
    /// Empty in Async mode, where a replaced primary cannot be told from the current one.
    replicas: BTreeMap<InstanceId, Address>,
}

impl KnownGroup {
    /// Takes over the status of a primary. Replicas that are away keep their last addresses.
    pub(crate) fn learn(&mut self, status: &InstanceStatus) {
        self.cluster_id.clone_from(&status.cluster_id);
        self.server_id = status.server_id;
        self.epoch = status.epoch;
        self.replicas
            .retain(|id, _| status.quorum.is_some() && status.siblings.contains(id));
        for receiver in &status.receivers {
            if receiver.kind == LinkKind::Replica && status.leader().is_some() {
                let address = Address {
                    host: receiver.host.clone(),
                    port: receiver.port,
                };
                self.replicas.insert(receiver.instance_id.clone(), address);
            }
        }
    }

    /// Returns `given`, unless that leads to no working primary and the voters know of one.
    pub(crate) async fn primary(&self, given: &Endpoint) -> Endpoint {
        if self.replicas.is_empty() {
            return given.clone();
        }
        let status = first_found(vec![ask(given)]).await;
        if status.as_ref().is_some_and(is_working) {
            return given.clone();
        }
        let found = self.search(given, self.epoch).await;
        found.unwrap_or_else(|| given.clone())
    }

    /// Returns the primary of a later epoch, if there is one.
    pub(crate) async fn successor(&self, given: &Endpoint) -> Option<Endpoint> {
        self.search(given, Epoch(self.epoch.0.saturating_add(1)))
            .await
    }

    async fn search(&self, given: &Endpoint, epoch_min: Epoch) -> Option<Endpoint> {
        let mut attempts = Vec::new();
        for address in self.replicas.values() {
            attempts.push(self.primary_of(redirected(given, address), epoch_min));
        }
        first_found(attempts).await
    }

    /// Returns a voter if it is the primary, or else the primary that it follows.
    async fn primary_of(&self, mut endpoint: Endpoint, epoch_min: Epoch) -> Option<Endpoint> {
        let mut status = self.ask_member(&endpoint).await?;
        if !status.role.is_primary() {
            let link = status
                .links
                .iter()
                .find(|it| it.kind == LinkKind::Replica)?;
            let address = Address {
                host: link.host.clone(),
                port: link.port,
            };
            endpoint = redirected(&endpoint, &address);
            status = self.ask_member(&endpoint).await?;
        }
        (is_working(&status) && status.epoch >= epoch_min).then_some(endpoint)
    }

    async fn ask_member(&self, endpoint: &Endpoint) -> Option<InstanceStatus> {
        let status = ask(endpoint).await?;
        let is_member = status.cluster_id == self.cluster_id && status.server_id == self.server_id;
        is_member.then_some(status)
    }
}

/// Whether an instance is a primary that has not lost its majority.
pub(crate) fn is_working(status: &InstanceStatus) -> bool {
    status.incarnation.is_some() && status.leader().is_none_or(|it| !it.has_lost_majority)
}

/// Returns the status of a server, with old origins summarised.
pub(crate) async fn short_status(server: &mut Connection) -> Result<InstanceStatus> {
    let json = call_for_bytes(server, &AdminCommand::Status.to_args()).await?;
    Ok(InstanceStatus::parse(&json)?)
}

async fn ask(endpoint: &Endpoint) -> Option<InstanceStatus> {
    let mut server = Box::pin(endpoint.connect(PASSWORD_VARIABLE)).await.ok()?;
    short_status(&mut server).await.ok()
}
