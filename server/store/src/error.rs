//! Errors of the store.

use crate::loading::LoadsTooMuch;
use crate::log::{LogError, ReadError};
use crate::tree::TreeError;
use tandem_merge::codec::DecodeError;
use tandem_merge::history::Refused;
use tandem_merge::record::TooLarge;
use tandem_proto::StoredDatabase;

/// An error of a database.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The tree failed.
    #[error(transparent)]
    Tree(#[from] TreeError),
    /// The log refuses writes.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Stored or received bytes do not decode.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The instance is not a writer.
    #[error("this instance does not write")]
    NotWriter,
    /// Another cluster accepts the writes to this database.
    #[error("database {0} is written in another cluster; connect to that one (see DUP DETAIL)")]
    Closed(StoredDatabase),
    /// The database is a partition that this shard does not serve.
    #[error("partition {0} has moved")]
    Moved(StoredDatabase),
    /// The caller has ended a long read early.
    #[error("the read was interrupted")]
    Interrupted,
    /// A record exceeds the size limit of receivers. Nothing was written.
    #[error("{}", TooLarge { bytes: *bytes })]
    TooLarge {
        /// Size of the record's effects.
        bytes: usize,
    },
    /// A command needs too much data in memory. Nothing was written.
    #[error(transparent)]
    LoadsTooMuch(#[from] LoadsTooMuch),
    /// A script or transaction would exhaust the memory. Nothing was written.
    #[error(
        "this script or transaction has taken {bytes} bytes, more than half of the free memory; split it, or give the \
         server more memory"
    )]
    TakesTooMuch {
        /// The growth of the process.
        bytes: u64,
    },
    /// A command writes to more keys than the memory allows. Nothing was written.
    #[error(
        "one command, transaction or script can write to at most {keys_max} keys; split it, or give the server more \
         memory"
    )]
    TooManyKeys {
        /// The limit.
        keys_max: usize,
    },
    /// A record must not be applied; the link stops.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// A record refers to a collection that may be different here (merge-model.md, rule 19). The link has to merge the
    /// state of its source instead.
    #[error(
        "a large collection was renamed or copied concurrently with other writes; the link continues with a full resync"
    )]
    NeedsState,
    /// A file operation failed.
    #[error("failed to {verb}")]
    Io {
        /// The operation that failed.
        verb: &'static str,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// An essential file is missing or damaged, and the log cannot replace it.
    #[error(
        "{damage}; restore it from a backup, or have this instance follow one that holds the data \
         (`--replicaof HOST PORT`): it then gets a full resync. To go on with what is left and give up the \
         rest for good, start once with `--accept-damaged-data yes`"
    )]
    Damaged {
        /// The file, and what is wrong with it.
        damage: String,
    },
    /// Nothing says which records the tables contain, so no other instance can complete them.
    #[error(
        "`{}` held a database, and only its tables are left; restore it from a backup. To go on without it, \
         move that directory away",
        .0.display()
    )]
    OnlyTables(std::path::PathBuf),
    /// A start cannot copy the ring into the logs.
    #[error(
        "failed to copy the files `RING.*` into the logs; if the volume is full, enlarge it, or remove other \
         programs' files. Do not remove those files: they have the last acknowledged writes"
    )]
    Ring(#[source] std::io::Error),
    /// A full resync was refused or could not continue.
    #[error(transparent)]
    Resync(#[from] ResyncError),
    /// The instance has no database with this number.
    #[error("database {0} does not exist")]
    NoDatabase(StoredDatabase),
    /// A swap involves a database beyond the configured number.
    #[error("database {0} was swapped with another one; set `databases` above {0}")]
    SwappedAway(StoredDatabase),
    /// The stored map of a sharded cluster has another number of partitions than there are databases.
    #[error(
        "this is a shard with {0} partitions; start it with `cluster-enabled yes` and `databases {0}`, or in a \
         ShardedCluster with `spec.partitions: {0}`"
    )]
    Partitions(usize),
}

