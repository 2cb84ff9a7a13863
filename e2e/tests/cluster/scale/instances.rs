//! Translates `TANDEM` commands for the [simulated instances](super::model), and adds addresses and shards.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Instant;

use serde_json::json;
use tandem_api::{DoubleMaster, InstanceName};
use tandem_e2e::scale::{Instances, PORT};
use tandem_plan::Kind as _;
use tandem_proto::admin::{AdminCommand, Context, QuorumCommand, ShardsCommand};
use tandem_proto::shards::{Arrival, ArrivalPhase, Assignment, ShardStatus};
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::quorum::Authority;
use tandem_proto::{Address, Epoch, InstanceId, ServerId};

use super::model::World;

/// Interval of the heartbeats on an idle link.
const PING_MS: u64 = 1000;

/// All instances of a run.
#[derive(Debug, Default)]
pub(super) struct Simulated {
    /// Whether clients write. If so, the logs advance with each command.
    pub(super) is_written: bool,
    names: HashMap<IpAddr, InstanceName>,
    resources: HashMap<String, Resource>,
}

impl Instances for Simulated {
    fn boot(&mut self, pod: &str, server_id: ServerId, address: IpAddr) {
        let name = InstanceName::parse(pod).unwrap();
        let resource = self.resources.entry(name.resource().into());
        let resource = resource.or_insert_with(Resource::new);
        resource.world.start(&name, server_id);
        resource.hosts.insert(pod.into(), address.to_string());
        self.names.insert(address, name);
    }

    fn run(&mut self, address: IpAddr, args: &[&[u8]]) -> Result<Option<String>, String> {
        let name = &self.names[&address];
        let resource = self.resources.get_mut(name.resource()).unwrap();
        resource.advance(self.is_written)?;
        let context = Context {
            server_id: resource.world.instances[name].server_id,
            database_count: 1,
        };
        let command = AdminCommand::parse(args, context).map_err(|error| error.to_string())?;
        resource.run(name, command, |address| {
            self.names[&address.host.parse().unwrap()].clone()
        })
    }
}

/// The instances of one resource.
#[derive(Debug)]
struct Resource {
    world: World,
    /// When it was created, and the time of its world then.
    begun: (Instant, u64),
    hosts: HashMap<InstanceId, String>,
    siblings: HashMap<InstanceName, Vec<InstanceId>>,
    shard: ShardStatus,
}

impl Resource {
    fn new() -> Self {
        // Only the world's own planner, which never runs here, looks at the specification.
        let spec = serde_json::from_value(json!({})).unwrap();
        let mut world = World::new(DoubleMaster::new("unused", spec).validate().unwrap());
        world.planner_stalled_until = u64::MAX;
        Self {
            begun: (Instant::now(), world.now),
            world,
            hosts: HashMap::new(),
            siblings: HashMap::new(),
            shard: ShardStatus::default(),
        }
    }

    fn advance(&mut self, is_written: bool) -> Result<(), String> {
        if is_written {
            for instance in self.world.instances.values_mut() {
                instance.write();
            }
        }
        let now = self.begun.1 + self.begun.0.elapsed().as_millis() as u64;
        self.world.advance(now - self.world.now)
    }

    fn run(
        &mut self,
        name: &InstanceName,
        command: AdminCommand,
        at: impl Fn(&Address) -> InstanceName,
    ) -> Result<Option<String>, String> {
        let world = &mut self.world;
        match command {
            AdminCommand::Status | AdminCommand::Probe { .. } => {
                return Ok(Some(json!(self.status(name)).to_string()));
            }
            AdminCommand::Promote { epoch, from, .. } => {
                let from: Vec<_> = from.iter().map(at).collect();
                world.promote_async(name, epoch, &from)??;
                return Ok(Some(self.promotion(name, epoch)));
            }
            AdminCommand::Quorum(QuorumCommand::Lead { epoch, voters, .. }) => {
                let has_won = world.stand(name, epoch, Authority::Appointment, &voters)?;
                has_won.ok_or("no majority")?;
                return Ok(Some(self.promotion(name, epoch)));
            }
            AdminCommand::Quorum(QuorumCommand::Voters { voters, .. }) => {
                world.set_voters(name, &voters).ok_or("refused")?;
            }
            AdminCommand::Quorum(QuorumCommand::Prefer {
                seen, preferences, ..
            }) => world.prefer(name, seen, &preferences).ok_or("refused")?,
            AdminCommand::Follow { epoch, primary } => world.follow(name, epoch, &at(&primary))?,
            AdminCommand::Demote { epoch } => world.instance(name).demote(epoch),
            AdminCommand::Peers(peers) => {
                let peers: Vec<_> = peers.iter().map(|peer| at(&peer.target)).collect();
                world.set_peers(name, &peers);
            }
            AdminCommand::Members(members) => world.instance(name).members = members,
            AdminCommand::LateWrites(is_on) => world.instance(name).expects_late_writes = is_on,
            AdminCommand::Instances(mut ids) => {
                ids.retain(|id| id.as_str() != name.as_str());
                self.siblings.insert(name.clone(), ids);
            }
            AdminCommand::Shards(ShardsCommand::Status) => {
                return Ok(Some(json!(self.shard).to_string()));
            }
            AdminCommand::Shards(ShardsCommand::Set(new)) => self.assign(new),
            AdminCommand::Await(_) | AdminCommand::Meet(_) | AdminCommand::Drain => {}
            other => return Err(format!("not simulated: {other:?}")),
        }
        Ok(None)
    }

    fn promotion(&self, name: &InstanceName, epoch: Epoch) -> String {
        let incarnation = self.world.status(name).incarnation;
        json!({"epoch": epoch, "incarnation": incarnation, "collected_records": 0, "elapsed_ms": 1})
            .to_string()
    }

    /// Stores a map. Partitions arrive at once.
    fn assign(&mut self, new: Assignment) {
        let complete = Arrival {
            phase: ArrivalPhase::Complete,
            ..Arrival::default()
        };
        let partitions = new.map.numbered();
        let arriving = partitions.filter(|(_, it)| it.to == Some(new.shard));
        self.shard.arrivals = arriving.map(|(at, _)| (at, complete.clone())).collect();
        self.shard.assignment = Some(new);
    }

    /// Returns a status with the addresses of the pods, whose clocks and counters move as those of a server do.
    fn status(&self, name: &InstanceName) -> InstanceStatus {
        let mut status = self.world.status(name);
        let address = |id: &InstanceId| (self.hosts[id].clone(), PORT);
        status.uptime_ms = self.world.now - self.begun.1;
        status.siblings = self.siblings.get(name).cloned().unwrap_or_default();
        for link in &mut status.links {
            (link.host, link.port) = address(&link.instance_id);
            link.last_contact_ms = link.last_contact_ms.and(Some(status.now_ms % PING_MS));
        }
        for receiver in &mut status.receivers {
            (receiver.host, receiver.port) = address(&receiver.instance_id);
        }
        for (id, neighbour) in &mut status.neighbours {
            (neighbour.host, neighbour.port) = address(id);
        }
        for database in &mut status.databases {
            let records = database.version_vector.iter().map(|row| row.high).sum();
            (database.keys, database.offset) = (records, records);
        }
        status
    }
}
