//! Applies a run of similar effects of one record.

use super::{Object, Repr};
use crate::cell::written::Written;
use crate::collection::leaf::{Content, Leaf, Run};
use crate::context::Context;
use crate::effect::{CellId, Effect, EffectReader, Kind};
use crate::origin::{Dot, Origins};
use crate::position;
use crate::rivals::Rivals;
use crate::stamp::Stamp;

/// Size of the rest of a record from which it pays to look for a range.
const RANGE_BYTES_MIN: usize = 2048;
/// Number of pushes from which it pays to build a leaf again.
const RUN_MIN: usize = 4;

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
            if rest.has_more_on_key() {
                let stamp = self
                    .stamp_of_elements(Kind::List, dot)
                    .unwrap_or(stamp.max(1));
                self.push_run(&last, rest, (dot, stamp), origins);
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

    /// Adds at once the elements that continue a push to a list, as far as the leaf at that end has room. They lie beyond
    /// all others, so they can meet no write.
    fn push_run(
        &mut self,
        last: &Effect<'_>,
        rest: &mut EffectReader<'_>,
        written: Written,
        origins: &Origins,
    ) {
        let (Some((name, _)), Repr::General(general)) = (put_in_list(last), &mut self.0) else {
            return;
        };
        let Some(list) = general.tables.iter_mut().find(|it| it.kind == Kind::List) else {
            return;
        };
        let mut ahead = rest.clone();
        let is_long = (0..RUN_MIN).all(|_| ahead.next_like(last, |_| true).is_some());
        if !is_long || list.shown().supersedes(written.0) {
            return;
        }
        let side = position::pushed_at(name);
        list.push_with(side, |leaf| {
            let mut run = Run::new(Leaf::new(leaf), side, RUN_MIN)?;
            loop {
                let is_taken = rest.next_like(last, |next| {
                    put_in_list(next).is_some_and(|(name, value)| {
                        let name = position::from_record(name, written.0, origins);
                        name.is_ok_and(|name| run.push(name, value, origins))
                    })
                });
                if is_taken.is_none() {
                    break;
                }
            }
            let count = run.len();
            let longer = (count > 0).then(|| run.finish(written))?;
            drop(run);
            *leaf = longer;
            Some(count.cast_signed())
        });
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

/// Returns the position, as a record has it, and the value of an element that an effect puts into a list.
fn put_in_list<'a>(effect: &Effect<'a>) -> Option<(&'a [u8], &'a [u8])> {
    match *effect {
        Effect::Put {
            cell: CellId::Element(Kind::List, name),
            value,
            ..
        } => Some((name, value)),
        _ => None,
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
