//! Replaces keys of the target with those of the source. A small key is written by one transaction. A large one is
//! deleted and then written in parts, so the caller must repeat a call that was interrupted.
//!
//! A temporary name would hide the incomplete key, but `RENAME` is limited to 64 MiB where several masters write.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use tandem_merge::Kind;

use super::journal::{Journal, Trace};
use crate::exchange::{Bytes, Request};
use crate::keyspace::dialect::Dialect;
use crate::keyspace::part::{Digest, Part};
use crate::keyspace::pika::Pika;
use crate::keyspace::reading::{Purpose, Reading, advance};
use crate::keyspace::remote::Remote;

/// Size up to which the parts of a key are held back for one transaction.
const HELD_BYTES_MAX: usize = 32 << 10;
/// A key can fail because it changed its type while it was read.
const ATTEMPTS: usize = 3;
const FOLLOWED_PREFIX: &[&[u8]] = &[b"TANDEM", b"HANDOVER", b"READ"];

/// Result of copying some keys.
#[derive(Default)]
pub(super) struct Outcome {
    /// Keys that could not be copied, with the reason. The target does not have them.
    pub(super) failures: BTreeMap<Bytes, String>,
    /// Streams that were copied without the pending entries whose entries are deleted.
    pub(super) trimmed: Vec<Bytes>,
    /// Keys that exceed the limit of [`Mode::UpTo`]. The target may have a part of them.
    pub(super) large: Vec<Bytes>,
}

/// The way in which keys are copied.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mode {
    Whole,
    /// Abandons a key when its replies exceed this size.
    UpTo(usize),
    /// Reads the state to which the source's changes apply, and leaves the expiry of the key to those changes.
    Followed,
}

