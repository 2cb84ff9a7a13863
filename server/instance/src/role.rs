//! The instance as the host of its [role machine](tandem_link::role): whether its data is fit for a primary, and how
//! a change of role reaches the identity file.

use crate::base::random::random_u64;
use crate::identity::{Meta, Sibling, StoredRole, Target};
use crate::lost::describe_holes;
use crate::state::{Instance, known_epoch};
use std::io;
use tandem_link::neighbours::Neighbour;
use tandem_link::role::{Appointment, RoleError, RoleHost};
use tandem_link::shards::Shards;
use tandem_link::tenure::Tenure;
use tandem_lock::RwLockUpgradableReadGuard;
use tandem_merge::Origin;
use tandem_proto::{Epoch, InstanceId, ServerId};
use tandem_store::log::LogError;
use tandem_store::{Store, StoreError};

impl Instance {
    /// Returns why this instance must not be promoted, or `None` if it may be.
    pub fn not_eligible(&self) -> Option<String> {
        if let Some(number) = self.lost_database() {
            return Some(format!(
                "the files of database {number} are lost; if no other instance can refill it, restore a backup"
            ));
        }
        if self.meta.read().unfinished_resync {
            return Some("a full resync is incomplete".to_owned());
        }
        // A replica may still be promoted, which cancels the request.
        if let Some(reason) = self.describe_discard()
            && self.meta.read().role == StoredRole::Writer
        {
            return Some(reason);
        }
        for database in self.store.opened() {
            if database.has_holes() {
                let commit = database.commit();
                return Some(describe_holes(database.number, &commit.history.vv));
            }
            if database.check_complete().is_err() && database.damage().is_some() {
                return Some(format!(
                    "database {} cannot apply a write to its damaged data",
                    database.number
                ));
            }
            let failure = database.check_complete().and(database.log.check()).err();
            if let Some(error) = failure.filter(LogError::is_final) {
                return Some(format!("database {}: {error}", database.number));
            }
        }
        None
    }

    /// Says that the data is about to be discarded, and how to keep it; `None` if it is not.
    pub fn describe_discard(&self) -> Option<String> {
        let source = self.meta.read().discards_for.clone()?;
        Some(format!(
            "the data of this instance is being replaced by that of {source}; wait, or keep it with REPLICAOF NO ONE"
        ))
    }

    /// Stops the writes of a master until the data of a peer has replaced its own.
    pub fn discard_for_peer(&self, peer: Target) -> Result<(), RoleError> {
        let was_writable = self.is_writable();
        let stored = (self.role).reassign(self, |_, meta| meta.discards_for = Some(peer));
        if stored.is_err() && was_writable {
            let epoch = self.meta.read().epoch;
            self.resume_writer(epoch)?;
        }
        stored.map_err(RoleError::Persist)
    }

    /// Lets a master keep the data that it was about to discard, unless part of that is gone already.
    pub fn cancel_discard(&self) -> Result<(), RoleError> {
        let mut cancelled = None;
        let stored = self.update(|meta| {
            if meta.role == StoredRole::Writer && !meta.unfinished_resync {
                cancelled = meta.discards_for.take().map(|_| meta.epoch);
            }
        });
        stored.map_err(RoleError::Persist)?;
        cancelled.map_or(Ok(()), |epoch| self.resume_writer(epoch).map(drop))
    }

    /// Whether a log has failed for good. That of a partition that has left counts, since it cannot be removed.
    pub fn is_poisoned(&self) -> bool {
        let mut all = self.store.opened().chain(self.store.leftovers());
        all.any(|database| database.log.is_poisoned())
    }

    /// Whether data is missing that other masters may supply. A voter takes records only from its leader.
    pub fn fills_from_peers(&self) -> bool {
        let lacks_database = self.lost_database().is_some() && !self.meta.read().unfinished_resync;
        let mut opened = self.store.opened();
        self.is_managed()
            && !self.quorum.is_member()
            && (lacks_database || opened.any(|it| it.has_holes() || it.check_complete().is_err()))
    }

    /// Describes a damaged data file. Such an instance is promoted only if no other can be.
    pub fn damage(&self) -> Option<String> {
        self.store.opened().find_map(|database| database.damage())
    }

    /// Becomes a writer in Async mode, with the given epoch and a new incarnation. Has no effect if the instance
    /// already writes with this epoch.
    pub fn become_writer(&self, epoch: Epoch) -> Result<Origin, RoleError> {
        self.role.become_writer(self, epoch, random_u64)
    }

    /// Returns the origin under which this instance writes.
    pub fn current_origin(&self) -> Option<Origin> {
        let meta = self.meta.read();
        self.is_writable().then(|| meta.appointment().origin())
    }

    /// Continues to write after a restart, with the given epoch and a new incarnation.
    pub fn resume_writer(&self, epoch: Epoch) -> Result<Origin, RoleError> {
        let mut meta = self.meta.write();
        if !self.is_writable() {
            meta.end_origin();
        }
        let mut appointment = meta.appointment();
        appointment.reclaim(epoch);
        meta.appoint(appointment);
        drop(meta);
        self.become_writer(epoch)
    }

    /// Whether the instance has records of an origin that no settled record has closed.
    fn is_open(&self, origin: &Origin) -> bool {
        self.store.opened().any(|database| {
            let commit = database.commit();
            let (history, origin) = (&commit.history, &database.origin_for(*origin));
            let index = history.origins.get(origin);
            index.is_some_and(|index| history.vv.high(index) > 0)
                && !history.ends.contains_key(origin)
        })
    }

