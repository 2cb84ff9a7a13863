//! The requests of `COMPACT` that their databases have not stored yet. A file keeps them across a crash.

use std::collections::VecDeque;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tandem_lock::{Mutex, order};
use tandem_proto::StoredDatabase;
use tandem_store::checked_json;
use tandem_store::disk::{Disk, RealDisk};

/// Exists only while there are requests.
const FILE: &str = "compact.json";

/// The contents of the file.
#[derive(Serialize, Deserialize)]
struct Stored {
    databases: VecDeque<StoredDatabase>,
}

/// Stored numbers of databases. The first stays until it has been served, so that `INFO` shows no gap.
#[derive(Debug, Default)]
pub(crate) struct CompactRequests {
    queue: Mutex<VecDeque<StoredDatabase>, order::Innermost>,
    /// Held while the file is written, so that an older queue never replaces a newer one.
    storing: Mutex<()>,
}

impl CompactRequests {
    /// Takes over the requests that the last process has left in the data directory.
    pub(crate) fn load(&self, directory: &Path) {
        match checked_json::load::<Stored>(&RealDisk, &directory.join(FILE)) {
            Ok(Some(stored)) => *self.queue.lock() = stored.databases,
            Ok(None) => {}
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, "failed to read a request of COMPACT; send it again");
            }
        }
    }

    /// Blocks until the requests are durable. A failure is only logged, because a full volume needs them most.
    pub(crate) fn store(&self, directory: &Path) {
        if let Err(error) = self.write(&directory.join(FILE)) {
            let error = &error as &dyn std::error::Error;
            tracing::warn!(
                error,
                "failed to store a request of COMPACT; send it again after a crash"
            );
        }
    }

    fn write(&self, path: &Path) -> io::Result<()> {
        let _one_at_a_time = self.storing.lock();
        let databases = self.queue.lock().clone();
        if databases.is_empty() {
            // A file that remains only repeats the work.
            drop(RealDisk.remove(path));
            return Ok(());
        }
        RealDisk.replace(path, &checked_json::encode(&Stored { databases })?)
    }

    pub(crate) fn add(&self, database: StoredDatabase) {
        let mut queue = self.queue.lock();
        // The checkpoint of the first may have begun before the client's last write.
        if !queue.iter().skip(1).any(|waiting| *waiting == database) {
            queue.push_back(database);
        }
    }

    pub(crate) fn first(&self) -> Option<StoredDatabase> {
        self.queue.lock().front().copied()
    }

    pub(crate) fn remove_first(&self) {
        self.queue.lock().pop_front();
    }
}
