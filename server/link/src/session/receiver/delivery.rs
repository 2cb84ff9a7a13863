//! Applies the records of one message to a database, and tells the host about each.

use super::error::ReceiveError;
use super::incoming::Incoming;
use crate::message::PackedRecords;
use crate::session::host::{Host, PreviousKinds};
use tandem_merge::Dot;
use tandem_merge::record::has_merge_step;
use tandem_proto::ServerId;
use tandem_store::database::{Applied, Batch};
use tandem_store::resync::RepeatedMerges;
use tandem_store::{Lsn, StoreError};

/// Size of records from which it pays to wake other threads.
pub const LARGE_BATCH_BYTES: usize = 32 << 10;

/// The records of one message on their way into a database.
pub(super) struct Delivery<'d> {
    pub(super) host: &'d dyn Host,
    pub(super) incoming: &'d Incoming,
    pub(super) merges: &'d RepeatedMerges,
    /// The group of a replica in Async mode.
    pub(super) async_group: Option<ServerId>,
}

/// The records that were delivered, which a later failure does not undo.
#[derive(Debug, Default)]
pub(super) struct Delivered {
    pub(super) applied: u64,
    pub(super) duplicates: u64,
    /// End of the last applied record in the local log.
    pub(super) end: Lsn,
    /// Whether the database has switched to a state that the source has merged.
    pub(super) has_merged: bool,
}

/// Iterates over the records before the first invalid one.
fn valid_records(packed: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut records = PackedRecords::new(packed);
    std::iter::from_fn(move || records.next_record().ok().flatten())
}

impl Delivery<'_> {
    /// Applies records up to the first failure. The caller writes the log.
    pub(super) fn run(&self, packed: &[u8], done: &mut Delivered) -> Result<(), ReceiveError> {
        let incoming = self.incoming;
        let database = &*incoming.database;
        database.cells.await_rows(|ahead| {
            valid_records(packed).for_each(|record| ahead.add_record(record));
        });
        let mut batch = None;
        if packed.len() >= LARGE_BATCH_BYTES
            && let Some(crew) = self.host.crew()
        {
            let records: Vec<_> = valid_records(packed).collect();
            batch = Batch::plan(database, crew, &records, &incoming.map);
        }
        let time_as_writer = self.host.time_as_writer();
        let mut admitted = |dot: Dot| incoming.view.lock().raise_index(dot.origin, dot.sequence);
        let mut records = PackedRecords::new(packed);
        loop {
            if let Some(batch) = &mut batch {
                let outcomes = batch.advance(&mut admitted);
                if !outcomes.is_empty() {
                    self.note_run(outcomes, &mut records, done)?;
                    continue;
                }
            }
            let Some(record) = records.next_record().map_err(StoreError::from)? else {
                return Ok(());
            };
            let is_late = |group| incoming.reveals_late_writes(record, group);
            if self.async_group.is_some_and(is_late) {
                return Err(ReceiveError::LateWrites);
            }
            if has_merge_step(record) {
                done.has_merged |=
                    self.merges
                        .take_step(&incoming.database, record, &incoming.map)?;
            }
            if let Some(now) = time_as_writer {
                database.keep_renewed(record, &incoming.map, now)?;
            }
            let previous = self.host.previous_kinds(database, record);
            let applied = database.apply(record, &incoming.map, &mut admitted)?;
            self.note(record, applied, &previous, done);
        }
    }

    /// Takes the next records, which were applied together. Returns the first failure among them.
    fn note_run(
        &self,
        outcomes: Vec<Result<Applied, StoreError>>,
        records: &mut PackedRecords<'_>,
        done: &mut Delivered,
    ) -> Result<(), StoreError> {
        let previous = PreviousKinds::new();
        let mut first = Ok(());
        for outcome in outcomes {
            let record = records.next_record()?.expect("a run has these records");
            match outcome {
                Ok(applied) => self.note(record, applied, &previous, done),
                Err(error) => first = first.and(Err(error)),
            }
        }
        first
    }

    fn note(&self, record: &[u8], applied: Applied, before: &PreviousKinds, done: &mut Delivered) {
        match applied {
            Applied::Applied(_, lsn) => {
                done.applied += 1;
                done.end = lsn;
                self.host.applied(&self.incoming.database, record, before);
            }
            Applied::Skipped(_) => done.duplicates += 1,
        }
    }
}
