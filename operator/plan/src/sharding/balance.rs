//! Chooses the partitions that move, by their number, their size or their load.

use std::collections::BTreeMap;

use tandem_api::sharded_cluster::Balance;
use tandem_proto::ShardId;
use tandem_proto::shards::{Load, Map};

use super::{SeenShards, Sharding};

/// Weights below these count as equal, so that a small or idle cluster is balanced by number.
const BYTES_MIN: u64 = 16 << 20;
const COMMANDS_MIN: u64 = 20;
/// Two shards may differ by this share of the heavier one, because the measurements vary.
const TOLERANCE: (u64, u64) = (1, 5);

/// A partition and its new shard.
pub(super) type Order = (u32, ShardId);

/// The partitions as they will be divided once the ordered moves are complete.
pub(super) struct Scales<'s> {
    wanted: &'s Sharding,
    /// The shard and the weight of each partition.
    partitions: Vec<(ShardId, u64)>,
    shards: Vec<ShardId>,
    /// Whether all weights are measured. The others are taken to be average.
    pub(super) is_measured: bool,
}

impl<'s> Scales<'s> {
    pub(super) fn new(wanted: &'s Sharding, map: &Map, seen: &SeenShards) -> Self {
        let loads: BTreeMap<&u32, &Load> = seen
            .values()
            .filter_map(|it| it.status.as_ref())
            .flat_map(|it| &it.loads)
            .collect();
        let weigh = |(number, _)| match wanted.balance {
            Balance::Partitions | Balance::Off => Some(1),
            Balance::Size => Some(loads.get(&number)?.disk_bytes.max(BYTES_MIN)),
            Balance::Load => Some(loads.get(&number)?.commands?.max(COMMANDS_MIN)),
        };
        let weights: Vec<Option<u64>> = map.numbered().map(weigh).collect();
        let known = || weights.iter().flatten();
        let average = known()
            .sum::<u64>()
            .checked_div(known().count() as u64)
            .unwrap_or(1);
        let shards = map
            .partitions
            .iter()
            .map(|it| it.to.filter(|_| !it.is_cancelled).unwrap_or(it.shard));
        Self {
            wanted,
            partitions: shards
                .zip(weights.iter().map(|it| it.unwrap_or(average)))
                .collect(),
            shards: map.shards.keys().copied().collect(),
            is_measured: weights.iter().all(Option::is_some),
        }
    }

    fn is_by_number(&self) -> bool {
        matches!(self.wanted.balance, Balance::Partitions | Balance::Off)
    }

    fn weight(&self, shard: ShardId) -> u64 {
        self.partitions
            .iter()
            .filter(|it| it.0 == shard)
            .map(|it| it.1)
            .sum()
    }

    /// Returns how many partitions a shard has above its quota, if they are balanced by number.
    fn surplus(&self, shard: ShardId) -> i64 {
        self.weight(shard) as i64 - i64::from(self.wanted.quota(shard))
    }

    /// Whether an ordered move is no longer wanted. By measurements, it has to make the balance clearly worse.
    pub(super) fn regrets(&self, from: ShardId, (partition, to): Order) -> bool {
        if self.is_by_number() {
            return self.wanted.balance == Balance::Off
                || (self.surplus(to) > 0 && self.surplus(from) < 0);
        }
        let own = self.partitions[partition as usize].1;
        let worsens = self.is_measured && self.weight(to) > self.weight(from) + own * 3 / 2;
        !self.wanted.keeps(to) || (self.wanted.keeps(from) && worsens)
    }

    /// Returns the most useful move among the shards that may give or take, and counts it. `is_possible` can rule it out.
    pub(super) fn next(
        &mut self,
        (may_give, may_take): (impl Fn(ShardId) -> bool, impl Fn(ShardId) -> bool),
        is_possible: impl Fn(ShardId, Order) -> bool,
    ) -> Option<Order> {
        let is_leaving = |shard: ShardId| !self.wanted.keeps(shard);
        let burden = |shard: ShardId| {
            if self.is_by_number() {
                (false, self.surplus(shard), shard)
            } else {
                (is_leaving(shard), self.weight(shard) as i64, shard)
            }
        };
        let mut all: Vec<_> = self.shards.iter().map(|it| burden(*it)).collect();
        all.sort_unstable();
        let &(_, lightest, to) = all.iter().find(|it| may_take(it.2) && !is_leaving(it.2))?;
        let order = all
            .iter()
            .rev()
            .filter(|it| may_give(it.2) && it.2 != to)
            .find_map(|&(_, heavy, from)| {
                let own = (0..self.partitions.len() as u32)
                    .zip(&self.partitions)
                    .rev();
                let mut own =
                    own.filter(|(number, it)| it.0 == from && is_possible(from, (*number, to)));
                let gap = (heavy - lightest).max(0) as u64;
                let chosen = if self.is_by_number() {
                    own.next().filter(|_| heavy > 0 && lightest < 0)
                } else if is_leaving(from) {
                    own.max_by_key(|(_, it)| it.1)
                } else {
                    // The heavier of the two has to become clearly lighter, so that the partition does not come back.
                    let margin = heavy as u64 * TOLERANCE.0 / TOLERANCE.1;
                    let useful =
                        own.filter(|(_, it)| gap > margin && it.1 + margin.min(it.1) / 2 < gap);
                    let best = useful.min_by_key(|(_, it)| it.1.abs_diff(gap / 2));
                    best.filter(|_| self.is_measured || lightest == 0)
                };
                chosen.map(|(number, _)| (number, to))
            })?;
        self.partitions[order.0 as usize].0 = to;
        Some(order)
    }

    /// Returns the number of moves that have not been ordered yet.
    pub(super) fn moves_left(mut self) -> u32 {
        if self.is_by_number() {
            return self
                .shards
                .iter()
                .map(|it| self.surplus(*it).max(0) as u32)
                .sum();
        }
        self.shards = self
            .shards
            .iter()
            .copied()
            .filter(|it| !self.wanted.keeps(*it))
            .chain(ShardId::all(self.wanted.shards))
            .collect();
        self.is_measured = true;
        std::iter::from_fn(|| self.next((|_| true, |_| true), |_, _| true)).count() as u32
    }
}
