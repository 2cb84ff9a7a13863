//! Decides whether a primary may run a write that may have been delayed while the primary was unreachable.
//!
//! A primary that hangs or is cut off for the hang timeout can be replaced without its knowledge. Its clients give up,
//! and write newer data elsewhere. Their old requests arrive when it is back, and must not overwrite that data.
//!
//! ```text
//! probes and answers of peers, without a gap ─────────────▶ current: writes run at once
//! a gap, or a stall of the thread ─▶ in doubt ─▶ check: ask the replicas and peers
//!                                                  none knows a successor ─▶ run
//!                                                  one knows a successor ─▶ discard
//!                                                  no result within the timeout ─▶ run: it may be the last master
//!                                                    and then without a wait, for as long as the checks keep failing
//! ```
//!
//! In a group that elects its primary, beacons [renew](Tenure::renew) the tenure too, so that it needs no operator.
//!
//! Only the first write after a silence of its connection is in doubt: a request that follows a recent reply cannot be
//! old. All times are milliseconds of a monotonic clock.

/// Default hang timeout, until an operator's probe sets one.
pub const HANG_TIMEOUT_MS: u64 = 600;

/// Bounds of a timeout from a charter, which are those of `hangTimeoutMs`.
const TIMEOUT_MS_MIN: u64 = 100;
const TIMEOUT_MS_MAX: u64 = 600_000;

/// Result of asking the replicas and peers whether the primary was replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Finding {
    /// All of them have answered, and none knows a higher epoch.
    Confirmed,
    /// One of them knows a higher epoch.
    Replaced,
}

/// The reason why the next write of a connection is in doubt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Doubt {
    /// Time at which the doubt arose. Only a check that begins later can resolve it.
    pub since_ms: u64,
    /// Whether the instance knows that it was unreachable. Otherwise the only sign is that the client has disconnected,
    /// which is all that a frozen machine can observe if its clock was frozen too.
    pub is_late: bool,
}

/// The decision about a write in doubt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteVerdict {
    /// The write runs.
    Run,
    /// The write waits for a check.
    Wait,
    /// The write does not run, and its connection is closed.
    Discard,
}

/// The evidence that an instance has not been replaced.
///
/// # Invariants
///
/// - A confirmation never lowers `current_until_ms`, even if its check began before the latest contact.
/// - A check that finds a successor revokes all earlier evidence. The instance is not current again until another check
///   confirms it, or new contacts have lasted for a timeout.
#[derive(Debug, Clone)]
pub struct Tenure {
    timeout_ms: u64,
    /// Time of the latest probe.
    probed_ms: Option<u64>,
    /// First and last time of the latest series of contacts without a gap.
    contacts_ms: Option<(u64, u64)>,
    /// Latest time at which the instance is known not to have been replaced.
    vouched_ms: Option<u64>,
    /// Start and result of the latest check that had a result.
    check: Option<(u64, Finding)>,
    /// Until then, TCP may still repeat the requests of a gap that a check has ended.
    repeats_until_ms: u64,
    /// End of the latest check that had no result.
    unanswered_ms: u64,
    /// Until then, no write waits: one has waited in vain, and no check has had a result since.
    isolated_until_ms: u64,
}

impl Default for Tenure {
    fn default() -> Self {
        Self {
            timeout_ms: HANG_TIMEOUT_MS,
            probed_ms: None,
            contacts_ms: None,
            vouched_ms: None,
            check: None,
            repeats_until_ms: 0,
            unanswered_ms: 0,
            isolated_until_ms: 0,
        }
    }
}

impl Tenure {
    /// Returns the time of silence after which the instance may have been replaced.
    pub fn timeout_ms(&self) -> u64 {
        self.timeout_ms
    }

    /// Notes a probe of the operator, which names its hang timeout.
    pub fn probed(&mut self, timeout_ms: u64, now_ms: u64) {
        self.timeout_ms = timeout_ms;
        self.probed_ms = Some(now_ms);
        self.contact(now_ms);
    }

    /// Takes the timeout from the charter, until an operator names one.
    pub fn set_election_timeout(&mut self, timeout_ms: u64) {
        if self.probed_ms.is_none() {
            self.timeout_ms = timeout_ms.clamp(TIMEOUT_MS_MIN, TIMEOUT_MS_MAX);
        }
    }

    /// Notes that a voter was connected with its group at `at_ms`, which counts as a confirmed check. After a gap or a
    /// replacement, forwarding resumes a timeout later.
    pub fn renew(&mut self, at_ms: u64) {
        if self.check.is_some_and(|(asked_ms, _)| asked_ms >= at_ms) {
            return;
        }
        if self.is_replaced() {
            self.repeats_until_ms = at_ms + self.timeout_ms;
        }
        self.checked(at_ms, Finding::Confirmed);
    }

    /// Whether an operator has probed the instance within the timeout.
    pub fn is_probed(&self, now_ms: u64) -> bool {
        self.probed_ms
            .is_some_and(|at_ms| now_ms < at_ms + self.timeout_ms)
    }

