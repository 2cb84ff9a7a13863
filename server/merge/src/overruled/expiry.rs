//! The expiries of keys and fields that lose (merge-model.md, rules 11 and 20). The merged object tells the outcome.

use super::contest::{AreRivals, Contest};
use super::text;
use crate::deadline::Deadline;
use crate::effect::Kind;
use crate::generation::Span;
use crate::hidden::NOTHING;
use crate::object::fields::{FieldEnd, expiry_name};
use crate::object::{Object, TtlDot};
use crate::stamp::{NEVER, ms_of};
use tandem_proto::conflict::Rule;

/// Difference up to which two TTLs count as the same. Clients round them to seconds.
const TOLERANCE_MS: u64 = 1_000;

/// Whether two expiries ask for different things. They do not if one ends later only because it was set later, as when
/// a rate limiter or a session renews its TTL on both masters.
pub(super) fn disagree(one: TtlDot, other: TtlDot) -> bool {
    let mut both = [one, other];
    both.sort_unstable_by_key(|it| it.deadline);
    let [sooner, later] = both;
    let ttl_ms = |it: TtlDot| ms_of(it.deadline).saturating_sub(ms_of(it.stamp));
    ms_of(later.deadline) > ms_of(sooner.deadline) + TOLERANCE_MS
        && ttl_ms(later) > ttl_ms(sooner) + TOLERANCE_MS
}

/// Whether a client has asked for this expiry. Any other cannot lose.
fn is_requested(expiry: TtlDot) -> bool {
    !Deadline::of(expiry.deadline).is_repeated()
}

impl Contest<'_> {
    /// Compares the deadlines of a merged key. Must follow the comparison of its values and types.
    pub(super) fn deadlines(&mut self, object: &Object, are_rivals: AreRivals<'_>) {
        for loser in object.ttl_writes().filter(|one| is_requested(*one)) {
            let winner = object.ttl_writes().find(|other| {
                other.deadline > loser.deadline
                    && (loser.span.is_none() || other.applies_to(loser.span))
                    && disagree(loser, *other)
                    && are_rivals(loser.dot, other.dot)
                    && ms_of(other.deadline) <= ms_of(object.first_deadline())
            });
            if let Some(winner) = winner
                && !self.has_lost_key(loser.dot)
            {
                self.note_expiry(None, loser, winner);
            }
        }
    }

    /// Compares the expiries of a merged field with each other, and with its value.
    pub(super) fn field_deadlines(
        &mut self,
        object: &Object,
        field: &[u8],
        are_rivals: AreRivals<'_>,
    ) {
        let origins = self.origins;
        let values = object.cell(Kind::Hash, field, origins);
        if !values.is_visible(&NOTHING) {
            return;
        }
        let shown = object.field_write(field, &NOTHING, origins);
        let deadline = object.field_deadline(field, 0, origins).unwrap_or(NEVER);
        let cell = object.cell(Kind::FieldExpiry, &expiry_name(field), origins);
        let expiries = cell.dots.iter().filter_map(|one| {
            Some(TtlDot {
                dot: one.dot,
                stamp: one.stamp,
                deadline: FieldEnd::decode(one.value)?.deadline,
                span: Span::NONE,
            })
        });
        let of_value = shown.map(|one| TtlDot {
            dot: one.dot,
            stamp: one.stamp,
            deadline,
            span: Span::NONE,
        });
        for loser in expiries.clone().filter(|one| is_requested(*one)) {
            let own = values.dots.iter().find(|one| one.dot == loser.dot);
            let has_lost_value = own
                .zip(shown)
                .is_some_and(|(own, shown)| own.value != shown.value);
            let winner = expiries.clone().chain(of_value).find(|one| {
                ms_of(one.deadline) == ms_of(deadline) && are_rivals(loser.dot, one.dot)
            });
            if let Some(winner) = winner
                && !has_lost_value
                && disagree(loser, winner)
            {
                self.note_expiry(Some(field), loser, winner);
            }
        }
    }

    fn note_expiry(&mut self, field: Option<&[u8]>, loser: TtlDot, winner: TtlDot) {
        // A shorter expiry wins only as part of a new value.
        let rule = if winner.deadline > loser.deadline {
            Rule::LongerExpiry
        } else {
            Rule::LaterValue
        };
        let lost = text::expiry(loser.deadline);
        let kept = text::expiry(winner.deadline);
        self.note(
            rule,
            field,
            ((loser.dot, loser.stamp), Some(lost.as_bytes())),
            ((winner.dot, winner.stamp), Some(kept.as_bytes())),
        );
    }
}
