//! Several records in one message, encoded and decoded in place.

use super::frame::{close_frame, open_frame};
use super::kind;
use tandem_merge::codec::{DecodeError, Reader, put_prefixed, put_varint};
use tandem_proto::StoredDatabase;
use tandem_store::Lsn;

/// Encoder for a [`Message::Records`](super::Message::Records) frame.
#[derive(Debug)]
pub struct RecordsFrame {
    at: usize,
    lsn_at: usize,
    first: usize,
    count: u64,
}

impl RecordsFrame {
    /// Begins a frame at the end of `out`.
    pub fn begin(out: &mut Vec<u8>, database: StoredDatabase) -> Self {
        let at = open_frame(out);
        out.push(kind::RECORDS);
        put_varint(out, u64::from(database.0));
        let lsn_at = out.len();
        out.extend_from_slice(&[0; 8]);
        Self {
            at,
            lsn_at,
            first: out.len(),
            count: 0,
        }
    }

    /// Appends a record.
    pub fn push(&mut self, out: &mut Vec<u8>, record: &[u8]) {
        put_prefixed(out, record);
        self.count += 1;
    }

    /// Returns the number of records.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the size of the records in bytes.
    pub fn bytes(&self, out: &[u8]) -> usize {
        out.len() - self.first
    }

    /// Ends the frame, or removes it if it is empty. `lsn` is the position after the last record.
    pub fn finish(self, out: &mut Vec<u8>, lsn: Lsn) -> u64 {
        if self.count == 0 {
            out.truncate(self.at);
            return 0;
        }
        out[self.lsn_at..self.lsn_at + 8].copy_from_slice(&lsn.0.to_le_bytes());
        close_frame(out, self.at);
        self.count
    }
}

/// Iterator over packed records.
#[derive(Debug, Clone, Copy)]
pub struct PackedRecords<'a>(Reader<'a>);

impl<'a> PackedRecords<'a> {
    /// Creates an iterator over what a [`RecordsFrame`] has packed.
    pub fn new(packed: &'a [u8]) -> Self {
        Self(Reader::new(packed))
    }

    /// Returns the next record, or `None` at the end.
    pub fn next_record(&mut self) -> Result<Option<&'a [u8]>, DecodeError> {
        if self.0.is_empty() {
            Ok(None)
        } else {
            self.0.prefixed("packed record").map(Some)
        }
    }
}
