//! The local origin's contribution to a counter, before its record is written (merge-model.md, rule 9).

use crate::cell::Cell;
use crate::cell::counter::{Entry, Parts, Share};
use crate::concurrency::Concurrency;
use crate::effect::{CellId, Effect, EffectWriter, Kind, Number, Watermark, Watermarks};
use crate::hidden::Hidden;
use crate::object::Object;
use crate::origin::{Origin, OriginIndex, Origins};
use crate::rules::{Rule, off};
use smallvec::SmallVec;
use tandem_proto::number::parse_i64;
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
    hide: &Hidden,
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
            && hide.is_nothing()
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

/// Returns the start and the new sum of the local contribution, and the new value, if all of a cell are integers.
pub(crate) fn increment(cell: &Cell<'_>, own: OriginIndex, delta: i64) -> Option<(u64, i64, i64)> {
    let mut value = cell
        .dots
        .first()
        .map_or(Some(0), |it| parse_i64(it.value))?;
    let mut continued = None;
    for (whose, entry) in &cell.counts {
        let (Number::Int(sum), Number::Int(removed)) = (entry.sum, entry.removed_sum) else {
            return None;
        };
        value = value.checked_add(sum.checked_sub(removed)?)?;
        if *whose == own {
            continued = Some((entry.start, sum.checked_add(delta)?));
        }
    }
    let (start, sum) = continued.unwrap_or((0, delta));
    Some((start, sum, value.checked_add(delta)?))
}

/// Folds the sums of each group's origins that are over into one of them, which keeps its dot. Every removal that can
/// still arrive has observed them all, so it takes the same with and without the fold.
///
/// The newest origin stays as it is, because a replica that lags may be promoted before it has all of that one.
#[inline]
pub(crate) fn fold_ended_sums(
    (key, kind, element): (&[u8], Kind, &[u8]),
    cell: &Cell<'_>,
    own: Option<OriginIndex>,
    origins: &Origins,
    out: &mut EffectWriter,
) {
    if cell.counts.len() < 3 || !origins.admits_generations() {
        return;
    }
    let has_ended = |(whose, entry): &&(OriginIndex, Entry)| {
        own != Some(*whose)
            && entry.is_alive()
            && (origins.is_complete(*whose) || off(Rule::EndedSums))
    };
    let ended = cell.counts.iter().filter(has_ended);
    let mut ended: SmallVec<_, 6> = ended
        .map(|(it, entry)| (origins.named(*it), entry))
        .collect();
    ended.sort_unstable_by_key(|(origin, entry)| (origin.server_id, entry.stamp, *origin));
    let mut encoded = Vec::new();
    for group in ended.chunk_by(|one, next| one.0.server_id == next.0.server_id) {
        if let [parts @ .., _newest] = group
            && let Some(watermarks) = fold(kind, parts)
        {
            Watermarks::encode_cell(
                &[],
                &CellId::Element(kind, element),
                &watermarks,
                &mut encoded,
            );
        }
    }
    if !encoded.is_empty() {
        // Every write may remove the other types, so this effect has no further consequence.
        out.push(&Effect::Others {
            key,
            kind: kind.owner(),
            watermarks: Watermarks(&encoded),
        });
    }
}

/// Returns the watermarks that fold two or more contributions into the last.
fn fold(kind: Kind, parts: &[(Origin, &Entry)]) -> Option<Vec<Watermark>> {
    let [earlier @ .., (origin, last)] = parts else {
        return None;
    };
    if earlier.is_empty() {
        return None;
    }
    let mut folded = Watermark {
        origin: *origin,
        start: last.sequence,
        sequence: last.sequence,
        sum: Number::Int(0),
    };
    for (_, entry) in parts {
        folded.start += entry.origin_count();
        folded.sum = folded
            .sum
            .checked_add(entry.sum.checked_sub(entry.removed_sum)?)?;
    }
    // A number in a document is a float if any of its parts is one.
    let is_float = |(_, entry): &(Origin, &Entry)| matches!(entry.sum, Number::Float(_));
    if kind == Kind::Json && parts.iter().any(is_float) {
        folded.sum = Number::Float(folded.sum.as_float());
    }
    let removals = earlier
        .iter()
        .map(|(origin, entry)| entry.watermark(*origin));
    Some(removals.chain([folded]).collect())
}

/// Returns the visible parts of a cell, with `addition` in place of the stored local contribution.
pub(crate) fn parts_with_addition<'a>(
    view: &Cell<'a>,
    addition: Option<Addition>,
    hide: &Hidden,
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
