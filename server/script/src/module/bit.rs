//! `bit`: operations on 32-bit integers, as in Lua `BitOp` 1.0.2.

use super::Module;
use crate::lua::{Call, Native, Result};

pub(crate) const MODULE: Module = Module {
    functions: &[&[
        Native("tobit", |call| signed(call, bits(call, 1)?)),
        Native("bnot", |call| signed(call, !bits(call, 1)?)),
        Native("band", |call| fold(call, |a, b| a & b)),
        Native("bor", |call| fold(call, |a, b| a | b)),
        Native("bxor", |call| fold(call, |a, b| a ^ b)),
        Native("lshift", |call| shift(call, |a, by| a << by)),
        Native("rshift", |call| shift(call, |a, by| a >> by)),
        Native("arshift", |call| {
            shift(call, |a, by| (a.cast_signed() >> by).cast_unsigned())
        }),
        Native("rol", |call| shift(call, u32::rotate_left)),
        Native("ror", |call| shift(call, u32::rotate_right)),
        Native("bswap", |call| signed(call, bits(call, 1)?.swap_bytes())),
        Native("tohex", to_hex),
    ]],
    constants: &[],
};

/// Returns an argument modulo 2^32, rounded half to even. Adding 2^52 + 2^51 moves the integer part into the low bits
/// of the float.
fn bits(call: &Call<'_>, index: usize) -> Result<u32> {
    Ok((call.number(index)? + 6_755_399_441_055_744.0).to_bits() as u32)
}

fn signed(call: &Call<'_>, bits: u32) -> Result {
    call.push(f64::from(bits.cast_signed()))
}

fn fold(call: &Call<'_>, combine: fn(u32, u32) -> u32) -> Result {
    let mut all = bits(call, 1)?;
    for index in 2..=call.count() {
        all = combine(all, bits(call, index)?);
    }
    signed(call, all)
}

fn shift(call: &Call<'_>, shift: fn(u32, u32) -> u32) -> Result {
    signed(call, shift(bits(call, 1)?, bits(call, 2)? & 31))
}

/// `tohex(x [, digits])`. A negative number of digits selects upper case.
fn to_hex(call: &Call<'_>) -> Result {
    let value = bits(call, 1)?;
    let digits = if call.count() < 2 {
        8
    } else {
        bits(call, 2)?.cast_signed()
    };
    let text = if digits < 0 {
        format!("{value:08X}")
    } else {
        format!("{value:08x}")
    };
    let count = digits.unsigned_abs().min(8) as usize;
    call.push(&text.as_bytes()[8 - count..])
}
