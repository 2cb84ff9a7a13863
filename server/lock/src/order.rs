//! The order of locks. A thread that holds a lock may wait only for one further down.
//!
//! A lock names its place in its type, as in `Mutex<Commit, order::Commit>`. Most locks name none, and are [`Inner`].
//! If the check fails for one of those, first try to release it earlier; otherwise give it a place here.
//!
//! Reading counts like writing, because a waiting writer blocks new readers. `try_lock` is allowed in any order.

/// A place in the order.
pub trait Rank {
    /// Its position.
    const PLACE: Place;
}

macro_rules! order {
    ($($(#[$description:meta])+ $name:ident,)+) => {
        /// The position of a rank. Earlier ones are smaller.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Place {
            $($(#[$description])+ $name,)+
        }

        $(
            $(#[$description])+
            #[derive(Debug)]
            pub enum $name {}

            impl Rank for $name {
                const PLACE: Place = Place::$name;
            }
        )+
    };
}

order! {
    /// Held while a thread runs the reader and the writer of a link.
    Transport,
    /// The backup, restore or move that a session is running.
    Transfer,
    /// Held by `SWAPDB` and by `DUP`.
    Swap,
    /// A step of the cut-over to a sharded cluster.
    CutOver,
    /// The task of an import from Redis.
    Import,
    /// A link to a voter, while the I/O threads use it.
    LentLink,
    /// Keeps a voter from promising a term while it applies records.
    Fence,
    /// Held while a voter stores its state.
    Standing,
    /// The definitions that a shard has applied.
    Definitions,
    /// Held while the map of shards is read.
    ShardMap,
    /// Held while the instance's origin begins or ends.
    Origin,
    /// Held while a database is opened, or all of them are changed.
    Opening,
    /// Held while a replica prepares its primary's merge.
    MergeBranch,
    /// The steps of that merge that have arrived.
    MergePieces,
    /// The data that a merge has received.
    MergeInbox,
    /// Held by a checkpoint, and by any other writer of a manifest.
    Checkpoint,
    /// Held while all stripes of a database get its origins, or its last sent record.
    StripeUpdate,
    /// The sweeper's place in the index by time.
    Passes,
    /// The measured loads of the partitions.
    Load,
    /// The keys of a stripe. A thread may hold many, and takes them by database and then by stripe. Commands and
    /// scripts run under them, so every lock that a command may need is further down.
    Stripe,
    /// The state of a library of functions. Held while one of them runs.
    Library,
    /// The published messages that have arrived over links. Held while one is delivered.
    SeenMessages,
    /// The phase of a `FAILOVER`.
    Failover,
    /// The databases that refuse local writes.
    Closed,
    /// The changes of definitions that wait to be shared.
    Edits,
    /// The links that this instance dials.
    Dials,
    /// The full resync that was requested for the next link.
    Requested,
    /// The attempts of a link to refill damaged data.
    Refill,
    /// The configuration.
    Config,
    /// Held while the file of users is loaded.
    UsersFile,
    /// The ids, role and epoch of the instance.
    Identity,
    /// The receivers, the gateway's sessions, or the archiver's reports.
    Receivers,
    /// When a receiver has last sent its acknowledgements.
    LastAck,
    /// The acknowledgements of a receiver.
    Acks,
    /// The log positions that other instances need.
    Reservations,
    /// A source's record of one receiver.
    Progress,
    /// Held during a round of the ring.
    Ring,
    /// Held while the parts of a joint write are appended.
    Joint,
    /// The files of the ring, or its list of logs.
    Laps,
    /// Held while a log is synced.
    LogSync,
    /// Held while a log is written.
    LogWriter,
    /// A database's history, and the tail of its log.
    Commit,
    /// Held during a step of a tree's compaction.
    Compaction,
    /// The clients that cache keys.
    Tracking,
    /// The keys that those clients have read.
    TrackedKeys,
    /// Held while the journal of conflicts is saved.
    ConflictsFile,
    /// Any lock that names no rank.
    Inner,
    /// A lock that may be taken under any other, and under which none is taken.
    Innermost,
}
