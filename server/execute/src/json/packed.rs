//! Divides a value into the pieces in which it is stored. They depend neither on the key nor on the write, so a large
//! value can be divided before its key is locked. The encodings are stored, and can never change.
//!
//! ```text
//! body     canonical text                                  a scalar, or a small object or array
//!          bracket | 0 | children | buckets                a larger one, whose children are in runs
//! run      ([length | quoted name] | length | body)...     neighbouring children; only members have a name
//! bucket   (16 bits of the name's hash | index)...         finds a member without reading all runs
//! ```

use super::failure::Result;
use super::precision::Precision;
use super::scan::{self, value_len};
use super::text::canonical;
use super::value::{Shape, Value};
use crate::refusal::Refusal;
use std::sync::Arc;
use tandem_merge::codec::{Reader, put_prefixed, put_varint};
use tandem_merge::record::{RECORD_BYTES_MAX, TooLarge};
use xxhash_rust::xxh3::xxh3_64;

/// Longest object or array that stays text.
const INLINE_BYTES_MAX: usize = 1024;
/// A run ends with the child that brings it to this size.
const RUN_BYTES: usize = 1024;
/// Largest object whose members are found by reading its runs.
const SEARCHED_BYTES_MAX: usize = 16 << 10;
const NAMES_PER_BUCKET: usize = 128;
/// Typical size of the name and framing of a run or bucket in a record.
const CELL_BYTES: usize = 40;

/// A JSON value, divided for storage.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Packed {
    pub(super) body: Vec<u8>,
    /// Each with the index of its first child.
    pub(super) runs: Vec<(usize, Arc<[u8]>)>,
    pub(super) buckets: Vec<Arc<[u8]>>,
    /// The children that have runs of their own, in the order of their indexes.
    pub(super) nested: Vec<(usize, Packed)>,
    /// Most objects and arrays inside each other. Only the outermost value has it.
    pub(super) depth: usize,
}

impl Packed {
    /// Validates and divides JSON.
    pub(crate) fn parse(text: &[u8]) -> Result<Self> {
        Self::read(text, None)
    }

    /// Validates and divides JSON, and rounds its arrays of numbers.
    pub(super) fn rounded(text: &[u8], precision: Precision) -> Result<Self> {
        Self::read(text, Some(precision))
    }

    fn read(input: &[u8], precision: Option<Precision>) -> Result<Self> {
        check_size(input.len())?;
        let text = canonical(input, precision)?;
        check_size(text.bytes.len())?;
        Ok(Self::new(&text.bytes, text.depth))
    }

    pub(super) fn of(value: &Value) -> Self {
        match value {
            Value::Scalar(text) => Self::new(text, 0),
            _ => Self::of_canonical(&value.to_text()),
        }
    }

    pub(super) fn of_canonical(text: &[u8]) -> Self {
        Self::new(text, scan::depth(text))
    }

    fn new(mut text: &[u8], depth: usize) -> Self {
        if depth > 0 && text.len() > INLINE_BYTES_MAX {
            return Self {
                depth,
                ..Self::take_container(&mut text)
            };
        }
        Self {
            body: text.to_vec(),
            depth,
            ..Self::default()
        }
    }

    /// Divides the object or array with which `rest` begins.
    fn take_container(rest: &mut &[u8]) -> Self {
        let bracket = rest.split_off_first().copied().unwrap_or(b'[');
        let mut runs = Runs::default();
        let mut nested = Vec::new();
        loop {
            let name = (bracket == b'{').then(|| take_name(rest));
            if let Some(text) = take_inline(rest) {
                runs.push(name, text);
            } else {
                let child = Self::take_container(rest);
                let index = runs.count;
                runs.push(name, &child.body);
                nested.push((index, child));
            }
            if rest.split_off_first() != Some(&b',') {
                break;
            }
        }
        runs.close();
        let buckets = if bracket == b'{' {
            runs.buckets()
        } else {
            Vec::new()
        };
        let mut body = vec![bracket, 0];
        put_varint(&mut body, runs.count as u64);
        put_varint(&mut body, buckets.len() as u64);
        Self {
            body,
            runs: runs.closed,
            buckets,
            nested,
            depth: 0,
        }
    }

