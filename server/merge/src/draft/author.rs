//! The writer of one key: what it has observed, and what it has to expect.

use crate::concurrency::Concurrency;
use crate::effect::Kind;
use crate::hidden::Hidden;
use crate::object::Object;
use crate::origin::{OriginIndex, Origins};
use crate::stamp::Stamp;

/// A write to one key.
#[derive(Debug, Clone, Copy)]
pub struct Author<'a> {
    /// The object before the write.
    pub object: Option<&'a Object>,
    /// The time at which it sees the key.
    pub now: Stamp,
    /// The time of the write. It is `now`, unless the writer sees expired content.
    pub clock: Stamp,
    /// The concurrent writes to expect.
    pub concurrency: Concurrency,
    /// The local origin, if it has one.
    pub own: Option<OriginIndex>,
    /// The origins of the database.
    pub origins: &'a Origins,
}

impl<'a> Author<'a> {
    /// Returns a writer that expects no concurrent write.
    #[inline]
    pub fn alone(object: Option<&'a Object>, now: Stamp, origins: &'a Origins) -> Self {
        Self {
            object,
            now,
            clock: now,
            concurrency: Concurrency::Excluded,
            own: None,
            origins,
        }
    }

    /// Returns the visible type of the key.
    #[inline]
    pub(super) fn kind(self) -> Option<Kind> {
        self.object?.kind(self.now, self.origins)
    }

    /// Returns the hidden content of the key, and its visible type.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "its result then stays in registers")]
    pub(super) fn look(self) -> (Hidden, Option<Kind>) {
        let Some(object) = self.object else {
            return (Hidden::default(), None);
        };
        let hide = object.hidden(self.now);
        let shown = object.kind_beside(&hide, self.now, self.origins);
        (hide, shown)
    }

    #[inline]
    pub(super) fn names_new_keys(self) -> bool {
        self.concurrency.is_possible() && self.origins.admits_generations()
    }
}
