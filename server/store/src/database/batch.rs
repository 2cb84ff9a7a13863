//! Applies a large batch of received records on several threads, with the result of [`Database::apply`] for each.
//!
//! ```text
//! all threads   decode the records, and load their keys
//! for each run of ordinary records:
//!   caller        lock the stripes of the run; admit its records and append them to the log, in order
//!   all threads   apply the effects, each thread to its own stripes
//!   caller        pass the conflicts to the journal, in order; unlock
//! ```
//!
//! A run holds its stripes like one large record, so readers and checkpoints see all of it or none. Any other record,
//! and any run that meets an obstacle, is left to `apply`, which also reports the error.

use super::Database;
use super::apply::{Applied, Awaited, OriginMap};
use crate::cells::{Part, Residence, Step, is_replacement};
use crate::crew::Crew;
use crate::error::StoreError;
use crate::record_info::RecordInfo;
use smallvec::SmallVec;
use tandem_merge::history::Admission;
use tandem_merge::record::has_merge_step;
use tandem_merge::{Dot, Effect, EffectReader, Lapse, RecordHeader, VersionVector};

/// Least number of records in a batch.
const BATCH_RECORDS_MIN: usize = 64;
/// Least number of records in a run.
const RUN_RECORDS_MIN: usize = 16;
/// Number of records or effects that are worth waking a thread.
const SHARE: usize = 32;
/// Largest [weight](Plan::weight) of a run. It bounds the wait of readers, and the memory for conflicts.
const RUN_WEIGHT_MAX: usize = 4_096;
/// Length of a key that weighs as much as an effect.
const KEY_BYTES_PER_WEIGHT: usize = 512;
/// Size of the largest record in a run.
const RECORD_BYTES_MAX: usize = 64 << 10;

/// Received records that are being applied.
#[derive(Debug)]
pub struct Batch<'b> {
    database: &'b Database,
    crew: &'b Crew,
    residence: Residence,
    /// One for each record; `None` if it cannot be in a run.
    plans: Vec<Option<Plan<'b>>>,
    /// Index of the next record.
    next: usize,
    /// Index before which no run begins.
    alone_until: usize,
}

/// A valid record that only changes single keys.
#[derive(Debug)]
struct Plan<'r> {
    header: RecordHeader,
    effects: &'r [u8],
    parts: SmallVec<Part<'r>, 1>,
    awaited: Awaited,
    only_replaces: bool,
    /// Number of effects, of which those on long keys count several times.
    weight: usize,
}

impl<'r> Plan<'r> {
    /// Returns `None` for a record that is large or invalid, or has a mark, a flush, a copy or a step of a merge.
    /// A writer also leaves out removals by expiry, because it may have to [keep the key](Database::keep_renewed).
    fn decode(record: &'r [u8], map: &OriginMap, is_writer: bool) -> Option<Self> {
        let (header, effects) = RecordHeader::decode(record).ok()?;
        if !header.closes.is_empty() || has_merge_step(record) || record.len() > RECORD_BYTES_MAX {
            return None;
        }
        let mut plan = Self {
            header: map.header(header).ok()?,
            effects,
            parts: SmallVec::new(),
            awaited: Awaited::default(),
            only_replaces: true,
            weight: 0,
        };
        let mut reader = EffectReader::new(effects);
        // The key of the current part, and the offset of its first effect.
        let mut begun: Option<(&[u8], usize)> = None;
        let mut offset = 0;
        while let Some(effect) = reader.next_effect().ok()? {
            let may_be_renewed = is_writer && Lapse::may_show_in(&effect, plan.header.stamp);
            if may_be_renewed || matches!(effect, Effect::Copy { .. }) {
                return None;
            }
            let key = effect.key()?;
            plan.awaited.add(&effect).ok()?;
            plan.only_replaces &= is_replacement(&effect);
            plan.weight += 1 + key.len() / KEY_BYTES_PER_WEIGHT;
            // The reader returns the same slice until an effect names a key.
            if let Some((former, from)) = begun.take_if(|(former, _)| !std::ptr::eq(*former, key)) {
                plan.parts.push(Part::new(former, &effects[from..offset]));
            }
            begun.get_or_insert((key, offset));
            offset = effects.len() - reader.bytes_left();
        }
        if let Some((key, from)) = begun {
            plan.parts.push(Part::new(key, &effects[from..]));
        }
        Some(plan)
    }

    /// Returns `None` if a key cannot be read.
    fn load(mut self, database: &Database, residence: &Residence) -> Option<Self> {
        let only_replaces = self.only_replaces && self.parts.len() == 1;
        for part in &mut self.parts {
            let loaded = database.cells.load_part(residence, part, only_replaces);
            loaded.ok()?;
        }
        Some(self)
    }
}

/// Returns the longest run at the beginning of these plans, and its weight.
fn first_run<'p, 'r>(plans: &'p [Option<Plan<'r>>]) -> (Vec<&'p Plan<'r>>, usize) {
    let mut run = Vec::new();
    let mut weight = 0;
    for plan in plans.iter().map_while(Option::as_ref) {
        if weight + plan.weight > RUN_WEIGHT_MAX {
            break;
        }
        weight += plan.weight;
        run.push(plan);
    }
    (run, weight)
}

