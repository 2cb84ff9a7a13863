//! The format of a segment: blocks of 32 KiB that contain fragments, as in the log of `LevelDB`.
//!
//! ```text
//! fragment = crc32c u32 | length u16 | kind u8 | payload          (little endian)
//! kind     = class (high nibble) | 1 full, 2 first, 3 middle, 4 last
//! ```
//!
//! The checksum covers kind and payload. If the rest of a block has no room for a payload, it is filled with zeros. No
//! fragment crosses a block, so a reader can resynchronise at the next block after damage.

use crate::lsn::Lsn;

/// Size of a block in bytes.
pub const BLOCK_BYTES: usize = 32 << 10;
const _: () = assert!(
    BLOCK_BYTES <= u16::MAX as usize,
    "the length of a fragment has two bytes"
);
/// Bytes in front of each fragment's payload.
pub(super) const FRAGMENT_HEADER: usize = 7;
/// Offset of the kind in the header. The checksum covers the bytes from here on.
const KIND_AT: usize = 6;

/// Type of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// A record of the merge model.
    Record,
    /// Head of a segment; its first entry.
    Head,
    /// An encoded origin, which gets the next origin index.
    Origin,
    /// Everything below this LSN (u64 LE) was durable when the sync point was written.
    SyncPoint,
}

impl Class {
    fn bits(self) -> u8 {
        match self {
            Self::Record => 0x10,
            Self::Head => 0x20,
            Self::Origin => 0x30,
            Self::SyncPoint => 0x40,
        }
    }

    fn from_bits(bits: u8) -> Option<Self> {
        match bits & 0xf0 {
            0x10 => Some(Self::Record),
            0x20 => Some(Self::Head),
            0x30 => Some(Self::Origin),
            0x40 => Some(Self::SyncPoint),
            _ => None,
        }
    }
}

/// An entry of the log.
#[derive(Debug, Clone, Copy)]
pub struct Entry<'a> {
    /// Type of the entry.
    pub class: Class,
    /// LSN of its first byte.
    pub start: Lsn,
    /// LSN after its last byte.
    pub end: Lsn,
    /// The contents, without fragment headers.
    pub payload: &'a [u8],
}

/// Position of a fragment within its entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FragmentKind {
    /// The whole entry.
    Full,
    /// The first of several fragments.
    First,
    /// Neither the first nor the last fragment.
    Middle,
    /// The last of several fragments.
    Last,
}

impl FragmentKind {
    fn from_bits(bits: u8) -> Option<Self> {
        match bits & 0x0f {
            1 => Some(Self::Full),
            2 => Some(Self::First),
            3 => Some(Self::Middle),
            4 => Some(Self::Last),
            _ => None,
        }
    }
}

/// Reason why a fragment is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The file ends inside the fragment, or the header is all zeros.
    #[error("it ends in the middle of an entry")]
    Short,
    /// The checksum does not match.
    #[error("checksum mismatch, stored {stored:08x}, computed {computed:08x}")]
    Checksum {
        /// The stored checksum.
        stored: u32,
        /// The checksum of the bytes.
        computed: u32,
    },
    /// The kind or length is invalid.
    #[error("impossible fragment header")]
    Header,
    /// A middle or last part without a first one, or a first one inside another entry.
    #[error("fragments out of order")]
    Order,
    /// A segment, or the end of one, does not exist.
    #[error("bytes are missing")]
    Missing,
    /// An intact record refers to an origin whose announcement was lost to earlier damage.
    #[error("its origin was announced in a damaged place")]
    Unannounced,
}

/// Bytes of a sync point, its fragment header included.
pub(super) const SYNC_POINT_BYTES: usize = FRAGMENT_HEADER + 8;

/// Returns the LSN of the sync point at the start of `bytes`, if there is a valid one.
pub(super) fn read_sync_point(bytes: &[u8]) -> Option<Lsn> {
    let (head, payload) = bytes.split_first_chunk::<FRAGMENT_HEADER>()?;
    if head[4..] != [8, 0, Class::SyncPoint.bits() | 1] {
        return None;
    }
    let payload: [u8; 8] = payload.first_chunk().copied()?;
    let computed = crc32c::crc32c_append(crc32c::crc32c(&[head[6]]), &payload);
    (computed.to_le_bytes() == head[..4]).then(|| Lsn(u64::from_le_bytes(payload)))
}

