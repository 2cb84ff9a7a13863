//! The stored identity of an instance: ids, epoch, role and primary. It is a JSON file in the data
//! directory that is replaced atomically.

use crate::clock::StoredClock;
use crate::earlier::one_or_several;
use crate::home::Home;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_config::Config;
use tandem_link::election::MemoryFile;
use tandem_link::neighbours::Neighbour;
use tandem_link::role::Appointment;
use tandem_merge::{Origin, Stamp};
use tandem_proto::status::{Role, Route};
use tandem_proto::{Epoch, InstanceId, ServerId, StoredDatabase};
use tandem_store::checked_json;
use tandem_store::disk::Disk;

const FILE: &str = tandem_config::deployment::IDENTITY_FILE;

pub use tandem_link::role::StoredRole;
pub use tandem_proto::Address as Target;
pub use tandem_proto::admin::Peer;

/// Another instance of the local group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sibling {
    /// Id of its data directory.
    pub instance_id: InstanceId,
    /// Last known address; `None` if only the id is known.
    pub target: Option<Target>,
}

impl Sibling {
    /// Returns the address for messages, or the id if the address is unknown.
    pub fn name(&self) -> String {
        let address = self.target.as_ref().map(ToString::to_string);
        address.unwrap_or_else(|| self.instance_id.to_string())
    }
}

/// An origin under which this instance wrote earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastOrigin {
    /// Server id of the group at that time.
    pub server_id: ServerId,
    pub epoch: Epoch,
    pub incarnation: u64,
}

impl From<PastOrigin> for Origin {
    fn from(origin: PastOrigin) -> Self {
        Self {
            server_id: origin.server_id,
            epoch: origin.epoch,
            incarnation: origin.incarnation,
        }
    }
}

/// Whether a data directory may lack data that only other sites have. It is stored, because a directory that was filled
/// in part looks like any other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Filling {
    /// It has served clients, or has no operator.
    #[default]
    Over,
    /// It began empty, and has not served yet.
    Begun,
    /// Like `Begun`, and the operator has announced a duplication.
    Announced,
}

impl Filling {
    pub fn is_over(&self) -> bool {
        *self == Self::Over
    }
}

/// The stored identity of an instance.
///
/// The id of the instance never changes. The role and the epochs follow the rules of an [`Appointment`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts in a file format"
)]
pub struct Meta {
    /// Version of the file format, currently 1.
    pub format: u32,
    /// Random id of the data directory, 16 hex digits.
    pub instance_id: InstanceId,
    /// Random id of the data set, 40 hex digits.
    pub cluster_id: String,
    /// Whether the id of the data set was confirmed by another instance or the configuration.
    /// Instances with other ids are refused then.
    pub cluster_agreed: bool,
    /// Server id of the group; 0 if it has none.
    pub server_id: ServerId,
    /// Highest epoch seen or claimed in the group.
    pub epoch: Epoch,
    /// Epoch of the last origin that this instance wrote under; 0 for none.
    pub writer_epoch: Epoch,
    /// Incarnation of that origin; 0 if this instance has not written in this group.
    pub incarnation: u64,
    /// Previous origins of this instance that a settled record may not have closed yet.
    #[serde(default)]
    pub lives: Vec<PastOrigin>,
    /// Last assigned role. While the instance runs, only its role machine changes it.
    pub role: StoredRole,
    /// Primary that a replica follows.
    pub follow: Option<Target>,
    /// Values of `replicaof` that were already applied: that of the last start, and those that `CONFIG REWRITE` has
    /// written since. `None` in files of earlier versions.
    #[serde(default)]
    pub configured_primaries: Option<Vec<Target>>,
    /// Likewise, the addresses of the other master that the configuration has named.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub configured_masters: Vec<Target>,
    /// Peers of a writer.
    #[serde(default, alias = "peer", deserialize_with = "one_or_several")]
    pub peers: Vec<Peer>,
    /// Server ids of all groups that write to the data set.
    pub members: Vec<ServerId>,
    /// Other instances of the local group.
    #[serde(default)]
    pub siblings: Vec<Sibling>,
    /// Whether a removed instance may still return with writes of an earlier primary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expects_late_writes: bool,
    /// Unix milliseconds at which late writes to a moved partition were last set aside.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes_set_aside_ms: Option<u64>,
    /// Addresses of the instances of this group and of its peers' groups. Unlike a sibling, a neighbour is never waited for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub neighbours: Vec<Neighbour>,
    /// Peers of the group's primary, which this instance takes over if it is elected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub group_peers: Vec<Peer>,
    /// The address in `sync-voters` at which this directory has last run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listed_address: Option<Target>,
    /// The place where this directory has last run, unless that was under an operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<Home>,
    /// Whether it is a copy that must not connect to other clusters until a command enables that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub suspends_duplication: bool,
    /// Saved state of the clock.
    #[serde(default)]
    pub clock: Option<StoredClock>,
    /// Existing databases. If all files of one are missing, it was lost.
    #[serde(default)]
    pub databases: Vec<StoredDatabase>,
    /// Databases that were lost, and that no full resync has refilled yet.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lost_databases: BTreeSet<StoredDatabase>,
    /// Whether a full resync has discarded data and is not complete. The instance cannot be
    /// promoted.
    pub unfinished_resync: bool,
    /// Whether it began without data, and has not received all that its primary had then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unfinished_copy: bool,
    /// The source whose data is to replace all local data, after `REPLICAOF` with `FORCE`. Until it has, the instance
    /// serves no data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discards_for: Option<Target>,
    /// What a new directory under an operator may still lack.
    #[serde(default, skip_serializing_if = "Filling::is_over")]
    pub filling: Filling,
    /// Whether `maxmemory` may bound the data. Releases without eviction ignored `maxmemory-policy`, so their data may
    /// be far larger than a forgotten line in the configuration allows.
    #[serde(default)]
    pub may_evict: bool,
    /// The [level](crate::level) that the data set had last. Releases up to 0.3.0 store none.
    #[serde(default)]
    pub level: u32,
    /// Outside of shards, stored settings from before this time do not apply. `None` in a file that release 0.2.0 has
    /// written last. That release ignores such settings, so they may have been revoked while it ran.
    #[serde(default)]
    pub settings_begin: Option<Stamp>,
    /// Whether the instance has made a promise in quorum mode. If `quorum.json` is missing, it was lost.
    #[serde(default)]
    pub has_promised: bool,
    /// The deployment that the directory belongs to. `None` in files of earlier versions.
    #[serde(default)]
    pub deployment: Option<String>,
    /// Latest known holder of the `rw-port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<Route>,
}

