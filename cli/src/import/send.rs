//! Sends the keys and functions of an RDB file to a server or a cluster.

use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use tandem_node::import::file::{Snapshot, Step};
use tandem_proto::command::lookup;
use tandem_proto::shards::slot_of;
use tokio::sync::mpsc;

use super::existing::Present;
use crate::exchange::{Request, errors};
use crate::keyspace::remote::Remote;

/// Size of the commands that are sent together.
const BATCH_BYTES: usize = 64 << 10;

/// Replaces the keys of the target whose slots are `wanted`, unless they are `present`. Returns the number of keys in the file.
pub(crate) async fn send(
    snapshot: Snapshot,
    target: &mut Remote,
    present: Arc<Present>,
    wanted: impl Fn(u16) -> bool + Send + 'static,
) -> Result<u64> {
    let ((sender, mut batches), masters) = (mpsc::channel(1), target.sample_slots());
    let (is_sharded, doubts) = (target.is_sharded(), target.doubts());
    let reading = tokio::task::spawn_blocking(move || {
        let mut batch = Request::default();
        let mut add = |words: &[&[u8]]| {
            match lookup(words[0])
                .and_then(|spec| spec.keys_in(words).next())
                .map(slot_of)
            {
                Some(slot) if wanted(slot) => batch.push_for(Some(slot), words),
                None if !(is_sharded && words[0] == b"SELECT") => {
                    for slot in &masters {
                        batch.push_for(Some(*slot), words);
                    }
                }
                _ => {}
            }
            // If `SELECT` fails, the following commands would run in another database.
            if batch.bytes.len() >= BATCH_BYTES || words[0] == b"SELECT" {
                sender.blocking_send(std::mem::take(&mut batch))?;
            }
            anyhow::Ok(())
        };
        let keys = snapshot.steps(&mut |step| match step {
            Step::Write(key, _) | Step::End(key) if present.has(key) => Ok(()),
            step => step.command(&mut add),
        })?;
        sender.blocking_send(batch)?;
        anyhow::Ok(keys)
    });
    while let Some(batch) = batches.recv().await {
        if let Some(text) = errors(&target.send(&batch).await?).next() {
            bail!("the server answered `{text}`");
        }
        ensure!(
            target.doubts() == doubts,
            "a master of the cluster has failed"
        );
    }
    reading.await?
}
