//! Tells a replica of a replica who its primary is.
//!
//! It has no link to that instance. But if it is promoted, it must wait for the last records of that one before it
//! settles (merge-model.md, rule 10).

use std::sync::{Arc, Weak};
use tandem_lock::{Mutex, order};
use tandem_proto::InstanceId;

#[derive(Debug, Default)]
struct State {
    /// The source of the latest link. Its session owns the value, so that it ends with the link.
    source: Weak<InstanceId>,
    /// The primary that this source follows; `None` if it follows none.
    beyond: Option<InstanceId>,
}

/// The instances from which a replica gets its records.
#[derive(Debug, Default)]
pub struct Chain(Mutex<State, order::Innermost>);

impl Chain {
    /// Notes a link to a source. It lasts until the result is dropped.
    pub(crate) fn open(&self, source: &InstanceId) -> Arc<InstanceId> {
        let source = Arc::new(source.clone());
        *self.0.lock() = State {
            source: Arc::downgrade(&source),
            beyond: None,
        };
        source
    }

    pub(crate) fn hear(&self, primary: Option<InstanceId>) {
        self.0.lock().beyond = primary;
    }

    /// Returns the first instance of the chain, or `None` while this one has no link to a source.
    pub fn head(&self) -> Option<InstanceId> {
        let state = self.0.lock();
        let source = state.source.upgrade()?;
        Some(state.beyond.as_ref().unwrap_or(&source).clone())
    }
}
