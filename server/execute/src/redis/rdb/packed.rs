//! The encodings in which Redis keeps small collections in one string: zipmap (up to 2.4), ziplist (up to 6.2),
//! listpack and intset. Elements are read one at a time, as text.

use super::reader::RdbError;
use tandem_proto::number::parse_i64;

/// The byte after the last element.
const END: u8 = 0xff;

const INVALID: RdbError = RdbError::Invalid("packed collection");

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    Zipmap,
    Ziplist,
    Listpack,
    Intset,
}

/// The unread elements of a packed collection.
pub(crate) struct Packed<'a> {
    bytes: &'a [u8],
    encoding: Encoding,
    /// Size of an integer in an intset.
    width: usize,
    /// Whether the next element of a zipmap is a value.
    is_value: bool,
}

impl<'a> Packed<'a> {
    pub(crate) fn open(bytes: &'a [u8], encoding: Encoding) -> Result<Self, RdbError> {
        let mut packed = Self {
            bytes,
            encoding,
            width: 0,
            is_value: false,
        };
        packed.header().ok_or(INVALID)?;
        Ok(packed)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    pub(crate) fn text(&mut self) -> Result<Vec<u8>, RdbError> {
        match self.encoding {
            Encoding::Zipmap => self.zipmap_element(),
            Encoding::Ziplist => self.ziplist_element(),
            Encoding::Listpack => self.listpack_element(),
            Encoding::Intset => self.digits(self.width),
        }
        .ok_or(INVALID)
    }

    pub(crate) fn integer(&mut self) -> Result<i64, RdbError> {
        parse_i64(&self.text()?).ok_or(INVALID)
    }

    /// Checks and removes the header and the end marker.
    fn header(&mut self) -> Option<()> {
        let size = self.bytes.len();
        let rest = match self.encoding {
            Encoding::Intset => {
                self.width = self.size()?;
                let is_whole = self.size()? * self.width == self.bytes.len();
                return (is_whole && matches!(self.width, 2 | 4 | 8)).then_some(());
            }
            Encoding::Zipmap => 1,
            Encoding::Ziplist => (self.size()? == size).then_some(6)?,
            Encoding::Listpack => (self.size()? == size).then_some(2)?,
        };
        self.bytes = self.bytes.get(rest..)?.strip_suffix(&[END])?;
        Some(())
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.bytes.split_off(..count)
    }

    fn byte(&mut self) -> Option<u8> {
        self.bytes.split_off_first().copied()
    }

    fn size(&mut self) -> Option<usize> {
        Some(u32::from_le_bytes(self.take(4)?.try_into().ok()?) as usize)
    }

    /// Reads a signed little-endian integer of up to eight bytes.
    fn digits(&mut self, width: usize) -> Option<Vec<u8>> {
        let bytes = self.take(width)?;
        let mut whole = [(*bytes.last()? as i8 >> 7) as u8; 8];
        whole[..width].copy_from_slice(bytes);
        Some(i64::from_le_bytes(whole).to_string().into_bytes())
    }

    /// See `zipmap.c` in Redis.
    fn zipmap_element(&mut self) -> Option<Vec<u8>> {
        let length = match self.byte()? {
            0xfe => self.size()?,
            length => length.into(),
        };
        let padding = if self.is_value { self.byte()? } else { 0 };
        self.is_value = !self.is_value;
        Some(self.take(length + usize::from(padding))?[..length].to_vec())
    }

    /// See `ziplist.c` in Redis.
    fn ziplist_element(&mut self) -> Option<Vec<u8>> {
        // The length of the previous element.
        if self.byte()? == 0xfe {
            self.take(4)?;
        }
        let first = self.byte()?;
        let length = match first {
            0..0x40 => first.into(),
            0x40..0x80 => u16::from_be_bytes([first & 0x3f, self.byte()?]).into(),
            0x80..0xc0 => u32::from_be_bytes(self.take(4)?.try_into().ok()?) as usize,
            0xc0 => return self.digits(2),
            0xd0 => return self.digits(4),
            0xe0 => return self.digits(8),
            0xf0 => return self.digits(3),
            0xfe => return self.digits(1),
            0xf1..=0xfd => return Some((first - 0xf1).to_string().into_bytes()),
            _ => return None,
        };
        self.take(length).map(<[u8]>::to_vec)
    }

    /// See `listpack.c` in Redis.
    fn listpack_element(&mut self) -> Option<Vec<u8>> {
        let before = self.bytes.len();
        let element = self.listpack_content()?;
        let length = before - self.bytes.len();
        // Redis before 8.8 pads the trailer with a zero if all its bits are set.
        let padding = usize::from(self.bytes.first() == Some(&0));
        self.take(padding + trailer_bytes(length))?;
        Some(element)
    }

    fn listpack_content(&mut self) -> Option<Vec<u8>> {
        let first = self.byte()?;
        let length = match first {
            0..0x80 => return Some(first.to_string().into_bytes()),
            0x80..0xc0 => (first & 0x3f).into(),
            0xc0..0xe0 => {
                // A signed 13-bit integer.
                let value = i16::from_be_bytes([first, self.byte()?]) << 3 >> 3;
                return Some(value.to_string().into_bytes());
            }
            0xe0..0xf0 => u16::from_be_bytes([first & 0x0f, self.byte()?]).into(),
            0xf0 => self.size()?,
            0xf1 => return self.digits(2),
            0xf2 => return self.digits(3),
            0xf3 => return self.digits(4),
            0xf4 => return self.digits(8),
            _ => return None,
        };
        self.take(length).map(<[u8]>::to_vec)
    }
}

/// Returns the size of the trailer that repeats the length of a listpack element, with seven bits in a byte.
fn trailer_bytes(length: usize) -> usize {
    length.bit_width().div_ceil(7) as usize
}

/// Writes a listpack.
#[derive(Debug, Default)]
pub(crate) struct Listpack {
    elements: Vec<u8>,
    count: u16,
}

impl Listpack {
    pub(crate) fn integer(&mut self, value: u64) {
        match value {
            0..0x80 => self.element(&[value as u8], &[]),
            _ => self.element(&[0xf4], &value.to_le_bytes()),
        }
    }