    /// Returns the canonical text.
    pub(super) fn to_text(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes());
        self.write(&mut out);
        out
    }

    fn write(&self, out: &mut Vec<u8>) {
        if self.runs.is_empty() {
            return out.extend_from_slice(&self.body);
        }
        let shape = Shape::of(&self.body);
        let brackets = if shape == Shape::Object { b"{}" } else { b"[]" };
        let children = self.runs.iter().flat_map(|(_, run)| entries(run, shape));
        let mut nested = self.nested.iter();
        scan::join(*brackets, children, out, |body, out| {
            match counts(body).and_then(|_| nested.next()) {
                Some((_, child)) => child.write(out),
                None => out.extend_from_slice(body),
            }
        });
    }

    /// Returns its approximate size in a record.
    pub(crate) fn bytes(&self) -> usize {
        let cells = self.runs.iter().map(|(_, run)| run).chain(&self.buckets);
        let own: usize = cells.map(|cell| CELL_BYTES + cell.len()).sum();
        let nested: usize = self.nested.iter().map(|(_, child)| child.bytes()).sum();
        self.body.len() + own + nested
    }
}

fn check_size(bytes: usize) -> Result {
    if bytes > RECORD_BYTES_MAX {
        return Err(Refusal::TooLarge(TooLarge { bytes }).into());
    }
    Ok(())
}

/// Takes the name of a member and its colon, and returns the name.
fn take_name<'t>(rest: &mut &'t [u8]) -> &'t [u8] {
    let length = value_len(rest);
    let name = rest.split_off(..length).unwrap_or_default();
    rest.split_off_first();
    name
}

/// Takes the next value if it stays text.
fn take_inline<'t>(rest: &mut &'t [u8]) -> Option<&'t [u8]> {
    let length = if matches!(rest.first(), Some(b'{' | b'[')) {
        let start = &rest[..rest.len().min(INLINE_BYTES_MAX + 1)];
        Some(value_len(start)).filter(|length| *length <= INLINE_BYTES_MAX)?
    } else {
        value_len(rest)
    };
    rest.split_off(..length)
}

/// The runs of an object or array that is being divided.
#[derive(Default)]
struct Runs {
    closed: Vec<(usize, Arc<[u8]>)>,
    open: Vec<u8>,
    /// Index of the first child in `open`.
    first: usize,
    count: usize,
}

impl Runs {
    fn push(&mut self, name: Option<&[u8]>, body: &[u8]) {
        // A long string has its own run, so that its neighbours are read without it.
        if body.len() > RUN_BYTES {
            self.close();
        }
        if let Some(name) = name {
            put_prefixed(&mut self.open, name);
        }
        put_prefixed(&mut self.open, body);
        self.count += 1;
        if self.open.len() >= RUN_BYTES {
            self.close();
        }
    }

    fn close(&mut self) {
        if !self.open.is_empty() {
            self.closed.push((self.first, self.open.as_slice().into()));
            self.open.clear();
            self.first = self.count;
        }
    }

    /// Returns the buckets for the members in the closed runs, if they need any.
    fn buckets(&self) -> Vec<Arc<[u8]>> {
        let bytes: usize = self.closed.iter().map(|(_, run)| run.len()).sum();
        if bytes <= SEARCHED_BYTES_MAX {
            return Vec::new();
        }
        let count = self.count.div_ceil(NAMES_PER_BUCKET);
        let mut buckets = vec![Vec::<u8>::new(); count];
        let members = self
            .closed
            .iter()
            .flat_map(|(_, run)| entries(run, Shape::Object));
        for (index, (name, _)) in members.enumerate() {
            let bucket = &mut buckets[bucket_of(name, count)];
            bucket.extend_from_slice(&tag(name));
            put_varint(bucket, index as u64);
        }
        buckets.into_iter().map(Arc::from).collect()
    }
}

