//! Follows a record while it is applied, and decides which keys are worth a comparison. Concurrent writes survive the
//! record, so most comparisons can wait until applying it has shown that there are any.

use super::contest::Contest;
use super::document::Document;
use super::found::Found;
use super::record::{Arrival, Meeting};
use super::replaced::{Endangered, json_name, note_late};
use crate::effect::{CellId, Effect, EffectReader, EffectWriter, Kind, Watermarks};
use crate::hidden::NOTHING;
use crate::object::Object;
use crate::origin::Origins;
use crate::rivals::Rivals;

/// Marks the removal of a key that was written last as a sweep, which no client has asked for and so cannot lose. The
/// added effect changes nothing, but a removal is compared only if it is the last effect on its key.
pub fn mark_as_sweep(key: &[u8], out: &mut EffectWriter) {
    out.push(&Effect::Remove {
        key,
        cell: CellId::Ttl,
        watermarks: Watermarks::default(),
    });
}

/// Whether an absence is the only effect that is left on the key, as after the clear of a `DEL`.
fn ends_with_absence(rest: &EffectReader<'_>) -> bool {
    let mut rest = rest.clone();
    rest.next_put()
        .is_some_and(|(cell, _)| cell == CellId::Absence)
        && !rest.has_more_on_key()
}

/// The search for the conflicts of one record.
#[derive(Debug)]
pub struct Search<'a> {
    record: Arrival<'a>,
    found: &'a mut Found,
    /// The effects from the first one on the current key.
    effects: EffectReader<'a>,
    /// The reports of those that were applied.
    rivals: Rivals,
    /// Present once an effect on the current key has concerned a JSON document.
    endangered: Option<Box<Endangered>>,
}

impl<'a> Search<'a> {
    /// Begins the search for a record with these effects.
    #[inline]
    pub fn new(record: Arrival<'a>, effects: &'a [u8], found: &'a mut Found) -> Self {
        Self {
            record,
            found,
            effects: EffectReader::new(effects),
            rivals: Rivals::Absent,
            endangered: None,
        }
    }

    /// Takes an effect that is about to be applied. `rest` has the effects after it. Looks at the object only if the
    /// effect removes what a comparison needs.
    #[inline]
    pub fn before<'o>(
        &mut self,
        object: impl Fn() -> Option<&'o Object>,
        effect: &Effect<'_>,
        rest: &EffectReader<'_>,
        origins: &Origins,
    ) {
        let is_json = match effect {
            Effect::Clear { .. } => object().is_some_and(|it| it.has_visible(Kind::Json, &NOTHING)),
            _ => json_name(effect).is_some(),
        };
        if is_json && self.endangered.is_none() {
            self.watch_document(object(), origins);
        }
        match effect {
            Effect::Clear { .. } if !rest.has_more_on_key() || ends_with_absence(rest) => {
                if let Some(object) = object().filter(|it| !it.is_seen_by(self.record.context)) {
                    Meeting::new(self.record, object, origins, self.found)
                        .clear(rest.has_more_on_key());
                }
            }
            Effect::Put {
                cell: CellId::Element(Kind::String, []),
                value,
                ..
            } => {
                if let Some(object) = object().filter(|it| it.patched(Kind::String).is_some()) {
                    Meeting::new(self.record, object, origins, self.found).fold(value);
                }
            }
            _ => {}
        }
    }

    /// Takes the report of the effects that were applied last, and compares the key unless `rest` has more on it.
    #[inline]
    pub fn after<'o>(
        &mut self,
        object: impl FnOnce() -> Option<&'o Object>,
        rivals: Rivals,
        rest: &EffectReader<'a>,
        origins: &Origins,
    ) {
        self.rivals |= rivals;
        if rest.has_more_on_key() {
            return;
        }
        let endangered = self.endangered.take();
        if let Some(object) = object() {
            if let Some(endangered) = endangered {
                self.compare_document(*endangered, Document { object, origins });
            }
            let is_concurrent = |dot| self.record.is_concurrent(dot);
            let is_contested = object.is_contested_counter(is_concurrent);
            self.rivals |= Rivals::possible_if(is_contested);
            if self.rivals == Rivals::Possible || object.has_differing_types_or_deadlines() {
                self.compare(object, rest.bytes_left(), origins);
            }
        }
        self.effects = rest.clone();
        self.rivals = Rivals::Absent;
    }

    #[inline(never)]
    fn watch_document(&mut self, object: Option<&Object>, origins: &Origins) {
        let absent = Object::new(&[]);
        let object = object.unwrap_or(&absent);
        let before = Document { object, origins };
        let endangered = Endangered::by(self.record, self.effects_on_key(), before);
        self.endangered = Some(Box::new(endangered));
    }

    #[inline(never)]
    fn compare_document(&mut self, endangered: Endangered, after: Document<'_>) {
        let effects = self.effects_on_key();
        let mut contest = Contest::new(after.object.key(), after.origins, self.found);
        endangered.note_hidden(self.record, after, &mut contest);
        note_late(self.record, effects, after, &mut contest);
    }

    /// Iterates over the effects on the current key. A flush or a copy may precede them, as the search is told of neither.
    fn effects_on_key(&self) -> impl Iterator<Item = Effect<'a>> + use<'a> {
        let mut reader = self.effects.clone();
        let mut has_more = true;
        std::iter::from_fn(move || {
            if !has_more {
                return None;
            }
            let effect = reader.next_effect().ok()??;
            has_more = reader.has_more_on_key()
                || matches!(effect, Effect::Flush { .. } | Effect::Copy { .. });
            Some(effect)
        })
    }

    /// Compares the object with the effects on it, which end `bytes_left` before the end of the record.
    #[inline(never)]
    fn compare(&mut self, object: &Object, bytes_left: usize, origins: &Origins) {
        let mut reader = self.effects.clone();
        let applied = std::iter::from_fn(move || {
            if reader.bytes_left() <= bytes_left {
                return None;
            }
            reader.next_effect().ok().flatten()
        });
        let effects = applied.filter(|effect| effect.key() == Some(object.key()));
        let mut meeting = Meeting::new(self.record, object, origins, self.found);
        if self.rivals == Rivals::Possible {
            meeting.compare_elements(effects.clone());
        }
        if object.has_differing_types() {
            meeting.compare_type(effects);
        }
        meeting.compare_head();
    }
}