    pub(crate) fn text(&mut self, text: &[u8]) {
        let size = u32::try_from(text.len()).expect("a text fits into a record");
        let size = size.to_le_bytes();
        match text.len() {
            0..0x40 => self.element(&[0x80 | size[0]], text),
            0x40..0x1000 => self.element(&[0xe0 | size[1], size[0]], text),
            _ => self.element(&[&[0xf0][..], &size].concat(), text),
        }
    }

    fn element(&mut self, head: &[u8], body: &[u8]) {
        self.elements.extend_from_slice(head);
        self.elements.extend_from_slice(body);
        let length = head.len() + body.len();
        let mut continues = 0;
        // Padded as in Redis 7.0, whose format this is. No trailer of these lengths suits all versions.
        let padding = usize::from(matches!(length, 0x3fff | 0x1f_ffff | 0xfff_ffff));
        for at in (0..padding + trailer_bytes(length)).rev() {
            self.elements
                .push((length >> (7 * at)) as u8 & 0x7f | continues);
            continues = 0x80;
        }
        // The largest count means "unknown".
        self.count = self.count.saturating_add(1);
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        let size = u32::try_from(self.elements.len() + 7).expect("a node is bounded in bytes");
        let size = size.to_le_bytes();
        [&size[..], &self.count.to_le_bytes(), &self.elements, &[END]].concat()
    }
}

#[test]
fn both_forms_of_a_full_trailer_are_read() {
    for size in [16_378, 2_097_146] {
        let text = vec![b'x'; size];
        let mut padded = Listpack::default();
        padded.text(&text);
        padded.integer(0);
        let mut short = Listpack {
            elements: padded.elements.clone(),
            ..padded
        };
        assert_eq!(short.elements.remove(5 + size), 0);
        short.elements[5 + size] &= 0x7f;
        for bytes in [padded.finish(), short.finish()] {
            let mut packed = Packed::open(&bytes, Encoding::Listpack).unwrap();
            assert_eq!(packed.text().unwrap(), text);
            assert_eq!(packed.integer().unwrap(), 0);
            assert!(packed.is_empty());
        }
    }
}
