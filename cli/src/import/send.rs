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
        // The slot of the open transaction, and its offset in the batch.
        let mut open: Option<(u16, usize)> = None;
        let keys = snapshot.steps(&mut |step| {
            if matches!(step, Step::Write(key, _) | Step::End(key) if present.has(key)) {
                return Ok(());
            }
            step.command(&mut |words| {
                let key = lookup(words[0]).and_then(|spec| spec.keys_in(words).next());
                match key.map(slot_of) {
                    Some(slot) if wanted(slot) => {
                        // Only a transaction replaces a key as a whole, and so wins or loses against another master.
                        if words[0] == b"DEL" && open.is_none() {
                            open = Some((slot, batch.bytes.len()));
                            batch.push_for(Some(slot), &[b"MULTI"]);
                        }
                        batch.push_for(Some(slot), words);
                    }
                    None if !(is_sharded && words[0] == b"SELECT") => {
                        for slot in &masters {
                            batch.push_for(Some(*slot), words);
                        }
                    }
                    _ => {}
                }
                Ok(())
            })?;
            let is_due = |(_, start): &mut (u16, usize)| {
                matches!(step, Step::End(_)) || batch.bytes.len() - *start >= BATCH_BYTES
            };
            if let Some((slot, _)) = open.take_if(is_due) {
                batch.push_for(Some(slot), &[b"EXEC"]);
            }
            // If `SELECT` fails, the following commands would run in another database.
            if open.is_none()
                && (batch.bytes.len() >= BATCH_BYTES || matches!(step, Step::Select(_)))
            {
                sender.blocking_send(std::mem::take(&mut batch))?;
            }
            Ok(())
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
