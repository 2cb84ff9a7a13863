//! Commands for peers: `TANDEM PEERS`, `TANDEM RESYNC` and `TANDEM REMOVE`.

use super::commands::CommandError;
use super::handle::Links;
use crate::receiver::dialer;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tandem_instance::identity::Peer;
use tandem_link::reservations::Removed;
use tandem_link::{Frontier, FullMode};
use tandem_merge::{Origins, VersionVector};
use tandem_proto::status::{LinkKind, LinkState, LinkStatus};
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::StoreError;
use tokio::time::sleep;

/// Interval at which the end of a link is checked.
const LINK_POLL_PERIOD: Duration = Duration::from_millis(5);

impl Links {
    /// Runs `TANDEM PEERS`: sets the peers. Existing links to them are not interrupted. A peer without a
    /// password keeps its present one.
    pub fn set_peers(&self, mut peers: Vec<Peer>) -> Result<(), CommandError> {
        let mut known = BTreeSet::new();
        for peer in &peers {
            if self.is_self(&peer.target) {
                return Err(CommandError::Itself);
            }
            if !known.insert(peer.server_id) {
                return Err(CommandError::Twice(peer.server_id));
            }
        }
        let instance = &self.shared.instance;
        instance.update(|meta| {
            for peer in &mut peers {
                let mut known = meta.peers.iter();
                let known = known.find(|known| known.server_id == peer.server_id);
                let password = known.and_then(|known| known.password.clone());
                peer.password = peer.password.take().or(password);
            }
            meta.peers = peers;
            // A removed group that is listed again belongs to the data set again.
            for id in meta.peer_ids() {
                if !meta.members.is_empty() && !meta.members.contains(&id) {
                    meta.members.push(id);
                }
            }
        })?;
        let stored = instance.meta().peers;
        instance.config.write().move_double_master(&stored);
        dialer::adjust(&self.shared);
        Ok(())
    }

    /// Runs `TANDEM RESYNC`: merges the state of the peer with this server id, or of all peers that
    /// have purged log needed here.
    pub fn resync(&self, server_id: Option<ServerId>) -> Result<(), CommandError> {
        let is_meant = |link: &LinkStatus| match server_id {
            Some(id) => link.server_id == id,
            None => link.state == LinkState::LostPlace,
        };
        let dials = dialer::adjust(&self.shared);
        let peers = dials
            .iter()
            .filter(|dial| dial.wanted.kind == LinkKind::Peer);
        let meant: Vec<_> = peers.filter(|dial| is_meant(&dial.status())).collect();
        if meant.is_empty() {
            return Err(CommandError::NothingToResync(server_id));
        }
        for dial in meant {
            *dial.requested_resync.lock() = Some(FullMode::Merge);
            dialer::begin(dial, &self.shared);
        }
        Ok(())
    }

    /// Removes a group from the data set. Returns whether it was a peer. If so, it is refused from now on, also after a
    /// failover, and this group closes its origins.
    pub async fn remove(&self, server_id: ServerId) -> Result<bool, CommandError> {
        let shared = &self.shared;
        let meta = shared.instance.meta();
        let is_peer = meta.peers.iter().any(|peer| peer.server_id == server_id);
        if is_peer {
            self.end_links_of(server_id).await;
            let reservations = &shared.endpoint.reservations;
            reservations.remove_member(server_id, self.write_heartbeats()?);
            self.tend_reservations()?;
        }
        shared.instance.update(|meta| {
            meta.peers.retain(|peer| peer.server_id != server_id);
            meta.members.retain(|member| *member != server_id);
        })?;
        dialer::adjust(shared);
        Ok(is_peer)
    }

    /// Refuses a group and closes its links. It must not receive the heartbeat that `remove` writes next, because
    /// holding that record is how a group proves that it has rejoined.
    async fn end_links_of(&self, server_id: ServerId) {
        let shared = &self.shared;
        let opened = shared.instance.store.opened();
        let never = shared.own().map(|own| Frontier::up_to(own, u64::MAX));
        let never = opened.filter_map(|one| {
            let mut frontier = never.clone()?;
            frontier.join(&Frontier::of(one));
            Some((one.number, frontier))
        });
        let reservations = &shared.endpoint.reservations;
        reservations.remove_member(server_id, never.collect());
        let is_linked = || {
            let receivers = shared.receivers.lock();
            let mut theirs = receivers
                .iter()
                .filter(|one| one.receiver.server_id == server_id);
            theirs.any(|one| {
                one.close("it was removed from the data set");
                true
            })
        };
        while is_linked() {
            sleep(LINK_POLL_PERIOD).await;
        }
    }

    /// Writes a heartbeat to each database. Returns the resulting frontiers.
    fn write_heartbeats(&self) -> Result<BTreeMap<StoredDatabase, Frontier>, StoreError> {
        let instance = &self.shared.instance;
        let mut frontiers = BTreeMap::new();
        for database in instance.store.opened() {
            let frontier = Frontier::after_heartbeat(database, instance.clock.now())?;
            frontiers.insert(database.number, frontier);
        }
        instance.announce_log();
        Ok(frontiers)
    }

    /// Returns whether a group is refused because it was removed from the data set. `held` is the number, the origins
    /// and the vector of each of its databases.
    pub(crate) fn refuses(
        &self,
        server_id: ServerId,
        held: &[(StoredDatabase, Origins, VersionVector)],
    ) -> bool {
        let held = held.iter();
        let held = held.map(|(number, origins, vv)| (*number, origins, vv));
        let reservations = &self.shared.endpoint.reservations;
        reservations.check_removed(server_id, held).is_err()
    }

    /// Returns the groups that were removed from the data set.
    pub fn removed(&self) -> Removed {
        self.shared.endpoint.reservations.removed()
    }
}
