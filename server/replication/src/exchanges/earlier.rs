//! The freshness of a source of an earlier release, which answers no questions.

use crate::state::shared::Shared;
use crate::state::upstream::{Answers, Upstream};
use std::sync::atomic::Ordering;
use tandem_instance::base::machine::now;
use tandem_proto::status::LinkState;

/// Stands in for the reports of an earlier release. Records in the buffers of the network go unnoticed.
pub(super) fn estimate(shared: &Shared, upstream: &Upstream) {
    let freshness = &shared.instance.freshness;
    freshness.with_table(|it| it.note_unreported(now()));
    let status = upstream.status();
    if status.state != LinkState::Streaming || status.lag_records > 0 {
        return;
    }
    let heard_ms = upstream.last_received_ms.load(Ordering::Relaxed);
    freshness.with_table(|it| it.note_held(upstream.scope, status.server_id, heard_ms));
    *upstream.answers.lock() = Answers {
        standing: None,
        held_ms: None,
        current_ms: Some(heard_ms),
    };
}
