//! A small hash, set, sorted set or list in one allocation.
//!
//! ```text
//! 255 or 254 | store flags u8 | kind and flags u8 | key length u8 | key | [after 254: length u8, names]
//!     | [type: dot, stamp] | [ttl: dot, stamp, deadline u64] | [newest stamp u64]
//!     | [roster: length u8, [dot, stamp], value] | leaf
//! ```
//! The dots of type and roster and the newest stamp are left out if they equal the base of the leaf. There is at least
//! one element, and no contribution.
//! Changes other than those of [`apply`] go through a `General`.

use super::general::{General, Writer};
use super::head::{Names, TtlDot, TypeDot};
use super::table::{Table, TableBuilder};
use crate::cell::written::{WRITTEN_BYTES, Written, put_written, set_written, u64_at, written_at};
use crate::collection::leaf::{BYTES_MAX, Content, Leaf, LeafRow, ROWS_MAX, Splice};
use crate::collection::order::{Order, Target};
use crate::effect::{CellId, Effect, Kind, ROSTER};
use crate::hidden::Hidden;
use crate::origin::Origins;
use crate::stamp::Stamp;
use smallvec::SmallVec;

/// First byte of this form. As the flags of a packed string it would mean a value without a type, which cannot occur.
const MARK: u8 = u8::MAX;
/// The first byte if the type or the TTL names generations.
const NAMED_MARK: u8 = MARK - 1;
const KIND_MASK: u8 = 7;
const ROSTER_DOT: u8 = 8;
const TYPE_DOT: u8 = 16;
const HAS_TTL: u8 = 32;
const HAS_NEWEST: u8 = 64;
const HAS_ROSTER: u8 = 128;
const KEY_AT: usize = 4;
const STAMP_BYTES: usize = 8;
const TTL_BYTES: usize = WRITTEN_BYTES + 8;

/// Whether a leaf of `len` elements and `size` bytes is kept in this form.
pub(super) fn fits(kind: Kind, len: usize, size: usize) -> bool {
    let len_max = match kind {
        Kind::Hash | Kind::Set | Kind::List => ROWS_MAX,
        // The limit is lower, because each command that needs the order by score sorts the members.
        Kind::Zset => ROWS_MAX / 2,
        _ => 0,
    };
    (1..=len_max).contains(&len) && size <= BYTES_MAX
}

/// All that a small collection has besides its elements.
pub(super) struct Head<'a> {
    pub(super) key: &'a [u8],
    pub(super) store_flags: u8,
    pub(super) born: TypeDot,
    pub(super) ttl: Option<TtlDot>,
    /// Upper bound for the stamps of the elements.
    pub(super) newest: Stamp,
    pub(super) roster: Option<(Written, &'a [u8])>,
}

/// The bytes of a small collection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Small<'a>(&'a [u8]);

impl<'a> Small<'a> {
    /// Returns `None` for the bytes of a packed string.
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Option<Self> {
        (bytes[0] >= NAMED_MARK).then_some(Self(bytes))
    }

    /// Packs an object, if this form can hold its state.
    pub(crate) fn pack(general: &General) -> Option<Box<[u8]>> {
        let General {
            key,
            types,
            ttl,
            tables,
            store_flags,
            tally: _,
        } = general;
        let ([born], [] | [_], [table, rest @ ..]) = (&types[..], &ttl[..], &tables[..]) else {
            return None;
        };
        let leaf = table.as_leaf()?;
        if born.kind != table.kind {
            return None;
        }
        let roster = match rest {
            [] => None,
            [other] if table.kind == Kind::Hash => Some(only_roster(other)?),
            _ => return None,
        };
        let head = Head {
            key,
            store_flags: *store_flags,
            born: *born,
            ttl: ttl.first().copied(),
            newest: table.newest(),
            roster,
        };
        Self::assemble(&head, leaf)
    }

