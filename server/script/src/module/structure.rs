//! `struct`: binary data by a format, as in Roberto Ierusalimschy's library.
//!
//! ```text
//! > <  byte order        b B  h H  l L  T   integers of 1, 2, 8 and 8 bytes; capitals are unsigned
//! !n   alignment         in In              integers of n bytes, 4 by default
//! x    a NUL byte        f d                floats
//! s    text and a NUL    cn                 n bytes; c0: the whole string, or the preceding number of bytes
//! ```

use super::Module;
use crate::lua::{Call, Error, Native, Result, check_size};

const INTEGER_BYTES_MAX: usize = 32;
/// The alignment of `!` alone.
const ALIGNMENT: usize = 8;

pub(crate) const MODULE: Module = Module {
    functions: &[&[
        Native("pack", pack),
        Native("unpack", unpack),
        Native("size", size),
    ]],
    constants: &[],
};

fn fail<T>(reason: &str) -> Result<T> {
    Err(Error::new(reason))
}

/// One element of a format.
struct Element {
    option: u8,
    /// Size in bytes, or 0 if it is variable.
    size: usize,
    /// Bytes of padding before the element.
    padding: usize,
    is_big_endian: bool,
}

/// Parser of a format string.
struct Format<'f> {
    rest: &'f [u8],
    is_big_endian: bool,
    alignment: usize,
}

impl<'f> Format<'f> {
    fn new(text: &'f [u8]) -> Self {
        // A NUL byte ends the format, as in C.
        let end = text.iter().position(|byte| *byte == 0);
        Self {
            rest: &text[..end.unwrap_or(text.len())],
            is_big_endian: false,
            alignment: 1,
        }
    }

    fn number(&mut self, default: usize) -> Result<usize> {
        let digits = self.rest.iter().take_while(|byte| byte.is_ascii_digit());
        let (digits, rest) = self.rest.split_at(digits.count());
        self.rest = rest;
        if digits.is_empty() {
            return Ok(default);
        }
        let text = std::str::from_utf8(digits).unwrap_or_default();
        let number = text.parse::<i32>().ok();
        let number = number.and_then(|number| usize::try_from(number).ok());
        number.map_or_else(|| fail("integral size overflow"), Ok)
    }

    /// Parses the next element. `at` is the offset in the data, which determines the padding.
    fn next(&mut self, call: &Call<'_>, at: usize) -> Result<Option<Element>> {
        while let [option, rest @ ..] = self.rest {
            self.rest = rest;
            let size = match option {
                b' ' => continue,
                b'>' | b'<' => {
                    self.is_big_endian = *option == b'>';
                    continue;
                }
                b'!' => {
                    let alignment = self.number(ALIGNMENT)?;
                    if !alignment.is_power_of_two() {
                        return fail(&format!("alignment {alignment} is not a power of 2"));
                    }
                    self.alignment = alignment;
                    continue;
                }
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'l' | b'L' | b'T' | b'd' => 8,
                b'f' => 4,
                b'i' | b'I' => self.number(4)?,
                b'c' => self.number(1)?,
                b's' => 0,
                other => {
                    let shown = char::from(*other);
                    return Err(call.bad_argument(1, &format!("invalid format option '{shown}'")));
                }
            };
            if matches!(option, b'i' | b'I') && size > INTEGER_BYTES_MAX {
                return fail(&format!(
                    "integral size {size} is larger than limit of {INTEGER_BYTES_MAX}"
                ));
            }
            let step = size.min(self.alignment);
            let is_aligned = step > 0 && *option != b'c';
            return Ok(Some(Element {
                option: *option,
                size,
                padding: if is_aligned {
                    (step - (at & (step - 1))) & (step - 1)
                } else {
                    0
                },
                is_big_endian: self.is_big_endian,
            }));
        }
        Ok(None)
    }
}

/// Converts between little endian and the requested byte order.
fn ordered<const N: usize>(mut bytes: [u8; N], is_big_endian: bool) -> [u8; N] {
    if is_big_endian {
        bytes.reverse();
    }
    bytes
}

