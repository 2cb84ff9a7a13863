//! Simulated instances: state machines that apply `TANDEM` commands and report a status, without threads or sockets.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::time::Instant;

use serde::Serialize;
use serde_json::json;
use tandem_proto::admin::{AdminCommand, Context, ShardsCommand};
use tandem_proto::previous::True;
use tandem_proto::shards::{Arrival, ArrivalPhase, Assignment, ShardStatus};
use tandem_proto::status::{
    ConflictsStatus, DatabaseStatus, InstanceStatus, LevelStatus, LinkKind, LinkState, LinkStatus,
    ReceiverStatus, Role, VvRow,
};
use tandem_proto::{Address, Epoch, InstanceId, ServerId, StoredDatabase};

const PORT: u16 = 6379;
/// The level of a data set in which only this release runs.
const LEVEL: u32 = 4;
/// Interval of the heartbeats on an idle link.
const PING_MS: u64 = 1000;
/// Number of records that each new origin starts with.
const RECORDS: u64 = 1000;
/// Size of a record in the log.
const RECORD_BYTES: u64 = 130;

/// The reply to a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// `+OK`.
    Ok,
    /// A bulk string.
    Text(String),
    /// An error.
    Error(String),
}

/// One instance.
#[derive(Debug, Clone)]
struct Instance {
    address: IpAddr,
    topology: String,
    id: InstanceId,
    server_id: ServerId,
    epoch: Epoch,
    role: Role,
    incarnation: Option<String>,
    source: Option<IpAddr>,
    peer: Option<(IpAddr, ServerId)>,
    members: Vec<ServerId>,
    siblings: Vec<InstanceId>,
    expects_late_writes: bool,
}

/// All instances of a run.
#[derive(Debug)]
pub struct Instances {
    begun: Instant,
    by_pod: BTreeMap<String, Instance>,
    by_address: HashMap<IpAddr, String>,
    topologies: HashMap<String, Topology>,
    promotions: u64,
    is_written: bool,
}

/// State that the instances of a resource share.
#[derive(Debug, Default)]
struct Topology {
    pods: Vec<String>,
    origins: Vec<VvRow>,
    written: u64,
    shard: ShardStatus,
}

impl Default for Instances {
    fn default() -> Self {
        Self {
            begun: Instant::now(),
            by_pod: BTreeMap::new(),
            by_address: HashMap::new(),
            topologies: HashMap::new(),
            promotions: 0,
            is_written: false,
        }
    }
}

impl Instances {
    /// Starts the instance of a pod at `address`. After a restart, it keeps its id and epoch.
    pub fn boot(&mut self, topology: &str, pod: &str, server_id: u32, address: IpAddr) {
        let number = self.by_pod.len() as u64 + 1;
        let instance = self.by_pod.entry(pod.into()).or_insert_with(|| Instance {
            address,
            topology: topology.into(),
            id: format!("{number:016x}").into(),
            server_id: ServerId(server_id),
            epoch: Epoch::NONE,
            role: Role::Waiting,
            incarnation: None,
            source: None,
            peer: None,
            members: Vec::new(),
            siblings: Vec::new(),
            expects_late_writes: false,
        });
        self.by_address.remove(&instance.address);
        instance.address = address;
        instance.role = Role::Waiting;
        instance.incarnation = None;
        self.by_address.insert(address, pod.into());
        let pods = &mut self.topologies.entry(topology.into()).or_default().pods;
        if !pods.iter().any(|known| known == pod) {
            pods.push(pod.into());
        }
    }

    /// Sets whether clients write. If so, the log position advances with each status.
    pub fn write(&mut self, is_written: bool) {
        self.is_written = is_written;
    }

    /// Runs a command on the instance at `address`.
    pub fn answer(&mut self, address: IpAddr, words: &[&str]) -> Answer {
        let Some(pod) = self.by_address.get(&address).cloned() else {
            return Answer::Error("ERR no such instance".into());
        };
        let done = match words.split_first() {
            Some((name, args)) if name.eq_ignore_ascii_case("tandem") => self.run(&pod, args),
            _ => Some(Answer::Ok),
        };
        done.unwrap_or_else(|| Answer::Error(format!("ERR not understood: {words:?}")))
    }

