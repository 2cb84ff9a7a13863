//! A subscription to the status of some instances, at their client ports.
//!
//! Each address has a task, so that one that does not answer delays no other. It asks in every round, and at once when
//! its connection closes.

use super::asker::{Asker, Port};
use crate::state::peer_table::Sighting;
use crate::state::shared::Shared;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::tasks::Tasks;
use tandem_proto::Address;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Shortest time between two questions to an address.
const PAUSE: Duration = Duration::from_millis(20);
/// Timeout of a question, in hang timeouts. Subscribers learn of a failover without it, so it can be generous.
const TIMEOUT_FACTOR: u64 = 2;

/// Keeps the entries of some addresses in the table of peers up to date.
pub struct Subscription {
    shared: Arc<Shared>,
    addresses: BTreeSet<Address>,
    tasks: Tasks<Address>,
    /// Every change makes all tasks ask again.
    rounds: watch::Sender<()>,
    news: watch::Receiver<()>,
}

impl Subscription {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self {
            news: shared.peer_table.subscribe(),
            shared,
            addresses: BTreeSet::new(),
            tasks: Tasks::default(),
            rounds: watch::Sender::new(()),
        }
    }

    /// Starts and ends tasks, so that exactly these addresses are asked.
    pub fn set_addresses(&mut self, wanted: BTreeSet<Address>) {
        let start =
            |address| keep_asking(Arc::clone(&self.shared), address, self.rounds.subscribe());
        self.tasks.follow(wanted.iter().cloned(), start);
        self.addresses = wanted;
    }

    /// Asks all addresses again.
    pub fn begin_round(&self) {
        self.rounds.send_replace(());
    }

    /// Returns each address with its latest sighting. That is `None` if it is older than a question can take, plus `age`.
    pub fn sightings(&self, age: Duration) -> BTreeMap<Address, Option<Sighting>> {
        let age_max = timeout(&self.shared) + age;
        let with_sighting = |address: &Address| {
            let sighting = self.shared.peer_table.sighting(address);
            (
                address.clone(),
                sighting.filter(|it| it.at.elapsed() < age_max),
            )
        };
        self.addresses.iter().map(with_sighting).collect()
    }

    /// Waits for a sighting, which the question of another task can bring too.
    pub async fn changed(&mut self) {
        // The sender lives as long as `shared`.
        _ = self.news.changed().await;
    }
}

fn timeout(shared: &Shared) -> Duration {
    let hang_ms = shared.instance.tenure.timeout_ms();
    Duration::from_millis(hang_ms.saturating_mul(TIMEOUT_FACTOR))
}

async fn keep_asking(shared: Arc<Shared>, address: Address, mut rounds: watch::Receiver<()>) {
    let mut asker = Asker::new(&shared, &address);
    loop {
        if asker.ask(Port::Client, timeout(&shared)).await.is_none() {
            let silence = Sighting {
                status: None,
                at: Instant::now(),
            };
            shared.peer_table.note(&address, silence);
        }
        sleep(PAUSE).await;
        tokio::select! {
            _ = rounds.changed() => {}
            () = asker.closed() => {}
        }
    }
}
