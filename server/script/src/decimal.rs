//! Finds the decimal digits of a float with Grisu2 (Loitsch, "Printing Floating-Point Numbers Quickly and Accurately
//! with Integers", 2010).
//!
//! Rust's own formatting is shorter for about one float in a thousand. Redis uses Grisu2, and a script must find the
//! members that it has stored there.

use std::f64::consts::LOG10_2;

/// The cached powers of ten are 10^-348, 10^-340 and so on.
const POWER_MIN: i32 = -348;
const POWER_STEP: i32 = 8;
const POWER_COUNT: usize = 87;
static POWERS: [Binary; POWER_COUNT] = {
    let mut powers = [Binary::power_of_ten(0); POWER_COUNT];
    let mut index = 0;
    while index < POWER_COUNT {
        powers[index] = Binary::power_of_ten(POWER_MIN + POWER_STEP * index as i32);
        index += 1;
    }
    powers
};
/// The leading bit of a float's mantissa, which is not stored.
const HIDDEN_BIT: u64 = 1 << 52;

/// The number `mantissa * 2^exponent`.
#[derive(Clone, Copy)]
struct Binary {
    mantissa: u64,
    exponent: i32,
}

impl Binary {
    fn of(value: f64) -> Self {
        let stored = value.to_bits() % HIDDEN_BIT;
        let biased = (value.to_bits() / HIDDEN_BIT) as i32;
        Self {
            mantissa: if biased == 0 {
                stored
            } else {
                stored + HIDDEN_BIT
            },
            exponent: biased.max(1) - 1075,
        }
    }

    /// Calculates with 120 bits, and rounds to 64.
    const fn power_of_ten(power: i32) -> Self {
        let mut wide: u128 = 1 << 119;
        let mut exponent = -119;
        let mut steps = power.abs();
        while steps > 0 {
            if power > 0 {
                wide *= 10;
            } else {
                wide = wide * 16 / 10;
                exponent -= 4;
            }
            let excess = 8 - wide.leading_zeros();
            wide >>= excess;
            exponent += excess as i32;
            steps -= 1;
        }
        Self {
            mantissa: ((wide + (1 << 55)) >> 56) as u64,
            exponent: exponent + 56,
        }
    }
}

/// The number `digits * 10^exponent`.
pub(crate) struct Decimal {
    pub(crate) digits: u64,
    pub(crate) exponent: i32,
}

impl Decimal {
    /// Converts a finite float above zero.
    pub(crate) fn of(value: f64) -> Self {
        let binary = Binary::of(value);
        let shift = binary.mantissa.leading_zeros();
        let middle = binary.mantissa << shift;
        let exponent = binary.exponent - shift as i32;
        // All numbers within these distances are parsed as this float.
        let above: u64 = 1 << (shift - 1);
        let below = if binary.mantissa == HIDDEN_BIT {
            above / 2
        } else {
            above
        };
        let index = power_index(exponent);
        let power = POWERS[index];
        let scale =
            |mantissa: u64| (u128::from(mantissa) * u128::from(power.mantissa) + (1 << 63)) >> 64;
        let upper = scale(middle + above) - 1;
        let interval = Interval {
            rest: upper,
            width: upper - scale(middle - below) - 1,
            target: upper - scale(middle),
        };
        let mut decimal = interval.digits((exponent + power.exponent + 64).unsigned_abs());
        decimal.exponent -= POWER_MIN + POWER_STEP * index as i32;
        decimal
    }
}

/// Finds a power whose product with a number of this binary exponent has 32 to 60 bits of fraction.
fn power_index(exponent: i32) -> usize {
    let estimate = (-f64::from(exponent + 87) * LOG10_2) as i32;
    let mut index = ((estimate - POWER_MIN) / POWER_STEP) as usize;
    loop {
        match -(exponent + POWERS[index].exponent + 64) {
            ..32 => index -= 1,
            32..=60 => return index,
            _ => index += 1,
        }
    }
}

/// The numbers that stand for a float. Each field is a distance from their upper end, in fixed point.
struct Interval {
    /// Distance of the digits so far.
    rest: u128,
    /// Distance of the lower end.
    width: u128,
    /// Distance of the float itself.
    target: u128,
}

impl Interval {
    /// Takes digits of the upper end until they are inside, and then moves the last one towards the float.
    fn digits(mut self, fraction_bits: u32) -> Decimal {
        let mut digits = 0;
        let mut exponent: i32 = 10;
        loop {
            exponent -= 1;
            if exponent < 0 {
                self.rest *= 10;
                self.width *= 10;
                self.target *= 10;
            }
            let weight = 10u64.pow(exponent.max(0).unsigned_abs());
            let unit = u128::from(weight) << fraction_bits;
            let digit = (self.rest >> fraction_bits) as u64 / weight;
            digits = digits * 10 + digit;
            self.rest -= u128::from(digit) * unit;
            if self.rest < self.width + u128::from(exponent >= 0) {
                while self.rest + unit <= self.width && 2 * self.rest + unit < 2 * self.target {
                    digits -= 1;
                    self.rest += unit;
                }
                return Decimal { digits, exponent };
            }
        }
    }
}
