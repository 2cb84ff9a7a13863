//! The progress of a group that leaves the data set.

/// A group that leaves or has left. Its clients are gone.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Leaver {
    pub(crate) group: usize,
    pub(crate) stage: RemovalStage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RemovalStage {
    /// Waits until the group can be taken off the list of members.
    Draining,
    /// Waits until all other members have forgotten the group.
    Leaving,
    /// Stays away until this time.
    Removed(u64),
    /// Waits until the hub accepts the group again.
    Returning,
}
