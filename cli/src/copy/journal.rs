//! A record of the values that a copy has written to its target. Before the copy resumes, it shows whether a client has
//! changed the target since, whose writes would be undone.
//!
//! The file has entries of 16 bytes. Those of a round trip precede it, and a mark follows it. If the file is lost or
//! lacks entries, a copy is refused that could have resumed, but no write is overlooked.

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::io::{self, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use sha2::{Digest as _, Sha256};
use tandem_merge::Kind;
use tandem_operator_core::view;

use crate::exchange::Bytes;
use crate::keyspace::dialect::Dialect;
use crate::keyspace::difference::compare;
use crate::keyspace::reading::{Purpose, Reading, now_ms};
use crate::keyspace::remote::Remote;
use crate::keyspace::scan::Scan;
use crate::keyspace::sources::Sources;
use crate::keyspace::summary::summaries;

const ENTRY_BYTES: u64 = 16;
/// Size at which the journal is given up.
const BYTES_MAX: u64 = 1 << 30;
/// The mark after entries that the target has acknowledged.
const ACKNOWLEDGED: u128 = 0;
/// The mark after entries whose round trip was interrupted.
const INTERRUPTED: u128 = 1;
/// Allowance for the target's clock, in seconds.
const EXPIRY_TOLERANCE: i64 = 5;
/// Number of changed keys that a refusal names.
const NAMED_MAX: usize = 5;

/// A state of a key in the target.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Trace {
    /// A hash of the type, the value and the expiry time. It is odd, except in [`Self::ANY`] and [`Self::ABSENT`].
    value: u32,
    /// Unix seconds until which the key exists.
    until: u32,
}

impl Trace {
    /// A key that is being written in parts.
    pub(super) const ANY: Self = Self { value: 0, until: 0 };
    pub(super) const ABSENT: Self = Self { value: 2, until: 0 };

    /// Returns the state in which a reading with this digest leaves the target.
    pub(super) fn of(reading: &Reading<'_>, digest: u128, target: Dialect) -> Self {
        let Some(kind) = reading.kind else {
            return Self::ABSENT;
        };
        let expires_at_ms = reading.expires_at_ms.unwrap_or(i64::MAX);
        let until = u32::try_from(expires_at_ms / 1000).unwrap_or(u32::MAX);
        Self {
            value: hash_value(kind, digest, expires_at_ms, target),
            until: if reading.has_expiring_fields {
                0
            } else {
                until
            },
        }
    }
}

fn hash_value(kind: Kind, digest: u128, expires_at_ms: i64, target: Dialect) -> u32 {
    let is_exact = target.keeps_exact_expiry() || expires_at_ms == i64::MAX;
    let expiry = if is_exact { expires_at_ms } else { 0 };
    let parts: [&[u8]; 3] = [
        kind.name().as_bytes(),
        &digest.to_le_bytes(),
        &expiry.to_le_bytes(),
    ];
    hash(&parts.concat()) as u32 | 1
}

/// Returns a hash whose highest bit is set, so that no entry looks like a mark.
fn hash(bytes: &[u8]) -> u64 {
    let digest = Sha256::digest(bytes);
    u64::from_le_bytes(std::array::from_fn(|at| digest[at])) | (1 << 63)
}

fn entry(key: &[u8], trace: Trace) -> [u8; 16] {
    let fields = (u128::from(trace.value) << 32) | u128::from(trace.until);
    ((u128::from(hash(key)) << 64) | fields).to_le_bytes()
}

/// The writing end of a journal. The default records nothing.
#[derive(Default)]
pub(super) struct Journal {
    file: Option<(File, PathBuf)>,
    bytes: u64,
    /// The entries that precede the next round trip, and those that follow it.
    intended: Vec<u8>,
    completed: Vec<u8>,
}

