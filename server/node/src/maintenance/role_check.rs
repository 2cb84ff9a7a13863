//! Asks the replicas and peers whether this primary was replaced or has lost the `rw-port`. The check runs when a write
//! that may be stale waits for it (see `Tenure`), and periodically while the operator's probes are missing.

use crate::base::machine::uptime_ms;
use crate::instance::caller::ask_status;
use crate::state::server::Server;
use std::sync::Arc;
use std::time::Duration;
use tandem_link::role::known_epoch;
use tandem_link::tenure::Finding;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Shortest time between two checks.
const CHECK_PAUSE: Duration = Duration::from_millis(10);

/// Runs the checks until the server stops.
pub(crate) async fn run(server: Arc<Server>) {
    let instance = &server.instance;
    let tenure = &instance.tenure;
    loop {
        let period = Duration::from_millis(tenure.timeout_ms() / 6);
        let is_wanted = timeout(period, tenure.check_wanted.notified()).await;
        let now_ms = uptime_ms();
        if instance.routing.with(|it| it.open_if_abandoned(now_ms)) {
            tracing::warn!("the operator has not finished moving -rw here, opening the port");
            server.rerouted();
        }
        let is_due = tenure.is_managed()
            && !instance.config.read().hub
            && tenure.with(|it| it.is_check_due(now_ms));
        if instance.is_writable() && (is_wanted.is_ok() || is_due) {
            check(&server, now_ms).await;
            sleep(CHECK_PAUSE).await;
        }
    }
}

async fn check(server: &Server, asked_ms: u64) {
    let instance = &server.instance;
    let meta = instance.meta();
    let limit = Duration::from_millis(instance.tenure.with(|it| it.check_timeout_ms()));
    let mut questions = JoinSet::new();
    for target in meta.other_addresses() {
        let instance = Arc::clone(instance);
        questions.spawn(async move { ask_status(&instance, &target, limit).await });
    }
    let conclude = |finding| {
        if instance.meta().incarnation == meta.incarnation {
            instance.tenure.with(|it| it.checked(asked_ms, finding));
            server.wake_workers();
        }
    };
    let mut is_complete = true;
    while let Some(answer) = questions.join_next().await {
        // The address of a pod can belong to another data set by now.
        let status = answer.ok().flatten();
        let Some(status) = status.filter(|status| status.cluster_id == meta.cluster_id) else {
            is_complete = false;
            continue;
        };
        let route = status.rw.as_ref().and_then(|rw| rw.route.as_ref());
        if route.is_some_and(|route| instance.routing.with(|it| it.learn(route))) {
            server.rerouted();
        }
        if known_epoch(&status, meta.server_id) > meta.writer_epoch {
            is_complete = false;
            conclude(Finding::Replaced);
        } else if status.server_id != meta.server_id {
            // A replica does not count: it may be cut off together with this instance.
            instance.tenure.with(|it| it.contact(uptime_ms()));
        }
    }
    if is_complete {
        conclude(Finding::Confirmed);
    }
}
