//! Converts and formats floats as C does, which Lua libraries rely on.

/// Converts a number like a C cast on x86-64: values out of range become `i64::MIN`.
pub(crate) fn truncate(number: f64) -> i64 {
    let min = i64::MIN as f64;
    if (min..-min).contains(&number) {
        number as i64
    } else {
        i64::MIN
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
