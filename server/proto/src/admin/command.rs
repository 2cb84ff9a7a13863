//! The types of the `TANDEM` subcommands, each with its syntax.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::address::Address;
use crate::ids::{Epoch, InstanceId, ServerId, ShardId, StoredDatabase};
use crate::secret::Secret;
use crate::shards::{Announcement, Assignment, Directory, Move};
use crate::status::Route;
use crate::status::quorum::{CharterStamp, Preferences, Term, Voters};

/// A subcommand of `TANDEM`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum AdminCommand {
    /// `STATUS`: returns the [status](crate::status::InstanceStatus) as JSON, with old origins summarised.
    Status,
    /// `STATUS FULL`: returns the status with every row of the version vectors.
    FullStatus,
    /// `STATUS PROBE hang-timeout-ms`: returns the status, and confirms to the instance that the operator reaches it.
    /// The timeout is from 100 ms to one day.
    Probe { hang_timeout_ms: u64 },
    /// `PROMOTE epoch [FROM host:port]... [TIMEOUT ms]`: collects the records of the instances in `from`, for at most
    /// `timeout` (by default one second), and then becomes the primary.
    Promote {
        epoch: Epoch,
        from: Vec<Address>,
        timeout: Option<Duration>,
    },
    /// `DEMOTE epoch`: stops accepting writes, raises the epoch to at least `epoch`, and waits for a role.
    Demote { epoch: Epoch },
    /// `FOLLOW epoch host port`: becomes a replica of `primary`.
    Follow { epoch: Epoch, primary: Address },
    /// `PEER host port server-id`: sets a single peer. Unlike `PEERS`, it is understood by every release.
    Peer {
        address: Address,
        server_id: ServerId,
    },
    /// `PEERS [host port server-id [AUTH password]]...`: replaces all peers. `PEER NONE` is the empty list.
    Peers(Vec<Peer>),
    /// `MEMBERS [server-id]...`: sets the groups that share the data set.
    Members(Vec<ServerId>),
    /// `REMOVE server-id [FORCE]`: fetches the last writes of a group and removes it from the data set. `FORCE`
    /// abandons those writes.
    Remove {
        server_id: ServerId,
        is_forced: bool,
    },
    /// `RESYNC [server-id]`: starts a full resync on the links that need one, or on the link with one peer.
    Resync { server_id: Option<ServerId> },
    /// `INSTANCES [instance-id]...`: sets the instances of the group. All others count as removed.
    Instances(Vec<InstanceId>),
    /// `LATEWRITES ON|OFF`: sets whether a removed instance may still return with writes of an earlier primary.
    LateWrites(bool),
    /// `AWAIT ON|OFF`: sets whether an instance with a new data directory will be filled by a duplication. If
    /// so, it serves no client before that.
    Await(bool),
    /// `MEET [host port]...`: calls these addresses in the background, and remembers the instances of the data set that
    /// answer.
    Meet(Vec<Address>),
    /// `DISCONNECT`: closes the connections of the clients that have written, each between two commands.
    Disconnect,
    /// `DISCONNECT KEEPRW`: as `DISCONNECT`, but spares the clients of the `rw-port`, which follow its route. It does
    /// not wait for blocked clients and subscribers.
    Drain,
    /// `DISCONNECT AGE min-ms max-ms`: closes the connections to the client port that have such an age, inclusive.
    /// Connections that have sent a `TANDEM` command stay.
    Recall { age_ms: RangeInclusive<u64> },
    /// `RW ...`: moves the `rw-port` between masters.
    Rw(RwCommand),
    /// `QUORUM ...`: promotes an instance in quorum mode, or changes its voters.
    Quorum(QuorumCommand),
    /// `IMPORT ...`: controls an import from Redis.
    Import(ImportCommand),
    /// A subcommand that reads or writes a whole database.
    Bulk(BulkCommand),
    /// `SHARDS ...`: sets the map of a sharded cluster, or moves a partition.
    Shards(ShardsCommand),
    /// `HANDOVER ...`: sends the clients of a single master to the cluster that has a copy of its keys.
    CutOver(CutOverCommand),
    /// `HANDOVER FOLLOW | READ | CHANGES`: follows the changes of large keys.
    KeyChanges(KeyChangesCommand),
}