/// Returns the numbers of children and of buckets, if the children of this body are in runs.
pub(super) fn counts(body: &[u8]) -> Option<(usize, usize)> {
    let [b'{' | b'[', 0, numbers @ ..] = body else {
        return None;
    };
    let mut reader = Reader::new(numbers);
    let children = reader.varint("children").ok()?;
    let buckets = reader.varint("buckets").ok()?;
    Some((children as usize, buckets as usize))
}

/// Iterates over the quoted names and the bodies in a run of an object or array. The name of an element is empty.
pub(super) fn entries(run: &[u8], shape: Shape) -> Entries<'_> {
    Entries {
        reader: Reader::new(run),
        shape,
    }
}

/// The unread children of a run.
#[derive(Debug, Clone)]
pub(super) struct Entries<'r> {
    reader: Reader<'r>,
    shape: Shape,
}

impl<'r> Iterator for Entries<'r> {
    type Item = scan::Child<'r>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let name: &[u8] = match self.shape {
            Shape::Object => self.reader.prefixed("name").ok()?,
            _ => &[],
        };
        Some((name, self.reader.prefixed("body").ok()?))
    }
}

/// Returns the index of the bucket for a name.
pub(super) fn bucket_of(quoted: &[u8], buckets: usize) -> usize {
    ((xxh3_64(quoted) >> 16) % buckets.max(1) as u64) as usize
}

fn tag(quoted: &[u8]) -> [u8; 2] {
    (xxh3_64(quoted) as u16).to_le_bytes()
}

/// Iterates over the indexes of the members that may have this name.
pub(super) fn candidates<'b>(
    bucket: &'b [u8],
    quoted: &[u8],
) -> impl Iterator<Item = usize> + use<'b> {
    let wanted = tag(quoted);
    let mut reader = Reader::new(bucket);
    std::iter::from_fn(move || Some((reader.bytes(2, "tag").ok()?, reader.varint("index").ok()?)))
        .filter(move |(found, _)| *found == wanted)
        .map(|(_, index)| index as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(count: usize, value: &str) -> String {
        let members: Vec<_> = (0..count)
            .map(|at| format!("\"member {at}\":{value}"))
            .collect();
        format!("{{{}}}", members.join(","))
    }

    #[test]
    fn text_survives_at_every_size_around_the_limits() {
        for length in 1000..1040 {
            let string = format!(r#""]\"{}""#, "x".repeat(length));
            let text = format!(r#"[[{string}],{{{string}:[[]],"b":[[{string},1]]}},{string},2]"#);
            let packed = Packed::parse(text.as_bytes()).unwrap();
            assert_eq!(packed.to_text(), text.as_bytes());
            assert_eq!(packed.depth, 4);
            assert_eq!(packed, Packed::of_canonical(text.as_bytes()));
        }
    }

    #[test]
    fn pieces_are_little_larger_than_the_text() {
        let vector = format!("[{}1]", "-0.012345,".repeat(1535));
        for text in [
            members(800, "1"),
            members(10, &members(80, "1")),
            members(3, &vector),
        ] {
            let bytes = Packed::parse(text.as_bytes()).unwrap().bytes();
            assert!(bytes < text.len() * 11 / 10, "{bytes} for {}", text.len());
        }
    }

    #[test]
    fn buckets_find_every_member() {
        let packed = Packed::parse(members(2000, "1").as_bytes()).unwrap();
        assert_eq!(counts(&packed.body), Some((2000, 16)));
        for index in 0..2000 {
            let name = format!("\"member {index}\"").into_bytes();
            let bucket = &packed.buckets[bucket_of(&name, 16)];
            assert!(candidates(bucket, &name).any(|found| found == index));
        }
    }
}
