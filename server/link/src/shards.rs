//! Decides which shard serves a partition, and takes the steps of a move. The server or the simulator moves the bytes.
//!
//! The map orders a move, but the partition's own log carries it out. The old shard writes *marks* there, which reach
//! its replicas and the new shard in order with the data:
//!
//! ```text
//! new shard     follows the log, and asks for the partition when all its instances are close behind
//! one master    writes Leave. An instance that has this mark refuses writes, whatever its map says
//! each master   writes Closed, once no instance that could replace it can lack Leave or have other writes
//! new shard     serves when it has Closed of every master, and therefore every write
//! ```
//!
//! So two shards never serve a partition together, and neither the operator nor a timeout takes part in the switch.
//!
//! A shard that is a single quorum needs only a majority for `Closed`. After a change to Async mode, one of the other
//! instances could be promoted. So its leader first writes `Intent`, and keeps serving until all have that on disk. In
//! Async mode, `Intent` counts as `Leave`.
//!
//! The map can cancel a move that has no mark yet. The first mark is written under the lock of the stored map, so an
//! instance that has the cancellation and no mark will never write one. The order is taken back once all instances of
//! the old shard are known to be so.
//!
//! A move has no state of its own. Each step follows from the [`Place`](tandem_store::Place) of the partition, which
//! follows from the stored map and marks, so any instance can continue after a crash or a failover:
//!
//! ```text
//! old shard   Here ─ leave::give ─▶ Leaving ─ leave::close ─▶ Left ─ map ─▶ Absent ─ discard::run
//! new shard   Absent ─ map ─▶ Arriving ─ arrive::obstacle ─ Leave ─▶ Due ─ Closed ─▶ Here ─ arrive::report
//! ```

pub mod arrive;
pub mod discard;
pub mod entrances;
mod group;
mod layout;
pub mod leave;
pub mod map;
mod marks;
mod state;

pub use group::{Group, Member};
pub use layout::Layout;
pub use marks::{Handoff, Marks, place_of};
pub use state::{OnChange, Shards, Stored};

use tandem_store::StoreError;

/// Reason why a step of a move is not taken now.
#[derive(Debug, thiserror::Error)]
pub enum MoveError {
    /// A condition does not hold.
    #[error("{0}")]
    Refused(String),
    /// A map or a directory was not stored.
    #[error("it was not stored; send it to the primary")]
    NotStored(#[source] StoreError),
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Refuses a step unless a condition holds.
pub fn require(holds: bool, reason: impl Into<String>) -> Result<(), MoveError> {
    if holds {
        Ok(())
    } else {
        Err(MoveError::Refused(reason.into()))
    }
}