    /// Runs a subcommand of `TANDEM`; `None` if it is invalid or not simulated.
    fn run(&mut self, pod: &str, args: &[&str]) -> Option<Answer> {
        let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
        let context = Context {
            server_id: self.by_pod.get(pod)?.server_id,
            database_count: 1,
        };
        match AdminCommand::parse(&args, context).ok()? {
            AdminCommand::Status | AdminCommand::Probe { .. } => as_json(&self.status(pod)?),
            AdminCommand::Promote { epoch, .. } => self.promote(pod, epoch),
            AdminCommand::Follow { epoch, primary } => {
                self.follow(pod, epoch, primary.host.parse().ok()?)
            }
            AdminCommand::Peers(peers) => {
                let [peer] = peers.as_slice() else {
                    return None;
                };
                self.peer(pod, (peer.target.host.parse().ok()?, peer.server_id))
            }
            AdminCommand::Instances(mut ids) => self.with(pod, |instance| {
                ids.retain(|id| *id != instance.id);
                instance.siblings = ids;
            }),
            AdminCommand::LateWrites(is_on) => self.with(pod, |it| it.expects_late_writes = is_on),
            AdminCommand::Members(members) => self.with(pod, |instance| instance.members = members),
            AdminCommand::Demote { epoch } => self.demote(pod, epoch),
            AdminCommand::Shards(ShardsCommand::Status) => as_json(&*self.shard(pod)?),
            AdminCommand::Shards(ShardsCommand::Set(new)) => self.assign(pod, &new),
            AdminCommand::Await(_) | AdminCommand::Meet(_) | AdminCommand::Drain => {
                Some(Answer::Ok)
            }
            _ => None,
        }
    }

    fn with(&mut self, pod: &str, change: impl FnOnce(&mut Instance)) -> Option<Answer> {
        change(self.by_pod.get_mut(pod)?);
        Some(Answer::Ok)
    }

    fn shard(&mut self, pod: &str) -> Option<&mut ShardStatus> {
        let name = &self.by_pod.get(pod)?.topology;
        Some(&mut self.topologies.get_mut(name)?.shard)
    }

    /// Stores a map. Partitions arrive at once.
    fn assign(&mut self, pod: &str, new: &Assignment) -> Option<Answer> {
        let complete = Arrival {
            phase: ArrivalPhase::Complete,
            ..Arrival::default()
        };
        let arriving = new
            .map
            .numbered()
            .filter(|(_, it)| it.to == Some(new.shard));
        let shard = self.shard(pod)?;
        shard.arrivals = arriving
            .map(|(number, _)| (number, complete.clone()))
            .collect();
        shard.assignment = Some(new.clone());
        Some(Answer::Ok)
    }

    fn promote(&mut self, pod: &str, epoch: Epoch) -> Option<Answer> {
        self.promotions += 1;
        let incarnation = format!("{:016x}", self.promotions);
        let instance = self.by_pod.get_mut(pod)?;
        if epoch < instance.epoch {
            return Some(Answer::Error("ERR a higher epoch is known".into()));
        }
        instance.epoch = epoch;
        instance.incarnation = Some(incarnation.clone());
        instance.source = None;
        instance.role = if instance.peer.is_some() {
            Role::DoubleMaster
        } else {
            Role::Primary
        };
        let origin = VvRow {
            server_id: instance.server_id,
            epoch,
            incarnation: incarnation.clone(),
            high: RECORDS,
            holes: Vec::new(),
        };
        let topology = self.topologies.get_mut(&instance.topology)?;
        topology.origins.push(origin);
        let answer = json!({"epoch": epoch, "incarnation": incarnation, "collected_records": 0, "elapsed_ms": 1});
        Some(Answer::Text(answer.to_string()))
    }

    fn follow(&mut self, pod: &str, epoch: Epoch, source: IpAddr) -> Option<Answer> {
        self.with(pod, |instance| {
            instance.epoch = epoch;
            instance.role = Role::Replica;
            instance.incarnation = None;
            instance.source = Some(source);
        })
    }

    fn demote(&mut self, pod: &str, epoch: Epoch) -> Option<Answer> {
        self.with(pod, |instance| {
            instance.epoch = instance.epoch.max(epoch);
            instance.role = Role::Waiting;
            instance.incarnation = None;
        })
    }

