//! Refuses the links that would show data under the wrong number after `SWAPDB`.

use super::shared::Shared;
use tandem_link::{Refusal, RefuseCode};
use tandem_merge::{Dot, Origins, VersionVector};
use tandem_store::Store;

const EARLIER_RELEASE: &str = "databases were swapped with SWAPDB, and the release of the receiver would show them \
                               under the wrong numbers; upgrade it";

/// Refuses a receiver whose release does not know `SWAPDB`, if any database is currently swapped.
pub(super) fn check_release(store: &Store, knows_swaps: bool) -> Result<(), Refusal> {
    if knows_swaps || store.numberings().current().moved().next().is_none() {
        return Ok(());
    }
    Err(Refusal::new(RefuseCode::Format, EARLIER_RELEASE))
}

/// Refuses another master that lacks the last `SWAPDB`, which would renumber the databases of its accepted writes.
/// `held` is the number, the origins and the vector of each of its databases.
pub(super) fn check_peer<'a>(
    store: &Store,
    mut held: impl Iterator<Item = (u32, &'a Origins, &'a VersionVector)>,
) -> Result<(), Refusal> {
    let numbering = store.numberings().current();
    if !numbering.has_swapped() {
        return Ok(());
    }
    let holds_swap = |(number, origins, vv): (u32, &Origins, &VersionVector)| {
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

/// Ends the links that [`check_release`] refuses now.
pub(super) fn close_refused(shared: &Shared) {
    for downstream in shared.receivers.lock().iter() {
        if let Err(refusal) = check_release(&shared.instance.store, downstream.knows_swaps) {
            downstream.close(&refusal.reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tandem_merge::Origin;
    use tandem_store::Options;
    use tandem_store::disk::RealDisk;
    use tandem_store::tree::Engine;

    #[test]
    fn an_earlier_release_is_refused_while_databases_are_swapped() {
        let directory = tempfile::tempdir().unwrap();
        let (disk, engine) = (Arc::new(RealDisk), Engine::new(8 << 20, 64));
        let store = Store::open(
            directory.path(),
            2,
            disk,
            engine,
            Options::default(),
            |_, _| {},
        )
        .unwrap();
        store.begin_origin(Origin {
            server_id: 1,
            epoch: 1,
            incarnation: 1,
        });
        for is_served in [false, true] {
            store.swap((0, 1), 1).unwrap();
            assert_eq!(check_release(&store, false).is_ok(), is_served);
            assert_eq!(check_release(&store, true), Ok(()));
        }
    }
}
