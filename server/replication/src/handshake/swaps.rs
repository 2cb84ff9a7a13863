//! Refuses the links that would show data under the wrong number after `SWAPDB`.

use tandem_link::{Refusal, RefuseCode};
use tandem_merge::{Dot, Origins, VersionVector};
use tandem_proto::StoredDatabase;
use tandem_store::Store;

/// Refuses another master that lacks the last `SWAPDB`, which would renumber the databases of its accepted writes.
/// `held` is the number, the origins and the vector of each of its databases.
pub(crate) fn check_peer<'a>(
    store: &Store,
    mut held: impl Iterator<Item = (StoredDatabase, &'a Origins, &'a VersionVector)>,
) -> Result<(), Refusal> {
    let numbering = store.numberings().current();
    if !numbering.has_swapped() {
        return Ok(());
    }
    let holds_swap = |(number, origins, vv): (StoredDatabase, &Origins, &VersionVector)| {
        let commit = store.get(number)?.commit();
        let dot = numbering.record_in(&commit.history)?;
        let origin = origins.get(&commit.history.origins.origin(dot.origin)?)?;
        Some(vv.covers(Dot { origin, ..dot }))
    };
    if held.any(|database| holds_swap(database) == Some(true)) {
        return Ok(());
    }
    let text = "only one of the two masters has swapped databases with SWAPDB; start the other one as its replica \
                first, or restore a backup into new servers";
    Err(Refusal::new(RefuseCode::Database, text))
}
