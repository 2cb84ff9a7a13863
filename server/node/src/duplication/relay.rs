//! Connections from the gateway to other shards. They go to the address at which clients write, so they follow
//! failovers, and need no further port or key. After `TANDEM SHARDS RELAY`, they carry the frames of a
//! [tunnel](super::tunnel).

use super::gateway::Gateway;
use super::tunnel::{self, Line, OPEN_TIMEOUT};
use crate::instance::caller::Caller;
use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use tandem_link::duplication::Flow;
use tandem_proto::admin::{AdminCommand, ShardsCommand};

/// First frame of a connection, as JSON.
#[derive(Serialize, Deserialize)]
pub(super) enum Errand {
    Control,
    /// A session with another cluster, whose bytes the gateway passes on unchanged.
    Session(Flow),
}

pub(super) async fn open(gateway: &Gateway, shard: u32, errand: &Errand) -> Result<Line> {
    let instance = &gateway.shared.instance;
    let layout = instance.shards.layout().context("there is no map")?;
    let addresses = layout.shard(shard).context("the shard was removed")?;
    let relay = ShardsCommand::Relay(layout.assignment.map.id.clone(), shard);
    let mut caller = Caller::new(addresses.primary.clone(), None);
    let args = AdminCommand::Shards(relay).to_args();
    caller.call(instance, &args, OPEN_TIMEOUT).await?;
    let mut line = caller.into_stream()?;
    tunnel::send(&mut line, &serde_json::to_vec(errand)?, OPEN_TIMEOUT).await?;
    Ok(line)
}

impl Gateway {
    /// Whether this instance answers the gateway for this shard of this cluster.
    pub(crate) fn stands_for(&self, cluster: &str, shard: u32) -> bool {
        let instance = &self.shared.instance;
        let is_meant = instance.shards.layout().is_some_and(|it| {
            (it.assignment.map.id.as_str(), it.assignment.shard) == (cluster, shard)
        });
        is_meant && shard != 0 && instance.is_writable() && instance.is_entrance()
    }

    /// Returns the error for `DUP` commands, if this instance is in a shard that cannot have the gateway.
    pub(crate) fn misdirection(&self) -> Option<&'static str> {
        let shards = &self.shared.instance.shards;
        match shards.layout().map(|it| it.assignment.shard) {
            Some(1..) => Some("ERR shard 0 has the gateway; send DUP commands there"),
            None if shards.is_enabled() => Some("TRYAGAIN this shard has no map yet"),
            _ => None,
        }
    }
}
