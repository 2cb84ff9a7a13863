//! The backup, restore or reading of the log that a client has begun. It ends with the connection.

use super::archive::Reading;
use crate::pipe::single::Tunnel;
use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use std::sync::Arc;
use tandem_instance::Instance;
use tandem_link::backup::{Digest, Digesting, Export, LogEnd, Restore, Restored};
use tandem_proto::StoredDatabase;
use tandem_proto::shards::NOT_SERVED;
use tandem_store::{Database, Lsn, Place};

/// Largest size of a reply.
const PIECE_BYTES: usize = 1 << 20;

/// A refusal that a failover, a move or a resync has caused. Its reply has the code `TRYAGAIN`, so that a tool retries.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Transient(pub &'static str);

/// A database that is served here. For a partition, this lasts until it leaves, even if it comes back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Served {
    number: u32,
    /// Number of the moves that have brought a partition here.
    moves: u32,
    /// Whether the map orders the next one.
    is_ending: bool,
}

impl Served {
    /// Fails for a partition that is not served here, because the local copy is missing, incomplete or outdated.
    pub fn of(instance: &Instance, number: u32) -> Result<Self> {
        let mut stay = Self {
            number,
            moves: 0,
            is_ending: false,
        };
        if instance.shards.is_enabled() && number < instance.store.count() {
            let found = instance.shards.layout().map(|layout| {
                let at = number as usize;
                (layout.places[at], layout.assignment.map.partitions[at])
            });
            let Some((Place::Here { moves }, entry)) = found else {
                bail!(not_served(number));
            };
            stay.moves = moves;
            stay.is_ending = entry.to.is_some() && entry.moves == moves;
        }
        Ok(stay)
    }

    /// Returns the current state of the same stay. Fails if the partition has left in the meantime.
    pub fn confirm(self, instance: &Instance) -> Result<Self> {
        let now = Self::of(instance, self.number)?;
        ensure!(now.moves == self.moves, not_served(self.number));
        Ok(now)
    }

    /// Fails if the partition has left or is about to. A restore bypasses the log, so a move could leave it behind.
    fn confirm_lasting(self, instance: &Instance) -> Result<()> {
        ensure!(
            !self.confirm(instance)?.is_ending,
            Transient("the partition is moving; try again at its new shard")
        );
        Ok(())
    }
}

fn not_served(number: u32) -> String {
    format!("{NOT_SERVED} {number}; try again at the one that does")
}

/// State between two commands of a client. An error resets it.
#[derive(Default)]
pub enum Transfer {
    #[default]
    Idle,
    /// The database, its backup, and frames that the client has not read yet.
    Backup(Served, Box<Export>, Bytes),
    /// The moment of the backup that has just ended.
    Saved(Served, LogEnd),
    Digest(Served, Box<Digesting>),
    Restore(Served, Box<Restore>),
    Archive(Box<Reading>),
    /// A partition that moves to the client, which is another shard.
    Partition(Box<Tunnel>),
}

impl Transfer {
    pub fn tunnel(&mut self) -> Option<&mut Tunnel> {
        match self {
            Self::Partition(tunnel) => Some(tunnel),
            _ => None,
        }
    }
}

impl std::fmt::Debug for Transfer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transfer").finish_non_exhaustive()
    }
}

impl Transfer {
    /// Returns the next piece of a backup, and an empty one at its end. Blocks. `version` is that of the numberings
    /// when the client connected: a later swap could make it save one database twice and another not at all.
    pub fn read(&mut self, instance: &Instance, number: u32, version: u64) -> Result<Bytes> {
        ensure_complete(instance)?;
        let mut frames = Vec::new();
        let (stay, mut export, mut unread) = match std::mem::take(self) {
            Self::Backup(stay, export, unread) if stay.number == number => {
                (stay.confirm(instance)?, export, unread)
            }
            _ => (
                Served::of(instance, number)?,
                Export::begin(database(instance, number)?, &mut frames)?.into(),
                Bytes::new(),
            ),
        };
        if unread.is_empty() {
            while frames.len() < PIECE_BYTES / 2 && export.step(&mut frames)? {}
            unread = frames.into();
        }
        ensure_unswapped(instance, version)?;
        stay.confirm(instance)?;
        let piece = unread.split_to(unread.len().min(PIECE_BYTES));
        if !piece.is_empty() {
            *self = Self::Backup(stay, export, unread);
        } else if let Some(mark) = export.into_mark() {
            *self = Self::Saved(stay, mark);
        }
        Ok(piece)
    }

