//! The locked stripes of a command or a record.

use crate::hash::{STRIPES, stripe_of};
use crate::stripe::Stripe;
use lsm_tree::Slice;
use smallvec::SmallVec;
use std::sync::Arc;
use tandem_lock::MutexGuard;
use tandem_merge::Origins;

/// The locks of the stripes that a command or record touches, taken in order.
#[derive(Debug, Default)]
pub(crate) struct Guards<'c> {
    pub(super) list: SmallVec<(usize, MutexGuard<'c, Stripe>), 2>,
    /// The sorted keys that may survive a flush, if a survey has found them in advance.
    pub(crate) surveyed: Option<Box<[Vec<u8>]>>,
    /// The stub of the only key, if its string was not read.
    pub(super) stub: Option<Slice>,
    /// Whether some of the keys were left on disk, so that each has to be read when it is needed.
    pub(crate) is_partial: bool,
}

impl<'c> Guards<'c> {
    /// Wraps the lock of the stripe of `hash`.
    pub(crate) fn one(hash: u64, guard: MutexGuard<'c, Stripe>) -> Self {
        let mut guards = Self::default();
        guards.list.push((stripe_of(hash), guard));
        guards
    }
}

impl Guards<'_> {
    /// Returns the stripe of a hash, if it is locked.
    #[inline]
    pub(crate) fn stripe(&self, hash: u64) -> Option<&Stripe> {
        let wanted = stripe_of(hash);
        if self.list.len() == STRIPES {
            return self.list.get(wanted).map(|(_, guard)| &**guard);
        }
        self.list
            .iter()
            .find(|(at, _)| *at == wanted)
            .map(|(_, guard)| &**guard)
    }

    #[inline]
    pub(crate) fn stripe_mut(&mut self, hash: u64) -> Option<&mut Stripe> {
        let wanted = stripe_of(hash);
        if self.list.len() == STRIPES {
            return self.list.get_mut(wanted).map(|(_, guard)| &mut **guard);
        }
        self.list
            .iter_mut()
            .find(|(at, _)| *at == wanted)
            .map(|(_, guard)| &mut **guard)
    }

    /// Returns the current origin table, unless no stripe is locked.
    #[inline]
    pub(crate) fn origins(&self) -> Option<&Arc<Origins>> {
        self.list.first().map(|(_, guard)| &guard.origins)
    }

    /// Whether all stripes are locked.
    pub(crate) fn is_whole(&self) -> bool {
        self.list.len() == STRIPES
    }

    pub(crate) fn stripes(&self) -> impl Iterator<Item = &Stripe> {
        self.list.iter().map(|(_, guard)| &**guard)
    }

    pub(crate) fn stripes_mut(&mut self) -> impl Iterator<Item = &mut Stripe> {
        self.list.iter_mut().map(|(_, guard)| &mut **guard)
    }
}
