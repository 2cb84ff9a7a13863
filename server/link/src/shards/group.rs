//! An instance of a shard, and the other instances as it sees them.

use super::state::Shards;
use crate::source::Receiver;
use crate::{Endpoint, Now, Rule};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;
use tandem_merge::Stamp;
use tandem_proto::status::LinkKind;
use tandem_proto::{InstanceId, ServerId, StoredDatabase};
use tandem_store::{Database, Lsn, Store, StoreError};

/// The instance that takes a step of a move.
pub trait Member {
    /// Returns its map and partitions.
    fn shards(&self) -> &Shards;

    /// Returns its databases.
    fn store(&self) -> &Store;

    /// Returns its end of all links.
    fn endpoint(&self) -> &Endpoint;

    /// Whether it accepts writes.
    fn is_master(&self) -> bool;

    /// Returns the current state of the other instances.
    fn group(&self) -> Group;

    /// Returns the time of its machine.
    fn now(&self) -> Now;

    /// Returns the time for a record.
    fn stamp(&self) -> Stamp;

    /// Tells its links that logs have grown or were synced.
    fn announce(&self);

    /// Asks its receivers to sync a database as soon as they have it up to this LSN.
    fn request_sync(&self, database: StoredDatabase, lsn: Lsn);

    /// Applies the stored map and marks.
    fn refresh(&self) -> Result<(), StoreError>;
}

/// The instances of a shard.
#[derive(Debug)]
pub struct Group {
    /// The local server id.
    pub server_id: ServerId,
    /// The server ids of all masters, including the local one.
    pub masters: BTreeSet<ServerId>,
    /// The name of each known replica, by instance id.
    pub replicas: BTreeMap<InstanceId, String>,
    /// The replicas and other masters that have answered lately.
    pub linked: Vec<Arc<Receiver>>,
}

impl Group {
    /// Returns the number of masters, each of which has to write `Closed`.
    pub(super) fn master_count(&self) -> NonZeroU32 {
        assert!(
            self.masters.contains(&self.server_id),
            "the new shard must wait for the local master too"
        );
        NonZeroU32::new(self.masters.len() as u32).expect("there is a local master")
    }

    pub(super) fn of_kind(&self, kind: LinkKind) -> impl Iterator<Item = &Arc<Receiver>> {
        self.linked.iter().filter(move |it| it.kind == kind)
    }

    /// Names a replica that is not linked, or whose link does not satisfy a condition.
    fn lacking_replica(&self, holds: &impl Fn(&Receiver) -> bool) -> Option<String> {
        let linked = || self.of_kind(LinkKind::Replica);
        // One that has just attached is not stored as a replica yet.
        let mut all = self.replicas.clone();
        all.extend(linked().map(|it| (it.instance_id.clone(), format!("{}:{}", it.host, it.port))));
        let is_lacking = |id: &InstanceId| !linked().any(|it| it.instance_id == *id && holds(it));
        all.into_iter()
            .find(|(id, _)| is_lacking(id))
            .map(|(_, name)| format!("the replica {name}"))
    }

    /// Names a replica or another master that is not linked, or whose link does not satisfy a condition.
    pub fn find_lacking(&self, holds: impl Fn(&Receiver) -> bool) -> Option<String> {
        self.lacking_replica(&holds).or_else(|| {
            let is_held = |id| {
                self.of_kind(LinkKind::Peer)
                    .any(|it| it.server_id == id && holds(it))
            };
            let missing = self
                .masters
                .iter()
                .find(|id| **id != self.server_id && !is_held(**id))?;
            Some(format!("the master with server id {missing}"))
        })
    }

    /// Names a replica or another master that is missing, or too far behind in a database for a short switch.
    pub(super) fn straggler(&self, database: &Database) -> Option<String> {
        self.find_lacking(|it| it.is_near(database))
    }
}

/// Whether every instance that can become the primary will have exactly the local records of a database, even after a
/// power failure. The local log must be synced.
///
/// A successor that lacks `Leave` would serve the partition again, and one with further records would have writes that
/// the new shard never gets. So every replica has to agree.
///
/// In a quorum that has written `Intent`, a majority is enough. Its next leader has all committed records, and `Intent`
/// stops any other instance that is promoted after a change to Async mode.
pub(super) fn agrees_on(member: &dyn Member, database: &Database, has_intent: bool) -> bool {
    if member.shards().omits(Rule::Agree) {
        return true;
    }
    let group = member.group();
    let end = database.last_record();
    let quorum = &member.endpoint().quorum;
    let agrees = |one: &Receiver| {
        one.reaches(database) && one.is_within(database) && one.durable_lsn(database.number) >= end
    };
    if quorum.is_member() && has_intent {
        let agreeing: Vec<_> = group
            .of_kind(LinkKind::Replica)
            .filter(|it| agrees(it))
            .collect();
        database.committed() >= end
            && quorum.has_majority(|id| agreeing.iter().any(|it| it.instance_id == *id))
    } else {
        database.committed() >= end && group.lacking_replica(&agrees).is_none()
    }
}
