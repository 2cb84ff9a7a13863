//! Connections from the gateway to other shards. They go to the entrance that a shard announces, so they follow
//! failovers, and need no further port or key. After `TANDEM SHARDS RELAY`, they carry the frames of a
//! [tunnel](super::tunnel).

use super::gateway::Gateway;
use super::tunnel::{self, Line, OPEN_TIMEOUT};
use crate::transport::wire::write_bytes;
use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tandem_instance::caller::Caller;
use tandem_link::duplication::Flow;
use tandem_proto::admin::{AdminCommand, ShardsCommand};
use tandem_proto::{Code, Refusal, ShardId};
use tokio::io::{AsyncReadExt as _, ReadHalf, WriteHalf, split};
use tokio::time::timeout;

const PIECE_BYTES: usize = 64 << 10;

/// The purpose of a connection, which its first frame states as JSON.
#[derive(Serialize, Deserialize)]
pub(super) enum Errand {
    Control,
    /// A session with another cluster, whose bytes the gateway passes on unchanged.
    Session(Flow),
}

pub(super) async fn open(gateway: &Gateway, shard: ShardId, errand: &Errand) -> Result<Line> {
    let instance = &gateway.shared.instance;
    let layout = instance.shards.layout().context("there is no map")?;
    let entrance = instance
        .entrance_of(shard)
        .context("the shard was removed")?;
    let relay = ShardsCommand::Relay(layout.assignment.map.id.clone(), shard);
    let mut caller = Caller::new(entrance, None);
    let args = AdminCommand::Shards(relay).to_args();
    caller.call(instance, &args, OPEN_TIMEOUT).await?;
    let mut line = caller.into_stream()?;
    tunnel::send(&mut line, &serde_json::to_vec(errand)?, OPEN_TIMEOUT).await?;
    Ok(line)
}

/// Passes bytes in both directions, until either connection ends or stalls. The shard reports the reason.
pub(super) async fn pass_on(one: Line, other: Line, limit: Duration) {
    async fn copy(mut from: ReadHalf<Line>, mut to: WriteHalf<Line>, limit: Duration) {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        while let Ok(Ok(1..)) = timeout(limit, from.read_buf(&mut piece)).await
            && write_bytes(&mut to, &piece, limit).await.is_ok()
        {
            piece.clear();
        }
    }
    let ((from_one, to_one), (from_other, to_other)) = (split(one), split(other));
    tokio::select! {
        () = copy(from_one, to_other, limit) => {}
        () = copy(from_other, to_one, limit) => {}
    }
}

impl Gateway {
    /// Whether this instance is the one that the gateway should talk to for this shard. `cluster` is the map id.
    pub fn stands_for(&self, cluster: &str, shard: ShardId) -> bool {
        let instance = &self.shared.instance;
        let is_meant = instance.shards.layout().is_some_and(|it| {
            (it.assignment.map.id.as_str(), it.assignment.shard) == (cluster, shard)
        });
        is_meant && shard != ShardId::FIRST && instance.is_writable() && instance.is_entrance()
    }

    /// Returns the error for `DUP` commands, if this instance is in a shard that cannot have the gateway.
    pub fn misdirection(&self) -> Option<Refusal> {
        let shards = &self.shared.instance.shards;
        match shards.layout().map(|it| it.assignment.shard) {
            Some(shard) if shard != ShardId::FIRST => Some(Refusal::fixed(
                Code::Err,
                "shard 0 has the gateway; send DUP commands there",
            )),
            None if shards.is_enabled() => {
                Some(Refusal::fixed(Code::TryAgain, "this shard has no map yet"))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncWriteExt as _, duplex};

    #[tokio::test]
    async fn a_relay_ends_when_one_side_takes_no_more_bytes() {
        let ((one, mut talking), (other, mut deaf)) = (duplex(8), duplex(8));
        let talk = async {
            loop {
                drop(deaf.write_all(b"ping").await);
                drop(timeout(Duration::from_millis(5), talking.write_all(b"data")).await);
                drop(timeout(Duration::from_millis(5), talking.read(&mut [0; 8])).await);
            }
        };
        let relay = pass_on(Box::new(one), Box::new(other), Duration::from_millis(100));
        tokio::select! {
            () = talk => {}
            ended = timeout(Duration::from_secs(20), relay) => ended.unwrap(),
        }
    }
}
