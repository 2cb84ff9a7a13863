//! Lives that a settled record has closed (MODEL.md, rule 10), and what is held of lives that
//! have ended. Hardly anything of them comes any more, but each is remembered for ever, by its name: an old
//! disk may still return. What the vectors of a history have in common is held once.

use super::{History, Last};
use crate::origin::{Dot, Origin, OriginIndex};
use crate::vv::{Row, SharedRows, VersionVector};

impl History {
    /// Takes note that these lives were closed by this record.
    #[inline]
    pub(super) fn close(&mut self, lives: &[Origin], by: Dot) {
        if lives.is_empty() {
            return;
        }
        for life in lives {
            self.ends.entry(*life).or_insert(by);
        }
        self.mark_closed(lives);
        self.share_rows();
    }

    /// The same after a whole history was taken over.
    pub(super) fn close_all(&mut self) {
        let lives: Vec<Origin> = self.ends.keys().copied().collect();
        self.mark_closed(&lives);
        self.share_rows();
    }

    /// Closed lives speak for no group any more.
    fn mark_closed(&mut self, lives: &[Origin]) {
        for life in lives {
            if let Some(index) = self.origins.get(life) {
                let last = self.last_mut(index);
                last.is_closed = true;
                last.settled = None;
            }
        }
    }

    /// Holds the present rows once for all vectors. Called where a life begins or is closed: most others
    /// have ended by then, and their rows stay as they are.
    pub(super) fn share_rows(&mut self) {
        let is_held = |index: &OriginIndex| self.vv.high(*index) > 0;
        let changed: Vec<OriginIndex> = self.vv.unshared().filter(is_held).collect();
        let Some(end) = changed.iter().map(|index| index.at() + 1).max() else {
            return;
        };
        let before = self.vv.shared_rows().cloned();
        let mut rows: Vec<Row> = before.as_deref().unwrap_or_default().to_vec();
        for at in rows.len()..end {
            rows.push(self.vv.row(OriginIndex(at as u32)).clone());
        }
        for index in &changed {
            rows[index.at()].clone_from(self.vv.row(*index));
        }
        let shared: SharedRows = rows.into();
        for vector in self.vectors() {
            vector.share(&shared, before.as_ref(), &changed);
        }
    }

    /// Makes a vector share rows with the others.
    pub(super) fn share(&self, vector: &mut VersionVector) {
        if let Some(shared) = self.vv.shared_rows() {
            vector.share(shared, Some(shared), &[]);
        }
    }

    fn vectors(&mut self) -> impl Iterator<Item = &mut VersionVector> {
        let contexts = self.last.iter_mut().flat_map(|last| {
            let Last {
                context,
                stamp: _,
                settled,
                is_closed: _,
            } = last;
            context.iter_mut().chain(settled)
        });
        [&mut self.vv, &mut self.base].into_iter().chain(contexts)
    }
}
