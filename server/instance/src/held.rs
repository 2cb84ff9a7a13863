//! Compares the records of a store with those that another instance had.

use tandem_link::Frontier;
use tandem_proto::StoredDatabase;
use tandem_store::Store;

/// Whether each of these databases has all the given records.
pub(crate) fn holds_all(store: &Store, wanted: &[(StoredDatabase, Frontier)]) -> bool {
    wanted.iter().all(|(number, records)| {
        let held = store.get(*number).map_or_default(|it| Frontier::of(it));
        held.lacks(records) == 0
    })
}
