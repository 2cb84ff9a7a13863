//! Applies the parts of a joint write, once the last one has arrived.

use super::error::ReceiveError;
use super::session::ReceiverSession;
use crate::clock::Now;
use crate::session::host::Host;
use tandem_proto::StoredDatabase;
use tandem_store::database::{Applied, Part};
use tandem_store::{Database, Lsn};

impl ReceiverSession {
    /// Checks the parts that have arrived, and applies them if they are all.
    pub(super) fn take_parts(
        &mut self,
        host: &dyn Host,
        are_all: bool,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        if !self.parts.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(ReceiveError::Unexpected(
                "parts of a joint write out of order",
            ));
        }
        if !are_all {
            return Ok(());
        }
        let parts = std::mem::take(&mut self.parts);
        let applied = self.apply_parts(host, &parts);
        self.progress.needed_resync = applied.as_ref().err().and_then(|it| it.remedy(self.kind));
        let count = applied?;
        self.progress.applied += count;
        self.progress.duplicates += parts.len() as u64 - count;
        for (number, lsn, _) in parts {
            self.progress.appended.push(number);
            self.acknowledge(number, lsn, now, out);
        }
        Ok(())
    }

    /// Returns the number of records that were new.
    fn apply_parts(
        &self,
        host: &dyn Host,
        received: &[(StoredDatabase, Lsn, Vec<u8>)],
    ) -> Result<u64, ReceiveError> {
        let (mut parts, mut views, mut previous) = (Vec::new(), Vec::new(), Vec::new());
        for (number, _, record) in received {
            let incoming = self
                .databases
                .get(number)
                .filter(|it| it.full_resync.is_none());
            let incoming = incoming.ok_or(ReceiveError::Unexpected(
                "a part for a database that is not streamed",
            ))?;
            let (database, map) = (&*incoming.database, &incoming.map);
            if self
                .async_group
                .is_some_and(|it| incoming.reveals_late_writes(record, it))
            {
                return Err(ReceiveError::LateWrites);
            }
            if let Some(now) = host.time_as_writer() {
                database.keep_renewed(record, map, now)?;
            }
            previous.push(host.previous_kinds(database, record));
            views.push(&incoming.view);
            parts.push(Part {
                database,
                record,
                map,
            });
        }
        let outcomes = Database::apply_jointly(&parts, &mut |at, dot| {
            views[at].lock().raise_index(dot.origin, dot.sequence);
        })?;
        let mut count = 0;
        for ((part, previous), outcome) in parts.iter().zip(&previous).zip(outcomes) {
            if let Applied::Applied(..) = outcome {
                count += 1;
                host.applied(part.database, part.record, previous);
            }
        }
        Ok(count)
    }
}
