//! The encoding of an inner node, which lists the pages of its children.
//!
//! ```text
//! node  = 128 | height u8 | number of children u8 | child × number
//! child = distance to the previous low key | low name | elements | page | bytes, or 0 if unknown
//! name  = 0 for none, or: length of the prefix shared with the previous name + 1 | length of the rest | rest
//! ```

use super::CHILDREN_MAX;
use crate::codec::{DecodeError, Reader, put_prefixed, put_varint};
use crate::collection::pages::PageId;
use std::sync::Arc;

/// The first byte, which no leaf has.
pub(super) const INNER: u8 = 128;
/// Upper bound for the height, far above that of any tree. It limits the depth of recursion.
const HEIGHT_MAX: u8 = 32;
/// Upper bound for the elements and the bytes below a node. It keeps sums from overflowing.
const TOTAL_MAX: u64 = 1 << 48;

/// An inner node as it is stored.
#[derive(Debug)]
pub(super) struct Listing {
    /// 1 if the children are leaves.
    pub(super) height: u8,
    pub(super) entries: Vec<Entry>,
}

/// A stored child.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) low: u64,
    pub(super) low_name: Option<Arc<[u8]>>,
    pub(super) len: usize,
    pub(super) page: PageId,
    /// Size of all leaves of the subtree. Unknown if one of them comes from a flat list.
    pub(super) leaf_bytes: Option<usize>,
}

impl Listing {
    pub(super) fn element_count(&self) -> usize {
        self.entries.iter().map(|entry| entry.len).sum()
    }

    pub(super) fn leaf_bytes(&self) -> Option<usize> {
        self.entries.iter().map(|entry| entry.leaf_bytes).sum()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![INNER, self.height, self.entries.len() as u8];
        let mut low = 0;
        let mut previous: &[u8] = &[];
        for entry in &self.entries {
            put_varint(&mut out, entry.low.wrapping_sub(low));
            low = entry.low;
            match entry.low_name.as_deref() {
                Some(name) => {
                    let pairs = name.iter().zip(previous);
                    let shared = pairs.take_while(|(one, other)| one == other).count();
                    put_varint(&mut out, shared as u64 + 1);
                    put_prefixed(&mut out, &name[shared..]);
                    previous = name;
                }
                None => out.push(0),
            }
            put_varint(&mut out, entry.len as u64);
            put_varint(&mut out, entry.page.get());
            put_varint(&mut out, entry.leaf_bytes.unwrap_or(0) as u64);
        }
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let &[INNER, height @ 1..=HEIGHT_MAX, count] = reader.bytes(3, "inner node")? else {
            return Err(reader.error("inner node"));
        };
        if !(1..=CHILDREN_MAX).contains(&count.into()) {
            return Err(reader.error("number of children"));
        }
        let mut entries = Vec::with_capacity(count.into());
        let mut low = 0_u64;
        let mut name = Vec::new();
        for _ in 0..count {
            low = low.wrapping_add(reader.varint("low key")?);
            let low_name = take_name(&mut reader, &mut name)?;
            let len = take_total(&mut reader, "element count")?;
            let page = take_page(&mut reader)?;
            let size = take_total(&mut reader, "size of leaves")?;
            let leaf_bytes = (size > 0).then_some(size);
            entries.push(Entry {
                low,
                low_name,
                len,
                page,
                leaf_bytes,
            });
        }
        if !reader.is_empty() {
            return Err(reader.error("end of inner node"));
        }
        Ok(Self { height, entries })
    }

    /// Reads the flat list of all leaves that releases up to 0.1.0 have stored.
    ///
    /// ```text
    /// leaf = distance to the previous low key | 0, or the low name's length + 1 and the name | elements | page
    /// ```
    pub(super) fn decode_flat(reader: &mut Reader<'_>, count: u64) -> Result<Self, DecodeError> {
        let mut entries = Vec::new();
        let mut low = 0_u64;
        for _ in 0..count {
            low = low.wrapping_add(reader.varint("low key")?);
            let low_name = match reader.varint("low name")?.checked_sub(1) {
                Some(length) => Some(reader.bytes(length as usize, "low name")?.into()),
                None => None,
            };
            let len = reader.varint32("element count")? as usize;
            let page = take_page(reader)?;
            entries.push(Entry {
                low,
                low_name,
                len,
                page,
                leaf_bytes: None,
            });
        }
        Ok(Self { height: 1, entries })
    }
}

/// Reads a low name. `name` holds the previous one, and is updated.
fn take_name(
    reader: &mut Reader<'_>,
    name: &mut Vec<u8>,
) -> Result<Option<Arc<[u8]>>, DecodeError> {
    let Some(shared) = reader.varint("low name")?.checked_sub(1) else {
        return Ok(None);
    };
    if shared > name.len() as u64 {
        return Err(reader.error("prefix of the previous name"));
    }
    name.truncate(shared as usize);
    name.extend_from_slice(reader.prefixed("low name")?);
    Ok(Some(name.as_slice().into()))
}

fn take_total(reader: &mut Reader<'_>, what: &'static str) -> Result<usize, DecodeError> {
    match reader.varint(what)? {
        total @ ..TOTAL_MAX => Ok(total as usize),
        _ => Err(reader.error(what)),
    }
}

fn take_page(reader: &mut Reader<'_>) -> Result<PageId, DecodeError> {
    PageId::new(reader.varint("page")?).ok_or(reader.error("page above zero"))
}
