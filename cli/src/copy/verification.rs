//! Compares the keys of a copy, and decides whether it is complete.
//!
//! While clients write, one pass compares all keys, and each key that changes is compared again. The
//! [ledger](super::ledger) has the rest, so the cut-over takes no longer for more data. It needs another pass only if
//! changes can have gone unnoticed.
//!
//! A copy is complete if one round finds no difference while the source reports no write, and the target has as many
//! keys as the source counts.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::time::sleep;

use super::checks::{MARK, await_primary, ensure_current};
use super::copier::{Copier, POLL_INTERVAL, Round};
use super::feed::{Feed, Following};
use super::large_keys::Cause;
use super::ledger::Flaw;
use crate::exchange::Bytes;
use crate::keyspace::census;
use crate::keyspace::difference::{Difference, Findings, Walk, compare, compare_twice};
use crate::keyspace::hyperloglog::NOT_CONVERTED;
use crate::keyspace::reading::Purpose;
use crate::keyspace::scan::HIDDEN;

/// Rounds of a verification. The first ones may repair changes that the source did not report.
const ROUNDS_MAX: usize = 4;
/// Rounds among them that compare all keys.
const PASSES_MAX: usize = 2;
/// Time without a write after which the writers count as stopped.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// Time for which a source may count keys whose last fields have expired.
const COUNT_PATIENCE: Duration = Duration::from_secs(2);
const REWOUND: &str = "a group continues before its late entries, so it can get later ones again";

/// Result of a verification.
pub(super) enum Verdict {
    /// All keys are equal. Their number is given if it is known.
    Equal(Option<u64>),
    /// The reason has been printed.
    Incomplete,
}

/// Result of comparing some or all keys.
#[derive(Default)]
struct Comparison {
    key_count: usize,
    /// Number of keys that differed, and were copied again.
    repaired: usize,
}

impl Copier {
    /// Begins to watch the target, and orders the pass that spares the cut-over one, if it can.
    pub(super) async fn verify_early(&mut self) {
        if self.feeds.iter().all(|feed| feed.limitation().is_none()) {
            // A refusal only makes the cut-over slower.
            let opened = Feed::open(&mut self.target, Following::Always, None).await;
            self.target_feed = opened.ok().flatten();
        }
        match self.limitation() {
            Some(reason) => self
                .progress
                .say_once(format!("note: {reason}, so the cut-over compares all keys")),
            None => self.state.is_stale = true,
        }
    }

