//! Finds out whether a server keeps the keys that a tool has sent. A cache evicts in the background, so it accepts more
//! than it keeps.

use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_operator_core::instance_client::{BULK_TIMEOUT, Connection, Failure};
use tandem_operator_core::view;
use tokio::time::{Instant, sleep};

use crate::exchange::info_field;
use crate::keyspace::pair::Place;
use crate::keyspace::remote::Remote;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time without growth after which the data counts as measured. Large collections are measured once a second.
const SETTLED: Duration = Duration::from_millis(1500);
const TIMEOUT: Duration = Duration::from_secs(30);

/// The server does not keep all keys. The number is its bound in bytes.
#[derive(Debug, thiserror::Error)]
#[error(
    "all keys were sent, but the server is evicting some: they exceed its bound of {0} bytes, or one key per 128 \
     bytes of its memory; to keep all, raise `maxdata` and `maxmemory`, or use `maxmemory-policy noeviction`"
)]
pub(crate) struct Evicted(u64);

/// The fields of `INFO` about a server with an eviction policy.
#[derive(Debug, Clone, Copy)]
struct Cache {
    evicted_keys: u64,
    used_data: u64,
    maxdata: u64,
    maxmemory: u64,
}

impl Cache {
    /// Returns `None` if the server has no policy, or does not tell.
    async fn of(server: &mut Connection) -> Result<Option<Self>> {
        let info = match server.call(&["INFO"], BULK_TIMEOUT).await {
            Err(Failure::Refused(_)) => {
                view::complain(
                    "warning: the server refuses INFO, so it is unknown whether it evicts these keys\n",
                );
                return Ok(None);
            }
            reply => reply?,
        };
        let field = |name| info_field(info.as_str()?, name);
        let number = |name| field(name).and_then(|text| text.parse().ok()).unwrap_or(0);
        let cache = Self {
            evicted_keys: number("evicted_keys"),
            used_data: number("used_data"),
            maxdata: number("maxdata"),
            maxmemory: number("maxmemory"),
        };
        let has_policy = field("maxmemory_policy").is_some_and(|policy| policy != "noeviction");
        Ok((has_policy && cache.bound() > 0).then_some(cache))
    }

    fn bound(self) -> u64 {
        if self.maxdata > 0 {
            self.maxdata
        } else {
            self.maxmemory
        }
    }
}

/// The state of a server before keys are sent, if it may evict them.
pub(crate) struct Evictions(Option<Cache>);

impl Evictions {
    /// After a restore, only `maxdata` makes a server evict.
    pub(crate) async fn before_restore(server: &mut Connection) -> Result<Self> {
        let mut cache = Cache::of(server).await?;
        if cache.take_if(|cache| cache.maxdata == 0).is_some() {
            view::put(
                "note: this server has an eviction policy, which will not apply until you set `maxdata`\n",
            );
        }
        Ok(Self(cache))
    }

    /// Waits until the server has measured its data, and fails if it has evicted keys.
    pub(crate) async fn ensure_none(&self, server: &mut Connection) -> Result<()> {
        let Some(before) = self.0 else {
            return Ok(());
        };
        let (begun, mut grown, mut bytes) = (Instant::now(), Instant::now(), 0);
        while grown.elapsed() < SETTLED
            && begun.elapsed() < TIMEOUT
            && let Some(now) = Cache::of(server).await?
        {
            // Of several masters, only one evicts.
            let has_overflowed = now.used_data > now.bound().max(before.used_data);
            ensure!(
                now.evicted_keys <= before.evicted_keys && !has_overflowed,
                Evicted(now.bound())
            );
            if now.used_data > bytes {
                (bytes, grown) = (now.used_data, Instant::now());
            }
            sleep(POLL_INTERVAL).await;
        }
        if grown.elapsed() < SETTLED || bytes > before.bound() / 10 * 9 {
            view::complain(
                "warning: the server is a cache that is full or still growing, so keys may be evicted\n",
            );
        }
        Ok(())
    }
}

/// The masters of a target that may evict keys, with their states before keys are sent.
pub(crate) struct Caches(Vec<(Place, Evictions)>);

impl Caches {
    pub(crate) async fn before_import(target: &Remote) -> Result<Self> {
        let mut all = Vec::new();
        for master in target.masters() {
            let cache = Cache::of(&mut master.connect().await?).await?;
            all.extend(cache.map(|cache| (master, Evictions(Some(cache)))));
        }
        Ok(Self(all))
    }

    pub(crate) async fn ensure_no_evictions(&self) -> Result<()> {
        for (master, evictions) in &self.0 {
            evictions.ensure_none(&mut master.connect().await?).await?;
        }
        Ok(())
    }
}
