//! The two halves of [`Effect::Copy`](crate::Effect::Copy): copying the source, and installing the copy in the target.

use super::Object;
use super::general::General;
use crate::collection::rows::Redot;
use crate::effect::Kind;
use crate::origin::{Dot, Origins};
use crate::stamp::Stamp;
use crate::vv::VersionVector;

impl Object {
    /// Returns an object for `key` with this object's elements of one type, all as writes of one record. The two
    /// objects share leaves and pages. `seen` must cover all dots of this object, and none that the record had not
    /// observed.
    pub fn copied(
        &self,
        key: &[u8],
        kind: Kind,
        (dot, stamp): (Dot, Stamp),
        seen: &VersionVector,
    ) -> Option<Self> {
        let redot = Redot {
            written: (dot, stamp.max(1)),
            seen: seen.into(),
        };
        let mut copy = General::new(key, 0);
        copy.tables.push(self.general().table(kind)?.copied(redot));
        Some(Self::from_general(copy))
    }

    /// Installs the result of [`copied`](Self::copied). All writes to this key must have been removed first.
    pub fn adopt(&mut self, copy: Self, origins: &Origins) {
        let mut general = self.take_general();
        for table in copy.into_general().tables {
            general.table_mut(table.kind).adopt(table, origins);
        }
        *self = Self::settle(general);
    }
}
