//! The one way to learn what other instances say of themselves.

use super::asker::{Asker, Port};
use super::subscription::Subscription;
use crate::state::shared::Shared;
use std::sync::Arc;
use std::time::Duration;
use tandem_proto::Address;
use tandem_proto::status::InstanceStatus;

/// The table of the other instances, by their hosts and client ports.
#[derive(Debug, Clone)]
pub struct Peers(Arc<Shared>);

impl Peers {
    pub fn of(shared: &Arc<Shared>) -> Self {
        Self(Arc::clone(shared))
    }

    /// Asks now, so that the status is newer than this call. Returns `None` after any failure. The address of a pod can
    /// belong to another data set by now.
    pub async fn ask(
        &self,
        address: &Address,
        port: Port,
        limit: Duration,
    ) -> Option<InstanceStatus> {
        let calls = &self.0.calls;
        let mut asker = Asker::new(&self.0, address);
        if port == Port::Link {
            asker.socket = calls.take_idle(address);
        }
        let status = asker.ask(port, limit).await;
        if let Some(socket) = asker.socket {
            calls.keep(address, socket);
        }
        status
    }

    /// Returns why the last question to an address has failed, if it has.
    pub fn last_error(&self, address: &Address) -> Option<String> {
        self.0.peer_table.error(address)
    }

    /// Returns why each address in `sync-voters` that does not answer at its link port has failed.
    pub(crate) fn errors_of_voters(&self) -> Vec<String> {
        let listed = self.0.instance.config.read().sync_voters.clone();
        let errors = listed
            .iter()
            .filter_map(|it| self.0.peer_table.link_error(it));
        errors.collect()
    }

    /// Returns a subscription that has no addresses yet.
    pub fn subscribe(&self) -> Subscription {
        Subscription::new(Arc::clone(&self.0))
    }
}
