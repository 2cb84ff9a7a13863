//! A set of tasks that is kept in sync with a set of keys.

use std::collections::{BTreeMap, BTreeSet};
use tokio::task::JoinSet;

/// One task per key. Dropping the set aborts them.
pub(crate) struct Tasks<K>(BTreeMap<K, JoinSet<()>>);

impl<K: Ord + Clone> Tasks<K> {
    pub(crate) fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Starts the tasks of new keys, and aborts those of keys that are not wanted any more.
    pub(crate) fn follow<F>(&mut self, wanted: impl IntoIterator<Item = K>, start: impl Fn(K) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let wanted: BTreeSet<K> = wanted.into_iter().collect();
        self.0.retain(|key, _| wanted.contains(key));
        for key in wanted {
            let entry = self.0.entry(key.clone());
            entry.or_insert_with(|| JoinSet::from_iter([start(key)]));
        }
    }
}
