//! The server's side of `tandem archive`: it serves the log, and keeps what is not archived yet.
//!
//! The last report of each archive is a field in the system database. So every instance that may become the primary
//! keeps the same log, also after a restart.

use anyhow::{Result, ensure};
use bytes::Bytes;
use std::collections::BTreeSet;
use tandem_instance::Instance;
use tandem_link::Frontier;
use tandem_link::backup::{
    BackupError, Batch, Change, Edit, Position, Progress, SavedUsers, SystemTail, Tail,
};
use tandem_lock::{Mutex, order};
use tandem_merge::stamp::ms_of;
use tandem_merge::{Kind, Origin};
use tandem_proto::status::ArchiveStatus;
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::{Database, Lsn, SYSTEM, StoreError};

const KEY: &[u8] = b"archive";
/// The report of an archive is stored in the hash `KEY`, in the field with this prefix and the archive's id.
const FIELD: &str = "progress";
/// Largest size of the frames in a reply.
const PIECE_BYTES: usize = 4 << 20;
/// Lag of the archive at which the server warns.
const LATE_MS: u64 = 60_000;

/// The state of one connection that reads the log.
pub struct Reading {
    tail: Tail,
    system: SystemTail,
    /// The origin of this instance when reading began. Once that changes, the log may be rewound or replaced.
    origin: Option<Origin>,
    /// A batch, and those of its frames that the client has not read yet.
    unread: Option<(Batch, Bytes)>,
}

/// Finds the changes of definitions in the effects of a record of the system database.
pub type Describe = fn(&[u8]) -> Result<Vec<Change>, BackupError>;

/// Result of a read.
pub enum Piece {
    /// Frames, with the description of their batch if they end it.
    Frames(Bytes, Option<Box<Batch>>),
    /// Reason why the log does not continue the archive.
    Gap(&'static str),
}

impl Reading {
    /// Begins after a position. In a shard, that continues the `previous` reading.
    pub fn new(instance: &Instance, position: Position, previous: Option<Box<Self>>) -> Box<Self> {
        let begin = |tail| Self {
            origin: instance.current_origin(),
            tail,
            system: SystemTail::default(),
            unread: None,
        };
        let held = position.system.clone();
        let mut reading: Box<Self> = if instance.shards.is_enabled() {
            let previous = previous.filter(|it| it.unread.is_none());
            let mut reading = previous.unwrap_or_else(|| begin(Tail::of_shard()).into());
            reading.tail.resume(position);
            reading
        } else {
            begin(Tail::new(&instance.store, position)).into()
        };
        reading.system.resume(held);
        reading
    }

    /// Returns the next piece. If that begins a batch, the batch gets `users`. Blocks.
    pub fn next(
        &mut self,
        instance: &Instance,
        users: SavedUsers,
        describe: Describe,
    ) -> Result<Piece> {
        let (batch, mut frames) = if let Some(unread) = self.unread.take() {
            unread
        } else {
            let mut frames = Vec::new();
            let stepped = self
                .tail
                .step(&instance.store, instance.clock.now(), &mut frames)
                .map(|batch| self.add_edits(instance, batch, describe));
            ensure!(
                instance.is_writable() && instance.current_origin() == self.origin,
                "this instance is not a master; use its primary"
            );
            match stepped {
                Err(BackupError::Gap(reason)) => return Ok(Piece::Gap(reason)),
                Err(BackupError::Log(error)) => return Err(error.into()),
                stepped => {
                    let mut batch = stepped?;
                    batch.masters = masters_of(instance, &batch.served);
                    batch.users = Some(users);
                    (batch, frames.into())
                }
            }
        };
        if frames.len() <= PIECE_BYTES {
            return Ok(Piece::Frames(frames, Some(Box::new(batch))));
        }
        let piece = frames.split_to(PIECE_BYTES);
        self.unread = Some((batch, frames));
        Ok(Piece::Frames(piece, None))
    }

