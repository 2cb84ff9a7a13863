//! The types of floats in which Redis packs arrays, and the option `FPHA` of `JSON.SET`, which chooses one.

use super::failure::{Failure, Result};
use super::float;
use super::scan::{children, join};

/// A type of floats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Precision {
    Fp16,
    Bf16,
    Fp32,
    Fp64,
}

/// All types, in the order in which Redis tries them for an array.
pub(super) const PRECISIONS: [(&str, Precision); 4] = [
    ("fp16", Precision::Fp16),
    ("bf16", Precision::Bf16),
    ("fp32", Precision::Fp32),
    ("fp64", Precision::Fp64),
];

/// Decimal digits that identify any float of 16 bits.
const HALF_DIGITS_MAX: i32 = 5;

impl Precision {
    /// Returns canonical text with the numbers of its arrays rounded.
    pub(super) fn round_text(self, text: &[u8]) -> Result<Vec<u8>> {
        let mut rounding = Rounding {
            precision: self,
            has_overflowed: false,
        };
        let mut out = Vec::with_capacity(text.len());
        rounding.value(text, &mut out);
        if rounding.has_overflowed {
            return Err(self.out_of_range());
        }
        Ok(out)
    }

    fn out_of_range(self) -> Failure {
        let name = match self {
            Self::Fp16 => "F16",
            Self::Bf16 => "BF16",
            Self::Fp32 => "F32",
            Self::Fp64 => "F64",
        };
        Failure::new(format_args!(
            "value out of range for {name}; choose a wider FPHA type"
        ))
    }

    /// Returns the nearest number of this type, or infinity. As in Redis, 16 bits are reached by way of 32.
    pub(super) fn round(self, number: f64) -> f64 {
        let single = number as f32;
        match self {
            Self::Fp16 => narrow(single, 11, 15),
            Self::Bf16 => narrow(single, 8, 127),
            Self::Fp32 => single.into(),
            Self::Fp64 => number,
        }
    }

    /// Whether the type has exactly this number.
    pub(super) fn holds(self, number: f64) -> bool {
        self.round(number).to_bits() == number.to_bits()
    }

    /// Appends a number of this type with the fewest digits that identify it. Whole numbers of 16 bits keep theirs.
    pub(super) fn write(self, number: f64, out: &mut Vec<u8>) {
        match self {
            Self::Fp32 => float::write(number as f32, out),
            Self::Fp16 | Self::Bf16 if number.fract() != 0.0 => {
                let first_place = -number.abs().log10().floor() as i32;
                let shortest = (first_place..first_place + HALF_DIGITS_MAX)
                    .map(|places| 10f64.powi(places))
                    .map(|factor| (number * factor).round() / factor)
                    .find(|decimal| self.round(*decimal).to_bits() == number.to_bits());
                float::write(shortest.unwrap_or(number), out);
            }
            _ => float::write(number, out),
        }
    }
}

/// A pass over a text that rounds its arrays.
struct Rounding {
    precision: Precision,
    has_overflowed: bool,
}

impl Rounding {
    fn value(&mut self, text: &[u8], out: &mut Vec<u8>) {
        match text.first() {
            Some(b'{') => join(*b"{}", children(text), out, |text, out| {
                self.value(text, out);
            }),
            Some(b'[') => self.array(text, out),
            _ => out.extend_from_slice(text),
        }
    }

    /// As in Redis, rounding ends at the first element that is no number, and the numbers before it show all digits.
    fn array(&mut self, array: &[u8], out: &mut Vec<u8>) {
        let is_packed = children(array).all(|(_, text)| matches!(text, [b'-' | b'0'..=b'9', ..]));
        let shown_as = if is_packed {
            self.precision
        } else {
            Precision::Fp64
        };
        let mut is_leading = true;
        join(*b"[]", children(array), out, |text, out| {
            let number = float::nearest(text).filter(|_| is_leading);
            is_leading = number.is_some();
            match number.map(|number| self.precision.round(number)) {
                Some(rounded) if rounded.is_finite() => shown_as.write(rounded, out),
                Some(_) => self.has_overflowed = true,
                None => self.value(text, out),
            }
        });
    }
}

/// Rounds to a type with this many significant bits, whose largest numbers have this exponent.
fn narrow(number: f32, bits: i32, exponent_max: i32) -> f64 {
    let exponent = (number.abs().to_bits() >> 23) as i32 - 127;
    let unit = 2f64.powi(exponent.max(1 - exponent_max) + 1 - bits);
    let rounded = (f64::from(number) / unit).round_ties_even() * unit;
    if rounded.abs() < 2f64.powi(exponent_max + 1) {
        rounded
    } else {
        f64::INFINITY
    }
}
