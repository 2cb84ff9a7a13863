//! `FAILOVER`: pauses writes until a replica has all records, then promotes it.
//!
//! ```text
//! waiting-for-sync       a replica is chosen and receives all records; reads continue
//! failover-in-progress   this instance stops writing; the replica gets the last record and is promoted
//! ```
//!
//! After an abort or a failure before the promotion, this instance resumes writing under a new origin. `FORCE` loses no
//! records: the new primary fetches what it lacks from this instance.

use crate::state::pause::Paused;
use crate::state::pause_guard::PauseGuard;
use crate::state::server::Server;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::caller::call;
use tandem_instance::identity::{Meta, Peer, Target};
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, ReceiverStatus};
use tandem_proto::{Code, Epoch, InstanceId, Refusal};
use tandem_replication::peers::Port;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Interval at which the replica's progress is checked.
const POLL_PERIOD: Duration = Duration::from_millis(2);
/// Timeout for the last records and the promotion.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the choice of a replica.
const CHOICE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the status of a peer.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// Arguments of `FAILOVER`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct FailoverRequest {
    /// The replica to promote. If it is `None`, the replica with the smallest lag is chosen, then
    /// the one with the lowest `replica-priority`. Replicas with priority 0 are excluded.
    pub(super) target: Option<Target>,
    /// Whether to promote the replica after the timeout although it lacks records.
    pub(super) force: bool,
    /// Longest pause of writes; `None` for no limit.
    pub(super) timeout: Option<Duration>,
}

