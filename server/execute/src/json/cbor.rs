//! Reads a document in CBOR (RFC 8949), as newer versions of Redis' module store it. They write no indefinite lengths,
//! and pack arrays of numbers as in RFC 8746.

use super::precision::Precision;
use super::text::DEPTH_MAX;
use super::value::quote;
use std::collections::BTreeSet;

/// The module's own tag for an array of 16-bit floats with the exponent of 32-bit ones.
const BF16_TAG: u64 = 0x1_0000;

/// Returns the value as canonical text, or `None` if it is malformed or too deep.
pub(super) fn to_text(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut decoder = Decoder {
        rest: bytes,
        out: Vec::with_capacity(bytes.len()),
    };
    decoder.value(0)?;
    decoder.rest.is_empty().then_some(decoder.out)
}

/// The type of the numbers in a packed array.
#[derive(Clone, Copy)]
enum Element {
    Unsigned,
    Signed,
    Float(Precision),
}

struct Decoder<'b> {
    rest: &'b [u8],
    out: Vec<u8>,
}

impl<'b> Decoder<'b> {
    /// Reads the first byte of an item, and its argument.
    fn head(&mut self) -> Option<(u8, u64)> {
        let first = *self.rest.split_off_first()?;
        let argument = match first % 32 {
            small @ ..24 => small.into(),
            width @ ..28 => self
                .take(1 << (width - 24))?
                .iter()
                .fold(0, |all, byte| all << 8 | u64::from(*byte)),
            _ => return None,
        };
        Some((first, argument))
    }

    fn take(&mut self, count: u64) -> Option<&'b [u8]> {
        self.rest.split_off(..usize::try_from(count).ok()?)
    }

    /// Reads the content of a string of this major type.
    fn string(&mut self, major: u8) -> Option<&'b [u8]> {
        let (_, length) = self.head().filter(|(first, _)| first >> 5 == major)?;
        self.take(length)
    }

    /// Converts a value inside `depth` objects and arrays.
    fn value(&mut self, depth: usize) -> Option<()> {
        let (first, argument) = self.head()?;
        match (first >> 5, first % 32) {
            (0, _) => self.integer(argument),
            (1, _) => self.integer(!i64::try_from(argument).ok()?),
            (3, _) => {
                let content = self.take(argument)?;
                self.quote(content)?;
            }
            (4, _) if depth < DEPTH_MAX => {
                self.list(*b"[]", 0..argument, |decoder, _| decoder.value(depth + 1))?;
            }
            (5, _) if depth < DEPTH_MAX => self.object(argument, depth + 1)?,
            (6, _) if depth < DEPTH_MAX => self.packed(argument)?,
            (7, 20) => self.out.extend_from_slice(b"false"),
            (7, 21) => self.out.extend_from_slice(b"true"),
            (7, 22) => self.out.extend_from_slice(b"null"),
            (7, 25) => self.float(from_bits(Precision::Fp16, argument), Precision::Fp64)?,
            (7, 26) => self.float(from_bits(Precision::Fp32, argument), Precision::Fp64)?,
            (7, 27) => self.float(f64::from_bits(argument), Precision::Fp64)?,
            _ => return None,
        }
        Some(())
    }

    fn list<T>(
        &mut self,
        [open, close]: [u8; 2],
        children: impl Iterator<Item = T>,
        mut convert: impl FnMut(&mut Self, T) -> Option<()>,
    ) -> Option<()> {
        self.out.push(open);
        for (index, child) in children.enumerate() {
            self.out.extend((index > 0).then_some(b','));
            convert(self, child)?;
        }
        self.out.push(close);
        Some(())
    }

    fn object(&mut self, count: u64, depth: usize) -> Option<()> {
        let mut names = BTreeSet::new();
        self.list(*b"{}", 0..count, |decoder, _| {
            let name = decoder.string(3)?;
            if !names.insert(name) {
                return None;
            }
            decoder.quote(name)?;
            decoder.out.push(b':');
            decoder.value(depth)
        })
    }

    /// Converts an array of little-endian numbers.
    fn packed(&mut self, tag: u64) -> Option<()> {
        let (width, element): (usize, _) = match tag {
            64 | 69..=71 => (1 << (tag % 4), Element::Unsigned),
            72 | 77..=79 => (1 << (tag % 4), Element::Signed),
            84 => (2, Element::Float(Precision::Fp16)),
            85 => (4, Element::Float(Precision::Fp32)),
            86 => (8, Element::Float(Precision::Fp64)),
            BF16_TAG => (2, Element::Float(Precision::Bf16)),
            _ => return None,
        };
        let bytes = self.string(2).filter(|bytes| bytes.len() % width == 0)?;
        let unused = 64 - 8 * width;
        self.list(*b"[]", bytes.chunks(width), |decoder, number| {
            let bits = number
                .iter()
                .rfold(0_u64, |all, byte| all << 8 | u64::from(*byte));
            match element {
                Element::Unsigned => decoder.integer(bits),
                Element::Signed => decoder.integer((bits << unused).cast_signed() >> unused),
                Element::Float(precision) => {
                    decoder.float(from_bits(precision, bits), precision)?;
                }
            }
            Some(())
        })
    }

    fn quote(&mut self, content: &[u8]) -> Option<()> {
        str::from_utf8(content).ok()?;
        quote(content, &mut self.out);
        Some(())
    }

    fn integer(&mut self, number: impl itoa::Integer) {
        self.out
            .extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    }

    fn float(&mut self, number: f64, shown_as: Precision) -> Option<()> {
        number
            .is_finite()
            .then(|| shown_as.write(number, &mut self.out))
    }
}

