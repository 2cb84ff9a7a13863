//! Removes values from the journal of conflicts when their key is gone, and at the latest when they are old.
//!
//! Each instance decides by its own data. The entry itself stays, with its key, rule and times.

use std::collections::{HashMap, HashSet};
use std::time::Duration;
use tandem_instance::Instance;
use tandem_merge::{Dot, Origin};
use tandem_proto::StoredDatabase;
use tandem_proto::conflict::{Conflict, Rule, Write};
use tandem_store::hash::hash_key;
use tandem_store::{Database, End};

/// Longest time for which a value is kept, from the later of the two writes.
const AGE_MAX: Duration = Duration::from_hours(30 * 24);

/// The stored number of a database, and the hash of a key in it.
type Key = (u32, u64);

/// What becomes of the values of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// They stay for as long as the key does.
    WithKey,
    /// They stay although the key is gone, because its removal is what has overruled them.
    UntilOld,
    Omitted,
}

#[derive(Debug, Default)]
pub(super) struct ConflictValues {
    /// By the cursor of the entry. One that is missing was not decided yet.
    fates: HashMap<u64, Fate>,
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
        let former = std::mem::take(&mut self.fates);
        let mut omitted = Vec::new();
        for (cursor, conflict) in &entries {
            let fate = match (former.get(cursor), ends.get(&key_of(conflict))) {
                _ if conflict.loser.time_ms.max(conflict.winner.time_ms) < oldest_ms => {
                    Some(Fate::Omitted)
                }
                (Some(Fate::WithKey), Some(End::Removed)) => Some(Fate::Omitted),
                (None, _) | (Some(Fate::WithKey), Some(End::Possible)) => {
                    decide(instance, conflict)
                }
                (Some(fate), _) => Some(*fate),
            };
            match fate {
                Some(Fate::Omitted) => omitted.push(*cursor),
                Some(fate) => drop(self.fates.insert(*cursor, fate)),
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

/// Looks the key up, and awaits its end if it exists. Returns `None` if that has to be tried again.
fn decide(instance: &Instance, conflict: &Conflict) -> Option<Fate> {
    let database = instance.store.get(StoredDatabase(conflict.database))?;
    // An entry from a linked instance can arrive before the writes that create its key.
    if !has_write(database, &conflict.loser) || !has_write(database, &conflict.winner) {
        return None;
    }
    let mut locked = (database.lock_one(&conflict.key, instance.clock.now())).ok()?;
    if locked.is_shown(&conflict.key).ok()? {
        locked.await_end(&conflict.key);
        return Some(Fate::WithKey);
    }
    let has_lost_to_removal =
        conflict.rule == Rule::ReplacedParent && conflict.winner.value.is_none();
    Some(if has_lost_to_removal {
        Fate::UntilOld
    } else {
        Fate::Omitted
    })
}

fn has_write(database: &Database, write: &Write) -> bool {
    let origin = Origin {
        server_id: write.server_id,
        epoch: write.epoch,
        incarnation: write.incarnation,
    };
    let (commit, sequence) = (database.commit(), write.sequence);
    let index = commit.history.origins.get(&origin);
    index.is_some_and(|origin| commit.history.vv.covers(Dot { origin, sequence }))
}
