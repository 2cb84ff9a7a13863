//! The masters for which expired keys and absences wait.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};
use tandem_merge::Stamp;
use tandem_merge::stamp::ms_of;
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::Database;

/// Time up to which a wait is that for an ordinary heartbeat.
const USUAL_MS: u64 = 5_000;

/// Time within which the sweeper meets a waiting key again, unless that has been removed or replaced.
const REVISIT: Duration = Duration::from_secs(90);

/// By database and master: the earliest time that a key needs it to pass, and when a key last waited for it.
#[derive(Debug, Default)]
pub(super) struct Waits(HashMap<StoredDatabase, BTreeMap<ServerId, (Stamp, Instant)>>);

impl Waits {
    /// Notes the `oldest` time for which a key has stayed in this round, and ends the waits that are over.
    pub(super) fn update(
        &mut self,
        database: &Database,
        others: &[ServerId],
        oldest: Option<Stamp>,
    ) {
        let waits = self.0.entry(database.number).or_default();
        if oldest.is_none() && waits.is_empty() {
            return;
        }
        let commit = database.commit();
        let is_behind = |master, time| !commit.history.has_written_after(master, time);
        waits.retain(|master, (time, met)| {
            others.contains(master) && is_behind(*master, *time) && met.elapsed() < REVISIT
        });
        let Some(oldest) = oldest else { return };
        for master in others.iter().filter(|it| is_behind(**it, oldest)) {
            let time = waits.get(master).map_or(oldest, |it| oldest.min(it.0));
            waits.insert(*master, (time, Instant::now()));
        }
    }

    /// Returns for how many milliseconds each master has held up a key.
    pub(super) fn ages_ms(&self, now: Stamp) -> BTreeMap<ServerId, u64> {
        let mut ages = BTreeMap::new();
        for (master, (time, _)) in self.0.values().flatten() {
            let age = ages.entry(*master).or_default();
            *age = ms_of(now).saturating_sub(ms_of(*time)).max(*age);
        }
        ages.retain(|_, age| *age > USUAL_MS);
        ages
    }
}
