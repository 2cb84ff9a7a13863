//! Contributions to a counter (merge-model.md, rule 9). A contribution is the total that one origin has added to a
//! cell, and the part of it that removals have taken. Two states of it merge by taking the later one; only readers add
//! contributions up.

use super::written::Written;
use crate::codec::{Reader, put_varint};
use crate::context::Context;
use crate::effect::{Kind, Number, Watermark};
use crate::origin::{Dot, Origin, OriginIndex, Origins};
use crate::stamp::Stamp;
use smallvec::SmallVec;
use std::borrow::Cow;
use tandem_proto::number::{self, DECIMALS};

/// Placeholder for the remover of a contribution from which nothing was removed.
pub(crate) const NO_REMOVER: Dot = Dot {
    origin: OriginIndex(0),
    sequence: 0,
};

/// One origin's contribution to one cell.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Entry {
    /// Sequence at which this run began; a later run replaces an earlier one. If the sums of several origins were folded
    /// into it, this is `sequence` plus their number.
    pub start: u64,
    /// Sequence of the last change.
    pub sequence: u64,
    /// Sum of the run up to `sequence`.
    pub sum: Number,
    /// Stamp of the last change.
    pub stamp: Stamp,
    /// Sequence up to which removals have taken the run; 0 for none.
    pub removed_sequence: u64,
    /// The sum that removals have taken.
    pub removed_sum: Number,
    /// The record of the latest removal.
    pub remover: Dot,
}

impl Entry {
    /// Creates a contribution from which nothing was removed.
    pub fn new(start: u64, sequence: u64, sum: Number, stamp: Stamp) -> Self {
        Self {
            start,
            sequence,
            sum,
            stamp,
            removed_sequence: 0,
            removed_sum: Number::Int(0),
            remover: NO_REMOVER,
        }
    }

    /// Creates the contribution of an [`Effect::Add`](crate::Effect::Add).
    #[inline]
    pub(crate) fn of_increment(start: u64, sum: Number, (dot, stamp): Written) -> Self {
        let start = if start == 0 { dot.sequence } else { start };
        Self::new(start, dot.sequence, sum, stamp)
    }

    /// Whether it includes the sums of other origins.
    #[inline]
    fn is_folded(&self) -> bool {
        self.start > self.sequence
    }

    /// Returns the number of origins whose sums it includes.
    pub(crate) fn origin_count(&self) -> u64 {
        self.start.saturating_sub(self.sequence).max(1)
    }

    /// Returns the watermark that removes all of it.
    pub(crate) fn watermark(&self, origin: Origin) -> Watermark {
        Watermark {
            origin,
            start: self.start.min(self.sequence),
            sequence: self.sequence,
            sum: self.sum,
        }
    }

    /// Whether a part of the contribution has not been removed.
    #[inline]
    pub fn is_alive(&self) -> bool {
        self.removed_sequence < self.sequence
    }

    /// Whether the contribution is live and the context covers its last change, so that a removal takes all of it. It
    /// then has to be remembered only if it may grow concurrently, which a watermark indicates (rule 9).
    #[inline]
    pub(crate) fn is_observed(&self, origin: OriginIndex, context: Context<'_>) -> bool {
        let sequence = self.sequence;
        self.is_alive() && context.covers(Dot { origin, sequence })
    }

    /// Merges two states of one origin's contribution.
    #[must_use]
    pub fn join(&self, other: &Self) -> Self {
        if let Some(folded) = [self, other].into_iter().find(|it| it.is_folded()) {
            // A removal that has observed the last increment has observed all that was folded into it.
            let rank = |it: &&Self| {
                let bits = it.sum.as_float().to_bits();
                (
                    it.sequence.min(folded.sequence),
                    !it.is_alive(),
                    it.start,
                    bits,
                )
            };
            return *std::cmp::max_by_key(self, other, rank);
        }
        if self.start != other.start {
            return if self.start > other.start {
                *self
            } else {
                *other
            };
        }
        let added = if self.sequence > other.sequence {
            self
        } else {
            other
        };
        let removed = if self.removed_sequence >= other.removed_sequence {
            self
        } else {
            other
        };
        Self {
            removed_sequence: removed.removed_sequence,
            removed_sum: removed.removed_sum,
            remover: removed.remover,
            ..*added
        }
    }

