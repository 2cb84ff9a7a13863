//! `FAILOVER`: pauses writes until a replica has all records, then promotes it.
//!
//! ```text
//! waiting-for-sync       a replica is chosen and receives all records; reads continue
//! failover-in-progress   this instance stops writing; the replica gets the last record and is promoted
//! ```
//!
//! After an abort or a failure before the promotion, this instance resumes writing under a new origin. `FORCE` loses no
//! records: the new primary fetches what it lacks from this instance.

mod choice;
mod order;

use crate::state::pause::Paused;
use crate::state::pause_guard::PauseGuard;
use crate::state::server::Server;
use choice::{Chosen, choose_best, choose_named, replicas};
use order::{ASK_TIMEOUT, Order, PROMOTION_TIMEOUT, has_taken_over};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::caller::call;
use tandem_instance::identity::{Meta, Peer, Target};
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::LinkKind;
use tandem_proto::status::quorum::Term;
use tandem_proto::{Code, Epoch, InstanceId, Refusal};
use tandem_replication::peers::Port;
use tokio::time::{Instant, sleep, timeout};

/// Interval at which the replica's progress is checked.
const POLL_PERIOD: Duration = Duration::from_millis(2);
/// Interval at which its lag is checked, which costs more.
const LAG_PERIOD: Duration = Duration::from_millis(250);
/// Time in which the replica's lag has to shrink, if the command has no `TIMEOUT`. A large write may take that long.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a replica whose link has ended.
const ABSENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a promotion in quorum mode once it has begun. The voters give a candidate up after the same time.
const CANDIDACY_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for which a primary in Async mode listens for the reply to its order, even after it has resumed writing.
const LATE_REPLY_TIMEOUT: Duration = Duration::from_hours(1);

/// Arguments of `FAILOVER`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct FailoverRequest {
    /// The replica to promote. If it is `None`, the replica with the smallest lag is chosen, then
    /// the one with the lowest `replica-priority`. Replicas with priority 0 are excluded.
    pub(super) target: Option<Target>,
    /// Whether to promote the replica after the timeout although it lacks records.
    pub(super) force: bool,
    /// Longest wait for the replica to catch up. Without one, it may take as long as it makes progress.
    pub(super) timeout: Option<Duration>,
}

/// Pauses writes, and ends the failover when it is dropped.
struct UnderWay {
    server: Arc<Server>,
    _paused: PauseGuard<Arc<Server>>,
}

impl UnderWay {
    /// Begins a failover, unless one is in progress or `choose` rejects it.
    fn begin<T>(
        server: &Arc<Server>,
        choose: impl FnOnce() -> Result<T, Refusal>,
    ) -> Result<(Self, T), Refusal> {
        let chosen = server.failover.begin(choose)?;
        let under_way = Self {
            server: Arc::clone(server),
            _paused: PauseGuard::new(Arc::clone(server), Paused::Writes),
        };
        Ok((under_way, chosen))
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.server.failover.end();
    }
}

/// Starts a failover. Writes are paused from now on.
pub(super) fn begin(server: &Arc<Server>, request: &FailoverRequest) -> Result<(), Refusal> {
    if !server.instance.is_writable() {
        return Err(Refusal::err(
            "FAILOVER is not valid when server is a replica.",
        ));
    }
    check_current(&server.instance, request)?;
    let (under_way, named) =
        UnderWay::begin(server, || choose_named(server, request.target.as_ref()))?;
    let (task, request) = (Arc::clone(server), request.clone());
    server.spawn(async move {
        let deadline = request.timeout.map(|timeout| Instant::now() + timeout);
        let chosen = match named {
            Some(named) => Ok(named),
            None => choose_best(&task, deadline).await,
        };
        match chosen {
            Ok(chosen) => switch_over(under_way, &chosen, request.force, deadline).await,
            Err(reason) => tracing::warn!(reason, "failover aborted, accepting writes again"),
        }
    });
    Ok(())
}

/// Refuses while this instance waits for other sites. Only an operator tells replicas about those sites, so without one
/// the successor would serve outdated data at once.
fn check_current(instance: &Instance, request: &FailoverRequest) -> Result<(), Refusal> {
    match instance.freshness.wait() {
        Some(wait) if !instance.is_managed() && !request.force => {
            let text = format!(
                "only `FAILOVER TO HOST PORT FORCE TIMEOUT MS` works while this instance is not current: {wait}"
            );
            Err(Refusal::new(Code::Loading, text))
        }
        _ => Ok(()),
    }
}