    /// Packs a leaf without contributions, if this form can hold it.
    pub(super) fn assemble(head: &Head<'_>, leaf: Leaf<'_>) -> Option<Box<[u8]>> {
        let Head {
            key,
            store_flags,
            born,
            ttl,
            newest,
            roster,
        } = *head;
        if !fits(born.kind, leaf.len(), leaf.used().len()) || !born.expires_by(ttl.as_ref()) {
            return None;
        }
        let names = Names::of(Some(&born), ttl.as_ref()).to_bytes(born.stamp);
        let key_len = u8::try_from(key.len()).ok()?;
        let slots = leaf.to_slots();
        let leaf = slots.as_deref().map_or(leaf, Leaf::new);
        let has_newest = newest != leaf.base().1;
        let has_dot = (born.dot, born.stamp) != leaf.base();
        let (roster_flags, roster) = match roster {
            Some((written, value)) => encode_roster(written, value, leaf.base())?,
            None => (0, SmallVec::new()),
        };
        let flags = roster_flags
            | if has_dot { TYPE_DOT } else { 0 }
            | if ttl.is_some() { HAS_TTL } else { 0 }
            | if has_newest { HAS_NEWEST } else { 0 };
        let start = [MARK, store_flags, born.kind as u8 | flags, key_len];
        let names_bytes = names.len() + usize::from(!names.is_empty());
        let head_bytes = Small(&start).roster_at() + names_bytes + roster.len();
        let mut out = Vec::with_capacity(head_bytes + leaf.used().len());
        out.extend_from_slice(&start);
        out.extend_from_slice(key);
        if !names.is_empty() {
            out[0] = NAMED_MARK;
            out.push(u8::try_from(names.len()).ok()?);
            out.extend_from_slice(&names);
        }
        if has_dot {
            put_written(&mut out, born.dot, born.stamp);
        }
        if let Some(ttl) = ttl {
            put_written(&mut out, ttl.dot, ttl.stamp);
            out.extend_from_slice(&ttl.deadline.to_le_bytes());
        }
        if has_newest {
            out.extend_from_slice(&newest.to_le_bytes());
        }
        out.extend_from_slice(&roster);
        out.extend_from_slice(leaf.used());
        Some(out.into_boxed_slice())
    }

    pub(crate) fn unpack(self) -> General {
        let mut general = General::new(self.key(), self.0[1]);
        general.types.push(self.born());
        general.ttl.extend(self.ttl());
        general.tables.push(self.table());
        if let Some(row) = self.roster() {
            let mut table = TableBuilder::new(Kind::FieldExpiry);
            table.push(row.name, &row.cell(), Some(row.value));
            general.tables.push(table.finish());
        }
        general
    }

    #[inline]
    fn key_end(self) -> usize {
        KEY_AT + usize::from(self.0[3])
    }

    #[inline]
    pub(crate) fn is_named(self) -> bool {
        self.0[0] == NAMED_MARK
    }

    #[inline]
    fn type_at(self) -> usize {
        let at = self.key_end();
        if self.is_named() {
            at + 1 + usize::from(self.0[at])
        } else {
            at
        }
    }

    #[inline]
    fn type_write(self) -> Written {
        if self.0[2] & TYPE_DOT == 0 {
            self.leaf().base()
        } else {
            written_at(self.0, self.type_at())
        }
    }

    #[inline]
    fn names(self) -> Names {
        if self.is_named() {
            self.read_names()
        } else {
            Names::default()
        }
    }

    #[inline(never)]
    fn read_names(self) -> Names {
        Names::read(
            self.type_write().1,
            &self.0[self.key_end() + 1..self.type_at()],
        )
    }

    #[inline]
    fn ttl_at(self) -> usize {
        self.type_at()
            + if self.0[2] & TYPE_DOT == 0 {
                0
            } else {
                WRITTEN_BYTES
            }
    }

    #[inline]
    fn leaf_at(self) -> usize {
        let at = self.roster_at();
        if self.0[2] & HAS_ROSTER == 0 {
            return at;
        }
        at + 1 + WRITTEN_BYTES * usize::from(self.0[2] & ROSTER_DOT != 0) + usize::from(self.0[at])
    }

