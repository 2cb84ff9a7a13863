//! The control connection between the gateway and another shard, at both ends. The gateway sends the catalog and the
//! reports of other clusters, and the shard answers with its own report. See `shards.rs` in `tandem_link::duplication`.

use super::connect::repeat;
use super::control::{REPORT_BYTES_MAX, REPORT_PERIOD, REPORT_TIMEOUT};
use super::gateway::{Gateway, ShardReport};
use super::relay::{self, Errand};
use super::tunnel::{Line, OPEN_TIMEOUT};
use super::{data, tunnel};
use anyhow::{Context as _, Result, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::base::tasks::boxed;
use tandem_instance::socket::Socket;
use tandem_link::duplication::{Holdings, SharedCatalog};
use tandem_proto::{ShardId, StoredDatabase};
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

/// Shortest interval between exchanges, which applies while clients wait for a switchover.
const PERIOD_MIN: Duration = Duration::from_millis(20);
/// Time after the last change of the catalog for which a pending switchover keeps the exchanges at `PERIOD_MIN`.
const FAST_POLL_TIME: Duration = Duration::from_secs(2);
/// Longest interval between two copies of the catalog. Each overwrites the shard's confirmed positions.
const EXTRACT_PERIOD: Duration = Duration::from_secs(1);

/// A message of the gateway.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Briefing {
    extract: Option<SharedCatalog>,
    /// For each connected cluster, its contents of this shard's partitions.
    remotes: BTreeMap<String, Holdings>,
}

async fn send(line: &mut Line, message: &impl Serialize) -> Result<()> {
    let payload = serde_json::to_vec(message)?;
    tunnel::send(line, &payload, REPORT_TIMEOUT).await.map(drop)
}

async fn receive<T: DeserializeOwned>(line: &mut Line) -> Result<T> {
    let payload = tunnel::receive(line, REPORT_BYTES_MAX, REPORT_TIMEOUT).await?;
    Ok(serde_json::from_slice(&payload)?)
}

/// Stays connected to a shard until the task is dropped.
pub(super) async fn keep_briefing(gateway: Arc<Gateway>, shard: ShardId) {
    repeat(|| async {
        let Err(error) = Box::pin(brief(&gateway, shard)).await;
        let (reason, mut contacts) = (error.to_string(), gateway.shards.lock());
        let contact = contacts.entry(shard).or_default();
        if contact.failure != reason {
            tracing::warn!(
                shard = shard.0,
                reason,
                "shard is not connected to the gateway"
            );
            contact.failure = reason;
        }
    })
    .await;
}

async fn brief(gateway: &Gateway, shard: ShardId) -> Result<Infallible> {
    let mut line = relay::open(gateway, shard, &Errand::Control).await?;
    let (instance, mut plan) = (&gateway.shared.instance, gateway.plan.subscribe());
    let (mut sent, mut last_report) = (None::<(Vec<u64>, Instant)>, None);
    let mut version = (0, Instant::now());
    loop {
        let (catalog, layout) = (instance.catalog.known(), instance.shards.layout());
        let map = &layout.as_ref().context("there is no map")?.assignment.map;
        let mut briefing = Briefing {
            extract: None,
            remotes: gateway.remote_holdings(u64::MAX),
        };
        let entry = |number: StoredDatabase| map.partitions.get(number.index());
        for holdings in briefing.remotes.values_mut() {
            holdings.retain(|number, _| entry(*number).is_some_and(|it| it.involves(shard)));
        }
        let versions = catalog.summaries.values().map(|it| it.version).collect();
        sent.take_if(|(old, at)| *old != versions || at.elapsed() >= EXTRACT_PERIOD);
        if catalog.version() != version.0 {
            version = (catalog.version(), Instant::now());
        }
        if sent.is_none() {
            (sent, briefing.extract) = (Some((versions, Instant::now())), Some(catalog.extract()));
        }
        send(&mut line, &briefing).await?;
        let mut report: ShardReport = receive(&mut line).await?;
        if let Some(surplus) = report.surplus.take() {
            block_in_place(|| gateway.update(|catalog| catalog.recover(&surplus)))?;
        }
        let report = Arc::new(report);
        gateway
            .shards
            .lock()
            .entry(shard)
            .or_default()
            .note(&report);
        drop(last_report.replace(report));
        sleep(PERIOD_MIN).await;
        if !catalog.is_switching() || version.1.elapsed() > FAST_POLL_TIME {
            drop(timeout(REPORT_PERIOD, plan.changed()).await);
        }
    }
}

/// Serves a connection that the gateway has opened to this shard.
pub fn serve_gateway(gateway: Arc<Gateway>, socket: Socket) {
    tokio::spawn(boxed(async move {
        if let Err(error) = Box::pin(serve(&gateway, Box::new(socket))).await {
            tracing::debug!(%error, "connection of the gateway ended");
        }
    }));
}

async fn serve(gateway: &Gateway, mut line: Line) -> Result<()> {
    let Errand::Session(flow) = receive(&mut line).await? else {
        return answer(gateway, line).await;
    };
    // The gateway may have learned first that the session can begin.
    let is_allowed = gateway.until(|plan| plan.flows.contains(&flow));
    timeout(OPEN_TIMEOUT, is_allowed).await?;
    let ended = data::run(gateway, &flow, line).await;
    ended.inspect_err(|error| data::note_failure(gateway, &flow, error))
}

async fn answer(gateway: &Gateway, mut line: Line) -> Result<()> {
    let instance = &gateway.shared.instance;
    let mut remotes = Vec::new();
    loop {
        let briefing: Briefing = receive(&mut line).await?;
        ensure!(
            instance.is_writable() && instance.is_entrance(),
            "this instance no longer takes the writes of its shard"
        );
        let note = |(name, holdings): (String, Holdings)| {
            let holdings = Arc::new(holdings);
            gateway.note_report(&name, &holdings);
            holdings
        };
        let latest = briefing.remotes.into_iter().map(note).collect();
        drop(std::mem::replace(&mut remotes, latest));
        let report = block_in_place(|| {
            let follow = |extract| gateway.update(|catalog| catalog.follow(extract));
            let has_surplus = briefing.extract.as_ref().map(follow).transpose()?;
            let (catalog, mut report) = (instance.catalog.known(), gateway.local_report());
            report.surplus = (has_surplus == Some(true)).then(|| catalog.extract());
            report.duplications = gateway.duplications(&catalog, &gateway.facts());
            let served = &report.partitions;
            (report.duplications).retain(|it| served.contains_key(&it.terms.database));
            anyhow::Ok(report)
        })?;
        send(&mut line, &report).await?;
    }
}
