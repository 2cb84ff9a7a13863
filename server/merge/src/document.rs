//! The cells of a JSON document (merge-model.md, rule 22; documents.md). They are stored, so they can never change.
//!
//! All cells of an object or array begin with its *prefix* and a [`Part`]. A prefix spells out the way to the value,
//! and names each write on that way, so a change cannot reach a value that another write has put there.
//!
//! ```text
//! prefix   outer prefix | Below | length | Runs | index                                of a packed child
//!          outer prefix | Below | length | Elements or Members | label | generation    of a child with a cell
//!          12 zeros     | Below | 0 | generation                                       of the root
//!          12 bytes of a hash of its cell's name                                       in release 0.1.0
//! ```

use crate::codec::{Reader, put_prefixed, put_varint};

/// Name of the cell of the root.
pub const ROOT: &[u8] = &[];
/// Length of the shortest prefix.
pub const ID_BYTES: usize = 12;
/// Stands in for the prefix of a value around the root.
pub const TOP: &[u8] = &[0; ID_BYTES];
/// Number of packed children that one cell of [`Part::Taken`] covers.
pub const BLOCK_CHILDREN: usize = 512;

const GENERATION_BYTES: usize = 8;
/// Precedes a generation in a cell. No JSON text begins with it.
const GENERATION_MARK: u8 = b'#';
/// Bit of the place that marks [`Form::Unpacked`].
const UNPACKED_BIT: u32 = 41;

/// The parts of an object or array, in the order of their names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The length with which release 0.1.0 wrote an array.
    WrittenLength = 0,
    /// Elements that have a cell, by position.
    Elements = 1,
    /// The place of the member that was added last.
    LastPlace = 2,
    /// Members that have a cell, by name.
    Members = 3,
    /// Runs of packed children, by the index of the first.
    Runs = 4,
    /// The hash index of the packed members, by bucket.
    Buckets = 5,
    /// The packed children that were removed or have got a cell, by block. The bitmap is a part of the name, so
    /// concurrent ones all stay.
    Taken = 6,
    /// The cells of the objects and arrays inside.
    Below = 7,
}

impl Part {
    /// Returns the name of a cell of this part.
    pub fn name(self, prefix: &[u8], label: &[u8]) -> Vec<u8> {
        [prefix, &[self as u8], label].concat()
    }

    /// Returns the name of a run or a bucket, or the start of the names of a block.
    pub fn numbered(self, prefix: &[u8], number: usize) -> Vec<u8> {
        self.name(prefix, &(number as u32).to_be_bytes())
    }
}

/// Splits the label of a [numbered](Part::numbered) cell into the number and the rest.
pub fn split_number(label: &[u8]) -> Option<(usize, &[u8])> {
    let (number, rest) = label.split_first_chunk()?;
    Some((u32::from_be_bytes(*number) as usize, rest))
}

/// Returns the start of the names of all that is inside a child, in any generation. `slot` is the name of the child's
/// cell without the prefix.
pub fn below(prefix: &[u8], slot: &[u8]) -> Vec<u8> {
    let mut start = Vec::with_capacity(prefix.len() + slot.len() + 2 * GENERATION_BYTES);
    start.extend_from_slice(prefix);
    start.push(Part::Below as u8);
    put_prefixed(&mut start, slot);
    start
}

/// Returns the prefix of a packed child.
pub fn below_packed(prefix: &[u8], index: usize) -> Vec<u8> {
    let mut slot = [Part::Runs as u8; 5];
    slot[1..].copy_from_slice(&(index as u32).to_be_bytes());
    below(prefix, &slot)
}

/// Identifies the write of an object or array.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Generation(pub [u8; GENERATION_BYTES]);

impl Generation {
    /// Creates a generation from 63 bits of a hash.
    pub fn new(hash: u64, is_array: bool) -> Self {
        Self((hash << 1 | u64::from(is_array)).to_le_bytes())
    }

    /// Whether the write was of an array.
    pub fn is_array(self) -> bool {
        self.0[0] & 1 == 1
    }

    /// Adds 48 bits to the low end, which keeps the type and the order of generations.
    fn copied(self, salt: u64) -> Self {
        let sum = u64::from_be_bytes(self.0).wrapping_add(salt >> 16);
        let mut bytes = sum.to_be_bytes();
        bytes[0] = self.0[0];
        Self(bytes)
    }
}

/// The ways in which a value is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// A scalar, or a packed child.
    Plain,
    /// A packed number that an increment has moved to a cell. No client has written that cell.
    Unpacked,
    /// An object or array that was written as a whole.
    Saved(Generation),
    /// An object or array of release 0.1.0. Its body is the opening bracket, which every change inside repeats.
    Earlier,
}

impl Form {
    /// Whether a write of this form loses to a concurrent one, whatever their stamps.
    pub fn yields_to(self, other: Self) -> bool {
        match self {
            Self::Unpacked => other != Self::Unpacked,
            Self::Earlier => matches!(other, Self::Saved(_)),
            Self::Plain | Self::Saved(_) => false,
        }
    }
}

/// The root, a member or an element. As a cell, it is `place | ['#' | generation] | body`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Content<'a> {
    /// Orders the members of an object.
    pub place: u64,
    /// How the value is stored.
    pub form: Form,
    /// JSON, or `bracket | 0 | children | buckets` if the children are in runs.
    pub body: &'a [u8],
}