    /// Whether the process has had no evidence yet, for or against it.
    pub fn is_new(&self) -> bool {
        self.vouched_ms.is_none() && self.check.is_none()
    }

    /// Notes a probe, or the answer of a peer that knows no successor.
    ///
    /// After a gap, contacts count once they have lasted for a timeout: the first ones may have waited in a buffer, and
    /// the operator needs time to report a change.
    pub fn contact(&mut self, now_ms: u64) {
        let first_ms = match self.contacts_ms {
            Some((first_ms, last_ms)) if now_ms < last_ms + self.timeout_ms => first_ms,
            _ => now_ms,
        };
        self.contacts_ms = Some((first_ms, now_ms));
        if self.is_current(now_ms) || now_ms >= first_ms + self.timeout_ms {
            self.vouched_ms = Some(now_ms);
        }
    }

    /// Notes the result of a check that began at `asked_ms`.
    pub fn checked(&mut self, asked_ms: u64, finding: Finding) {
        let before_ms = self.vouched_ms;
        if before_ms.is_some() && !self.is_current(asked_ms) {
            self.repeats_until_ms = asked_ms + self.timeout_ms;
        }
        self.check = Some((asked_ms, finding));
        self.isolated_until_ms = 0;
        match finding {
            Finding::Confirmed => self.vouched_ms = self.vouched_ms.max(Some(asked_ms)),
            Finding::Replaced => (self.vouched_ms, self.contacts_ms) = (None, None),
        }
        debug_assert!(
            finding == Finding::Replaced || self.vouched_ms >= before_ms,
            "a late confirmation must not shorten the tenure"
        );
        debug_assert!(
            finding == Finding::Confirmed || !self.is_current(asked_ms),
            "a replaced instance must not be current"
        );
    }

    /// Notes that a check has ended without a result.
    pub fn unanswered(&mut self, now_ms: u64) {
        self.unanswered_ms = now_ms;
        if now_ms < self.isolated_until_ms {
            self.isolated_until_ms = now_ms + self.timeout_ms;
        }
    }

    /// Notes that a write in doubt runs. If no check has cleared it, later ones do not wait while the checks keep failing.
    pub fn has_run(&mut self, doubt: Doubt, now_ms: u64) {
        let has_asked_in_vain = !self.is_checked(doubt) && self.unanswered_ms > doubt.since_ms;
        if has_asked_in_vain && now_ms >= self.isolated_until_ms {
            self.isolated_until_ms = now_ms + self.timeout_ms;
        }
    }

    /// Notes a promotion, which invalidates earlier checks.
    pub fn promoted(&mut self) {
        self.check = None;
    }

    /// Returns the time before which the instance cannot have been replaced (exclusive).
    pub fn current_until_ms(&self) -> u64 {
        self.vouched_ms.map_or(0, |at_ms| at_ms + self.timeout_ms)
    }

    /// Whether the instance cannot have been replaced.
    pub fn is_current(&self, now_ms: u64) -> bool {
        now_ms < self.current_until_ms()
    }

    /// Returns the time before which TCP may repeat the requests of a gap that a check has ended (exclusive).
    pub fn repeats_until_ms(&self) -> u64 {
        self.repeats_until_ms
    }

    /// Whether a request that arrives now may be forwarded to another master, which cannot tell its age.
    ///
    /// A check ends a gap at once, but only shows that this group has no newer primary. Clients may have moved to
    /// another group, so forwarding resumes a timeout later, as it does if contacts end the gap.
    pub fn may_forward(&self, now_ms: u64) -> bool {
        self.is_current(now_ms) && now_ms >= self.repeats_until_ms
    }

    /// Whether the latest check has found a successor.
    pub fn is_replaced(&self) -> bool {
        matches!(self.check, Some((_, Finding::Replaced)))
    }

    /// Whether the operator's probes are overdue, so that checks have to keep the instance current.
    pub fn is_check_due(&self, now_ms: u64) -> bool {
        !self.is_current(now_ms + self.timeout_ms / 3)
    }

    /// Returns how long a check waits for an answer.
    pub fn check_timeout_ms(&self) -> u64 {
        self.timeout_ms / 2
    }

    /// Judges a write in doubt. `has_left` says whether its client has closed the connection.
    pub fn judge(&self, doubt: Doubt, has_left: bool, now_ms: u64) -> WriteVerdict {
        if doubt.is_late && has_left {
            return WriteVerdict::Discard;
        }
        let is_isolated = now_ms < self.isolated_until_ms;
        if !self.is_checked(doubt) && !is_isolated && now_ms < doubt.since_ms + self.timeout_ms {
            return WriteVerdict::Wait;
        }
        match self.check {
            Some((_, Finding::Replaced)) => WriteVerdict::Discard,
            Some((_, Finding::Confirmed)) | None => WriteVerdict::Run,
        }
    }

