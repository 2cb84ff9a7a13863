//! Notifications of atomic commands, which are sent once their records are written.

use crate::commands::pubsub;
use crate::commands::uses::Restored;
use crate::notify::keyspace_events::{Event, KeyEvent};
use crate::state::server::Server;
use tandem_instance::base::publication::Topic;
use tandem_proto::StoredDatabase;

/// A message, an event, or a use of a key.
#[derive(Debug)]
pub(super) enum Outgoing {
    /// A keyspace event.
    Event {
        database: StoredDatabase,
        event: Event,
        key: Vec<u8>,
        fields: Vec<Vec<u8>>,
    },
    /// A message of `PUBLISH` or `SPUBLISH`.
    Message {
        database: StoredDatabase,
        topic: Topic,
        channel: Vec<u8>,
        payload: Vec<u8>,
    },
    /// An option of `RESTORE` for the index of a cache.
    Restored(Restored),
}

impl Outgoing {
    pub(super) fn event(happened: KeyEvent<'_>) -> Self {
        Self::Event {
            database: happened.database,
            event: happened.event,
            key: happened.key.to_vec(),
            fields: happened.fields,
        }
    }

    /// Delivers the notification to subscribers on this and other instances.
    pub(super) fn send(&self, server: &Server) {
        match self {
            Self::Restored(restored) => restored.apply(server),
            Self::Event {
                database,
                event,
                key,
                fields,
            } => server.frontend.notifier.publish([KeyEvent {
                database: *database,
                event: *event,
                key,
                fields: fields.clone(),
            }]),
            Self::Message {
                database,
                topic,
                channel,
                payload,
            } => {
                pubsub::publish(server, *database, *topic, channel, payload);
            }
        }
    }
}
