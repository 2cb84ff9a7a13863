//! A sharded cluster: the operator's loop around the real planner of the map, the tunnels between the shards, and the
//! check that no two of them serve a partition.

use crate::call::{CallId, Command, OPERATOR, Reply};
use crate::dial::address;
use crate::failure::Failure;
use crate::handshake::LinkEnd;
use crate::resource::Resource;
use crate::tunnel::Tunnel;
use crate::witness::Records;
use crate::world::World;
use std::collections::{BTreeMap, BTreeSet};
use tandem_api::ShardedCluster;
use tandem_link::routing::Phase;
use tandem_link::shards::arrive;
use tandem_merge::Origin;
use tandem_plan::sharding::{self, SeenShard, SeenShards, Sharding};
use tandem_proto::shards::{Assignment, Map, Move};
use tandem_proto::{ShardId, StoredDatabase};
use tandem_sim::random::Random;
use tandem_store::{Place, SYSTEM};

/// Timeout of a command to a shard.
const TIMEOUT_MS: u64 = 1_000;
/// Time after a switch in which one of its shards is likely to fail over.
const SHAKEN_MS: u64 = 1_000;

pub(crate) struct Cluster {
    random: Random,
    wanted: Sharding,
    stored: Option<Map>,
    /// All maps that were ever stored.
    history: Vec<Map>,
    /// The shards whose resources exist. The others keep their volumes.
    shards: BTreeSet<ShardId>,
    newcomers: BTreeSet<ShardId>,
    /// The answers of the current round, and the calls that it still waits for.
    seen: SeenShards,
    calls: BTreeMap<ShardId, CallId>,
    /// The condition that was not met in the last round; `None` once the cluster has settled.
    backlog: Option<String>,
    /// By move, and by the origin of the instance that fetches the partition.
    tunnels: BTreeMap<(Move, Origin), Tunnel>,
    /// The old and the new shard of each partition that was given away in the last step.
    switches: Vec<[usize; 2]>,
    /// The shard that is likely to fail over, and until when.
    shaken: (usize, u64),
    /// For each partition, the highest number of moves after which it was served, and by which shard.
    served: BTreeMap<StoredDatabase, (u32, ShardId)>,
}

impl Cluster {
    pub(crate) fn new(partitions: u32, mut random: Random) -> Self {
        let spec = serde_json::json!({"shards": 1 + random.below(2), "partitions": partitions});
        let mut object = ShardedCluster::new(
            "sim",
            serde_json::from_value(spec).expect("it is a specification"),
        );
        object.metadata.uid = Some("sim".into());
        Self {
            random,
            wanted: Sharding::of(&object).expect("it is valid"),
            stored: None,
            history: Vec::new(),
            shards: BTreeSet::new(),
            newcomers: BTreeSet::new(),
            seen: SeenShards::new(),
            calls: BTreeMap::new(),
            backlog: Some(String::new()),
            tunnels: BTreeMap::new(),
            switches: Vec::new(),
            shaken: (0, 0),
            served: BTreeMap::new(),
        }
    }

    /// Changes the number of shards, loses the stored map, or restores an earlier one. A switch is short, so it gets
    /// faults of its own: one of its shards loses touch with replicas, and is then likely to fail over.
    pub(crate) fn fault(&mut self, worlds: &mut [World]) -> Result<(), Failure> {
        for shards in std::mem::take(&mut self.switches) {
            if self.random.below(3) > 0 {
                let shard = self.random.pick(&shards);
                worlds[shard].estrange_replicas();
                self.shaken = (shard, worlds[shard].now_ms + SHAKEN_MS);
            }
        }
        let world = &mut worlds[self.shaken.0];
        if world.now_ms < self.shaken.1 && self.random.in_thousand(100) {
            world.fail_over()?;
        }
        let is_idle = self
            .stored
            .iter()
            .flat_map(|it| &it.partitions)
            .all(|it| it.to.is_none());
        if self.random.in_thousand(if is_idle { 300 } else { 5 }) {
            self.wanted.shards = 1 + self.random.below(worlds.len()) as u32;
            worlds[0].say(|| format!("the cluster is scaled to {}", self.wanted.shards));
        } else if self.random.in_thousand(5) {
            self.stored = self
                .history
                .get(self.random.below(2 * self.history.len()))
                .cloned();
            worlds[0].say(|| {
                format!(
                    "the stored map becomes {:?}",
                    self.stored.as_ref().map(|it| it.epoch)
                )
            });
        } else {
            return Ok(());
        }
        self.backlog = Some(String::new());
        Ok(())
    }

    pub(crate) fn step(&mut self, worlds: &mut [World]) -> Result<(), Failure> {
        self.reconcile(worlds);
        self.move_tunnels(worlds)?;
        share_replies(worlds);
        (0..)
            .map(ShardId)
            .zip(&*worlds)
            .try_for_each(|(shard, it)| self.check(shard, it))
    }

