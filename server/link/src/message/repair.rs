//! The two messages of a repair. They have a connection of their own, on which the request takes the place of a hello.

use tandem_merge::codec::{Reader, put_prefixed, put_varint};
use tandem_proto::StoredDatabase;

use super::MessageError;
use super::frame::{close_frame, open_frame};
use super::kind;

/// Request of a damaged instance for a range of keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeRequest {
    /// Id of its data set.
    pub cluster_id: String,
    /// Number of the database.
    pub database: StoredDatabase,
    /// Encoded by the store.
    pub range: Vec<u8>,
}

impl RangeRequest {
    /// Appends the request as one frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let at = open_frame(out);
        out.push(kind::RANGE_REQUEST);
        put_prefixed(out, self.cluster_id.as_bytes());
        put_varint(out, u64::from(self.database.0));
        out.extend_from_slice(&self.range);
        close_frame(out, at);
    }

    /// Decodes the type and body of a frame; `None` if it has another type.
    pub fn decode(payload: &[u8]) -> Result<Option<Self>, MessageError> {
        let Some(body) = payload.strip_prefix(&[kind::RANGE_REQUEST]) else {
            return Ok(None);
        };
        let mut reader = Reader::new(body);
        Ok(Some(Self {
            cluster_id: String::from_utf8_lossy(reader.prefixed("cluster id")?).into_owned(),
            database: StoredDatabase(reader.varint32("database")?),
            range: reader.rest().to_vec(),
        }))
    }
}

/// The copy of a requested range, encoded by the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RangeAnswer<'a>(pub &'a [u8]);

impl<'a> RangeAnswer<'a> {
    /// Appends the answer as one frame.
    pub fn encode(self, out: &mut Vec<u8>) {
        let at = open_frame(out);
        out.push(kind::RANGE_ANSWER);
        out.extend_from_slice(self.0);
        close_frame(out, at);
    }

    /// Decodes the type and body of a frame; `None` if it has another type.
    pub fn decode(payload: &'a [u8]) -> Option<Self> {
        payload.strip_prefix(&[kind::RANGE_ANSWER]).map(Self)
    }
}