/// A fragment with a valid header and checksum.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fragment<'a> {
    /// Class of its entry.
    pub(super) class: Class,
    /// Position within the entry.
    pub(super) part: FragmentKind,
    pub(super) payload: &'a [u8],
    /// Size of the fragment, including its header.
    pub(super) advance: usize,
}

/// Appends one entry whose payload is the concatenation of `parts`. `offset` is the segment offset of the end of `out`.
/// Returns the offset after the entry.
pub(super) fn append_entry(out: &mut Vec<u8>, offset: u64, class: Class, parts: [&[u8]; 2]) -> u64 {
    let total = parts[0].len() + parts[1].len();
    let room = block_room(offset);
    if total + FRAGMENT_HEADER <= room {
        let start = out.len();
        out.reserve(FRAGMENT_HEADER + total);
        let [low, high] = (total as u16).to_le_bytes();
        out.extend_from_slice(&[0, 0, 0, 0, low, high, class.bits() | 1]);
        out.extend_from_slice(parts[0]);
        out.extend_from_slice(parts[1]);
        // Kind and payload are adjacent, so one call computes the checksum.
        let crc = crc32c::crc32c(&out[start + KIND_AT..]);
        out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
        return offset + (FRAGMENT_HEADER + total) as u64;
    }
    append_in_fragments(out, offset, class, parts)
}

#[cold]
fn append_in_fragments(out: &mut Vec<u8>, offset: u64, class: Class, parts: [&[u8]; 2]) -> u64 {
    let [mut header, mut body] = parts;
    let mut left = header.len() + body.len();
    // A buffer that grew step by step would copy a large record several times.
    let fragments_max = left / (block_room(0) - FRAGMENT_HEADER) + 3;
    out.reserve(left + fragments_max * FRAGMENT_HEADER);
    let mut offset = offset;
    let mut first = true;
    loop {
        let room = block_room(offset);
        if room <= FRAGMENT_HEADER {
            out.resize(out.len() + room, 0);
            offset += room as u64;
            continue;
        }
        let take = left.min(room - FRAGMENT_HEADER);
        left -= take;
        let part = match (first, left == 0) {
            (true, true) => 1,
            (true, false) => 2,
            (false, false) => 3,
            (false, true) => 4,
        };
        let start = out.len();
        let [low, high] = (take as u16).to_le_bytes();
        out.extend_from_slice(&[0, 0, 0, 0, low, high, class.bits() | part]);
        let from_header = take.min(header.len());
        out.extend_from_slice(&header[..from_header]);
        out.extend_from_slice(&body[..take - from_header]);
        header = &header[from_header..];
        body = &body[take - from_header..];
        let crc = crc32c::crc32c(&out[start + KIND_AT..]);
        out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
        offset += (FRAGMENT_HEADER + take) as u64;
        if left == 0 {
            return offset;
        }
        first = false;
    }
}

/// Returns the number of bytes from this offset to the end of its block.
#[inline]
pub(super) fn block_room(offset: u64) -> usize {
    BLOCK_BYTES - (offset as usize % BLOCK_BYTES)
}

/// Returns the length of the padding at `offset`, which is 0 if a fragment can start there.
pub(super) fn block_padding(offset: u64) -> usize {
    let room = block_room(offset);
    if room <= FRAGMENT_HEADER { room } else { 0 }
}

/// Reads the fragment at the start of `bytes`, which are at `offset` in the segment.
pub(super) fn read_fragment(bytes: &[u8], offset: u64) -> Result<Fragment<'_>, Damage> {
    let Some((head, rest)) = bytes.split_first_chunk::<FRAGMENT_HEADER>() else {
        return Err(Damage::Short);
    };
    let stored = u32::from_le_bytes([head[0], head[1], head[2], head[3]]);
    let length = usize::from(u16::from_le_bytes([head[4], head[5]]));
    let kind = head[6];
    if stored == 0 && length == 0 && kind == 0 {
        return Err(Damage::Short);
    }
    let room = block_room(offset);
    let (Some(class), Some(part)) = (Class::from_bits(kind), FragmentKind::from_bits(kind)) else {
        return Err(Damage::Header);
    };
    if FRAGMENT_HEADER + length > room {
        return Err(Damage::Header);
    }
    let payload = rest.get(..length).ok_or(Damage::Short)?;
    let computed = crc32c::crc32c(&bytes[KIND_AT..FRAGMENT_HEADER + length]);
    if computed != stored {
        return Err(Damage::Checksum { stored, computed });
    }
    Ok(Fragment {
        class,
        part,
        payload,
        advance: FRAGMENT_HEADER + length,
    })
}
