//! Parses requests, both RESP arrays and inline commands, into ranges of the input buffer. Arrays are not copied.
//!
//! The parser keeps no state between calls: an incomplete request is parsed again from its first byte.
//! [`Parsed::Incomplete`] therefore gives a lower bound for the size of the request. If the caller waits for that many
//! bytes, the total work is linear.

mod inline;
mod request;

pub use request::{Args, ArgsView, Limits, Parsed};

use crate::error::ProtocolError;
use request::is_http_name;

/// Shortest form of an argument on the wire: `$0\r\n\r\n`.
const ARGUMENT_BYTES_MIN: usize = 6;
/// Maximum number of digits in a length or count. The largest limit has fewer.
const HEADER_DIGITS_MAX: usize = 18;
/// Maximum number of ranges that a header alone reserves. More are allocated as the arguments arrive.
const RESERVE_MAX: usize = 1024;

/// Parses the request at the start of `buf` into `args`.
///
/// After an error, `args` is invalid and the connection must be closed.
#[inline]
pub fn parse_command(
    buf: &[u8],
    limits: &Limits,
    args: &mut Args,
) -> Result<Parsed, ProtocolError> {
    args.clear();
    match buf.first() {
        None => Ok(Parsed::Incomplete { need: 1 }),
        Some(b'*') => parse_array(buf, limits, args),
        Some(_) => inline::parse(buf, limits, args),
    }
}

fn parse_array(buf: &[u8], limits: &Limits, args: &mut Args) -> Result<Parsed, ProtocolError> {
    let (count, mut at) = match header(buf, 1) {
        Header::Value { value, next } if value <= limits.args_max => (value, next),
        Header::Negative { next } => return Ok(Parsed::Complete { consumed: next }),
        Header::Incomplete => {
            return Ok(Parsed::Incomplete {
                need: buf.len() + 1,
            });
        }
        Header::Value { .. } if limits.unauthenticated => {
            return Err(ProtocolError::UnauthenticatedMultibulkLength);
        }
        Header::Value { value, .. } if i32::try_from(value).is_ok() => {
            let args_max = limits.args_max;
            return Err(ProtocolError::TooManyArguments { args_max });
        }
        Header::Value { .. } | Header::Invalid => {
            return Err(ProtocolError::InvalidMultibulkLength);
        }
    };
    args.ranges.reserve(count.min(RESERVE_MAX));
    for following in (0..count).rev() {
        match buf.get(at) {
            Some(b'$') => {}
            None => return incomplete(at + (following + 1) * ARGUMENT_BYTES_MIN),
            Some(&got) => return Err(ProtocolError::ExpectedDollar { got }),
        }
        let (length, start) = match header(buf, at + 1) {
            Header::Value { value, next } if value <= limits.bulk_bytes_max => (value, next),
            Header::Incomplete => {
                return incomplete((at + (following + 1) * ARGUMENT_BYTES_MIN).max(buf.len() + 1));
            }
            Header::Value { .. } if limits.unauthenticated => {
                return Err(ProtocolError::UnauthenticatedBulkLength);
            }
            Header::Value { .. } | Header::Negative { .. } | Header::Invalid => {
                return Err(ProtocolError::InvalidBulkLength);
            }
        };
        // NOTE: as in Redis, the two bytes after an argument are skipped, not compared with \r\n.
        let end = start + length + 2;
        if end > buf.len() {
            return incomplete(end + following * ARGUMENT_BYTES_MIN);
        }
        if end > u32::MAX as usize {
            return Err(ProtocolError::RequestTooBig);
        }
        args.ranges.push((start as u32, length as u32));
        at = end;
    }
    if count > 0 && is_http_name(args.get(buf, 0)) {
        return Err(ProtocolError::HttpRequest);
    }
    Ok(Parsed::Complete { consumed: at })
}

#[cold]
fn incomplete(need: usize) -> Result<Parsed, ProtocolError> {
    if need > u32::MAX as usize {
        return Err(ProtocolError::RequestTooBig);
    }
    Ok(Parsed::Incomplete { need })
}

/// The result of parsing a count or length. `next` is the offset after its line ending.
enum Header {
    Value { value: usize, next: usize },
    Negative { next: usize },
    Incomplete,
    Invalid,
}

/// Parses the number at `at` as strictly as `string2ll` in Redis: without `+`, whitespace or leading zeros.
#[inline(always)]
#[expect(
    clippy::inline_always,
    reason = "two calls, both in the loop that every request runs"
)]
fn header(buf: &[u8], at: usize) -> Header {
    let mut value = 0usize;
    let mut next = at;
    loop {
        let Some(&byte) = buf.get(next) else {
            return Header::Incomplete;
        };
        let digit = byte.wrapping_sub(b'0');
        if digit <= 9 {
            value = value.wrapping_mul(10).wrapping_add(usize::from(digit));
            next += 1;
            if next - at > HEADER_DIGITS_MAX {
                return Header::Invalid;
            }
            continue;
        }
        if byte != b'\r' || next == at {
            return negative(buf, at);
        }
        if buf[at] == b'0' && next - at > 1 {
            return Header::Invalid;
        }
        return match buf.get(next + 1) {
            Some(b'\n') => Header::Value {
                value,
                next: next + 2,
            },
            None => Header::Incomplete,
            Some(_) => Header::Invalid,
        };
    }
}

#[cold]
fn negative(buf: &[u8], at: usize) -> Header {
    if buf.get(at) != Some(&b'-') {
        return Header::Invalid;
    }
    match buf.get(at + 1) {
        None => return Header::Incomplete,
        Some(b'1'..=b'9') => {}
        Some(_) => return Header::Invalid,
    }
    match header_digits(buf, at + 1) {
        Some(end) if end - at > HEADER_DIGITS_MAX => Header::Invalid,
        None => Header::Incomplete,
        Some(end) => match (buf[end], buf.get(end + 1)) {
            (b'\r', Some(b'\n')) => Header::Negative { next: end + 2 },
            (b'\r', None) => Header::Incomplete,
            _ => Header::Invalid,
        },
    }
}

/// Returns the offset of the first byte from `at` that is not a digit.
fn header_digits(buf: &[u8], at: usize) -> Option<usize> {
    let length = buf[at..]
        .iter()
        .take(HEADER_DIGITS_MAX + 1)
        .position(|b| !b.is_ascii_digit());
    match length {
        Some(length) => Some(at + length),
        None if buf.len() - at > HEADER_DIGITS_MAX => Some(at + HEADER_DIGITS_MAX),
        None => None,
    }
}

#[cfg(test)]
mod tests;
