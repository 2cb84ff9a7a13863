//! Warns of a valid specification that leaves a resource more open than its author may expect.

use std::sync::Arc;

use tandem_api::instances::ServiceType;
use tandem_operator_core::view::Announcer;
use tandem_plan::events::{Event, Reason};
use tandem_plan::fleet::Fleet;
use tokio::sync::watch;

/// Announces the warnings of each generation. `observed` is the one that the last operator has seen.
pub(super) async fn announce(
    mut specification: watch::Receiver<Arc<Fleet>>,
    announcer: Announcer,
    mut observed: i64,
) {
    let warn = |message: &str| announcer.event(&Event::new(Reason::ClientsUnrestricted, message));
    loop {
        let fleet = Arc::clone(&specification.borrow_and_update());
        // Earlier releases accepted this, so the definition cannot refuse it.
        if fleet.generation != observed
            && let Some(access) = &fleet.external_access
            && access.kind != ServiceType::LoadBalancer
            && (!access.load_balancer_source_ranges.is_empty()
                || access.load_balancer_class.is_some())
        {
            warn(
                "spec.externalAccess.loadBalancerSourceRanges and loadBalancerClass have no effect without a load \
                 balancer. Remove them, and use spec.networkPolicy.clients.",
            );
        }
        observed = fleet.generation;
        if specification.changed().await.is_err() {
            return;
        }
    }
}
