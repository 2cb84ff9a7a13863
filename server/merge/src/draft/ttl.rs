//! The TTL of a writer that expects concurrent writes, but may not name generations yet, because it shares the data with
//! release 0.3.0. It repeats the deadline with a summary of its history (`deadline.rs`).

use super::author::Author;
use crate::deadline::{Creation, Deadline, Lineage};
use crate::effect::{CellId, Effect, EffectWriter, Watermarks};
use crate::end::End;
use crate::object::{Object, TtlDot};
use crate::rules::{Rule, off};
use crate::stamp::{NEVER, Stamp, deadline_of_ms, ms_of};

impl Author<'_> {
    /// Whether writes have to repeat deadlines.
    #[inline]
    fn repeats(self) -> bool {
        self.concurrency.is_possible() && !off(Rule::RepeatedDeadline)
    }

    /// Writes the deadline of a visible key again, so that new content keeps it if the key is removed concurrently.
    /// It must precede the content: a receiver that does not know repeats reports the last effect as the key's event.
    #[inline]
    pub(super) fn repeat(self, out: &mut EffectWriter) {
        if self.repeats() {
            self.restore(out);
        }
    }

    /// Says that the preceding clear is no `DEL`, but has only removed what had expired at `end`. It changes nothing, and
    /// lets a master that has renewed the key keep it.
    pub(super) fn mark_as_expired(self, key: &[u8], end: Stamp, out: &mut EffectWriter) {
        if self.concurrency.is_possible() {
            out.push(&Effect::Expire {
                key,
                end,
                watermarks: Watermarks::default(),
            });
        }
    }

    /// Writes the visible deadline again. This has to follow the removal of expired content, which takes the TTL cell.
    pub(super) fn restore(self, out: &mut EffectWriter) {
        if let Some(object) = self.object
            && let Some(deadline) = object.visible_deadline(self.now)
        {
            let mut lineage = self.lineage(object, deadline);
            if Deadline::of(deadline).is_carried() {
                lineage.creation = Creation::ANY;
            }
            let repeated = Deadline::of(lineage.tag(deadline)).repeated();
            let (value, length) = End::of(repeated, object.ttl_stamp()).encode();
            out.push(&Effect::Put {
                key: object.key(),
                cell: CellId::Ttl,
                value: &value[..length],
                watermarks: Watermarks::default(),
            });
        }
    }

    /// Returns the value to write for the deadline of a key that was cleared and filled again. If the command has only
    /// carried the deadline over, as `JSON.SET` does, that is a repeat.
    pub(super) fn after_clear(self, deadline: Stamp) -> Stamp {
        match self.former() {
            Some((former, mut lineage)) if former != NEVER && ms_of(former) == ms_of(deadline) => {
                lineage.creation = Creation::ANY;
                Deadline::of(lineage.tag(deadline)).repeated()
            }
            _ => self.replacement(deadline),
        }
    }

    /// Returns the value to write for the deadline that a command sets, so that concurrent repeats do not undo it.
    #[inline]
    pub(super) fn replacement(self, deadline: Stamp) -> Stamp {
        if deadline == NEVER || !self.concurrency.is_possible() {
            return deadline;
        }
        let tagged = match self.former() {
            Some((former, lineage)) => lineage.changed(former, deadline).tag(deadline),
            None => deadline_of_ms(ms_of(deadline)),
        };
        // The tag must not move a deadline of the current millisecond into the past.
        if tagged < self.now { deadline } else { tagged }
    }

    /// Returns the value that `PERSIST` writes. [`NEVER`] has no free bits, so the lineage goes into the stamp.
    pub(super) fn persisted(self) -> End {
        End {
            deadline: NEVER,
            seen: self
                .former()
                .map_or(0, |(_, lineage)| lineage.tag(self.now)),
        }
    }

    /// Returns the deadline that a command replaces, if others may repeat it or one of its predecessors.
    fn former(self) -> Option<(Stamp, Lineage)> {
        if !self.repeats() {
            return None;
        }
        let object = self.object?;
        let deadline = match object.visible_deadline(self.now) {
            Some(deadline) => deadline,
            None if object.ttl_writes().any(|one| is_persist(object, one)) => NEVER,
            None => return None,
        };
        Some((deadline, self.lineage(object, deadline)))
    }

    /// Combines the lineages in the TTL cell, in which `deadline` has won. Those of an earlier creation do not count.
    fn lineage(self, object: &Object, deadline: Stamp) -> Lineage {
        let hide = &object.hidden(self.now);
        let mut types = object
            .type_writes()
            .filter(|one| hide.shows(one.dot.origin, one.stamp));
        let creation = match types.next() {
            None => Deadline::of(deadline).lineage().creation,
            Some(_) if types.next().is_some() => Creation::ANY,
            Some(only) => Creation::at(only.stamp),
        };
        let mut combined = Lineage {
            creation,
            is_shortened: false,
            changes: 0,
        };
        for write in object.ttl_writes() {
            let one = if is_persist(object, write) {
                Lineage::of_persist(write.stamp)
            } else {
                Deadline::of(write.deadline).lineage()
            };
            if one.creation.includes(creation) || creation == Creation::ANY {
                combined.is_shortened |= one.is_shortened;
                combined.changes = combined.changes.max(one.changes);
            }
        }
        combined
    }
}

/// Whether a write has removed the TTL of an existing key.
fn is_persist(object: &Object, write: TtlDot) -> bool {
    write.deadline == NEVER && object.type_writes().all(|one| one.dot != write.dot)
}