    fn peer(&mut self, pod: &str, peer: (IpAddr, ServerId)) -> Option<Answer> {
        self.with(pod, |instance| {
            instance.peer = Some(peer);
            if instance.role == Role::Primary {
                instance.role = Role::DoubleMaster;
            }
        })
    }

    /// Returns the sources of an instance.
    fn sources(instance: &Instance) -> Vec<(LinkKind, IpAddr)> {
        match (instance.role, instance.source, instance.peer) {
            (Role::Replica, Some(source), _) => vec![(LinkKind::Replica, source)],
            (Role::DoubleMaster, _, Some((peer, _))) => vec![(LinkKind::Peer, peer)],
            _ => Vec::new(),
        }
    }

    fn status(&mut self, pod: &str) -> Option<InstanceStatus> {
        let name = self.by_pod.get(pod)?.topology.clone();
        let topology = self.topologies.get_mut(&name)?;
        if self.is_written {
            topology.written += 1;
        }
        let topology = self.topologies.get(&name)?;
        let instance = self.by_pod.get(pod)?;
        let is_writer = matches!(instance.role, Role::Primary | Role::DoubleMaster);
        let now_ms = self.begun.elapsed().as_millis() as u64;
        Some(InstanceStatus {
            format: 1,
            instance_id: instance.id.clone(),
            cluster_id: format!("{:0>40}", instance.topology.len()),
            server_id: instance.server_id,
            epoch: instance.epoch,
            incarnation: instance.incarnation.clone(),
            role: instance.role,
            writable: is_writer,
            not_writable_reason: (!is_writer).then(|| "not a writer".into()),
            eligible: true,
            not_eligible_reason: None,
            priority: 100,
            now_ms,
            uptime_ms: now_ms,
            pid: 1,
            databases: databases(topology),
            links: self.links(instance),
            receivers: self.receivers(instance, topology),
            reservations: Vec::new(),
            members: instance.members.clone(),
            last_sync_age_ms: 10,
            poisoned: false,
            damage: None,
            compaction_stall: None,
            volume: None,
            volume_full: false,
            clock_skew_ms: 0,
            memory_bytes: 0,
            disk_bytes: 0,
            clients_gone_ms: now_ms,
            drained_ms: now_ms,
            siblings: instance.siblings.clone(),
            hub: false,
            cluster: None,
            rw: None,
            contacts: Box::default(),
            conflicts: ConflictsStatus::default(),
            sites: Box::default(),
            expects_late_writes: instance.expects_late_writes,
            writes_set_aside_ms: None,
            can_vote: True,
            neighbours: self.neighbours(instance, topology),
            can_elect: True,
            level: Some(Box::new(LevelStatus {
                level: LEVEL,
                ..LevelStatus::default()
            })),
            quorum: None,
            archive: None,
        })
    }

    /// Returns the other instances of the resource, as if they had all found each other.
    fn neighbours(
        &self,
        instance: &Instance,
        topology: &Topology,
    ) -> BTreeMap<InstanceId, Address> {
        let all = topology.pods.iter().filter_map(|pod| self.by_pod.get(pod));
        let entry = |other: &Instance| {
            let host = other.address.to_string();
            (other.id.clone(), Address { host, port: PORT })
        };
        all.filter(|it| it.id != instance.id).map(entry).collect()
    }

    fn links(&self, instance: &Instance) -> Vec<LinkStatus> {
        let link = |(kind, address): (LinkKind, IpAddr)| {
            let source = self.at(address);
            let is_up = source.is_some_and(|source| source.incarnation.is_some());
            LinkStatus {
                kind,
                host: address.to_string(),
                port: PORT,
                server_id: source.map_or(ServerId::NONE, |source| source.server_id),
                instance_id: source.map_or_else(InstanceId::default, |source| source.id.clone()),
                state: if is_up {
                    LinkState::Streaming
                } else {
                    LinkState::Connecting
                },
                reason: String::new(),
                last_contact_ms: is_up.then_some(self.begun.elapsed().as_millis() as u64 % PING_MS),
                is_source_gone: false,
                lag_records: 0,
                lag_ms: 0,
                full_resyncs: 0,
                partial_resyncs: 1,
                transfer: None,
            }
        };
        Self::sources(instance).into_iter().map(link).collect()
    }