impl Meta {
    /// Whether it has a role, and knows its members. An operator can promote an instance before it lists them.
    pub fn is_introduced(&self) -> bool {
        let awaits_members = !self.filling.is_over() && self.members.is_empty();
        self.role != StoredRole::Waiting && !awaits_members
    }

    /// Asserts the invariants of a change, before it is stored.
    pub(crate) fn assert_valid_after(&self, before: &Self) {
        assert_eq!(
            self.instance_id, before.instance_id,
            "the instance id is fixed"
        );
        self.appointment().assert_valid_after(&before.appointment());
    }

    /// Returns the fields on which the role machine works.
    pub(crate) fn appointment(&self) -> Appointment {
        Appointment {
            server_id: self.server_id,
            epoch: self.epoch,
            writer_epoch: self.writer_epoch,
            incarnation: self.incarnation,
            role: self.role,
        }
    }

    pub(crate) fn appoint(&mut self, appointment: Appointment) {
        self.server_id = appointment.server_id;
        self.epoch = appointment.epoch;
        self.writer_epoch = appointment.writer_epoch;
        self.incarnation = appointment.incarnation;
        self.role = appointment.role;
    }

    /// Returns the server ids of all groups of this cluster.
    pub fn groups(&self) -> BTreeSet<ServerId> {
        let others = self.members.iter().copied().chain(self.peer_ids());
        others.chain([self.server_id]).collect()
    }

    /// Whether `replicaof` with this value decides the role at start. An unchanged value does not undo the commands
    /// that have assigned a role since.
    pub(crate) fn yields_to(&self, configured: &Target) -> bool {
        match (self.role, &self.configured_primaries) {
            (StoredRole::Waiting, _) => true,
            (_, Some(known)) => !known.contains(configured),
            (role, None) => role != StoredRole::Writer,
        }
    }

    /// Notes that the addresses in a configuration are already applied, before it is written to the file.
    pub fn note_applied(&mut self, config: &Config) {
        let add = |known: &mut Vec<Target>, target: &Target| {
            if !known.contains(target) {
                known.push(target.clone());
            }
        };
        if let Some(primary) = &config.replicaof {
            add(self.configured_primaries.get_or_insert_default(), primary);
        }
        if let Some(peer) = config.double_master() {
            add(&mut self.configured_masters, &peer.target);
        }
    }

    /// Whether this instance was the primary of an origin's epoch. Closed origins may have been forgotten.
    pub fn has_written(&self, origin: &Origin) -> bool {
        let is_same = |server_id, epoch| origin.server_id == server_id && origin.epoch == epoch;
        is_same(self.server_id, self.writer_epoch)
            || self.lives.iter().any(|it| is_same(it.server_id, it.epoch))
    }

    /// Adds the last origin of this instance to the previous ones.
    pub(crate) fn end_origin(&mut self) {
        let origin = PastOrigin {
            server_id: self.server_id,
            epoch: self.writer_epoch,
            incarnation: self.incarnation,
        };
        if origin.incarnation != 0 && !self.lives.contains(&origin) {
            self.lives.push(origin);
        }
    }

