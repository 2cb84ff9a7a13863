//! Hexadecimal floats, as `%a` writes them in C and `%h` in OCaml: `-0x1.8p+3` is -12.

/// Binary exponent of the smallest positive float.
const EXPONENT_MIN: i64 = -1074;

/// Parses a hexadecimal float. Rejects overflow and underflow to zero.
#[cold]
pub(super) fn parse(text: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(text).ok()?;
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let number = unsigned.strip_prefix('0')?.strip_prefix(['x', 'X'])?;
    let (digits, power) = number.split_once(['p', 'P']).unwrap_or((number, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let mut exponent = i64::from(power.parse::<i32>().ok()?) - 4 * fraction.len() as i64;
    let mut mantissa = 0u64;
    for digit in whole.chars().chain(fraction.chars()) {
        let digit = u64::from(digit.to_digit(16)?);
        if let Some(shifted) = mantissa.checked_mul(16) {
            mantissa = shifted + digit;
        } else {
            // Further digits can only break a tie in rounding.
            mantissa |= u64::from(digit != 0);
            exponent += 4;
        }
    }
    let size = nearest(mantissa, exponent)?;
    Some(if text.starts_with('-') { -size } else { size })
}

/// Rounds `mantissa` times 2 to the power of `exponent` to a float, with ties to even.
fn nearest(mantissa: u64, exponent: i64) -> Option<f64> {
    if mantissa == 0 {
        return Some(0.0);
    }
    let excess_bits = (mantissa.ilog2() + 1).saturating_sub(f64::MANTISSA_DIGITS);
    let dropped_bits = i64::from(excess_bits).max(EXPONENT_MIN - exponent);
    let unit = 1u128.checked_shl(u32::try_from(dropped_bits).ok()?)?;
    let kept = u128::from(mantissa) / unit;
    let rest = u128::from(mantissa) % unit;
    let rounded = kept + u128::from(2 * rest + kept % 2 > unit);
    let scale = i32::try_from(exponent + dropped_bits).ok()?;
    // Two factors, because `powi` does not reach the smallest powers.
    let value = rounded as f64 * 2f64.powi(scale / 2) * 2f64.powi(scale - scale / 2);
    (value.is_finite() && value > 0.0).then_some(value)
}
