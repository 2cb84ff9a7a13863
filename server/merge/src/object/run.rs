//! Applies a run of similar effects of one record.

use super::{Object, Repr};
use crate::collection::leaf::Content;
use crate::context::Context;
use crate::effect::{CellId, Effect, EffectReader, Kind};
use crate::origin::{Dot, Origins};
use crate::rivals::Rivals;
use crate::stamp::Stamp;

/// Size of the rest of a record from which it pays to look for a range.
const RANGE_BYTES_MIN: usize = 2048;

impl Object {
    /// Applies the effects in `rest` that are like the one that was applied last.
    #[inline]
    pub fn apply_like(
        &mut self,
        last: &Effect<'_>,
        rest: &mut EffectReader<'_>,
        (dot, stamp, context): (Dot, Stamp, Context<'_>),
        origins: &Origins,
    ) -> Rivals {
        let mut rivals = Rivals::Absent;
        let mut last = *last;
        loop {
            if rest.bytes_left() >= RANGE_BYTES_MIN {
                self.remove_neighbours(&last, rest, context, origins);
            }
            let Some(next) = rest.next_like(&last, |next| {
                let Ok(met) = self.apply(next, dot, stamp, context, origins) else {
                    return false;
                };
                rivals |= met;
                true
            }) else {
                return rivals;
            };
            last = next;
        }
    }

    /// Removes as one range the elements of a stream that follow a removed one both there and in the record. This
    /// drops whole leaves, instead of moving each of them once per element.
    fn remove_neighbours(
        &mut self,
        last: &Effect<'_>,
        rest: &mut EffectReader<'_>,
        context: Context<'_>,
        origins: &Origins,
    ) {
        let (Some(removed), Repr::General(general)) = (removed_from_stream(last), &mut self.0)
        else {
            return;
        };
        let Some(table) = general.tables.iter_mut().find(|it| it.kind == Kind::Stream) else {
            return;
        };
        let Err(start) = table.shown().rank(&table.target(removed, origins)) else {
            return;
        };
        let mut end = start;
        for row in table.shown().iter_range(start..usize::MAX) {
            let goes = matches!(row.content, Content::Plain((dot, _)) if context.covers(dot));
            let is_named = |next: &Effect<'_>| goes && removed_from_stream(next) == Some(row.name);
            if rest.next_like(last, is_named).is_none() {
                break;
            }
            end += 1;
        }
        if end > start {
            table.remove_range(start..end, origins);
            general.tidy();
            *self = Self::settle(self.take_general());
        }
    }
}

fn removed_from_stream<'a>(effect: &Effect<'a>) -> Option<&'a [u8]> {
    match effect {
        Effect::Remove {
            cell: CellId::Element(Kind::Stream, name),
            ..
        } => Some(name),
        _ => None,
    }
}
