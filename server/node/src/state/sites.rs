//! The other sites to which this primary's writes go directly, and which writes they have confirmed.

use super::server::Server;
use std::collections::BTreeMap;
use std::sync::Arc;
use tandem_instance::base::machine::now;
use tandem_link::Frontier;
use tandem_link::source::Receiver;
use tandem_merge::Dot;
use tandem_proto::status::LinkKind;
use tandem_proto::{ServerId, StoredDatabase};

/// Time for which a cluster may confirm nothing before it counts as absent. Confirmations take about two seconds.
const STALL_MS: u64 = 5_000;

/// Identifies a site.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SiteName {
    /// Another master, or the hub.
    Group(ServerId),
    Cluster(String),
}

impl std::fmt::Display for SiteName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Group(server_id) => write!(f, "the master with server id {server_id}"),
            Self::Cluster(name) => write!(f, "the cluster {name}"),
        }
    }
}

/// The source of a site's confirmations.
#[derive(Debug)]
enum Receipts {
    /// Its link, if it is connected.
    Link(Option<Arc<Receiver>>),
    /// By database: the id of the duplication, and the records that the catalog lists as confirmed.
    Catalog(BTreeMap<StoredDatabase, (u64, Frontier)>),
}

/// Another site at one moment.
#[derive(Debug)]
pub(crate) struct Site {
    pub(crate) name: SiteName,
    pub(crate) is_present: bool,
    receipts: Receipts,
}

impl Site {
    /// Whether the site is sent the writes to a database.
    pub(crate) fn shares(&self, database: StoredDatabase) -> bool {
        match &self.receipts {
            Receipts::Link(_) => true,
            Receipts::Catalog(all) => all.contains_key(&database),
        }
    }

    /// Whether the site has confirmed a record.
    pub(crate) fn holds(&self, server: &Server, database: StoredDatabase, dot: Dot) -> bool {
        let (id, confirmed) = match &self.receipts {
            Receipts::Link(link) => {
                return link
                    .as_ref()
                    .is_some_and(|it| it.has_confirmed(database, dot));
            }
            Receipts::Catalog(all) => match all.get(&database) {
                Some(outlet) => outlet,
                None => return false,
            },
        };
        let stored = server.instance.store.get(database);
        let origin = stored.and_then(|it| it.commit().history.origins.origin(dot.origin));
        origin.is_some_and(|it| confirmed.high(&it) >= dot.sequence)
            || server
                .receiver_of(*id)
                .is_some_and(|it| it.has_confirmed(database, dot))
    }

    /// Returns the records that the site had confirmed when that was last stored.
    pub(crate) fn stored_position(&self, server: &Server, database: StoredDatabase) -> Frontier {
        match (&self.receipts, &self.name, server.links()) {
            (Receipts::Catalog(all), ..) => all.get(&database).map_or_default(|it| it.1.clone()),
            (_, SiteName::Group(member), Some(links)) => links
                .endpoint()
                .reservations
                .held_by_member(*member, database),
            _ => Frontier::default(),
        }
    }

    /// Returns the link on which the site gets a full resync of a database.
    pub(crate) fn resync_of(
        &self,
        server: &Server,
        database: StoredDatabase,
    ) -> Option<Arc<Receiver>> {
        let link = match &self.receipts {
            Receipts::Link(link) => link.clone(),
            Receipts::Catalog(all) => server.receiver_of(all.get(&database)?.0),
        };
        link.filter(|it| it.is_resyncing(database))
    }
}

impl Server {
    fn receiver_of(&self, duplication: u64) -> Option<Arc<Receiver>> {
        self.gateway()?.receiver_of(duplication)
    }

    /// Returns the peers, and the clusters whose first copy is complete.
    pub(crate) fn sites(&self) -> Vec<Site> {
        let linked = self.links().map(|it| it.shared.present(LinkKind::Peer));
        let linked = linked.unwrap_or_default();
        let group = |server_id| {
            let link = linked.iter().rfind(|it| it.server_id == server_id);
            Site {
                name: SiteName::Group(server_id),
                is_present: link.is_some(),
                receipts: Receipts::Link(link.cloned()),
            }
        };
        let peers = self.instance.meta().peer_ids();
        let mut sites: Vec<Site> = peers.into_iter().map(group).collect();

        let catalog = self.instance.catalog.known();
        let mut clusters: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for outlet in catalog.outlets() {
            clusters.entry(outlet.remote).or_default().push(outlet);
        }
        for (name, outlets) in clusters {
            let stalled_since_ms = outlets.iter().filter_map(|it| it.stalled_since_ms).min();
            let confirmed = outlets
                .iter()
                .map(|it| (it.database, (it.id, it.confirmed.clone())));
            sites.push(Site {
                name: SiteName::Cluster(name.to_owned()),
                is_present: stalled_since_ms.is_none_or(|it| now().wall_ms < it + STALL_MS),
                receipts: Receipts::Catalog(confirmed.collect()),
            });
        }
        sites
    }
}
