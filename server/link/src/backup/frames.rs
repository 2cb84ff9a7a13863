//! Reads the frames of backups and archives, and prepares records for them.

use super::earlier::is_barrier;
use super::error::BackupError;
use crate::message::{
    FRAME_BYTES_MAX, FRAME_HEAD, Message, PackedRecords, check_frame, frame_length,
};
use std::borrow::Cow;
use tandem_merge::effect::is_flush;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Origin, RecordHeader, Stamp};
use tandem_proto::StoredDatabase;
use tandem_store::mark::strip_swap;

/// Splits bytes into messages. It holds the bytes of an incomplete frame.
#[derive(Debug, Clone, Default)]
pub(super) struct Frames(Vec<u8>);

impl Frames {
    /// Passes each message that these bytes complete to `each`.
    pub(super) fn push(
        &mut self,
        bytes: &[u8],
        mut each: impl FnMut(Message<'_>) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        self.0.extend_from_slice(bytes);
        let mut rest = self.0.as_slice();
        while let Some((head, body)) = rest.split_first_chunk::<FRAME_HEAD>()
            && let Some((payload, next)) =
                body.split_at_checked(frame_length(*head, FRAME_BYTES_MAX)?)
        {
            check_frame(*head, payload)?;
            let message = Message::decode(payload)?;
            if !is_barrier(&message) {
                each(message)?;
            }
            rest = next;
        }
        self.0.drain(..self.0.len() - rest.len());
        Ok(())
    }
}

/// Follows the frames of a backup, to tell how far its scan has come.
#[derive(Debug, Default)]
pub struct Scanned(Frames, u64);

impl Scanned {
    /// Consumes the next bytes, and returns the share of the keys so far, from 0 to 1.
    pub fn push(&mut self, bytes: &[u8]) -> Result<f64, BackupError> {
        self.0.push(bytes, |message| {
            if let Message::FullSlice { last, .. } = message {
                self.1 = self.1.max(last);
            }
            Ok(())
        })?;
        Ok(self.1 as f64 / u64::MAX as f64)
    }
}

/// Returns a record without the marks that `SWAPDB` may have added to its header, and without a step of a merge.
pub(super) fn as_backed_up<'r>(
    mut header: RecordHeader,
    effects: &[u8],
    record: &'r [u8],
) -> Cow<'r, [u8]> {
    let has_step = !std::mem::take(&mut header.merge_step).is_empty();
    if !strip_swap(&mut header) && !has_step {
        return record.into();
    }
    let mut record = Vec::new();
    header.encode(&mut record);
    record.extend_from_slice(effects);
    record.into()
}

/// An archived record.
#[derive(Debug)]
pub struct Logged<'a> {
    /// Number under which clients selected its database.
    pub database: u32,
    /// The record's writer.
    pub writer: Origin,
    /// The header.
    pub header: RecordHeader,
    /// The encoded effects.
    pub effects: &'a [u8],
    /// The origins to which the header refers.
    pub(super) origins: &'a [Origin],
}

/// Returns the number that the frames of an archive have for the database that clients select as `number`. An archive
/// has no numbering, so it stores each database under that number.
pub(super) fn archived_as(number: u32) -> StoredDatabase {
    StoredDatabase(number)
}

impl Logged<'_> {
    /// Returns the time that a restore compares with its limit.
    ///
    /// Each database has its own counter within a millisecond. A flush gets the last timestamp of its millisecond, so
    /// that all records of a `FLUSHALL` have the same time, which is later than that of any earlier write.
    pub fn time(&self) -> Stamp {
        let last = stamp_of_ms(1) - 1;
        self.header.stamp | if is_flush(self.effects) { last } else { 0 }
    }
}

/// Passes each record in the frames of a [`Tail`](super::Tail) to `each`.
pub fn for_each_record(
    bytes: &[u8],
    mut each: impl FnMut(Logged<'_>) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let (mut frames, mut table) = (Frames::default(), Vec::new());
    frames.push(bytes, |message| {
        match message {
            Message::Origins { origins, .. } => table = origins,
            Message::Records {
                database, packed, ..
            } => {
                let mut records = PackedRecords::new(packed);
                while let Some(record) = records.next_record()? {
                    let (header, effects) = RecordHeader::decode(record)?;
                    each(Logged {
                        database: database.0,
                        writer: *table
                            .get(header.origin.at())
                            .ok_or(BackupError::Incomplete)?,
                        header,
                        effects,
                        origins: &table,
                    })?;
                }
            }
            _ => return Err(BackupError::Incomplete),
        }
        Ok(())
    })?;
    if frames.0.is_empty() {
        Ok(())
    } else {
        Err(BackupError::Incomplete)
    }
}
