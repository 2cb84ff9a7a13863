//! The TTL that a writer emits if it expects concurrent writes (merge-model.md, rule 11). Drafts and the hot path
//! share this code.

use crate::concurrency::Concurrency;
use crate::deadline::Deadline;
use crate::effect::{CellId, Effect, EffectWriter, Watermarks};
use crate::object::Object;
use crate::origin::Origins;
use crate::rules::{Rule, off};
use crate::stamp::{End, NEVER, Stamp, ms_of};

/// The TTL of a key as a writer has observed it.
#[derive(Debug, Clone, Copy)]
pub struct ObservedTtl<'a> {
    /// The object before the write.
    pub object: Option<&'a Object>,
    /// The time of the write.
    pub now: Stamp,
    /// The concurrent writes to expect.
    pub concurrency: Concurrency,
}

impl ObservedTtl<'_> {
    /// Returns the deadline that clients see, if writes have to repeat it.
    #[inline]
    fn deadline(self) -> Option<Deadline> {
        if !self.concurrency.is_possible() || off(Rule::RepeatedDeadline) {
            return None;
        }
        self.object?.visible_deadline(self.now).map(Deadline::of)
    }

    /// Writes the deadline of a visible key again, so that new content keeps it if the key is removed concurrently.
    /// It must precede the content: a receiver that does not know repeats reports the last effect as the key's event.
    #[inline]
    pub fn repeat(self, origins: &Origins, out: &mut EffectWriter) {
        if let Some(deadline) = self.deadline()
            && let Some(object) = self.object
            && object.kind(self.now, origins).is_some()
        {
            let (value, length) = End::of(deadline.repeated(), object.ttl_stamp()).encode();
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
        match self.deadline().map(Deadline::repeated) {
            Some(repeated) if ms_of(repeated) == ms_of(deadline) => repeated,
            _ => self.replacement(deadline),
        }
    }

    /// Returns the value to write for the deadline that a command sets, so that concurrent repeats do not undo it.
    #[inline]
    pub fn replacement(self, deadline: Stamp) -> Stamp {
        if deadline == NEVER || !self.concurrency.is_possible() {
            return deadline;
        }
        // The tag must not move a deadline of the current millisecond into the past.
        let tagged = Deadline::of(deadline).replacing(self.deadline());
        if tagged < self.now { deadline } else { tagged }
    }
}
