//! The state of an import: the marker that all instances of the data set see, and the thread on one of them.

use super::identity::Target;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU8, Ordering};
use std::thread::JoinHandle;
use std::time::Instant;
use tandem_client::tls::Naming;
use tandem_client::url::Url;
use tandem_config::Secret;
use tandem_link::Frontier;
use tandem_lock::{Mutex, order};
use tandem_proto::{InstanceId, ServerId};
use tandem_store::{SYSTEM, Store, StoreError};
use tokio_util::sync::CancellationToken;

/// Key of the marker in the system database.
pub(crate) const MARKER_KEY: &[u8] = b"import";

const HAS_MARKER: u8 = 1;
const STARTING: u8 = 2;

/// The server to import from.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Source {
    pub(crate) target: Target,
    /// Arguments of `AUTH`; `None` to use `masterauth`.
    pub(crate) credentials: Option<Vec<Secret>>,
    pub(crate) is_encrypted: bool,
    #[serde(default)]
    pub(crate) verification: Verification,
}

/// The check of the source's certificate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Verification {
    /// Its name unless it is Tandem, and `tls-ca-cert-file`, or else the CAs of the system.
    #[default]
    Configured,
    /// Its name, and any of those CAs.
    Public,
    /// Only `tls-ca-cert-file`.
    AnyName,
}

impl Source {
    pub(crate) fn at(url: Url) -> Self {
        Self {
            credentials: Some(url.credentials()),
            is_encrypted: url.is_encrypted,
            verification: if url.naming == Naming::Any {
                Verification::AnyName
            } else {
                Verification::Public
            },
            target: Target {
                host: url.host,
                port: url.port,
            },
        }
    }
}

/// Exists from the start of an import to the cut-over.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Marker {
    pub(crate) source: Target,
    /// The importing instance and its group.
    pub(crate) instance_id: InstanceId,
    pub(crate) server_id: ServerId,
    /// Whether a snapshot is only partly loaded, or a write of the source has failed.
    pub(crate) is_incomplete: bool,
    /// Whether the first snapshot has yet to be loaded. Until it begins, the data is that from before the import.
    #[serde(default)]
    pub(crate) awaits_snapshot: bool,
    /// The importer's records in each stored database at the end of the last snapshot. Databases are replicated
    /// separately, so another instance can receive the marker before them.
    #[serde(default)]
    pub(crate) loaded: Vec<(u32, Frontier)>,
}

impl Marker {
    /// Returns the reason why a store lacks data of the source, if it does.
    fn missing_data(&self, store: &Store) -> Option<String> {
        let source = &self.source;
        if self.is_incomplete || self.awaits_snapshot {
            return Some(format!(
                "the import from {source} is incomplete; see import_state in INFO on the primary"
            ));
        }
        let has = |(number, loaded): &(u32, Frontier)| {
            let held = store.get(*number).map(|database| Frontier::of(database));
            held.unwrap_or_default().lacks(loaded) == 0
        };
        (!self.loaded.iter().all(has))
            .then(|| format!("it has not received all data that was imported from {source}"))
    }
}

/// A position in the replication stream. It is never inside a transaction.
#[derive(Debug, Clone)]
pub(crate) struct Position {
    pub(crate) replication_id: String,
    /// Number of bytes that were applied.
    pub(crate) offset: u64,
    /// The selected database.
    pub(crate) database: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Phase {
    /// No import runs in this process.
    #[default]
    Interrupted,
    Connecting,
    Loading,
    Streaming,
    Failed,
}

impl Phase {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Interrupted => "interrupted",
            Self::Connecting => "connecting",
            Self::Loading => "loading",
            Self::Streaming => "streaming",
            Self::Failed => "failed",
        }
    }
}

/// Progress of the import in this process.
#[derive(Debug, Clone, Default)]
pub(crate) struct Progress {
    pub(crate) phase: Phase,
    pub(crate) error: Option<String>,
    /// Names the commands that the source had run at the last connection, and that Tandem lacks.
    pub(crate) command_warning: Option<String>,
    /// Whether the latest snapshot had search indexes.
    pub(crate) has_search_indexes: bool,
    pub(crate) offset: u64,
    pub(crate) last_received: Option<Instant>,
    /// Keys of the latest snapshot that were loaded.
    pub(crate) keys: u64,
    pub(crate) full_syncs: u64,
    pub(crate) partial_syncs: u64,
}

/// The thread of an import. It returns its position if it was cancelled.
#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) cancel: CancellationToken,
    pub(crate) thread: JoinHandle<Option<Position>>,
}

#[derive(Debug, Default)]
pub(crate) struct Import {
    /// Locked while an import starts or ends, and during `REPLICAOF`.
    pub(crate) task: Mutex<Option<Task>, order::Import>,
    pub(crate) progress: Mutex<Progress>,
    /// The primary that the last `REPLICAOF` has named. Only that command may delete keys without a confirmation.
    pub(crate) requested: Mutex<Option<Target>>,
    marker: Mutex<Option<Marker>>,
    /// [`HAS_MARKER`] and [`STARTING`].
    flags: AtomicU8,
}

impl Import {
    /// Whether the data set has a marker, or is about to get one.
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.flags.load(Ordering::Relaxed) != 0
    }

    fn set(&self, flag: u8, is_set: bool) {
        if is_set {
            self.flags.fetch_or(flag, Ordering::Relaxed);
        } else {
            self.flags.fetch_and(!flag, Ordering::Relaxed);
        }
    }

    /// Refuses the writes of clients while `start` runs.
    pub(crate) fn while_starting<T>(&self, start: impl FnOnce() -> T) -> T {
        self.set(STARTING, true);
        let result = start();
        self.set(STARTING, false);
        result
    }

    pub(crate) fn marker(&self) -> Option<Marker> {
        self.marker.lock().clone()
    }

    /// Returns the reason why imported data is missing here, or may be.
    pub(crate) fn missing_data(&self, store: &Store) -> Option<String> {
        // The marker is stored before this flag is cleared, so the flag is read first.
        if self.flags.load(Ordering::Relaxed) & STARTING != 0 {
            return Some("an import is starting".to_owned());
        }
        if let Err(error) = self.refresh(store) {
            return Some(format!("failed to read the state of imports: {error}"));
        }
        self.marker()?.missing_data(store)
    }

    /// Reads the marker, which another instance may have changed.
    pub(crate) fn refresh(&self, store: &Store) -> Result<(), StoreError> {
        let Some(database) = store.get(SYSTEM) else {
            return Ok(());
        };
        let locked = database.lock_one(MARKER_KEY, 0)?;
        let marker: Option<Marker> =
            locked.read(|view| serde_json::from_slice(&view.draft().string(MARKER_KEY)?).ok())?;
        self.set(HAS_MARKER, marker.is_some());
        *self.marker.lock() = marker;
        Ok(())
    }
}