    #[inline]
    fn roster_at(self) -> usize {
        self.newest_at() + STAMP_BYTES * usize::from(self.0[2] & HAS_NEWEST != 0)
    }

    #[inline]
    fn newest_at(self) -> usize {
        self.ttl_at()
            + if self.0[2] & HAS_TTL == 0 {
                0
            } else {
                TTL_BYTES
            }
    }

    #[inline]
    pub(crate) fn key(self) -> &'a [u8] {
        &self.0[KEY_AT..self.key_end()]
    }

    #[inline]
    pub(crate) fn kind(self) -> Kind {
        Kind::ALL[usize::from(self.0[2] & KIND_MASK)]
    }

    /// Returns an upper bound for the stamps of the elements.
    pub(crate) fn newest(self) -> Stamp {
        if self.0[2] & HAS_NEWEST == 0 {
            self.leaf().base().1
        } else {
            u64_at(self.0, self.newest_at())
        }
    }

    #[inline]
    pub(crate) fn born(self) -> TypeDot {
        let (dot, stamp) = self.type_write();
        TypeDot {
            kind: self.kind(),
            dot,
            stamp,
            naming: self.names().naming,
        }
    }

    pub(crate) fn ttl(self) -> Option<TtlDot> {
        (self.0[2] & HAS_TTL != 0).then(|| {
            let (dot, stamp) = written_at(self.0, self.ttl_at());
            TtlDot {
                dot,
                stamp,
                deadline: self.deadline(),
                span: self.names().ttl,
            }
        })
    }

    /// Returns the deadline of the TTL cell, or 0 if there is none.
    #[inline]
    pub(crate) fn deadline(self) -> Stamp {
        if self.0[2] & HAS_TTL == 0 {
            0
        } else {
            u64_at(self.0, self.ttl_at() + WRITTEN_BYTES)
        }
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "its callers need the same offsets")]
    pub(crate) fn leaf(self) -> Leaf<'a> {
        Leaf::new(&self.0[self.leaf_at()..])
    }

    /// Returns the element that holds the order of a hash.
    pub(crate) fn roster(self) -> Option<LeafRow<'a>> {
        (self.0[2] & HAS_ROSTER != 0).then(|| {
            let (at, end) = (self.roster_at(), self.leaf_at());
            let written = if self.0[2] & ROSTER_DOT == 0 {
                self.leaf().base()
            } else {
                written_at(self.0, at + 1)
            };
            LeafRow {
                name: ROSTER,
                value: &self.0[end - usize::from(self.0[at])..end],
                content: Content::Plain(written),
            }
        })
    }

    /// Returns a copy of the elements.
    pub(crate) fn table(self) -> Table {
        Table::of_leaf(self.kind(), self.leaf(), self.newest())
    }

    pub(crate) fn rows(self) -> impl Iterator<Item = LeafRow<'a>> {
        let leaf = self.leaf();
        (0..leaf.len()).map(move |index| leaf.row(index))
    }

    pub(crate) fn find(self, kind: Kind, name: &[u8]) -> Option<LeafRow<'a>> {
        if kind == Kind::FieldExpiry {
            return self.roster().filter(|row| row.name == name);
        }
        let leaf = (kind == self.kind()).then(|| self.leaf())?;
        Some(leaf.row(leaf.scan(name)?))
    }

    /// Returns the number of elements of a type that are visible.
    #[inline]
    pub(crate) fn visible_count(self, kind: Kind, hide: &Hidden) -> usize {
        if kind == Kind::FieldExpiry {
            usize::from(self.roster().is_some_and(|row| row.cell().is_visible(hide)))
        } else if kind != self.kind() {
            0
        } else if hide.is_nothing() {
            self.leaf().len()
        } else {
            self.rows()
                .filter(|row| row.cell().is_visible(hide))
                .count()
        }
    }
}