impl Journal {
    /// Continues the journal at `path`, or begins it again.
    pub(super) fn open(path: PathBuf, is_resumed: bool) -> Result<Self> {
        let open = || {
            let file = File::options().create(true).append(true).open(&path)?;
            let length = if is_resumed {
                file.metadata()?.len()
            } else {
                0
            };
            let bytes = length / ENTRY_BYTES * ENTRY_BYTES;
            file.set_len(bytes).map(|()| (file, bytes))
        };
        let (file, bytes) =
            open().with_context(|| format!("failed to open `{}`", path.display()))?;
        Ok(Self {
            file: Some((file, path)),
            bytes,
            // It is written with the first new entries. Until then, the interrupted ones say more.
            intended: INTERRUPTED.to_le_bytes().into(),
            completed: Vec::new(),
        })
    }

    pub(super) fn is_kept(&self) -> bool {
        self.file.is_some()
    }

    /// Notes a state that the next round trip may give a key.
    pub(super) fn intend(&mut self, key: &[u8], trace: Trace) {
        if self.is_kept() {
            self.intended.extend(entry(key, trace));
        }
    }

    /// Notes the state that a key has once the next round trip is acknowledged.
    pub(super) fn complete(&mut self, key: &[u8], trace: Trace) {
        if self.is_kept() {
            self.completed.extend(entry(key, trace));
        }
    }

    /// Runs a round trip that writes to the target.
    pub(super) async fn record<T>(
        &mut self,
        sending: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        if self.intended.is_empty() {
            return sending.await;
        }
        let intended = std::mem::take(&mut self.intended);
        self.append(&intended);
        let replies = sending.await?;
        let mut completed = std::mem::take(&mut self.completed);
        completed.extend(ACKNOWLEDGED.to_le_bytes());
        self.append(&completed);
        Ok(replies)
    }

    fn append(&mut self, entries: &[u8]) {
        let Some((file, _)) = &mut self.file else {
            return;
        };
        self.bytes += entries.len() as u64;
        if self.bytes > BYTES_MAX {
            self.give_up("it has reached 1 GiB");
        } else if let Err(error) = file.write_all(entries) {
            self.give_up(&error.to_string());
        }
    }

    /// Removes the file, which the copy can do without.
    pub(super) fn give_up(&mut self, reason: &str) {
        if let Some((_, path)) = self.file.take() {
            view::complain(&format!(
                "warning: `{}` is given up, so resuming this copy may need --replace: {reason}\n",
                path.display()
            ));
            drop(fs::remove_file(path));
        }
    }
}

/// The states in which a copy can have left the keys, by their hashes.
#[derive(Default)]
struct Written {
    acknowledged: HashMap<u64, Trace>,
    /// The entries after the last mark. These keys can also have their acknowledged state.
    interrupted: HashMap<u64, Trace>,
}

impl Written {
    fn load(path: &Path) -> io::Result<Self> {
        let (mut written, mut bytes) = (Self::default(), [0; 16]);
        let mut file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(written),
            opened => BufReader::new(opened?),
        };
        loop {
            match file.read_exact(&mut bytes) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(written),
                read => read?,
            }
            match u128::from_le_bytes(bytes) {
                ACKNOWLEDGED => written.acknowledged.extend(written.interrupted.drain()),
                INTERRUPTED => {
                    let keys = written.interrupted.drain();
                    written
                        .acknowledged
                        .extend(keys.map(|(key, _)| (key, Trace::ANY)));
                }
                entry => {
                    let (value, until) = ((entry >> 32) as u32, entry as u32);
                    written
                        .interrupted
                        .insert((entry >> 64) as u64, Trace { value, until });
                }
            }
        }
    }

    /// Notes that the target has a key. Returns whether the copy can have written this value.
    fn visit(&mut self, key: &[u8], value: Option<u32>) -> bool {
        let (key, mut is_own) = (hash(key), false);
        let traces = [&mut self.acknowledged, &mut self.interrupted].map(|it| it.get_mut(&key));
        for trace in traces.into_iter().flatten() {
            is_own |= *trace == Trace::ANY || Some(trace.value) == value;
            trace.until = 0;
        }
        is_own
    }

    /// Returns the hashes of the keys that should exist, and were not visited.
    fn into_lost(self, now_seconds: i64) -> BTreeSet<u64> {
        let lasts = |trace: &Trace| i64::from(trace.until) > now_seconds + EXPIRY_TOLERANCE;
        let all = self.acknowledged.iter();
        all.filter(|(key, trace)| lasts(trace) && self.interrupted.get(key).is_none_or(lasts))
            .map(|(key, _)| *key)
            .collect()
    }
}