    /// Gives up any role, and waits for the next. `epoch` is one that the group is known to have reached.
    pub fn demote(&self, epoch: Option<Epoch>) -> io::Result<()> {
        self.role.demote(self, epoch)
    }

    /// Follows a primary of the local group.
    pub fn follow(&self, epoch: Epoch, target: Target) -> Result<(), RoleError> {
        self.follow_discarding(epoch, target, false)
    }

    /// Like [`Self::follow`]. With `discards`, the data of that primary replaces the local data.
    pub fn follow_discarding(
        &self,
        epoch: Epoch,
        target: Target,
        discards: bool,
    ) -> Result<(), RoleError> {
        let elected = self.quorum.standing().promised_to;
        self.role.follow(self, epoch, |meta| {
            // The handshake would add it too, but a failover would wait for that further sync.
            let is_elected = |it: &Neighbour| it.instance_id == elected && it.address == target;
            let is_known = meta.siblings.iter().any(|it| it.instance_id == elected);
            if !is_known && meta.neighbours.iter().any(is_elected) {
                meta.siblings.push(Sibling {
                    instance_id: elected,
                    target: Some(target.clone()),
                });
            }
            let discards = discards || meta.discards_for.as_ref() == Some(&target);
            meta.discards_for = discards.then(|| target.clone());
            meta.follow = Some(target);
            // This voter may be elected again before the card of its successor has arrived.
            if self.quorum.is_member() && !meta.peers.is_empty() {
                meta.group_peers.clone_from(&meta.peers);
            }
            meta.peers.clear();
        })
    }

    /// Stops accepting writes during a failover, without giving up the role.
    /// [`resume_writer`](Self::resume_writer) continues.
    pub fn suspend(&self) {
        self.role.suspend(self);
    }

    /// Joins another group, or changes the server id of the local group. A writer begins a new origin. `replicas` are
    /// the instances of the old group that join the new one, too.
    pub fn join_group(
        &self,
        server_id: ServerId,
        replicas: &[InstanceId],
    ) -> Result<(), RoleError> {
        let was_writer = self.is_writable();
        let epoch = self
            .change_group(server_id, replicas)
            .map_err(RoleError::Persist)?;
        match epoch {
            Some(epoch) if was_writer => self.become_writer(epoch.next()).map(drop),
            _ => Ok(()),
        }
    }

    /// Changes the server id and stops accepting writes. Returns the highest known epoch of the new
    /// group, or `None` if the instance already belongs to it.
    pub fn change_group(
        &self,
        server_id: ServerId,
        replicas: &[InstanceId],
    ) -> io::Result<Option<Epoch>> {
        if self.meta.read().server_id == server_id {
            return Ok(None);
        }
        let known = self.store.opened().map(|one| known_epoch(one, server_id));
        let mut epoch = known.max().unwrap_or(Epoch::NONE);
        self.role.reassign(self, |appointment, meta| {
            meta.end_origin();
            for member in &mut meta.members {
                if *member == meta.server_id {
                    *member = server_id;
                }
            }
            appointment.join(server_id, epoch);
            epoch = appointment.epoch;
            meta.siblings
                .retain(|sibling| replicas.contains(&sibling.instance_id));
        })?;
        Ok(Some(epoch))
    }
}

impl RoleHost for Instance {
    type Identity = Meta;

    fn data(&self) -> &Store {
        &self.store
    }

    fn shards(&self) -> &Shards {
        &self.shards
    }

    fn lists_voters(&self) -> bool {
        self.has_listed_voters()
    }

    fn missing_data(&self) -> Option<String> {
        self.not_eligible()
    }

    fn close_foreign_databases(&self) -> Result<(), StoreError> {
        self.refresh_catalog().map(drop)
    }

    fn appointment(&self) -> Appointment {
        self.meta.read().appointment()
    }

    fn store_change(&self, change: impl FnOnce(&mut Appointment, &mut Meta)) -> io::Result<()> {
        self.store_identity(|meta| {
            let mut appointment = meta.appointment();
            change(&mut appointment, meta);
            meta.appoint(appointment);
        })
    }

    fn store_promotion(
        &self,
        promote: impl FnOnce(Appointment) -> Result<Appointment, RoleError>,
    ) -> Result<(), RoleError> {
        let meta = self.meta.upgradable_read();
        let appointment = promote(meta.appointment())?;
        let mut next = meta.clone();
        next.end_origin();
        next.lives
            .retain(|origin| self.is_open(&Origin::from(*origin)));
        next.appoint(appointment);
        next.follow = None;
        next.discards_for = None;
        // In Async mode, peers are set by the operator or the administrator who promotes the instance.
        if self.quorum.is_member() {
            next.inherit_peers();
        }
        next.group_peers.clear();
        next.clock = Some(self.clock.stored());
        next.assert_valid_after(&meta);
        self.file.store(&next).map_err(RoleError::Persist)?;
        *RwLockUpgradableReadGuard::upgrade(meta) = next;
        Ok(())
    }

    fn begin_origin(&self) {
        // The identity is not locked meanwhile: the new origin waits for running scripts, which may read it.
        let origin = self.appointment().origin();
        self.store.begin_origin(origin);
        self.tenure.with(Tenure::promoted);
    }

    fn announce_promotion(&self) {
        self.reroute();
        self.bump();
    }

    fn reroute(&self) {
        self.routing.mirror_role(&self.role);
    }
}