/// Writes the type or the deadline, or writes or removes one element, in place. Returns `None`, and changes nothing, if the effect does
/// anything else, meets a concurrent write, or leads to another form.
pub(crate) fn apply(
    bytes: &mut Box<[u8]>,
    effect: &Effect<'_>,
    from: Writer<'_>,
    origins: &Origins,
) -> Option<()> {
    let (kind, name, value) = match *effect {
        Effect::Put {
            cell: CellId::Element(Kind::FieldExpiry, ROSTER),
            value,
            ..
        } => return put_roster(bytes, value, from),
        Effect::Put {
            cell: CellId::Ttl,
            value,
            ..
        } => return put_deadline(bytes, &TtlDot::new(value, (from.dot, from.stamp))?, from),
        Effect::Put {
            cell: cell @ CellId::Type(_),
            value,
            ..
        } => {
            return put_type(
                bytes,
                &TypeDot::new(&cell, value, (from.dot, from.stamp))?,
                from,
            );
        }
        Effect::Put {
            cell: CellId::Element(kind, name),
            value,
            ..
        } => (kind, name, Some(value)),
        Effect::Remove {
            cell: CellId::Element(kind, name),
            ..
        } => (kind, name, None),
        Effect::Cut { first, last, .. } if first == last => (Kind::List, first, None),
        _ => return None,
    };
    let small = Small::new(bytes).filter(|small| small.kind() == kind)?;
    let (leaf, leaf_at, newest) = (small.leaf(), small.leaf_at(), small.newest());
    let target = Target::new(Order::of(kind, origins), name, &[]);
    let scanned = if kind == Kind::List {
        None
    } else {
        leaf.scan(name)
    };
    let range = match scanned.map_or_else(|| leaf.search(&target), Ok) {
        Ok(at) => match leaf.row(at).content {
            Content::Plain((dot, _)) if from.context.covers(dot) => at..at + 1,
            _ => return None,
        },
        Err(at) => at..at,
    };
    let content = Content::Plain((from.dot, from.stamp));
    let row = value.map(|value| LeafRow {
        name,
        value,
        content,
    });
    let splice = Splice::new(leaf, range, row.as_ref().map(|row| (target.key, row)))?;
    // Try the conversion to slots only at powers of two, because an attempt reads all elements.
    let tries_slots = splice.len > leaf.len() && splice.len.is_power_of_two();
    if !fits(kind, splice.len, splice.size) {
        return None;
    }
    let (mut changed, size) = (std::mem::take(bytes).into_vec(), leaf_at + splice.size);
    if size > changed.len() {
        changed.reserve_exact(size - changed.len());
        changed.resize(size, 0);
    }
    splice.apply(&mut changed[leaf_at..]);
    changed.truncate(size);
    if tries_slots && let Some(slots) = Leaf::new(&changed[leaf_at..]).to_slots() {
        changed = [&changed[..leaf_at], &slots].concat();
    }
    if value.is_some() && from.stamp > newest {
        set_newest(&mut changed, from.stamp);
    }
    *bytes = changed.into_boxed_slice();
    Some(())
}

/// Returns the write and the value of the roster, if the table has nothing else.
fn only_roster(table: &Table) -> Option<(Written, &[u8])> {
    let is_single = table.kind == Kind::FieldExpiry && table.len() == 1;
    let row = table.as_leaf().filter(|_| is_single)?.row(0);
    let written = row.cell().as_plain().filter(|_| row.name == ROSTER)?;
    Some((written, row.value))
}

/// Returns the flags and the bytes of a roster, or `None` if it is too long for this form.
fn encode_roster(written: Written, value: &[u8], base: Written) -> Option<(u8, SmallVec<u8, 256>)> {
    let (mut flags, mut bytes) = (
        HAS_ROSTER,
        SmallVec::from([u8::try_from(value.len()).ok()?]),
    );
    if written != base {
        flags |= ROSTER_DOT;
        bytes.resize(1 + WRITTEN_BYTES, 0);
        set_written(&mut bytes, 1, written);
    }
    bytes.extend(value);
    Some((flags, bytes))
}

