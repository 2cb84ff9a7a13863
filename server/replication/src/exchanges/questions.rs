//! The receiver's side of the question how current its source is. [`tandem_link::freshness`] describes the exchange.

use crate::state::reports::encode_standing;
use crate::state::shared::Shared;
use crate::state::upstream::Upstream;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::machine::uptime_ms;
use tandem_link::Message;
use tandem_link::freshness::{CURRENT_MS, QUESTION_PERIOD_MS, Report, SiteState};
use tandem_link::message::FRESHNESS_WANTED;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// Interval between questions while this instance waits for other sites.
const RETURNING_PERIOD_MS: u64 = 100;

/// Asks until the link ends and drops it. `is_whole` says that the source has refused no database.
pub(crate) async fn ask(
    shared: &Shared,
    upstream: &Arc<Upstream>,
    is_whole: bool,
    outgoing: &mpsc::UnboundedSender<Vec<u8>>,
) -> Infallible {
    let listed = Arc::new(Arc::clone(upstream));
    if is_whole {
        shared.sources.lock().add(&listed);
    }
    loop {
        let standing = shared.instance.freshness.standing();
        let mut frames = Vec::new();
        // A replica that knows of no other site has not waited for one, and so says nothing about its own.
        if shared.instance.is_shared() {
            encode_standing(standing, &mut frames);
        }
        Message::Pong {
            clock_ms: uptime_ms(),
            asked_ms: FRESHNESS_WANTED,
        }
        .encode(&mut frames);
        drop(outgoing.send(frames));
        let period_ms = match standing {
            SiteState::Serving => QUESTION_PERIOD_MS,
            SiteState::Returning { .. } => RETURNING_PERIOD_MS,
        };
        sleep(Duration::from_millis(period_ms)).await;
    }
}

/// Takes in a report, after the records before it were applied.
pub(crate) fn note_report(shared: &Shared, upstream: &Upstream, mut report: Report) {
    report.asked_ms = report.asked_ms.min(uptime_ms());
    if uptime_ms() <= report.asked_ms + CURRENT_MS {
        upstream.counts.attempts.lock().note_current(uptime_ms());
    }
    let freshness = &shared.instance.freshness;
    freshness.with_table(|it| it.merge(upstream.scope, &report));
    let mut answers = upstream.answers.lock();
    answers.held_ms = Some(report.asked_ms);
    if report.is_serving {
        answers.current_ms = answers.held_ms;
    }
}
