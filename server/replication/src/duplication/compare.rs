//! Compares the local databases with the other side of their duplications, while those wait because both have data.

use super::gateway::Gateway;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_link::Frontier;
use tandem_link::duplication::{self, Comparison};
use tandem_proto::StoredDatabase;
use tokio::task::block_in_place;

/// Shortest interval between comparisons.
const PERIOD: Duration = Duration::from_millis(500);
/// Length of the pause after a comparison, as a multiple of its duration. A duplication can wait indefinitely.
const PAUSE_FACTOR: u32 = 20;

/// Keeps the comparisons current until the runtime stops.
pub(super) async fn run(gateway: Arc<Gateway>) {
    loop {
        gateway.until(|plan| !plan.name.is_empty()).await;
        let begun = Instant::now();
        let all = block_in_place(|| compare(&gateway));
        *gateway.comparisons.lock() = all;
        tokio::time::sleep(PERIOD.max(PAUSE_FACTOR * begun.elapsed())).await;
    }
}

fn compare(gateway: &Gateway) -> BTreeMap<StoredDatabase, Vec<Comparison>> {
    let instance = &gateway.shared.instance;
    let catalog = instance.catalog.known();
    let mut all = BTreeMap::<_, Vec<_>>::new();
    let waiting = catalog.awaiting_comparison();
    if waiting.is_empty() {
        return all;
    }
    let remotes = gateway.remote_holdings(u64::MAX);
    for (ids, terms) in waiting {
        let Some(report) = remotes.get(&terms.remote) else {
            continue;
        };
        if instance.shards.is_enabled() && !instance.shards.serves(terms.database) {
            continue;
        }
        let there = report.get(&terms.target);
        let there = there.map_or(Frontier::nothing(), |it| &it.applied);
        let database = instance.store.get(terms.database);
        let comparison = duplication::compare(database.map(|it| &**it), there, ids);
        all.entry(terms.database).or_default().push(comparison);
    }
    all
}
