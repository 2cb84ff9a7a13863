//! Applies to clients what links have received.

use super::frontend::Frontend;
use super::unblock::serve_ready;
use crate::auth::login::administrators;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::publication::Topic;
use tandem_link::PreviousKinds;
use tandem_replication::{Administrator, ClientState};
use tandem_store::{Database, StoreError};

impl ClientState for Frontend {
    fn load_users(&self, instance: &Instance) -> Result<(), StoreError> {
        self.users.load_stored(instance)
    }

    fn needs_login(&self) -> bool {
        !self.users.default_account().user.is_open()
    }

    fn administrators(&self) -> Vec<Administrator> {
        administrators(&self.users)
    }

    fn note_failed_login(&self, from: SocketAddr) -> Duration {
        self.failures.note(from, "link")
    }

    fn needs_previous_kinds(&self) -> bool {
        self.notifier.needs_previous_kinds()
    }

    fn previous_kinds(
        &self,
        instance: &Instance,
        database: &Database,
        record: &[u8],
    ) -> PreviousKinds {
        let now = || instance.clock.present().now;
        self.notifier.previous_kinds(database, record, now)
    }

    fn publish_events(&self, database: &Database, record: &[u8], previous: &PreviousKinds) {
        self.notifier.received(database, record, previous);
    }

    fn serve_blocked(
        &self,
        instance: &Instance,
        database: &Arc<Database>,
    ) -> Result<(), StoreError> {
        serve_ready(instance, self, database)
    }

    fn deliver(&self, topic: Topic, channel: &[u8], payload: &[u8]) {
        self.pubsub.publish(topic, channel, payload);
    }

    fn report_lost_messages(&self) {
        self.pubsub.report_loss();
    }
}