    /// Adds the edits up to now, and so all from before the time that the batch completes.
    fn add_edits(&mut self, instance: &Instance, mut batch: Batch, describe: Describe) -> Batch {
        let mut edits = Vec::new();
        batch.from.system.clone_from(&self.system.held);
        let system = instance.store.get(SYSTEM).map(AsRef::as_ref);
        let is_complete = self.system.step(system, |time, effects| {
            let changes = describe(effects)?.into_iter();
            edits.extend(changes.map(|change| Edit { time, change }));
            Ok(())
        });
        batch.to.system.clone_from(&self.system.held);
        batch.edits = is_complete.map(|_| edits);
        if is_complete == Some(false) {
            batch.complete_ms = 0;
        }
        batch
    }
}

/// Returns the server ids of all masters that can write to these partitions; `None` unless the instance is a shard.
fn masters_of(instance: &Instance, partitions: &BTreeSet<u32>) -> Option<BTreeSet<ServerId>> {
    if !instance.shards.is_enabled() {
        return None;
    }
    let groups = instance.meta().groups();
    let mut masters = BTreeSet::new();
    for number in partitions {
        masters.extend(groups.iter().copied());
        masters.extend(instance.members_of(StoredDatabase(*number)));
    }
    Some(masters)
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Health {
    #[default]
    Current,
    /// The archive is behind, and the log is kept for it.
    Late,
    /// The archive is behind, and the log is not kept for it.
    Lost,
}

/// The last report of each archive, as this instance knows it.
#[derive(Debug, Default)]
pub struct Archived {
    reports: Mutex<Vec<Progress>, order::Receivers>,
    health: Mutex<Health>,
}

impl Archived {
    /// Returns the period of the most recent archive.
    pub fn status(&self) -> Option<ArchiveStatus> {
        let reports = self.reports.lock();
        let periods = reports.iter().map(|one| one.period);
        periods.max_by_key(|period| period.latest_ms)
    }

    /// Stores a report and removes the obsolete ones, or removes all.
    pub fn set(&self, instance: &Instance, progress: Option<&Progress>) -> Result<()> {
        ensure!(
            progress.is_none_or(|new| is_of_own_data_set(instance, new)),
            "the id of the data set has changed, so the archive needs a new backup"
        );
        let field = |one: &Progress| format!("{FIELD}{}", one.archive).into_bytes();
        let value = progress.map(serde_json::to_vec).transpose()?;
        let mut ended = stored_reports(instance)?;
        ended.retain(|old| {
            let is_obsolete = has_expired(instance, old) || !is_of_own_data_set(instance, old);
            progress.is_none_or(|new| new.archive != old.archive && is_obsolete)
        });
        let system = instance.store.open_stored(SYSTEM)?;
        let mut locked = system.lock_one(KEY, instance.clock.now())?;
        locked.own().ok_or(StoreError::NotWriter)?;
        let ((), effects) = locked.draft(|draft| {
            if let Some((progress, value)) = progress.zip(value.as_ref()) {
                draft.put(KEY, Kind::Hash, &field(progress), value);
            }
            for old in &ended {
                draft.remove(KEY, Kind::Hash, &field(old));
            }
        })?;
        locked.commit(&effects)?;
        drop(locked);
        system.flush_all()?;
        self.load(instance)
    }

    /// Returns the LSN from which an archive needs a database's log, or `None` if none can use any.
    pub fn horizon(&self, instance: &Instance, database: &Database) -> Option<Lsn> {
        let reports = self.reports.lock().clone();
        let needs = reports.iter().map(|one| horizon(instance, database, one));
        needs.flatten().min()
    }

    /// Whether an archive has yet to read records of a database.
    pub fn awaits(&self, instance: &Instance, database: &Database) -> bool {
        let (reports, held) = (self.reports.lock().clone(), Frontier::of(database));
        let lacks = |one: &Progress| one.position.frontier(database.number.0).lacks(&held) > 0;
        reports
            .iter()
            .any(|one| lacks(one) && horizon(instance, database, one).is_some())
    }

    /// Reads the reports, and warns if an archive is behind. To be called once a second, before the logs are purged.
    pub fn review(&self, instance: &Instance) {
        if let Err(error) = self.load(instance) {
            tracing::debug!(%error, "failed to read the report of the archiver");
        }
        let reports = self.reports.lock().clone();
        let oldest = reports.iter().min_by_key(|one| one.period.latest_ms);
        let age_ms = oldest.map_or(0, |one| age_ms(instance, one.period));
        let is_kept = |database: &Database| {
            oldest.is_some_and(|one| horizon(instance, database, one).is_some())
        };
        let health = if age_ms < LATE_MS {
            Health::Current
        } else if instance.store.selectable().all(|one| is_kept(one)) {
            Health::Late
        } else {
            Health::Lost
        };
        if std::mem::replace(&mut *self.health.lock(), health) == health {
            return;
        }
        match health {
            Health::Current => tracing::info!("archive is no longer behind"),
            Health::Late => tracing::warn!(
                age_ms,
                "archive is behind, and the log grows up to its size limit; check `tandem archive` and its store, or \
                 end the archive with TANDEM ARCHIVE END"
            ),
            Health::Lost => tracing::warn!(
                age_ms,
                "log is no longer kept for the archive, which will have a gap until its next backup; check `tandem \
                 archive` and its store"
            ),
        }
    }

    pub fn load(&self, instance: &Instance) -> Result<()> {
        let mut reports = stored_reports(instance)?;
        reports.retain(|one| is_of_own_data_set(instance, one));
        *self.reports.lock() = reports;
        Ok(())
    }
}

fn stored_reports(instance: &Instance) -> Result<Vec<Progress>> {
    let Some(system) = instance.store.get(SYSTEM) else {
        return Ok(Vec::new());
    };
    let locked = system.lock_one(KEY, instance.clock.now())?;
    let reports: Result<Vec<Progress>, _> = locked.read(|view| {
        let draft = view.draft();
        let fields = draft.elements(KEY, Kind::Hash);
        fields
            .map(|(_, value)| serde_json::from_slice(&value))
            .collect()
    })?;
    Ok(reports?)
}

/// Whether tools would find the archive of a report under the present id of the data set. A master can get another id
/// when it links to its first peer. The id of a sharded data set comes from its map, and does not change.
fn is_of_own_data_set(instance: &Instance, report: &Progress) -> bool {
    let Some(data_set) = &report.data_set else {
        return true;
    };
    instance.shards.is_enabled() || *data_set == instance.meta().cluster_id
}

/// Returns the LSN from which one archive needs a database's log, or `None` if it cannot use any.
fn horizon(instance: &Instance, database: &Database, report: &Progress) -> Option<Lsn> {
    let numbering = instance.store.numberings().current();
    if has_expired(instance, report) || !report.position.has_numbering(&numbering) {
        return None;
    }
    let frontier = match &report.position.system {
        Some(system) if database.number == SYSTEM => system,
        _ => report
            .position
            .frontier(numbering.number_of(database.number)),
    };
    let held = frontier.vector(&database.commit().history.origins);
    database.needed_from(&held)
}

fn has_expired(instance: &Instance, report: &Progress) -> bool {
    let absence_max = instance.config.read().member_absence_bound;
    age_ms(instance, report.period) > absence_max.as_millis() as u64
}

fn age_ms(instance: &Instance, period: ArchiveStatus) -> u64 {
    ms_of(instance.clock.now()).saturating_sub(period.latest_ms)
}