impl Mode {
    fn begin(self, key: &[u8]) -> Reading<'_> {
        let mut reading = Reading::new(key, Purpose::Copy);
        if self == Self::Followed {
            reading.prefix = FOLLOWED_PREFIX;
        }
        reading
    }

    fn excludes(self, reading: &Reading<'_>) -> bool {
        matches!(self, Self::UpTo(bytes_max) if reading.bytes > bytes_max)
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Stage {
    /// Nothing is written yet.
    Held,
    Appending,
    Written,
}

/// Copies keys, and deletes those that the source does not have. Calls `on_bytes` with the size of each round trip.
pub(super) async fn copy_keys(
    source: &mut Remote,
    target: &mut Remote,
    keys: &[Bytes],
    mode: Mode,
    journal: &mut Journal,
    mut on_bytes: impl FnMut(usize),
) -> Result<Outcome> {
    let mut outcome = Outcome::default();
    for keys in keys.chunks(source.pace.keys()) {
        let mut readings: Vec<_> = keys.iter().map(|key| mode.begin(key)).collect();
        for attempt in 1..=ATTEMPTS {
            copy_batch(source, target, &mut readings, mode, journal, &mut on_bytes).await?;
            for reading in std::mem::take(&mut readings) {
                match reading.failure {
                    Some(_) if attempt < ATTEMPTS => readings.push(mode.begin(reading.key)),
                    Some(reason) => drop(outcome.failures.insert(reading.key.to_vec(), reason)),
                    None if mode.excludes(&reading) => outcome.large.push(reading.key.to_vec()),
                    None if reading.omitted.is_some() => outcome.trimmed.push(reading.key.to_vec()),
                    None => {}
                }
            }
        }
    }
    Ok(outcome)
}

async fn copy_batch(
    source: &mut Remote,
    target: &mut Remote,
    readings: &mut [Reading<'_>],
    mode: Mode,
    journal: &mut Journal,
    on_bytes: &mut impl FnMut(usize),
) -> Result<()> {
    let mut stages = vec![(Stage::Held, Digest::default()); readings.len()];
    while advance(source, readings).await? {
        let (mut request, mut counts, mut bytes) = (Request::default(), Vec::new(), 0);
        for (reading, (stage, digest)) in readings.iter_mut().zip(&mut stages) {
            if mode.excludes(reading) {
                reading.abandon();
                *stage = Stage::Written;
            }
            if mode == Mode::Followed {
                reading.expires_at_ms = None;
            }
            if !target.dialect.has_late_entries {
                reading.late.clear();
            }
            if let Some(pika) = target.dialect.pika()
                && let Err(error) = check_for_pika(reading, pika)
            {
                reading.fail(error.to_string());
            }
            let before = request.count;
            bytes += write(
                reading,
                (stage, digest),
                target.dialect,
                journal,
                &mut request,
            );
            counts.push(request.count - before);
        }
        let replies = journal.record(target.send(&request)).await?;
        let mut rest = replies.as_slice();
        for (reading, count) in readings.iter_mut().zip(counts) {
            if let Some(refusal) = target.refusal(rest.split_off(..count).unwrap_or_default())? {
                reading.fail(refusal);
            }
        }
        on_bytes(bytes);
    }
    for reading in readings.iter().filter(|reading| reading.failure.is_some()) {
        journal.intend(reading.key, Trace::ABSENT);
        let reply = journal.record(target.call(&[b"DEL", reading.key])).await?;
        // A name that is too long is refused again.
        target.refusal(&[reply])?;
    }
    Ok(())
}

/// Fails for a key that Pika would accept, and then lose or change.
fn check_for_pika(reading: &Reading<'_>, pika: Pika) -> Result<()> {
    let Some(kind) = reading.kind else {
        return Ok(());
    };
    if let Some(time) = reading.expires_at_ms {
        ensure!(
            kind != Kind::Stream,
            "Pika cannot expire a stream; remove its expiry time"
        );
        ensure!(
            pika.has_strict_types() || time / 1000 < i32::MAX.into(),
            "Pika 3 has no expiry times after January 2038; set an earlier one"
        );
    }
    pika.check_name(reading.key)
}

/// Appends the commands for the parts that are due, and returns their size.
fn write(
    reading: &mut Reading<'_>,
    (stage, digest): (&mut Stage, &mut Digest),
    target: Dialect,
    journal: &mut Journal,
    request: &mut Request,
) -> usize {
    let (key, bytes) = (reading.key, reading.parts.iter().map(Part::size).sum());
    let is_small = *stage == Stage::Held && bytes <= HELD_BYTES_MAX;
    if *stage == Stage::Written || reading.failure.is_some() || (is_small && !reading.has_ended()) {
        return 0;
    }
    // Not every Pika has transactions.
    let is_atomic = is_small && target.pika().is_none();
    if is_atomic {
        request.push(&[b"MULTI"]);
    }
    if *stage == Stage::Held {
        request.push(&[b"DEL", key]);
        *stage = Stage::Appending;
    }
    for part in reading.parts.drain(..) {
        part.write(key, target, request);
        if journal.is_kept() {
            digest.add(&part);
        }
    }
    if !is_atomic {
        journal.intend(key, Trace::ANY);
    }
    if reading.has_ended() {
        let trace = Trace::of(reading, std::mem::take(digest).finish(), target);
        if is_atomic {
            journal.intend(key, trace);
        } else {
            journal.complete(key, trace);
        }
        for late in &reading.late {
            late.write(key, request);
        }
        match reading.expires_at_ms {
            // The `PEXPIREAT` of Pika 4.0.1 cuts the time to 32 bits, and so removes the key.
            Some(time) if target.pika().is_some() => {
                let seconds = time.cast_unsigned().div_ceil(1000);
                request.push(&[b"EXPIREAT", key, seconds.to_string().as_bytes()]);
            }
            Some(time) => request.push(&[b"PEXPIREAT", key, time.to_string().as_bytes()]),
            None => {}
        }
        *stage = Stage::Written;
    }
    if is_atomic {
        request.push(&[b"EXEC"]);
    }
    bytes
}
