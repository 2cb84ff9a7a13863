//! Adapts links to earlier releases, and refuses those that cannot work.

use tandem_link::message::Lead;
use tandem_link::{Refusal, RefuseCode, Version};
use tandem_store::Store;
use tandem_store::earlier::EarlierReceiver;

/// Returns the role for a welcome. A receiver without quorum mode could not decode one that names a role.
pub fn lead_for(version: Version, lead: Lead) -> Lead {
    if version >= Version::QUORUM {
        lead
    } else {
        Lead::Unknown
    }
}

/// Refuses a receiver that does not know `SWAPDB`, if any database is currently swapped.
pub fn check_swaps(store: &Store, version: Version) -> Result<(), Refusal> {
    if version >= Version::SWAPS || store.numberings().current().moved().next().is_none() {
        return Ok(());
    }
    let text = "databases were swapped with SWAPDB, and the release of the receiver would show them \
                under the wrong numbers; upgrade it";
    Err(Refusal::new(RefuseCode::Format, text))
}

/// Refuses a receiver that would misread packed JSON. Such data can arrive from another instance at any time, so this
/// check also belongs between reading frames and sending them.
pub fn check_packing(store: &Store, version: Version) -> Result<(), Refusal> {
    if version >= Version::PACKED_JSON || !store.has_packed_json() {
        return Ok(());
    }
    let text = "the data set has packed JSON documents, which the release of the receiver cannot read; upgrade it";
    Err(Refusal::new(RefuseCode::Format, text))
}

/// Refuses a receiver that cannot decode the data. Otherwise returns the token, if it needs one, that keeps such data
/// from being written while it is linked.
pub fn admit_receiver(store: &Store, version: Version) -> Result<Option<EarlierReceiver>, Refusal> {
    if version >= Version::MODULE_TYPES {
        check_packing(store, version)?;
        return Ok(None);
    }
    if let Some(token) = store.admit_earlier_receiver() {
        return Ok(Some(token));
    }
    let text = "the data set uses JSON or Bloom filters, which the release of the receiver cannot store; upgrade it";
    Err(Refusal::new(RefuseCode::Format, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tandem_merge::Origin;
    use tandem_proto::{Epoch, ServerId};
    use tandem_store::Options;
    use tandem_store::disk::RealDisk;
    use tandem_store::tree::Engine;

    #[test]
    fn an_earlier_release_is_refused_while_databases_are_swapped() {
        let directory = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk);
        let engine = Engine::new(8 << 20, 64);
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
            server_id: ServerId(1),
            epoch: Epoch::FIRST,
            incarnation: 1,
        });
        for is_served in [false, true] {
            store.swap((0, 1), 1).unwrap();
            assert_eq!(check_swaps(&store, Version::QUORUM).is_ok(), is_served);
            assert_eq!(check_swaps(&store, Version::SWAPS), Ok(()));
        }
    }
}