async fn switch_over(
    under_way: UnderWay,
    chosen: &Chosen,
    is_forced: bool,
    deadline: Option<Instant>,
) {
    let server = &Arc::clone(&under_way.server);
    let target = &chosen.target;
    let begun = Instant::now();
    tracing::info!(%target, "failover started, writes are paused");
    let synced = match deadline {
        Some(deadline) => wait_for_sync(server, &chosen.instance_id, deadline).await,
        None => wait_while_progressing(server, &chosen.instance_id).await,
    };
    if server.failover.is_aborted() || !(synced || is_forced) {
        tracing::warn!(%target, synced, "failover aborted, accepting writes again");
        return;
    }
    server.failover.proceed();
    let before = server.instance.meta();
    let epoch = before.epoch.next();
    if let Some(led) = server.instance.quorum.leading() {
        return match promote_voter(server, chosen, led, epoch).await {
            Ok(()) => complete(server, target, &before, epoch, begun).await,
            Err(reason) => tracing::warn!(%target, reason, "failover failed"),
        };
    }
    server.instance.suspend();
    let last_records = Instant::now() + PROMOTION_TIMEOUT;
    let is_complete = synced && wait_for_sync(server, &chosen.instance_id, last_records).await;
    if !(is_complete || is_forced) {
        let reason = "aborted, or the replica has not received the last records";
        return resume(server, target, &before, reason);
    }
    promote_replica(under_way, target, &before, begun).await;
}

/// Promotes a voter. That seals this instance, which leads the term `led` until then.
async fn promote_voter(
    server: &Server,
    chosen: &Chosen,
    led: Term,
    epoch: Epoch,
) -> Result<(), String> {
    let order = Order::prepare(server, &chosen.target, epoch).await?;
    tokio::select! {
        outcome = order.send(CANDIDACY_TIMEOUT) => outcome,
        reason = wait_for_setback(server, &chosen.instance_id, led) => Err(reason.to_owned()),
    }
}

/// Promotes a replica in Async mode and follows it, or resumes writing.
async fn promote_replica(under_way: UnderWay, target: &Target, before: &Meta, begun: Instant) {
    let server = &Arc::clone(&under_way.server);
    let epoch = before.epoch.next();
    let order = match Order::prepare(server, target, epoch).await {
        Ok(order) => order,
        Err(reason) => return resume(server, target, before, &reason),
    };
    let mut outcome = pin!(order.send(LATE_REPLY_TIMEOUT));
    match timeout(PROMOTION_TIMEOUT, &mut outcome).await {
        Ok(Ok(())) => {}
        Ok(Err(reason)) => return resume(server, target, before, &reason),
        Err(_) if has_taken_over(server, target, epoch).await => {}
        Err(_) => {
            let reason = "the replica has not answered in time, but may still take over";
            resume(server, target, before, reason);
            drop(under_way);
            return match outcome.await {
                Ok(()) => complete_late(server, target, before.epoch, begun).await,
                Err(reason) => tracing::warn!(
                    %target,
                    reason,
                    "the replica has not confirmed the failover; if it becomes a primary, send this instance REPLICAOF \
                     with its address"
                ),
            };
        }
    }
    complete(server, target, before, epoch, begun).await;
}

/// Follows a replica that has taken over after this instance had resumed writing at the epoch `resumed`. Nothing else
/// would end that state with two primaries. The new one fetches the writes of the meantime.
async fn complete_late(server: &Arc<Server>, target: &Target, resumed: Epoch, begun: Instant) {
    // Another failover may have begun since. It is aborted, or runs to its end if it is too late for that.
    let _under_way = loop {
        if let Ok((under_way, ())) = UnderWay::begin(server, || Ok(())) {
            break under_way;
        }
        drop(server.failover.abort());
        sleep(POLL_PERIOD).await;
    };
    let meta = server.instance.meta();
    if server.instance.is_writable() && meta.epoch == resumed {
        complete(server, target, &meta, resumed.next(), begun).await;
    } else if meta.follow.as_ref() != Some(target) {
        tracing::error!(
            %target,
            "the replica of an earlier failover has taken over after all; send it REPLICAOF with the address of the \
             primary"
        );
    }
}