    /// Returns the reason why a change on either side may go unnoticed.
    fn limitation(&self) -> Option<&'static str> {
        let is_watched = self
            .target_feed
            .as_ref()
            .is_some_and(|it| it.limitation().is_none());
        let of_target =
            (!is_watched).then_some("the target does not report all its changes to this user");
        self.feeds.iter().find_map(Feed::limitation).or(of_target)
    }

    /// Whether there is evidence that the target has the source's changes up to the last poll.
    pub(super) fn is_current(&self) -> bool {
        !self.lacks_changes && !self.is_cut_off && self.feeds.iter().all(Feed::is_proven)
    }

    /// Warns of a source that the verification would refuse.
    pub(super) async fn check_links(&mut self) {
        self.is_cut_off = false;
        for source in self.sources.all() {
            if let Err(error) = ensure_current(source).await {
                self.progress.say_once(format!("warning: {error}"));
                self.is_cut_off = true;
            }
        }
    }

    /// Copies changes until the source has reported all. Compares all keys if some were missed.
    pub(super) async fn catch_up(&mut self) -> Result<()> {
        loop {
            self.progress.enter("catching up");
            let is_behind = self.poll().await?;
            self.compare_changed_if_due().await?;
            if self.state.is_stale {
                let pass = self.compare_all("comparing").await?;
                self.progress.say(&format!(
                    "compared {} keys, and copied {} again",
                    pass.key_count, pass.repaired
                ));
            } else if !is_behind {
                self.progress.enter(if self.is_current() {
                    "caught up"
                } else {
                    "following"
                });
                self.progress.add(0);
                return Ok(());
            }
        }
    }

    pub(super) async fn verify(&mut self) -> Result<Verdict> {
        for feed in self.feeds.iter_mut().chain(&mut self.target_feed) {
            feed.expect_quiet();
        }
        for source in self.sources.all() {
            ensure_current(source).await?;
            await_primary(source).await?;
        }
        let mut pass_count = 0;
        for _ in 0..ROUNDS_MAX {
            while self.poll().await? {}
            let is_pass =
                self.state.is_stale || self.ledger.needs_pass() || self.limitation().is_some();
            pass_count += usize::from(is_pass);
            if pass_count > PASSES_MAX {
                break;
            }
            self.round = Some(Round::default());
            if let Some(verdict) = self.verify_once(is_pass).await? {
                return Ok(verdict);
            }
        }
        for key in self.round.take().unwrap_or_default().changing {
            self.progress
                .say(&format!("changing: {}", key.escape_ascii()));
        }
        self.progress
            .say("The keys keep changing or differing. Stop all writes to both servers.");
        Ok(Verdict::Incomplete)
    }

    /// Runs a round of the verification. Returns `None` if it needs another.
    async fn verify_once(&mut self, is_pass: bool) -> Result<Option<Verdict>> {
        let mut comparison = if is_pass {
            self.progress.say("verifying all keys");
            self.compare_all("verifying").await?
        } else {
            self.progress
                .say_once("verifying the last changes".to_owned());
            self.compare_doubtful().await?
        };
        if !self.feeds.is_empty() {
            sleep(QUIET_PERIOD).await;
            while self.poll().await? && !self.is_written() {}
            // Another client may have written to the target.
            let changed = self.ledger.take_changed();
            comparison.repaired += self.compare_some(&changed, Purpose::Comparison).await?;
            comparison.repaired += self.compare_unwatched().await?;
        }
        for source in self.sources.all() {
            ensure_current(source).await?;
        }
        self.caches.ensure_no_evictions().await?;
        if comparison.repaired > 0 {
            let count = comparison.repaired;
            self.progress
                .say(&format!("{count} keys differed, and were copied again"));
            return Ok(None);
        }
        if self.is_written() {
            return Ok(None);
        }
        if self.ledger.lacking_count() == 0
            && let Some(complaint) = self.check_counts(is_pass).await?
        {
            self.progress.say(&complaint);
            self.ledger.lose_track();
            return Ok(is_pass.then_some(Verdict::Incomplete));
        }
        if self.ledger.has_flaws() {
            self.report_flaws();
            return Ok(Some(Verdict::Incomplete));
        }
        let key_count = if is_pass {
            Some(comparison.key_count as u64)
        } else {
            self.key_count().await?
        };
        Ok(Some(Verdict::Equal(key_count)))
    }

    fn is_written(&self) -> bool {
        self.round.as_ref().is_some_and(|round| round.is_written)
    }

    /// Returns the number of keys, if either side has it at hand.
    async fn key_count(&mut self) -> Result<Option<u64>> {
        if self.target.dialect.counts_keys() {
            return self.target.key_count().await.map(Some);
        }
        if self.sources.all().iter().all(|it| it.dialect.counts_keys()) {
            return self.sources.key_count().await.map(Some);
        }
        Ok(None)
    }

    /// Returns a complaint if the sources count more keys than the target, so that their scans must have left some out.
    /// Without a pass, fewer keys are suspicious too, because their removal may have gone unnoticed.
    async fn check_counts(&mut self, is_pass: bool) -> Result<Option<String>> {
        let begun = Instant::now();
        let tolerance = self.ledger.expiring_hashes as u64;
        loop {
            let Some(copied) = census::current(&mut self.target).await? else {
                return Ok(None);
            };
            let counted = if is_pass {
                census::take(&mut self.sources).await?
            } else {
                census::at_hand(&mut self.sources).await?.unwrap_or(copied)
            };
            if counted.abs_diff(copied) <= tolerance || (is_pass && counted < copied) {
                return Ok(None);
            }
            if begun.elapsed() >= COUNT_PATIENCE {
                return Ok(Some(format!(
                    "The source counts {counted} keys without an expiry time, and the target {copied}. Either clients \
                     still write, or the source has not reported all its keys."
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn report_flaws(&self) {
        let rewound = self.ledger.count(Flaw::Rewound);
        if rewound > 0 {
            self.progress.say(&format!(
                "{rewound} streams have a group that can get entries twice. To avoid that, let their groups read their \
                 late entries on the source."
            ));
        }
        let unusable = self.ledger.count(Flaw::HyperLogLog);
        if unusable > 0 {
            self.progress.say(&format!(
                "{unusable} HyperLogLogs have arrived only as strings. Delete them on the target, and add their items again."
            ));
        }
        match self.ledger.lacking_count() {
            0 => self.progress.say("All other keys are equal."),
            count => self.progress.say(&format!(
                "{count} keys cannot be copied; all others are equal."
            )),
        }
    }

    /// Compares all keys, and copies those that differ.
    async fn compare_all(&mut self, phase: &'static str) -> Result<Comparison> {
        let total = self
            .sources
            .key_count()
            .await?
            .max(self.target.key_count().await?);
        self.progress.begin_pass(phase, 0, total);
        // An interrupted pass may leave a key incomplete that neither the scan nor the log will name again.
        self.state.is_stale = true;
        self.file.save(&self.state)?;
        self.ledger.begin_pass(self.limitation().is_none());
        self.lacks_changes = false;
        let gap_count = self.gap_count;
        let mut walk = Walk::default();
        let mut repaired = 0;
        while let Some(findings) = self.compare_next(&mut walk).await? {
            self.progress.set_keys(walk.key_count);
            repaired += self.repair(findings).await?;
            self.poll_if_due().await?;
            repaired += self.compare_changed_if_due().await?;
        }
        self.state.is_stale = self.gap_count != gap_count;
        Ok(Comparison {
            key_count: walk.key_count,
            repaired,
        })
    }

    /// Leaves out the followed keys that keep changing, because they would always differ.
    async fn compare_next(&mut self, walk: &mut Walk) -> Result<Option<Findings>> {
        let large_keys = self.large_keys.as_ref();
        let now = Instant::now();
        let is_busy = |key: &[u8]| large_keys.is_some_and(|it| it.is_busy(key, now));
        walk.next(&mut self.target, &mut self.sources, is_busy)
            .await
    }

    /// Compares the changed keys and those with a flaw, and copies those that differ.
    async fn compare_doubtful(&mut self) -> Result<Comparison> {
        let doubtful = self.ledger.take_doubtful();
        Ok(Comparison {
            key_count: doubtful.len(),
            repaired: self.compare_some(&doubtful, Purpose::Comparison).await?,
        })
    }

    /// Compares the keys that can change without a report. Returns the number of those that were repaired.
    async fn compare_unwatched(&mut self) -> Result<usize> {
        let mut keys = self.ledger.take_unwatched();
        for source in self.sources.all() {
            // When one value of such a name expires, another can take its place.
            let shared = source.extras.shared_names();
            keys.extend(source.aliases(&shared));
            keys.extend(shared);
        }
        self.compare_some(&keys, Purpose::ComparisonOfGroups).await
    }

    /// Compares the keys that have changed, and keeps the connections open. Returns the number of keys that were repaired.
    async fn compare_changed_if_due(&mut self) -> Result<usize> {
        if !self.comparing.is_due() {
            return Ok(0);
        }
        let begun = Instant::now();
        let changed = self.ledger.take_changed();
        // A key that differs has most likely changed again, so a second look would be wasted.
        let findings = compare(
            &mut self.target,
            &mut self.sources,
            &changed,
            Purpose::Comparison,
        )
        .await?;
        let repaired = self.repair(findings).await?;
        self.target.keep_alive().await?;
        for source in self.sources.all() {
            source.keep_alive().await?;
        }
        self.comparing.done(begun);
        Ok(repaired)
    }

    /// Returns the number of keys that were repaired.
    async fn compare_some(&mut self, keys: &[Bytes], purpose: Purpose) -> Result<usize> {
        let findings = compare_twice(&mut self.target, &mut self.sources, keys, purpose).await?;
        self.repair(findings).await
    }

    /// Enters findings in the ledger, and copies the keys that differ. Returns the number of those that did not fail.
    async fn repair(&mut self, findings: Findings) -> Result<usize> {
        self.ledger.expiring_hashes += findings.expiring_hashes;
        for (key, kind) in findings.special {
            if self.feeds.iter().any(|feed| feed.can_miss(kind)) {
                self.ledger.note_unwatched(key);
            }
        }
        let mut keys = Vec::new();
        for (key, how) in findings.differences {
            let (flaw, label, text) = match how {
                Difference::LateEntries => (Flaw::Rewound, "rewound", REWOUND),
                Difference::HyperLogLog => (Flaw::HyperLogLog, "not converted", NOT_CONVERTED),
                Difference::Hidden => (Flaw::Hidden, "not copied", HIDDEN),
                Difference::PendingIds => continue,
                _ if key == MARK => continue,
                _ => {
                    keys.push(key);
                    continue;
                }
            };
            self.progress.report(label, &key, text);
            self.ledger.set_flaw(key, flaw);
        }
        let failures = self.copy(&keys, Cause::Difference).await?;
        keys.retain(|key| !failures.contains_key(key));
        let repaired = keys.len();
        if let Some(round) = &mut self.round {
            round.note_changing(keys);
        }
        Ok(repaired)
    }
}
