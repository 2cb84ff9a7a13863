//! The receiver's databases, as its hello describes them.

use crate::message::{FullMode, HelloDatabase};
use tandem_store::Store;

/// Returns the version vector of each database, with a requested full resync.
pub fn held_databases(store: &Store, requested: Option<FullMode>) -> Vec<HelloDatabase> {
    if requested.is_some() && store.opened().next().is_none() {
        // Without a database to carry it, the request would wait for a later handshake, and discard data then.
        // If this fails, the first record reports the same error.
        drop(store.database(0));
    }
    let held = store.opened().map(|database| {
        let commit = database.commit();
        HelloDatabase {
            number: database.number,
            origins: commit.history.origins.clone(),
            vv: commit.history.vv.clone(),
            requested_resync: requested,
        }
    });
    held.collect()
}
