//! Simulated shards, and the loop of an operator around the planner. Every step checks who serves each partition.

#![expect(clippy::unwrap_used, reason = "an error fails the test")]

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use serde_json::json;
use tandem_api::ShardedCluster;
use tandem_api::sharded_cluster::ShardedClusterStatus;
use tandem_plan::sharding::{SeenShard, SeenShards, Sharding, newcomers, plan, status};
use tandem_proto::ShardId;
use tandem_proto::shards::{Arrival, ArrivalPhase, Assignment, Load, Map, Partition, ShardStatus};

/// Validates a specification.
pub(super) fn sharding(spec: serde_json::Value) -> Result<Sharding, String> {
    let mut object = ShardedCluster::new("sc", serde_json::from_value(spec).unwrap());
    object.metadata.uid = Some("first".into());
    Sharding::of(&object)
}

/// A shard, or the volumes that it has left.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the faults are independent")]
pub(super) struct Shard {
    pub(super) exists: bool,
    pub(super) is_down: bool,
    pub(super) is_unnamed: bool,
    pub(super) is_unexposed: bool,
    pub(super) assignment: Option<Assignment>,
    /// The partitions on its disks, each with the number and the target of the last move in its log.
    copies: BTreeMap<u32, (u32, ShardId)>,
    answers: Vec<ShardStatus>,
}

impl Shard {
    fn entry(&self, partition: u32) -> Option<Partition> {
        Some(self.assignment.as_ref()?.map.partitions[partition as usize])
    }

    fn serves(&self, own: ShardId, partition: u32) -> bool {
        match (self.entry(partition), self.copies.get(&partition)) {
            (Some(entry), Some(&(number, to))) if number > entry.moves => to == own,
            (entry, _) => entry.is_some_and(|it| it.shard == own),
        }
    }

    fn status(&self, own: ShardId) -> ShardStatus {
        let mut status = ShardStatus {
            assignment: self.assignment.clone(),
            ..ShardStatus::default()
        };
        for (&partition, &(number, _)) in &self.copies {
            let entry = self.entry(partition).unwrap();
            if entry.to == Some(own) && number > entry.moves {
                let (phase, reason) = (ArrivalPhase::Complete, String::new());
                let arrival = Arrival {
                    phase,
                    reason,
                    transfer: None,
                };
                status.arrivals.insert(partition, arrival);
            } else if !entry.involves(own) {
                status.leftovers.insert(partition);
            } else if entry.shard == own && entry.is_cancelled && number <= entry.moves {
                status.kept.insert(partition);
            }
        }
        status
    }

    fn assign(&mut self, shard: ShardId, map: &Map) {
        if let Some(old) = &self.assignment {
            if old.map.epoch >= map.epoch {
                return;
            }
            assert_eq!(old.map.id, map.id);
            // Like a server, it refuses a map that takes back what it knows of its own partitions.
            let mut entries = map.partitions.iter().zip(&old.map.partitions);
            if entries.any(|(new, old)| {
                (new.involves(shard) || old.involves(shard)) && takes_back(new, old)
            }) {
                return;
            }
            for partition in self.status(shard).leftovers {
                let entry = map.partitions[partition as usize];
                assert!(
                    !entry.involves(shard),
                    "{partition} returns to its old copy"
                );
            }
        } else {
            let first = map
                .numbered()
                .filter(|(_, it)| it.shard == shard && it.moves == 0);
            self.copies = first.map(|(number, _)| (number, (0, shard))).collect();
        }
        let map = map.clone();
        self.assignment = Some(Assignment { shard, map });
    }
}

fn takes_back(new: &Partition, old: &Partition) -> bool {
    let (stay, previous) = ((new.moves, new.cancelled), (old.moves, old.cancelled));
    stay < previous || (stay == previous && old.to.is_some_and(|to| new.to != Some(to)))
}

pub(super) struct World {
    pub(super) wanted: Sharding,
    pub(super) shards: BTreeMap<ShardId, Shard>,
    pub(super) stored: Option<Map>,
    /// All maps that were ever stored.
    pub(super) history: Vec<Map>,
    pub(super) rng: Rng,
    /// Chance that an answer is an earlier one of that shard.
    pub(super) stale: f32,
    /// Chance that a message is lost, that a shard makes no progress, or that the operator ends after a step.
    pub(super) mishap: f32,
    /// The size and the load of each partition, if the shards report them.
    pub(super) weights: Vec<u64>,
}

impl World {
    pub(super) fn new(seed: u64, shards: u32, partitions: u32) -> Self {
        Self {
            wanted: sharding(json!({"shards": shards, "partitions": partitions})).unwrap(),
            shards: BTreeMap::new(),
            stored: None,
            history: Vec::new(),
            rng: Rng::with_seed(seed),
            stale: 0.0,
            mishap: 0.0,
            weights: Vec::new(),
        }
    }

    pub(super) fn shard(&mut self, number: ShardId) -> &mut Shard {
        self.shards.entry(number).or_default()
    }

