//! The locked shards of a command or a record.

use crate::hash::{SHARDS, shard_of};
use crate::shard::Shard;
use lsm_tree::Slice;
use parking_lot::MutexGuard;
use smallvec::SmallVec;
use std::sync::Arc;
use tandem_merge::Origins;

/// The locks of the shards that a command or record touches, taken in order.
#[derive(Debug)]
pub(crate) struct Guards<'c> {
    pub(super) list: SmallVec<[(usize, MutexGuard<'c, Shard>); 2]>,
    /// The sorted keys that may survive a flush, if a survey has found them in advance.
    pub(crate) surveyed: Option<Box<[Vec<u8>]>>,
    /// The stub of the only key, if its string was not read.
    pub(super) stub: Option<Slice>,
}

impl<'c> Guards<'c> {
    /// Wraps the lock of the shard of `hash`.
    pub(crate) fn one(hash: u64, guard: MutexGuard<'c, Shard>) -> Self {
        let mut list = SmallVec::new();
        list.push((shard_of(hash), guard));
        Self {
            list,
            surveyed: None,
            stub: None,
        }
    }
}

impl Guards<'_> {
    /// Returns the shard of a hash, if it is locked.
    #[inline]
    pub(crate) fn shard(&self, hash: u64) -> Option<&Shard> {
        let wanted = shard_of(hash);
        if self.list.len() == SHARDS {
            return self.list.get(wanted).map(|(_, guard)| &**guard);
        }
        self.list
            .iter()
            .find(|(at, _)| *at == wanted)
            .map(|(_, guard)| &**guard)
    }

    #[inline]
    pub(crate) fn shard_mut(&mut self, hash: u64) -> Option<&mut Shard> {
        let wanted = shard_of(hash);
        if self.list.len() == SHARDS {
            return self.list.get_mut(wanted).map(|(_, guard)| &mut **guard);
        }
        self.list
            .iter_mut()
            .find(|(at, _)| *at == wanted)
            .map(|(_, guard)| &mut **guard)
    }

    /// Returns the current origin table, unless no shard is locked.
    #[inline]
    pub(crate) fn origins(&self) -> Option<&Arc<Origins>> {
        self.list.first().map(|(_, guard)| &guard.origins)
    }

    /// Whether all shards are locked.
    pub(crate) fn is_whole(&self) -> bool {
        self.list.len() == SHARDS
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.list.iter().map(|(_, guard)| &**guard)
    }

    pub(crate) fn shards_mut(&mut self) -> impl Iterator<Item = &mut Shard> {
        self.list.iter_mut().map(|(_, guard)| &mut **guard)
    }
}
