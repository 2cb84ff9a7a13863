//! Key counts of a database, for memory and tree together.

use tandem_merge::{NEVER, Object, Summary};

/// Numbers of keys, and of keys with an expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    /// Keys with content, expired ones included.
    pub keys: i64,
    /// Keys with content that have an expiry or expiring fields.
    pub expires: i64,
}

impl Counts {
    /// Returns the counts of one object. Unlike [`Object::summary`], this never reads a page.
    #[inline]
    pub fn of(object: &Object) -> Self {
        let has_content = object.has_content();
        let expires = !matches!(object.deadline(), 0 | NEVER) || object.has_field_expiry();
        Self {
            keys: i64::from(has_content),
            expires: i64::from(has_content && expires),
        }
    }
}

/// Facts about a tree that are known without reading it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TreeContents {
    pub(crate) counts: Counts,
    /// Whether the tree may hold counters.
    pub(crate) has_counters: bool,
}

impl From<Summary> for Counts {
    #[inline]
    fn from(summary: Summary) -> Self {
        Self {
            keys: i64::from(summary.has_content),
            expires: i64::from(summary.has_content && summary.expires),
        }
    }
}

impl std::ops::AddAssign for Counts {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        self.keys += other.keys;
        self.expires += other.expires;
    }
}

impl std::ops::SubAssign for Counts {
    #[inline]
    fn sub_assign(&mut self, other: Self) {
        self.keys -= other.keys;
        self.expires -= other.expires;
    }
}
