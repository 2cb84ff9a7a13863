//! The report of an effect about the concurrent writes that it has met. It spares the search for conflicts a second
//! lookup of each element.

use std::ops::BitOrAssign;

/// Whether the elements that an effect names have concurrent writes that can conflict with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rivals {
    /// They have none, or the key is a packed string, which is cheap to examine.
    Absent,
    /// They may have some.
    Possible,
}

impl Rivals {
    #[inline]
    pub(crate) fn possible_if(condition: bool) -> Self {
        if condition {
            Self::Possible
        } else {
            Self::Absent
        }
    }
}

impl BitOrAssign for Rivals {
    #[inline]
    fn bitor_assign(&mut self, other: Self) {
        if other == Self::Possible {
            *self = other;
        }
    }
}
