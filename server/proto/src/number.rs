//! Parses and formats numbers exactly like Redis.
//!
//! ```text
//! form                     read by          written by
//! integer                  parse_i64        itoa
//! float, shortest digits   parse_f64        shortest     scores, coordinates, RESP3 doubles
//! float, plain decimals    parse_f64        plain        INCRBYFLOAT, HINCRBYFLOAT
//! ```

mod hexadecimal;

/// Longest float that is parsed, in bytes (`MAX_LONG_DOUBLE_CHARS` in Redis).
const FLOAT_BYTES_MAX: usize = 5 * 1024;
/// Range in which [`shortest`] writes no exponent. Redis writes whole numbers up to 2^62 as integers.
const WITHOUT_EXPONENT: std::ops::RangeInclusive<f64> = 1e-17..=(1u64 << 62) as f64;
/// Maximum number of decimals that [`plain`] writes (`LD_STR_HUMAN` in Redis).
pub const DECIMALS: usize = 17;

/// Parses an integer like `string2ll` in Redis, which rejects `+`, whitespace, leading zeros and `-0`.
#[inline]
pub fn parse_i64(text: &[u8]) -> Option<i64> {
    let (is_negative, digits) = match text {
        [b'0'] => return Some(0),
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    if !matches!(digits.first(), Some(b'1'..=b'9')) || digits.len() > 19 {
        return None;
    }
    let mut value = 0u64;
    for byte in digits {
        let digit = byte.wrapping_sub(b'0');
        if digit > 9 {
            return None;
        }
        // 19 digits stay below 10^19, which a u64 holds.
        value = value * 10 + u64::from(digit);
    }
    if is_negative {
        0i64.checked_sub_unsigned(value)
    } else {
        i64::try_from(value).ok()
    }
}

/// Parses a scan cursor like `strtoul` in C: a sign is allowed, and the empty text is 0.
pub fn parse_cursor(text: &[u8]) -> Option<u64> {
    let (is_negative, digits) = match text {
        [] => return Some(0),
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] | digits => (false, digits),
    };
    let digits = std::str::from_utf8(digits).ok()?;
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    let value: u64 = digits.parse().ok().filter(|_| is_number)?;
    Some(if is_negative {
        value.wrapping_neg()
    } else {
        value
    })
}

/// Parses a float like Redis (`strtod` without trailing text). Accepts `inf` and `infinity` in any case and with any
/// sign. Rejects `nan`, overflow and underflow to zero.
pub fn parse_f64(text: &[u8]) -> Option<f64> {
    if text.len() > FLOAT_BYTES_MAX {
        return None;
    }
    parse_decimal(text).or_else(|| hexadecimal::parse(text))
}

/// Parses a float like [`parse_f64`], but no hexadecimal one. Stored counters are read this way, because every instance
/// computes their sums, and all releases must agree on them.
pub fn parse_decimal(text: &[u8]) -> Option<f64> {
    if text.len() > FLOAT_BYTES_MAX {
        return None;
    }
    let value: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    let mantissa = text
        .split(|byte| matches!(byte, b'e' | b'E'))
        .next()
        .unwrap_or_default();
    let underflowed = value == 0.0 && mantissa.iter().any(|byte| matches!(byte, b'1'..=b'9'));
    let overflowed = value.is_infinite() && text.iter().any(u8::is_ascii_digit);
    (!value.is_nan() && !underflowed && !overflowed).then_some(value)
}

/// Converts a float to an integer; `None` if it has a fraction or does not fit into 64 bits.
pub fn whole(value: f64) -> Option<i64> {
    // 2^63 is the first float that does not fit.
    let fits = (i64::MIN as f64..-(i64::MIN as f64)).contains(&value);
    (fits && value.fract() == 0.0).then_some(value as i64)
}

/// Formats a float with the fewest digits that parse back to it, and with an exponent if it is very large or very small
/// (`1e+19`). Smaller whole numbers are written exactly.
pub fn shortest(value: f64) -> String {
    let size = value.abs();
    if value.is_finite() && value != 0.0 && !WITHOUT_EXPONENT.contains(&size) {
        let text = format!("{value:e}");
        return if size < 1.0 {
            text
        } else {
            text.replace('e', "e+")
        };
    }
    digits(value)
}

/// Formats a float without an exponent, with at most [`DECIMALS`] decimals and without trailing zeros.
pub fn plain(value: f64) -> String {
    let text = digits(value);
    let Some(point) = text.find('.').filter(|at| text.len() - at > DECIMALS + 1) else {
        return text;
    };
    let text = format!("{value:.DECIMALS$}");
    let text = text.trim_end_matches('0');
    if text.len() > point + 1 {
        text.to_owned()
    } else {
        digits(value.trunc())
    }
}

