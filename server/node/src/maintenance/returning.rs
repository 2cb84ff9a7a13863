//! Keeps clients from an instance that has just started, until it has the writes of the other sites.
//! [`tandem_link::freshness::Return`] decides.

use crate::state::server::Server;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::Instance;
use tandem_instance::freshness::Service;
use tandem_instance::identity::{Filling, StoredRole};
use tandem_link::freshness::{CURRENT_MS, Evidence, Need, SiteState, Wait};
use tandem_proto::{Epoch, StoredDatabase};
use tokio::task::block_in_place;
use tokio::time::timeout;

/// Time for which commands wait before they get an error.
const DELAY_MAX: Duration = Duration::from_secs(2);
/// Interval between reviews while commands wait, and otherwise.
const DELAYED_PERIOD: Duration = Duration::from_millis(5);
const PERIOD: Duration = Duration::from_millis(50);

/// The reviews of one process.
pub(crate) struct Returning {
    server: Arc<Server>,
    /// Whether the instance had no keys at its start.
    was_empty: bool,
    /// Whether its data had writes of several groups.
    had_foreign_writes: bool,
    /// Since when clients are kept out.
    closed_at: Option<Instant>,
}

impl Returning {
    /// Reads the data as it was recovered. Must be called before any link can change it.
    pub(crate) fn new(server: &Arc<Server>) -> io::Result<Self> {
        let instance = &server.instance;
        let store = &instance.store;
        let is_new = store.opened().all(|it| it.commit().history.vv.is_empty());
        let meta = instance.meta();
        let is_blank = if instance.is_managed() {
            meta.epoch == Epoch::NONE
        } else {
            !meta.cluster_agreed && instance.config.read().double_master().is_some()
        };
        if is_new && is_blank && meta.filling.is_over() {
            instance.update(|meta| meta.filling = Filling::Begun)?;
        }
        Ok(Self {
            server: Arc::clone(server),
            was_empty: store.selectable().all(|it| it.cells.keys() == 0),
            had_foreign_writes: store
                .opened()
                .any(|it| !it.commit().history.origins.has_one_group()),
            closed_at: None,
        })
    }

    /// Makes the first decision, which must precede the first client, and continues in the background.
    pub(crate) fn start(mut self) {
        self.review();
        let server = Arc::clone(&self.server);
        server.spawn(async move {
            let instance = Arc::clone(&self.server.instance);
            while !instance.freshness.has_returned() {
                let generation = instance.generation();
                let is_delayed = instance.service() == Service::Delayed;
                let period = if is_delayed { DELAYED_PERIOD } else { PERIOD };
                drop(timeout(period, instance.changed(generation)).await);
                block_in_place(|| self.review());
            }
        });
    }

    fn review(&mut self) {
        let instance = &self.server.instance;
        let freshness = &instance.freshness;
        let evidence = self.evidence();
        let wait = freshness.review(&evidence);
        if freshness.standing() == SiteState::Serving
            && let Err(error) = instance.update(|meta| meta.filling = Filling::Over)
        {
            tracing::warn!(%error, "failed to store that this instance has served");
        }
        // A hub has no clients. It only tells its members that it is not current.
        let wait = wait.filter(|_| !instance.config.read().hub);
        if wait.is_none() && self.closed_at.is_some() {
            // A database that has got another writer must be closed before the first client arrives. A failure of the
            // disk is reported elsewhere.
            drop(instance.refresh_catalog());
        }
        let service = self.note(wait);
        let freshness = &self.server.instance.freshness;
        if freshness.set_service(service, !evidence.is_introduced) {
            if let Some(wait) = wait.filter(|_| service == Service::Refused) {
                tracing::warn!(reason = %wait, "answering clients with LOADING");
            }
            self.server.wake_workers();
        }
    }

    /// Returns the treatment of clients, and logs the end of a wait.
    fn note(&mut self, wait: Option<Wait>) -> Service {
        if wait.is_some() {
            let closed_at = self.closed_at.get_or_insert_with(Instant::now);
            return if closed_at.elapsed() < DELAY_MAX {
                Service::Delayed
            } else {
                Service::Refused
            };
        }
        if let Some(closed_at) = self.closed_at.take() {
            let elapsed_ms = closed_at.elapsed().as_millis() as u64;
            if self.server.instance.freshness.is_unconfirmed() {
                tracing::warn!(
                    elapsed_ms,
                    "serving clients, although no other site has answered"
                );
            } else {
                tracing::info!(
                    elapsed_ms,
                    "caught up with the other sites, serving clients"
                );
            }
        }
        Service::Open
    }

    fn evidence(&self) -> Evidence {
        let instance = &self.server.instance;
        let freshness = &instance.freshness;
        let meta = instance.meta();
        let is_filling = !meta.filling.is_over();
        let catalog = instance.catalog.known();
        let awaits_copy = if catalog.databases().is_empty() {
            meta.filling == Filling::Announced
        } else {
            catalog.awaits_copy()
        };
        let lacks_data = is_filling || self.was_empty;
        let may_have_lost_data = if instance.is_managed() {
            meta.epoch > Epoch::FIRST
        } else {
            // A lost disk looks like a first start. Keys that no other instance has sent are from a restore.
            meta.cluster_agreed || instance.store.selectable().all(|it| it.cells.keys() == 0)
        };
        let timeout = instance.config.read().return_timeout;
        let need = |(scope, groups)| Need { scope, groups };
        let mut evidence = Evidence {
            needs: instance.other_writers().into_iter().map(need).collect(),
            timeout_ms: timeout.map(|it| it.as_millis() as u64),
            is_introduced: meta.is_introduced(),
            is_rebuilt: is_filling && may_have_lost_data,
            is_untold: meta.role == StoredRole::Replica && !instance.is_managed(),
            has_foreign_writes: self.had_foreign_writes,
            is_primary: instance.is_writable(),
            is_unfilled: lacks_data && awaits_copy && !has_moved_partition(instance),
            has_serving_replica: freshness.has_serving_replica(CURRENT_MS),
            ..Evidence::default()
        };
        if let Some(links) = self.server.links() {
            let sources = links.shared.sources.lock().all();
            evidence.sources = sources.iter().map(|it| it.as_source()).collect();
        }
        evidence
    }
}

/// Whether a partition has moved here. The data of its cluster is then older than this instance.
fn has_moved_partition(instance: &Instance) -> bool {
    let Some(layout) = instance.shards.layout() else {
        return false;
    };
    let mut stays = StoredDatabase::all(instance.store.count()).filter_map(|it| layout.stay(it));
    stays.any(|it| it.is_served && it.moves > 0)
}
