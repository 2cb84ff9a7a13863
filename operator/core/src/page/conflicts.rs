//! The overruled writes of a resource. The counts come from the probes. The entries are read when a browser asks for
//! them, in the task of that request, and are never stored.

use futures::future::join_all;
use serde::Serialize;
use tandem_plan::{Address, Observed};

use crate::error::BoxError;
use crate::instance_client::{COMMAND_TIMEOUT, InstanceClient};
use crate::tools::conflicts::{Listing, Masters, Reading, Selection};

const LATEST: Selection<'static> = Selection {
    pattern: "*",
    limit: 10,
    timeout: COMMAND_TIMEOUT,
};

/// The journals of the instances. They overlap, so each count is the largest of any instance.
#[derive(Debug, Clone, Default, Serialize)]
pub(super) struct Journals {
    /// `None` if no instance has answered.
    total: Option<u64>,
    dropped: u64,
    #[serde(skip)]
    instances: Vec<(String, Address)>,
}

impl Journals {
    pub(super) fn of(observed: &Observed) -> Self {
        let mut journals = Self::default();
        for (name, seen) in &observed.instances {
            if let Some(counts) = seen.last_status().map(|it| it.conflicts) {
                journals.total = journals.total.max(Some(counts.total));
                journals.dropped = journals.dropped.max(counts.dropped);
                journals
                    .instances
                    .push((name.to_string(), seen.address.clone()));
            }
        }
        journals
    }

    pub(super) async fn latest(self, masters: &Masters) -> Listing {
        let mut readings = Vec::new();
        for (name, address) in self.instances {
            readings.push(async move { (name, read(&address, masters).await) });
        }
        Listing::join(join_all(readings).await, LATEST.limit)
    }
}

/// Connects without a password, so the page shows only entries that its visitor could read from the instance.
async fn read(address: &Address, masters: &Masters) -> Result<Reading, BoxError> {
    let client = InstanceClient::connect(address, None, COMMAND_TIMEOUT).await?;
    LATEST.read(&mut client.into_connection(), masters).await
}
