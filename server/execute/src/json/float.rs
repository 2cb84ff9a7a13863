//! Reads and prints the floats of JSON text.

use serde::Serialize;

/// Appends a finite `f32` or `f64` as Redis prints it: with the fewest digits that identify it, and with a point or an
/// exponent.
pub(super) fn write(number: impl Serialize, out: &mut Vec<u8>) {
    let start = out.len();
    // Writing to a vector cannot fail.
    serde_json::to_writer(&mut *out, &number).ok();
    // An exponent has at most three digits.
    let tail = start.max(out.len().saturating_sub(4));
    if let Some(sign) = out[tail..].iter().position(|byte| *byte == b'+') {
        out.remove(tail + sign);
    }
}

/// Returns the nearest float to a value that is any number.
pub(super) fn nearest(text: &[u8]) -> Option<f64> {
    if !matches!(text.first(), Some(b'-' | b'0'..=b'9')) {
        return None;
    }
    str::from_utf8(text).ok()?.parse().ok()
}

/// Returns a value that is a number with a point or an exponent.
pub(super) fn read(text: &[u8]) -> Option<f64> {
    nearest(text).filter(|_| text.iter().any(|byte| matches!(byte, b'.' | b'e')))
}
