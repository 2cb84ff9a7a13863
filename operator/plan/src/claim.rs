//! The claim: the record of which instance may be the primary of a group, and under which epoch.
//!
//! Each group has one claim. The operator updates it by compare-and-swap, always before the promotion that it permits.
//! Its epoch only grows, except in a group that elects: there the claim also records the leader that the voters follow.
//!
//! ```text
//! promoted             ──▶ next claim: epoch + 1
//! promotion timed out  ──▶ next claim: epoch + 2. The former holder receives the epoch in between before the
//!                          new holder is promoted, so that its own promotion cannot complete late.
//! ```

use serde::{Deserialize, Serialize};
use tandem_api::InstanceName;
use tandem_proto::Epoch;
use tandem_proto::status::quorum::Term;

use crate::electorate::Electorate;
use crate::timing::Timing;

/// The claim of one group, like `targetPrimary` in `CloudNativePG`. Its instance is called the *holder*.
///
/// Invariant: `epoch` exceeds that of the previous claim, unless only `electorate` differs or it records a leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Epoch under which `instance` writes.
    pub epoch: Epoch,
    /// The only instance that may be promoted under this epoch.
    pub instance: InstanceName,
    /// Unix time of the claim in milliseconds, by the clock of the operator that made it.
    pub at_ms: u64,
    /// Whether the previous primary was replaced because of a timeout. Another such failover has to wait for the
    /// cooldown.
    #[serde(default)]
    pub by_silence: bool,
    /// The last instance that accepted writes as primary. Any missing writes are from this instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<InstanceName>,
    /// Recent holders whose promotion failed, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub passed: Vec<FailedPromotion>,
    /// The voters, if the epoch is in quorum mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub electorate: Option<Electorate>,
}

/// A former holder of the claim that did not become the primary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedPromotion {
    /// The former holder.
    pub instance: InstanceName,
    /// Highest epoch that was claimed for it.
    pub epoch: Epoch,
    /// Unix time at which it lost the claim, in milliseconds.
    pub at_ms: u64,
    /// Number of its consecutive failed promotions.
    pub times: u32,
}

impl FailedPromotion {
    /// Returns the milliseconds until an automatic switchover may choose the instance again; 0 if it may now.
    pub fn backoff_left_ms(&self, now_ms: u64, timing: &Timing) -> u64 {
        let until_ms = self
            .at_ms
            .saturating_add(timing.candidate_backoff_ms(self.times));
        until_ms.saturating_sub(now_ms)
    }

    /// Whether the failure is still remembered, which it is for twice the backoff.
    fn is_recent(&self, now_ms: u64, timing: &Timing) -> bool {
        let backoff_ms = timing.candidate_backoff_ms(self.times);
        now_ms.saturating_sub(self.at_ms) < backoff_ms.saturating_mul(2)
    }
}

/// The state of a group from which its next claim is derived.
///
/// Invariant: `claim.epoch` ≤ `highest_epoch` < epoch of the next claim.
#[derive(Debug, Clone, Copy)]
pub struct ClaimHistory<'a> {
    /// The current claim.
    pub claim: Option<&'a Claim>,
    /// Whether the holder is known to have been promoted under the current claim.
    pub was_promoted: bool,
    /// Highest epoch of the group in the claim, on a volume or in the status of any instance.
    pub highest_epoch: Epoch,
    /// The voters of the next claim.
    pub electorate: Option<&'a Electorate>,
}

impl ClaimHistory<'_> {
    /// Returns the next claim, with `instance` as its holder.
    pub fn next_claim(&self, instance: InstanceName, now_ms: u64, timing: &Timing) -> Claim {
        let mut next = Claim::new(self.highest_epoch.next(), instance, now_ms);
        next.electorate = self.electorate.map(|it| Electorate {
            round: 0,
            ..it.clone()
        });
        let Some(claim) = self.claim else {
            return next;
        };
        debug_assert!(
            claim.epoch <= self.highest_epoch,
            "the highest epoch of a group includes that of its claim"
        );
        next.passed = claim.recent_failed_promotions(now_ms, timing);
        if self.was_promoted {
            next.from = Some(claim.instance.clone());
            next.passed
                .retain(|passed| passed.instance != claim.instance);
            return next;
        }
        next.from.clone_from(&claim.from);
        if claim.instance == next.instance {
            return next;
        }
        next.epoch = next.epoch.next();
        next.pass_over(claim);
        next
    }
}

