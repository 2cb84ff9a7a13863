//! The server as replication sees it.

use crate::report::status::status;
use crate::sharing;
use crate::state::pause::Paused;
use crate::state::pause_guard::PauseGuard;
use crate::state::server::Server;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::inbox::Message;
use tandem_proto::status::InstanceStatus;
use tandem_replication::CommandPause;
use tandem_replication::Links;
use tandem_replication::Node;
use tandem_replication::state::shared::Describe;
use tandem_store::StoreError;

impl Node for Server {
    fn instance(&self) -> &Arc<Instance> {
        &self.instance
    }

    fn links(&self) -> Option<&Arc<Links>> {
        Server::links(self)
    }

    fn runtime(&self) -> &tokio::runtime::Handle {
        &self.runtime
    }

    fn status(&self, links: &Links) -> InstanceStatus {
        status(self, links)
    }

    fn load_definitions(&self) -> Result<(), StoreError> {
        if self.stores_definitions() {
            sharing::refresh_or_log(self);
        }
        self.frontend.users.load_stored(&self.instance)
    }

    fn pause_data(self: Arc<Self>) -> CommandPause {
        Box::new(PauseGuard::new(self, Paused::Data))
    }

    fn await_commands(&self, timeout: Duration) -> bool {
        Server::await_commands(self, timeout)
    }

    fn wake_workers(&self) {
        Server::wake_workers(self);
    }

    fn review_rw_clients(&self) {
        self.send_all(&|| Message::Rerouted);
    }

    fn rerouted(&self) {
        Server::rerouted(self);
    }
}

/// Returns the source of the status for calls. It does not keep the server alive, which owns the links.
pub(super) fn describe(server: &Arc<Server>) -> Describe {
    let server = Arc::downgrade(server);
    Box::new(move || {
        let server = server.upgrade()?;
        Some(status(&server, server.links()?))
    })
}
