//! The locked shards of a command or a record.

use crate::hash::{SHARDS, shard_of};
use crate::shard::Shard;
use parking_lot::MutexGuard;
use smallvec::SmallVec;
use std::sync::Arc;
use tandem_merge::Origins;

/// The locks of the shards that a command or record touches, taken in order.
#[derive(Debug)]
pub(crate) struct Guards<'c> {
    pub(super) list: SmallVec<[(usize, MutexGuard<'c, Shard>); 2]>,
    /// All keys of which a flush may leave something, in order, if they were found in advance.
    pub(crate) surveyed: Option<Box<[Vec<u8>]>>,
}

impl<'c> Guards<'c> {
    /// One locked shard, which is the one of this hash.
    pub(crate) fn one(hash: u64, guard: MutexGuard<'c, Shard>) -> Self {
        let mut list = SmallVec::new();
        list.push((shard_of(hash), guard));
        Self {
            list,
            surveyed: None,
        }
    }
}

impl Guards<'_> {
    /// The locked shard of a hash.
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

    /// The same for changing it.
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

    /// The origin table as of now.
    #[inline]
    pub(crate) fn origins(&self) -> Option<&Arc<Origins>> {
        self.list.first().map(|(_, guard)| &guard.origins)
    }

    /// Whether all shards are locked.
    pub(crate) fn is_whole(&self) -> bool {
        self.list.len() == SHARDS
    }

    /// All locked shards.
    pub(crate) fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.list.iter().map(|(_, guard)| &**guard)
    }

    /// All locked shards, for changing them.
    pub(crate) fn shards_mut(&mut self) -> impl Iterator<Item = &mut Shard> {
        self.list.iter_mut().map(|(_, guard)| &mut **guard)
    }
}
