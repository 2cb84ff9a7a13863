//! Follows a record while it is applied, and decides which keys are worth a comparison. Concurrent writes survive the
//! record, so most comparisons can wait until applying it has shown that there are any.

use super::found::Found;
use super::record::{Arrival, Meeting};
use crate::effect::{CellId, Effect, EffectReader, EffectWriter, Kind, Watermarks};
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

/// The search for the conflicts of one record.
#[derive(Debug)]
pub struct Search<'a> {
    record: Arrival<'a>,
    found: &'a mut Found,
    /// The effects from the first one on the current key.
    effects: EffectReader<'a>,
    /// The reports of those that were applied.
    rivals: Rivals,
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
        }
    }

    /// Takes an effect that is about to be applied. `rest` has the effects after it. Looks at the object only if the
    /// effect removes what a comparison needs.
    #[inline]
    pub fn before<'o>(
        &mut self,
        object: impl FnOnce() -> Option<&'o Object>,
        effect: &Effect<'_>,
        rest: &EffectReader<'_>,
        origins: &Origins,
    ) {
        match effect {
            Effect::Clear { .. } if !rest.has_more_on_key() => {
                if let Some(object) = object().filter(|it| !it.is_seen_by(self.record.context)) {
                    Meeting::new(self.record, object, origins, self.found).clear();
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
        if let Some(object) = object() {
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
        meeting.compare_deadlines();
    }
}
