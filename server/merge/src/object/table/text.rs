//! A string with patches (merge-model.md, rule 18). The visible value is built on first use and updated from then on.

use super::Table;
use crate::cell::written::Written;
use crate::context::Context;
use crate::effect::Kind;
use crate::origin::Origins;
use crate::patch::{Patch, Place};
use crate::rivals::Rivals;
use crate::stamp::{NEVER, Stamp};
use std::borrow::Cow;
use std::sync::Arc;

/// Maximum number of patches that are reapplied when a concurrent patch sorts before them.
const REAPPLIED_MAX: usize = 1_024;

impl Table {
    /// Whether it is a string with patches.
    #[inline]
    pub(crate) fn is_patched(&self) -> bool {
        self.kind == Kind::String
            && (self.shown.len() > 1 || self.shown.at(0).is_some_and(|(name, _)| !name.is_empty()))
    }

    /// Returns the string that results from the value and patches stamped after `hide`.
    pub(crate) fn text(&self, hide: Stamp, origins: &Origins) -> Option<Cow<'_, [u8]>> {
        if let Some(text) = self.text.get().filter(|_| hide == 0) {
            return Some(Cow::Borrowed(text));
        }
        if !self.is_visible(hide) {
            return None;
        }
        let (mut text, mut count) = (Vec::new(), 0);
        for row in self.shown.iter() {
            let Some(value) = row.cell().read(Kind::String, hide, origins) else {
                continue;
            };
            count += 1;
            if row.name.is_empty() {
                text = value.into_owned();
            } else if let Some(patch) = Patch::decode(&value) {
                patch.apply(&mut text);
            }
        }
        // Do not cache the result if elements have expired or could not be read.
        if count < self.shown.len() {
            return Some(Cow::Owned(text));
        }
        Some(Cow::Borrowed(self.text.get_or_init(|| Arc::new(text))))
    }

    /// Returns the patch of this name and index, if the names show that no later patch changes its bits.
    fn patch_on_top(&self, name: &[u8], index: usize) -> Option<Patch<'_>> {
        let place = Place::read(name)?;
        let (found, value) = self.shown.at(index)?;
        let (last, _) = self.shown.at(self.shown.len() - 1)?;
        let next = self.shown.at(index + 1).map(|(next, _)| next);
        if found != name || !place.is_on_top(next, last) {
            return None;
        }
        Patch::decode(value)
    }

    /// Writes a patch or the value. The value also replaces the patches that its writer had observed.
    pub(crate) fn put_text(
        &mut self,
        name: &[u8],
        context: Context<'_>,
        written: Written,
        value: &[u8],
        origins: &Origins,
    ) -> Rivals {
        let text = self.text.take().filter(|_| !name.is_empty());
        if name.is_empty() && self.is_patched() {
            self.remove_all(context, NEVER, origins);
        }
        let rank = self.shown.rank(&self.target(name, origins));
        let mut rivals = self.put(name, context, written, value, origins);
        // Only a patch with a later name can overwrite this one.
        let (Ok(index) | Err(index)) = rank;
        rivals |= Rivals::possible_if(!name.is_empty() && index + 1 < self.shown.len());
        let Some(mut text) = text else {
            return rivals;
        };
        if let Some(patch) = self.patch_on_top(name, rank.unwrap_or_else(|at| at)) {
            patch.apply(Arc::make_mut(&mut text));
            self.text = text.into();
        } else if let Err(at) = rank
            && self.shown.len() - at <= REAPPLIED_MAX
            && let Some(patch) = Patch::decode(value)
        {
            let later = self.shown.iter_range(at + 1..usize::MAX);
            let later: Vec<_> = later.filter_map(|row| Patch::decode(row.value)).collect();
            if patch.apply_before(&later, Arc::make_mut(&mut text)) {
                self.text = text.into();
            }
        }
        rivals
    }
}
