//! A copy of one key, on which a long command runs without a lock. Large collections share their leaves with it.
//!
//! ```text
//! detach ─▶ DetachedKey::read ─▶ effects ─▶ lock ─▶ Locked::is_at(version) ─▶ commit
//! ```

use super::{Database, Locked};
use crate::error::StoreError;
use crate::observer::read_copies;
use crate::tree::Tree;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tandem_merge::{Draft, Object, Objects, OriginIndex, Origins, Stamp};

/// A key as it was at one moment.
#[derive(Debug)]
pub struct DetachedKey<'d> {
    database: &'d Database,
    object: Option<Object>,
    now: Stamp,
    version: KeyVersion,
}

/// Everything on which the effects of a command on a [`DetachedKey`] depend.
#[derive(Debug)]
pub struct KeyVersion {
    has_changed: Arc<AtomicBool>,
    /// The watch misses a flush, which replaces the tree.
    tree: Weak<Tree>,
    /// The watch also misses expiry.
    expiry: Expiry,
    origins: Arc<Origins>,
    own: Option<OriginIndex>,
}

#[derive(Debug, PartialEq, Eq)]
struct Expiry {
    is_shown: bool,
    hidden_upto: Option<Stamp>,
}

impl Database {
    /// Copies a key. It is locked only during this call.
    pub fn detach(&self, key: &[u8], now: Stamp) -> Result<DetachedKey<'_>, StoreError> {
        let mut locked = self.lock_one(key, now)?;
        let version = KeyVersion {
            has_changed: locked.watch(key),
            tree: Arc::downgrade(&self.cells.tree()),
            expiry: locked.expiry_of(key)?,
            origins: locked.guards.origins().cloned().unwrap_or_default(),
            own: locked.own,
        };
        let object = locked.read(|view| view.object(key).cloned())?;
        Ok(DetachedKey {
            database: self,
            object,
            now,
            version,
        })
    }
}

impl Locked<'_> {
    /// Whether a locked key is still as it was copied, so that effects on the copy may be committed.
    pub fn is_at(&self, key: &[u8], version: &KeyVersion) -> Result<bool, StoreError> {
        let origins = self.guards.origins();
        Ok(!version.has_changed.load(Ordering::Relaxed)
            && version.own == self.own
            && origins.is_some_and(|it| Arc::ptr_eq(it, &version.origins))
            && version
                .tree
                .ptr_eq(&Arc::downgrade(&self.database.cells.tree()))
            && version.expiry == self.expiry_of(key)?)
    }

    fn expiry_of(&self, key: &[u8]) -> Result<Expiry, StoreError> {
        self.read(|view| Expiry {
            is_shown: view.is_shown(key),
            hidden_upto: view.object(key).map(|it| it.hidden_upto(self.now)),
        })
    }
}

impl DetachedKey<'_> {
    /// Runs `read` on a draft of the key, and returns the version that it has seen.
    ///
    /// # Errors
    /// A leaf is unreadable, or a checkpoint has removed it. The caller must discard all output of `read`.
    pub fn read(self, read: impl FnOnce(Draft<'_>)) -> Result<KeyVersion, StoreError> {
        let version = &self.version;
        read_copies(|| read(Draft::new(&self, &version.origins, version.own, self.now)))?;
        Ok(self.version)
    }
}

impl Objects for DetachedKey<'_> {
    fn object(&self, key: &[u8]) -> Option<&Object> {
        self.object.as_ref().filter(|it| it.key() == key)
    }

    fn packs_json(&self) -> bool {
        self.database.commit().packs_json()
    }
}
