//! Finds the keys whose type, value or expiry time differs between two servers.

use anyhow::{Result, bail};
use tandem_execute::is_same_json;
use tandem_merge::Kind;

use super::late::LateEntries;
use super::part::Digest;
use super::reading::{Reading, advance, now_ms};
use super::remote::{Remote, Scan};
use crate::exchange::{Bytes, Request};

/// Allowance for clocks that differ, and for expiry times that are estimated.
const EXPIRY_TOLERANCE_MS: i64 = 2000;

pub(crate) enum Difference {
    OnlyHere,
    OnlyThere,
    Different,
    /// Streams differ only in the pending ids of deleted entries, which a copy leaves out.
    PendingIds,
    /// Streams differ in the entries that a group has read beyond its first late one.
    LateEntries,
    Unreadable(String),
}

impl Difference {
    /// Returns the line that reports a key.
    pub(crate) fn line(&self, key: &[u8]) -> String {
        let key = key.escape_ascii();
        match self {
            Self::OnlyHere => format!("only here: {key}\n"),
            Self::OnlyThere => format!("only there: {key}\n"),
            Self::Different => format!("different: {key}\n"),
            Self::PendingIds => format!("different: {key}: pending ids of deleted entries\n"),
            Self::LateEntries => format!("different: {key}: entries that a group has read\n"),
            Self::Unreadable(reason) => format!("not compared: {key}: {reason}\n"),
        }
    }
}

/// A pass over all keys of the other server, and then over those that only this one has.
#[derive(Default)]
pub(crate) struct Walk {
    there: Scan,
    here: Scan,
    pub(crate) key_count: usize,
}

impl Walk {
    /// Compares the next keys that are not known to be equal, and returns those that differ; `None` at the end.
    pub(crate) async fn next(
        &mut self,
        here: &mut Remote,
        there: &mut Remote,
        is_equal: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<Vec<(Bytes, Difference)>>> {
        let mut keys = if let Some(keys) = self.there.next(there).await? {
            keys
        } else if let Some(keys) = self.here.next(here).await? {
            missing(there, keys).await?
        } else {
            return Ok(None);
        };
        self.key_count += keys.len();
        keys.retain(|key| !is_equal(key));
        // The second look clears keys that were read while they expired, or while their table was resized.
        let suspects = differences(here, there, &keys).await?;
        let suspects: Vec<_> = suspects.into_iter().map(|(key, _)| key).collect();
        Ok(Some(differences(here, there, &suspects).await?))
    }
}

async fn missing(remote: &mut Remote, keys: Vec<Bytes>) -> Result<Vec<Bytes>> {
    let mut request = Request::default();
    for key in &keys {
        request.push(&[b"EXISTS", key]);
    }
    let replies = remote.send(&request).await?;
    if let Some(refusal) = remote.refusal(&replies)? {
        bail!(refusal);
    }
    let pairs = keys.into_iter().zip(replies);
    Ok(pairs
        .filter_map(|(key, reply)| (reply.as_integer() == Some(0)).then_some(key))
        .collect())
}

/// Reads keys on both servers, and returns those that differ.
pub(crate) async fn differences(
    here: &mut Remote,
    there: &mut Remote,
    keys: &[Bytes],
) -> Result<Vec<(Bytes, Difference)>> {
    let is_exact = here.dialect.has_expiry_time && there.dialect.has_expiry_time;
    let tolerance_ms = if is_exact { 0 } else { EXPIRY_TOLERANCE_MS };
    let mut found = Vec::new();
    for keys in keys.chunks(there.pace.keys()) {
        let (ours, theirs) = tokio::try_join!(summaries(here, keys), summaries(there, keys))?;
        let mut documents = Vec::new();
        for ((key, ours), theirs) in keys.iter().zip(ours).zip(theirs) {
            let difference = match (ours, theirs) {
                (Err(reason), _) | (_, Err(reason)) => Some(Difference::Unreadable(reason)),
                (Ok(ours), Ok(theirs)) if ours.differs_only_in_json(&theirs, tolerance_ms) => {
                    documents.push((key.as_slice(), ours.bytes.max(theirs.bytes)));
                    None
                }
                (Ok(ours), Ok(theirs)) => ours.difference(&theirs, tolerance_ms, now_ms()),
            };
            found.extend(difference.map(|how| (key.clone(), how)));
        }
        found.extend(different_documents(here, there, &documents).await?);
    }
    Ok(found)
}

/// Reads documents, given with their sizes, side by side. A digest cannot allow for floats that Redis has rounded.
async fn different_documents(
    here: &mut Remote,
    there: &mut Remote,
    documents: &[(&[u8], usize)],
) -> Result<Vec<(Bytes, Difference)>> {
    let bytes_max = documents
        .iter()
        .map(|(_, bytes)| *bytes)
        .fold(1, usize::max);
    let mut found = Vec::new();
    for documents in documents.chunks((there.pace.round_bytes() / bytes_max).max(1)) {
        let mut request = Request::default();
        for (key, _) in documents {
            request.push(&[b"JSON.GET", *key]);
        }
        let (ours, theirs) = tokio::try_join!(here.send(&request), there.send(&request))?;
        for (((key, _), ours), theirs) in documents.iter().zip(ours).zip(theirs) {
            let texts = ours.as_bytes().zip(theirs.as_bytes());
            if !texts.is_some_and(|(ours, theirs)| is_same_json(ours, theirs)) {
                found.push((key.to_vec(), Difference::Different));
            }
        }
    }
    Ok(found)
}

struct Summary {
    kind: Option<Kind>,
    digest: u128,
    /// Size of the replies.
    bytes: usize,
    omitted: Option<u128>,
    late: Vec<LateEntries>,
    /// `i64::MAX` for a key that does not expire.
    expires_at_ms: i64,
}

impl Summary {
    fn expires_with(&self, there: &Self, tolerance_ms: i64) -> bool {
        (self.expires_at_ms - there.expires_at_ms).abs() <= tolerance_ms
    }

