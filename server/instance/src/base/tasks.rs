//! Background tasks, and a set of them that is kept in sync with a set of keys.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use tokio::task::JoinSet;

/// Erases the type of a future that is about to be spawned.
///
/// Tokio's code for running a task is compiled twice for each type of future, once per scheduler. Boxed tasks share
/// that code, at the cost of one allocation each.
pub fn boxed(
    task: impl Future<Output = ()> + Send + 'static,
) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(task)
}

/// One task per key. Dropping the set aborts them.
pub struct Tasks<K>(BTreeMap<K, JoinSet<()>>);

impl<K> Default for Tasks<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Clone> Tasks<K> {
    /// Starts the tasks of new keys, and aborts those of keys that are not wanted any more.
    pub fn follow<F>(&mut self, wanted: impl IntoIterator<Item = K>, start: impl Fn(K) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let wanted: BTreeSet<K> = wanted.into_iter().collect();
        self.0.retain(|key, _| wanted.contains(key));
        for key in wanted {
            let entry = self.0.entry(key.clone());
            entry.or_insert_with(|| JoinSet::from_iter([boxed(start(key))]));
        }
    }
}
