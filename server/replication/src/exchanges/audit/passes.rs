//! Audits one receiver again and again, at its share of `audit-rate`.

use super::exchange::compare;
use crate::state::audit_progress::Progress;
use crate::state::downstream::Downstream;
use crate::state::shared::Shared;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::background::Task;
use tandem_instance::base::machine::{uptime_ms, wall_ms};
use tandem_link::{Verdict, Welcome};
use tandem_proto::StoredDatabase;
use tandem_store::Database;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// Time for which a new link is left to catch up.
const WARM_UP_MS: u64 = 60_000;
/// Pause after a step without a result.
const RETRY_MS: u64 = 10_000;
/// Interval at which a pause looks at the rate, and at which the progress is stored.
const TICK_MS: u64 = 1_000;

/// Runs until the link ends and drops it.
pub(crate) async fn run(shared: &Shared, downstream: &Downstream, welcome: &Welcome) -> Infallible {
    if !downstream.is_audited {
        std::future::pending::<()>().await;
    }
    let instance_id = &downstream.receiver.instance_id;
    let mut progress = shared.audits.progress(instance_id);
    if progress.status().differing_keys > 0 {
        let answers = welcome.databases.iter();
        for answer in answers.filter(|it| matches!(it.verdict, Verdict::Full(_))) {
            progress.note_full_resync(answer.number);
        }
        shared.audits.update(instance_id, progress.clone());
    }
    let mut rate = rate_of(shared);
    let mut due_ms = uptime_ms() + WARM_UP_MS;
    let mut stored_ms = 0;
    let mut is_stored = true;
    loop {
        let wanted = rate_of(shared);
        if wanted != rate {
            rate = wanted;
            due_ms = 0;
            progress.rest_ms = 0..0;
        }
        if !is_stored && uptime_ms() >= stored_ms + TICK_MS {
            let audits = Arc::clone(&shared.audits);
            is_stored = spawn_blocking(move || audits.store())
                .await
                .unwrap_or(false);
            stored_ms = uptime_ms();
        }
        let now_ms = uptime_ms();
        if rate == 0 || progress.rest_ms.contains(&wall_ms()) {
            sleep(Duration::from_millis(TICK_MS)).await;
        } else if now_ms < due_ms {
            sleep(Duration::from_millis(TICK_MS.min(due_ms - now_ms))).await;
        } else if let Some(_step) = shared.instance.work(Task::Audit).begin() {
            due_ms = advance(shared, downstream, &mut progress).await;
            shared.audits.update(instance_id, progress.clone());
            is_stored = false;
        } else {
            sleep(Duration::from_millis(TICK_MS)).await;
        }
    }
}

fn rate_of(shared: &Shared) -> u64 {
    let work = shared.instance.work(Task::Audit);
    work.rate().expect("the audit has a rate")
}

/// Returns the first database from this number on that has records and is served here.
fn next_database(shared: &Shared, from: StoredDatabase) -> Option<Arc<Database>> {
    let opened = shared.instance.store.opened();
    let mut served = opened.filter(|it| it.number >= from && it.place().is_served());
    served
        .find(|it| !it.commit().history.vv.is_empty())
        .cloned()
}

/// Takes one step, or ends the pass. Returns the uptime at which the next step is due.
async fn advance(shared: &Shared, downstream: &Downstream, progress: &mut Progress) -> u64 {
    let begun_ms = uptime_ms();
    let Some(database) = next_database(shared, progress.database) else {
        progress.end_pass(wall_ms());
        return begun_ms;
    };
    let cursor = progress.enter(database.number);
    let now = shared.instance.clock.now();
    let compared = compare(downstream, &database, cursor, now).await;
    let numbering = shared.instance.store.numberings().current();
    let selected_as = numbering.number_of(database.number);
    let outcome = match compared {
        Ok(outcome) => outcome,
        Err(error) => {
            progress.note_failure(format!("database {selected_as}: {error}"));
            return uptime_ms() + RETRY_MS;
        }
    };
    if !outcome.differing.is_empty() && progress.status().differing_keys == 0 {
        tracing::error!(
            database = selected_as,
            instance = downstream.receiver.instance_id.as_str(),
            "copies differ; TANDEM STATUS names the keys"
        );
    }
    let links = shared.receivers.lock().len().max(1) as u32;
    let share = shared.instance.work(Task::Audit).charge(outcome.bytes) * links;
    let share_ms = share.as_micros().div_ceil(1_000) as u64;
    progress.worked_ms += share_ms;
    progress.note(selected_as, outcome);
    begun_ms + share_ms
}
