//! Everything that a cluster stores about duplications, and its encoding as the fields of a hash.
//!
//! The hash is replicated within the cluster and merged like any other: of two concurrent writes to a field, the later
//! one wins. Each field therefore has a single writer, except during a failover. An older appointment must not replace
//! a newer one even then, so each appointment has its own field.

use super::facts::Facts;
use super::report::GroupReport;
use super::summary::{Appointment, Definition, State, Summary, Ticket};
use crate::reservations::Frontier;
use data_encoding::HEXLOWER;
use hmac::{Hmac, KeyInit as _, Mac as _};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use tandem_proto::status::duplication::{DefinitionKind, Direction, FailMode, Phase};
use tandem_proto::{ServerId, StoredDatabase};

/// The duplications of a cluster.
///
/// # Invariants
///
/// The appointment of a database is only ever replaced by one of a higher rank, so its ticket never goes back.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Catalog {
    /// Name of this cluster; empty until `DUP CLUSTER`.
    pub name: String,
    /// Server id of the group whose master talks to other clusters.
    pub gateway: ServerId,
    /// The address book, by name.
    pub remotes: BTreeMap<String, Remote>,
    /// Summaries of this cluster and of all known ones, by name.
    pub summaries: BTreeMap<String, Summary>,
    /// Reports of this cluster's groups, by server id.
    pub groups: BTreeMap<ServerId, GroupReport>,
    /// The deployment that first used each key, by key id. Entries outlive their keys, because a copy of the
    /// cluster could be given the same key again.
    pub(super) bindings: BTreeMap<String, String>,
    pub(super) identity: u64,
    pub(super) definitions: BTreeMap<u64, Definition>,
    pub(super) progress: BTreeMap<u64, DuplicationProgress>,
    pub(super) appointments: BTreeMap<StoredDatabase, Appointment>,
}

/// An entry of the address book.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remote {
    /// Valid keys: one, or two during a rotation.
    pub keys: Vec<Key>,
    /// Hosts and ports to dial in turn; empty if the other cluster dials.
    pub addresses: Vec<(String, u16)>,
    /// The definitions that this cluster agrees to share with it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub shares: BTreeSet<DefinitionKind>,
}

/// A random secret that two clusters share.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key(String);

impl Key {
    /// Accepts 64 lower-case hex digits. A password could be guessed from its public key.
    pub fn parse(text: &str) -> Option<Self> {
        let is_valid = text.len() == 64
            && text
                .bytes()
                .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        is_valid.then(|| Self(text.to_owned()))
    }

    /// Returns a name for the key that does not reveal it.
    pub fn id(&self) -> String {
        let mut digest = HEXLOWER.encode(&Sha256::digest(&self.0));
        digest.truncate(16);
        digest
    }

    /// Derives the private key of one of the two clusters.
    pub fn seed_of(&self, cluster: &str) -> [u8; 32] {
        let mac = Hmac::<Sha256>::new_from_slice(self.0.as_bytes());
        let mac = mac.expect("HMAC takes keys of any length");
        let mac = mac.chain_update(b"tandem cluster\0").chain_update(cluster);
        mac.finalize().into_bytes().into()
    }
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Key({})", self.id())
    }
}

/// Progress of a duplication.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DuplicationProgress {
    /// `Init`, `Prepare`, `Copy` or `Log`.
    pub(super) phase: Phase,
    /// Id of the other side's definition that the duplication has started with.
    pub(super) partner: Option<u64>,
    /// Records that both sides had when the copy began; `None` in other phases.
    #[serde(default)]
    pub(super) goal: Option<Frontier>,
    /// Records that are durable in the other cluster.
    pub(super) confirmed: Frontier,
    /// Unix milliseconds since which records are pending and `confirmed` has not moved.
    pub(super) stalled_since_ms: Option<u64>,
}

