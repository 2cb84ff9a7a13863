//! Builds a small collection in one step from the effects that create its key.
//!
//! A key without any cell has no write that these effects could meet, so the context of their record does not matter.
//! The result has the same cells as if they had been applied one by one.

use super::head::{TtlDot, TypeDot};
use super::small::{Head, Small, fits};
use super::{Object, Repr};
use crate::collection::leaf::{Content, Leaf, LeafBuilder, LeafRow};
use crate::collection::order::{Order, Target};
use crate::effect::{CellId, Effect, EffectReader, Kind, ROSTER};
use crate::origin::{Dot, Origins};
use crate::position;
use crate::rules::{Rule, off};
use crate::stamp::Stamp;
use smallvec::SmallVec;
use std::borrow::Cow;

struct Element<'a> {
    /// Its sort key.
    key: u64,
    name: Cow<'a, [u8]>,
    value: &'a [u8],
}

/// The cells that one record writes to a new key.
#[derive(Default)]
struct Cells<'a> {
    ttl: Option<&'a [u8]>,
    roster: Option<&'a [u8]>,
    elements: SmallVec<Element<'a>, 8>,
}

impl Object {
    /// Applies `first`, and the puts that follow it in `rest`, to a key without cells. Returns `None`, and leaves `rest`
    /// as it is, unless they create a small collection.
    #[inline]
    pub fn build(
        first: &Effect<'_>,
        rest: &mut EffectReader<'_>,
        (dot, stamp): (Dot, Stamp),
        origins: &Origins,
    ) -> Option<Self> {
        match *first {
            Effect::Put {
                key,
                cell: cell @ CellId::Type(kind),
                value,
                watermarks,
            } if watermarks.is_empty() && fits(kind, 1, 0) && !off(Rule::Packing) => {
                let stamp = stamp.max(1);
                let born = TypeDot::new(&cell, value, (dot, stamp))?;
                build_small(key, born, stamp, rest, origins)
            }
            _ => None,
        }
    }
}

fn build_small(
    key: &[u8],
    born: TypeDot,
    of_record: Stamp,
    rest: &mut EffectReader<'_>,
    origins: &Origins,
) -> Option<Object> {
    let TypeDot { kind, dot, .. } = born;
    let stamp = born.stamp_of_elements(kind).unwrap_or(of_record);
    let mut reader = rest.clone();
    let mut cells = Cells::default();
    cells.read(born, &mut reader, origins)?;
    let order = Order::of(kind, origins);
    let compare = |one: &Element<'_>, other: &Element<'_>| {
        let target = Target {
            order,
            key: other.key,
            name: &other.name,
        };
        target.compare(one.key, || &one.name)
    };
    cells.elements.sort_unstable_by(compare);
    let is_ascending = |one: &Element<'_>, other: &Element<'_>| compare(one, other).is_lt();
    if cells.elements.is_empty() || !cells.elements.is_sorted_by(is_ascending) {
        return None;
    }
    let mut builder = LeafBuilder::default();
    for element in &cells.elements {
        let row = LeafRow {
            name: &element.name,
            value: element.value,
            content: Content::Plain((dot, stamp)),
        };
        builder.push(element.key, &row);
    }
    let head = Head {
        key,
        store_flags: 0,
        born,
        ttl: match cells.ttl {
            Some(value) => Some(TtlDot::new(value, (dot, of_record))?),
            None => None,
        },
        newest: stamp,
        roster: cells.roster.map(|roster| ((dot, stamp), roster)),
    };
    let bytes = Small::assemble(&head, Leaf::new(&builder.finish(false)))?;
    *rest = reader;
    Some(Object(Repr::Inline(bytes)))
}

impl<'a> Cells<'a> {
    /// Takes puts up to the first other effect. Returns `None` if one is invalid, or if they are too many or too large.
    fn read(
        &mut self,
        born: TypeDot,
        reader: &mut EffectReader<'a>,
        origins: &Origins,
    ) -> Option<()> {
        let kind = born.kind;
        let mut bytes = 0;
        while let Some((cell, value)) = reader.next_put() {
            match cell {
                CellId::Ttl => self.ttl = Some(value),
                CellId::Element(Kind::FieldExpiry, ROSTER) if kind == Kind::Hash => {
                    self.roster = Some(value);
                }
                CellId::Element(other, name) if other == kind => {
                    bytes += name.len() + value.len();
                    let is_valid = kind != Kind::Zset || value.len() == size_of::<f64>();
                    if !is_valid || !fits(kind, self.elements.len() + 1, bytes) {
                        return None;
                    }
                    let name = match kind {
                        Kind::List => position::from_record(name, born.dot, origins).ok()?.into(),
                        _ => Cow::Borrowed(name),
                    };
                    let key = Order::of(kind, origins).key(&name, value);
                    self.elements.push(Element { key, name, value });
                }
                CellId::Element(..) | CellId::Type(_) | CellId::Absence => return None,
            }
        }
        Some(())
    }
}