/// A subcommand of `TANDEM HANDOVER`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CutOverCommand {
    /// `STATUS`: returns the [successor](crate::shards::Successor) as JSON, which is `null` if there is none.
    Status,
    /// `SCRIPTS`: returns the bodies of the scripts that `SCRIPT LOAD` has added.
    Scripts,
    /// `BEGIN cluster`: records that the cluster with this id was empty, and is being filled from here.
    Begin(String),
    /// `PAUSE`: holds back writes for under a second. Returns a name, which follows the names of all written keys for
    /// clients that track all keys.
    Pause,
    /// `TO host port`: redirects all clients for good, if the pause of this connection has not ended.
    To(Address),
    /// `UNDO`: forgets the successor, and serves the keys as they were.
    Undo,
}

/// A subcommand of `TANDEM HANDOVER` that concerns the key changes of this connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyChangesCommand {
    /// `FOLLOW [key]...`: records the changes of these keys from now on, and discards their earlier ones.
    Follow(Vec<Vec<u8>>),
    /// `READ command...`: reads a key between `FOLLOW` and `CHANGES`, in a state to which its changes apply.
    Read(Vec<Vec<u8>>),
    /// `CHANGES`: takes the kept changes. Returns the name, the encoded commands and the expiry time of each key that is
    /// new or has changed. The commands are nil if the key is no longer followed, and has to be copied again.
    Changes,
}

/// A subcommand of `TANDEM SHARDS`. A move is written as the id of the cluster, the partition and its number,
/// which is followed by a dot and the number of cancelled orders if there are any.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShardsCommand {
    /// `STATUS`: returns the [status](crate::shards::ShardStatus) as JSON.
    Status,
    /// `SET assignment`: stores a map, which is given as JSON, unless a newer one is stored.
    Set(Assignment),
    /// `DIRECTORY directory`: stores the instances of all shards, which are given as JSON, unless newer ones are stored.
    Directory(Directory),
    /// `ANNOUNCE instance-id announcement`: tells the instance with this id which one takes the writes of a shard. The
    /// announcement is JSON.
    Announce(InstanceId, Box<Announcement>),
    /// `SIZE move`: returns an estimate of the bytes that the partition needs on disk; null once it is given away.
    Size(Move),
    /// `DEFINITIONS move`: returns the function libraries, the stored users, the scripts, the settings and the times of
    /// their changes, each as an array of names and values; null if the session on this connection has them already.
    Definitions(Move),
    /// `SHARE cluster digest definitions`: merges definitions of another shard, unless they are empty. Then returns the
    /// local ones as `DEFINITIONS` does, or null if they have that digest.
    Share(String, String, Vec<u8>),
    /// `PULL move bytes`: exchanges bytes of the replication session that sends a partition to its new shard.
    Pull(Move, Vec<u8>),
    /// `GIVE move version`: stops serving the partition, if the session on this connection has caught up, and the new
    /// shard's version of the duplications is recent enough.
    Give(Move, u64),
    /// `RELAY cluster shard`: hands the connection over to the duplications of that shard.
    Relay(String, ShardId),
    /// `PUBLISH cluster (channel message)...`: delivers messages from a node of that cluster within this shard.
    Publish(String, Vec<(Vec<u8>, Vec<u8>)>),
}

/// A master of another group with which an instance exchanges writes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Address of the master.
    pub target: Address,
    /// Server id of its group.
    pub server_id: ServerId,
    /// Its password, if it differs from `masterauth`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<Secret>,
}

/// A subcommand of `TANDEM RW`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum RwCommand {
    /// `SET revision instance-id host port`: names the holder of the `rw-port`.
    Set(Route),
    /// `RELEASE revision instance-id host port`: like `SET`, but for the previous holder, which replies once no command
    /// of its clients can run any more.
    Release(Route),
    /// `OPEN revision`: makes the holder serve the `rw-port`.
    Open { revision: u64 },
}