impl<'a> Content<'a> {
    /// Reads the value of a cell.
    pub fn decode(cell: &'a [u8]) -> Self {
        let mut reader = Reader::new(cell);
        let mut place = reader.varint("place").unwrap_or(u64::MAX);
        let mut body = reader.rest();
        let mut form = Form::Plain;
        if let [GENERATION_MARK, rest @ ..] = body
            && let Some((generation, rest)) = rest.split_first_chunk()
        {
            form = Form::Saved(Generation(*generation));
            body = rest;
        } else if matches!(body, [b'{' | b'[']) {
            form = Form::Earlier;
        } else if place >> UNPACKED_BIT == 1 {
            form = Form::Unpacked;
            place ^= 1 << UNPACKED_BIT;
        }
        Self { place, form, body }
    }

    /// Returns the value of a cell.
    pub fn encode(self) -> Vec<u8> {
        let mut cell = Vec::with_capacity(2 * GENERATION_BYTES + self.body.len());
        let mark = u64::from(self.form == Form::Unpacked) << UNPACKED_BIT;
        put_varint(&mut cell, self.place | mark);
        if let Form::Saved(generation) = self.form {
            cell.push(GENERATION_MARK);
            cell.extend_from_slice(&generation.0);
        }
        cell.extend_from_slice(self.body);
        cell
    }
}

/// The way from an object or array to one inside it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link<'a> {
    /// To the packed child with this index. It holds until the child is [taken](Part::Taken).
    Packed(usize),
    /// To the child in this slot. It holds while the child's cell shows this generation.
    Cell(&'a [u8], Generation),
}

/// An object or array around a cell. The cell is visible if the links of all of them hold.
#[derive(Debug, Clone, Copy)]
pub struct Owner<'a> {
    /// Prefix of the value around it.
    pub outer: &'a [u8],
    /// The way from there.
    pub link: Link<'a>,
    /// Its own prefix.
    pub prefix: &'a [u8],
}

impl<'a> Owner<'a> {
    /// Reads the step that follows the first `outer_bytes` of a name.
    pub fn after(name: &'a [u8], outer_bytes: usize) -> Option<Self> {
        let (outer, rest) = name.split_at_checked(outer_bytes)?;
        let mut reader = Reader::new(rest.strip_prefix(&[Part::Below as u8])?);
        let slot = reader.prefixed("slot").ok()?;
        let link = if let Some(label) = slot.strip_prefix(&[Part::Runs as u8]) {
            Link::Packed(split_number(label)?.0)
        } else {
            let bytes = reader.bytes(GENERATION_BYTES, "generation").ok()?;
            Link::Cell(slot, Generation(bytes.try_into().ok()?))
        };
        let prefix = &name[..name.len() - reader.rest().len()];
        Some(Self {
            outer,
            link,
            prefix,
        })
    }

    /// Returns the name of the cell on which the link depends, or the start of the names of a packed child's block.
    pub fn deciding_name(&self) -> Vec<u8> {
        match self.link {
            Link::Packed(index) => Part::Taken.numbered(self.outer, index / BLOCK_CHILDREN),
            Link::Cell([], _) => ROOT.to_vec(),
            Link::Cell(slot, _) => [self.outer, slot].concat(),
        }
    }
}

/// Whether the bitmap of a block has the packed child with this index.
pub fn is_in_bitmap(bitmap: &[u8], index: usize) -> bool {
    let byte = bitmap.get(index % BLOCK_CHILDREN / 8);
    byte.is_some_and(|byte| byte >> (index % 8) & 1 == 1)
}

/// Iterates over the objects and arrays around a cell, from the outside. It leaves out those of release 0.1.0.
pub fn owners(name: &[u8]) -> impl Iterator<Item = Owner<'_>> {
    std::iter::successors(Owner::after(name, ID_BYTES), move |owner| {
        Owner::after(name, owner.prefix.len())
    })
}

/// Splits a name into its prefix, the number of its [`Part`] and its label. Returns `None` for the root.
pub fn split_name(name: &[u8]) -> Option<(&[u8], u8, &[u8])> {
    let length = owners(name).last().map_or(ID_BYTES, |it| it.prefix.len());
    let (prefix, slot) = name.split_at_checked(length)?;
    let (part, label) = slot.split_first()?;
    Some((prefix, *part, label))
}

/// Whether a cell holds a [`Content`].
pub fn has_content(name: &[u8]) -> bool {
    split_name(name)
        .is_none_or(|(_, part, _)| part == Part::Elements as u8 || part == Part::Members as u8)
}

/// Moves a cell to the generation of a copy, which concurrent changes to an earlier copy must not reach.
pub fn renew(name: &mut [u8], value: &mut Vec<u8>, salt: u64) {
    if let Some(owner) = Owner::after(name, ID_BYTES) {
        let end = owner.prefix.len();
        if let Link::Cell(_, generation) = owner.link {
            name[end - GENERATION_BYTES..end].copy_from_slice(&generation.copied(salt).0);
        }
        return;
    }
    let mut content = Content::decode(value);
    if let Form::Saved(generation) = content.form {
        content.form = Form::Saved(generation.copied(salt));
        *value = content.encode();
    }
}