/// Replaces the roster of a hash, unless the stored one is concurrent.
fn put_roster(bytes: &mut Box<[u8]>, value: &[u8], from: Writer<'_>) -> Option<()> {
    let small = Small::new(bytes).filter(|small| small.kind() == Kind::Hash)?;
    if let Some(Content::Plain((dot, _))) = small.roster().map(|row| row.content)
        && !from.context.covers(dot)
    {
        return None;
    }
    let (flags, roster) = encode_roster((from.dot, from.stamp), value, small.leaf().base())?;
    let mut changed = [
        &bytes[..small.roster_at()],
        &roster,
        &bytes[small.leaf_at()..],
    ]
    .concat();
    changed[2] = changed[2] & !ROSTER_DOT | flags;
    *bytes = changed.into_boxed_slice();
    Some(())
}

/// Replaces the names and the write of the type.
fn set_names(bytes: &mut Box<[u8]>, born: &TypeDot, ttl: Option<&TtlDot>) -> Option<()> {
    let small = Small(bytes);
    let names = Names::of(Some(born), ttl).to_bytes(born.stamp);
    let mut head = SmallVec::<u8, 96>::new();
    if !names.is_empty() {
        head.push(u8::try_from(names.len()).ok()?);
        head.extend(&names);
    }
    let has_dot = (born.dot, born.stamp) != small.leaf().base();
    if has_dot {
        let at = head.len();
        head.resize(at + WRITTEN_BYTES, 0);
        set_written(&mut head, at, (born.dot, born.stamp));
    }
    let old = small.key_end()..small.ttl_at();
    if old.len() == head.len() {
        bytes[old].copy_from_slice(&head);
    } else {
        *bytes = [&bytes[..old.start], &head, &bytes[old.end..]]
            .concat()
            .into();
    }
    bytes[0] = if names.is_empty() { MARK } else { NAMED_MARK };
    bytes[2] = bytes[2] & !TYPE_DOT | if has_dot { TYPE_DOT } else { 0 };
    Some(())
}

/// Writes the type, unless the stored one is concurrent.
fn put_type(bytes: &mut Box<[u8]>, new: &TypeDot, from: Writer<'_>) -> Option<()> {
    let small = Small::new(bytes).filter(|small| small.kind() == new.kind)?;
    let ttl = small.ttl();
    let fits = from.context.covers(small.born().dot) && new.expires_by(ttl.as_ref());
    fits.then(|| set_names(bytes, new, ttl.as_ref()))?
}

/// Sets the deadline, unless the stored one is concurrent.
fn put_deadline(bytes: &mut Box<[u8]>, ttl: &TtlDot, from: Writer<'_>) -> Option<()> {
    let small = Small::new(bytes)?;
    let old = small.ttl();
    if old.is_some_and(|old| old.dot != from.dot && !from.context.covers(old.dot)) {
        return None;
    }
    if small.is_named() || !ttl.span.is_none() {
        let born = Some(small.born()).filter(|born| born.expires_by(Some(ttl)))?;
        set_names(bytes, &born, Some(ttl))?;
    }
    let small = Small(bytes);
    let at = small.ttl_at();
    if old.is_none() {
        *bytes = [&bytes[..at], &[0; TTL_BYTES], &bytes[at..]]
            .concat()
            .into();
    }
    bytes[2] |= HAS_TTL;
    set_written(bytes, at, (ttl.dot, ttl.stamp));
    bytes[at + WRITTEN_BYTES..at + TTL_BYTES].copy_from_slice(&ttl.deadline.to_le_bytes());
    Some(())
}

fn set_newest(bytes: &mut Vec<u8>, stamp: Stamp) {
    let (at, stamp) = (Small(bytes).newest_at(), stamp.to_le_bytes());
    if bytes[2] & HAS_NEWEST == 0 {
        bytes[2] |= HAS_NEWEST;
        *bytes = [&bytes[..at], &stamp, &bytes[at..]].concat();
    } else {
        bytes[at..at + STAMP_BYTES].copy_from_slice(&stamp);
    }
}
