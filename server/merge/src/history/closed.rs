//! Origins that a settled record has closed (merge-model.md, rule 10).
//!
//! Records of a closed origin rarely arrive, but each such origin is remembered forever, because an old disk may still
//! return. To keep that cheap, the vectors of a history share the rows that they have in common.

use super::{History, Last};
use crate::origin::{Dot, Origin, OriginIndex};
use crate::record::RecordHeader;
use crate::vv::{Row, SharedRows, VersionVector};
use tandem_proto::ServerId;

impl History {
    /// Whether a record that is not held yet closes an origin of `group` without having observed all of that origin's
    /// records that are held here.
    pub fn is_closed_early_by(&self, header: &RecordHeader, group: ServerId) -> bool {
        let Some(context) = self.context_if_next(header) else {
            return false;
        };
        header
            .closes
            .iter()
            .filter(|origin| origin.server_id == group)
            .filter_map(|origin| self.origins.get(origin))
            .any(|index| self.vv.high(index) > context.high(index))
    }

    /// Marks origins as closed by the record `by`.
    #[inline]
    pub(super) fn close(&mut self, closed: &[Origin], by: Dot) {
        if closed.is_empty() {
            return;
        }
        for origin in closed {
            self.ends.entry(*origin).or_insert(by);
        }
        self.mark_closed(closed);
        self.share_rows();
    }

    /// Marks all origins in `ends` as closed, after a history was loaded or merged.
    pub(super) fn close_all(&mut self) {
        let closed: Vec<Origin> = self.ends.keys().copied().collect();
        self.mark_closed(&closed);
        self.share_rows();
    }

    /// Drops the settled contexts of closed origins, which no longer represent their groups.
    fn mark_closed(&mut self, closed: &[Origin]) {
        for origin in closed {
            if let Some(index) = self.origins.get(origin) {
                let last = self.last_mut(index);
                last.is_closed = true;
                last.settled = None;
            }
        }
    }

    /// Makes the current rows of `vv` the shared rows of all vectors. Called when an origin begins or is closed: most
    /// other origins have ended by then, so their rows no longer change.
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

    /// Makes a vector use the history's shared rows.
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
