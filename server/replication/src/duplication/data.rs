//! The session of one database with another cluster, in one direction. Unlike peers, the two sides do not agree on a
//! cluster id or on members in the handshake; the catalog has settled that.

use super::gateway::{Gateway, MOVE_MS, Site};
use super::relay::{self, Errand};
use super::tunnel;
use super::tunnel::Line;
use crate::pipe::single;
use crate::state::upstream::Upstream;
use anyhow::{Context as _, Result};
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::machine::uptime_ms;
use tandem_link::duplication::{Flow, Pace};
use tandem_link::freshness::Scope;
use tandem_link::message::{Hello, WelcomeDatabase};
use tandem_link::source::{Receiver, answer_database};
use tandem_link::{Frontier, FullMode, Verdict};
use tandem_proto::status::duplication::{FailMode, Phase};
use tokio::io::DuplexStream;
use tokio::time::{Instant, sleep};

const PIPE_BYTES: usize = 256 << 10;
/// Size of the pipe on a rate-limited connection. It is small so that pings do not queue behind data.
const PACED_PIPE_BYTES: usize = 4 << 10;
/// Delay for batching the records of a partition. A shard has too many sessions to wake each one for every write.
const GATHER_TIME: Duration = Duration::from_millis(20);
/// Batches per second on a rate-limited connection.
const PACED_BATCHES: u64 = 10;
/// Longest wait for the previous session. It may not notice for a long time that its connection is lost.
const PREVIOUS_TIMEOUT: Duration = Duration::from_secs(3);
const PREVIOUS_POLL_PERIOD: Duration = Duration::from_millis(10);

/// Runs a session, here or in the shard that serves its partition, until it fails or the plan ends it.
pub(super) async fn run(gateway: &Gateway, flow: &Flow, line: Line) -> Result<()> {
    let site = gateway.plan.borrow().site_of(flow);
    let session = async {
        match &site {
            None => Ok(()),
            Some(Site::Local(_)) => run_locally(gateway, flow, line).await,
            Some(Site::Shard(shard)) => {
                let errand = Errand::Session(flow.clone());
                let instance = &gateway.shared.instance;
                let entrance = instance
                    .entrance_of(*shard)
                    .context("the shard was removed")?;
                let far = relay::open(gateway, *shard, &errand).await?;
                gateway.with_sessions(flow.id, |all| all.failure.clear());
                let limit = gateway.shared.settings().timeout;
                tokio::select! {
                    () = relay::pass_on(line, far, limit) => {}
                    () = instance.entrance_left(*shard, &entrance) => {}
                }
                Ok(())
            }
        }
    };
    let begun_ms = uptime_ms();
    let ended = tokio::select! {
        ended = session => ended,
        () = gateway.until(|plan| plan.site_of(flow) != site) => Ok(()),
    };
    // A move may have ended the session, so its failure is hidden for a while, unless it has failed at once.
    if gateway.shared.instance.shards.is_enabled() && uptime_ms() - begun_ms > MOVE_MS {
        gateway.with_sessions(flow.id, |all| all.excused_until_ms = uptime_ms() + MOVE_MS);
    }
    ended
}

async fn run_locally(gateway: &Gateway, flow: &Flow, line: Line) -> Result<()> {
    let wanted_pace = || {
        let catalog = gateway.shared.instance.catalog.known();
        let theirs = catalog
            .summaries
            .get(&flow.remote)
            .filter(|_| flow.is_outgoing);
        theirs.map_or_default(|one| one.pace)
    };
    let pace = wanted_pace();
    let (near, far) = tokio::io::duplex(if pace == Pace::default() {
        PIPE_BYTES
    } else {
        PACED_PIPE_BYTES
    });
    let session = async {
        if flow.is_outgoing {
            send(gateway, flow, pace, near).await
        } else {
            receive(gateway, flow, near).await
        }
    };
    let both = async { tokio::join!(session, tunnel::run(gateway, flow, pace, line, far)) };
    tokio::select! {
        (session, tunnel) = both => tunnel.and(session),
        () = gateway.until(|_| wanted_pace() != pace) => Ok(()),
    }
}

