//! Defers the packing of JSON for as long as an instance of release 0.1.0 may have to read it.
//!
//! An instance that meets that release expects it for another minute. It tells the remaining time to all its links, in
//! both directions, so the time also reaches instances behind a hub or in another cluster. Each link takes a second
//! off, so that instances in a circle cannot keep each other waiting.

use tandem_link::message::UPGRADING;
use tandem_link::{Message, Version};
use tandem_lock::Mutex;
use tandem_store::earlier::Packing;

/// Time for which the earlier release is expected after its last sign. It covers a failover and new connections.
const EXPECTED_MS: u64 = 60_000;
const LINK_COST_MS: u64 = 1_000;

/// An instance's knowledge of a rolling upgrade. All times are uptimes.
#[derive(Debug)]
pub struct Upgrade {
    packing: Packing,
    /// End of the upgrade, unless there is another sign; `None` if none is in progress.
    until_ms: Mutex<Option<u64>>,
}

impl Upgrade {
    pub fn new(packing: Packing) -> Self {
        Self {
            packing,
            until_ms: Mutex::default(),
        }
    }

    /// Notes a sign of the earlier release.
    pub fn begin(&self, now_ms: u64) {
        self.extend_to(now_ms + EXPECTED_MS);
    }

    /// Notes the version of another instance.
    pub fn meet(&self, version: Version, now_ms: u64) {
        if version < Version::PACKED_JSON {
            self.begin(now_ms);
        }
    }

    /// Notes that an instance is absent. During an upgrade, it may return with the earlier release.
    pub fn note_absence(&self, now_ms: u64) {
        if self.packing.is_deferred() {
            self.begin(now_ms);
        }
    }

    fn extend_to(&self, end_ms: u64) {
        let mut until_ms = self.until_ms.lock();
        *until_ms = (*until_ms).max(Some(end_ms));
        self.packing.defer();
    }

    /// Returns the remaining time to report to another instance; 0 if no upgrade is in progress.
    pub fn remaining_ms(&self, now_ms: u64) -> u64 {
        let until_ms = self.until_ms.lock().unwrap_or(0);
        until_ms.saturating_sub(now_ms + LINK_COST_MS)
    }

    /// Notes the remaining time that another instance reports. Release 0.1.0 reports none.
    pub fn note_report(&self, remaining_ms: Option<u64>, now_ms: u64) {
        match remaining_ms {
            None => self.begin(now_ms),
            Some(0) => {}
            Some(ms) => self.extend_to(now_ms + ms.min(EXPECTED_MS)),
        }
    }

    /// Appends the message that tells a link about the upgrade, if one is in progress.
    pub fn tell(&self, now_ms: u64, out: &mut Vec<u8>) {
        let clock_ms = self.remaining_ms(now_ms);
        if clock_ms > 0 {
            Message::Pong {
                asked_ms: UPGRADING,
                clock_ms,
            }
            .encode(out);
        }
    }

    /// Notes a message of [`tell`](Self::tell), and ignores all others.
    pub fn hear(&self, message: &Message<'_>, now_ms: u64) {
        if let Message::Pong {
            asked_ms: UPGRADING,
            clock_ms,
        } = *message
        {
            self.note_report(Some(clock_ms), now_ms);
        }
    }

    /// Ends the upgrade if its time is over.
    pub fn review(&self, now_ms: u64) {
        let mut until_ms = self.until_ms.lock();
        if until_ms.take_if(|end_ms| *end_ms <= now_ms).is_some() {
            self.packing.allow();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_link::message::FRAME_HEAD;

    #[test]
    fn a_cluster_that_reports_no_time_runs_the_earlier_release() {
        for (reported, is_deferred) in [(None, true), (Some(0), false), (Some(1), true)] {
            let upgrade = Upgrade::new(Packing::default());
            upgrade.note_report(reported, 0);
            assert_eq!(upgrade.packing.is_deferred(), is_deferred, "{reported:?}");
        }
    }

    #[test]
    fn an_upgrade_spreads_in_a_circle_and_ends_a_minute_after_the_last_sign() {
        let all = [(); 3].map(|()| Upgrade::new(Packing::default()));
        for second in 0..200 {
            let now_ms = second * 1_000;
            match second {
                10..20 => all[0].meet(Version::MODULE_TYPES, now_ms),
                0..10 | 20..=100 | 180.. => all[0].note_absence(now_ms),
                _ => all[0].meet(Version::CURRENT, now_ms),
            }
            for (at, one) in all.iter().enumerate() {
                one.review(now_ms);
                let mut frame = Vec::new();
                one.tell(now_ms, &mut frame);
                if let Some(body) = frame.get(FRAME_HEAD..) {
                    all[(at + 1) % 3].hear(&Message::decode(body).unwrap(), now_ms);
                }
            }
            let deferred = all.each_ref().map(|one| one.packing.is_deferred());
            let expected = [160, 159, 158].map(|end| (10..end).contains(&second));
            assert_eq!(deferred, expected, "second {second}");
        }
    }
}
