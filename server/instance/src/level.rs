//! The one gate for upgrades: records that the previous release cannot read wait until no instance of it is left.
//!
//! ```text
//! waiting ◀──▶ risen ── the first new record ──▶ marked ◀── a database has the mark, in any state
//! ```
//!
//! An instance that meets the previous release, or misses another instance while it waits, expects that release for
//! another `EXPECTED_MS`. It tells its links, other shards and other clusters for whom and how long, so the wait
//! spreads through the data set. Each step takes a second off, so that a circle cannot keep itself waiting.
//!
//! A database's first new record follows a [mark](Mark::Level), from which all its copies learn it. A source with the
//! mark refuses the previous release. Only that protects the data; the wait avoids refusals, so safety does not depend
//! on clocks.

use std::sync::atomic::{AtomicBool, Ordering};
use tandem_link::{Refusal, RefuseCode, Version, has_left_previous};
use tandem_lock::{Mutex, order};
use tandem_merge::Stamp;
use tandem_proto::status::LevelStatus;
use tandem_store::mark::Mark;
use tandem_store::{Database, Store, StoreError};

/// The level of a data set in which only this release runs.
pub const CURRENT: u32 = tandem_link::LEVEL;
/// Time for which the previous release is expected after its last sign. It covers a failover and new connections.
const EXPECTED_MS: u64 = 30_000;
const STEP_MS: u64 = 1_000;

/// An instance's knowledge of a rolling upgrade. All times are uptimes.
#[derive(Debug, Default)]
pub struct Level {
    wait: Mutex<Option<Wait>, order::Innermost>,
    /// Whether a database is known to have the mark.
    is_marked: AtomicBool,
}

#[derive(Debug)]
struct Wait {
    awaited: String,
    until_ms: u64,
}

impl Level {
    /// Notes a sign that `awaited` runs the previous release.
    pub fn expect(&self, awaited: String, now_ms: u64) {
        self.extend(awaited, now_ms + EXPECTED_MS);
    }

    /// Notes that an instance or a site is absent. During an upgrade, it may return with the previous release.
    pub fn note_absence(&self, name: &str, now_ms: u64) {
        if self.is_waiting() {
            self.expect(format!("{name}, which is absent"), now_ms);
        }
    }

    /// Notes the status of the shard or cluster `name`. The previous release has none.
    pub fn note_site(&self, name: String, status: Option<&LevelStatus>, now_ms: u64) {
        match status {
            Some(status) => self.hear(status, now_ms),
            None => self.expect(name, now_ms),
        }
    }

    /// Shares the wait of another instance.
    pub fn hear(&self, status: &LevelStatus, now_ms: u64) {
        if status.level < CURRENT && status.remaining_ms > STEP_MS {
            let remaining_ms = status.remaining_ms.min(EXPECTED_MS) - STEP_MS;
            self.extend(status.awaited.clone(), now_ms + remaining_ms);
        }
    }

    fn extend(&self, awaited: String, until_ms: u64) {
        let mut wait = self.wait.lock();
        let is_later = wait.as_ref().is_none_or(|it| it.until_ms < until_ms);
        if is_later && !self.is_marked.load(Ordering::Relaxed) {
            *wait = Some(Wait { awaited, until_ms });
        }
    }

    /// Ends the wait if its time is over.
    pub fn review(&self, now_ms: u64) {
        self.wait.lock().take_if(|it| it.until_ms <= now_ms);
    }

    pub fn is_waiting(&self) -> bool {
        self.wait.lock().is_some()
    }

    pub fn status(&self, now_ms: u64) -> LevelStatus {
        match &*self.wait.lock() {
            Some(wait) => LevelStatus {
                level: CURRENT - 1,
                awaited: wait.awaited.clone(),
                remaining_ms: wait.until_ms.saturating_sub(now_ms),
            },
            None => LevelStatus {
                level: CURRENT,
                ..LevelStatus::default()
            },
        }
    }

    /// Whether any data or log that was read so far may have new records. If so, waiting is of no use, and ends.
    pub fn is_marked(&self, store: &Store) -> bool {
        if !self.is_marked.load(Ordering::Relaxed) && store.opened().any(|it| has_left_previous(it))
        {
            let mut wait = self.wait.lock();
            *wait = None;
            self.is_marked.store(true, Ordering::Relaxed);
        }
        self.is_marked.load(Ordering::Relaxed)
    }

    /// Returns whether a writer may add records of the current level to a database, and marks it before the first one.
    pub fn admits_new_records(&self, database: &Database, now: Stamp) -> Result<bool, StoreError> {
        if database.admits_generations() {
            return Ok(true);
        }
        if !has_left_previous(database) {
            if self.is_waiting() {
                return Ok(false);
            }
            database.append_mark(now, Mark::Level(CURRENT))?;
        }
        database.admit_generations();
        Ok(true)
    }

    /// Refuses a receiver that could not read the data. New records can arrive from another instance at any time, so
    /// this check also belongs between reading frames and sending them.
    pub fn check_receiver(&self, store: &Store, version: Version) -> Result<(), Refusal> {
        if !version.is_previous() || !self.is_marked(store) {
            return Ok(());
        }
        let text =
            "the data set has records that the release of the receiver cannot read; upgrade it";
        Err(Refusal::new(RefuseCode::Format, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_spreads_in_a_circle_and_ends_after_the_last_sign() {
        let all = [(); 3].map(|()| Level::default());
        for second in 0..200 {
            let now_ms = second * 1_000;
            match second {
                10..20 => all[0].note_site("master 7".into(), None, now_ms),
                0..10 | 20..=100 | 180.. => all[0].note_absence("master 7", now_ms),
                _ => {}
            }
            for (at, one) in all.iter().enumerate() {
                one.review(now_ms);
                all[(at + 1) % 3].hear(&one.status(now_ms), now_ms);
            }
            for (one, end) in all.iter().zip([130, 129, 128]) {
                let status = one.status(now_ms);
                let waits = (10..end).contains(&second);
                assert_eq!(status.level, CURRENT - u32::from(waits), "second {second}");
                assert_eq!(status.awaited.starts_with("master 7"), waits);
            }
        }
    }
}
