//! The properties of a record that all its effects share.

use tandem_merge::overruled::{Arrival, Found};
use tandem_merge::{Context, Dot, RecordHeader, Stamp, VersionVector};

/// Identity, timestamp and context of the record that an effect belongs to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordInfo<'v> {
    pub(crate) dot: Dot,
    pub(crate) stamp: Stamp,
    pub(crate) context: Context<'v>,
}

impl<'v> RecordInfo<'v> {
    /// Describes a record whose writer had seen `vector` and its own earlier records. `None` stands for everything
    /// that the database holds.
    pub(crate) fn new(header: &RecordHeader, vector: Option<&'v VersionVector>) -> Self {
        let (origin, sequence) = (header.origin, header.sequence);
        Self {
            dot: Dot { origin, sequence },
            stamp: header.stamp,
            context: vector.map_or(Context::Everything, |vector| Context::Of {
                vector,
                origin,
                before: sequence,
            }),
        }
    }

    /// Describes the record for the search for conflicts.
    pub(crate) fn arrival(self, replayed: Option<&'v VersionVector>) -> Arrival<'v> {
        Arrival {
            dot: self.dot,
            stamp: self.stamp,
            context: self.context,
            replayed,
        }
    }
}

/// The search for the conflicts of a record while it is applied.
#[derive(Debug)]
pub(crate) struct ConflictSearch<'a> {
    pub(crate) found: &'a mut Found,
    /// See [`Arrival::replayed`].
    pub(crate) replayed: Option<&'a VersionVector>,
}
