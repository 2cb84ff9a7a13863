//! Converts the tree of a manifest in format 2.
//!
//! The converted keys become visible in one run, and the manifest is replaced after that. A start that is interrupted
//! in between converts nothing the next time, and only counts the keys again.

use crate::counts::Counts;
use crate::tree::{Tree, TreeError};
use tandem_merge::{Object, Origins, is_unordered};

/// Rewrites the keys whose format has changed, and returns the counts of all keys.
///
/// The tree may name origins that are newer than `origins`. Their records follow in the log, and the replay decides
/// again which write is visible.
pub(super) fn convert(tree: &Tree, origins: &Origins) -> Result<Counts, TreeError> {
    let mut counts = Counts::default();
    let mut converted = Vec::new();
    tree.ingest(|scope, sink| {
        for stored in tree.scan(0, u64::MAX - 1) {
            let stored = stored?;
            let key = stored.key();
            let state = stored.state();
            let object = if is_unordered(state) {
                Object::decode_unordered(key, state, &Some, origins)
            } else {
                tree.load(scope, key, state)
            };
            let object = match object {
                Ok(object) => object,
                Err(error) => {
                    tracing::error!(
                        error = &error as &dyn std::error::Error,
                        hash = ?stored.hash,
                        tree = tree.name(),
                        "failed to convert a damaged key; it is not counted, and commands on it will fail"
                    );
                    continue;
                }
            };
            counts += Counts::of(&object);
            if is_unordered(state) {
                converted.clear();
                object.encode(&mut converted);
                sink.put(stored.hash, key, Some(converted.as_slice()))?;
            }
        }
        Ok::<(), TreeError>(())
    })?;
    Ok(counts)
}
