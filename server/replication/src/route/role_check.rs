//! Asks the replicas and peers whether this primary was replaced or has lost the `rw-port`. The check runs when a write
//! that may be stale waits for it (see `Tenure`), and periodically while the operator's probes are missing.
//!
//! Other voters check too, while beacons are missing. That shows that they are not cut off during an election, so that
//! they can forward to the winner at once.

use super::rw_route::{learn_from, voter_view};
use crate::node::Node;
use crate::peers::Port;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::machine::uptime_ms;
use tandem_link::role::known_epoch;
use tandem_link::routing::VoterView;
use tandem_link::tenure::Finding;
use tandem_proto::Address;
use tandem_proto::status::InstanceStatus;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Shortest time between two checks.
const CHECK_PAUSE: Duration = Duration::from_millis(10);

/// Runs the checks until the server stops.
pub async fn run(node: Arc<dyn Node>) {
    let instance = node.instance();
    let tenure = &instance.tenure;
    loop {
        let period = Duration::from_millis(tenure.timeout_ms() / 6);
        let is_wanted = timeout(period, tenure.check_wanted.notified()).await;
        let now_ms = uptime_ms();
        if instance.routing.with(|it| it.open_if_abandoned(now_ms)) {
            tracing::warn!("the operator has not finished moving -rw here, opening the port");
            node.rerouted();
        }
        let is_due = tenure.is_managed()
            && !instance.config.read().hub
            && tenure.with(|it| it.is_check_due(now_ms));
        if instance.is_writable() && (is_wanted.is_ok() || is_due) {
            check(&*node, now_ms).await;
            sleep(CHECK_PAUSE).await;
        } else if !instance.is_writable()
            && (is_due || instance.routing.has_waiting())
            && let Some(view) = voter_view(instance)
        {
            check_as_voter(&*node, &view, now_ms).await;
        }
    }
}

fn ask_all(
    node: &dyn Node,
    targets: BTreeSet<Address>,
) -> JoinSet<Option<(Address, InstanceStatus)>> {
    let instance = node.instance();
    let limit = Duration::from_millis(instance.tenure.with(|it| it.check_timeout_ms()));
    let mut questions = JoinSet::new();
    let links = node.links().expect("checks begin after the links");
    for target in targets {
        let instance = Arc::clone(instance);
        let peers = links.peers();
        questions.spawn(async move {
            let status = peers.ask(&target, Port::Link, limit).await?;
            (status.cluster_id == instance.meta().cluster_id).then_some((target, status))
        });
    }
    questions
}

/// Whether an instance has been named the holder, and has not opened yet. If a voter passed that route on, the former
/// holder would close its clients without draining.
fn is_opening(status: &InstanceStatus) -> bool {
    let closed = status.rw.as_ref().filter(|rw| !rw.is_open);
    let route = closed.and_then(|rw| rw.route.as_ref());
    route.is_some_and(|it| it.holder == status.instance_id)
}

async fn check_as_voter(node: &dyn Node, view: &VoterView, asked_ms: u64) {
    let instance = node.instance();
    let meta = instance.meta();
    let neighbours = instance.neighbours.all().into_iter();
    let targets = neighbours
        .map(|it| it.address)
        .chain(meta.other_addresses());
    let mut questions = ask_all(node, targets.collect());
    let mut answered = vec![meta.instance_id];
    while let Some(answer) = questions.join_next().await {
        let Ok(Some((address, status))) = answer else {
            continue;
        };
        if !is_opening(&status) {
            learn_from(node, &address, &status);
        }
        answered.push(status.instance_id);
        let has_majority = view.voters.has_majorities(|id| answered.contains(id));
        let is_connected = status.server_id != meta.server_id
            || (has_majority && instance.routing.with(|it| it.trusts_group(view)));
        if is_connected {
            instance.tenure.with(|it| it.renew(asked_ms));
        }
    }
}

async fn check(node: &dyn Node, asked_ms: u64) {
    let instance = node.instance();
    let meta = instance.meta();
    let mut questions = ask_all(node, meta.other_addresses().collect());
    let conclude = |finding| {
        if instance.meta().incarnation == meta.incarnation {
            instance.tenure.with(|it| it.checked(asked_ms, finding));
            node.wake_workers();
        }
    };
    let mut is_complete = true;
    while let Some(answer) = questions.join_next().await {
        let Ok(Some((address, status))) = answer else {
            is_complete = false;
            continue;
        };
        learn_from(node, &address, &status);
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
    } else {
        instance.tenure.with(|it| it.unanswered(uptime_ms()));
    }
}
