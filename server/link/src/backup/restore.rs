//! Builds a database from the frames of a backup. The data becomes visible atomically, once it is complete.

use super::error::BackupError;
use super::frames::Frames;
use crate::message::{Message, PackedRecords};
use crate::reservations::Frontier;
use crate::session::receiver::CHUNK_BYTES_MAX;
use std::collections::BTreeSet;
use std::sync::Arc;
use tandem_merge::codec::Reader;
use tandem_merge::{History, ORIGINS_MAX, Origin, VersionVector};
use tandem_proto::ServerId;
use tandem_store::Database;
use tandem_store::database::OriginMap;
use tandem_store::resync::{Chunk, FullResync, Mode};

/// State of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restored {
    /// More frames are needed.
    Partly,
    /// The data is durable and visible.
    Completely,
    /// The database already holds the writes in the backup, so nothing is restored.
    Already,
    /// Like [`Self::Already`], but later writes have removed all its keys.
    Emptied,
}

/// Returns a connected cluster that a backup with these records must not reach.
type FindStranger = Box<dyn Fn(&Frontier) -> Option<String> + Send + Sync>;

/// A restore of one database in progress. Dropping it discards what was received.
pub struct Restore {
    database: Arc<Database>,
    /// Server ids of this cluster.
    groups: BTreeSet<ServerId>,
    find_stranger: FindStranger,
    stranger: Option<String>,
    map: OriginMap,
    frames: Frames,
    /// End of the archived records that follow the backup, if there are any.
    archived: Frontier,
    /// Bytes of an incomplete chunk.
    part: Vec<u8>,
    full: Option<FullResync>,
    /// Version vector of the complete backup; `None` during its scan.
    goal: Option<VersionVector>,
}

impl Restore {
    /// Prepares a restore. `groups` are the server ids of this cluster.
    pub fn new(database: &Arc<Database>, groups: BTreeSet<ServerId>) -> Self {
        Self {
            database: Arc::clone(database),
            groups,
            find_stranger: Box::new(|_| None),
            stranger: None,
            map: OriginMap::default(),
            frames: Frames::default(),
            archived: Frontier::default(),
            part: Vec::new(),
            full: None,
            goal: None,
        }
    }

    /// Refuses a backup for which the function names a cluster.
    #[must_use]
    pub fn among(self, find_stranger: FindStranger) -> Self {
        Self {
            find_stranger,
            ..self
        }
    }

    /// Returns the cluster because of which the backup was refused.
    pub fn stranger(&self) -> Option<&str> {
        self.stranger.as_deref()
    }

    /// Consumes the next bytes of the backup. They need not end at a frame boundary. `before_switch` runs just
    /// before the data appears.
    pub fn push(
        &mut self,
        bytes: &[u8],
        before_switch: &dyn Fn(),
    ) -> Result<Restored, BackupError> {
        let (mut frames, mut state) = (std::mem::take(&mut self.frames), Restored::Partly);
        frames.push(bytes, |message| {
            if state == Restored::Partly {
                state = self.message(message, before_switch)?;
            }
            Ok(())
        })?;
        self.frames = frames;
        Ok(state)
    }

    fn message(
        &mut self,
        message: Message<'_>,
        before_switch: &dyn Fn(),
    ) -> Result<Restored, BackupError> {
        let Some(mut full) = self.full.take() else {
            return match message {
                Message::Held { held, .. } => {
                    self.archived = held;
                    Ok(Restored::Partly)
                }
                Message::FullBegin { bytes, history, .. } => {
                    self.begin(&History::decode(&mut Reader::new(history))?, bytes)
                }
                _ => Err(BackupError::Incomplete),
            };
        };
        match message {
            Message::Origins { first, origins, .. } if first as usize == self.map.len() => {
                self.announce(&origins)?;
                full.learn(&self.map);
            }
            Message::FullPart { packed, .. } if self.part.len() < CHUNK_BYTES_MAX => {
                self.part.extend_from_slice(packed);
            }
            Message::FullSlice {
                first,
                last,
                vv,
                packed,
                ..
            } => {
                self.part.extend_from_slice(packed);
                full.chunk(Chunk { first, last, vv }, std::mem::take(&mut self.part))?;
            }
            Message::FullEnd { vv, .. } => {
                let mut goal = self.map.vector(vv.rows())?;
                goal.join(
                    &self
                        .archived
                        .vector(&self.database.commit().history.origins),
                );
                self.goal = Some(goal);
                full.end_scan()?;
            }
            Message::Records { packed, .. } => {
                let mut records = PackedRecords::new(packed);
                while let Some(record) = records.next_record()? {
                    full.record(record)?;
                }
            }
            _ => return Err(BackupError::Incomplete),
        }
        if let Some(goal) = &self.goal
            && full.holds(goal)?
        {
            before_switch();
            full.switch()?;
            return Ok(Restored::Completely);
        }
        self.full = Some(full);
        Ok(Restored::Partly)
    }

    fn begin(&mut self, history: &History, bytes: u64) -> Result<Restored, BackupError> {
        let (here, mut saved) = (
            Frontier::of(&self.database),
            Frontier::new(&history.vv, &history.origins),
        );
        saved.join(&self.archived);
        let (missing, all) = (here.lacks(&saved), Frontier::nothing().lacks(&saved));
        if missing == 0 && all > 0 {
            let is_emptied =
                saved.lacks(&here) > 0 && self.database.cells.reported_counts().keys == 0;
            return Ok(if is_emptied {
                Restored::Emptied
            } else {
                Restored::Already
            });
        }
        if missing < all || self.database.cells.reported_counts().keys > 0 {
            return Err(BackupError::InUse(self.database.number));
        }
        let mut ids = saved.rows().map(|(origin, _)| origin.server_id);
        if let Some(id) = ids.find(|id| *id != ServerId::NONE && self.groups.contains(id)) {
            return Err(BackupError::ServerId(id));
        }
        self.stranger = (self.find_stranger)(&saved);
        if self.stranger.is_some() {
            return Err(BackupError::InUse(self.database.number));
        }
        let origins: Vec<Origin> = history.origins.iter().map(|(_, origin)| origin).collect();
        // `goal` is a version vector, so the archived origins need indexes before any frame announces them.
        let later: Vec<Origin> = self.archived.rows().map(|(origin, _)| origin).collect();
        self.announce(&later)?;
        self.map = OriginMap::default();
        self.announce(&origins)?;
        self.full = Some(FullResync::begin(
            &self.database,
            Mode::cheapest_merge(&self.database, history, bytes),
            history,
            &self.map,
            bytes,
        )?);
        Ok(Restored::Partly)
    }

    fn announce(&mut self, origins: &[Origin]) -> Result<(), BackupError> {
        if self.database.commit().history.origins.len() + origins.len() > ORIGINS_MAX {
            return Err(BackupError::InUse(self.database.number));
        }
        for origin in origins {
            self.database.announce(&mut self.map, *origin);
        }
        Ok(())
    }
}