    /// Applies a watermark, unless it refers to another run or an earlier removal has gone further.
    pub(crate) fn remove(&mut self, start: u64, sequence: u64, sum: Number, remover: Dot) {
        let is_meant = self.start == start || (self.is_folded() && sequence >= self.sequence);
        if is_meant && sequence > self.removed_sequence {
            self.removed_sequence = sequence;
            self.removed_sum = sum;
            self.remover = remover;
        }
    }
}

/// The number 1, in units of the last decimal that Redis prints.
const ONE: i128 = 10i128.pow(DECIMALS as u32);

/// An intermediate sum. A whole number is kept as an integer even if it was added up from floats, because a large float
/// loses its last digits, and increments with them.
#[derive(Debug, Clone, Copy)]
enum Total {
    Int(i128),
    Float(f64),
}

impl From<Number> for Total {
    fn from(number: Number) -> Self {
        match number {
            Number::Int(value) => Self::Int(value.into()),
            Number::Float(value) => Self::Float(value),
        }
    }
}

impl Total {
    /// Adds floats as the decimal numbers that they print as, so that 0.1 + 0.2 is 0.3, 1 - 1.1 is -0.1, and rounding
    /// errors do not accumulate. Redis gets the same results from the extra precision of `long double`.
    fn plus(self, other: Self) -> Self {
        match (self, other) {
            (Self::Int(a), Self::Int(b)) => return Self::Int(a.saturating_add(b)),
            (Self::Int(0), sum) | (sum, Self::Int(0)) => return sum,
            _ => {}
        }
        let units = self.units().zip(other.units());
        match units.and_then(|(a, b)| a.checked_add(b)) {
            Some(sum) if sum % ONE == 0 && i64::try_from(sum / ONE).is_ok() => Self::Int(sum / ONE),
            Some(sum) => {
                let text = format!("{sum}e-{DECIMALS}");
                Self::Float(text.parse().unwrap_or(f64::NAN))
            }
            None => Self::Float(self.float() + other.float()),
        }
    }

    fn minus(self, other: Self) -> Self {
        self.plus(match other {
            Self::Int(value) => Self::Int(-value),
            Self::Float(value) => Self::Float(-value),
        })
    }

    /// Returns the number in units of the 17th decimal, or `None` if it has more decimals or is too large.
    fn units(self) -> Option<i128> {
        let value = match self {
            Self::Int(value) => return value.checked_mul(ONE),
            Self::Float(value) => value,
        };
        let text = value.to_string();
        let (whole, decimals) = text.split_once('.').unwrap_or((&text, ""));
        if decimals.len() > DECIMALS || whole.len() > 20 {
            return None;
        }
        format!("{whole}{decimals:0<DECIMALS$}").parse().ok()
    }

    fn float(self) -> f64 {
        match self {
            Self::Int(sum) => sum as f64,
            Self::Float(sum) => sum,
        }
    }
}

fn float_of(number: Number) -> f64 {
    Total::from(number).float()
}

/// One contribution as a reader counts it: `sum - removed`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Share {
    pub(crate) origin: Origin,
    pub(crate) sum: Number,
    pub(crate) removed: Number,
}

impl Share {
    pub(crate) fn of(origin: OriginIndex, entry: &Entry, origins: &Origins) -> Self {
        Self {
            origin: origins.named(origin),
            sum: entry.sum,
            removed: entry.removed_sum,
        }
    }
}

/// Adds all shares to the base, in the order of their origins. Returns `None` if the base is not a number, which hides
/// the contributions.
fn total(kind: Kind, base: Option<&[u8]>, shares: &mut [Share]) -> Option<Number> {
    let base = match base {
        None => Total::Int(0),
        Some(value) => parse_number(kind, value)?.into(),
    };
    shares.sort_by_key(|share| share.origin);
    let mut sum = Total::Int(0);
    for share in shares {
        sum = sum.plus(Total::from(share.sum).minus(share.removed.into()));
    }
    let value = match base.plus(sum) {
        Total::Int(value) => {
            let low = i128::from(i64::MIN);
            let high = i128::from(i64::MAX);
            Number::Int(value.clamp(low, high) as i64)
        }
        Total::Float(value) => Number::Float(value),
    };
    Some(match (kind, value) {
        (Kind::Zset, value) => {
            let score = float_of(value);
            Number::Float(if score.is_nan() { 0.0 } else { score })
        }
        (_, value) => value,
    })
}

