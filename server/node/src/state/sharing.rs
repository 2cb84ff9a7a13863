//! The changes of definitions that commands have made, on their way to the other instances and shards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};
use tandem_lock::{Mutex, order};
use tandem_merge::Stamp;
use tandem_store::Receipt;
use tokio::sync::Notify;

/// Time within which a client that sends a change to every shard is expected to reach this one.
const REPEAT_PERIOD: Duration = Duration::from_secs(10);

/// The live keys that describe behaviour, and not one instance or its machine.
pub const SHARED_SETTINGS: [&str; 30] = [
    "acl-pubsub-default",
    "acllog-max-len",
    "appendfsync",
    "busy-reply-threshold",
    "client-output-buffer-limit",
    "commandlog-large-reply-max-len",
    "commandlog-large-request-max-len",
    "commandlog-reply-larger-than",
    "commandlog-request-larger-than",
    "extended-replies",
    "latency-monitor-threshold",
    "lfu-decay-time",
    "lfu-log-factor",
    "maxclients",
    "maxdata",
    "maxmemory-policy",
    "maxmemory-samples",
    "notify-keyspace-events",
    "read-throttling",
    "slowlog-log-slower-than",
    "slowlog-max-len",
    "stream-idmp-duration",
    "stream-idmp-maxsize",
    "stream-node-max-bytes",
    "stream-node-max-entries",
    "tcp-keepalive",
    "timeout",
    "tracking-table-max-keys",
    "write-throttling",
    "write-throttling-by-size",
];

/// A change that is in effect on this instance.
#[derive(Debug)]
pub(crate) enum Edit {
    /// `SCRIPT LOAD`, with the body.
    Script(Vec<u8>),
    ScriptFlush,
    /// `CONFIG SET`, with a key and its value.
    Setting(&'static str, String),
    /// A library with this name was stored, perhaps with the code that it had.
    Library(String),
}

impl Edit {
    /// Whether the stored scripts or settings would undo it until it is stored.
    pub(crate) fn is_replacement(&self) -> bool {
        matches!(self, Self::ScriptFlush | Self::Setting(..))
    }
}

/// The names and values of one kind of definitions.
pub(crate) type Fields = BTreeMap<Vec<u8>, Vec<u8>>;

/// The key of a kind of definitions in the system database, and the name of one.
type Subject = (&'static [u8], Vec<u8>);

/// The stored definitions as this instance has last put them into effect.
#[derive(Debug, Default)]
pub(crate) struct Applied {
    /// Flags that are set when they change. Empty before the first time.
    pub(crate) watches: Vec<Arc<AtomicBool>>,
    /// Equal in all shards that have the same definitions.
    pub(crate) digest: String,
    /// The digests of the scripts.
    pub(crate) scripts: BTreeSet<Vec<u8>>,
    /// Whether this instance has written the stamps.
    pub(crate) was_stamping: bool,
    /// `None` before the first time.
    pub(crate) start: Option<Start>,
    /// The time of each setting's last change.
    pub(crate) settings: BTreeMap<&'static str, Stamp>,
    /// Whether the configuration overrides a stored setting.
    pub(crate) has_overridden: bool,
    /// The last record that this instance has written for them.
    pub(crate) receipt: Option<Receipt>,
}

/// The times that decide whether a stored setting applies.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Start {
    /// The configuration takes precedence over earlier settings.
    pub(crate) time: Stamp,
    /// Earlier settings are from before a rollback.
    pub(crate) settings_begin: Stamp,
}

#[derive(Debug, Default)]
pub(crate) struct Sharing {
    /// Held during each update. Its lock comes before those of the store.
    pub(crate) applied: Mutex<Applied, order::Definitions>,
    /// Edits that are not stored yet. Held while the scripts or the settings change.
    pub(crate) edits: Mutex<Vec<Edit>, order::Edits>,
    /// Signalled after a command has changed a definition.
    pub(crate) changed: Notify,
    /// When other shards have last changed each library and user.
    received: Mutex<BTreeMap<Subject, Instant>>,
}

impl Sharing {
    /// Whether all edits so far are in the system database.
    pub(crate) fn is_stored(&self) -> bool {
        let _no_update = self.applied.lock();
        self.edits.lock().is_empty()
    }

    /// Notes that another shard has changed a definition.
    pub(crate) fn receive(&self, subject: Subject) {
        let mut received = self.received.lock();
        received.retain(|_, at| at.elapsed() < REPEAT_PERIOD);
        received.insert(subject, Instant::now());
    }

    /// Whether a command may be the one that has just changed a definition in another shard. That holds once.
    pub(crate) fn is_repeated(&self, kind: &'static [u8], name: &[u8]) -> bool {
        let at = self.received.lock().remove(&(kind, name.to_vec()));
        at.is_some_and(|at| at.elapsed() < REPEAT_PERIOD)
    }
}
