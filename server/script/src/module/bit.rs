//! `bit`: operations on 32-bit integers, as in Lua `BitOp` 1.0.2.

use crate::arguments::{Arguments, CallError, Results};
use mlua::{Lua, Table};

/// Creates the library.
pub(crate) fn create(lua: &Lua) -> mlua::Result<Table> {
    super::table(
        lua,
        &[
            ("tobit", |call| signed(call, bits(call, 1)?)),
            ("bnot", |call| signed(call, !bits(call, 1)?)),
            ("band", |call| fold(call, |a, b| a & b)),
            ("bor", |call| fold(call, |a, b| a | b)),
            ("bxor", |call| fold(call, |a, b| a ^ b)),
            ("lshift", |call| shift(call, |a, by| a << by)),
            ("rshift", |call| shift(call, |a, by| a >> by)),
            ("arshift", |call| {
                shift(call, |a, by| (a.cast_signed() >> by).cast_unsigned())
            }),
            ("rol", |call| shift(call, u32::rotate_left)),
            ("ror", |call| shift(call, u32::rotate_right)),
            ("bswap", |call| signed(call, bits(call, 1)?.swap_bytes())),
            ("tohex", to_hex),
        ],
    )
}

/// Returns an argument modulo 2^32, rounded half to even. Adding 2^52 + 2^51 moves the integer part into the low bits
/// of the float.
fn bits(call: &Arguments<'_>, index: usize) -> Result<u32, CallError> {
    Ok((call.number(index)? + 6_755_399_441_055_744.0).to_bits() as u32)
}

fn signed(call: &Arguments<'_>, bits: u32) -> Results {
    call.returning(bits.cast_signed())
}

fn fold(call: &Arguments<'_>, combine: fn(u32, u32) -> u32) -> Results {
    let mut all = bits(call, 1)?;
    for index in 2..=call.count() {
        all = combine(all, bits(call, index)?);
    }
    signed(call, all)
}

fn shift(call: &Arguments<'_>, shift: fn(u32, u32) -> u32) -> Results {
    signed(call, shift(bits(call, 1)?, bits(call, 2)? & 31))
}

/// `tohex(x [, digits])`. A negative number of digits selects upper case.
fn to_hex(call: &Arguments<'_>) -> Results {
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
    call.returning(&text[8 - count..])
}
