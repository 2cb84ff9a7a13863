//! The decision for each database: partial resync, full resync or refusal.

use crate::message::{FullMode, HelloDatabase, Refusal, RefuseCode, Verdict, WelcomeDatabase};
use tandem_merge::{History, Origins, Row, VersionVector};
use tandem_proto::status::LinkKind;

/// The records that a receiver holds in one database, by the source's origin indexes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Held {
    /// Its version vector, as far as the source knows the origins.
    pub vv: VersionVector,
    /// Whether it also holds records of origins that the source does not know.
    pub unknown: bool,
}

impl Held {
    /// Translates a receiver's version vector to the source's origin indexes.
    pub fn new(origins: &Origins, vv: &VersionVector, source: &Origins) -> Self {
        let mut held = Self::default();
        for (index, row) in vv.rows() {
            match origins.origin(index).and_then(|origin| source.get(&origin)) {
                Some(here) => held.vv.set_row(here, row.clone()),
                None => held.unknown |= holds_anything(row),
            }
        }
        held
    }

    /// Whether the receiver holds no data.
    pub fn is_empty(&self) -> bool {
        !self.unknown && !self.vv.rows().any(|(_, row)| holds_anything(row))
    }

    /// Whether the receiver holds records that the source lacks.
    pub fn is_ahead_of(&self, source: &VersionVector) -> bool {
        self.unknown || !self.vv.within(source)
    }
}

impl HelloDatabase {
    /// Whether the receiver holds records that the source lacked when it answered.
    pub fn is_ahead_of(&self, answer: &WelcomeDatabase) -> bool {
        Held::new(&self.origins, &self.vv, &answer.origins).is_ahead_of(&answer.vv)
    }
}

fn holds_anything(row: &Row) -> bool {
    let missing: u64 = row.holes.iter().map(|(first, last)| last - first + 1).sum();
    row.high > missing
}

/// Decides about one database. `same_cluster` says whether both sides named the same data set in
/// the handshake.
pub fn judge(
    kind: LinkKind,
    held: &Held,
    requested_resync: Option<FullMode>,
    source: &History,
    same_cluster: bool,
) -> Verdict {
    let given_up = requested_resync == Some(FullMode::Overwrite);
    if kind == LinkKind::Replica && held.unknown && !same_cluster && !given_up {
        return refused(
            RefuseCode::Foreign,
            "this instance has data that the new primary does not know; `SLAVEOF host port force` \
             discards it"
                .to_owned(),
        );
    }
    if let Some(mode) = requested_resync {
        return full(mode, held, source);
    }
    if let Some((first, last)) = hole_needed(held, source) {
        return refused(
            RefuseCode::Hole,
            format!(
                "refused: hole; the source lacks records {first} to {last} of an origin, too, and \
                 holds back later ones: merge the state of an instance that has them there; if none \
                 has, see \"Damaged files\" in the runbooks"
            ),
        );
    }
    // The log never contains the records of a hole, so a replica with holes needs a full resync.
    let is_damaged = kind == LinkKind::Replica && held.vv.has_holes();
    if is_damaged && !source.vv.has_holes() && !held.is_ahead_of(&source.vv) {
        return full(FullMode::Rescue, held, source);
    }
    // A peer merges the source's state, once the source has fetched the records that only the peer
    // has.
    if kind == LinkKind::Peer && held.vv.has_holes() && !source.vv.has_holes() {
        return full(FullMode::Merge, held, source);
    }
    if source.can_serve(&held.vv) {
        return Verdict::Partial;
    }
    match kind {
        LinkKind::Replica => full(FullMode::Rescue, held, source),
        LinkKind::Handover => full(FullMode::Merge, held, source),
        LinkKind::Peer if held.is_empty() => full(FullMode::Merge, held, source),
        LinkKind::Peer => refused(
            RefuseCode::LostPlace,
            "lost place: the source has purged log that is needed here; merge its state with \
             `TANDEM RESYNC`, or set `on-lost-place merge`"
                .to_owned(),
        ),
    }
}

/// Log size up to which an empty receiver gets the log. Beyond it a full resync is cheaper, because
/// it sends each object once.
const LOG_BYTES_MAX: u64 = 32 << 20;

/// Replaces a partial resync by a full one if the receiver is empty and the log is long.
pub fn shorten(
    verdict: Verdict,
    kind: LinkKind,
    held: &Held,
    source: &History,
    log_bytes: u64,
) -> Verdict {
    let may = verdict == Verdict::Partial && held.is_empty() && !source.vv.has_holes();
    match kind {
        LinkKind::Replica if may && log_bytes > LOG_BYTES_MAX => Verdict::Full(FullMode::Rescue),
        LinkKind::Peer if may && log_bytes > LOG_BYTES_MAX => Verdict::Full(FullMode::Merge),
        _ => verdict,
    }
}

fn full(mode: FullMode, held: &Held, source: &History) -> Verdict {
    if source.vv.has_holes() {
        let text = "refused: hole; a source with missing records cannot serve a full resync: \
                    merge the state of a complete instance there first";
        return refused(RefuseCode::Hole, text.to_owned());
    }
    if mode == FullMode::Rescue && held.is_ahead_of(&source.vv) {
        let text = "handover first: the source has to fetch records that only this instance has \
                    (discard them with `SLAVEOF host port force`)";
        return refused(RefuseCode::HandoverFirst, text.to_owned());
    }
    let fills = held
        .vv
        .holes()
        .all(|(origin, _, last)| source.vv.high(origin) >= last);
    if mode == FullMode::Merge && held.vv.has_holes() && (!fills || held.is_ahead_of(&source.vv)) {
        let text = "handover first: an instance with missing records can only merge the state of \
                    a source that has all of its own records; the source has to fetch them first";
        return refused(RefuseCode::HandoverFirst, text.to_owned());
    }
    Verdict::Full(mode)
}

fn refused(code: RefuseCode, reason: String) -> Verdict {
    Verdict::Refused(Refusal { code, reason })
}

/// Returns a hole of the source that the receiver has not passed. The receiver could not apply later records of that
/// origin.
fn hole_needed(held: &Held, source: &History) -> Option<(u64, u64)> {
    source
        .vv
        .holes()
        .find(|(origin, _, last)| held.vv.high(*origin) < *last)
        .map(|(_, first, last)| (first, last))
}
