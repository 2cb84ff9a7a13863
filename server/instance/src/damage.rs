//! Decision at start about missing or damaged files in the data directory.
//!
//! If another instance can supply the missing data, the instance starts and cannot be promoted
//! until it is repaired. A stand-alone instance does not start, unless the user accepts the loss.

use crate::base::random::random_hex;
use crate::identity::StoredRole;
use crate::identity::{Meta, MetaFile};
use anyhow::Context as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_config::{BootRole, Config};
use tandem_link::quorum::StandingFile;
use tandem_proto::StoredDatabase;
use tandem_store::SYSTEM;
use tandem_store::database::{OpenReport, Repair, is_blank};
use tandem_store::disk::Disk;
use tandem_store::log::{Corruption, Damage};

/// Result of the check.
pub struct Inspection {
    /// How to handle damage.
    pub repair: Repair,
    /// Databases of whose data no file is left.
    pub lost: Vec<StoredDatabase>,
}

/// Reads the identity and checks which databases exist.
pub fn inspect(
    config: &Config,
    shared: &Arc<dyn Disk>,
    directory: &Path,
) -> anyhow::Result<Inspection> {
    let disk = &**shared;
    let file = MetaFile::at(directory);
    let (meta, damage) = match MetaFile::read(disk, &file) {
        Ok(Some(meta)) => (Some(meta), None),
        Ok(None) if holds_databases(config, disk, directory)? => {
            (None, Some("is missing".to_owned()))
        }
        Ok(None) => (None, None),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            (None, Some(format!("is damaged: {error}")))
        }
        Err(error) => {
            return Err(error).with_context(|| format!("failed to read `{}`", file.display()));
        }
    };
    let repair = repair(config, meta.as_ref());
    if let Some(damage) = damage {
        anyhow::ensure!(
            repair != Repair::Refuse,
            "`{}`, which says who this instance is, {damage}; restore it from a backup. To begin with a \
             new identity and the data that are there, start once with `--accept-damaged-data yes`",
            file.display()
        );
        tracing::error!(
            file = %file.display(),
            damage = damage.as_str(),
            "identity file is missing, creating a new identity"
        );
        drop(disk.remove(&file));
    }
    let standing = StandingFile::new(Arc::clone(shared), directory);
    if standing.is_lost(meta.as_ref().is_some_and(|it| it.has_promised))? {
        anyhow::ensure!(
            repair != Repair::Refuse,
            "`quorum.json` and its copy in `{}` are damaged or missing; restore one from a backup. To go on with the \
             data that are there, start once with `--accept-damaged-data yes`",
            directory.display()
        );
        tracing::error!(
            "`quorum.json` and its copy are damaged or missing, joining the group as a new instance"
        );
        if let Some(meta) = meta.clone() {
            MetaFile::new(Arc::clone(shared), directory).store(&as_newcomer(meta, repair))?;
        }
        standing.reset()?;
    }
    let known = meta.map_or_default(|meta| meta.databases);
    let mut lost = Vec::new();
    for number in known {
        let database = database_directory(directory, number);
        // It was listed after its log had begun.
        if !is_blank(disk, &database)? {
            continue;
        }
        anyhow::ensure!(
            repair != Repair::Refuse,
            "`{}` is missing or empty, and held a database; restore it from a backup. To go on without \
             it, start once with `--accept-damaged-data yes`",
            database.display()
        );
        tracing::error!(database = number.0, "the files of a database are missing");
        lost.push(number);
    }
    Ok(Inspection { repair, lost })
}

/// Returns the identity for a voter that has forgotten its promises. It must not vote in its old seat. Nor must its
/// records count, because they may never have been committed. They stay until a primary replaces them.
fn as_newcomer(mut meta: Meta, repair: Repair) -> Meta {
    meta.instance_id = random_hex(16).into();
    meta.unfinished_resync |= repair != Repair::GiveUp;
    if meta.role == StoredRole::Writer {
        meta.role = StoredRole::Waiting;
    }
    meta
}

fn database_directory(directory: &Path, number: StoredDatabase) -> PathBuf {
    directory.join(format!("db{number}"))
}

fn holds_databases(config: &Config, disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    for number in StoredDatabase::all(config.databases).chain([SYSTEM]) {
        if !disk
            .list(&database_directory(directory, number))?
            .is_empty()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Chooses how to handle damage. An instance with an operator, a primary or a peer can be repaired
/// by others.
fn repair(config: &Config, meta: Option<&Meta>) -> Repair {
    let primary = config.replicaof.as_ref();
    let has_others = config.boot_role != BootRole::Auto
        || primary.is_some_and(|primary| meta.is_none_or(|meta| meta.yields_to(primary)))
        || !config.sync_voters.is_empty()
        || config.double_master().is_some()
        || meta.is_some_and(|meta| meta.follow.is_some() || !meta.peers.is_empty());
    if config.accept_damaged_data {
        Repair::GiveUp
    } else if has_others {
        Repair::Fill
    } else {
        Repair::Refuse
    }
}

/// Logs the result of a database's recovery.
pub fn log_recovery(database: StoredDatabase, report: &OpenReport) {
    tracing::info!(
        database = database.0,
        replayed = report.replayed,
        torn_bytes = report.torn_bytes,
        "database recovered"
    );
    // Records of an origin whose announcement was damaged are reported together.
    let is_alike =
        |one: &Corruption, next: &Corruption| [one.damage, next.damage] == [Damage::Unannounced; 2];
    for alike in report.corruptions.chunk_by(is_alike) {
        let corruption = &alike[0];
        tracing::error!(
            database = database.0,
            segment = corruption.position.segment,
            offset = corruption.position.offset,
            bytes = alike.iter().map(|one| one.bytes).sum::<u64>(),
            damage = %corruption.damage,
            "log corrupted: records are missing until a full resync from another instance"
        );
    }
    if let Some(damage) = &report.damage {
        tracing::error!(
            database = database.0,
            damage = damage.as_str(),
            "a file was damaged: rebuilt the database from its log"
        );
    }
    if report.unknown_keys > 0 {
        tracing::error!(
            database = database.0,
            keys = report.unknown_keys,
            "recent writes need a damaged data file: read-only, and without their keys, until a repair from another instance"
        );
    }
    if report.given_up > 0 {
        tracing::error!(
            database = database.0,
            records = report.given_up,
            "continuing without lost records because of `accept-damaged-data`; remove that key"
        );
    }
}