/// Value of one field of the hash.
#[derive(Serialize, Deserialize)]
enum Row {
    Cluster(String, u64, ServerId),
    Remote(String, Remote),
    Summary(Summary),
    Group(ServerId, GroupReport),
    Definition(Definition),
    Progress(u64, DuplicationProgress),
    Appointment(StoredDatabase, Appointment),
    Binding(String, String),
}

type Changes = Vec<(String, Option<Vec<u8>>)>;

/// Adds the rows in which one table of a new catalog differs from an old one.
fn compare<K: Ord + Clone, V: PartialEq + Clone>(
    changes: &mut Changes,
    catalogs: [&Catalog; 2],
    table: fn(&Catalog) -> &BTreeMap<K, V>,
    row: fn(K, V) -> Row,
) {
    let [new, old] = catalogs.map(table);
    let differing = |one: &BTreeMap<K, V>, other: &BTreeMap<K, V>| {
        let entries = one
            .iter()
            .filter(|(key, value)| other.get(key) != Some(value));
        let rows = entries.map(|(key, value)| row(key.clone(), value.clone()));
        rows.map(|row| (row.field(), row))
            .collect::<BTreeMap<_, _>>()
    };
    let (written, replaced) = (differing(new, old), differing(old, new));
    let removed = replaced.into_keys().filter(|it| !written.contains_key(it));
    changes.extend(removed.map(|field| (field, None)));
    changes.extend(
        written
            .into_iter()
            .map(|(field, row)| (field, Some(row.encode()))),
    );
}

impl Row {
    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    fn field(&self) -> String {
        match self {
            Self::Cluster(..) => "cluster".to_owned(),
            Self::Remote(name, _) => format!("remote:{name}"),
            Self::Binding(key, _) => format!("binding:{key}"),
            Self::Summary(summary) => format!("summary:{}", summary.name),
            Self::Group(server_id, _) => format!("group:{server_id}"),
            Self::Definition(definition) => format!("definition:{}", definition.id),
            Self::Progress(id, _) => format!("progress:{id}"),
            Self::Appointment(database, appointment) => {
                let (Ticket { epoch, nonce, .. }, is_complete) = appointment.rank();
                format!("appointment:{database}:{epoch}:{nonce}:{is_complete}")
            }
        }
    }
}

impl Catalog {
    /// Decodes the values of the hash. Skips those that only a later release understands.
    pub fn decode(values: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        let mut all = Self::default();
        for value in values {
            match serde_json::from_slice(value.as_ref()) {
                Ok(Row::Cluster(name, identity, gateway)) => {
                    (all.name, all.identity, all.gateway) = (name, identity, gateway);
                }
                Ok(Row::Remote(name, remote)) => drop(all.remotes.insert(name, remote)),
                Ok(Row::Summary(one)) => drop(all.summaries.insert(one.name.clone(), one)),
                Ok(Row::Group(server_id, report)) => drop(all.groups.insert(server_id, report)),
                Ok(Row::Definition(one)) => drop(all.definitions.insert(one.id, one)),
                Ok(Row::Progress(id, progress)) => drop(all.progress.insert(id, progress)),
                Ok(Row::Appointment(database, appointment)) => all.adopt(database, appointment),
                Ok(Row::Binding(key, deployment)) => drop(all.bindings.insert(key, deployment)),
                Err(_) => {}
            }
        }
        all
    }

    /// Returns the fields that differ from `before`, with their values; `None` removes a field.
    pub fn changes_since(&self, before: &Self) -> Changes {
        let mut all = Changes::new();
        let cluster = |it: &Self| Row::Cluster(it.name.clone(), it.identity, it.gateway);
        if cluster(self).encode() != cluster(before).encode() {
            all.push((cluster(self).field(), Some(cluster(self).encode())));
        }
        compare(&mut all, [self, before], |it| &it.remotes, Row::Remote);
        compare(
            &mut all,
            [self, before],
            |it| &it.summaries,
            |_, one| Row::Summary(one),
        );
        compare(&mut all, [self, before], |it| &it.bindings, Row::Binding);
        compare(&mut all, [self, before], |it| &it.groups, Row::Group);
        compare(
            &mut all,
            [self, before],
            |it| &it.definitions,
            |_, one| Row::Definition(one),
        );
        compare(&mut all, [self, before], |it| &it.progress, Row::Progress);
        compare(
            &mut all,
            [self, before],
            |it| &it.appointments,
            Row::Appointment,
        );
        all
    }

