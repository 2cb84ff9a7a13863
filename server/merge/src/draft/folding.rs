//! The right to fold the patches of a string into its value (merge-model.md, rule 18).
//!
//! Of two concurrent values one is lost, but a patch survives a concurrent value. So one writer at a time may fold, and
//! all others write patches. That writer may be idle or gone, so the right moves on as patches accumulate:
//!
//! ```text
//! patches   0         1T        2T          3T        4T           5T        T: the length of a turn
//! right     | owner   | none    | writer of | none    | writer of  | ...
//!           |         |         | patch 0   |         | patch 2T   |
//! ```
//!
//! The pauses keep two writers from folding at once while patches are on their way.

use crate::cell::rank;
use crate::collection::rows::Rows;
use crate::concurrency::Concurrency;
use crate::effect::Kind;
use crate::object::{Object, Table};
use crate::origin::{Origin, Origins};
use crate::patch;

/// Minimum number of patches in a turn.
const TURN_PATCHES_MIN: usize = 1_024;

/// Bytes of a value for which a turn has one patch, so that folding becomes due during the owner's turn.
const VALUE_BYTES_PER_PATCH: usize = 32;

/// The value and the patches of a stored string. The default is a missing key.
#[derive(Default)]
pub(super) struct StoredString<'o> {
    /// Length of the longest value.
    pub(super) value_bytes: usize,
    /// Memory of the patches. Concurrent values do not count, or two masters would keep answering each other's whole
    /// values with whole values.
    pub(super) patch_bytes: usize,
    /// The writer of the winning value.
    author: Option<Origin>,
    /// The value, if there is one, and the patches. `None` without patches.
    rows: Option<&'o Rows>,
    patch_count: usize,
}

impl<'o> StoredString<'o> {
    pub(super) fn of(object: &'o Object, origins: &Origins) -> Self {
        let values = object.cell(Kind::String, &[], origins).dots;
        let winner = values
            .iter()
            .max_by_key(|one| rank(one.dot, one.stamp, origins));
        let mut stored = Self {
            value_bytes: values.iter().map(|one| one.value.len()).max().unwrap_or(0),
            author: winner.map(|one| origins.named(one.dot.origin)),
            rows: object.patched(Kind::String).map(Table::shown),
            ..Self::default()
        };
        if let Some(rows) = stored.rows {
            let value = rows.iter().next().filter(|row| row.name.is_empty());
            stored.patch_count = rows.len();
            stored.patch_bytes = rows.heap_bytes();
            if let Some(value) = value {
                stored.patch_count -= 1;
                stored.patch_bytes = stored.patch_bytes.saturating_sub(value.bytes());
            }
        }
        stored
    }

    /// Returns the name of the last patch.
    pub(super) fn last_name(&self) -> Option<&'o [u8]> {
        Some(self.rows?.iter().next_back()?.name)
    }

    /// Whether it is the turn of `own` to write the whole value.
    pub(super) fn may_fold(
        &self,
        own: Origin,
        concurrency: Concurrency,
        origins: &Origins,
    ) -> bool {
        let turn_patches = TURN_PATCHES_MIN.max(self.value_bytes / VALUE_BYTES_PER_PATCH);
        match self.patch_count / turn_patches {
            0 => self.is_owned_by(own, concurrency, origins),
            turn if turn.is_multiple_of(2) => self
                .patch_name((turn - 2) * turn_patches)
                .is_some_and(|name| patch::is_written_by(name, own.incarnation)),
            _ => false,
        }
    }

    fn patch_name(&self, index: usize) -> Option<&'o [u8]> {
        let rows = self.rows?;
        let (name, _) = rows.at(rows.len() - self.patch_count + index)?;
        Some(name)
    }

    fn is_owned_by(&self, own: Origin, concurrency: Concurrency, origins: &Origins) -> bool {
        if self.author == Some(own) {
            return true;
        }
        let Some(heir) = origins.heir().filter(|heir| heir.origin == own) else {
            return false;
        };
        // Other masters have joined since the heir was determined.
        if concurrency == Concurrency::Always && !heir.is_shared {
            return false;
        }
        match self.author {
            Some(author) if author.server_id == own.server_id => author.epoch <= own.epoch,
            Some(author) if heir.members.contains(&author.server_id) => false,
            _ => heir.is_first,
        }
    }
}
