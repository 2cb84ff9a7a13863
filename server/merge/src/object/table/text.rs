//! A string with patches (merge-model.md, rule 18). The visible value is built on first use and updated from then on.

use super::Table;
use super::overlay::{Overlay, Text};
use crate::cell::written::Written;
use crate::context::Context;
use crate::effect::Kind;
use crate::hidden::{EVERYTHING, Hidden, NOTHING};
use crate::origin::Origins;
use crate::patch::{Patch, Place};
use crate::rivals::Rivals;
use std::borrow::Cow;
use std::sync::Arc;

/// Maximum number of patches that are reapplied when a concurrent patch sorts before them.
const REAPPLIED_MAX: usize = 1_024;

/// Number of patches from which a concurrent value is worth an [`Overlay`].
const OVERLAID_MIN: usize = 16;

impl Table {
    /// Whether it is a string with patches.
    #[inline]
    pub(crate) fn is_patched(&self) -> bool {
        self.kind == Kind::String
            && (self.shown.len() > 1 || self.shown.at(0).is_some_and(|(name, _)| !name.is_empty()))
    }

    /// Returns the string that results from the visible value and patches.
    pub(crate) fn text(&self, hide: &Hidden, origins: &Origins) -> Option<Cow<'_, [u8]>> {
        if let Some(text) = self.text.get().filter(|_| hide.is_nothing()) {
            return Some(Cow::Borrowed(&text.bytes));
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
        // The cached text has all writes, so none may be hidden or unreadable.
        if count < self.shown.len() || !hide.is_nothing() {
            return Some(Cow::Owned(text));
        }
        let built = Text {
            bytes: text,
            overlay: None,
        };
        let cached = self.text.get_or_init(|| Arc::new(built));
        Some(Cow::Borrowed(&cached.bytes))
    }

    /// Returns the value without patches; a missing one is empty.
    fn unpatched(&self) -> &[u8] {
        match self.shown.at(0) {
            Some(([], value)) => value,
            _ => &[],
        }
    }

    /// Whether it is known that no patch overwrites a bit that this concurrent value changes.
    pub(crate) fn spares_change(&self, value: &[u8], context: Context<'_>) -> bool {
        let Some(text) = self.text.get() else {
            return false;
        };
        text.overlay.as_ref().is_some_and(|overlay| {
            overlay.is_unseen_by(context) && !overlay.undoes(self.unpatched(), value, &text.bytes)
        })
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
        if name.is_empty() {
            return self.put_value(context, written, value, origins);
        }
        let rank = self.shown.rank(&self.target(name, origins));
        let (Ok(index) | Err(index)) = rank;
        if !matches!(context, Context::Everything) && self.shown.len() - index >= REAPPLIED_MAX {
            self.build_overlay();
        }
        let text = self.text.take();
        let mut rivals = self.put(name, context, written, value, origins);
        // Only a patch with a later name can overwrite this one.
        rivals |= Rivals::possible_if(index + 1 < self.shown.len());
        if let Some(mut shared) = text
            && let Some((found, shown)) = self.shown.at(index)
            && found == name
            && let Some(patch) = Patch::decode(shown)
        {
            let text = Arc::make_mut(&mut shared);
            if self.update_text(text, name, patch, rank) {
                let overlay = text.overlay.take();
                text.overlay = overlay.and_then(|overlay| overlay.with(patch, written.0));
                self.text = shared.into();
            }
        }
        rivals
    }

    /// Applies a patch whose name had this `rank` before it was stored. Returns false if the text has to be rebuilt.
    fn update_text(
        &self,
        text: &mut Text,
        name: &[u8],
        patch: Patch<'_>,
        rank: Result<usize, usize>,
    ) -> bool {
        let (Ok(index) | Err(index)) = rank;
        let name_at = |at: usize| self.shown.at(at).map(|(name, _)| name);
        let is_on_top = Place::read(name).is_some_and(|place| {
            let last = name_at(self.shown.len() - 1).unwrap_or_default();
            place.is_on_top(name_at(index + 1), last)
        });
        let overlay = text.overlay.as_ref();
        if is_on_top || overlay.is_some_and(|overlay| overlay.agrees_with(patch, &text.bytes)) {
            patch.apply(&mut text.bytes);
            return true;
        }
        if rank.is_ok() || self.shown.len() - index > REAPPLIED_MAX {
            return false;
        }
        let later = self.shown.iter_range(index + 1..usize::MAX);
        let later: Vec<_> = later.filter_map(|row| Patch::decode(row.value)).collect();
        patch.apply_before(&later, &mut text.bytes)
    }

    fn put_value(
        &mut self,
        context: Context<'_>,
        written: Written,
        value: &[u8],
        origins: &Origins,
    ) -> Rivals {
        if let Some(mut shared) = self.text.take()
            && let Some(overlay) = &shared.overlay
            && overlay.is_unseen_by(context)
        {
            let rivals = self.put(&[], context, written, value, origins);
            let bytes = overlay.over(self.unpatched(), &shared.bytes);
            Arc::make_mut(&mut shared).bytes = bytes;
            self.text = shared.into();
            return rivals;
        }
        if self.is_patched() {
            self.remove_all(context, &EVERYTHING, origins);
        }
        let rivals = self.put(&[], context, written, value, origins);
        if self.shown.len() > OVERLAID_MIN && self.text(&NOTHING, origins).is_some() {
            self.build_overlay();
        }
        rivals
    }

    /// Adds an overlay to the text, if that is built.
    fn build_overlay(&mut self) {
        if let Some(text) = self.text.get_mut()
            && text.overlay.is_none()
        {
            Arc::make_mut(text).overlay = Overlay::of(&self.shown);
        }
    }
}
