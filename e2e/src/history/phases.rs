//! Watches the moves of a sharded cluster. It asks the masters itself, because a phase may last only milliseconds.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use tandem_proto::ShardId;
use tandem_proto::shards::{ArrivalPhase, Map, ShardStatus};
use tandem_proto::status::InstanceStatus;

use super::record::reply_text;
use super::routed::{moved_to, tag_of};
use crate::client::Client;

/// Time after which a shard is passed over, so that it does not hide the phases of others.
const REPLY_TIMEOUT: Duration = Duration::from_millis(100);
/// Time for which one copy is watched for its end.
const WATCH_TIME: Duration = Duration::from_millis(300);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Copying,
    Switching,
    Serving,
    /// The old shard removes its copy.
    Dropping,
}

impl Phase {
    pub(super) const ALL: [Self; 4] = [
        Self::Copying,
        Self::Switching,
        Self::Serving,
        Self::Dropping,
    ];
}

/// A move in one of its phases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Sighting {
    pub(super) partition: u32,
    /// Number of the move among those of the partition.
    pub(super) number: u32,
    pub(super) phase: Phase,
    pub(super) from: ShardId,
    pub(super) to: ShardId,
}

/// Connections to the masters of all shards.
#[derive(Debug)]
pub(super) struct Watcher {
    seed: SocketAddr,
    /// The newest map that a shard has had.
    pub(super) map: Map,
    /// The connection to each master, and its process.
    masters: BTreeMap<ShardId, (Client, u32)>,
}

impl Watcher {
    /// Creates a watcher. `seed` is the address of shard 0.
    pub(super) fn new(seed: SocketAddr) -> Self {
        Self {
            seed,
            map: Map::default(),
            masters: BTreeMap::new(),
        }
    }

    /// Returns the numbers of the known shards.
    pub(super) fn shards(&self) -> Vec<ShardId> {
        let others = self
            .map
            .shards
            .keys()
            .copied()
            .filter(|it| *it != ShardId::FIRST);
        others.chain([ShardId::FIRST]).collect()
    }

    /// Returns the process of a shard's master, if that has answered the last question.
    pub(super) fn master(&self, shard: ShardId) -> Option<u32> {
        Some(self.masters.get(&shard)?.1)
    }

    /// Waits briefly for the end of a copy, and returns the move if neither shard serves its partition then. The new
    /// shard alone rarely shows that, because it may get the first and the last mark together.
    pub(super) fn await_switch(&mut self, copy: Sighting) -> Option<Sighting> {
        let (mut client, pid) = self.masters.remove(&copy.from)?;
        let tag = tag_of(copy.partition, self.map.partitions.len() as u32);
        let (begun, mut has_left) = (Instant::now(), false);
        while !has_left && begun.elapsed() < WATCH_TIME {
            has_left = moved_to(&reply_text(&client.call(["EXISTS", &tag]).ok()?)).is_some();
        }
        self.masters.insert(copy.from, (client, pid));
        let phase = self.ask(copy.to).ok()?.arrivals.get(&copy.partition)?.phase;
        let is_due = matches!(phase, ArrivalPhase::Copying | ArrivalPhase::Switching);
        (has_left && is_due).then_some(Sighting {
            phase: Phase::Switching,
            ..copy
        })
    }

    /// Returns the moves that a shard reports.
    pub(super) fn look_at(&mut self, shard: ShardId) -> Result<Vec<Sighting>> {
        let status = self.ask(shard)?;
        let map = status.assignment.context("there is no map")?.map;
        let arrivals = status.arrivals.iter().filter_map(|(&partition, arrival)| {
            let entry = map.partitions[partition as usize];
            Some(Sighting {
                partition,
                number: entry.moves + 1,
                phase: match arrival.phase {
                    ArrivalPhase::Copying => Phase::Copying,
                    ArrivalPhase::Switching => Phase::Switching,
                    ArrivalPhase::Serving => Phase::Serving,
                    ArrivalPhase::Complete => return None,
                },
                from: entry.shard,
                to: shard,
            })
        });
        let leftovers = status.leftovers.iter().map(|&partition| Sighting {
            partition,
            number: map.partitions[partition as usize].moves,
            phase: Phase::Dropping,
            from: shard,
            to: map.partitions[partition as usize].shard,
        });
        let seen = arrivals.chain(leftovers).collect();
        if map.epoch > self.map.epoch {
            self.map = map;
        }
        Ok(seen)
    }

    fn ask(&mut self, shard: ShardId) -> Result<ShardStatus> {
        let (mut client, pid) = match self.masters.remove(&shard) {
            Some(known) => known,
            None => self.connect(shard)?,
        };
        let status = json(&mut client, &["TANDEM", "SHARDS", "STATUS"])?;
        self.masters.insert(shard, (client, pid));
        Ok(status)
    }

    fn connect(&self, shard: ShardId) -> Result<(Client, u32)> {
        let mut address = self.seed;
        if shard > ShardId(0) {
            address.set_port(
                self.map
                    .shards
                    .get(&shard)
                    .context("no such shard")?
                    .primary
                    .port,
            );
        }
        let mut client = Client::connect(address)?;
        client.stream().set_read_timeout(Some(REPLY_TIMEOUT))?;
        let status: InstanceStatus = json(&mut client, &["TANDEM", "STATUS"])?;
        Ok((client, status.pid))
    }
}

fn json<T: DeserializeOwned>(client: &mut Client, words: &[&str]) -> Result<T> {
    let reply = client.ask(words)?;
    Ok(serde_json::from_slice(
        reply.as_bytes().unwrap_or_default(),
    )?)
}