    /// Takes the answers of the shards. Once it has all, it plans, and asks them again.
    fn reconcile(&mut self, worlds: &mut [World]) {
        self.calls.retain(|number, call| {
            let world = &mut worlds[number.index()];
            let outcome = world.calls.poll(*call, world.now_ms);
            if let Some(Ok(Reply::Shard(status))) = &outcome {
                self.seen.entry(*number).or_default().status = Some(status.clone());
            }
            outcome.is_none()
        });
        if !self.calls.is_empty() {
            return;
        }
        let seen = std::mem::take(&mut self.seen);
        let plan = sharding::plan(&self.wanted, self.stored.as_ref(), &seen);
        let status = sharding::status(&self.wanted, &plan, &seen, &[], 0);
        let mut awaited = status
            .conditions
            .iter()
            .filter(|it| ["Ready", "Balanced"].contains(&&*it.kind));
        let unmet = awaited.find(|it| it.status.as_str() != "True" || status.map_epoch < 2);
        self.backlog = unmet.map(|it| format!("{it:?}\n"));
        if let Some(map) = plan.map.as_ref().filter(|_| plan.map != self.stored) {
            worlds[0].say(|| {
                format!(
                    "map {}: {:?} {:?}",
                    map.epoch,
                    map.shards.keys(),
                    map.partitions
                )
            });
            self.history.push(map.clone());
            self.stored = Some(map.clone());
        }
        self.newcomers = sharding::newcomers(&self.wanted, &plan, &seen);
        self.shards = plan.shards;
        for &shard in &self.shards {
            let world = &mut worlds[shard.index()];
            let writer = world.operator.as_ref().and_then(Resource::rw_target);
            let seen: &mut SeenShard = self.seen.entry(shard).or_default();
            (seen.addresses.primary, seen.is_ready) = (address(shard.index()), writer.is_some());
            let map = self
                .stored
                .clone()
                .filter(|it| it.shards.contains_key(&shard));
            let command = Command::Shards {
                map: map.map(|map| Assignment { shard, map }),
                is_newcomer: self.newcomers.contains(&shard),
            };
            let call = writer.map(|at| world.call((OPERATOR, at), vec![command], TIMEOUT_MS));
            self.calls.extend(call.map(|it| (shard, it)));
        }
    }

    /// Lets the instance that takes the writes of each shard fetch the partitions that move there.
    fn move_tunnels(&mut self, worlds: &mut [World]) -> Result<(), Failure> {
        let mut before = std::mem::take(&mut self.tunnels);
        self.switches.clear();
        for (shard, at) in (0..worlds.len())
            .flat_map(|shard| std::iter::repeat(shard).zip(0..worlds[0].instances.len()))
            .collect::<Vec<_>>()
        {
            let instance = &worlds[shard].instances[at];
            let own = instance
                .own()
                .filter(|_| instance.front.routing.phase() == Phase::Open);
            let Some((own, layout)) = own.zip(instance.shards.layout()) else {
                continue;
            };
            for (id, from) in arrive::wanted(&layout).filter(|(_, from)| self.shards.contains(from))
            {
                let [old, new] = worlds
                    .get_disjoint_mut([from.index(), shard])
                    .expect("a move has two shards");
                let key = (id.clone(), own);
                let Some(mut tunnel) = before
                    .remove(&key)
                    .or_else(|| Tunnel::open(old, new, at, &id))
                else {
                    continue;
                };
                let was_given = tunnel.is_given;
                let stepped = tunnel.step(old, new, &id);
                if tunnel.is_given && !was_given {
                    self.switches.push([from.index(), shard]);
                }
                match stepped {
                    Ok(()) => drop(self.tunnels.insert(key, tunnel)),
                    Err(LinkEnd::Broken(failure)) => {
                        old.unless_dead(new.unless_dead(Err(failure)))?;
                    }
                    Err(_) => {}
                }
            }
        }
        worlds.iter_mut().for_each(World::end_dead);
        Ok(())
    }

    /// Checks that no shard serves a partition that another one has served since, or after it was removed.
    fn check(&mut self, shard: ShardId, world: &World) -> Result<(), Failure> {
        for at in (0..world.instances.len()).filter(|at| world.is_latest_writer(*at)) {
            let layout = world.instances[at].shards.layout();
            for (partition, place) in layout.iter().flat_map(|it| it.numbered()) {
                let Place::Here { moves } = place else {
                    continue;
                };
                let before = self.served.insert(partition, (moves, shard));
                let is_latest = before.is_none_or(|it| it.0 < moves || it == (moves, shard));
                if !is_latest || !self.shards.contains(&shard) {
                    let text = format!(
                        "{} serves partition {partition} after {moves} moves: {before:?}",
                        world.name(at)
                    );
                    return Err(Failure::new("two shards", text));
                }
            }
        }
        Ok(())
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.backlog.is_none()
    }

    pub(crate) fn describe(&self) -> String {
        self.backlog.clone().unwrap_or_default()
    }

    /// Returns the number of completed moves.
    pub(crate) fn moves(&self) -> u64 {
        self.served.values().map(|it| u64::from(it.0)).sum()
    }
}

/// Holds each quorum to the records that any shard has shown of a partition.
fn share_replies(worlds: &mut [World]) {
    if worlds[0].settings.has_unique_ids() {
        let mut shown = Records::default();
        for chronicle in worlds.iter().flat_map(|it| it.witness.groups.values()) {
            shown.add(
                &chronicle
                    .shown
                    .clone()
                    .of_databases(|number| number != SYSTEM),
            );
        }
        for chronicle in worlds
            .iter_mut()
            .flat_map(|it| it.witness.groups.values_mut())
        {
            chronicle.shown.add(&shown);
        }
    }
}