impl Claim {
    /// Creates a claim without a predecessor and without voters.
    pub fn new(epoch: Epoch, instance: InstanceName, at_ms: u64) -> Self {
        Self {
            epoch,
            instance,
            at_ms,
            by_silence: false,
            from: None,
            passed: Vec::new(),
            electorate: None,
        }
    }

    /// Whether `winner` has won `term` after this claim, or in place of its holder.
    pub(crate) fn is_superseded_by(&self, winner: &InstanceName, term: Term) -> bool {
        let round = self.electorate.as_ref().map_or(0, |it| it.round);
        term.epoch > self.epoch
            || (term.epoch == self.epoch && (term.round > round || *winner != self.instance))
    }

    /// Returns the claim that records the leader of a term. If that is in an earlier epoch, the holder was not promoted.
    pub(crate) fn recording(
        &self,
        leader: &InstanceName,
        term: Term,
        now_ms: u64,
        timing: &Timing,
    ) -> Self {
        let mut next = Self::new(term.epoch, leader.clone(), now_ms);
        next.from.clone_from(&self.from);
        next.electorate = self.electorate.clone().map(|it| Electorate {
            round: term.round,
            ..it
        });
        next.passed = self.recent_failed_promotions(now_ms, timing);
        next.passed.retain(|passed| passed.instance != *leader);
        if term.epoch < self.epoch {
            next.pass_over(self);
        }
        next
    }

    /// Notes that the holder of the previous claim was not promoted.
    fn pass_over(&mut self, previous: &Self) {
        let earlier = self
            .passed
            .iter()
            .position(|passed| passed.instance == previous.instance)
            .map(|index| self.passed.remove(index));
        self.passed.push(FailedPromotion {
            instance: previous.instance.clone(),
            epoch: previous.epoch,
            at_ms: self.at_ms,
            times: earlier.map_or(0, |passed| passed.times) + 1,
        });
    }

    /// Returns the failed promotions that are still remembered.
    pub fn recent_failed_promotions(&self, now_ms: u64, timing: &Timing) -> Vec<FailedPromotion> {
        let is_recent = |passed: &&FailedPromotion| passed.is_recent(now_ms, timing);
        self.passed.iter().filter(is_recent).cloned().collect()
    }

    /// Returns the time that the holder has for its promotion. It doubles with repeated failures.
    pub fn promotion_timeout_ms(&self, timing: &Timing) -> u64 {
        let times = self.passed.iter().map(|passed| passed.times).max();
        timing.promotion_timeout_after(times.unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use tandem_api::instances::Failover;

    use super::*;

    fn name(ordinal: u8) -> InstanceName {
        InstanceName::parse(&format!("dm-a-{ordinal}")).unwrap()
    }

    #[test]
    fn failed_promotions_count_until_one_succeeds_or_they_expire() {
        let timing = Timing::from(&Failover::default());
        let after = |claim: &Claim, was_promoted, to, at_ms| {
            let history = ClaimHistory {
                claim: Some(claim),
                was_promoted,
                highest_epoch: claim.epoch,
                electorate: None,
            };
            history.next_claim(name(to), at_ms, &timing)
        };
        let none = ClaimHistory {
            claim: None,
            was_promoted: false,
            highest_epoch: Epoch::NONE,
            electorate: None,
        };
        let first = none.next_claim(name(0), 0, &timing);
        let second = after(&first, true, 1, 10);
        assert_eq!((second.epoch.0, second.from.clone()), (2, Some(name(0))));
        let third = after(&second, false, 2, 20);
        assert_eq!((third.epoch.0, third.from.clone()), (4, Some(name(0))));
        let fourth = after(&third, false, 1, 30);
        let times = fourth
            .passed
            .iter()
            .map(|p| (p.instance.ordinal(), p.epoch.0, p.times));
        assert_eq!(times.collect::<Vec<_>>(), [(1, 2, 1), (2, 4, 1)]);
        let fifth = after(&fourth, false, 2, 40);
        assert_eq!(
            fifth.passed.last().map(|p| (p.instance.ordinal(), p.times)),
            Some((1, 2))
        );
        assert!(fifth.promotion_timeout_ms(&timing) > third.promotion_timeout_ms(&timing));
        let promoted = after(&fifth, true, 0, 50);
        assert_eq!(
            (promoted.epoch.0, promoted.from.clone()),
            (9, Some(name(2)))
        );
        assert_eq!(
            promoted
                .passed
                .iter()
                .map(|p| p.instance.ordinal())
                .collect::<Vec<_>>(),
            [1]
        );
        let long = 50 + 4 * timing.candidate_backoff_ms(2);
        assert!(after(&promoted, true, 1, long).passed.is_empty());
    }
}