/// Parses the stored bytes of an element as a number: a score for sorted sets, text otherwise.
pub(crate) fn parse_number(kind: Kind, value: &[u8]) -> Option<Number> {
    if kind == Kind::Zset {
        return value
            .try_into()
            .ok()
            .map(|bytes| Number::Float(f64::from_le_bytes(bytes)));
    }
    let value = if kind == Kind::Json {
        split_json(value).1
    } else {
        value
    };
    let float = |value| number::parse_decimal(value).filter(|value| value.is_finite());
    let int = number::parse_i64(value).map(Number::Int);
    int.or_else(|| float(value).map(Number::Float))
}

/// Encodes a number as the value of an element: eight bytes of score for sorted sets, text otherwise.
pub(crate) fn value_of(kind: Kind, number: Number) -> Vec<u8> {
    match kind {
        Kind::Zset => float_of(number).to_le_bytes().to_vec(),
        Kind::Json => json_number(&[], number),
        _ => number.to_text(),
    }
}

/// Splits a value of a document into its place among the members of an object, and its text. A number that has only
/// contributions left comes last.
pub fn split_json(value: &[u8]) -> (u64, &[u8]) {
    let mut reader = Reader::new(value);
    let place = reader.varint("place");
    place.map_or((u64::MAX, &[]), |place| (place, reader.rest()))
}

/// Encodes a number that replaces the value `old` of a document. A float keeps its point or exponent.
pub fn json_number(old: &[u8], number: Number) -> Vec<u8> {
    let text = match number {
        Number::Int(value) => value.to_string(),
        Number::Float(value) => format!("{:?}", value.clamp(f64::MIN, f64::MAX)),
    };
    let mut out = Vec::new();
    put_varint(&mut out, split_json(old).0);
    out.extend_from_slice(text.as_bytes());
    out
}

/// Numeric value of a cell's visible content.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Amount {
    /// The cell has no visible content, which counts as zero.
    Absent,
    /// A number.
    Number(Number),
    /// The content is not a number.
    Other,
}

/// A cell's visible content: the value that wins, and the contributions that count.
#[derive(Debug, Default)]
pub(crate) struct Parts<'a> {
    pub(crate) value: Option<Cow<'a, [u8]>>,
    pub(crate) shares: SmallVec<Share, 2>,
}

impl<'a> Parts<'a> {
    /// Creates the parts of a value without contributions.
    pub(crate) fn of(value: Option<Cow<'a, [u8]>>) -> Self {
        Self {
            value,
            shares: SmallVec::new(),
        }
    }

    /// Returns the visible value.
    pub(crate) fn shown(mut self, kind: Kind) -> Option<Cow<'a, [u8]>> {
        if self.shares.is_empty() {
            return self.value;
        }
        match total(kind, self.value.as_deref(), &mut self.shares) {
            Some(number) if kind == Kind::Json => Some(Cow::Owned(self.as_json(number))),
            Some(number) => Some(Cow::Owned(value_of(kind, number))),
            None => self.value,
        }
    }

    /// Encodes the total of a number in a document, which is a float if any of its parts is one.
    fn as_json(&self, total: Number) -> Vec<u8> {
        let base = self.value.as_deref().unwrap_or_default();
        let sums = self.shares.iter().map(|share| share.sum);
        let mut parts = sums.chain(parse_number(Kind::Json, base));
        if !parts.any(|part| matches!(part, Number::Float(_))) {
            return json_number(base, total);
        }
        // Sums that overflow in both directions have no total.
        let total = Some(float_of(total)).filter(|total| !total.is_nan());
        json_number(base, Number::Float(total.unwrap_or(0.0)))
    }

    /// Returns the numeric value without formatting it.
    pub(crate) fn amount(mut self, kind: Kind) -> Amount {
        if self.shares.is_empty() {
            let Some(value) = self.value else {
                return Amount::Absent;
            };
            return parse_number(kind, &value).map_or(Amount::Other, Amount::Number);
        }
        match total(kind, self.value.as_deref(), &mut self.shares) {
            Some(Number::Float(value)) if kind != Kind::Zset => Amount::Number(whole(value)),
            Some(number) => Amount::Number(number),
            None => Amount::Other,
        }
    }
}

/// Converts a float that prints as an integer to an integer.
fn whole(value: f64) -> Number {
    number::whole(value).map_or(Number::Float(value), Number::Int)
}

impl Number {
    /// Converts to a float.
    pub fn as_float(self) -> f64 {
        float_of(self)
    }

