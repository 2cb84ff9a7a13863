//! Finds the keys whose type, value or expiry time differs between two servers.

use std::collections::BTreeSet;

use anyhow::Result;
use tandem_execute::is_same_json;
use tandem_merge::Kind;

use super::hyperloglog::NOT_CONVERTED;
use super::reading::{Purpose, now_ms};
use super::remote::Remote;
use super::scan::{HIDDEN, Scan};
use super::sources::{CONTESTED, Sources};
use super::summary::{Summary, summaries};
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
    /// The strings are equal, but only one of the servers can use this one as a HyperLogLog.
    HyperLogLog,
    Unreadable(String),
    /// A server lists the key, but reads it as missing. Only a [`Walk`] finds that.
    Hidden,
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
            Self::HyperLogLog => format!("different: {key}: {NOT_CONVERTED}\n"),
            Self::Hidden => format!("not compared: {key}: {HIDDEN}\n"),
            Self::Unreadable(reason) => format!("not compared: {key}: {reason}\n"),
        }
    }
}

/// Result of comparing some keys.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) differences: Vec<(Bytes, Difference)>,
    /// The streams, documents and filters among the keys, whose changes a server may not report.
    pub(crate) special: Vec<(Bytes, Kind)>,
    /// Number of hashes with fields that expire.
    pub(crate) expiring_hashes: usize,
    /// The keys that the other side reads as missing.
    absent: Vec<Bytes>,
}

/// A pass over all keys of the other servers, and then over those that only this one has.
#[derive(Default)]
pub(crate) struct Walk {
    /// Index of the other server that is being scanned. This server follows the last one.
    index: usize,
    scan: Scan,
    pub(crate) key_count: usize,
}

