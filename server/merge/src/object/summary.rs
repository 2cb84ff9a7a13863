//! The facts about a key that the store counts and schedules by. It needs them before and after every write.

use super::general::General;
use super::{Form, Object, packed};
use crate::effect::Kind;
use crate::hidden::NOTHING;
use crate::stamp::{NEVER, Stamp};

/// The state of a key, as far as the store keeps track of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// See [`Object::has_content`].
    pub has_content: bool,
    /// Whether it has dead contributions or an absence, or is not void although it has no content.
    pub has_leftovers: bool,
    /// Whether it has a deadline, or fields that may have one.
    pub expires: bool,
    /// When the key or the first of its fields expires; [`NEVER`] if nothing does.
    pub next_end: Stamp,
}

/// The summary of content that does not expire.
const LASTING: Summary = Summary {
    has_content: true,
    has_leftovers: false,
    expires: false,
    next_end: NEVER,
};

/// Whether a key has elements of one type, and neither an expiry nor a dead contribution.
#[inline]
fn is_lasting_collection(general: &General) -> bool {
    matches!(&general.tables[..], [only] if only.is_visible(&NOTHING) && !only.has_dead())
        && general.ttl.is_empty()
        && matches!(&general.types[..], [only] if only.kind != Kind::String && only.naming.deadline == 0)
}

impl Object {
    /// Returns the summary of its state.
    #[inline]
    pub fn summary(&self) -> Summary {
        match self.form() {
            Form::Packed(bytes) if packed::is_lasting_value(bytes) => LASTING,
            Form::General(general) if is_lasting_collection(general) => LASTING,
            Form::Small(_) => {
                let next_end = self.end();
                Summary {
                    has_content: true,
                    has_leftovers: false,
                    expires: next_end != NEVER,
                    next_end,
                }
            }
            _ => self.summarize(),
        }
    }

    #[inline]
    fn end(&self) -> Stamp {
        match self.deadline() {
            0 => NEVER,
            end => end,
        }
    }

    fn summarize(&self) -> Summary {
        let end = self.end();
        let has_content = self.has_content();
        Summary {
            has_content,
            has_leftovers: self.has_dead()
                || self.has_absence()
                || !(has_content || self.is_void()),
            expires: end != NEVER || self.has_field_expiry(),
            next_end: end.min(self.next_field_expiry()),
        }
    }
}