/// Records why a session has failed, and logs a new reason.
pub(super) fn note_failure(gateway: &Gateway, flow: &Flow, error: &anyhow::Error) {
    let (reason, remote) = (error.to_string(), flow.remote.as_str());
    gateway.with_sessions(flow.id, |all| {
        all.traffic.failures += 1;
        if all.failure != reason {
            tracing::info!(
                remote,
                database = flow.database.0,
                reason,
                "duplication interrupted"
            );
            all.failure = reason;
        }
    });
}

async fn send(gateway: &Gateway, flow: &Flow, pace: Pace, pipe: DuplexStream) -> Result<()> {
    let mut settings = single::settings(&gateway.shared);
    settings.gather_time = gateway
        .shared
        .instance
        .shards
        .is_enabled()
        .then_some(GATHER_TIME);
    let sizes = &mut settings.source.sizes;
    if pace.records > 0 {
        sizes.records = sizes.records.min(pace.records.div_ceil(PACED_BATCHES));
    }
    if pace.bytes > 0 {
        sizes.bytes = sizes.bytes.min(pace.bytes.div_ceil(PACED_BATCHES) as usize);
        sizes.part_bytes = sizes.bytes;
    }
    let answer = |hello: &Hello| answer(gateway, flow, hello);
    let attached = |it: &Arc<Receiver>| gateway.with_sessions(flow.id, |all| all.outgoing.add(it));
    single::send(
        &gateway.shared,
        &settings,
        (&flow.remote, pipe),
        answer,
        attached,
    )
    .await
}

/// Chooses between a partial and a full resync.
fn answer(gateway: &Gateway, flow: &Flow, hello: &Hello) -> Result<WelcomeDatabase> {
    let instance = &gateway.shared.instance;
    let (store, catalog) = (&instance.store, instance.catalog.known());
    let theirs = hello.databases.first().cloned();
    let mut theirs = theirs.context("the hello names no database")?;
    let mut answer = answer_database(store, hello, flow.database, &theirs, false)?;
    let here = Frontier::new(&answer.vv, &answer.origins);
    let there = Frontier::new(&theirs.vv, &theirs.origins);
    let wants_copy = gateway.with_sessions(flow.id, |all| {
        all.observe(&there);
        all.backlog.begin_session(&here, &there);
        all.backlog.wants_copy()
    });
    if wants_copy && catalog.fail_mode(flow.id) == FailMode::Skip {
        theirs.requested_resync = Some(FullMode::Merge);
        answer = answer_database(store, hello, flow.database, &theirs, false)?;
    }
    if matches!(answer.verdict, Verdict::Full(_)) && catalog.phase(flow.id) == Phase::Log {
        gateway.with_sessions(flow.id, |all| all.backlog.skip());
    }
    Ok(answer)
}

/// Lets the previous session of the database apply the records that it has received. They would make a merge begin
/// again. That session is not ended, because two gateways of the other cluster would keep ending each other's.
async fn await_previous(gateway: &Gateway, flow: &Flow) {
    let deadline = Instant::now() + PREVIOUS_TIMEOUT;
    let scope = Scope::Database(flow.database);
    let is_running = || {
        let incoming = gateway.with_sessions(flow.id, |all| all.incoming.all());
        incoming.iter().any(|it| it.scope == scope)
    };
    while is_running() && Instant::now() < deadline {
        sleep(PREVIOUS_POLL_PERIOD).await;
    }
}

async fn receive(gateway: &Gateway, flow: &Flow, pipe: DuplexStream) -> Result<()> {
    await_previous(gateway, flow).await;
    let mut requested = gateway.with_sessions(flow.id, |all| all.requested_resync.take());
    let attached = |it: &Arc<Upstream>| gateway.with_sessions(flow.id, |all| all.incoming.add(it));
    let (shared, source) = (&gateway.shared, (flow.remote.as_str(), pipe));
    let ended = single::receive(shared, flow.database, source, &mut requested, attached).await;
    gateway.with_sessions(flow.id, |all| all.requested_resync = requested);
    ended
}
