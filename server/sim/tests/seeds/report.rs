//! Statistics of a run, which show what its faults have caused.

macro_rules! report {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        pub(crate) struct Report {
            $($(#[$doc])* pub(crate) $name: u64,)*
        }

        impl Report {
            pub(crate) fn add(&mut self, other: &Self) {
                $(self.$name += other.$name;)*
            }
        }
    };
}

report! {
    /// Instances in the world.
    instances,
    /// Commands that became records.
    records,
    /// Writes that were acknowledged and found at the end.
    answered,
    /// Records applied over links.
    applied,
    /// Full resyncs that reached their switch.
    switched,
    /// Full resyncs that continued on another connection.
    continued,
    /// Merges that a replica repeated from its primary's log.
    repeated_merges,
    /// Links that needed log which was purged or damaged.
    lost_places,
    /// Processes started.
    starts,
    /// Starts that found holes.
    holes,
    /// Bytes flipped in logs.
    damages,
    /// Processes that died between two writes.
    deaths,
    /// Groups that were removed.
    removals,
    /// Instances that had to discard all their data.
    overwrites,
    /// Parts of chunks received.
    parts,
    /// Volumes that the administrator had to replace.
    rebuilds,
    /// Instances that were stalled.
    pauses,
    /// Requests of the application that were acknowledged.
    acknowledged,
    /// Requests that a client abandoned.
    given_up,
    /// Requests that an instance discarded as stale.
    discarded,
    /// Moves of `-rw`.
    moves,
    /// Completed moves of partitions.
    partition_moves,
    /// Expired keys that were removed.
    swept,
    /// Instances promoted.
    promotions,
    /// Leaders of a quorum that have followed another instance.
    failovers,
    /// Leaders that have resumed their epoch after a restart.
    resumptions,
    /// Instances that have discarded records without a full resync.
    rewinds,
    /// Candidacies that an elector has begun.
    candidacies,
    /// Those of them that have won.
    elections,
    /// Calls of electors.
    notices,
    /// Calls that only exchange cards.
    cards,
    /// Links that a card has moved to another instance.
    redirects,
    /// Charters with two sets of voters.
    joint_charters,
    /// Claims with other voters.
    voter_changes,
    /// Changes between quorum mode and Async mode.
    mode_changes,
    /// Disks of voters that were wiped.
    wipes,
    /// Replies whose barriers have opened.
    released,
    /// Replies whose barriers have become void.
    uncertain,
    /// Checkpoints written.
    checkpoints,
    /// Segments purged.
    purged,
    /// Steps until everything was equal again.
    healing_steps,
}
