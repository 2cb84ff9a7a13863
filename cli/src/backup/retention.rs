//! Decides which backups of a data set are kept, so that additional ones do not shorten the period that they cover.
//!
//! A backup is *regular* if it began about an interval or more after the previous regular one. The period begins with
//! the oldest of the last `count` regular backups. Within it, these are kept:
//!
//! - the regular backups;
//! - the last `count` backups;
//! - the *bridges*, without which a part of the log after a gap could not be restored.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::time::Duration;

use anyhow::Result;
use jiff::{Span, SpanRelativeTo};

/// A scheduled backup may be early by this fraction of the interval, as a daily one is when summer time begins.
const EARLY_DIVISOR: i64 = 20;
/// Largest number of bridges for each regular backup that may be kept.
const BRIDGES_MAX: usize = 10;

/// The period that backups have to cover.
#[derive(Debug, Clone, Copy)]
pub(super) struct Retention {
    pub(super) count: NonZeroUsize,
    pub(super) interval: Duration,
}

/// Parses the value of `--interval`.
pub(super) fn parse_interval(text: &str) -> Result<Duration> {
    let span: Span = text.parse()?;
    let interval = span.to_duration(SpanRelativeTo::days_are_24_hours())?;
    Ok(interval.try_into()?)
}

impl Retention {
    /// Returns the indexes of the backups to delete. `begun_ms` ascends, and `has_gap` tells whether the archived log
    /// continues the second of two backups but not the first.
    pub(super) async fn surplus(
        self,
        begun_ms: &[i64],
        now_ms: i64,
        has_gap: impl AsyncFn(usize, usize) -> Result<bool>,
    ) -> Result<BTreeSet<usize>> {
        let interval_ms = i64::try_from(self.interval.as_millis())?;
        let step_ms = interval_ms - interval_ms / EARLY_DIVISOR;
        let mut regular: Vec<usize> = Vec::new();
        for (at, ms) in begun_ms.iter().enumerate() {
            if regular
                .last()
                .is_none_or(|it| ms - begun_ms[*it] >= step_ms)
            {
                regular.push(at);
            }
        }
        let mut count = self.count.get();
        // Without a schedule, the backup that an accident causes is a regular one. It displaces none at once.
        if let Some(&last) = regular.last()
            && regular.len() > count
            && now_ms - begun_ms[last] < step_ms
            && has_gap(last - 1, last).await?
        {
            count += 1;
        }
        let regular = &regular[regular.len().saturating_sub(count)..];
        let first = regular.first().copied().unwrap_or(0);
        let first_recent = begun_ms.len().saturating_sub(self.count.get());
        let mut surplus = BTreeSet::from_iter(0..first);
        let (mut bridges, mut previous) = (Vec::new(), first);
        for at in first..first_recent {
            if regular.binary_search(&at).is_ok() {
                previous = at;
            } else if has_gap(previous, at).await? {
                bridges.push(at);
                previous = at;
            } else {
                surplus.insert(at);
            }
        }
        // Those that restore the shortest time go first.
        bridges.sort_by_key(|at| begun_ms[at + 1] - begun_ms[*at]);
        let excess = bridges
            .len()
            .saturating_sub(self.count.get().saturating_mul(BRIDGES_MAX));
        surplus.extend(&bridges[..excess]);
        Ok(surplus)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    /// Takes backups at these hours with a daily interval, and returns the hours of those that remain.
    async fn remaining(count: usize, hours: impl IntoIterator<Item = i64>, gaps: bool) -> Vec<i64> {
        let retention = Retention {
            count: NonZeroUsize::new(count).unwrap(),
            interval: parse_interval("1d").unwrap(),
        };
        let mut kept = Vec::new();
        for now_ms in hours.into_iter().map(|hour| hour * HOUR_MS) {
            kept.push(now_ms);
            let surplus = retention.surplus(&kept, now_ms, async |_, _| Ok(gaps));
            for at in surplus.await.unwrap().into_iter().rev() {
                kept.remove(at);
            }
        }
        kept.into_iter().map(|ms| ms / HOUR_MS).collect()
    }

    #[tokio::test]
    async fn a_schedule_alone_leaves_as_many_backups_as_asked_for() {
        assert_eq!(remaining(3, [0, 24, 47, 71, 95], false).await, [47, 71, 95]);
        assert_eq!(remaining(1, [0, 24], false).await, [24]);
        assert_eq!(remaining(2, [0, 24, 2400], false).await, [24, 2400]);
    }

    #[tokio::test]
    async fn additional_backups_do_not_shorten_the_period() {
        let hours = [0, 24].into_iter().chain(48..60);
        assert_eq!(remaining(3, hours, false).await, [0, 24, 48, 57, 58, 59]);
    }

    #[tokio::test]
    async fn a_backup_after_a_gap_does_not_displace_the_only_earlier_one() {
        assert_eq!(remaining(1, [0, 500, 501], true).await, [0, 500, 501]);
    }

    #[tokio::test]
    async fn the_number_of_bridges_is_bounded_and_the_longest_stay() {
        let hours = [0, 1].into_iter().chain([9; 100]);
        let kept = remaining(1, hours, true).await;
        assert_eq!((kept.len(), &kept[..2]), (12, &[0, 1][..]));
    }

    #[test]
    fn an_interval_is_not_negative_and_has_a_fixed_length() {
        assert_eq!(parse_interval("0s").unwrap(), Duration::ZERO);
        assert_eq!(parse_interval("1w").unwrap(), Duration::from_hours(168));
        assert!(
            ["-1h", "1mo", "7"]
                .iter()
                .all(|it| parse_interval(it).is_err())
        );
    }
}
