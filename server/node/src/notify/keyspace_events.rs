//! Keyspace notifications, as configured by `notify-keyspace-events`.
//!
//! ```text
//! command ─ which keys exist ─ runs ─▶ table ──▶ events ─▶ __keyspace@0__:KEY    EVENT
//! record of another instance ────────▶ received ─┘         __keyevent@0__:EVENT  KEY
//! ```
//! An event is published under the lock of its key, so that listeners see the events of a key in order.

mod channels;
mod event;
mod fields;
mod received;
mod table;
mod view;

pub use event::{Event, KeyEvent};
pub use table::{Ran, transfer};
pub use view::{KeyState, KeyStates, View};

use super::pubsub::PubSub;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tandem_config::EventClasses;
use tandem_link::PreviousKinds;
use tandem_lock::RwLock;
use tandem_merge::{Draft, Stamp};
use tandem_proto::command::CommandSpec;
use tandem_store::{Database, Numbering, StoreError};

/// Publisher of keyspace events.
#[derive(Debug)]
pub struct Notifier {
    /// Enabled classes as bits; 0 if notifications are disabled.
    classes: AtomicU32,
    pubsub: Arc<PubSub>,
    /// Translates the stored numbers in events to those of clients; `None` in a shard, which has database 0 only.
    numbering: RwLock<Option<Arc<Numbering>>>,
}

impl Notifier {
    /// Creates a publisher with notifications disabled.
    pub fn new(pubsub: Arc<PubSub>) -> Self {
        Self {
            classes: AtomicU32::new(0),
            pubsub,
            numbering: RwLock::default(),
        }
    }

    /// Sets the numbers of the databases in the names of channels.
    pub fn set_numbering(&self, numbering: Arc<Numbering>) {
        *self.numbering.write() = Some(numbering);
    }

    /// Sets the enabled classes.
    pub fn set_classes(&self, classes: EventClasses) {
        let has_channel = classes.intersects(EventClasses::CHANNELS);
        let bits = if has_channel { classes.bits() } else { 0 };
        self.classes.store(bits, Ordering::Relaxed);
    }

    /// Whether any class is enabled.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.classes.load(Ordering::Relaxed) != 0
    }

    fn classes(&self) -> EventClasses {
        EventClasses::from_bits(self.classes.load(Ordering::Relaxed))
    }

    /// Whether an enabled channel names the fields of hashes.
    pub fn names_fields(&self) -> bool {
        self.classes().intersects(EventClasses::FIELD_CHANNELS)
    }

    /// Returns the state of the keys of a command before it runs, or `None` if notifications are
    /// disabled.
    #[inline]
    pub fn snapshot(
        &self,
        spec: &CommandSpec,
        args: &[&[u8]],
        view: &impl View,
    ) -> Option<KeyStates> {
        self.is_on()
            .then(|| view.with_draft(|draft| self.states(spec, args, draft)))
    }

    fn states(&self, spec: &CommandSpec, args: &[&[u8]], draft: &Draft<'_>) -> KeyStates {
        let keys = spec
            .keys_in(args)
            .map(|key| KeyState::read(spec.id, args, key, draft));
        let fields = if self.names_fields() {
            fields::states(spec.id, args, draft)
        } else {
            Vec::new()
        };
        KeyStates {
            keys: keys.collect(),
            fields,
        }
    }

    /// Publishes the events of a command that has been committed. If its keys could not be read afterwards, the command
    /// still succeeds and only its events are lost.
    pub fn publish_if_read(&self, events: Result<Vec<KeyEvent<'_>>, StoreError>) {
        match events {
            Ok(events) => self.publish(events),
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::error!(
                    error,
                    "failed to read the keys of a command, dropping its keyspace events"
                );
            }
        }
    }

    /// Publishes the events whose class is enabled.
    pub fn publish<'k>(&self, happened: impl IntoIterator<Item = KeyEvent<'k>>) {
        let classes = self.classes();
        for one in happened {
            if classes.contains(one.event.class) {
                let number_of = |numbering: &Arc<Numbering>| numbering.number_of(one.database);
                let database = self.numbering.read().as_ref().map_or(0, number_of);
                channels::publish(&self.pubsub, classes, database, &one);
            }
        }
    }

    /// Whether an enabled class depends on the types that keys had before a record.
    pub fn needs_previous_kinds(&self) -> bool {
        self.classes().intersects(EventClasses::TRANSITIONS)
    }

    /// Reads the types of the keys of a record from another instance, if an enabled class depends on them.
    pub fn previous_kinds(
        &self,
        database: &Database,
        record: &[u8],
        now: impl FnOnce() -> Stamp,
    ) -> PreviousKinds {
        if self.needs_previous_kinds() {
            received::previous_kinds(database, record, now())
        } else {
            PreviousKinds::new()
        }
    }

    /// Publishes the events of an applied record from another instance.
    pub fn received(&self, database: &Database, record: &[u8], previous: &PreviousKinds) {
        if self.is_on() {
            self.publish(received::events(database, record, previous, self.classes()));
        }
    }
}
