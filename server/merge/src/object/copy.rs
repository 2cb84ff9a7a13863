//! Both halves of [`Effect::Copy`](crate::Effect::Copy): what the source gives, and how the target takes it.

use super::Object;
use super::general::General;
use super::rows::Redot;
use crate::effect::Kind;
use crate::origin::{Dot, Origins};
use crate::stamp::Stamp;
use crate::vv::VersionVector;

impl Object {
    /// Returns an object for `key` that has the elements of a type as writes of one record, and shares leaves and pages
    /// with this one. `seen` covers all dots of this object, and none that the record had not observed.
    pub fn copied(
        &self,
        key: &[u8],
        kind: Kind,
        (dot, stamp): (Dot, Stamp),
        seen: &VersionVector,
    ) -> Option<Self> {
        let redot = Redot {
            written: (dot, stamp.max(1)),
            seen: seen.clone(),
        };
        let mut copy = General::new(key, 0);
        copy.tables.push(self.general().table(kind)?.copied(redot));
        Some(Self::from_general(copy))
    }

    /// Takes in what [`copied`](Self::copied) returned, after all writes to this key were removed.
    pub fn adopt(&mut self, copy: Self, origins: &Origins) {
        let mut general = self.take_general();
        for table in copy.into_general().tables {
            general.table_mut(table.kind).adopt(table, origins);
        }
        *self = Self::settle(general);
    }
}
