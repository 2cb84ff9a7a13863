//! Parses numeric arguments and options, with the error messages of Redis.

use crate::refusal::Refusal;
use tandem_proto::number;

/// Reads an integer.
pub(crate) fn integer(text: &[u8]) -> Result<i64, Refusal> {
    number::parse_i64(text).ok_or(Refusal::NotInteger)
}

/// Parses an integer in the inclusive range from `min` to `max`.
pub(crate) fn integer_between(text: &[u8], min: i64, max: i64) -> Result<i64, Refusal> {
    let value = integer(text)?;
    if value < min || value > max {
        return Err(Refusal::OutOfBounds { min, max });
    }
    Ok(value)
}

/// Error for a negative count.
pub(crate) const POSITIVE: &str = "value is out of range, must be positive";
/// Error for an invalid number of keys.
pub(crate) const NUMKEYS: &str = "numkeys should be greater than 0";

/// Parses an integer of at least `min`. Fails with `message` otherwise.
pub(crate) fn integer_from(
    min: usize,
    text: &[u8],
    message: &'static str,
) -> Result<usize, Refusal> {
    let value = number::parse_i64(text).and_then(|value| usize::try_from(value).ok());
    value
        .filter(|value| *value >= min)
        .ok_or(Refusal::Message(message))
}

/// Reads a float.
pub(crate) fn float(text: &[u8]) -> Result<f64, Refusal> {
    number::parse_f64(text).ok_or(Refusal::NotFloat)
}

/// Whether an option equals this word, ignoring case.
pub(crate) fn is(option: &[u8], word: &str) -> bool {
    option.eq_ignore_ascii_case(word.as_bytes())
}

/// Returns the meaning of an option among these keywords, ignoring case.
pub(crate) fn keyword<T, const N: usize>(option: &[u8], keywords: [(&str, T); N]) -> Option<T> {
    let found = keywords.into_iter().find(|(word, _)| is(option, word));
    found.map(|(_, meaning)| meaning)
}

/// Converts a limit in which 0 stands for no limit.
pub(crate) fn or_unlimited(limit: usize) -> usize {
    if limit == 0 { usize::MAX } else { limit }
}