    fn differs_only_in_json(&self, there: &Self, tolerance_ms: i64) -> bool {
        [self.kind, there.kind] == [Some(Kind::Json); 2]
            && self.digest != there.digest
            && self.expires_with(there, tolerance_ms)
    }

    fn difference(&self, there: &Self, tolerance_ms: i64, now_ms: i64) -> Option<Difference> {
        let is_lasting = |one: &Self| one.expires_at_ms > now_ms + EXPIRY_TOLERANCE_MS;
        match (self.kind, there.kind) {
            (None, None) => None,
            (None, _) => is_lasting(there).then_some(Difference::OnlyThere),
            (_, None) => is_lasting(self).then_some(Difference::OnlyHere),
            _ => {
                let is_equal = (self.kind, self.digest) == (there.kind, there.digest)
                    && self.expires_with(there, tolerance_ms);
                if is_equal && self.late != there.late {
                    Some(Difference::LateEntries)
                } else if is_equal {
                    (self.omitted != there.omitted).then_some(Difference::PendingIds)
                } else {
                    Some(Difference::Different)
                }
            }
        }
    }
}

/// Returns the summary of each key, or the reason why it cannot be read.
async fn summaries(remote: &mut Remote, keys: &[Bytes]) -> Result<Vec<Result<Summary, String>>> {
    let mut readings: Vec<_> = keys.iter().map(|key| Reading::new(key)).collect();
    let mut digests: Vec<_> = keys.iter().map(|_| Digest::default()).collect();
    while advance(remote, &mut readings).await? {
        for (reading, digest) in readings.iter_mut().zip(&mut digests) {
            for part in reading.parts.drain(..) {
                digest.add(&part);
            }
        }
    }
    let summaries = readings.into_iter().zip(digests).map(|(reading, digest)| {
        let summary = Summary {
            kind: reading.kind,
            digest: digest.finish(),
            bytes: reading.bytes,
            omitted: reading.omitted.map(Digest::finish),
            late: reading.late,
            expires_at_ms: reading.expires_at_ms.unwrap_or(i64::MAX),
        };
        reading.failure.map_or(Ok(summary), Err)
    });
    Ok(summaries.collect())
}