    fn receivers(&self, instance: &Instance, topology: &Topology) -> Vec<ReceiverStatus> {
        if instance.incarnation.is_none() {
            return Vec::new();
        }
        let others = topology.pods.iter().filter_map(|pod| self.by_pod.get(pod));
        others
            .flat_map(|other| {
                let sources = Self::sources(other).into_iter();
                sources
                    .filter(|(_, source)| *source == instance.address)
                    .map(|(kind, _)| ReceiverStatus {
                        kind,
                        host: other.address.to_string(),
                        port: PORT,
                        server_id: other.server_id,
                        instance_id: other.id.clone(),
                        state: LinkState::Streaming,
                        lag_bytes: 0,
                        lag_records: 0,
                        last_ack_ms: 5,
                        last_durable_ms: 5,
                        audit: None,
                        stalled_ms: 0,
                        echoes: 0,
                    })
            })
            .collect()
    }

    fn at(&self, address: IpAddr) -> Option<&Instance> {
        self.by_pod.get(self.by_address.get(&address)?)
    }
}

fn as_json(value: &impl Serialize) -> Option<Answer> {
    serde_json::to_string(value).ok().map(Answer::Text)
}

/// Returns the only database. Every instance of the resource has all of its records.
fn databases(topology: &Topology) -> Vec<DatabaseStatus> {
    let mut rows = topology.origins.clone();
    let Some(newest) = rows.last_mut() else {
        return Vec::new();
    };
    newest.high += topology.written;
    let records: u64 = rows.iter().map(|row| row.high).sum();
    vec![DatabaseStatus {
        database: StoredDatabase(0),
        selected_as: None,
        version_vector: rows,
        segment: 1,
        offset: records * RECORD_BYTES,
        keys: records,
    }]
}

#[cfg(test)]
mod tests {
    use tandem_proto::admin::Peer;

    use super::*;

    fn status(all: &mut Instances, address: IpAddr) -> InstanceStatus {
        match all.answer(address, &["TANDEM", "STATUS"]) {
            Answer::Text(text) => serde_json::from_str(&text).unwrap(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn commands_form_a_pair_with_a_replica() {
        let mut all = Instances::default();
        let at: Vec<IpAddr> = (1..=3)
            .map(|n| format!("10.9.0.{n}").parse().unwrap())
            .collect();
        all.boot("dm", "dm-a-0", 1, at[0]);
        all.boot("dm", "dm-a-1", 1, at[1]);
        all.boot("dm", "dm-b-0", 2, at[2]);
        assert_eq!(status(&mut all, at[0]).role, Role::Waiting);

        let promoted = all.answer(at[0], &["TANDEM", "PROMOTE", "1", "TIMEOUT", "100"]);
        assert!(matches!(promoted, Answer::Text(_)), "{promoted:?}");
        all.answer(at[2], &["TANDEM", "PROMOTE", "1"]);
        let peers = AdminCommand::Peers(vec![Peer {
            target: Address {
                host: at[2].to_string(),
                port: PORT,
            },
            server_id: ServerId(2),
            password: None,
        }]);
        let words = peers.to_args();
        let words: Vec<&str> = words.iter().map(|it| str::from_utf8(it).unwrap()).collect();
        assert_eq!(all.answer(at[0], &words), Answer::Ok);
        all.answer(at[1], &["TANDEM", "FOLLOW", "1", "10.9.0.1", "6379"]);

        let writer = status(&mut all, at[0]);
        assert_eq!(writer.role, Role::DoubleMaster);
        assert_eq!(writer.links[0].state, LinkState::Streaming);
        assert_eq!(writer.receivers.len(), 1, "its replica");
        assert_eq!(writer.neighbours.len(), 2);
        let replica = status(&mut all, at[1]);
        assert_eq!(replica.links[0].kind, LinkKind::Replica);
        assert_eq!(replica.databases, writer.databases);
    }

    #[test]
    fn positions_move_only_while_clients_write() {
        let mut all = Instances::default();
        let address: IpAddr = "10.9.0.1".parse().unwrap();
        all.boot("dm", "dm-a-0", 1, address);
        all.answer(address, &["TANDEM", "PROMOTE", "1"]);
        let offset = |all: &mut Instances| status(all, address).databases[0].offset;
        assert_eq!(offset(&mut all), offset(&mut all));
        all.write(true);
        assert!(offset(&mut all) < offset(&mut all));
    }
}
