//! The local origin's contribution to a counter, before its record is written (merge-model.md, rule 9).

use crate::cell::Cell;
use crate::cell::counter::{Parts, Share};
use crate::concurrency::Concurrency;
use crate::effect::{Kind, Number};
use crate::object::Object;
use crate::origin::{Origin, OriginIndex, Origins};
use crate::stamp::Stamp;
use tandem_proto::{Epoch, ServerId};

/// Reason why an increment was rejected. The draft is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AddError {
    /// The key has another type.
    #[error("key holds another type")]
    WrongType,
    /// The increment is an integer, but the value is not.
    #[error("value is not an integer")]
    NotInteger,
    /// The value is not a number.
    #[error("value is not a float")]
    NotFloat,
    /// The result does not fit 64 bits.
    #[error("result would overflow")]
    Overflow,
    /// The result is not finite.
    #[error("result would be NaN or infinity")]
    NanOrInfinity,
}

/// Stands in for a local origin that has not written yet. Sorts after every real origin.
const FUTURE_ORIGIN: Origin = Origin {
    server_id: ServerId(u32::MAX),
    epoch: Epoch(u64::MAX),
    incarnation: u64::MAX,
};

/// The local origin's contribution after this record.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Addition {
    /// Sequence at which the contribution began; 0 if it begins with this record.
    pub(crate) start: u64,
    /// Total of the contribution, including `removed`.
    pub(crate) sum: Number,
    /// The part that earlier removals have taken.
    pub(crate) removed: Number,
    /// The local origin, if it has written before.
    pub(crate) own: Option<OriginIndex>,
    /// Whether `sum` takes over the other contributions, which the record then has to remove.
    pub(crate) folds: bool,
}

/// The writer of an increment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Adder {
    /// The local origin, if it has written before.
    pub(crate) own: Option<OriginIndex>,
    pub(crate) concurrency: Concurrency,
}

/// Returns the local contribution after adding `delta`, or `None` if the result has to be written as a value instead:
/// the sum overflows, or the string has patches.
pub(crate) fn addition(
    base: Option<&Object>,
    kind: Kind,
    element: &[u8],
    delta: Number,
    Adder { own, concurrency }: Adder,
    hide: Stamp,
    origins: &Origins,
) -> Option<Addition> {
    if base.is_some_and(|base| base.patched(kind).is_some()) {
        // Patches apply after contributions, so the sum has to replace them.
        return None;
    }
    let mut old = None;
    if let Some((base, local)) = base.zip(own) {
        let cell = base.cell(kind, element, origins);
        old = cell.live_entries(hide).find(|(whose, _)| *whose == local);
        let has_others = cell.counts.len() > usize::from(old.is_some());
        if has_others
            && hide == 0
            && concurrency.allows_folding_sums()
            && let Some(sum) = folded_sum(&cell, kind, origins)
            && let Some(sum) = sum.checked_add(delta)
        {
            return Some(Addition {
                start: 0,
                sum,
                removed: Number::Int(0),
                own,
                folds: true,
            });
        }
    }
    Some(match old {
        Some((_, entry)) => Addition {
            start: entry.start,
            sum: entry.sum.checked_add(delta)?,
            removed: entry.removed_sum,
            own,
            folds: false,
        },
        None => Addition {
            start: 0,
            sum: delta,
            removed: Number::Int(0),
            own,
            folds: false,
        },
    })
}

/// Returns the total of a cell's contributions, if the local origin may take them over: none of them can grow, and no
/// other group is known that could do the same, or remove them.
#[cold]
fn folded_sum(cell: &Cell<'_>, kind: Kind, origins: &Origins) -> Option<Number> {
    // A number in a document is a float if any of its parts is one.
    if kind == Kind::Json || cell.dots.len() > 1 || !origins.has_one_group() {
        return None;
    }
    let mut sum = Number::Int(0);
    for (whose, entry) in &cell.counts {
        if !origins.is_complete(*whose) || entry.removed_sequence > 0 {
            return None;
        }
        sum = sum.checked_add(entry.sum)?;
    }
    Some(sum)
}

/// Returns the visible parts of a cell, with `addition` in place of the stored local contribution.
pub(crate) fn parts_with_addition<'a>(
    view: &Cell<'a>,
    addition: Option<Addition>,
    hide: Stamp,
    origins: &Origins,
) -> Parts<'a> {
    let own = addition.and_then(|addition| addition.own);
    let others = view
        .live_entries(hide)
        .filter(|(whose, _)| own != Some(*whose) && !addition.is_some_and(|it| it.folds));
    let mut parts = Parts {
        value: view.winner(hide, origins),
        shares: others
            .map(|(whose, entry)| Share::of(whose, &entry, origins))
            .collect(),
    };
    parts.shares.extend(addition.map(|addition| {
        Share {
            origin: own
                .and_then(|own| origins.origin(own))
                .unwrap_or(FUTURE_ORIGIN),
            sum: addition.sum,
            removed: addition.removed,
        }
    }));
    parts
}
