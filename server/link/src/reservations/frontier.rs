//! A point in the replicated log, defined by the records before it. Unlike an LSN, it means the same on all instances.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use tandem_merge::{Origin, Origins, Stamp, VersionVector};
use tandem_proto::{Epoch, ServerId};
use tandem_store::{Database, Lsn, StoreError};

/// The highest sequence of each origin in a set of records: a version vector with full origins and without holes. A
/// receiver that has reached a frontier needs only the log after it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Frontier(pub(super) BTreeMap<Origin, u64>);

impl Serialize for Frontier {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_seq(
            self.rows()
                .map(|(origin, high)| (origin.server_id, origin.epoch, origin.incarnation, high)),
        )
    }
}

impl<'de> Deserialize<'de> for Frontier {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let row = |(server_id, epoch, incarnation, high)| {
            (
                Origin {
                    server_id,
                    epoch,
                    incarnation,
                },
                high,
            )
        };
        Ok(Self(
            Vec::<(ServerId, Epoch, u64, u64)>::deserialize(input)?
                .into_iter()
                .map(row)
                .collect(),
        ))
    }
}

impl Frontier {
    /// Returns the frontier before all records.
    pub fn nothing() -> &'static Self {
        static NOTHING: Frontier = Frontier(BTreeMap::new());
        &NOTHING
    }

    /// Returns the frontier of the records that a database has applied.
    pub fn of(database: &Database) -> Self {
        let history = &database.commit().history;
        Self::new(&history.vv, &history.origins)
    }

    /// Writes a heartbeat, and returns a frontier that no other instance has reached before. Its records are durable:
    /// if a power failure took one of them, no instance could ever reach it.
    pub fn after_heartbeat(database: &Database, now: Stamp) -> Result<Self, StoreError> {
        database.append_heartbeat(now, false, &[])?;
        let frontier = Self::of(database);
        database.flush_all()?;
        database.make_durable()?;
        Ok(frontier)
    }

    /// Returns the highest sequence of an origin, or 0 if the frontier includes none of its records.
    pub fn high(&self, origin: &Origin) -> u64 {
        self.0.get(origin).copied().unwrap_or(0)
    }

    /// Returns the number of records that `other` includes and this frontier does not.
    pub fn lacks(&self, other: &Self) -> u64 {
        let missing = other
            .rows()
            .map(|(origin, high)| high.saturating_sub(self.high(&origin)));
        missing.fold(0, u64::saturating_add)
    }

    /// Returns the frontier of a version vector.
    pub fn new(vv: &VersionVector, origins: &Origins) -> Self {
        let named =
            |(index, row): (_, &tandem_merge::Row)| Some((origins.origin(index)?, row.high));
        Self(vv.rows().filter_map(named).collect())
    }

    /// Converts the frontier to a version vector with the indexes of a table. Origins that are not in the table are
    /// omitted, because a log with this table has no records of them.
    pub fn vector(&self, origins: &Origins) -> VersionVector {
        let mut vv = VersionVector::new();
        for (origin, high) in &self.0 {
            if let Some(index) = origins.get(origin) {
                vv.raise(index, *high);
            }
        }
        vv
    }

    /// Returns the frontier that includes one origin's records up to `sequence`.
    pub fn up_to(origin: Origin, sequence: u64) -> Self {
        Self(BTreeMap::from([(origin, sequence)]))
    }

    /// Whether the frontier includes any record of an origin.
    pub fn knows(&self, origin: &Origin) -> bool {
        self.0.contains_key(origin)
    }

    /// Whether both frontiers include records of some origin.
    pub fn shares_origin_with(&self, other: &Self) -> bool {
        self.0.keys().any(|origin| other.knows(origin))
    }

    /// Whether a version vector has reached the frontier.
    pub fn is_reached_by(&self, origins: &Origins, vv: &VersionVector) -> bool {
        let high = |origin| origins.get(origin).map_or(0, |index| vv.high(index));
        self.0
            .iter()
            .all(|(origin, wanted)| high(origin) >= *wanted)
    }

    /// Iterates over the highest sequence of each origin.
    pub fn rows(&self) -> impl Iterator<Item = (Origin, u64)> {
        self.0.iter().map(|(origin, high)| (*origin, *high))
    }

    /// Advances the frontier to the union with `other`.
    pub fn join(&mut self, other: &Self) {
        for (origin, high) in other.rows() {
            self.raise(origin, high);
        }
    }

    /// Includes the records of an origin up to `high`.
    pub(crate) fn raise(&mut self, origin: Origin, high: u64) {
        let row = self.0.entry(origin).or_default();
        *row = high.max(*row);
    }

    /// Moves the frontier back to the intersection with `other`.
    pub fn meet(&mut self, other: &Self) {
        self.0.retain(|origin, high| {
            *high = (*high).min(other.high(origin));
            *high > 0
        });
    }
}

/// The frontier of a database's durable records.
///
/// The log only knows the LSN up to which it is durable. So this type samples the version vector together with the end
/// of the log, and the sample takes effect once the log is durable up to that LSN.
///
/// # Invariants
///
/// The result never exceeds the current data. Otherwise a source could purge records that this instance lacks.
#[derive(Debug, Default)]
pub struct DurableFrontier {
    held: Frontier,
    pending: Option<(Lsn, Frontier)>,
}

impl DurableFrontier {
    /// Updates and returns the durable frontier. `now` is the current data, durable or not, `head` is the LSN after it,
    /// and `durable` is the LSN up to which the log is durable.
    pub fn update(&mut self, now: Frontier, head: Lsn, durable: Lsn) -> &Frontier {
        if let Some((_, frontier)) = self.pending.take_if(|(end, _)| *end <= durable) {
            self.held = frontier;
        }
        // A full resync may have reduced the data.
        self.held.meet(&now);
        debug_assert!(
            now.lacks(&self.held) == 0,
            "the durable frontier must not exceed the current data"
        );
        if head <= durable {
            self.held = now;
            self.pending = None;
        } else if self.pending.is_none() {
            self.pending = Some((head, now));
        }
        &self.held
    }
}
