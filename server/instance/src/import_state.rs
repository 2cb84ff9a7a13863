//! The state of an import: the marker that all instances of the data set see, and the thread on one of them.

use crate::held::holds_all;
use crate::identity::Target;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU8, Ordering};
use std::thread::JoinHandle;
use std::time::Instant;
use tandem_client::tls::Naming;
use tandem_client::url::Url;
use tandem_config::Secret;
use tandem_link::Frontier;
use tandem_lock::{Mutex, order};
use tandem_proto::{InstanceId, ServerId, StoredDatabase};
use tandem_store::{SYSTEM, Store, StoreError};
use tokio_util::sync::CancellationToken;

/// Key of the marker in the system database.
pub const MARKER_KEY: &[u8] = b"import";

const HAS_MARKER: u8 = 1;
const STARTING: u8 = 2;
const LACKS_DATA: u8 = 4;

/// The server to import from.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Source {
    pub target: Target,
    /// Arguments of `AUTH`; `None` to use `masterauth`.
    pub credentials: Option<Vec<Secret>>,
    pub is_encrypted: bool,
    #[serde(default)]
    pub verification: Verification,
}

/// The check of the source's certificate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verification {
    /// Its name unless it is Tandem, and `tls-ca-cert-file`, or else the CAs of the system.
    #[default]
    Configured,
    /// Its name, and any of those CAs.
    Public,
    /// Only `tls-ca-cert-file`.
    AnyName,
}

impl Source {
    pub fn at(url: Url) -> Self {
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
pub struct Marker {
    pub source: Target,
    /// The importing instance and its group.
    pub instance_id: InstanceId,
    pub server_id: ServerId,
    /// Whether a snapshot is only partly loaded, or a write of the source has failed.
    pub is_incomplete: bool,
    /// Whether the first snapshot has yet to be loaded. Until it begins, the data is that from before the import.
    #[serde(default)]
    pub awaits_snapshot: bool,
    /// The importer's records in each stored database at the end of the last snapshot. Databases are replicated
    /// separately, so another instance can receive the marker before them.
    #[serde(default)]
    pub loaded: Vec<(StoredDatabase, Frontier)>,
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
        (!holds_all(store, &self.loaded))
            .then(|| format!("it has not received all data that was imported from {source}"))
    }
}

/// A position in the replication stream. It is never inside a transaction.
#[derive(Debug, Clone)]
pub struct Position {
    pub replication_id: String,
    /// Number of bytes that were applied.
    pub offset: u64,
    /// The selected database.
    pub database: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Phase {
    /// No import runs in this process.
    #[default]
    Interrupted,
    Connecting,
    Loading,
    Streaming,
    Failed,
}

impl Phase {
    pub fn name(self) -> &'static str {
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
pub struct Progress {
    pub phase: Phase,
    pub error: Option<String>,
    /// Names the commands that the source had run at the last connection, and that Tandem lacks.
    pub command_warning: Option<String>,
    /// Whether the latest snapshot had search indexes.
    pub has_search_indexes: bool,
    pub offset: u64,
    pub last_received: Option<Instant>,
    /// Keys of the latest snapshot that were loaded.
    pub keys: u64,
    pub full_syncs: u64,
    pub partial_syncs: u64,
}

/// The thread of an import. It returns its position if it was cancelled.
#[derive(Debug)]
pub struct Task {
    pub cancel: CancellationToken,
    pub thread: JoinHandle<Option<Position>>,
}

#[derive(Debug, Default)]
pub struct Import {
    /// Locked while an import starts or ends, and during `REPLICAOF`.
    pub task: Mutex<Option<Task>, order::Import>,
    pub progress: Mutex<Progress>,
    /// The primary that the last `REPLICAOF` has named. Only that command may delete keys without a confirmation.
    pub requested: Mutex<Option<Target>>,
    marker: Mutex<Option<Marker>>,
    /// [`HAS_MARKER`], [`STARTING`] and [`LACKS_DATA`].
    flags: AtomicU8,
}

impl Import {
    /// Whether the data set has a marker, or is about to get one.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.flags.load(Ordering::Relaxed) != 0
    }

    /// Whether imported data was missing here when the marker was last read.
    #[inline]
    pub fn lacks_data(&self) -> bool {
        self.flags.load(Ordering::Relaxed) & LACKS_DATA != 0
    }

    fn set(&self, flag: u8, is_set: bool) {
        if is_set {
            self.flags.fetch_or(flag, Ordering::Relaxed);
        } else {
            self.flags.fetch_and(!flag, Ordering::Relaxed);
        }
    }

    /// Refuses the writes of clients while `start` runs.
    pub fn while_starting<T>(&self, start: impl FnOnce() -> T) -> T {
        self.set(STARTING, true);
        let result = start();
        self.set(STARTING, false);
        result
    }

    pub fn marker(&self) -> Option<Marker> {
        self.marker.lock().clone()
    }

    /// Returns the reason why imported data is missing here, or may be.
    pub fn missing_data(&self, store: &Store) -> Option<String> {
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
    pub fn refresh(&self, store: &Store) -> Result<(), StoreError> {
        let Some(database) = store.get(SYSTEM) else {
            return Ok(());
        };
        let locked = database.lock_one(MARKER_KEY, 0)?;
        let marker: Option<Marker> =
            locked.read(|view| serde_json::from_slice(&view.draft().string(MARKER_KEY)?).ok())?;
        let missing = marker.as_ref().and_then(|it| it.missing_data(store));
        self.set(LACKS_DATA, missing.is_some());
        self.set(HAS_MARKER, marker.is_some());
        *self.marker.lock() = marker;
        Ok(())
    }
}