/// Formats a whole number exactly, and any other float with the fewest digits.
fn digits(value: f64) -> String {
    match whole(value) {
        Some(whole) => whole.to_string(),
        None if value.is_nan() => "nan".to_owned(),
        None => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn integers_are_read_as_strictly_as_redis_reads_them() {
        for (text, value) in [
            ("0", 0),
            ("7", 7),
            ("-7", -7),
            ("9223372036854775807", i64::MAX),
            ("-9223372036854775808", i64::MIN),
        ] {
            assert_eq!(parse_i64(text.as_bytes()), Some(value), "{text}");
        }
        for text in [
            "",
            "-",
            "+1",
            " 1",
            "1 ",
            "01",
            "00",
            "-0",
            "-01",
            "1.0",
            "1e3",
            "0x1",
            "a",
            "--1",
            "9223372036854775808",
            "-9223372036854775809",
            "18446744073709551616",
            "99999999999999999999",
        ] {
            assert_eq!(parse_i64(text.as_bytes()), None, "{text:?}");
        }
    }

    #[test]
    fn cursors_are_read_as_redis_reads_them() {
        for (text, cursor) in [
            ("", Some(0)),
            ("0", Some(0)),
            ("+07", Some(7)),
            ("18446744073709551615", Some(u64::MAX)),
            ("-1", Some(u64::MAX)),
            ("18446744073709551616", None),
            ("-", None),
            ("+-1", None),
            (" 1", None),
            ("1x", None),
        ] {
            assert_eq!(parse_cursor(text.as_bytes()), cursor, "{text:?}");
        }
    }

    #[test]
    fn floats_are_read_as_redis_reads_them() {
        for (text, value) in [
            ("0", 0.0),
            ("-0", -0.0),
            ("+1.5", 1.5),
            (".5", 0.5),
            ("5.", 5.0),
            ("1e3", 1000.0),
            ("1E-2", 0.01),
            ("0e-999", 0.0),
            ("0x10", 16.0),
            ("-0X1.8P+3", -12.0),
            ("+0x.8", 0.5),
            ("0x0p+0", 0.0),
            ("0x1.999999999999ap-4", 0.1),
            ("0x1.00000000000008", 1.0),
            ("0x1.000000000000080000001", 1.0 + f64::EPSILON),
            ("0x1.fffffffffffffp1023", f64::MAX),
            ("0x1.8p-1074", f64::from_bits(2)),
            ("inf", f64::INFINITY),
            ("+Infinity", f64::INFINITY),
            ("-INF", f64::NEG_INFINITY),
        ] {
            let read = parse_f64(text.as_bytes()).map(f64::to_bits);
            assert_eq!(read, Some(value.to_bits()), "{text}");
        }
        for text in [
            "",
            ".",
            "nan",
            "-NaN",
            " 1",
            "1 ",
            "1e",
            "1e400",
            "-1e400",
            "1e-400",
            "1,5",
            "x",
            "0x",
            "0x.",
            "0x1p",
            "0x-1",
            "0x1g",
            "0x1p1024",
            "0x1p-1075",
        ] {
            assert_eq!(parse_f64(text.as_bytes()), None, "{text:?}");
        }
    }

    #[test]
    fn floats_are_written_as_redis_writes_scores() {
        for (value, expected) in [
            (0.1 + 0.2, "0.30000000000000004"),
            (-(0.1 + 0.2), "-0.30000000000000004"),
            (0.1, "0.1"),
            (10.5 + 0.1, "10.6"),
            (5.0e3, "5000"),
            (-0.0, "0"),
            (1.0 / 3.0, "0.3333333333333333"),
            (3.0 - 1e-15, "2.999999999999999"),
            (9_007_199_254_740_993.0, "9007199254740992"),
            (10_000_000_000_000_002.0, "10000000000000002"),
            (99_999_999_999_999_984.0, "99999999999999984"),
            (1.7e18, "1700000000000000000"),
            (1e19, "1e+19"),
            (-1.5e300, "-1.5e+300"),
            (1e-5, "0.00001"),
            (1.25e-17, "0.0000000000000000125"),
            (
                -1.234_567_890_123_456_7e-17,
                "-0.000000000000000012345678901234567",
            ),
            (1e-18, "1e-18"),
            (f64::MIN_POSITIVE, "2.2250738585072014e-308"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
        ] {
            assert_eq!(shortest(value), expected);
        }
    }

    #[test]
    fn floats_are_written_as_redis_writes_sums() {
        for (value, expected) in [
            (5200.0, "5200"),
            (17_179_869_185.5, "17179869185.5"),
            (-0.0, "0"),
            (0.1, "0.1"),
            (1e-17, "0.00000000000000001"),
            (1e-20, "0"),
            (-1e-20, "0"),
            (2.5 + 1e-15, "2.500000000000001"),
            (1.234_567_890_123_456_7, "1.2345678901234567"),
            (0.012_345_678_901_234_567, "0.01234567890123457"),
            (9_223_372_036_854_774_784.0, "9223372036854774784"),
            (1e20, "100000000000000000000"),
            (f64::NEG_INFINITY, "-inf"),
        ] {
            assert_eq!(plain(value), expected);
        }
    }

    #[test]
    fn only_floats_that_fit_64_bits_are_whole_numbers() {
        for (value, expected) in [
            (-0.0, Some(0)),
            (0.5, None),
            (1e17, Some(100_000_000_000_000_000)),
            (-9_223_372_036_854_775_808.0, Some(i64::MIN)),
            (9_223_372_036_854_775_808.0, None),
            (f64::INFINITY, None),
            (f64::NAN, None),
        ] {
            assert_eq!(whole(value), expected, "{value}");
        }
    }

    proptest! {
        #[test]
        fn every_integer_reads_back(value: i64) {
            prop_assert_eq!(parse_i64(value.to_string().as_bytes()), Some(value));
        }

        #[test]
        fn every_float_reads_back(bits: u64) {
            let value = f64::from_bits(bits);
            prop_assume!(value.is_normal());
            let text = shortest(value);
            prop_assert_eq!(parse_f64(text.as_bytes()).map(f64::to_bits), Some(bits));
        }
    }
}