impl Walk {
    /// Compares the next keys that are not known to be equal. Returns `None` at the end.
    pub(crate) async fn next(
        &mut self,
        here: &mut Remote,
        there: &mut Sources,
        is_equal: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<Findings>> {
        let is_here = self.index == there.all().len();
        let scanned = there.all().get_mut(self.index).unwrap_or(here);
        let mut keys = match self.scan.next(scanned).await? {
            Some(keys) if is_here => there.missing(keys).await?,
            Some(keys) => keys,
            None if is_here => return Ok(None),
            None => {
                self.index += 1;
                self.scan = Scan::default();
                Vec::new()
            }
        };
        self.key_count += keys.len();
        keys.retain(|key| !is_equal(key));
        let mut findings = compare_twice(here, there, &keys, Purpose::Comparison).await?;
        let scanned = there.all().get_mut(self.index).unwrap_or(here);
        let absent = std::mem::take(&mut findings.absent);
        let hidden = BTreeSet::from_iter(self.scan.hidden(scanned, absent).await?);
        let differences = &mut findings.differences;
        differences.retain(|(key, _)| !hidden.contains(key));
        differences.extend(hidden.into_iter().map(|key| (key, Difference::Hidden)));
        Ok(Some(findings))
    }
}

/// Like [`compare`], with a second look at the keys that differ. It clears those that were read while they expired, or
/// while their table was resized.
pub(crate) async fn compare_twice(
    here: &mut Remote,
    there: &mut Sources,
    keys: &[Bytes],
    purpose: Purpose,
) -> Result<Findings> {
    let mut findings = compare(here, there, keys, purpose).await?;
    let suspects: Vec<_> = findings.differences.drain(..).map(|(key, _)| key).collect();
    findings.differences = compare(here, there, &suspects, purpose).await?.differences;
    Ok(findings)
}

/// Reads keys on both sides.
pub(crate) async fn compare(
    here: &mut Remote,
    there: &mut Sources,
    keys: &[Bytes],
    purpose: Purpose,
) -> Result<Findings> {
    let mut findings = Findings::default();
    let located = there.locate(keys).await?;
    for key in located.contested {
        let how = Difference::Unreadable(CONTESTED.to_owned());
        findings.differences.push((key, how));
    }
    for (there, keys) in there.all().iter_mut().zip(located.groups) {
        for keys in keys.chunks(there.pace.keys()) {
            compare_batch(here, there, keys, purpose, &mut findings).await?;
        }
    }
    Ok(findings)
}

async fn compare_batch(
    here: &mut Remote,
    there: &mut Remote,
    keys: &[Bytes],
    purpose: Purpose,
    findings: &mut Findings,
) -> Result<()> {
    let is_exact = here.dialect.has_expiry_time && there.dialect.has_expiry_time;
    let tolerance_ms = if is_exact { 0 } else { EXPIRY_TOLERANCE_MS };
    let (ours, theirs) = tokio::try_join!(
        summaries(here, keys, purpose),
        summaries(there, keys, purpose)
    )?;
    let mut documents = Vec::new();
    for ((key, ours), theirs) in keys.iter().zip(ours).zip(theirs) {
        let (mut ours, theirs) = match (ours, theirs) {
            (Ok(ours), Ok(theirs)) => (ours, theirs),
            (_, Err(reason)) | (Err(reason), _) => {
                let how = Difference::Unreadable(reason);
                findings.differences.push((key.clone(), how));
                continue;
            }
        };
        match theirs.kind {
            None => findings.absent.push(key.clone()),
            Some(kind @ (Kind::Stream | Kind::Json | Kind::Bloom)) => {
                findings.special.push((key.clone(), kind));
            }
            Some(Kind::Hash) if theirs.has_expiring_fields => findings.expiring_hashes += 1,
            Some(_) => {}
        }
        if theirs.kind == Some(Kind::Hash) && there.dialect.has_field_expiry {
            // The length can include fields that have expired.
            ours.length = theirs.length;
        }
        if differ_only_in_json(&ours, &theirs, tolerance_ms) {
            documents.push((key.as_slice(), ours.bytes.max(theirs.bytes)));
        } else if let Some(how) = difference(&ours, &theirs, tolerance_ms, now_ms()) {
            findings.differences.push((key.clone(), how));
        } else if let Some(pika) = only_pika(here, there)
            && theirs.shape.is_hyperloglog(pika, key).await?
        {
            let how = Difference::HyperLogLog;
            findings.differences.push((key.clone(), how));
        }
    }
    let different = different_documents(here, there, &documents).await?;
    findings.differences.extend(different);
    Ok(())
}

/// Returns the Pika, if exactly one of the servers is one.
fn only_pika<'r>(here: &'r mut Remote, there: &'r mut Remote) -> Option<&'r mut Remote> {
    match (here.dialect.pika(), there.dialect.pika()) {
        (Some(_), None) => Some(here),
        (None, Some(_)) => Some(there),
        _ => None,
    }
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

fn expire_together(here: &Summary, there: &Summary, tolerance_ms: i64) -> bool {
    (here.expires_at_ms - there.expires_at_ms).abs() <= tolerance_ms
}

fn differ_only_in_json(here: &Summary, there: &Summary, tolerance_ms: i64) -> bool {
    [here.kind, there.kind] == [Some(Kind::Json); 2]
        && here.digest != there.digest
        && expire_together(here, there, tolerance_ms)
}

fn difference(
    here: &Summary,
    there: &Summary,
    tolerance_ms: i64,
    now_ms: i64,
) -> Option<Difference> {
    let is_lasting = |one: &Summary| one.expires_at_ms > now_ms + EXPIRY_TOLERANCE_MS;
    match (here.kind, there.kind) {
        (None, None) => None,
        (None, _) => is_lasting(there).then_some(Difference::OnlyThere),
        (_, None) => is_lasting(here).then_some(Difference::OnlyHere),
        _ => {
            let is_equal = (here.kind, here.digest) == (there.kind, there.digest)
                && here.length == there.length
                && expire_together(here, there, tolerance_ms);
            if is_equal && here.late != there.late {
                Some(Difference::LateEntries)
            } else if is_equal {
                (here.omitted != there.omitted).then_some(Difference::PendingIds)
            } else {
                Some(Difference::Different)
            }
        }
    }
}
