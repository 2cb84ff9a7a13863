//! The interface through which links reach users, subscriptions and blocked clients.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::publication::Topic;
use tandem_link::PreviousKinds;
use tandem_store::{Database, StoreError};

/// A user with full access, whose password also admits a link.
#[derive(Debug)]
pub struct Administrator {
    pub name: String,
    /// The hashes of its passwords; none if it cannot log in with one.
    pub hashes: Vec<String>,
    /// Whether every connection has this user without a login.
    pub is_implied: bool,
}

/// The state of clients that a link affects. A received record can change a user, publish an event or unblock a client.
pub trait ClientState: Send + Sync {
    /// Applies the users in the system database.
    fn load_users(&self, instance: &Instance) -> Result<(), StoreError>;

    /// Whether a client has to log in.
    fn needs_login(&self) -> bool;

    /// Returns the users that may manage replication.
    fn administrators(&self) -> Vec<Administrator>;

    /// Counts a failed login on the link port. Returns the time by which to delay the refusal.
    fn note_failed_login(&self, from: SocketAddr) -> Duration;

    /// Whether keyspace events depend on the types that keys had before a record.
    fn needs_previous_kinds(&self) -> bool;

    /// Returns those types, before the record is applied.
    fn previous_kinds(
        &self,
        instance: &Instance,
        database: &Database,
        record: &[u8],
    ) -> PreviousKinds;

    /// Publishes the keyspace events of a record that was applied.
    fn publish_events(&self, database: &Database, record: &[u8], previous: &PreviousKinds);

    /// Serves the clients that are blocked on keys which have received content.
    fn serve_blocked(
        &self,
        instance: &Instance,
        database: &Arc<Database>,
    ) -> Result<(), StoreError>;

    /// Delivers a message that was published on another instance.
    fn deliver(&self, topic: Topic, channel: &[u8], payload: &[u8]);

    /// Disconnects the subscribers, so that they know that they have missed messages.
    fn report_lost_messages(&self);
}
