//! A copy of a few keys, on which a long command runs without a lock. Large collections share their leaves with it.
//!
//! ```text
//! lock ─▶ detach ─▶ DetachedKeys::read ─▶ effects ─▶ lock ─▶ Locked::is_at(version) ─▶ commit
//! ```

use super::Locked;
use crate::error::StoreError;
use crate::observer::read_copies;
use crate::tree::Tree;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tandem_merge::{Draft, Hidden, Object, Objects, OriginIndex, Origins, Stamp};

/// Keys as they were at one moment.
#[derive(Debug)]
pub struct DetachedKeys {
    now: Stamp,
    version: KeyVersion,
}

/// Everything on which the effects of a command on [`DetachedKeys`] depend.
#[derive(Debug)]
pub struct KeyVersion {
    /// One for each key, in their order.
    watches: Vec<Watch>,
    /// A watch misses a flush, which replaces the tree.
    tree: Weak<Tree>,
    origins: Arc<Origins>,
    own: Option<OriginIndex>,
    /// The copies. The leaves that they share with the keys stay in memory for the commit.
    objects: Vec<Object>,
}

#[derive(Debug)]
struct Watch {
    has_changed: Arc<AtomicBool>,
    /// The flag misses expiry.
    expiry: Expiry,
}

#[derive(Debug, PartialEq, Eq)]
struct Expiry {
    is_shown: bool,
    hidden: Option<Hidden>,
}

impl Locked<'_> {
    /// Copies locked keys, and releases the lock. The time grows with the square of their number.
    pub fn detach(mut self, keys: &[&[u8]]) -> Result<DetachedKeys, StoreError> {
        let mut watches = Vec::new();
        let mut objects: Vec<Object> = Vec::new();
        for &key in keys {
            let has_changed = self.watch(key);
            let expiry = self.expiry_of(key)?;
            watches.push(Watch {
                has_changed,
                expiry,
            });
            if objects.iter().all(|it| it.key() != key) {
                let object = self.read(|view| view.object(key).cloned())?;
                objects.extend(object);
            }
        }
        let version = KeyVersion {
            watches,
            tree: Arc::downgrade(&self.database.cells.tree()),
            origins: self.guards.origins().cloned().unwrap_or_default(),
            own: self.own,
            objects,
        };
        Ok(DetachedKeys {
            now: self.now,
            version,
        })
    }

    /// Whether locked keys are still as they were copied, so that effects on the copy may be committed. `keys` must be
    /// the same as for [`detach`](Self::detach).
    pub fn is_at(&self, keys: &[&[u8]], version: &KeyVersion) -> Result<bool, StoreError> {
        assert_eq!(keys.len(), version.watches.len(), "each key has a watch");
        let origins = self.guards.origins();
        let tree = Arc::downgrade(&self.database.cells.tree());
        let is_same_database = version.own == self.own
            && origins.is_some_and(|it| Arc::ptr_eq(it, &version.origins))
            && version.tree.ptr_eq(&tree);
        if !is_same_database {
            return Ok(false);
        }
        for (&key, watch) in keys.iter().zip(&version.watches) {
            if watch.has_changed.load(Ordering::Relaxed) || watch.expiry != self.expiry_of(key)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn expiry_of(&self, key: &[u8]) -> Result<Expiry, StoreError> {
        self.read(|view| Expiry {
            is_shown: view.is_shown(key),
            hidden: view.object(key).map(|it| it.hidden(self.now)),
        })
    }
}

impl DetachedKeys {
    /// Runs `read` on a draft of the keys, and returns the version that it has seen.
    ///
    /// # Errors
    /// A leaf is unreadable, or a checkpoint has removed it. The caller must discard all output of `read`.
    pub fn read(self, read: impl FnOnce(Draft<'_>)) -> Result<KeyVersion, StoreError> {
        let version = &self.version;
        read_copies(|| read(Draft::new(&self, &version.origins, version.own, self.now)))?;
        Ok(self.version)
    }
}

impl Objects for DetachedKeys {
    fn object(&self, key: &[u8]) -> Option<&Object> {
        self.version.objects.iter().find(|it| it.key() == key)
    }
}
