//! What is compared of a value: its type, a digest, the server's count of its elements, and its expiry time.

use anyhow::Result;
use tandem_merge::Kind;

use super::hyperloglog::Shape;
use super::late::LateEntries;
use super::part::{Digest, Part};
use super::reading::{Purpose, Reading, advance};
use super::remote::Remote;
use crate::exchange::Bytes;

pub(crate) struct Summary {
    pub(crate) kind: Option<Kind>,
    pub(crate) digest: u128,
    pub(super) length: Option<i64>,
    pub(super) has_expiring_fields: bool,
    /// Size of the replies.
    pub(super) bytes: usize,
    pub(super) omitted: Option<u128>,
    pub(super) late: Vec<LateEntries>,
    /// `i64::MAX` for a key that does not expire.
    pub(crate) expires_at_ms: i64,
    pub(crate) shape: Shape,
}

/// Returns the summary of each key, or the reason why it cannot be read.
pub(crate) async fn summaries(
    remote: &mut Remote,
    keys: &[Bytes],
    purpose: Purpose,
) -> Result<Vec<Result<Summary, String>>> {
    let mut readings: Vec<_> = keys.iter().map(|key| Reading::new(key, purpose)).collect();
    let mut contents: Vec<_> = keys
        .iter()
        .map(|_| (Digest::default(), Shape::default()))
        .collect();
    while advance(remote, &mut readings).await? {
        for (reading, (digest, shape)) in readings.iter_mut().zip(&mut contents) {
            for part in reading.parts.drain(..) {
                digest.add(&part);
                if let Part::Text(bytes) = &part {
                    shape.add(bytes);
                }
            }
        }
    }
    let summarize = |(reading, (digest, shape)): (Reading<'_>, (Digest, Shape))| {
        let summary = Summary {
            kind: reading.kind,
            digest: digest.finish(),
            length: reading.length,
            has_expiring_fields: reading.has_expiring_fields,
            bytes: reading.bytes,
            omitted: reading.omitted.map(Digest::finish),
            late: reading.late,
            expires_at_ms: reading.expires_at_ms.unwrap_or(i64::MAX),
            shape,
        };
        reading.failure.map_or(Ok(summary), Err)
    };
    Ok(readings.into_iter().zip(contents).map(summarize).collect())
}
