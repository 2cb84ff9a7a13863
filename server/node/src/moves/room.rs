//! Checks that a partition fits into its new shard.

use crate::state::eviction::totals;
use anyhow::{Result, ensure};
use std::sync::Arc;
use std::time::Duration;
use tandem_link::shards::Member as _;
use tandem_proto::shards::Load;
use tandem_proto::{Address, StoredDatabase};
use tandem_replication::peers::{Peers, Port};
use tandem_replication::state::shared::Shared;
use tandem_store::resync::spare_bytes;
use tokio::task::block_in_place;

const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Fails if a partition would exceed `maxdata`, or fill the volume of this instance or of one that copies from it.
pub(super) async fn check(
    shared: &Arc<Shared>,
    partition: StoredDatabase,
    load: Load,
) -> Result<()> {
    check_maxdata(shared, load.data_bytes)?;
    check_volumes(shared, partition, load.disk_bytes).await
}

fn check_maxdata(shared: &Shared, data_bytes: u64) -> Result<()> {
    let instance = &shared.instance;
    let config = instance.config.read().clone();
    // Only a cache that may evict any key is sure to make room.
    let policy = config.get("maxmemory-policy").unwrap_or_default();
    if config.eviction.maxdata > 0 && !policy.starts_with("allkeys") {
        let served = instance
            .store
            .selectable()
            .filter(|it| instance.shards.serves(it.number));
        let needed = totals(served).bytes + data_bytes;
        ensure!(
            needed <= config.eviction.maxdata,
            "the new shard would have {needed} bytes of data with it; raise `maxdata` from {}",
            config.eviction.maxdata
        );
    }
    Ok(())
}

async fn check_volumes(
    shared: &Arc<Shared>,
    partition: StoredDatabase,
    disk_bytes: u64,
) -> Result<()> {
    let instance = &shared.instance;
    let store = &instance.store;
    // What an interrupted copy has brought takes no further space.
    let copied = block_in_place(|| {
        let database = store.get(partition);
        database.map_or(0, |it| it.state_bytes().max(it.remnant_bytes()))
    });
    let space = block_in_place(|| store.space())?;
    let missing = disk_bytes.saturating_sub(copied);
    let needed = missing.saturating_add(spare_bytes(missing.saturating_add(store.table_bytes())));
    let mut volumes = vec![("the new shard".to_owned(), space.free_bytes)];
    let peers = Peers::of(shared);
    for other in shared.group().linked {
        let address = Address {
            host: other.host.clone(),
            port: other.port,
        };
        let status = peers.ask(&address, Port::Link, STATUS_TIMEOUT).await;
        if let Some(volume) = status.and_then(|it| it.volume) {
            volumes.push((format!("{address} in the new shard"), volume.free_bytes));
        }
    }
    for (name, free_bytes) in volumes {
        ensure!(
            free_bytes >= needed,
            "{name} needs {} MiB of free space for it; enlarge its volumes",
            needed.div_ceil(1 << 20)
        );
    }
    Ok(())
}
