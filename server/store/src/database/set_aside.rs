//! Copies records that are about to be discarded to a text file in `DIR/dbN/set-aside`, for people to read.
//!
//! Each record has a line with its origin, sequence and Unix milliseconds, and an indented line for each effect.

use super::Database;
use crate::error::{ResyncError, StoreError};
use crate::log::{Class, LogReader};
use crate::lsn::Lsn;
use std::fmt::Write as _;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tandem_merge::stamp::ms_of;
use tandem_merge::{CellId, Dot, Effect, EffectReader, NEVER, RecordHeader, VersionVector};

const DIRECTORY: &str = "set-aside";
/// Number of files that are kept.
const FILES_MAX: usize = 100;
/// Size after which a file omits further records.
const FILE_BYTES_MAX: usize = 64 << 20;

/// Records that were copied to a file.
#[derive(Debug)]
pub struct SetAside {
    /// Position of the first.
    pub(super) start: Lsn,
    /// Number of those that changed data.
    pub writes: u64,
    /// The text file.
    pub file: PathBuf,
}

impl Database {
    /// Copies the records of the log that `kept` does not cover, if there are any.
    pub fn set_aside(&self, kept: &VersionVector) -> Result<Option<SetAside>, StoreError> {
        let start = self.log.start_for(|vv| vv.reached_by(kept));
        let mut reader = LogReader::open(Arc::clone(&self.log), start.max(self.serve_from()))
            .map_err(ResyncError::ReadLog)?;
        let (origins, end) = (self.commit().history.origins.clone(), self.log.written());
        let mut cut = None;
        let mut text = String::new();
        let mut writes = 0;
        while let Some(entry) = reader.next(end).map_err(ResyncError::ReadLog)? {
            if entry.class != Class::Record {
                continue;
            }
            let (header, effects) = RecordHeader::decode(entry.payload)?;
            let (origin, sequence) = (header.origin, header.sequence);
            if kept.covers(Dot { origin, sequence }) {
                continue;
            }
            cut.get_or_insert(entry.start);
            writes += u64::from(!effects.is_empty());
            if let Some(origin) = origins
                .origin(origin)
                .filter(|_| text.len() < FILE_BYTES_MAX)
            {
                let (id, epoch, ms) = (origin.server_id, origin.epoch, ms_of(header.stamp));
                _ = writeln!(text, "server {id} epoch {epoch} record {sequence} at {ms}");
                let mut effects = EffectReader::new(effects);
                while let Some(effect) = effects.next_effect()? {
                    _ = writeln!(text, "  {}", describe(&effect));
                }
            }
        }
        let Some(start) = cut else {
            return Ok(None);
        };
        let name = format!("{start:020}.txt");
        self.keep_file(&name, &text)
            .map_err(StoreError::io("set records aside"))?;
        let file = self.directory.join(DIRECTORY).join(name);
        Ok(Some(SetAside {
            start,
            writes,
            file,
        }))
    }

    fn keep_file(&self, name: &str, text: &str) -> io::Result<()> {
        let directory = self.directory.join(DIRECTORY);
        self.disk.create_dir(&directory)?;
        self.disk.replace(&directory.join(name), text.as_bytes())?;
        let mut files = self.disk.list(&directory)?;
        files.sort();
        let mut old = files.iter().rev().skip(FILES_MAX);
        old.try_for_each(|file| self.disk.remove(file))
    }
}

fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes.escape_ascii())
}

fn name_of(cell: &CellId<'_>) -> String {
    match cell {
        CellId::Type(kind) => format!("type {kind:?}"),
        CellId::Ttl => "expiry".to_owned(),
        CellId::Absence => "absence".to_owned(),
        CellId::Element(kind, name) => format!("{kind:?} {}", quoted(name)),
    }
}

fn describe(effect: &Effect<'_>) -> String {
    let action = match effect {
        Effect::Flush { .. } => return "remove all keys".to_owned(),
        Effect::Clear { .. } => "remove".to_owned(),
        Effect::Expire { .. } => "expire".to_owned(),
        Effect::Discard { .. } => "remove what has expired or lost".to_owned(),
        Effect::Others { kind, .. } => format!("remove types other than {kind:?}"),
        Effect::Put { cell, value, .. } => format!("put {} {}", name_of(cell), quoted(value)),
        Effect::Remove { cell, .. } => format!("remove {}", name_of(cell)),
        Effect::Cut { first, last, .. } => format!("remove {} to {}", quoted(first), quoted(last)),
        Effect::Add { element, sum, .. } => format!("count {} up to {sum:?}", quoted(element)),
        Effect::Copy { source, moves, .. } => {
            let verb = if *moves { "rename" } else { "copy" };
            format!("{verb} from {}", quoted(source))
        }
        Effect::SetString {
            value, deadline, ..
        } => match *deadline {
            NEVER => format!("set {}", quoted(value)),
            end => format!("set {} until {}", quoted(value), ms_of(end)),
        },
    };
    format!("{} {action}", quoted(effect.key().unwrap_or_default()))
}
