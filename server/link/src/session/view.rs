//! The records that another instance is known to hold (rule 5). Its acks and the records received from it extend the
//! view, so that no record is sent back.
//!
//! There is one view per instance, run and database. Within a run the data of an instance only grows, so any number of
//! links can extend the view in any order. Rows use the indexes of the local table of origins. Origins that are not in
//! the table yet are kept in full.

use std::collections::BTreeMap;
use std::sync::Arc;
use tandem_lock::Mutex;
use tandem_merge::{Origin, OriginIndex, Origins, VersionVector};

/// A view that all links with an instance share.
pub type SharedView = Arc<Mutex<View>>;

/// The records that another instance is known to hold of one database.
#[derive(Debug, Clone, Default)]
pub struct View {
    highs: Vec<u64>,
    unknown: BTreeMap<Origin, u64>,
    own: Option<Origin>,
    own_index: Option<OriginIndex>,
}

impl View {
    /// Sets the origin under which the instance writes. It holds all records of that origin.
    pub fn set_own(&mut self, own: Option<Origin>, origins: &Origins) {
        self.own = own;
        self.own_index = own.and_then(|origin| origins.get(&origin));
    }

    /// Notes that the instance holds an origin's records up to `high`.
    pub fn raise(&mut self, origin: Origin, high: u64, origins: &Origins) {
        if let Some(index) = origins.get(&origin) {
            self.raise_index(index, high);
            return;
        }
        let row = self.unknown.entry(origin).or_default();
        *row = (*row).max(high);
    }

    /// Notes that the instance holds `vv`, which uses the indexes of `theirs`.
    pub(crate) fn raise_all(&mut self, theirs: &Origins, vv: &VersionVector, origins: &Origins) {
        for (index, row) in vv.rows() {
            if let Some(origin) = theirs.origin(index) {
                self.raise(origin, row.high, origins);
            }
        }
    }

    /// Like [`raise`](Self::raise), for an origin in the local table.
    #[inline]
    pub fn raise_index(&mut self, index: OriginIndex, high: u64) {
        if self.highs.len() <= index.at() {
            self.highs.resize(index.at() + 1, 0);
        }
        let row = &mut self.highs[index.at()];
        *row = (*row).max(high);
    }

    /// Converts the rows of unknown origins to indexes, after the local table has grown.
    pub fn learn(&mut self, origins: &Origins) {
        if self.own_index.is_none() {
            self.own_index = self.own.and_then(|origin| origins.get(&origin));
        }
        if self.unknown.is_empty() {
            return;
        }
        for (origin, high) in std::mem::take(&mut self.unknown) {
            self.raise(origin, high, origins);
        }
    }

    /// Returns the highest known sequence of an origin.
    #[inline]
    pub fn high(&self, index: OriginIndex) -> u64 {
        self.highs.get(index.at()).copied().unwrap_or(0)
    }

    /// Whether a record need not be sent. Records in holes come with a full resync, never from the
    /// log.
    #[inline]
    pub fn holds(&self, index: OriginIndex, sequence: u64) -> bool {
        sequence <= self.high(index) || self.own_index == Some(index)
    }

    /// Whether the instance currently writes under this origin. Sending it such a record would be an echo.
    #[inline]
    pub fn is_own(&self, index: OriginIndex) -> bool {
        self.own_index == Some(index)
    }

    /// Whether the instance holds everything in `vv`. It always holds the records of its current origin.
    pub fn reaches(&self, vv: &VersionVector) -> bool {
        vv.rows()
            .all(|(index, row)| row.high <= self.high(index) || self.is_own(index))
    }

    /// Returns the records of the known origins.
    pub(crate) fn vector(&self) -> VersionVector {
        let mut vector = VersionVector::new();
        for (index, high) in (0..).map(OriginIndex).zip(&self.highs) {
            vector.raise(index, *high);
        }
        vector
    }

    /// Whether everything that the instance holds is in `vv`.
    pub fn is_within(&self, vv: &VersionVector) -> bool {
        self.unknown.is_empty()
            && self
                .highs
                .iter()
                .enumerate()
                .all(|(at, high)| *high <= vv.high(OriginIndex(at as u32)))
    }

    /// Returns how many records of `vv` the instance lacks.
    pub fn lacks(&self, vv: &VersionVector) -> u64 {
        vv.rows()
            .filter(|(index, _)| !self.is_own(*index))
            .map(|(index, row)| row.high.saturating_sub(self.high(index)))
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_proto::{Epoch, ServerId};

    fn origin(server_id: u32) -> Origin {
        Origin {
            server_id: ServerId(server_id),
            epoch: Epoch(1),
            incarnation: u64::from(server_id),
        }
    }

    fn origins(count: u32) -> Origins {
        let mut origins = Origins::default();
        for server_id in 0..count {
            origins.intern(origin(server_id));
        }
        origins
    }

    #[test]
    fn rows_only_rise() {
        let (mut view, table) = (View::default(), origins(2));
        view.raise(origin(1), 5, &table);
        view.raise(origin(1), 3, &table);
        assert!(view.holds(OriginIndex(1), 5) && !view.holds(OriginIndex(1), 6));
    }

    #[test]
    fn an_unknown_origin_is_kept_until_it_has_an_index() {
        let mut view = View::default();
        view.raise(origin(1), 9, &origins(1));
        assert!(!view.holds(OriginIndex(1), 9));
        view.learn(&origins(2));
        assert!(view.holds(OriginIndex(1), 9));
    }

    #[test]
    fn an_instance_holds_its_current_origin_without_an_ack() {
        let mut view = View::default();
        view.set_own(Some(origin(1)), &origins(1));
        assert!(
            !view.is_own(OriginIndex(1)),
            "the table does not have it yet"
        );
        view.learn(&origins(2));
        assert!(view.is_own(OriginIndex(1)) && view.holds(OriginIndex(1), u64::MAX));
        assert!(!view.holds(OriginIndex(0), 1));
    }

    #[test]
    fn the_lag_excludes_the_current_origin_of_the_instance() {
        let (mut view, table) = (View::default(), origins(3));
        let mut vv = VersionVector::new();
        for (at, high) in [(0, 10), (1, 20), (2, 30)] {
            vv.raise(OriginIndex(at), high);
        }
        view.set_own(Some(origin(2)), &table);
        view.raise(origin(0), 4, &table);
        assert!(!view.reaches(&vv));
        assert_eq!(view.lacks(&vv), 6 + 20);
        view.raise(origin(0), 10, &table);
        assert!(view.is_within(&vv));
        view.raise(origin(1), 25, &table);
        assert!(view.reaches(&vv) && !view.is_within(&vv));
        assert_eq!(view.lacks(&vv), 0);
    }
}
