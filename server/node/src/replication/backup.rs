//! The backup, restore or reading of the log that a client has begun. It ends with the connection.

use super::archive::Reading;
use super::single::Tunnel;
use crate::instance::Instance;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use std::sync::Arc;
use tandem_link::backup::{Export, Restore, Restored};
use tandem_store::Database;

/// Largest size of a reply.
const PIECE_BYTES: usize = 1 << 20;

/// State between two commands of a client. An error resets it.
#[derive(Default)]
pub(crate) enum Transfer {
    #[default]
    Idle,
    /// Number of the database, its backup, and frames that the client has not read yet.
    Backup(u32, Box<Export>, Bytes),
    Restore(u32, Box<Restore>),
    Archive(Box<Reading>),
    /// A partition that moves to the client, which is another shard.
    Partition(Box<Tunnel>),
}

impl std::fmt::Debug for Transfer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transfer").finish_non_exhaustive()
    }
}

impl Transfer {
    /// Returns the next piece of a backup, and an empty one at its end. Blocks. `version` is that of the numberings
    /// when the client connected: a later swap could make it save one database twice and another not at all.
    pub(crate) fn read(&mut self, instance: &Instance, number: u32, version: u64) -> Result<Bytes> {
        let numberings = instance.store.numberings();
        let is_awaited = |one: &Arc<Database>| one.is_resyncing() && one.last_record() == 0;
        let is_filling = !instance.is_writable() && instance.store.opened().any(is_awaited);
        ensure!(
            !instance.meta().unfinished_resync && !is_filling && numberings.is_complete(),
            "this instance has not received all data yet; back up its primary"
        );
        ensure!(
            !instance
                .import
                .marker()
                .is_some_and(|marker| marker.is_incomplete),
            "the import from Redis is incomplete; repeat the backup when it has all data"
        );
        let mut frames = Vec::new();
        let (mut export, mut unread) = match std::mem::take(self) {
            Self::Backup(begun, export, unread) if begun == number => (export, unread),
            _ => (
                Export::begin(database(instance, number)?, &mut frames)?.into(),
                Bytes::new(),
            ),
        };
        if unread.is_empty() {
            while frames.len() < PIECE_BYTES / 2 && export.step(&mut frames)? {}
            unread = frames.into();
        }
        ensure!(
            numberings.version() == version,
            "databases were swapped since this connection was opened; repeat the backup"
        );
        let piece = unread.split_to(unread.len().min(PIECE_BYTES));
        if !piece.is_empty() {
            *self = Self::Backup(number, export, unread);
        }
        Ok(piece)
    }

    /// Restores the next piece of a backup of database `saved`. Blocks.
    pub(crate) fn write(
        &mut self,
        instance: &Instance,
        (saved, number): (u32, u32),
        piece: &[u8],
    ) -> Result<Restored> {
        let mut restore = match std::mem::take(self) {
            Self::Restore(begun, restore) if begun == number => restore,
            _ => {
                ensure!(
                    instance.catalog.known().may_restore(saved, number),
                    "database {number} is not duplicated with a database {saved}; keep the number, or add the \
                     matching duplication first"
                );
                Restore::new(database(instance, number)?, instance.meta().groups()).into()
            }
        };
        ensure!(
            instance.is_writable(),
            "this instance is not a master; restore into its primary"
        );
        ensure!(
            !instance.import.is_active(),
            "this instance imports from Redis; end that with TANDEM IMPORT STOP"
        );
        let restored = restore.push(piece)?;
        match restored {
            Restored::Partly => *self = Self::Restore(number, restore),
            Restored::Completely => tracing::info!(database = number, "backup restored"),
            Restored::Already => {}
        }
        Ok(restored)
    }
}

/// Opens the database that clients select under this number.
pub(crate) fn database(instance: &Instance, number: u32) -> Result<&Arc<Database>> {
    let store = &instance.store;
    let found = if number < store.count() {
        store.database(store.numberings().current().stored(number))?
    } else {
        None
    };
    found.with_context(|| format!("database {number} does not exist; raise `databases`"))
}
