//! The scan of a `ShardedCluster`.

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};
use tandem_proto::StoredDatabase;
use tandem_proto::admin::{AdminCommand, BulkCommand};
use tandem_proto::shards::slots_of;
use tandem_proto::status::DIGEST_SLICES;
use tandem_proto::value::Value;

use super::router::Router;
use crate::exchange::{Bytes, Request, words};

/// Sends commands about the partition of a slot whose replies are lists, and returns all their elements.
async fn ask(
    router: &mut Router,
    slot: u16,
    commands: impl IntoIterator<Item = BulkCommand>,
) -> Result<Vec<Bytes>> {
    let (mut request, mut all) = (Request::default(), Vec::new());
    for command in commands {
        let args = AdminCommand::Bulk(command).to_args();
        let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        request.push_for(Some(slot), &args);
    }
    for reply in router.send(&request).await? {
        if let Value::Error(text) = reply {
            bail!("failed to list the keys around slot {slot}: {text}");
        }
        all.extend(words(reply)?);
    }
    Ok(all)
}

/// Position in the keys of a cluster. `SCAN` would miss a partition that moves to a shard that it has finished, so this
/// lists the slices of each partition, which are the same on every shard.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct SliceScan {
    partition: u32,
    slice: usize,
    /// Number of slices that are expected to have a batch of keys; 0 at the start of a partition.
    width: usize,
}

impl SliceScan {
    /// Returns the next keys, which may be none; `None` at the end.
    pub(super) async fn next(
        &mut self,
        router: &mut Router,
        partitions: u32,
        count: usize,
    ) -> Result<Option<Vec<Bytes>>> {
        let (database, width) = (self.partition, self.width.max(1));
        if database >= partitions {
            return Ok(None);
        }
        let slot = *slots_of(database, partitions).start();
        let database = StoredDatabase(database);
        let end = DIGEST_SLICES.min(self.slice + width);
        let mut used: Vec<usize> = (self.slice..end).collect();
        if width > 1 {
            let slices = used.clone();
            let sums = BulkCommand::SliceDigests { database, slices };
            let sums = used.iter().zip(ask(router, slot, [sums]).await?);
            let sums = sums.filter(|(_, sum)| sum.iter().any(|digit| *digit != b'0'));
            used = sums.map(|(slice, _)| *slice).collect();
        }
        let list = |slice| BulkCommand::KeyDigests { database, slice };
        let pairs = ask(router, slot, used.into_iter().map(list)).await?;
        let keys: Vec<Bytes> = pairs.into_iter().step_by(2).collect();
        self.slice = end;
        self.width = (width * count / keys.len().max(1)).min(width * 2);
        if end == DIGEST_SLICES {
            (self.partition, self.slice, self.width) = (self.partition + 1, 0, 0);
        }
        Ok(Some(keys))
    }
}
