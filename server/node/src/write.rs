//! A write that a reply acknowledges.

use tandem_merge::Dot;
use tandem_store::Receipt;

/// The last write of a connection to one database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Write {
    /// The database.
    pub database: u32,
    /// Names the record.
    pub dot: Dot,
    /// Lsn behind it.
    pub lsn: u64,
}

impl Write {
    /// Creates the entry for a local write.
    #[inline]
    pub fn new(database: u32, receipt: &Receipt) -> Self {
        Self {
            database,
            dot: receipt.dot,
            lsn: receipt.lsn,
        }
    }
}
