//! Chooses the replica of a `FAILOVER`.

use crate::state::server::Server;
use std::collections::BTreeMap;
use std::time::Duration;
use tandem_instance::identity::Target;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState, ReceiverStatus};
use tandem_proto::{InstanceId, Refusal};
use tandem_replication::peers::Port;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Timeout for the choice of a replica.
const CHOICE_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before the replicas are asked again.
const RETRY_PERIOD: Duration = Duration::from_millis(100);

/// The chosen replica.
pub(super) struct Chosen {
    pub(super) target: Target,
    pub(super) instance_id: InstanceId,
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
pub(super) fn replicas(server: &Server) -> Vec<ReceiverStatus> {
    let receivers = server.links().map(|links| links.status().1);
    let mut replicas = receivers.unwrap_or_default();
    replicas.retain(|one| one.kind == LinkKind::Replica);
    replicas
}

fn is_online(replica: &ReceiverStatus) -> bool {
    replica.state == LinkState::Streaming
}

/// Returns the requested replica, or `None` if one has to be chosen from the linked replicas.
pub(super) fn choose_named(
    server: &Server,
    target: Option<&Target>,
) -> Result<Option<Chosen>, Refusal> {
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
pub(super) async fn choose_best(
    server: &Server,
    deadline: Option<Instant>,
) -> Result<Chosen, &'static str> {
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
        sleep(RETRY_PERIOD).await;
    }
}

fn is_same_host(one: &str, other: &str) -> bool {
    let plain = |host: &str| match host {
        "localhost" => "127.0.0.1".to_owned(),
        host => host.to_lowercase(),
    };
    plain(one) == plain(other)
}
