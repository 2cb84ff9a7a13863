//! Keeps a scan consistent while writes continue. The first change of a key that the scan has not passed saves its old
//! state, and the scan then skips the key. The result is the data of the moment at which the scan began.

use std::collections::BTreeSet;
use tandem_merge::Object;
use tandem_proto::StoredDatabase;
use tandem_store::SYSTEM;
use tandem_store::hash::hash_key;
use tandem_store::read_copies;

/// Estimated memory for one entry, besides its key and object.
const ENTRY_BYTES: usize = 96;
/// Size from which the copy of a collection shares its leaves with the original.
const SHARED_BYTES: usize = 64 << 10;

/// A position of the scan: a stored database number and a hash.
pub(super) type Place = (StoredDatabase, u64);

/// The state that writers share with a scan.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    /// The first position that the scan has not passed.
    next: Place,
    /// Keys from `next` on that have changed.
    changed: BTreeSet<(Place, Vec<u8>)>,
    /// Old states that the scan has not taken yet, with their databases.
    saved: Vec<(StoredDatabase, Object)>,
    changed_bytes: usize,
    saved_bytes: usize,
}

/// Returns the memory that a [`copy`] of an object takes.
pub(super) fn copy_bytes(object: &Object) -> usize {
    if object.is_large(SHARED_BYTES) {
        SHARED_BYTES
    } else {
        ENTRY_BYTES + object.whole_bytes()
    }
}

/// Copies an object. Unless it is large, the copy needs no page that a checkpoint could remove.
pub(super) fn copy(object: &Object) -> Object {
    let mut copy = object.clone();
    if object.has_pages()
        && !object.is_large(SHARED_BYTES)
        && read_copies(|| copy.detach()).is_err()
    {
        // Writing it reports the error.
        return object.clone();
    }
    copy
}

impl Snapshot {
    /// Creates the state of a scan of all databases, or only of the system database, which comes last.
    pub(super) fn new(has_keys: bool) -> Self {
        let next = (if has_keys { StoredDatabase(0) } else { SYSTEM }, 0);
        Self {
            next,
            ..Self::default()
        }
    }

    /// Returns the memory used for changed keys and their old states.
    pub(super) fn bytes(&self) -> usize {
        self.changed_bytes + self.saved_bytes
    }

    /// Whether the scan still needs keys of this database.
    pub(super) fn needs(&self, database: StoredDatabase) -> bool {
        database >= self.next.0
    }

    /// Saves `before`, the old state of a key that changes, unless the scan has passed the key or it was saved already.
    pub(super) fn save(&mut self, database: StoredDatabase, key: &[u8], before: Option<&Object>) {
        let place = (database, hash_key(key));
        if place >= self.next && self.changed.insert((place, key.to_vec())) {
            self.changed_bytes += ENTRY_BYTES + key.len();
            self.saved_bytes += before.map_or(0, copy_bytes);
            self.saved.extend(before.map(|it| (database, copy(it))));
        }
    }

    /// Advances to `next`, given copies of all objects before it. Returns the objects to write.
    pub(super) fn advance(
        &mut self,
        scanned: Vec<(StoredDatabase, Object)>,
        next: Place,
    ) -> Vec<(StoredDatabase, Object)> {
        let ahead = self.changed.split_off(&(next, Vec::new()));
        let passed = std::mem::replace(&mut self.changed, ahead);
        let passed: BTreeSet<Vec<u8>> = passed.into_iter().map(|(_, key)| key).collect();
        let mut objects = std::mem::take(&mut self.saved);
        self.changed_bytes -= passed
            .iter()
            .map(|key| ENTRY_BYTES + key.len())
            .sum::<usize>();
        self.saved_bytes = 0;
        self.next = next;
        let unchanged = scanned
            .into_iter()
            .filter(|(_, it)| !passed.contains(it.key()));
        objects.extend(unchanged);
        objects
    }
}