/// The reason why a full resync was refused or could not continue. The receiver keeps its old state.
#[derive(Debug, thiserror::Error)]
pub enum ResyncError {
    /// The source lacks records itself.
    #[error("refused: hole; an instance with holes is never the source of a state")]
    SourceHasHoles,
    /// The receiver has holes, and merging this state would not fill them safely.
    #[error(
        "refused: hole; the source must have no holes, fill the local ones, and hold all other local records"
    )]
    HolesNotFilled,
    /// A damaged receiver has records that are neither at the source nor in the local log.
    #[error(
        "the source lacks writes that are only in the damaged data here; put back a copy of the damaged file, \
         or discard them with `SLAVEOF host port force`"
    )]
    SourceLacksRecords,
    /// A database receives one full resync at a time.
    #[error("another full resync of this database is being received")]
    InProgress,
    /// The disk has no room for a second tree.
    #[error(
        "no room for a full resync: the new state needs at least {needed} more bytes beside the old one and \
         {spare} to spare, {free} are free; make room and ask again"
    )]
    NoSpace {
        /// Estimated size of what the new tree lacks, in bytes.
        needed: u64,
        /// Bytes reserved for the log.
        spare: u64,
        /// Free bytes on the disk.
        free: u64,
    },
    /// Replacing the state would drop acknowledged local writes.
    #[error("a writer's state is not replaced while it writes")]
    ReceiverWrites,
    /// The source replaced its own state during the scan.
    #[error("the source discarded its data during the scan, which has to start again")]
    SourceDiscarded,
    /// A record refers to a collection whose scanned state may be newer (merge-model.md, rule 19).
    #[error("a large collection was renamed or copied during the full resync, which starts again")]
    CopiedDuringScan,
    /// The differences of a merge were found for a state that has changed in another way than by new writes.
    #[error(
        "another link has brought a part of the source's writes during the merge, which starts again"
    )]
    Overtaken,
    /// A merge has begun before its instance could write the steps for the replicas.
    #[error("the merge starts again, so that the replicas of this new primary can repeat it")]
    Promoted,
    /// The origin that wrote the steps of a merge has ended.
    #[error("the merge ends, because this instance is no longer the primary that began it")]
    Demoted,
    /// Too few replicas have all steps of a merge.
    #[error("the merge starts again, because too many voters have missed a part of it")]
    Missed,
    /// A replica has reached the switch of its primary's merge, and cannot repeat that merge.
    #[error(
        "cannot repeat the primary's merge, because {0}; the link continues with a full resync"
    )]
    NotRepeated(String),
    /// The receiver could not replay its local log.
    #[error("failed to read the local log: {0}")]
    ReadLog(ReadError),
    /// The source could not start the thread that scans.
    #[error("failed to start the scan: {0}")]
    StartScan(std::io::Error),
    /// The thread that stores chunks panicked.
    #[error("the resync thread failed")]
    ThreadFailed,
    /// The scan stopped before it had covered all hashes.
    #[error("the scan ended early")]
    EndedEarly,
    /// The new tree has given up the pages that it shared with the old one, for example because one is damaged.
    #[error("the stored collections cannot be reused; the next attempt writes them again")]
    LostPages,
    /// A chunk does not continue the previous one, or spans stripes.
    #[error("chunk {first:x}..{last:x} out of order")]
    ChunkOutOfOrder {
        /// First hash of the chunk.
        first: u64,
        /// Last hash of the chunk.
        last: u64,
    },
    /// The source violated the protocol in another way, which the text names.
    #[error("{0}")]
    Protocol(&'static str),
}

impl StoreError {
    /// Whether the volume is full.
    pub fn is_out_of_space(&self) -> bool {
        match self {
            Self::Tree(error) => error.is_out_of_space(),
            Self::Log(error) => matches!(error, LogError::Full),
            Self::Io { source, .. } | Self::Ring(source) => crate::log::is_out_of_space(source),
            _ => false,
        }
    }

    /// Wraps an operating system error.
    pub fn io(verb: &'static str) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::Io { verb, source }
    }
}
