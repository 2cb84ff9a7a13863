//! The right to fold the patches of a string into its value (merge-model.md, rule 18).
//!
//! Of two concurrent values one is lost, but a patch survives a concurrent value. So only the owner folds, and all
//! other writers add patches. The owner may be idle, so another master can take the string over:
//!
//! ```text
//! new owner  writes takeover ─┐                                ┌─▶ folds, which removes the takeover
//! others                      └─▶ stop folding, write a record ┘
//! ```
//!
//! Those records follow all values that their writers have folded, so the new owner's value is concurrent with none.

use crate::cell::{Cell, Sibling, rank};
use crate::concurrency::Concurrency;
use crate::effect::Kind;
use crate::object::{Object, Table};
use crate::origin::{Dot, Heir, Origin, Origins};
use crate::patch::{self, Patch};
use crate::stamp::{Stamp, ms_of, stamp_of_ms};

/// Time after which a takeover may be replaced, because its writer may be idle or its confirmation lost.
const TAKEOVER_TIMEOUT_MS: u64 = 2_000;

/// Number of times that the timeout doubles, so that slow writers and links finish a takeover, too.
const DOUBLINGS_MAX: u64 = 10;

/// The local origin as the writer of a patch.
#[derive(Clone, Copy)]
pub(super) struct Patcher<'a> {
    pub(super) own: Origin,
    pub(super) concurrency: Concurrency,
    /// Whether its changes have the stamp of their generation (rule 24).
    pub(super) is_dated: bool,
    pub(super) origins: &'a Origins,
    /// Whether every other master has observed a local record.
    pub(super) is_confirmed: &'a dyn Fn(Dot) -> bool,
}

impl<'a> Patcher<'a> {
    fn heir(self) -> Option<&'a Heir> {
        let heir = self.origins.heir()?;
        // Other masters may have joined since the heir was determined.
        let is_current = heir.is_shared || self.concurrency != Concurrency::Always;
        (heir.origin == self.own && is_current).then_some(heir)
    }

    fn has_written(self, dot: Dot) -> bool {
        self.origins.named(dot.origin) == self.own
    }
}

/// The latest takeover of a string.
#[derive(Clone, Copy)]
struct Takeover {
    dot: Dot,
    stamp: Stamp,
    /// Number of earlier takeovers that have failed, up to [`DOUBLINGS_MAX`].
    failures: u64,
    /// Whether there are concurrent takeovers.
    is_contested: bool,
}

impl Takeover {
    fn of(object: &Object, origins: &Origins) -> Option<Self> {
        let cell = object.cell(Kind::String, &patch::TAKEOVER, origins);
        let latest = winner(&cell, origins)?;
        let Patch::Bits { bits, .. } = Patch::decode(latest.value)? else {
            return None;
        };
        Some(Self {
            dot: latest.dot,
            stamp: latest.stamp.max(stamp_of_ms(ms_of(bits))),
            failures: (bits & u64::from(u8::MAX)).min(DOUBLINGS_MAX),
            is_contested: cell.dots.len() > 1,
        })
    }

    fn may_be_replaced(self, patcher: Patcher<'_>, now: Stamp) -> bool {
        let age_ms = ms_of(now).saturating_sub(ms_of(self.stamp));
        (self.is_contested && patcher.has_written(self.dot))
            || age_ms > TAKEOVER_TIMEOUT_MS << self.failures
    }
}

fn winner<'c, 'v>(cell: &'c Cell<'v>, origins: &Origins) -> Option<&'c Sibling<'v>> {
    let writes = cell.dots.iter();
    writes.max_by_key(|one| rank(one.dot, one.stamp, origins))
}

/// The value and the patches of a stored string. The default is a missing key.
#[derive(Default)]
pub(super) struct StoredString<'o> {
    /// Length of the longest value.
    pub(super) value_bytes: usize,
    /// Memory of the patches. Concurrent values do not count, or two masters would keep answering each other's whole
    /// values with whole values.
    pub(super) patch_bytes: usize,
    pub(super) patch_count: usize,
    /// The writer of the winning value.
    author: Option<Origin>,
    /// Always `None` for a sole master.
    takeover: Option<Takeover>,
    /// The value, if there is one, and the patches. `None` without patches.
    table: Option<&'o Table>,
}

impl<'o> StoredString<'o> {
    pub(super) fn of(object: &'o Object, patcher: Patcher<'_>) -> Self {
        let origins = patcher.origins;
        let values = object.cell(Kind::String, &[], origins);
        let lengths = values.dots.iter().map(|one| one.value.len());
        let mut stored = Self {
            value_bytes: lengths.max().unwrap_or(0),
            author: winner(&values, origins).map(|one| origins.named(one.dot.origin)),
            table: object.patched(Kind::String),
            ..Self::default()
        };
        if let Some(rows) = stored.table.map(Table::shown) {
            let value = rows.iter().next().filter(|row| row.name.is_empty());
            stored.patch_count = rows.len();
            stored.patch_bytes = rows.heap_bytes();
            if let Some(value) = value {
                stored.patch_count -= 1;
                stored.patch_bytes = stored.patch_bytes.saturating_sub(value.bytes());
            }
            if patcher.concurrency == Concurrency::Always {
                stored.takeover = Takeover::of(object, origins);
            }
        }
        stored
    }

    /// Returns the name of the last patch.
    pub(super) fn last_name(&self) -> Option<&'o [u8]> {
        Some(self.table?.shown().iter().next_back()?.name)
    }

    /// Returns the name of the first patch that sorts after `name`.
    pub(super) fn next_name(&self, name: &[u8], origins: &Origins) -> Option<&'o [u8]> {
        let table = self.table?;
        let index = table.between((name, name), origins).end;
        table.shown().at(index).map(|(next, _)| next)
    }

    /// Whether the local origin can write the whole value without meeting another writer's fold.
    pub(super) fn may_fold(&self, patcher: Patcher<'_>) -> bool {
        match self.takeover {
            Some(takeover) => {
                !takeover.is_contested
                    && patcher.has_written(takeover.dot)
                    && (patcher.is_confirmed)(takeover.dot)
            }
            None => !patcher.concurrency.is_possible() || self.is_owned_by(patcher),
        }
    }

    /// Returns the patch with which the local origin asks to take over the string, unless it has to wait.
    pub(super) fn next_takeover(&self, patcher: Patcher<'_>, now: Stamp) -> Option<Patch<'static>> {
        if patcher.concurrency != Concurrency::Always || patcher.heir().is_none() {
            return None;
        }
        let failures = match self.takeover {
            None => 0,
            Some(takeover) if takeover.may_be_replaced(patcher, now) => takeover.failures + 1,
            Some(_) => return None,
        };
        // The stamp of a dated patch does not tell its age.
        let time = if patcher.is_dated {
            stamp_of_ms(ms_of(now))
        } else {
            0
        };
        Some(Patch::Bits {
            offset: 0,
            count: 0,
            bits: time | failures,
        })
    }

    fn is_owned_by(&self, patcher: Patcher<'_>) -> bool {
        let own = patcher.own;
        if self.author == Some(own) {
            return true;
        }
        patcher.heir().is_some_and(|heir| match self.author {
            Some(author) if author.server_id == own.server_id => author.epoch <= own.epoch,
            Some(author) if heir.members.contains(&author.server_id) => false,
            _ => heir.is_first,
        })
    }
}
