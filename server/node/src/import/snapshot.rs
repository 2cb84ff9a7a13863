//! Loads the snapshot of a full synchronization. Small keys share a record, large collections take several.

use super::error::ImportError;
use super::replay::change_libraries;
use super::writer::Writer;
use std::io::Read;
use tandem_execute::{Piece, RdbFile, RdbItem, RdbKey};

/// Size of a record, unless a single piece is larger.
const BATCH_BYTES: usize = 64 << 10;

/// Replaces all keys and functions with those of a snapshot.
pub(super) fn load(
    file: &mut RdbFile<impl Read>,
    writer: &mut Writer<'_>,
) -> Result<(), ImportError> {
    writer.clear_all()?;
    change_libraries(writer, &[b"flush"])?;
    let mut batch = RecordBatch::default();
    while let Some(item) = file.next_item()? {
        match item {
            RdbItem::Library(code) => change_libraries(writer, &[b"load", &code])?,
            RdbItem::Key(key) => {
                file.read_value(&key, &mut |piece| batch.add(&key, piece, writer))?;
                writer.server.instance.import.progress.lock().keys += 1;
            }
        }
    }
    let progress = &writer.server.instance.import.progress;
    progress.lock().has_search_indexes = file.has_search_indexes;
    batch.write(writer)
}

/// The content of the next record.
#[derive(Default)]
struct RecordBatch {
    database: u32,
    keys: Vec<(RdbKey, Vec<Piece>)>,
    bytes: usize,
}

impl RecordBatch {
    fn add(
        &mut self,
        key: &RdbKey,
        piece: Piece,
        writer: &mut Writer<'_>,
    ) -> Result<(), ImportError> {
        if key.database != self.database || self.bytes + piece.bytes() > BATCH_BYTES {
            self.write(writer)?;
            self.database = writer.select(key.database)?;
        }
        self.bytes += piece.bytes();
        match self.keys.last_mut() {
            Some((last, pieces)) if last == key => pieces.push(piece),
            _ => {
                self.bytes += key.name.len();
                self.keys.push((key.clone(), vec![piece]));
            }
        }
        Ok(())
    }

    fn write(&mut self, writer: &mut Writer<'_>) -> Result<(), ImportError> {
        let Self { database, keys, .. } = std::mem::take(self);
        if keys.is_empty() {
            return Ok(());
        }
        let names: Vec<&[u8]> = keys.iter().map(|(key, _)| key.name.as_slice()).collect();
        writer.write(writer.lock(database, &names)?, |draft, env| {
            for (key, pieces) in &keys {
                for piece in pieces {
                    piece.write(&key.name, draft, env);
                }
                if let Some(unix_ms) = key.expiry_ms {
                    draft.expire(&key.name, env.deadline_at(unix_ms));
                }
            }
            Ok(())
        })?;
        Ok(writer.flush()?)
    }
}
