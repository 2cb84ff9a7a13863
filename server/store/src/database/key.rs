//! The fast path for commands on a single key, whose object is looked up only once.

use super::append::Extras;
use super::{Database, Locked, Receipt};
use crate::cells::KeyGuard;
use crate::error::StoreError;
use crate::hash::hash_key;
use crate::stripe::Stripe;
use crate::tree::ReadScope;
use tandem_merge::{
    Dot, Draft, Effect, EffectWriter, Object, Objects, OriginIndex, Origins, Stamp, Watermarks,
};
use tandem_proto::StoredDatabase;

/// One key locked for one command. Its object is only accessible within [`read`](Self::read).
#[derive(Debug)]
pub struct LockedKey<'d, 'k> {
    database: &'d Database,
    guard: KeyGuard<'d>,
    hash: u64,
    key: &'k [u8],
    own: Option<OriginIndex>,
    now: Stamp,
}

/// The object of a locked key. An unreadable leaf appears to be empty, and fails [`LockedKey::read`].
#[derive(Debug)]
pub struct KeyView<'v> {
    database: &'v Database,
    scope: &'v ReadScope,
    stripe: &'v Stripe,
    key: &'v [u8],
    object: Option<&'v Object>,
    own: Option<OriginIndex>,
    now: Stamp,
}

/// The way in which a command accesses its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// The command may read the old value.
    Any,
    /// The command overwrites the key with a string, or expires it. See [`LockedKey::is_unread`].
    Replace,
}

impl Database {
    /// Locks one key, whose hash is known, for a command that accesses no other key.
    #[inline]
    pub fn lock_key<'d, 'k>(
        &'d self,
        hash: u64,
        key: &'k [u8],
        access: Access,
        now: Stamp,
    ) -> Result<LockedKey<'d, 'k>, StoreError> {
        let guard = match access {
            Access::Any => self.cells.lock_key(hash, key)?,
            Access::Replace => self.cells.lock_to_replace(hash, key)?,
        };
        Ok(LockedKey {
            database: self,
            guard,
            hash,
            key,
            own: self.own(),
            now,
        })
    }
}

impl<'d> LockedKey<'d, '_> {
    /// Converts this into a [`Locked`] without releasing the lock. The key must not be unread.
    pub fn widen(self) -> Locked<'d> {
        assert!(!self.is_unread(), "a key that exists never appears absent");
        Locked::new(
            self.database,
            self.guard.widen(self.hash),
            self.own,
            self.now,
        )
    }

    /// Returns the number of the database.
    #[inline]
    pub fn number(&self) -> StoredDatabase {
        self.database.number
    }

    /// Whether the key appears absent although it is a string, because it was locked with [`Access::Replace`].
    #[inline]
    pub fn is_unread(&self) -> bool {
        self.guard.stub.is_some()
    }

    /// Removes an unread string if its stub shows that all of it has expired at `end`. Returns whether it did.
    pub fn expire_unread(&mut self, end: Stamp) -> Result<bool, StoreError> {
        let expiry = self.guard.stub.as_deref().and_then(Object::expiry_of_stub);
        if end >= self.now || expiry.is_none_or(|(deadline, _)| deadline != end) {
            return Ok(false);
        }
        let mut effects = EffectWriter::default();
        effects.push(&Effect::Expire {
            key: self.key,
            end,
            watermarks: Watermarks::default(),
        });
        Ok(self.commit(&effects)?.is_some())
    }

    /// Whether locking had to wait for another thread or to read the tree.
    #[inline]
    pub fn has_waited(&self) -> bool {
        self.guard.has_waited
    }

    /// Whether a key that blocked clients wait for was written under this lock.
    #[inline]
    pub fn has_ready(&self) -> bool {
        self.guard.stripe.interests.has_ready()
    }

    /// Runs `read` on the key and returns its result.
    ///
    /// # Errors
    /// A leaf of the object could not be read. The caller must discard all output of `read`.
    #[inline]
    pub fn read<T>(&self, read: impl FnOnce(&KeyView<'_>) -> T) -> Result<T, StoreError> {
        let KeyGuard { stripe, bucket, .. } = &self.guard;
        let result = ReadScope::run(|scope| {
            read(&KeyView {
                database: self.database,
                scope,
                stripe,
                key: self.key,
                object: bucket.and_then(|bucket| stripe.at(scope, self.hash, bucket)),
                own: self.own,
                now: self.now,
            })
        });
        Ok(result?)
    }

    /// Logs the effects, which must all be on this key, as one record and applies them. Returns `None` if there are
    /// no effects.
    #[inline]
    pub fn commit(&mut self, effects: &EffectWriter) -> Result<Option<Receipt>, StoreError> {
        if effects.is_empty() {
            return Ok(None);
        }
        let database = self.database;
        let receipt = database.append_own(self.own, effects, self.now, Extras::default())?;
        let applied = database.cells.apply_key(
            &mut self.guard,
            self.hash,
            self.key,
            effects.bytes(),
            receipt.record(),
        );
        applied.inspect_err(|error| database.poison(error))?;
        Ok(Some(receipt))
    }
}

impl Objects for KeyView<'_> {
    fn is_confirmed(&self, dot: Dot) -> bool {
        self.database.commit().history.is_confirmed(dot)
    }

    fn object(&self, key: &[u8]) -> Option<&Object> {
        if key == self.key {
            return self.object;
        }
        debug_assert!(false, "a command on one key asks for another");
        self.stripe.find(self.scope, hash_key(key), key)
    }
}

impl KeyView<'_> {
    /// Returns the object of the key, if it has one.
    #[inline]
    pub fn present(&self) -> Option<&Object> {
        self.object
    }

    /// Returns the time that the command sees.
    #[inline]
    pub fn now(&self) -> Stamp {
        self.now
    }

    /// Returns the origin table.
    #[inline]
    pub fn origins(&self) -> &Origins {
        &self.stripe.origins
    }

    /// Returns the local origin, or `None` if this instance is not a writer.
    #[inline]
    pub fn own(&self) -> Option<OriginIndex> {
        self.own
    }

    /// Starts a draft on top of the key.
    #[inline]
    pub fn draft(&self) -> Draft<'_> {
        Draft::new(self, self.origins(), self.own, self.now)
    }
}
