//! The progress of a checkpoint's run, as far as copies of large collections depend on it.

use super::guards::Guards;
use crate::counts::Counts;
use crate::hash::{SliceId, hash_key};
use crate::tree::ReadScope;
use std::collections::BTreeSet;
use tandem_merge::{Dot, Object};

/// State that copies and checkpoints share. Locked after stripes.
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// Records whose copies were applied, and which a restart may still replay.
    pub(super) applied: BTreeSet<Dot>,
    /// The run that is taking dirty objects.
    pub(super) run: Option<Run>,
}

/// Progress of a run.
#[derive(Debug, Default)]
pub(super) struct Run {
    /// The last slice that the run has taken.
    pub(super) passed: Option<SliceId>,
    /// Keys in later slices that were taken early.
    pub(super) early: Vec<EarlyKey>,
    /// The change of the tree's counts by those keys.
    pub(super) grown: Counts,
}

/// A key as it was before a copy.
#[derive(Debug)]
pub(super) struct EarlyKey {
    pub(super) hash: u64,
    pub(super) key: Vec<u8>,
    /// The snapshot; `None` if the key was clean.
    pub(super) object: Option<Object>,
}

impl Run {
    /// Takes a key as it is now, unless the run has it already.
    pub(super) fn take_early(&mut self, scope: &ReadScope, guards: &mut Guards<'_>, key: &[u8]) {
        let hash = hash_key(key);
        let is_passed = self.passed >= Some(SliceId::of(hash));
        if is_passed || self.early.iter().any(|one| one.key == key) {
            return;
        }
        let stripe = guards.stripe_mut(hash);
        let object =
            stripe.and_then(|stripe| stripe.take_if_dirty(scope, hash, key, &mut self.grown));
        self.early.push(EarlyKey {
            hash,
            key: key.to_vec(),
            object,
        });
    }
}