    /// Returns the next piece of a digest; `None` at its end. Blocks.
    pub fn digest(
        &mut self,
        instance: &Instance,
        number: u32,
        version: u64,
    ) -> Result<Option<Digest>> {
        ensure_complete(instance)?;
        let (stay, mut digesting) = match std::mem::take(self) {
            Self::Digest(stay, digesting) if stay.number == number => (stay, digesting),
            Self::Saved(stay, mark) if stay.number == number => (
                stay,
                Digesting::begin(database(instance, number)?, mark)?.into(),
            ),
            _ => {
                let (stay, database) = (Served::of(instance, number)?, database(instance, number)?);
                (
                    stay,
                    Digesting::begin(database, LogEnd::of(database))?.into(),
                )
            }
        };
        let piece = digesting.step(instance.clock.now())?;
        ensure_unswapped(instance, version)?;
        stay.confirm(instance)?;
        if piece.is_some() {
            *self = Self::Digest(stay, digesting);
        }
        Ok(piece)
    }

    /// Restores the next piece of a backup of database `saved`. Blocks.
    pub fn write(
        &mut self,
        instance: &Instance,
        saved: u32,
        number: u32,
        piece: &[u8],
    ) -> Result<Restored> {
        let (stay, mut restore) = match std::mem::take(self) {
            Self::Restore(stay, restore) if stay.number == number => (stay, restore),
            _ => {
                let stay = Served::of(instance, number)?;
                ensure!(
                    instance
                        .catalog
                        .known()
                        .may_restore(StoredDatabase(saved), StoredDatabase(number)),
                    "database {number} is not duplicated with a database {saved}; keep the number, or add the \
                     matching duplication first"
                );
                let restore = Restore::new(database(instance, number)?, instance.meta().groups());
                let catalog = instance.catalog.known();
                let restore = restore.among(Box::new(move |saved| {
                    Some(catalog.stranger_to(StoredDatabase(number), saved)?.into())
                }));
                (stay, restore.into())
            }
        };
        ensure!(
            instance.is_writable(),
            Transient("this instance is not a master; restore into its primary")
        );
        ensure!(
            !instance.import.is_active(),
            "this instance imports from Redis; end that with TANDEM IMPORT STOP"
        );
        stay.confirm_lasting(instance)?;
        let restored = restore.push(piece, &|| instance.keep_data());
        if let Some(remote) = restore.stranger() {
            anyhow::bail!(
                "database {number} is duplicated with {remote}, whose data is unrelated to this backup; restore a \
                 backup of {remote}, or end the duplication first"
            );
        }
        let restored = restored?;
        stay.confirm_lasting(instance)?;
        match restored {
            Restored::Partly => *self = Self::Restore(stay, restore),
            Restored::Completely => tracing::info!(database = number, "backup restored"),
            Restored::Already | Restored::Emptied => {}
        }
        Ok(restored)
    }
}

/// Fails if the instance lacks data that a backup would be expected to have.
fn ensure_complete(instance: &Instance) -> Result<()> {
    let numberings = instance.store.numberings();
    let is_awaited = |one: &Arc<Database>| one.is_resyncing() && one.last_record() == Lsn::ZERO;
    let is_filling = !instance.is_writable() && instance.store.opened().any(is_awaited);
    ensure!(
        !instance.meta().unfinished_resync
            && instance.lost_database().is_none()
            && !is_filling
            && numberings.is_complete(),
        Transient("this instance has not received all data yet; back up its primary")
    );
    ensure!(
        !instance
            .import
            .marker()
            .is_some_and(|marker| marker.is_incomplete),
        Transient("the import from Redis is incomplete; repeat the backup when it has all data")
    );
    Ok(())
}

fn ensure_unswapped(instance: &Instance, version: u64) -> Result<()> {
    ensure!(
        instance.store.numberings().version() == version,
        Transient("databases were swapped since this connection was opened; repeat the backup")
    );
    Ok(())
}

/// Opens the database that clients select under this number.
pub fn database(instance: &Instance, number: u32) -> Result<&Arc<Database>> {
    let store = &instance.store;
    let found = if number < store.count() {
        store.database(store.numberings().current().stored(number))?
    } else {
        None
    };
    found.with_context(|| format!("database {number} does not exist; raise `databases`"))
}
