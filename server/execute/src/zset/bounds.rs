//! Bounds of ranges by score and by name.

use crate::refusal::Refusal;
use std::ops::Range;
use tandem_merge::{Bounds, Elements};
use tandem_proto::number::parse_f64;

/// A range by score. Either end is exclusive with a `(` before it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Scores {
    min: (f64, bool),
    max: (f64, bool),
}

impl Scores {
    /// Creates a range that includes `min` and excludes `max`.
    pub(crate) fn half_open(min: f64, max: f64) -> Self {
        Self {
            min: (min, false),
            max: (max, true),
        }
    }

    /// Reads `min max`.
    pub(crate) fn parse(min: &[u8], max: &[u8]) -> Result<Self, Refusal> {
        let bound = |text: &[u8]| match text {
            [b'(', text @ ..] => number(text).map(|number| (number, true)),
            text => number(text).map(|number| (number, false)),
        };
        let (min, max) = bound(min)
            .zip(bound(max))
            .ok_or(Refusal::Message("min or max is not a float"))?;
        Ok(Self { min, max })
    }

    pub(crate) fn bounds(self) -> Bounds {
        Bounds::Scores(self.min.0, self.max.0)
    }

    fn is_too_low(self, score: f64) -> bool {
        let (min, is_exclusive) = self.min;
        score < min || is_exclusive && score <= min
    }

    fn is_too_high(self, score: f64) -> bool {
        let (max, is_exclusive) = self.max;
        score > max || is_exclusive && score >= max
    }

    pub(crate) fn contains(self, score: f64) -> bool {
        !self.is_too_low(score) && !self.is_too_high(score)
    }

    /// The indexes of the members in this range.
    pub(crate) fn find(self, elements: &Elements<'_>) -> Range<usize> {
        let ((min, excludes_min), (max, excludes_max)) = (self.min, self.max);
        let start = elements.count_below(min, excludes_min);
        let end = elements.count_below(max, !excludes_max);
        start..end.max(start)
    }
}

/// Parses a number like C's `strtod`, which skips leading white space and returns 0 for empty text.
fn number(text: &[u8]) -> Option<f64> {
    if text.is_empty() {
        return Some(0.0);
    }
    let text = std::str::from_utf8(text).ok()?;
    let text = text.trim_start_matches(|one| matches!(one, ' ' | '\t'..='\r'));
    // Unlike a score, a bound may overflow or underflow.
    let number = parse_f64(text.as_bytes()).or_else(|| text.parse().ok())?;
    (!number.is_nan()).then_some(number)
}

/// One end of a range by name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NameBound<'a> {
    /// `-`: before all names.
    Lowest,
    /// `+`: after all names.
    Highest,
    /// `[name`
    Inclusive(&'a [u8]),
    /// `(name`
    Exclusive(&'a [u8]),
}

/// A lexicographical range, for members with equal scores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Names<'a> {
    min: NameBound<'a>,
    max: NameBound<'a>,
}

impl<'a> Names<'a> {
    /// Reads `min max`.
    pub(crate) fn parse(min: &'a [u8], max: &'a [u8]) -> Result<Self, Refusal> {
        let bound = |text: &'a [u8]| match text {
            b"-" => Some(NameBound::Lowest),
            b"+" => Some(NameBound::Highest),
            [b'[', name @ ..] => Some(NameBound::Inclusive(name)),
            [b'(', name @ ..] => Some(NameBound::Exclusive(name)),
            _ => None,
        };
        let (min, max) = bound(min)
            .zip(bound(max))
            .ok_or(Refusal::Message("min or max not valid string range item"))?;
        Ok(Self { min, max })
    }

    /// The indexes of the members in this range.
    pub(crate) fn find(self, elements: &Elements<'_>) -> Range<usize> {
        let start = elements.partition_point(|name, _| match self.min {
            NameBound::Lowest => false,
            NameBound::Highest => true,
            NameBound::Inclusive(min) => name < min,
            NameBound::Exclusive(min) => name <= min,
        });
        let end = elements.partition_point(|name, _| match self.max {
            NameBound::Lowest => false,
            NameBound::Highest => true,
            NameBound::Inclusive(max) => name <= max,
            NameBound::Exclusive(max) => name < max,
        });
        start..end.max(start)
    }
}