/// Waits until the replica has all records. Returns false after the deadline or an abort.
async fn wait_for_sync(server: &Server, instance_id: &InstanceId, deadline: Instant) -> bool {
    loop {
        let holds = |links: &tandem_replication::Links| links.replica_holds_all(instance_id);
        if server.links().is_some_and(|links| holds(links)) {
            return true;
        }
        if Instant::now() >= deadline || server.failover.is_aborted() {
            return false;
        }
        sleep(POLL_PERIOD).await;
    }
}

/// Waits until the replica has all records. Returns false after an abort, or when its lag no longer shrinks.
async fn wait_while_progressing(server: &Server, instance_id: &InstanceId) -> bool {
    let mut lowest_lag = u64::MAX;
    let mut progressed = Instant::now();
    while !wait_for_sync(server, instance_id, Instant::now() + LAG_PERIOD).await {
        let mut replicas = replicas(server).into_iter();
        let patience = match replicas.find(|it| it.instance_id == *instance_id) {
            Some(replica) if replica.lag_bytes < lowest_lag => {
                lowest_lag = replica.lag_bytes;
                progressed = Instant::now();
                PROGRESS_TIMEOUT
            }
            Some(_) => PROGRESS_TIMEOUT,
            None => ABSENCE_TIMEOUT,
        };
        if server.failover.is_aborted() || progressed.elapsed() >= patience {
            return false;
        }
    }
    true
}

/// Waits for a reason to give up on the candidate that is to succeed this instance, which has led the term `led`.
async fn wait_for_setback(server: &Server, candidate: &InstanceId, led: Term) -> &'static str {
    let deadline = Instant::now() + PROMOTION_TIMEOUT;
    loop {
        let standing = server.instance.quorum.standing();
        let has_promised = standing.promised > led;
        if has_promised && standing.promised_to != *candidate {
            return "another voter stands for a later term";
        }
        if !has_promised && Instant::now() >= deadline {
            return "the replica has not begun its promotion in time, but may still take over";
        }
        sleep(POLL_PERIOD * 5).await;
    }
}

/// Completes the failover: this instance follows the new primary, which takes over the peers.
async fn complete(
    server: &Arc<Server>,
    target: &Target,
    before: &Meta,
    epoch: Epoch,
    begun: Instant,
) {
    let followed = match server.links() {
        Some(links) => links
            .follow(epoch, target.clone())
            .map_err(|e| e.to_string()),
        None => Err("links are down".to_owned()),
    };
    if let Err(error) = followed {
        tracing::error!(%target, error, "failed to follow the promoted replica");
    }
    tracing::info!(
        %target,
        %epoch,
        elapsed_ms = begun.elapsed().as_millis() as u64,
        "failover complete"
    );
    if !before.peers.is_empty() {
        update_peers(server, target, before).await;
    }
}

/// Sends the peers to the new primary, and the address of the new primary to each peer.
async fn update_peers(server: &Server, target: &Target, before: &Meta) {
    let mut commands = vec![
        (
            target.clone(),
            AdminCommand::Members(before.members.clone()),
        ),
        (target.clone(), AdminCommand::Peers(before.peers.clone())),
    ];
    for peer in &before.peers {
        let status = server
            .peers()
            .ask(&peer.target, Port::Client, ASK_TIMEOUT)
            .await;
        let links = status.map_or_default(|status| status.links);
        let mut theirs: Vec<Peer> = links
            .into_iter()
            .filter(|link| link.kind == LinkKind::Peer && link.server_id != before.server_id)
            .map(|link| Peer {
                target: Target {
                    host: link.host,
                    port: link.port,
                },
                server_id: link.server_id,
                password: None,
            })
            .collect();
        theirs.push(Peer {
            target: target.clone(),
            server_id: before.server_id,
            password: None,
        });
        commands.push((peer.target.clone(), AdminCommand::Peers(theirs)));
    }
    for (to, command) in commands {
        if let Err(error) = call(&server.instance, &to, &command, PROMOTION_TIMEOUT).await {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "failed to pair the new primary with the other masters; if INFO peers shows no link, use TANDEM PEERS"
            );
        }
    }
}

fn resume(server: &Server, target: &Target, before: &Meta, reason: &str) {
    match server.instance.resume_writer(before.epoch) {
        Ok(_) => tracing::warn!(%target, reason, "failover failed, accepting writes again"),
        Err(error) => tracing::error!(
            %target,
            reason,
            error = &error as &dyn std::error::Error,
            "failover failed, and this instance cannot resume the role of primary"
        ),
    }
}