    /// Returns the sum, or `None` if it overflows 64 bits or is not finite.
    pub fn checked_add(self, delta: Self) -> Option<Self> {
        if let (Self::Int(a), Self::Int(b)) = (self, delta) {
            return a.checked_add(b).map(Self::Int);
        }
        match Total::from(self).plus(delta.into()) {
            Total::Int(sum) => i64::try_from(sum).ok().map(Self::Int),
            Total::Float(sum) => sum.is_finite().then_some(Self::Float(sum)),
        }
    }

    /// Returns the difference, or `None` if it overflows 64 bits or is not finite.
    pub(crate) fn checked_sub(self, other: Self) -> Option<Self> {
        self.checked_add(match other {
            Self::Int(value) => Self::Int(value.checked_neg()?),
            Self::Float(value) => Self::Float(-value),
        })
    }

    /// Returns the text that Redis prints: integers plainly, floats with at most 17 decimals, without
    /// exponent and trailing zeros.
    pub fn to_text(self) -> Vec<u8> {
        match self {
            Self::Int(value) => value.to_string(),
            Self::Float(value) => number::plain(value),
        }
        .into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_proto::{Epoch, ServerId};

    /// Adds numbers one after another, and prints the sum.
    fn added(numbers: &[Number]) -> String {
        let sum = numbers
            .iter()
            .copied()
            .reduce(|sum, next| sum.checked_add(next).unwrap());
        String::from_utf8(sum.unwrap().to_text()).unwrap()
    }

    #[test]
    fn floats_are_added_as_the_decimals_that_they_print_as() {
        let floats = |numbers: &[f64]| {
            added(
                &numbers
                    .iter()
                    .copied()
                    .map(Number::Float)
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(floats(&[10.5, 0.1]), "10.6");
        assert_eq!(floats(&[0.1, 0.2]), "0.3");
        assert_eq!(floats(&[1.0, -1.1]), "-0.1");
        assert_eq!(floats(&[1e300, 1.0]), format!("1{}", "0".repeat(300)));
        let tenths: Vec<f64> = std::iter::repeat_n(0.1, 10_000).collect();
        assert_eq!(floats(&tenths), "1000");
    }

    #[test]
    fn a_counter_that_floats_were_added_to_counts_to_the_last_digit() {
        let (half, one) = (Number::Float(0.5), Number::Int(1));
        let large = Number::Int(9_007_199_254_740_993);
        assert_eq!(added(&[half, half, large, one, one]), "9007199254740996");
        let large = Number::Float(1e17);
        assert_eq!(added(&[large, one, one]), "100000000000000002");
    }

    #[test]
    fn sums_do_not_depend_on_the_order_in_which_origins_became_known() {
        let share = |server_id, sum| Share {
            origin: Origin {
                server_id: ServerId(server_id),
                epoch: Epoch::NONE,
                incarnation: 0,
            },
            sum: Number::Float(sum),
            removed: Number::Int(0),
        };
        let (a, b, c) = (share(1, 1e16), share(2, 1.0), share(3, -1e16));
        let sum = |mut shares: [Share; 3]| total(Kind::Hash, Some(b"0.5"), &mut shares);
        assert_ne!(
            f64::to_bits(1e16 + 1.0 - 1e16),
            f64::to_bits(1e16 - 1e16 + 1.0),
            "the order matters for these"
        );
        let expected = sum([a, b, c]);
        for other in [[a, c, b], [b, a, c], [b, c, a], [c, a, b], [c, b, a]] {
            assert_eq!(sum(other), expected);
        }
    }

    #[test]
    fn a_later_run_replaces_an_earlier_one_and_removals_join_by_maximum() {
        let first = Entry::new(1, 4, Number::Int(9), 4);
        let second = Entry::new(6, 6, Number::Int(2), 6);
        assert_eq!(first.join(&second), second);
        let mut removed = Entry::new(1, 2, Number::Int(5), 2);
        let by = Dot {
            origin: OriginIndex(1),
            sequence: 7,
        };
        removed.remove(1, 2, Number::Int(5), by);
        let joined = removed.join(&first);
        assert_eq!(
            (joined.sum, joined.removed_sum),
            (Number::Int(9), Number::Int(5))
        );
        assert_eq!(joined, first.join(&removed));
        removed.remove(3, 9, Number::Int(5), by);
        assert_eq!(removed.removed_sequence, 2);
    }
}
