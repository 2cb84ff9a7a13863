//! One state of a key, read outside of a command.

use crate::expiry::Present;
use tandem_merge::stamp::ms_of;
use tandem_merge::{Draft, Kind, NEVER, Object, Objects, Origins, Stamp};

/// An object, or its absence, at one moment.
#[derive(Debug, Clone, Copy)]
pub struct KeyState<'a> {
    /// The key.
    pub key: &'a [u8],
    /// Its object.
    pub object: Option<&'a Object>,
    /// The origin table of its database.
    pub origins: &'a Origins,
    /// Time on the clock of the instance, which decides what has expired.
    pub now: Stamp,
    /// The same moment in Unix milliseconds.
    pub wall_ms: u64,
}

impl Objects for KeyState<'_> {
    fn object(&self, _: &[u8]) -> Option<&Object> {
        self.object
    }
}

impl KeyState<'_> {
    /// Returns a draft for reading the key.
    pub fn draft(&self) -> Draft<'_> {
        Draft::new(self, self.origins, None, self.now)
    }

    /// Returns the type of the key, or `None` if it is missing.
    pub fn kind(&self) -> Option<Kind> {
        self.object?.kind(self.now, self.origins)
    }

    /// Whether some or all content of the key is hidden, because it has expired or lost.
    pub(super) fn hides_content(&self) -> bool {
        self.object
            .is_some_and(|it| !it.hidden(self.now).is_nothing())
    }

    pub(super) fn present(&self) -> Present {
        let (now_ms, wall_ms) = (ms_of(self.now), self.wall_ms);
        Present { now_ms, wall_ms }
    }

    fn unix_ms(&self, deadline: Stamp) -> u64 {
        self.present().unix_ms(ms_of(deadline))
    }

    /// Returns the expiry of the key in Unix milliseconds.
    pub fn expiry_ms(&self) -> Option<u64> {
        Some(self.unix_ms(self.object?.visible_deadline(self.now)?))
    }

    /// Returns the expiry of a visible field in Unix milliseconds.
    pub(super) fn field_expiry_ms(&self, field: &[u8]) -> Option<u64> {
        let deadline = self.object?.field_deadline(field, self.now, self.origins)?;
        (deadline != NEVER).then(|| self.unix_ms(deadline))
    }

    /// Calls `each` with the names and values of the elements, without keeping a large collection in memory.
    pub(super) fn visit(&self, kind: Kind, each: impl FnMut(&[u8], &[u8])) {
        self.draft().for_each_element(self.key, kind, each);
    }
}
