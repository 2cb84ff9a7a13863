//! Computes the results of `JSON.NUMINCRBY`, `JSON.NUMMULTBY` and `JSON.NUMPOWBY`.

use super::failure::{Failure, Result};
use super::float;
use super::value::{Shape, Value};
use tandem_merge::Number;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Arithmetic {
    Add,
    Multiply,
    Power,
}

/// The new value of a number.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) value: Value,
    /// The increment that leads to it, if a counter can make the change.
    pub(super) increment: Option<Number>,
}

impl Arithmetic {
    /// Combines two numbers, given as canonical text. The result is an integer if both are. As in Redis, integers have
    /// 63 bits and a sign, but those whose `parent` is an array may also be unsigned.
    pub(super) fn apply(
        self,
        old: &[u8],
        operand: &[u8],
        parent: Option<Shape>,
    ) -> Result<Outcome> {
        let integer_max = match parent {
            Some(Shape::Array) => i128::from(u64::MAX),
            _ => i128::from(i64::MAX),
        };
        let fits = |number: &i128| (i128::from(i64::MIN)..=integer_max).contains(number);
        let integer = |text: &[u8]| str::from_utf8(text).ok()?.parse::<i128>().ok().filter(fits);
        let Some((old, operand)) = integer(old).zip(integer(operand)) else {
            return self.apply_to_floats(old, operand);
        };
        let result = match self {
            Self::Add => old.checked_add(operand),
            Self::Multiply => old.checked_mul(operand),
            Self::Power => u32::try_from(operand)
                .ok()
                .and_then(|power| old.checked_pow(power)),
        };
        let result = result
            .filter(fits)
            .ok_or_else(|| Failure::new("numeric overflow"))?;
        let is_signed = i64::try_from(old.max(operand).max(result)).is_ok();
        Ok(Outcome {
            value: Value::scalar(itoa::Buffer::new().format(result)),
            increment: (self == Self::Add && is_signed).then_some(Number::Int(operand as i64)),
        })
    }

    fn apply_to_floats(self, old: &[u8], operand: &[u8]) -> Result<Outcome> {
        let read =
            |text: &[u8]| float::nearest(text).ok_or_else(|| Failure::new("bad input number"));
        let old = read(old)?;
        let operand = read(operand)?;
        let result = match self {
            Self::Add => old + operand,
            Self::Multiply => old * operand,
            Self::Power => old.powf(operand),
        };
        if !result.is_finite() {
            return Err(Failure::new("result is not a number"));
        }
        let mut text = Vec::new();
        float::write(result, &mut text);
        Ok(Outcome {
            value: Value::scalar(text),
            increment: (self == Self::Add).then_some(Number::Float(operand)),
        })
    }
}
