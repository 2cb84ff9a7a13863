//! Changes of role. Every change is stored before it takes effect.

use super::identity::{Meta, StoredRole, Target};
use super::lost::describe_holes;
use super::state::{Instance, known_epoch};
use crate::base::machine::uptime_ms;
use crate::base::random::random_u64;
use std::io;
use std::sync::atomic::Ordering;
use tandem_link::quorum::QuorumError;
use tandem_link::tenure::Tenure;
use tandem_merge::Origin;
use tandem_proto::status::quorum::{Term, Voters};
use tandem_store::log::LogError;

/// Reason why a change of role was rejected.
#[derive(Debug, thiserror::Error)]
pub enum RoleError {
    /// The epoch is too low.
    #[error(
        "STALE epoch {asked} is not above {seen}, the highest this group has seen; claim a higher one"
    )]
    Stale {
        /// Requested epoch.
        asked: u64,
        /// Highest known epoch.
        seen: u64,
    },
    /// The data is incomplete.
    #[error("NOTELIGIBLE {0}")]
    NotEligible(String),
    /// The identity could not be stored.
    #[error("ERR failed to persist the role")]
    Persist(#[source] io::Error),
    /// The state of quorum mode does not allow it.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
}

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

    /// Whether a log has failed for good. That of a partition that has left counts, since it cannot be removed.
    pub(crate) fn is_poisoned(&self) -> bool {
        let mut all = self.store.opened().chain(self.store.leftovers());
        all.any(|database| database.log.is_poisoned())
    }

    /// Whether data is missing that other masters may supply. A voter takes records only from its leader.
    pub(crate) fn fills_from_peers(&self) -> bool {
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

    /// Checks that the data is complete, and that no later epoch is known.
    pub(crate) fn check_promotion(&self, epoch: u64) -> Result<(), RoleError> {
        if let Some(reason) = self.not_eligible() {
            return Err(RoleError::NotEligible(reason));
        }
        self.refresh_catalog()
            .map_err(|error| RoleError::NotEligible(error.to_string()))?;
        check_epoch(&self.meta.read(), epoch)
    }

    /// Becomes a writer in Async mode, with the given epoch and a new incarnation. Has no effect if the instance
    /// already writes with this epoch.
    pub fn become_writer(&self, epoch: u64) -> Result<Origin, RoleError> {
        let seen = self.quorum.promised().epoch;
        if seen > 0 && epoch <= seen {
            return Err(RoleError::Stale { asked: epoch, seen });
        }
        if self.has_listed_voters() {
            let reason = "with sync-voters, only REPLICAOF NO ONE makes this instance a primary";
            return Err(RoleError::NotEligible(reason.to_owned()));
        }
        self.shards.set_async(true);
        match self.check_promotion(epoch) {
            // Checked again below, unless this is a repetition.
            Ok(()) | Err(RoleError::Stale { .. }) => {}
            Err(error) => return Err(error),
        }
        let writing = self.writing.lock();
        let mut meta = self.meta.write();
        if self.is_writable() && meta.writer_epoch == epoch {
            return Ok(origin_of(&meta));
        }
        let origin = self.store_promotion(&mut meta, epoch)?;
        // The new origin waits for running scripts, which may read the identity.
        drop(meta);
        self.begin_origin(origin);
        drop(writing);
        // No replica would follow a primary that is still a voter. Without an origin, it gives up its role.
        let left = self.quorum.leave(&self.store);
        let left = left.inspect_err(|_| self.suspend());
        self.bump();
        left?;
        Ok(origin)
    }

    /// Becomes the leader of a quorum. It accepts writes after [`begin_origin_as_leader`](Self::begin_origin_as_leader).
    pub(crate) fn become_leader(&self, term: Term, voters: Voters) -> Result<(), RoleError> {
        self.shards.set_async(false);
        self.check_promotion(term.epoch)?;
        self.quorum.lead(&self.store, (term, voters), uptime_ms())?;
        let stored = self.store_promotion(&mut self.meta.write(), term.epoch);
        stored.inspect_err(|_| self.quorum.resign())?;
        self.bump();
        Ok(())
    }

    /// Starts accepting writes, unless the instance no longer leads this term. Returns whether it did.
    pub(crate) fn begin_origin_as_leader(&self, term: Term) -> bool {
        let origin = origin_of(&self.meta.read());
        let _writing = self.writing.lock();
        let is_leader = self.quorum.leading() == Some(term);
        if is_leader {
            self.begin_origin(origin);
        }
        is_leader
    }

    /// Returns the origin under which this instance writes.
    pub(crate) fn current_origin(&self) -> Option<Origin> {
        let meta = self.meta.read();
        self.is_writable().then(|| origin_of(&meta))
    }

    fn begin_origin(&self, origin: Origin) {
        self.store.begin_origin(origin);
        self.tenure.with(Tenure::promoted);
        self.writable.store(true, Ordering::Release);
    }

    /// Stores the role of a writer with a new origin.
    fn store_promotion(&self, meta: &mut Meta, epoch: u64) -> Result<Origin, RoleError> {
        check_epoch(meta, epoch)?;
        let mut next = meta.clone();
        next.end_origin();
        next.lives
            .retain(|origin| self.is_open(&Origin::from(*origin)));
        next.epoch = epoch;
        next.writer_epoch = epoch;
        next.incarnation = random_u64();
        next.role = StoredRole::Writer;
        next.follow = None;
        next.clock = Some(self.clock.stored());
        next.assert_valid_after(meta);
        let origin = origin_of(&next);
        assert!(
            origin != origin_of(meta),
            "every promotion begins a new origin"
        );
        self.file.store(&next).map_err(RoleError::Persist)?;
        *meta = next;
        Ok(origin)
    }

    /// Continues to write after a restart, with the given epoch and a new incarnation.
    pub fn resume_writer(&self, epoch: u64) -> Result<Origin, RoleError> {
        {
            let mut meta = self.meta.write();
            if !self.is_writable() {
                meta.end_origin();
            }
            if meta.epoch <= epoch {
                meta.epoch = epoch;
                meta.writer_epoch = epoch;
            }
        }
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

    /// Stops accepting writes, then stores the change.
    pub fn stop_writing(&self, change: impl FnOnce(&mut Meta)) -> io::Result<()> {
        self.routing.set_primary(false);
        self.suspend();
        let stored = self.update(change);
        self.mirror_meta();
        stored
    }

    /// Follows a primary of the local group.
    pub fn follow(&self, epoch: u64, target: Target) -> Result<(), RoleError> {
        let seen = self.meta.read().epoch.max(self.quorum.promised().epoch);
        if epoch < seen {
            return Err(RoleError::Stale { asked: epoch, seen });
        }
        self.stop_writing(|meta| {
            meta.epoch = meta.epoch.max(epoch);
            meta.role = StoredRole::Replica;
            meta.follow = Some(target);
            meta.peers.clear();
        })
        .map_err(RoleError::Persist)
    }

    /// Stops accepting writes during a failover, without giving up the role.
    /// [`resume_writer`](Self::resume_writer) continues.
    pub fn suspend(&self) {
        self.quorum.resign();
        self.end_origin();
    }

    /// Stops accepting writes. A leader keeps counting acknowledgements.
    pub(crate) fn end_origin(&self) {
        let _writing = self.writing.lock();
        self.writable.store(false, Ordering::Release);
        self.store.end_origin();
    }

    /// Joins another group, or changes the server id of the local group. A writer begins a new origin. `replicas` are
    /// the instances of the old group that join the new one, too.
    pub fn join_group(&self, server_id: u32, replicas: &[String]) -> Result<(), RoleError> {
        let was_writer = self.is_writable();
        let epoch = self
            .change_group(server_id, replicas)
            .map_err(RoleError::Persist)?;
        match epoch {
            Some(epoch) if was_writer => self.become_writer(epoch + 1).map(drop),
            _ => Ok(()),
        }
    }

    /// Changes the server id and stops accepting writes. Returns the highest known epoch of the new
    /// group, or `None` if the instance already belongs to it.
    pub fn change_group(&self, server_id: u32, replicas: &[String]) -> io::Result<Option<u64>> {
        if self.meta.read().server_id == server_id {
            return Ok(None);
        }
        let known = self.store.opened().map(|one| known_epoch(one, server_id));
        let mut epoch = known.max().unwrap_or(0);
        self.stop_writing(|meta| {
            meta.end_origin();
            for member in &mut meta.members {
                if *member == meta.server_id {
                    *member = server_id;
                }
            }
            // A link may have moved this replica into the group since the check above.
            if meta.server_id == server_id {
                epoch = epoch.max(meta.epoch);
            }
            meta.server_id = server_id;
            meta.epoch = epoch;
            meta.writer_epoch = 0;
            meta.incarnation = 0;
            meta.siblings
                .retain(|sibling| replicas.contains(&sibling.instance_id));
        })?;
        Ok(Some(epoch))
    }
}

fn check_epoch(meta: &Meta, epoch: u64) -> Result<(), RoleError> {
    if epoch < meta.epoch || (epoch == meta.epoch && meta.writer_epoch != epoch) {
        let (asked, seen) = (epoch, meta.epoch);
        return Err(RoleError::Stale { asked, seen });
    }
    Ok(())
}

fn origin_of(meta: &Meta) -> Origin {
    Origin {
        server_id: meta.server_id,
        epoch: meta.writer_epoch,
        incarnation: meta.incarnation,
    }
}
