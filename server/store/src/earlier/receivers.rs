//! Keeps JSON documents and Bloom filters away from releases that cannot decode them.
//!
//! The record that creates the first such key in a database also carries a [mark](crate::mark::Mark::ModuleTypes). A
//! source refuses an earlier release once it has the mark, and the mark is not written while one is linked.

use std::sync::Arc;

/// Counts the linked receivers of earlier releases. Each holds one token.
#[derive(Debug, Clone, Default)]
pub(crate) struct EarlierReceivers(Arc<EarlierReceiver>);

/// The token of a linked receiver of an earlier release. Dropping it lifts the restriction.
#[derive(Debug, Clone, Default)]
pub struct EarlierReceiver(Arc<()>);

impl EarlierReceivers {
    pub(crate) fn add(&self) -> EarlierReceiver {
        (*self.0).clone()
    }

    pub(crate) fn is_empty(&self) -> bool {
        Arc::strong_count(&self.0.0) == 1
    }
}