fn from_bits(precision: Precision, bits: u64) -> f64 {
    match precision {
        Precision::Fp16 => half(bits).into(),
        Precision::Bf16 => f32::from_bits((bits << 16) as u32).into(),
        Precision::Fp32 => f32::from_bits(bits as u32).into(),
        Precision::Fp64 => f64::from_bits(bits),
    }
}

/// Converts a 16-bit float.
fn half(bits: u64) -> f32 {
    let exponent = (bits >> 10) as i32 % 32;
    let fraction = (bits % 1024) as f32;
    let magnitude = match exponent {
        0 => fraction * 2f32.powi(-24),
        31 => f32::INFINITY,
        _ => (1024.0 + fraction) * 2f32.powi(exponent - 25),
    };
    if bits & 0x8000 == 0 {
        magnitude
    } else {
        -magnitude
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scalars_containers_and_packed_arrays_are_read() {
        let cases: [(&[u8], &str); 5] = [
            (
                b"\xa2\x61b\x83\x19\x03\xe8\x38\x63\xf6\x61a\x62\xc3\xbc",
                r#"{"b":[1000,-100,null],"a":"ü"}"#,
            ),
            (
                b"\x83\xf9\xc4\x00\xfa\x47\xc3\x50\x00\xfb\x3f\xf1\x99\x99\x99\x99\x99\x9a",
                "[-4.0,100000.0,1.1]",
            ),
            (
                b"\x82\xd8\x45\x44\x01\x01\xff\xff\xd8\x4d\x42\xfe\xff",
                "[[257,65535],[-2]]",
            ),
            (
                b"\x82\xd8\x55\x44\xcd\xcc\xcc\x3d\xd8\x54\x42\x9a\x42",
                "[[0.1],[3.3]]",
            ),
            (b"\xda\x00\x01\x00\x00\x42\xcd\x3d", "[0.1]"),
        ];
        for (bytes, text) in cases {
            assert_eq!(to_text(bytes), Some(text.into()));
            assert!((0..bytes.len()).all(|length| to_text(&bytes[..length]).is_none()));
        }
    }
}