    /// Returns the known server ids of the peers.
    pub fn peer_ids(&self) -> Vec<ServerId> {
        let ids = self.peers.iter().map(|peer| peer.server_id);
        ids.filter(|id| *id != ServerId::NONE).collect()
    }

    /// Returns the known addresses of the siblings and the peers.
    pub fn other_addresses(&self) -> impl Iterator<Item = Target> {
        let siblings = self.siblings.iter().filter_map(|one| one.target.clone());
        siblings.chain(self.peers.iter().map(|peer| peer.target.clone()))
    }

    /// Sets the neighbours. A sibling takes the address of its neighbour if that has changed, or if it has none.
    pub fn set_neighbours(&mut self, neighbours: Vec<Neighbour>) {
        for sibling in &mut self.siblings {
            let found = neighbours
                .iter()
                .find(|it| it.instance_id == sibling.instance_id);
            if let Some(found) = found
                && (sibling.target.is_none() || !self.neighbours.contains(found))
            {
                sibling.target = Some(found.address.clone());
            }
        }
        self.neighbours = neighbours;
    }

    /// Takes over the peers of the former primary, except those that have been removed since.
    pub(crate) fn inherit_peers(&mut self) {
        if self.peers.is_empty() {
            self.peers.clone_from(&self.group_peers);
            let members = &self.members;
            self.peers
                .retain(|peer| members.is_empty() || members.contains(&peer.server_id));
        }
    }

    /// Derives the members from the peers, unless they were set explicitly.
    pub fn assume_members(&mut self, other: ServerId) {
        if self.members.is_empty() {
            let others: BTreeSet<ServerId> = self.peer_ids().into_iter().chain([other]).collect();
            self.members = [self.server_id].into_iter().chain(others).collect();
        }
    }

    /// Returns the role for `TANDEM STATUS`.
    pub fn role(&self) -> Role {
        match self.role {
            StoredRole::Writer if !self.peers.is_empty() => Role::DoubleMaster,
            StoredRole::Writer => Role::Primary,
            StoredRole::Replica => Role::Replica,
            StoredRole::Waiting => Role::Waiting,
        }
    }
}

/// Access to the identity's file and to other small files of the data directory.
pub struct MetaFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl std::fmt::Debug for MetaFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MetaFile")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl MetaFile {
    /// Returns the file of the elector, which is in the same directory.
    pub fn elector_memory(&self) -> MemoryFile {
        MemoryFile::new(Arc::clone(&self.disk), &self.path.with_file_name(""))
    }

    pub fn new(disk: Arc<dyn Disk>, directory: &Path) -> Self {
        Self {
            disk,
            path: Self::at(directory),
        }
    }

    /// Returns the path of the file in a data directory.
    pub fn at(directory: &Path) -> PathBuf {
        directory.join(FILE)
    }

    /// Loads the identity; `None` for a new directory.
    pub fn load(&self) -> io::Result<Option<Meta>> {
        Self::read(&*self.disk, &self.path)
    }

    /// Loads the identity from a path.
    pub fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<Meta>> {
        checked_json::load(disk, path)
    }

    /// Reads another small file of the data directory; `None` if it does not exist.
    pub fn read_other(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        self.disk.read(&self.path.with_file_name(name))
    }

    /// Replaces another small file atomically.
    pub fn replace_other(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.disk.replace(&self.path.with_file_name(name), bytes)
    }

    /// Replaces the stored identity atomically.
    pub fn store(&self, meta: &Meta) -> io::Result<()> {
        checked_json::store(&*self.disk, &[&self.path], meta)
    }

    /// Writes the file again unless it has this identity.
    pub(crate) fn mend(&self, meta: &Meta) -> io::Result<()> {
        checked_json::mend(&*self.disk, &self.path, meta).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Deserialize)]
    struct Peers {
        #[serde(default, alias = "peer", deserialize_with = "one_or_several")]
        peers: Vec<Peer>,
    }

    #[test]
    fn the_single_peer_of_an_earlier_build_is_read() {
        let peer = r#"{"target": {"host": "b", "port": 7002}, "server_id": 2}"#;
        let ids = |text: &str| -> Vec<u32> {
            let read: Peers = serde_json::from_str(text).unwrap();
            read.peers.iter().map(|peer| peer.server_id.0).collect()
        };
        assert_eq!(ids(&format!(r#"{{"peer": {peer}}}"#)), [2]);
        assert_eq!(ids(&format!(r#"{{"peers": [{peer}, {peer}]}}"#)), [2, 2]);
        assert_eq!(ids(r#"{"peer": null}"#), [0; 0]);
        assert_eq!(ids("{}"), [0; 0]);
    }
}
