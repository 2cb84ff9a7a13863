//! Converts and formats floats as C does, which Lua libraries rely on.

use crate::decimal::Decimal;
use std::iter::repeat_n;

/// Converts a number like a C cast on x86-64: values out of range become `i64::MIN`.
pub(crate) fn truncate(number: f64) -> i64 {
    let min = i64::MIN as f64;
    if (min..-min).contains(&number) {
        number as i64
    } else {
        i64::MIN
    }
}

/// Appends a number as Redis 8 passes it to a command: an integer up to 2^62 in full, and any other in a short form.
pub(crate) fn write_argument(value: f64, out: &mut Vec<u8>) {
    let mut buffer = itoa::Buffer::new();
    let integer = truncate(value);
    let size = integer.unsigned_abs();
    if (size as f64).to_bits() == value.abs().to_bits() && size <= 1 << 62 {
        return out.extend_from_slice(buffer.format(integer).as_bytes());
    }
    if !value.is_finite() {
        return write_general(value, 1, out);
    }
    if value < 0.0 {
        out.push(b'-');
    }
    let Decimal { digits, exponent } = Decimal::of(value.abs());
    let digits = buffer.format(digits).as_bytes();
    let magnitude = exponent + digits.len() as i32 - 1;
    let places = exponent.unsigned_abs() as usize;
    if (0..8).contains(&exponent) {
        out.extend_from_slice(digits);
        out.extend(repeat_n(b'0', places));
    } else if exponent < 0 && (places < 7 || magnitude.abs() < 4) {
        out.extend(repeat_n(b'0', (places + 1).saturating_sub(digits.len())));
        out.extend_from_slice(digits);
        out.insert(out.len() - places, b'.');
    } else {
        out.push(digits[0]);
        if digits.len() > 1 {
            out.push(b'.');
            out.extend_from_slice(&digits[1..]);
        }
        out.extend_from_slice(if magnitude < 0 { b"e-" } else { b"e+" });
        out.extend_from_slice(buffer.format(magnitude.abs()).as_bytes());
    }
}

/// Appends a float with this many significant digits, like `%.*g`.
pub(crate) fn write_general(value: f64, digits: u32, out: &mut Vec<u8>) {
    let integer = truncate(value);
    if (integer as f64).to_bits() == value.to_bits() && integer.unsigned_abs() < 10u64.pow(digits) {
        out.extend_from_slice(itoa::Buffer::new().format(integer).as_bytes());
    } else {
        out.extend_from_slice(general(value, digits as usize).as_bytes());
    }
}

/// Like [`write_general`], as a string.
pub(crate) fn general(value: f64, digits: usize) -> String {
    if !value.is_finite() {
        let sign = if value.is_sign_negative() { "-" } else { "" };
        let name = if value.is_nan() { "nan" } else { "inf" };
        return format!("{sign}{name}");
    }
    let scientific = format!("{value:.*e}", digits - 1);
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    if exponent < -4 || exponent >= digits as i32 {
        let sign = if exponent < 0 { '-' } else { '+' };
        return format!("{}e{sign}{:02}", trimmed(mantissa), exponent.abs());
    }
    let decimals = (digits as i32 - 1 - exponent) as usize;
    trimmed(&format!("{value:.decimals$}")).to_owned()
}

/// Removes trailing zeros from the fraction.
fn trimmed(text: &str) -> &str {
    if text.contains('.') {
        text.trim_end_matches('0').trim_end_matches('.')
    } else {
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn argument(value: f64) -> String {
        let mut out = Vec::new();
        write_argument(value, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn arguments_are_written_as_redis_8_writes_them() {
        let texts = "19.99 -1.1 0.000001 1e-7 0.30000000000000004 1.23451234567e+4 100000000000000000 \
            4611686018427387904 9223372036854776000 1e+19 5e-324 1.7976931348623157e+308 -inf";
        for text in texts.split(' ') {
            assert_eq!(argument(text.parse().unwrap()), text);
        }
        assert_eq!(argument(-0.0), "0");
    }

    #[test]
    fn an_argument_is_parsed_as_the_same_float() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..100_000 {
            let bits = random.u64(1..=f64::MAX.to_bits());
            let text = argument(f64::from_bits(bits));
            assert_eq!(text.parse().map(f64::to_bits), Ok(bits), "{text}");
        }
    }

    #[test]
    fn floats_are_written_as_c_writes_them() {
        for (value, digits, text) in [
            (0.0, 17, "0"),
            (-0.0, 17, "-0"),
            (1.0, 17, "1"),
            (0.1, 17, "0.10000000000000001"),
            (0.1, 14, "0.1"),
            (9_007_199_254_740_991.0, 17, "9007199254740991"),
            (1e17, 17, "1e+17"),
            (1e16, 17, "10000000000000000"),
            (1e14, 14, "1e+14"),
            (123_456.789, 14, "123456.789"),
            (0.000_1, 14, "0.0001"),
            (0.000_012_5, 14, "1.25e-05"),
            (-2.5e-300, 14, "-2.5e-300"),
            (f64::INFINITY, 14, "inf"),
            (f64::NEG_INFINITY, 14, "-inf"),
        ] {
            let mut out = Vec::new();
            write_general(value, digits, &mut out);
            assert_eq!(out, text.as_bytes(), "{text}");
        }
    }
}
