//! Derives the resource and the ports of each shard from a `ShardedCluster`.

use kube::Resource as _;
use serde_json::json;
use tandem_api::{DoubleMaster, Object as _, ShardedCluster, SingleMaster};
use tandem_config::LINK_PORT_OFFSET;
use tandem_plan::Kind;
use tandem_plan::sharding::{ShardSpec, Sharding};
use tandem_proto::ShardId;
use tandem_proto::status::duplication::DUPLICATION_PORT_OFFSET;

use crate::error::Error;
use crate::manifest::from_json;

/// Distance between the base ports of two shards. It has room for the instances and their Sentinel ports.
const PORT_STRIDE: u32 = 40;
/// Number of shards whose client ports lie below the first link port.
pub(super) const SHARDS_MAX: u32 = LINK_PORT_OFFSET as u32 / PORT_STRIDE;
/// Number of shards whose link ports lie below the ports for other clusters.
pub(super) const DUPLICATED_SHARDS_MAX: u32 =
    (DUPLICATION_PORT_OFFSET - LINK_PORT_OFFSET) as u32 / PORT_STRIDE;

/// Returns the base port of a shard. One that is out of range saturates, and is refused with the shard's ports.
pub(super) fn base_port(base: u16, shard: ShardId) -> u16 {
    base.saturating_add(u16::try_from(shard.0.saturating_mul(PORT_STRIDE)).unwrap_or(u16::MAX))
}

/// Returns the kind of the shards.
pub(super) fn kind(cluster: &ShardedCluster) -> &'static str {
    match cluster.spec.template.double_master {
        Some(_) => DoubleMaster::KIND,
        None => SingleMaster::KIND,
    }
}

/// Returns the resource of a shard, without a uid. `K` must be the [`kind`] of the shards.
pub(super) fn shard<K: Kind>(wanted: &Sharding, number: ShardId) -> Result<K, Error> {
    let (mut spec, auth) = match &wanted.template {
        ShardSpec::Single(spec) => (json!(spec), &spec.auth),
        ShardSpec::Double(spec) => (json!(spec), &spec.auth),
    };
    if let Some(auth) = auth {
        // Shards call each other with their own password, so none may generate one.
        spec["auth"]["secretName"] = auth.secret_of(&wanted.name).into();
    }
    let object = json!({
        "apiVersion": ShardedCluster::api_version(&()),
        "kind": K::KIND,
        "metadata": {"name": wanted.shard_name(number)},
        "spec": spec,
    });
    from_json(&object).map_err(|source| Error::Encode {
        what: "the resource of a shard",
        source,
    })
}
