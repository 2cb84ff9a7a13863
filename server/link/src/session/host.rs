//! The interface between a receiver's session and its instance.

use std::io;
use tandem_store::Store;

/// The receiving instance: its databases, and the changes of its role that a full resync requires.
/// Each change is durable when the method returns.
pub trait Host {
    /// Returns the databases.
    fn store(&self) -> &Store;

    /// Reports that a record of the source was applied. Not called for records that were present
    /// already.
    fn applied(&self, database: u32, record: &[u8]);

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
