//! Bounds the writes that another site lacks, and that the loss of this one would lose.
//!
//! ```text
//! age of the oldest ── a quarter of the limit: no more may be ── the limit: no write
//! unconfirmed write    unconfirmed than the site has lately confirmed
//! ```
//!
//! "Lately" is half of the limit, so writers settle at the rate of the site, with a lag of that half.

use std::collections::VecDeque;

/// Number of samples above which every second one is dropped.
const SAMPLES_MAX: usize = 4_096;

/// The settings.
#[derive(Debug, Clone, Copy)]
pub struct Limit {
    /// Age of an unconfirmed write at which no more are accepted.
    pub lag_ms: u64,
    /// Whether the limit also applies to a site that is absent.
    pub includes_absent: bool,
}

/// The decision about new writes. The greater value is the stricter one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Admission {
    /// They run.
    Open,
    /// They wait until the site has confirmed more.
    Delayed,
    /// They get an error, because the site is absent.
    Refused,
}

#[derive(Debug)]
struct Sample<P> {
    at_ms: u64,
    /// Age of its writes at that time.
    age_ms: u64,
    /// Number of local writes so far.
    writes: u64,
    position: P,
}

/// The local writes that one site has not confirmed. `P` is a position after some of them.
#[derive(Debug)]
pub struct Unconfirmed<P> {
    samples: VecDeque<Sample<P>>,
    /// Number of writes at the last sample.
    written: u64,
    /// The number of confirmed writes since each of these times. The first entry may be older than half of the limit.
    confirmed: VecDeque<(u64, u64)>,
    /// Whether the site has caught up since it was last absent.
    has_caught_up: bool,
}

impl<P> Default for Unconfirmed<P> {
    fn default() -> Self {
        Self {
            samples: VecDeque::new(),
            written: 0,
            confirmed: VecDeque::new(),
            has_caught_up: false,
        }
    }
}

impl<P> Unconfirmed<P> {
    /// Begins with the writes of an earlier primary up to a position, of which the oldest has this age.
    pub fn inherited(position: P, age_ms: u64, now_ms: u64) -> Self {
        let sample = Sample {
            at_ms: now_ms,
            age_ms,
            writes: 0,
            position,
        };
        Self {
            samples: VecDeque::from([sample]),
            ..Self::default()
        }
    }

    /// Notes the number of local writes so far, and the position after them.
    pub fn sample(&mut self, writes: u64, position: impl FnOnce() -> P, now_ms: u64) {
        if writes == self.written {
            return;
        }
        if self.samples.len() >= SAMPLES_MAX {
            self.samples = self.samples.drain(..).step_by(2).collect();
        }
        self.written = writes;
        self.samples.push_back(Sample {
            at_ms: now_ms,
            age_ms: 0,
            writes,
            position: position(),
        });
    }

    /// Drops the samples that the site has reached.
    pub fn confirm(&mut self, has_reached: impl Fn(&P) -> bool, now_ms: u64) {
        let reached = self.samples.partition_point(|it| has_reached(&it.position));
        if let Some(last) = self.samples.drain(..reached).next_back() {
            self.confirmed.push_back((now_ms, last.writes));
        }
    }

    /// Decides about new writes.
    pub fn admit(&mut self, limit: Limit, is_present: bool, now_ms: u64) -> Admission {
        let oldest = self.samples.front();
        let lag_ms = oldest.map_or(0, |it| now_ms.saturating_sub(it.at_ms) + it.age_ms);
        let is_beyond_window = self.is_beyond_window(now_ms.saturating_sub(limit.lag_ms / 2));
        self.has_caught_up = is_present && (self.has_caught_up || lag_ms <= limit.lag_ms / 2);
        if !self.has_caught_up && !limit.includes_absent {
            return Admission::Open;
        }
        match (is_present, lag_ms >= limit.lag_ms) {
            (false, true) => Admission::Refused,
            (true, true) => Admission::Delayed,
            (true, false) if lag_ms >= limit.lag_ms / 4 && is_beyond_window => Admission::Delayed,
            (_, false) => Admission::Open,
        }
    }

    /// Whether more writes are unconfirmed than were confirmed since this time.
    fn is_beyond_window(&mut self, since_ms: u64) -> bool {
        while self.confirmed.get(1).is_some_and(|it| it.0 <= since_ms) {
            self.confirmed.pop_front();
        }
        let count = |entry: Option<&(u64, u64)>| entry.map_or(0, |it| it.1);
        let (first, last) = (count(self.confirmed.front()), count(self.confirmed.back()));
        self.written.saturating_sub(last) > last.saturating_sub(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP_MS: u64 = 20;

    /// A writer that wants five times the rate of the line.
    #[derive(Default)]
    struct Line {
        unconfirmed: Unconfirmed<u64>,
        now_ms: u64,
        written: u64,
        delivered: u64,
        includes_absent: bool,
    }

    impl Line {
        /// Returns the decisions of this many seconds.
        fn run(&mut self, seconds: u64, is_present: bool) -> Vec<Admission> {
            let limit = Limit {
                lag_ms: 10_000,
                includes_absent: self.includes_absent,
            };
            let step = |_| {
                self.now_ms += STEP_MS;
                self.delivered = self.written.min(self.delivered + u64::from(is_present));
                let (all, written) = (&mut self.unconfirmed, self.written);
                all.sample(written, || written, self.now_ms);
                all.confirm(|it| *it <= self.delivered, self.now_ms);
                let admission = all.admit(limit, is_present, self.now_ms);
                self.written += 5 * u64::from(admission == Admission::Open);
                admission
            };
            (0..seconds * 1_000 / STEP_MS).map(step).collect()
        }
    }

    #[test]
    fn writers_settle_at_the_rate_of_a_slow_site_without_long_pauses() {
        let mut line = Line::default();
        line.run(60, true);
        let decisions = line.run(60, true);
        let backlog_ms = (line.written - line.delivered) * STEP_MS;
        assert!((2_000..=6_000).contains(&backlog_ms), "{backlog_ms}");
        let pauses = decisions.split(|it| *it == Admission::Open);
        let longest_ms = pauses.map(|it| it.len() as u64 * STEP_MS).max();
        assert!(longest_ms <= Some(1_000), "{longest_ms:?}");
    }

    #[test]
    fn an_absent_site_is_ignored_until_it_has_caught_up() {
        let mut line = Line::default();
        line.run(1, true);
        let decisions = [line.run(60, false), line.run(60, true)].concat();
        assert!(decisions.iter().all(|it| *it == Admission::Open));
    }

    #[test]
    fn if_absent_sites_count_no_write_is_accepted_after_the_limit() {
        let mut line = Line {
            includes_absent: true,
            ..Line::default()
        };
        assert!(line.run(10, false).iter().all(|it| *it == Admission::Open));
        assert_eq!(line.run(1, false).last(), Some(&Admission::Refused));
        assert_eq!(line.run(1, true).last(), Some(&Admission::Delayed));
        assert!(line.run(60, true).contains(&Admission::Open));
    }
}
