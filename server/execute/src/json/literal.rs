//! Decodes the strings and numbers in a path. One that would not mean exactly what it says is refused, with the reason.

use super::value::{Value, number};
use std::str::Chars;
use tandem_merge::Number;

/// From this magnitude on, floats lack some integers.
const EXACT_MAX: f64 = (1u64 << f64::MANTISSA_DIGITS) as f64;

/// The reason why a literal is refused.
pub(super) type Problem = &'static str;

/// The purpose of a string.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// A name or a value.
    Text,
    /// A regular expression, which also keeps its own escapes, such as `\d`.
    Pattern,
}

/// Decodes an escape (RFC 9535, section 2.3.1.1) that begins after its backslash, in a string that ends with `quote`.
pub(super) fn unescape(
    input: &mut Chars<'_>,
    quote: char,
    usage: Usage,
    out: &mut String,
) -> Result<(), Problem> {
    let decoded = match input.next().ok_or("the string has no end")? {
        'b' if usage == Usage::Pattern => {
            return Err(r"write \\b for a word boundary, or \u0008 for a backspace");
        }
        'b' => '\u{8}',
        'f' => '\u{c}',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'u' => code_point(input).ok_or(r"\u needs four hex digits, and a surrogate its pair")?,
        next if next == quote || matches!(next, '/' | '\\') => next,
        next if usage == Usage::Pattern => {
            out.push('\\');
            next
        }
        _ => return Err(r"unknown escape; write \\ for a backslash"),
    };
    out.push(decoded);
    Ok(())
}

/// Reads the digits of `\uXXXX`, and the second escape of a surrogate pair.
fn code_point(input: &mut Chars<'_>) -> Option<char> {
    let first = code_unit(input)?;
    if let Some(character) = char::from_u32(first.into()) {
        return Some(character);
    }
    *input = input.as_str().strip_prefix("\\u")?.chars();
    char::decode_utf16([first, code_unit(input)?]).next()?.ok()
}

fn code_unit(input: &mut Chars<'_>) -> Option<u16> {
    let mut unit = 0;
    for _ in 0..4 {
        unit = unit * 16 + input.next()?.to_digit(16)?;
    }
    u16::try_from(unit).ok()
}

/// Checks that a number has not become another one when `word` was parsed. The usual rounding of fractions is fine.
pub(super) fn check_exact(word: &str, value: &Value) -> Result<(), Problem> {
    let Some(Number::Float(float)) = number(value.head()) else {
        return Ok(());
    };
    let mantissa = word.split(['e', 'E']).next().unwrap_or(word);
    if float == 0.0 && mantissa.contains(|digit| matches!(digit, '1'..='9')) {
        return Err("the number is too close to zero for a float");
    }
    let is_kept = value.head() == word.as_bytes();
    if is_kept || mantissa != word || float.abs() < EXACT_MAX {
        return Ok(());
    }
    let (whole, fraction) = word.split_once('.').unwrap_or((word, ""));
    if whole == format!("{float:.0}") && fraction.bytes().all(|digit| digit == b'0') {
        return Ok(());
    }
    Err("the number has more digits than a float; write it with an exponent to round it")
}
