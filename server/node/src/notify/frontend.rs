//! The client-facing state of an instance that replicated and imported writes also affect.

use super::blocked::Blocked;
use super::keyspace_events::Notifier;
use super::pubsub::PubSub;
use crate::auth::failed_logins::FailedLogins;
use crate::auth::users::Users;
use std::sync::Arc;

/// Users, subscriptions and blocked clients. Commands and links share one `Frontend`, because a record from another
/// instance can change a user, publish an event or unblock a client.
pub struct Frontend {
    pub users: Users,
    /// Failed authentications of clients and links.
    pub failures: FailedLogins,
    /// Subscriptions of clients. They also receive messages from other instances.
    pub pubsub: Arc<PubSub>,
    /// Publisher of keyspace events.
    pub notifier: Notifier,
    /// Clients that are blocked on keys.
    pub blocked: Blocked,
}

impl Default for Frontend {
    fn default() -> Self {
        let pubsub = Arc::<PubSub>::default();
        Self {
            users: Users::default(),
            failures: FailedLogins::default(),
            notifier: Notifier::new(Arc::clone(&pubsub)),
            pubsub,
            blocked: Blocked::default(),
        }
    }
}

impl std::fmt::Debug for Frontend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Frontend").finish_non_exhaustive()
    }
}