/// Starts a failover. Writes are paused from now on.
pub(super) fn begin(server: &Arc<Server>, request: &FailoverRequest) -> Result<(), Refusal> {
    if !server.instance.is_writable() {
        return Err(Refusal::err(
            "FAILOVER is not valid when server is a replica.",
        ));
    }
    check_current(&server.instance, request)?;
    let named = server
        .failover
        .begin(|| choose_named(server, request.target.as_ref()))?;
    let paused = PauseGuard::new(Arc::clone(server), Paused::Writes);
    let (task, request) = (Arc::clone(server), request.clone());
    server.spawn(async move {
        let deadline = request.timeout.map(|timeout| Instant::now() + timeout);
        let chosen = match named {
            Some(named) => Ok(named),
            None => choose_best(&task, deadline).await,
        };
        match chosen {
            Ok(chosen) => switch_over(&task, &chosen, request.force, deadline).await,
            Err(reason) => tracing::warn!(reason, "failover aborted, accepting writes again"),
        }
        task.failover.end();
        drop(paused);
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

/// The chosen replica.
struct Chosen {
    target: Target,
    instance_id: InstanceId,
}

impl From<&ReceiverStatus> for Chosen {
    fn from(replica: &ReceiverStatus) -> Self {
        Self {
            target: Target {
                host: replica.host.clone(),
                port: replica.port,
            },
            instance_id: replica.instance_id.clone(),
        }
    }
}

/// Returns the linked replicas.
fn replicas(server: &Server) -> Vec<ReceiverStatus> {
    let receivers = server.links().map(|links| links.status().1);
    let mut replicas = receivers.unwrap_or_default();
    replicas.retain(|one| one.kind == LinkKind::Replica);
    replicas
}

fn is_online(replica: &ReceiverStatus) -> bool {
    replica.state == LinkState::Streaming
}

/// Returns the requested replica, or `None` if one has to be chosen from the linked replicas.
fn choose_named(server: &Server, target: Option<&Target>) -> Result<Option<Chosen>, Refusal> {
    let replicas = replicas(server);
    let Some(target) = target else {
        let any = replicas.iter().any(is_online);
        return any
            .then_some(None)
            .ok_or_else(|| Refusal::err("FAILOVER requires connected replicas."));
    };
    if replicas.is_empty() {
        return Err(Refusal::err("FAILOVER requires connected replicas."));
    }
    let found = replicas
        .iter()
        .find(|one| one.port == target.port && is_same_host(&one.host, &target.host))
        .ok_or_else(|| Refusal::err("FAILOVER target HOST and PORT is not a replica."))?;
    if !is_online(found) {
        return Err(Refusal::err("FAILOVER target replica is not online."));
    }
    Ok(Some(found.into()))
}

/// Chooses the replica with the smallest lag, then the lowest priority. Writes are paused
/// meanwhile.
async fn choose_best(server: &Server, deadline: Option<Instant>) -> Result<Chosen, &'static str> {
    let bound = Instant::now() + CHOICE_TIMEOUT;
    let deadline = deadline.map_or(bound, |deadline| deadline.min(bound));
    loop {
        let mut asked = JoinSet::new();
        for replica in replicas(server).into_iter().filter(is_online) {
            let peers = server.peers();
            let limit = server.instance.call_timeout();
            asked.spawn(async move {
                let target = Chosen::from(&replica).target;
                let status = peers.ask(&target, Port::Client, limit).await;
                (replica.instance_id, status)
            });
        }
        let answers: BTreeMap<InstanceId, Option<InstanceStatus>> =
            asked.join_all().await.into_iter().collect();
        // The replicas have caught up while their priorities were requested.
        let best = replicas(server)
            .into_iter()
            .filter(is_online)
            .filter_map(|one| {
                let status = answers.get(&one.instance_id)?.as_ref()?;
                (status.priority > 0 && status.eligible).then_some((status.priority, one))
            })
            .min_by_key(|(priority, one)| (one.lag_records, *priority));
        if let Some((_, best)) = best {
            return Ok((&best).into());
        }
        if !answers.is_empty() && answers.values().all(Option::is_some) {
            return Err("every replica has priority 0 or incomplete data");
        }
        if Instant::now() >= deadline || server.failover.is_aborted() {
            return Err("no eligible replica answered in time");
        }
        sleep(POLL_PERIOD * 50).await;
    }
}

fn is_same_host(one: &str, other: &str) -> bool {
    let plain = |host: &str| match host {
        "localhost" => "127.0.0.1".to_owned(),
        host => host.to_lowercase(),
    };
    plain(one) == plain(other)
}

async fn switch_over(
    server: &Arc<Server>,
    chosen: &Chosen,
    is_forced: bool,
    deadline: Option<Instant>,
) {
    let target = &chosen.target;
    let begun = Instant::now();
    tracing::info!(%target, "failover started, writes are paused");
    let synced = wait_for_sync(server, &chosen.instance_id, deadline).await;
    if server.failover.is_aborted() || !(synced || is_forced) {
        tracing::warn!(%target, synced, "failover aborted, accepting writes again");
        return;
    }
    server.failover.promote();
    let before = server.instance.meta();
    if server.instance.quorum.leading().is_some() {
        // The replica seals this instance, which leads until then.
        return match promote(server, target, before.epoch.next()).await {
            Ok(epoch) => complete(server, target, &before, epoch, begun).await,
            Err(reason) => tracing::warn!(%target, reason, "failover failed"),
        };
    }
    server.instance.suspend();
    let last_records = Instant::now() + PROMOTION_TIMEOUT;
    let is_complete =
        synced && wait_for_sync(server, &chosen.instance_id, Some(last_records)).await;
    let aborted = server.failover.is_aborted();
    let outcome = if aborted || !(is_complete || is_forced) {
        Err("aborted, or the replica has not received the last records".to_owned())
    } else {
        promote(server, target, before.epoch.next()).await
    };
    match outcome {
        Ok(epoch) => complete(server, target, &before, epoch, begun).await,
        Err(reason) => resume(server, target, &before, &reason),
    }
}

/// Waits until the replica has all records. Returns false after the deadline or an abort.
async fn wait_for_sync(
    server: &Server,
    instance_id: &InstanceId,
    deadline: Option<Instant>,
) -> bool {
    loop {
        let holds = |links: &tandem_replication::Links| links.replica_holds_all(instance_id);
        if server.links().is_some_and(|links| holds(links)) {
            return true;
        }
        let over = deadline.is_some_and(|deadline| Instant::now() >= deadline);
        if over || server.failover.is_aborted() {
            return false;
        }
        sleep(POLL_PERIOD).await;
    }
}

/// Promotes the replica. If the reply is lost, checks whether the promotion has succeeded.
async fn promote(server: &Server, target: &Target, epoch: Epoch) -> Result<Epoch, String> {
    let command = AdminCommand::Promote {
        epoch,
        from: Vec::new(),
        timeout: None,
    };
    let deadline = Instant::now() + PROMOTION_TIMEOUT;
    let mut reason = String::new();
    while Instant::now() < deadline {
        match call(&server.instance, target, &command, PROMOTION_TIMEOUT).await {
            Ok(_) => return Ok(epoch),
            Err(error) => match error.refusal() {
                Some(refusal) => return Err(refusal.to_string()),
                None => reason = error.to_string(),
            },
        }
        let status = server
            .peers()
            .ask(target, Port::Client, POLL_PERIOD * 100)
            .await;
        if status.is_some_and(|status| status.writable && status.epoch == epoch) {
            return Ok(epoch);
        }
        sleep(POLL_PERIOD * 50).await;
    }
    Err(reason)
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
                "failed to send the new primary's address to a peer; set it there with TANDEM \
                 PEERS"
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