impl<'b> Batch<'b> {
    /// Prepares records from a link whose origins `map` translates. Returns `None` if they have to be applied one by one.
    pub fn plan(
        database: &'b Database,
        crew: &'b Crew,
        records: &[&'b [u8]],
        map: &OriginMap,
    ) -> Option<Self> {
        if records.len() < BATCH_RECORDS_MIN {
            return None;
        }
        let residence = database.cells.residence()?;
        let is_writer = database.own().is_some();
        let mut plans = Vec::new();
        plans.resize_with(records.len(), || None);
        let shares = records.chunks(SHARE).zip(plans.chunks_mut(SHARE));
        crew.for_each(records.len() / SHARE, shares, |(records, plans)| {
            for (record, plan) in records.iter().copied().zip(plans) {
                *plan = Plan::decode(record, map, is_writer)
                    .and_then(|it| it.load(database, &residence));
            }
        });
        Some(Self {
            database,
            crew,
            residence,
            plans,
            next: 0,
            alone_until: 0,
        })
    }

    /// Applies the next run, and returns the result for each of its records. If there is none, the caller has to pass
    /// the next record to [`Database::apply`], which also describes `admitted`.
    pub fn advance(&mut self, admitted: &mut dyn FnMut(Dot)) -> Vec<Result<Applied, StoreError>> {
        let mut outcomes = Vec::new();
        if self.next >= self.alone_until {
            let (run, weight) = first_run(self.plans.get(self.next..).unwrap_or_default());
            if run.len() >= RUN_RECORDS_MIN {
                outcomes = self.apply_run(&run, weight, admitted);
            }
            if outcomes.is_empty() {
                self.alone_until = self.next + run.len();
            }
        }
        self.next += outcomes.len().max(1);
        outcomes
    }

    /// Returns the results for a prefix of the run, which may be empty.
    fn apply_run(
        &self,
        run: &[&Plan<'_>],
        weight: usize,
        admitted: &mut dyn FnMut(Dot),
    ) -> Vec<Result<Applied, StoreError>> {
        let database = self.database;
        if database.log.check().is_err() || database.check_complete().is_err() {
            return Vec::new();
        }
        let parts = run.iter().flat_map(|plan| &plan.parts);
        let wanted = parts.fold(0, |set, part| set | part.stripe_bit());
        let Some(mut guards) = database.cells.lock_lanes(&self.residence, wanted) else {
            return Vec::new();
        };
        let logged = self.log_run(run, admitted);
        let records = run.iter().zip(&logged).enumerate();
        let new = records.filter(|(_, (_, (applied, _)))| matches!(applied, Applied::Applied(..)));
        let steps = new.clone().flat_map(|(at, (plan, (_, vector)))| {
            let record = RecordInfo::new(&plan.header, vector.as_ref());
            let parts = plan.parts.iter().enumerate();
            parts.map(move |(within, part)| Step {
                order: (at, within),
                part,
                record,
            })
        });
        let team = (self.crew, (weight / SHARE).clamp(1, self.crew.threads()));
        let cells = &database.cells;
        let findings = cells.apply_steps(&mut guards, database.number, steps, team);
        let mut outcomes: Vec<_> = logged.iter().map(|(applied, _)| Ok(*applied)).collect();
        // The stripes are still locked, so no checkpoint can contain a record before the journal has its conflicts.
        for finding in findings {
            match finding.found {
                Ok(found) => database.note_found(found),
                Err(error) => {
                    database.note_failure(&error);
                    outcomes[finding.order.0] = Err(error);
                }
            }
        }
        let awaited = new.map(|(_, (plan, _))| plan.awaited);
        if let Some(awaited) = awaited.reduce(Awaited::join) {
            database.note_applied(&guards, awaited);
        }
        outcomes
    }

    /// Appends the records to the log, up to the first that is refused. Returns the context of each concurrent one.
    fn log_run(
        &self,
        run: &[&Plan<'_>],
        admitted: &mut dyn FnMut(Dot),
    ) -> Vec<(Applied, Option<VersionVector>)> {
        let mut logged = Vec::with_capacity(run.len());
        let mut commit = self.database.commit.lock();
        let own = commit.own;
        for plan in run {
            let header = &plan.header;
            let dot = Dot {
                origin: header.origin,
                sequence: header.sequence,
            };
            admitted(dot);
            match commit.history.admit(header, own) {
                Ok(Admission::Apply) => {
                    let database = self.database;
                    let (lsn, vector) =
                        database.log_admitted(&mut commit, header, plan.effects, None);
                    logged.push((Applied::Applied(dot, lsn), vector));
                }
                Ok(Admission::Skip) => logged.push((Applied::Skipped(dot), None)),
                Err(_) => break,
            }
        }
        logged
    }
}