    fn is_checked(&self, doubt: Doubt) -> bool {
        // A check of the same millisecond may be much older, if the clock was frozen with the machine.
        self.check.is_some_and(|(at_ms, _)| at_ms > doubt.since_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATE: Doubt = Doubt {
        since_ms: 5000,
        is_late: true,
    };

    #[test]
    fn contacts_after_a_gap_count_once_they_have_lasted_for_a_timeout() {
        let mut tenure = Tenure::default();
        let mut after_probe = |at_ms| {
            tenure.probed(600, at_ms);
            tenure.is_current(at_ms)
        };
        let times = [0, 250, 500, 750, 1000, 3000, 3001, 3250, 3500, 3750];
        let expected = [
            false, false, false, true, true, false, false, false, false, true,
        ];
        assert_eq!(times.map(&mut after_probe), expected);
    }

    #[test]
    fn a_contact_at_the_very_end_of_the_tenure_follows_a_gap() {
        let mut tenure = Tenure::default();
        for at_ms in [1000, 1300, 1600] {
            tenure.probed(600, at_ms);
        }
        assert_eq!(tenure.current_until_ms(), 2200);
        tenure.probed(600, 2200);
        assert!(!tenure.is_current(2200));
    }

    #[test]
    fn a_confirmation_counts_from_the_time_of_the_question() {
        let mut tenure = Tenure::default();
        tenure.checked(4999, Finding::Confirmed);
        assert_eq!(tenure.current_until_ms(), 5599);
        assert_eq!(tenure.judge(LATE, false, 5001), WriteVerdict::Wait);
        tenure.checked(5000, Finding::Confirmed);
        assert_eq!(tenure.judge(LATE, false, 5001), WriteVerdict::Wait);
        tenure.checked(5001, Finding::Confirmed);
        assert_eq!(tenure.judge(LATE, false, 5001), WriteVerdict::Run);
    }

    #[test]
    fn forwarding_resumes_a_timeout_after_a_check_has_ended_a_gap() {
        let mut tenure = Tenure::default();
        tenure.checked(1000, Finding::Confirmed);
        assert!(tenure.may_forward(1001));
        assert!(!tenure.may_forward(4999));
        tenure.checked(5000, Finding::Confirmed);
        assert!(tenure.is_current(5001));
        assert!(!tenure.may_forward(5001));
        tenure.checked(5400, Finding::Confirmed);
        assert!(!tenure.may_forward(5599));
        assert!(tenure.may_forward(5600));
    }

    #[test]
    fn a_beacon_lets_a_new_process_forward_at_once_and_a_replaced_one_after_a_timeout() {
        let mut tenure = Tenure::default();
        tenure.renew(1000);
        assert!(tenure.may_forward(1001));
        tenure.checked(5000, Finding::Replaced);
        tenure.renew(1000);
        assert!(tenure.is_replaced());
        tenure.renew(5100);
        tenure.renew(5500);
        assert!(!tenure.may_forward(5699));
        assert!(tenure.may_forward(5700));
    }

    #[test]
    fn a_late_write_of_a_client_that_has_left_is_discarded_whatever_the_role() {
        let mut tenure = Tenure::default();
        tenure.checked(5001, Finding::Confirmed);
        assert_eq!(tenure.judge(LATE, true, 5001), WriteVerdict::Discard);
        let timely = Doubt {
            is_late: false,
            ..LATE
        };
        assert_eq!(tenure.judge(timely, true, 5001), WriteVerdict::Run);
    }

    #[test]
    fn a_cut_costs_one_wait_and_a_stall_during_it_another() {
        let since = |since_ms| Doubt { since_ms, ..LATE };
        let mut tenure = Tenure::default();
        tenure.unanswered(4900);
        assert_eq!(tenure.judge(LATE, false, 5000), WriteVerdict::Wait);
        tenure.unanswered(5300);
        tenure.has_run(LATE, 5600);
        for at_ms in (6000..=9000).step_by(400) {
            tenure.unanswered(at_ms);
        }
        assert_eq!(tenure.judge(since(9000), false, 9000), WriteVerdict::Run);
        assert_eq!(tenure.judge(since(9000), true, 9000), WriteVerdict::Discard);
        tenure.unanswered(9900);
        assert_eq!(tenure.judge(since(9900), false, 9900), WriteVerdict::Wait);
    }

    #[test]
    fn an_isolated_primary_goes_on_after_the_timeout_unless_it_knows_a_successor() {
        let mut tenure = Tenure::default();
        assert_eq!(tenure.judge(LATE, false, 5599), WriteVerdict::Wait);
        assert_eq!(tenure.judge(LATE, false, 5600), WriteVerdict::Run);
        tenure.checked(100, Finding::Replaced);
        assert_eq!(tenure.judge(LATE, false, 5600), WriteVerdict::Discard);
        tenure.promoted();
        assert_eq!(tenure.judge(LATE, false, 5600), WriteVerdict::Run);
    }
}
