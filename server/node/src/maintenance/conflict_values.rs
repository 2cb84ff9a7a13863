//! Removes values from the journal of conflicts when their key is gone, and at the latest when they are old.
//!
//! Each instance decides by its own data. The entry itself stays, with its key, rule and times. A write that
//! is concurrent with the removal of its key makes the key survive, so a value that loses in this way stays.

use std::collections::{HashMap, HashSet};
use std::time::Duration;
use tandem_instance::Instance;
use tandem_merge::{Dot, Origin};
use tandem_proto::StoredDatabase;
use tandem_proto::conflict::{Conflict, Write};
use tandem_store::hash::hash_key;
use tandem_store::{Database, End};

/// Longest time for which a value is kept, from the later of the two writes.
const AGE_MAX: Duration = Duration::from_hours(30 * 24);

/// The stored number of a database, and the hash of a key in it.
type Key = (u32, u64);

#[derive(Debug, Default)]
pub(super) struct ConflictValues {
    /// The cursors of the entries whose key was found, and whose end is awaited.
    awaiting: HashSet<u64>,
    /// The databases in which the end of any key may be awaited.
    databases: HashSet<u32>,
}

fn key_of(conflict: &Conflict) -> Key {
    (conflict.database, hash_key(&conflict.key))
}

impl ConflictValues {
    /// Runs a round. Returns whether it has removed any values.
    pub(super) fn prune(&mut self, instance: &Instance) -> bool {
        let journal = instance.store.conflicts();
        let entries = journal.with_values();
        let ends = self.take_ends(instance, &entries.iter().map(|it| key_of(&it.1)).collect());
        let oldest_ms =
            (instance.clock.present().wall_ms).saturating_sub(AGE_MAX.as_millis() as u64);
        let former = std::mem::take(&mut self.awaiting);
        let mut omitted = Vec::new();
        for (cursor, conflict) in &entries {
            let stays = match (former.contains(cursor), ends.get(&key_of(conflict))) {
                _ if conflict.loser.time_ms.max(conflict.winner.time_ms) < oldest_ms => Some(false),
                (true, None) => Some(true),
                (true, Some(End::Removed)) => Some(false),
                (true, Some(End::Possible)) | (false, _) => await_end(instance, conflict),
            };
            match stays {
                Some(true) => drop(self.awaiting.insert(*cursor)),
                Some(false) => omitted.push(*cursor),
                None => {}
            }
        }
        journal.omit_values(&omitted);
        !omitted.is_empty()
    }

    /// Returns the ends of keys since the last round, and from now on awaits only those of the `needed` keys.
    fn take_ends(&mut self, instance: &Instance, needed: &HashSet<Key>) -> HashMap<Key, End> {
        let databases = needed.iter().map(|(number, _)| *number).collect();
        let mut ends = HashMap::new();
        for number in std::mem::replace(&mut self.databases, databases) {
            if let Some(database) = instance.store.get(StoredDatabase(number)) {
                let noted = database.take_ends(|hash| needed.contains(&(number, hash)));
                ends.extend(noted.into_iter().map(|(hash, end)| ((number, hash), end)));
            }
        }
        ends
    }
}

/// Returns whether the key exists, and then awaits its end. Returns `None` if that has to be tried again.
fn await_end(instance: &Instance, conflict: &Conflict) -> Option<bool> {
    let database = instance.store.get(StoredDatabase(conflict.database))?;
    // An entry from a linked instance can arrive before the writes that create its key.
    if !has_write(database, &conflict.loser) || !has_write(database, &conflict.winner) {
        return None;
    }
    let mut locked = (database.lock_one(&conflict.key, instance.clock.now())).ok()?;
    let exists = locked.is_shown(&conflict.key).ok()?;
    if exists {
        locked.await_end(&conflict.key);
    }
    Some(exists)
}

/// Whether the database holds a write, or the write is unknown.
fn has_write(database: &Database, write: &Write) -> bool {
    let origin = Origin {
        server_id: write.server_id,
        epoch: write.epoch,
        incarnation: write.incarnation,
    };
    let (commit, sequence) = (database.commit(), write.sequence);
    let index = commit.history.origins.get(&origin);
    sequence == 0 || index.is_some_and(|origin| commit.history.vv.covers(Dot { origin, sequence }))
}
