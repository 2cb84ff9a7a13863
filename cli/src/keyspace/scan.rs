//! Lists the keys of a database, and finds those that are listed but cannot be read.

use std::collections::BTreeSet;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::node_scan::NodeScan;
use super::pika_scan::PikaScan;
use super::reading::are_readable;
use super::remote::Remote;
use super::router::Topology;
use super::shards::SliceScan;
use crate::exchange::{Bytes, page};

/// The reason why a key that [`Scan::hidden`] has returned cannot be copied.
pub(crate) const HIDDEN: &str = "the server lists it, but reads it as missing";
/// Number of times that a key has to be listed and missing in turn. One that clients keep creating and deleting does
/// that about once in a million.
const CONFIRMATIONS: usize = 10;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Scan {
    #[serde(flatten)]
    position: Position,
    /// The position of the last page.
    #[serde(skip)]
    previous: Position,
}

impl Scan {
    /// Returns the next keys, which may be none or repeat earlier ones; `None` at the end.
    pub(crate) async fn next(&mut self, remote: &mut Remote) -> Result<Option<Vec<Bytes>>> {
        self.previous = self.position.clone();
        self.position.next(remote).await
    }

    /// Takes keys of the last page that were read as missing, and returns those that have not just been removed.
    pub(crate) async fn hidden(
        &self,
        remote: &mut Remote,
        mut keys: Vec<Bytes>,
    ) -> Result<Vec<Bytes>> {
        for _ in 0..CONFIRMATIONS {
            if keys.is_empty() {
                break;
            }
            let listed = self.previous.clone().next(remote).await?;
            let listed = BTreeSet::from_iter(listed.unwrap_or_default());
            keys.retain(|key| listed.contains(key));
            let mut readable = are_readable(remote, &keys).await?.into_iter();
            keys.retain(|_| readable.next() == Some(false));
        }
        Ok(keys)
    }
}

/// Position in the keys of a database.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Position {
    /// The server's cursor, which is opaque. `None` before the first page.
    cursor: Option<Bytes>,
    /// Greatest key so far, on Kvrocks. It scans in order, and silently starts over if it has forgotten the cursor.
    last_key: Option<Bytes>,
    /// Replaces the cursor in a sharded cluster.
    #[serde(default)]
    slices: SliceScan,
    /// Replaces it in a Redis Cluster.
    #[serde(default)]
    nodes: NodeScan,
    /// Replaces it in Pika.
    #[serde(default)]
    pika: PikaScan,
}

impl Position {
    async fn next(&mut self, remote: &mut Remote) -> Result<Option<Vec<Bytes>>> {
        let count = remote.pace.keys();
        if let Some(router) = &mut remote.router {
            return match &router.topology {
                Topology::Shards(cluster) => {
                    let partitions = cluster.partition_count();
                    self.slices.next(router, partitions, count).await
                }
                Topology::Nodes(_) => self.nodes.next(router, count).await,
            };
        }
        if let Some(pika) = remote.dialect.pika() {
            return self.pika.next(remote, pika).await;
        }
        let cursor = match self.cursor.as_deref() {
            Some(b"0") => return Ok(None),
            cursor => cursor.unwrap_or(b"0"),
        };
        let count = count.to_string();
        let reply = remote
            .ask(&[b"SCAN", cursor, b"COUNT", count.as_bytes()])
            .await?;
        let (cursor, mut keys) = page(reply)?;
        self.cursor = Some(cursor);
        if remote.dialect.is_kvrocks() {
            keys.retain(|key| Some(key) > self.last_key.as_ref());
            self.last_key = keys.last().cloned().or(self.last_key.take());
        }
        Ok(Some(keys))
    }
}
