//! The interface between a receiver's session and its instance.

use std::collections::BTreeMap;
use std::io;
use tandem_merge::{Kind, Stamp};
use tandem_store::{Crew, Database, Store};

/// The types that keys had before a record; `None` for a key that did not exist.
pub type PreviousKinds = BTreeMap<Vec<u8>, Option<Kind>>;

/// The receiving instance: its databases, and the changes of its role that a full resync requires.
/// Each change is durable when the method returns.
pub trait Host {
    /// Returns the databases.
    fn store(&self) -> &Store;

    /// Returns the threads for a large batch of records, unless those have to be applied one by one. With a crew,
    /// [`Self::previous_kinds`] is not asked, and [`Self::applied`] may be called after later records were applied.
    fn crew(&self) -> Option<&Crew> {
        None
    }

    /// Returns the time if the instance writes, and so has to [keep the keys](Database::keep_renewed) that it has renewed.
    fn time_as_writer(&self) -> Option<Stamp> {
        None
    }

    /// Returns the types that [`Self::applied`] needs to know, before a record is applied.
    fn previous_kinds(&self, _database: &Database, _record: &[u8]) -> PreviousKinds {
        PreviousKinds::new()
    }

    /// Reports that a record of the source was applied. Not called for records that were present
    /// already.
    fn applied(&self, _database: &Database, _record: &[u8], _previous: &PreviousKinds) {}

    /// Whether a full resync that discards the local state has begun but not finished. The next link continues it, even
    /// after a restart.
    fn has_unfinished_resync(&self) -> bool;

    /// Sets or clears that flag.
    fn set_unfinished_resync(&self, is_unfinished: bool) -> io::Result<()>;

    /// Stops accepting writes because the local state is about to be discarded.
    fn stop_writing(&self) -> io::Result<()>;

    /// Completes a full resync that replaced the state of all databases: the instance joins the source's data set, and
    /// a primary continues under a new origin.
    fn adopt_source(&self) -> Result<(), String>;
}
