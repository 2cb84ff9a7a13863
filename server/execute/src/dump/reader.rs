//! Reads lengths, strings and scores, as Redis writes them into a dump.

use std::cell::Cell;
use tandem_merge::record::RECORD_BYTES_MAX;
use tandem_proto::number;

type Bytes = Vec<u8>;

/// Bytes that a record has beside each element.
const ELEMENT_BYTES: usize = 4;

/// Bytes of content that one record can still hold. A small dump can unpack to more than there is memory.
#[derive(Debug)]
pub(super) struct Room(Cell<usize>);

impl Room {
    pub(super) fn new() -> Self {
        Self(Cell::new(RECORD_BYTES_MAX))
    }

    /// Whether something did not fit.
    pub(super) fn is_exceeded(&self) -> bool {
        self.0.get() == 0
    }

    /// Takes room for an element.
    pub(super) fn hold(&self, element: Bytes) -> Option<Bytes> {
        let left = self.0.get().checked_sub(element.len() + ELEMENT_BYTES);
        self.0.set(left.unwrap_or(0));
        left.map(|_| element)
    }

    /// Whether this many bytes may be unpacked.
    fn admits(&self, bytes: usize) -> bool {
        let fits = bytes <= RECORD_BYTES_MAX;
        if !fits {
            self.0.set(0);
        }
        fits
    }
}

/// The unread part of a dump.
pub(super) struct Reader<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) room: &'a Room,
}

/// A length, or a form in which a string is kept.
enum Length {
    Bytes(usize),
    Form(u8),
}

impl<'a> Reader<'a> {
    /// Takes bytes from the front.
    pub(super) fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.bytes.split_at_checked(count)?;
        self.bytes = rest;
        Some(taken)
    }

    /// The same for a number of bytes that is known.
    pub(super) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    fn length_or_form(&mut self) -> Option<Length> {
        let [first] = self.array()?;
        let low = first & 0x3f;
        let length = match first >> 6 {
            0 => low.into(),
            1 => {
                let [second] = self.array()?;
                u16::from_be_bytes([low, second]).into()
            }
            2 if low == 0 => u32::from_be_bytes(self.array()?).into(),
            2 if low == 1 => u64::from_be_bytes(self.array()?),
            2 => return None,
            _ => return Some(Length::Form(low)),
        };
        usize::try_from(length).ok().map(Length::Bytes)
    }

    pub(super) fn length(&mut self) -> Option<usize> {
        match self.length_or_form()? {
            Length::Bytes(length) => Some(length),
            Length::Form(_) => None,
        }
    }

    pub(super) fn string(&mut self) -> Option<Bytes> {
        let integer = |value: i32| Some(value.to_string().into_bytes());
        match self.length_or_form()? {
            Length::Bytes(length) => self.take(length).map(<[u8]>::to_vec),
            Length::Form(0) => integer(i8::from_le_bytes(self.array()?).into()),
            Length::Form(1) => integer(i16::from_le_bytes(self.array()?).into()),
            Length::Form(2) => integer(i32::from_le_bytes(self.array()?)),
            Length::Form(3) => {
                let (packed, length) = (self.length()?, self.length()?);
                let packed = self.take(packed)?;
                let fits = self.room.admits(length);
                fits.then(|| self.decompress(packed, length))?
            }
            Length::Form(_) => None,
        }
    }

    /// Reads a string that is an element by itself.
    pub(super) fn element(&mut self) -> Option<Bytes> {
        let element = self.string()?;
        self.room.hold(element)
    }

    /// Reads a count, and that many groups of strings.
    pub(super) fn strings(&mut self, group: usize) -> Option<Vec<Bytes>> {
        let count = self.length()?.checked_mul(group)?;
        // Not collected by its size: the count is not to be trusted.
        let mut strings = Vec::new();
        for _ in 0..count {
            strings.push(self.element()?);
        }
        Some(strings)
    }

    /// Reads a count, and that many parts of a list.
    pub(super) fn nodes(
        &mut self,
        read: impl Fn(&mut Self) -> Option<Vec<Bytes>>,
    ) -> Option<Vec<Bytes>> {
        let mut values = Vec::new();
        for _ in 0..self.length()? {
            values.extend(read(self)?);
        }
        Some(values)
    }

    /// Reads a count, and that many members with their scores.
    pub(super) fn members(
        &mut self,
        score: impl Fn(&mut Self) -> Option<f64>,
    ) -> Option<Vec<(Bytes, Bytes)>> {
        let mut members = Vec::new();
        for _ in 0..self.length()? {
            let member = self.element()?;
            let score = score(self).filter(|score| !score.is_nan())?;
            members.push((member, score.to_le_bytes().to_vec()));
        }
        Some(members)
    }

    pub(super) fn score(&mut self) -> Option<f64> {
        self.array().map(f64::from_le_bytes)
    }

    /// Reads a score as digits behind their number.
    pub(super) fn short_score(&mut self) -> Option<f64> {
        match self.array()? {
            [253] => None,
            [254] => Some(f64::INFINITY),
            [255] => Some(f64::NEG_INFINITY),
            [length] => number::parse_f64(self.take(length.into())?),
        }
    }

    /// Decompresses LZF data into `length` bytes.
    fn decompress(&self, packed: &[u8], length: usize) -> Option<Bytes> {
        let mut reader = Reader {
            bytes: packed,
            room: self.room,
        };
        let mut out = Bytes::new();
        while !reader.bytes.is_empty() {
            let [control] = reader.array()?;
            let run = usize::from(control >> 5);
            if run == 0 {
                out.extend_from_slice(reader.take(usize::from(control) + 1)?);
                continue;
            }
            // Bytes that came before, maybe up to what is written here.
            let more = if run == 7 { reader.array()? } else { [0] };
            let [low] = reader.array()?;
            let distance = (usize::from(control & 0x1f) << 8) | usize::from(low);
            let start = out.len().checked_sub(distance + 1)?;
            for at in start..start + run + usize::from(more[0]) + 2 {
                out.push(out[at]);
            }
            if out.len() > length {
                return None;
            }
        }
        (out.len() == length).then_some(out)
    }
}