    /// Binds new keys to this deployment.
    pub fn bind_keys(&mut self, deployment: &str) {
        for key in self.remotes.values().flat_map(|remote| &remote.keys) {
            let binding = self.bindings.entry(key.id());
            binding.or_insert_with(|| deployment.to_owned());
        }
    }

    /// Returns the address book without the keys of other deployments, and without the clusters for which no key is
    /// left. With such a key, a copy of a cluster could impersonate its original.
    pub fn usable_remotes(&self, deployment: Option<&str>) -> BTreeMap<String, Remote> {
        let mut remotes = self.remotes.clone();
        if let Some(own) = deployment {
            remotes.retain(|_, remote| {
                let is_own = |key: &Key| self.bindings.get(&key.id()).is_none_or(|to| to == own);
                remote.keys.retain(is_own);
                !remote.keys.is_empty()
            });
        }
        remotes
    }

    /// Stores an appointment unless one of at least the same rank is known.
    pub(super) fn adopt(&mut self, database: StoredDatabase, appointment: Appointment) {
        let known = self.appointments.get(&database).map(Appointment::rank);
        if known < Some(appointment.rank()) {
            self.appointments.insert(database, appointment);
        }
    }

    /// Drops the appointments of databases that are no longer exchanged.
    pub(super) fn drop_needless_appointments(&mut self) {
        let mut all = std::mem::take(&mut self.appointments);
        all.retain(|database, _| self.is_exchanged(*database));
        self.appointments = all;
    }

    /// Iterates over the reports of all groups. `None` stands for a group or a shard that has not reported.
    pub(super) fn reports<'a>(
        &'a self,
        facts: &'a Facts,
    ) -> impl Iterator<Item = Option<&'a GroupReport>> {
        let of_shard = |id| facts.sharding.as_ref()?.reports.get(id);
        let known = facts.groups.iter();
        let known = known.map(move |id| of_shard(id).or(self.groups.get(id)));
        known.chain(facts.absence().map(|_| None))
    }

    /// Returns the duplications that were not removed.
    pub(super) fn active(&self) -> impl Iterator<Item = &Definition> {
        let all = self.definitions.values();
        all.filter(|one| one.state != State::Removed)
    }

    /// Returns the duplications of a database that were not removed.
    pub(super) fn active_in(&self, database: StoredDatabase) -> impl Iterator<Item = &Definition> {
        self.active()
            .filter(move |one| one.terms.database == database)
    }

    /// Returns the numbers of the databases that have a duplication.
    pub fn databases(&self) -> BTreeSet<StoredDatabase> {
        self.active().map(|one| one.terms.database).collect()
    }

    /// Whether a database has a duplication with this cluster.
    pub fn shares(&self, database: StoredDatabase, remote: &str) -> bool {
        self.active_in(database)
            .any(|one| one.terms.remote == remote)
    }

    /// Whether a database has a duplication in both directions.
    pub(super) fn is_exchanged(&self, database: StoredDatabase) -> bool {
        self.active_in(database)
            .any(|one| one.terms.direction == Direction::Both)
    }

    /// Returns what a duplication does when its log cannot be delivered.
    pub fn fail_mode(&self, id: u64) -> FailMode {
        let one = self.definitions.get(&id);
        one.map_or_default(|one| one.terms.fail_mode)
    }

    /// Returns the phase of a duplication, whether or not it is paused.
    pub fn phase(&self, id: u64) -> Phase {
        self.progress.get(&id).map_or(Phase::Init, |one| one.phase)
    }

    pub(super) fn partner(&self, id: u64) -> Option<u64> {
        self.progress.get(&id)?.partner
    }
}