/// Fails if resuming would undo a write that is not in the journal at `path`. An emptied target is filled again.
pub(super) async fn ensure_untouched(
    path: &Path,
    sources: &mut Sources,
    target: &mut Remote,
) -> Result<()> {
    let written = Written::load(path);
    let mut written = written.with_context(|| format!("failed to read `{}`", path.display()))?;
    let (mut scan, mut changed, mut is_empty) = (Scan::default(), Vec::new(), true);
    while changed.is_empty()
        && let Some(keys) = scan.next(target).await?
    {
        is_empty &= keys.is_empty();
        let mut suspects = Vec::new();
        for (key, summary) in keys
            .iter()
            .zip(summaries(target, &keys, Purpose::Copy).await?)
        {
            let value = match summary.map(|it| (it.kind, it.digest, it.expires_at_ms)) {
                Ok((None, ..)) => continue,
                Ok((Some(kind), digest, expiry)) => {
                    Some(hash_value(kind, digest, expiry, target.dialect))
                }
                Err(_) => None,
            };
            if !written.visit(key, value) {
                suspects.push(key.clone());
            }
        }
        changed = differing(sources, target, &suspects).await?;
    }
    if changed.is_empty() && !is_empty {
        changed = deleted(sources, target, &written.into_lost(now_ms() / 1000)).await?;
    }
    if changed.is_empty() {
        return Ok(());
    }
    let names = changed
        .iter()
        .take(NAMED_MAX)
        .map(|key| key.escape_ascii().to_string());
    bail!(
        "database {} of {} has changes that this copy has not made, such as those of {}, and resuming would undo them; \
         if clients have moved there, do not resume, and otherwise add --replace",
        target.database,
        target.address,
        names.collect::<Vec<_>>().join(", ")
    )
}

async fn differing(
    sources: &mut Sources,
    target: &mut Remote,
    keys: &[Bytes],
) -> Result<Vec<Bytes>> {
    let findings = compare(target, sources, keys, Purpose::Comparison).await?;
    Ok(findings.differences.into_iter().map(|it| it.0).collect())
}

/// Returns some keys with these hashes that the copy would bring back.
async fn deleted(
    sources: &mut Sources,
    target: &mut Remote,
    lost: &BTreeSet<u64>,
) -> Result<Vec<Bytes>> {
    for index in 0..sources.all().len() {
        let mut scan = Scan::default();
        while !lost.is_empty()
            && let Some(mut keys) = scan.next(&mut sources.all()[index]).await?
        {
            keys.retain(|key| lost.contains(&hash(key)));
            let found = differing(sources, target, &keys).await?;
            if !found.is_empty() {
                return Ok(found);
            }
        }
    }
    Ok(Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lasting(value: u32) -> Trace {
        Trace {
            value,
            until: u32::MAX,
        }
    }

    #[tokio::test]
    async fn an_interrupted_write_leaves_the_old_value_or_the_new_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("journal");
        let mut journal = Journal::open(path.clone(), false).unwrap();
        for value in [3, 5] {
            journal.intend(b"k", lasting(value));
            journal.record(async { Ok(()) }).await.unwrap();
        }
        journal.intend(b"k", lasting(7));
        journal.intend(b"new", lasting(7));
        let interrupted = async { Err::<(), _>(anyhow::Error::msg("interrupted")) };
        journal.record(interrupted).await.unwrap_err();
        journal.append(b"torn");

        let lost = || Written::load(&path).unwrap().into_lost(0);
        assert_eq!(lost(), BTreeSet::from([hash(b"k")]));
        let mut written = Written::load(&path).unwrap();
        assert_eq!(
            [3, 5, 7].map(|it| written.visit(b"k", Some(it))),
            [false, true, true]
        );
        assert_eq!(written.into_lost(0), BTreeSet::new());

        let mut journal = Journal::open(path.clone(), true).unwrap();
        journal.intend(b"later", lasting(9));
        journal.record(async { Ok(()) }).await.unwrap();
        assert_eq!(lost(), BTreeSet::from([hash(b"later")]));
    }
}