    pub(super) fn exchange(&mut self, newcomers: &BTreeSet<ShardId>) -> SeenShards {
        let mut all = SeenShards::new();
        for (&number, shard) in self.shards.iter_mut().filter(|(_, it)| it.exists) {
            let seen: &mut SeenShard = all.entry(number).or_default();
            (seen.addresses.primary.host, seen.addresses.primary.port) =
                (format!("sc-{number}"), 6379);
            (seen.is_ready, seen.is_unnamed) = (!shard.is_down, shard.is_unnamed);
            (seen.is_ready, seen.is_unexposed) = (!shard.is_down, shard.is_unexposed);
            if shard.is_down || self.rng.f32() < self.mishap {
                continue;
            }
            if let Some(map) = self
                .stored
                .as_ref()
                .filter(|it| it.shards.contains_key(&number))
                .filter(|_| newcomers.contains(&number) || shard.assignment.is_some())
            {
                shard.assign(number, map);
            }
            let mut status = shard.status(number);
            for (partition, weight) in (0..)
                .zip(&self.weights)
                .filter(|(it, _)| shard.serves(number, *it))
            {
                let (disk_bytes, commands) = (weight << 20, Some(*weight));
                status.loads.insert(
                    partition,
                    Load {
                        disk_bytes,
                        data_bytes: 0,
                        commands,
                    },
                );
            }
            shard.answers.push(status);
            let is_stale = self.rng.f32() < self.stale;
            let oldest = shard
                .answers
                .len()
                .saturating_sub(if is_stale { 30 } else { 1 });
            seen.status = Some(shard.answers[self.rng.usize(oldest..shard.answers.len())].clone());
        }
        all
    }

    /// Runs one round of the operator, and lets the shards work. Returns the status.
    pub(super) fn round(&mut self) -> ShardedClusterStatus {
        let seen = self.exchange(&BTreeSet::new());
        let plan = plan(&self.wanted, self.stored.as_ref(), &seen);
        if let Some(map) = plan.map.as_ref().filter(|_| plan.map != self.stored) {
            assert!(map.is_valid(), "{map:?}");
            assert!(self.stored.as_ref().is_none_or(|it| it.epoch < map.epoch));
            self.history.push(map.clone());
            self.stored = Some(map.clone());
        }
        if self.rng.f32() >= self.mishap {
            if plan.map.is_some() {
                self.exchange(&newcomers(&self.wanted, &plan, &seen));
            }
            for number in &plan.shards {
                self.shard(*number).exists = true;
            }
            for &number in seen.keys().filter(|it| !plan.shards.contains(it)) {
                self.remove(number);
            }
        }
        self.work();
        self.check();
        status(&self.wanted, &plan, &seen, &[], 0)
    }

    fn remove(&mut self, number: ShardId) {
        let (count, keeps_volumes) = (self.wanted.partitions, self.rng.bool());
        let shard = self.shard(number);
        assert!(
            !(0..count).any(|it| shard.serves(number, it)),
            "shard {number} is removed with a partition"
        );
        shard.exists = false;
        if !keeps_volumes {
            *shard = Shard::default();
        }
    }

    /// Completes moves that both shards know of, and drops leftovers.
    fn work(&mut self) {
        let running = self
            .shards
            .iter()
            .filter(|(_, it)| it.exists && !it.is_down);
        let running: Vec<ShardId> = running.map(|(number, _)| *number).collect();
        for &to in &running {
            if self.rng.f32() < 3.0 * self.mishap {
                continue;
            }
            for partition in self.shard(to).status(to).leftovers {
                self.shard(to).copies.remove(&partition);
            }
            for partition in 0..self.wanted.partitions {
                let Some(entry) = self
                    .shard(to)
                    .entry(partition)
                    .filter(|it| it.to == Some(to) && !it.is_cancelled)
                else {
                    continue;
                };
                let old = self.shard(entry.shard);
                if running.contains(&entry.shard)
                    && old.entry(partition) == Some(entry)
                    && old.serves(entry.shard, partition)
                {
                    for shard in [entry.shard, to] {
                        self.shard(shard)
                            .copies
                            .insert(partition, (entry.moves + 1, to));
                    }
                }
            }
        }
    }

    fn check(&self) {
        let has_begun = self.history.iter().any(|it| it.epoch > 1);
        for partition in 0..self.wanted.partitions {
            let owners = self
                .shards
                .iter()
                .filter(|(own, it)| it.serves(**own, partition));
            let have_data: Vec<bool> = owners
                .map(|(_, it)| it.copies.contains_key(&partition))
                .collect();
            let is_right = have_data == [true] || (have_data.is_empty() && !has_begun);
            assert!(is_right, "partition {partition}: {have_data:?}");
        }
    }

    /// Runs until the cluster is balanced, and checks the result.
    pub(super) fn settle(&mut self) {
        let is_settled = (0..400).any(|_| {
            let status = self.round();
            let mut awaited = status
                .conditions
                .iter()
                .filter(|it| ["Ready", "Balanced"].contains(&&*it.kind));
            awaited.all(|it| it.status.as_str() == "True") && status.map_epoch > 1
        });
        assert!(is_settled, "{:?}", self.round());
        let (
            map,
            Sharding {
                shards, partitions, ..
            },
        ) = (self.stored.as_ref().unwrap(), &self.wanted);
        let existing = self.shards.iter().filter(|(_, it)| it.exists);
        assert!(
            existing
                .map(|(number, _)| *number)
                .eq(ShardId::all(*shards))
        );
        for shard in ShardId::all(*shards).filter(|_| self.weights.is_empty()) {
            let count = map.owned_by(shard).count() as u32;
            assert!(
                (partitions / shards..=partitions.div_ceil(*shards)).contains(&count),
                "{map:?}"
            );
        }
    }

    /// Returns the number of moves that the stored map has ordered so far.
    pub(super) fn moves(&self) -> u32 {
        let partitions = self.stored.iter().flat_map(|it| &it.partitions);
        partitions
            .map(|it| it.moves + u32::from(it.to.is_some()))
            .sum()
    }
}
