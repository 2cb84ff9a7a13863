//! The position of a read within the scan of a full resync.

use tandem_merge::PartEnd;

/// One read of a scan.
#[derive(Debug, Clone)]
pub(crate) enum ScanStep {
    /// The objects with a hash in `first..=last`.
    Range { first: u64, last: u64 },
    /// The elements of a large object that follow `from`.
    Part {
        key: Vec<u8>,
        from: Option<PartEnd>,
        bytes_max: usize,
    },
}

impl ScanStep {
    pub(crate) fn part(key: &[u8], from: Option<&PartEnd>, bytes_max: usize) -> Self {
        Self::Part {
            key: key.to_vec(),
            from: from.cloned(),
            bytes_max,
        }
    }
}
