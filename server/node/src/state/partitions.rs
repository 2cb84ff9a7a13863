//! The databases that clients see. In a shard, those are the partitions that it serves, which together are database 0.

use super::server::Server;
use crate::notify::tracking::Tracker;
use std::sync::{Arc, Weak};
use tandem_instance::Instance;
use tandem_instance::base::inbox::Message;
use tandem_proto::StoredDatabase;
use tandem_store::Listener;

impl Server {
    /// Iterates over the stored databases that a client sees as one while it has selected `selected`.
    pub(crate) fn parts_of(
        &self,
        selected: StoredDatabase,
    ) -> impl Iterator<Item = StoredDatabase> {
        let numbers = if self.instance.shards.is_enabled() {
            0..self.instance.store.count()
        } else {
            selected.0..selected.0 + 1
        };
        numbers
            .map(StoredDatabase)
            .filter(|number| self.instance.shards.shows(*number))
    }

    /// Returns the mode that `INFO` and `HELLO` report.
    pub(crate) fn mode(&self) -> &'static str {
        if self.speaks_cluster() {
            "cluster"
        } else {
            "standalone"
        }
    }

    /// Whether this is a shard, or appears as a node of a cluster.
    pub(crate) fn speaks_cluster(&self) -> bool {
        let instance = &self.instance;
        instance.shards.is_enabled()
            || instance.succession.is_complete()
            || instance.config.read().cluster_emulation.is_some()
    }

    /// Returns a number that changes when a partition leaves and comes back.
    pub(crate) fn stay_of(&self, number: StoredDatabase) -> u64 {
        self.instance
            .store
            .get(number)
            .map_or(0, |it| it.place().stay())
    }

    /// Whether a partition belongs to another shard. If it was here, all instances of that shard have it on disk.
    pub(crate) fn is_elsewhere(&self, number: StoredDatabase) -> bool {
        let database = self.instance.store.get(number);
        database.is_some_and(|it| it.place().is_absent())
    }

    /// Tells clients of a new layout. `has_left` says whether it lacks a partition that was served before.
    pub fn relocated(&self, has_left: bool) {
        self.send_all(&|| Message::Relocated);
        if has_left {
            self.tracker.replaced();
        }
    }

    /// Makes the store report the changes that clients can see to the tracker.
    pub(crate) fn track_changes(&self) {
        let (instance, tracker) = (&self.instance, Arc::clone(&self.tracker));
        if instance.shards.is_enabled() {
            let served = ServedChanges(Arc::downgrade(instance), tracker);
            instance.store.listen(Arc::new(served));
        } else {
            instance.store.listen(tracker);
        }
    }
}

/// Leaves out the changes of partitions that are only being copied here.
#[derive(Debug)]
struct ServedChanges(Weak<Instance>, Arc<Tracker>);

impl Listener for ServedChanges {
    fn changed(&self, hash: u64, key: &[u8]) {
        let serves = |it: Arc<Instance>| {
            it.shards
                .served_database_of(key, StoredDatabase(0))
                .is_some()
        };
        if self.1.has_clients() && self.0.upgrade().is_some_and(serves) {
            self.1.changed(hash, key);
        }
    }

    fn replaced(&self) {
        self.1.replaced();
    }
}