/// `pack(format, ...)`
fn pack(call: &Call<'_>) -> Result {
    let mut format = Format::new(call.long_string(1)?);
    let (mut out, mut index) = (Vec::new(), 2);
    let bytes_max = call.bytes_left();
    while let Some(element) = format.next(call, out.len())? {
        check_size(out.len(), bytes_max)?;
        out.resize(out.len() + element.padding, 0);
        match element.option {
            b'x' => out.push(0),
            b'f' => {
                let value = call.number(index)? as f32;
                out.extend(ordered(value.to_le_bytes(), element.is_big_endian));
            }
            b'd' => {
                let value = call.number(index)?;
                out.extend(ordered(value.to_le_bytes(), element.is_big_endian));
            }
            b'c' | b's' => {
                let value = call.string(index)?;
                let size = if element.size == 0 {
                    value.len()
                } else {
                    element.size
                };
                let part = value.get(..size);
                out.extend(part.ok_or_else(|| call.bad_argument(index, "string too short"))?);
                if element.option == b's' {
                    out.push(0);
                }
            }
            _ => put_integer(call.number(index)?, &element, &mut out),
        }
        index += usize::from(element.option != b'x');
    }
    call.push(&out[..])
}

/// Writes an integer. Bytes beyond the eighth are zero, as in the C library.
fn put_integer(value: f64, element: &Element, out: &mut Vec<u8>) {
    let value = if value < 0.0 {
        (value as i64).cast_unsigned()
    } else {
        value as u64
    };
    let start = out.len();
    let bytes = value.to_le_bytes().into_iter();
    out.extend(bytes.chain(std::iter::repeat(0)).take(element.size));
    if element.is_big_endian {
        out[start..].reverse();
    }
}

fn get_integer(bytes: &[u8], element: &Element) -> f64 {
    let mut value = 0u64;
    let mut add = |byte: &u8| value = value << 8 | u64::from(*byte);
    if element.is_big_endian {
        bytes.iter().for_each(&mut add);
    } else {
        bytes.iter().rev().for_each(&mut add);
    }
    if element.option.is_ascii_uppercase() {
        return value as f64;
    }
    let unused = 64 - 8 * bytes.len().clamp(1, 8) as u32;
    (value.cast_signed() << unused >> unused) as f64
}

/// `unpack(format, data [, position])`: the values, and the position after them.
fn unpack(call: &Call<'_>) -> Result {
    let (text, data) = (call.long_string(1)?, call.string(2)?);
    let mut at = match call.integer_or(3, 1)? {
        position if position > 0 => position as usize - 1,
        _ => return Err(call.bad_argument(3, "offset must be 1 or greater")),
    };
    let mut format = Format::new(text);
    // A number is pushed only when the next element is known, because `c0` takes it for its size.
    let mut number: Option<f64> = None;
    let read = |at: usize, size: usize| {
        let part = at.checked_add(size).and_then(|end| data.get(at..end));
        part.ok_or_else(|| call.bad_argument(2, "data string too short"))
    };
    while let Some(element) = format.next(call, at)? {
        at += element.padding;
        let mut size = element.size;
        if element.option == b'x' {
            at += read(at, 1)?.len();
            continue;
        }
        if (element.option, size) == (b'c', 0) {
            size = match number.take() {
                Some(size) if size < 0.0 => usize::MAX,
                Some(size) => size as usize,
                None => return fail("format 'c0' needs a previous size"),
            };
        }
        number.take().map_or(Ok(()), |number| call.push(number))?;
        match (element.option, read(at, size)?) {
            (b'c', text) => call.push(text)?,
            (b's', _) => {
                let Some(end) = data[at..].iter().position(|byte| *byte == 0) else {
                    return fail("unfinished string in data");
                };
                call.push(&data[at..at + end])?;
                size = end + 1;
            }
            (b'f', &[a, b, c, d]) => {
                let bytes = ordered([a, b, c, d], element.is_big_endian);
                number = Some(f32::from_le_bytes(bytes).into());
            }
            (b'd', bytes) => {
                let bytes = <[u8; 8]>::try_from(bytes).unwrap_or_default();
                number = Some(f64::from_le_bytes(ordered(bytes, element.is_big_endian)));
            }
            (_, bytes) => number = Some(get_integer(bytes, &element)),
        }
        at += size;
    }
    number.map_or(Ok(()), |number| call.push(number))?;
    call.push((at + 1) as f64)
}

/// `size(format)`: the size of the packed data in bytes.
fn size(call: &Call<'_>) -> Result {
    let mut format = Format::new(call.long_string(1)?);
    let mut at = 0;
    while let Some(element) = format.next(call, at)? {
        match (element.option, element.size) {
            (b's', _) => return Err(call.bad_argument(1, "option 's' has no fixed size")),
            (b'c', 0) => return Err(call.bad_argument(1, "option 'c0' has no fixed size")),
            _ => at += element.padding + element.size,
        }
    }
    call.push(at as f64)
}
