//! Switches that disable single rules of docs/internals/merge-model.md, so that a test can show what goes wrong without
//! each. In a release build, every rule is always enabled and the checks compile to nothing.

use std::cell::Cell;

/// A rule that tests can disable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Rule {
    /// Rule 4: only the next sequence of an origin is applied.
    Dense,
    /// Rule 4: a record is applied only if everything in its context is held.
    ContextCheck,
    /// Rule 4: a record that is already held is skipped.
    Idempotence,
    /// Rule 7: sequences that are skipped without their data become a hole.
    Holes,
    /// Rule 7: an instance with holes merges a state only from a source that holds all of its records.
    RepairOrder,
    /// Rule 7: an instance with holes is never the source of a state.
    HoleSource,
    /// Rule 3: a state transfer includes the contexts.
    Contexts,
    /// Rule 8: each origin has a random incarnation.
    Incarnation,
    /// Rule 9: removals take the observed part of a counter by watermarks.
    Watermarks,
    /// Rule 9: a dead contribution is dropped only when its origin has observed the removal.
    Owner,
    /// Rule 10: an origin is over only when every member's settled context covers the record that closed it.
    ClosedLives,
    /// Rule 11: a key is swept only when every member has passed its expiry time.
    Heard,
    /// Rule 11: a key is not swept while an unclosed origin of any group may have written to it.
    Unclosed,
    /// Rule 11: content stamped after the expiry time survives.
    LateContent,
    /// Rule 11: a write of content repeats the deadline of its key.
    RepeatedDeadline,
    /// Rule 12: a write removes the content of other types that it had observed.
    Types,
    /// A state is merged in a side tree, which then replaces the data atomically.
    SideTree,
    /// Rule 17: the ids that a writer chooses contain its number.
    StreamIds,
    /// Rule 17: an entry is delivered even if it arrives with an id below the position of a group.
    LateEntries,
    /// Rule 17: a stream that is created again does not reuse the numbers of its entries.
    EntryNumbers,
    /// Rule 17: a position counts only for the generation of the group that it was read from.
    Generations,
    /// Rule 24: of two replacements or removals of a key, the later one wins whole.
    LaterReplacement,
    /// Rule 24: a `DEL` leaves an absence, and so does a write to an expired key.
    Absences,
    /// Rule 24: each generation expires by its own TTL.
    OwnTtl,
    /// Rule 24: a change to a string has the generation of its value.
    DatedChanges,
    /// Rule 11: a master writes a key again that it has renewed, and that another has removed as expired.
    Restoration,
    /// Rule 9: only the sums of origins that are over are folded.
    EndedSums,
    /// An optimisation, not a rule: small objects are packed into one allocation. If it is disabled, every key has the
    /// general form, so that tests can compare the forms.
    Packing,
}

thread_local! {
    static LEFT_OUT: Cell<u32> = const { Cell::new(0) };
}

/// Whether a rule is disabled on this thread.
#[inline]
pub fn off(rule: Rule) -> bool {
    cfg!(debug_assertions) && LEFT_OUT.get() & (1 << rule as u8) != 0
}

/// Disables a rule on this thread until the returned guard is dropped. Has no effect without debug assertions.
#[must_use]
pub fn without(rule: Rule) -> Without {
    LEFT_OUT.set(LEFT_OUT.get() | (1 << rule as u8));
    Without(rule)
}

/// Enables the rule again when dropped.
#[derive(Debug)]
pub struct Without(Rule);

impl Drop for Without {
    fn drop(&mut self) {
        LEFT_OUT.set(LEFT_OUT.get() & !(1 << self.0 as u8));
    }
}
