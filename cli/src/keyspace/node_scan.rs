//! The scan of a Redis or Valkey Cluster.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use tandem_operator_core::view;
use tandem_proto::shards::{SLOTS, tag_for};
use tandem_proto::value::Value;

use super::router::Router;
use crate::exchange::{Bytes, Request, page};

/// Longest wait for the migration of one slot.
const MIGRATION_MAX: Duration = Duration::from_mins(2);
const MIGRATION_POLL: Duration = Duration::from_secs(1);

/// Position in the keys of a cluster. It scans one master after the other, and begins again at the end if a slot has
/// moved or a master was replaced meanwhile. While a slot is migrating, it cannot end: keys may have gone to a master
/// that it has passed, or that has no slot yet.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct NodeScan {
    /// Index of the master.
    master: usize,
    cursor: Option<Bytes>,
    /// The router's version when this process began or resumed the pass.
    #[serde(skip)]
    version: Option<usize>,
    /// The migrating slot for which it waits, and since when.
    #[serde(skip)]
    awaited: Option<(u16, Instant)>,
    has_ended: bool,
}

impl NodeScan {
    /// Returns the next keys, which may be none; `None` at the end.
    pub(super) async fn next(
        &mut self,
        router: &mut Router,
        count: usize,
    ) -> Result<Option<Vec<Bytes>>> {
        if self.has_ended {
            return Ok(None);
        }
        let version = *self.version.get_or_insert(router.version());
        let Some(slot) = router.sample_slots().get(self.master).copied() else {
            if let Some(slot) = open_slot(router).await? {
                let since = self
                    .awaited
                    .filter(|it| it.0 == slot)
                    .map_or_else(Instant::now, |it| it.1);
                ensure!(
                    since.elapsed() < MIGRATION_MAX,
                    "slot {slot} of the cluster is still migrating; complete that, as with `redis-cli --cluster fix`"
                );
                if self.awaited.replace((slot, since)).is_none() {
                    view::complain(&format!("waiting for the migration of slot {slot}\n"));
                }
                tokio::time::sleep(MIGRATION_POLL).await;
                return Ok(Some(Vec::new()));
            }
            router.refresh().await;
            *self = Self {
                has_ended: router.version() == version && self.awaited.is_none(),
                ..Self::default()
            };
            return Ok(Some(Vec::new()));
        };
        let mut request = Request::default();
        let count = count.to_string();
        let cursor = self.cursor.as_deref().unwrap_or(b"0");
        request.push_for(Some(slot), &[b"SCAN", cursor, b"COUNT", count.as_bytes()]);
        let (cursor, keys) = match router.send(&request).await?.pop().context("no reply")? {
            Value::Error(text) => bail!("a master of the cluster refuses SCAN: {text}"),
            reply => page(reply)?,
        };
        self.cursor = Some(cursor).filter(|cursor| cursor != b"0");
        self.master += usize::from(self.cursor.is_none());
        Ok(Some(keys))
    }
}

/// Returns a slot that is migrating. For a key that does not exist, its master answers `ASK`.
async fn open_slot(router: &mut Router) -> Result<Option<u16>> {
    let mut request = Request::default();
    for slot in 0..SLOTS as u16 {
        request.push(&[
            b"EXISTS",
            format!("tandem-copy:probe{{{}}}", tag_for(slot)).as_bytes(),
        ]);
    }
    router.open_slot = None;
    router.send(&request).await?;
    Ok(router.open_slot)
}