/// A subcommand of `TANDEM QUORUM`. Voters are written as their version, and `id,id,id/id,id,id` with the current
/// ones first.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum QuorumCommand {
    /// `LEAD epoch voters timeout-ms [FIRST host:port] [host:port]... [FORCE]`: seals the instances in `from`, collects
    /// their records for at most `timeout`, and becomes the primary. `first` is a running primary, which is sealed before
    /// the others so that its last writes commit. A binding charter replaces `voters`, unless `FORCE` ends it. It also
    /// raises `timeout` to that of an election.
    Lead {
        epoch: Epoch,
        voters: Voters,
        timeout: Duration,
        first: Option<Address>,
        from: Vec<Address>,
        is_forced: bool,
    },
    /// `SEAL epoch round instance-id server-id`: refuses all earlier terms from now on, and returns a
    /// [ballot](crate::status::quorum::Ballot) for the candidate with these ids.
    Seal {
        term: Term,
        candidate: InstanceId,
        server_id: ServerId,
    },
    /// `VOTERS epoch voters`: changes the voters of the primary of this epoch.
    Voters { epoch: Epoch, voters: Voters },
    /// `PREFER epoch stamp preferences`: asks the primary of this epoch to move its charter towards the preferences,
    /// which are given as JSON. It refuses unless its charter has the stamp `seen`, written as `epoch.round.version`.
    Prefer {
        epoch: Epoch,
        seen: CharterStamp,
        preferences: Preferences,
    },
}

/// A subcommand of `TANDEM IMPORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ImportCommand {
    /// `host port [REPLACE] [TLS] [AUTH [username] password]`: starts an import.
    Start {
        /// Address of the Redis server.
        source: Address,
        /// Whether existing keys may be deleted.
        replaces: bool,
        /// Whether to connect with TLS.
        is_encrypted: bool,
        /// Arguments of `AUTH`: none, a password, or a user name and a password.
        credentials: Vec<Secret>,
    },
    /// `url [REPLACE]`: starts an import from a `redis://` or `rediss://` URL.
    StartAt {
        /// The URL, which can contain a password.
        url: Secret,
        /// Whether existing keys may be deleted.
        replaces: bool,
    },
    /// `STOP [FORCE]`: ends the import and accepts writes.
    Stop {
        /// Whether to stop even if the data is incomplete.
        is_forced: bool,
    },
}

/// A subcommand of `TANDEM` that reads or writes a whole database.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum BulkCommand {
    /// `BACKUP db`: returns the next piece of a backup.
    Backup { database: u32 },
    /// `BACKUPDIGEST db`: returns the next piece of the digest of a database, as of the end of the backup that the
    /// connection has just read, or else as of now.
    BackupDigest { database: u32 },
    /// `RESTORE db saved-db bytes`: loads the next piece of the backup of `saved_database` into `database`.
    Restore {
        database: u32,
        saved_database: u32,
        piece: Vec<u8>,
    },
    /// `DIGEST [db]`: returns the digest of a database, by default of database 0.
    Digest { database: StoredDatabase },
    /// `SLICEDIGESTS db slice...`: returns the digest of each [slice](crate::status::DIGEST_SLICES).
    SliceDigests {
        database: StoredDatabase,
        slices: Vec<usize>,
    },
    /// `KEYDIGESTS db slice`: returns each key of a slice, followed by its digest.
    KeyDigests {
        database: StoredDatabase,
        slice: usize,
    },
    /// `ARCHIVE ...`: serves `tandem archive`.
    Archive(ArchiveCommand),
}

/// A subcommand of `TANDEM ARCHIVE`. The arguments are JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ArchiveCommand {
    /// `HEAD`: returns the end of the logs.
    Head,
    /// `READ [position]`: returns the next records of all databases. With a position, it begins there.
    Read(Option<Vec<u8>>),
    /// `STORED progress`: reports what the archive has. The group keeps the log after that.
    Stored(Vec<u8>),
    /// `END`: forgets the last report.
    End,
}
