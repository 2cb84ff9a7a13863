//! Tells every instance of the cluster that this one is the [entrance](tandem_link::shards::entrances) of its shard.
//!
//! Each recipient has a task, so that a dead one delays no other. An announcement also shows the sender's address, so two
//! shards find each other as long as one of them knows the other's address.

use crate::state::server::Server;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::tasks::Tasks;
use tandem_instance::caller::{CallError, Caller};
use tandem_link::quorum::Gate;
use tandem_link::shards::entrances::REPEAT_MS;
use tandem_proto::admin::{AdminCommand, ShardsCommand};
use tandem_proto::shards::Announcement;
use tandem_proto::status::LinkKind;
use tandem_proto::{Address, InstanceId};
use tandem_replication::state::shared::Shared;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Interval at which the directory and the replicas are looked at. A change of the role or the route does not wait.
const PERIOD: Duration = Duration::from_millis(100);
const REPEAT_PERIOD: Duration = Duration::from_millis(REPEAT_MS);
/// Delay after an instance was not reached. One that restarts has only the directory until the next attempt.
const RETRY_DELAY: Duration = Duration::from_millis(250);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the announcement of this instance, if it is an entrance.
pub(super) fn own(shared: &Shared) -> Option<Announcement> {
    let instance = &shared.instance;
    if !instance.is_writable() || !instance.routing.is_open() || instance.gate() == Gate::Shut {
        return None;
    }
    let layout = instance.shards.layout()?;
    let rw = instance.routing.status()?;
    let route = rw.route?;
    let meta = instance.meta();
    // The route can have moved since the port was seen open.
    if route.holder != meta.instance_id {
        return None;
    }
    let linked = shared.present(LinkKind::Replica);
    let siblings = meta.siblings.iter().map(|it| it.instance_id.clone());
    let absent = siblings.filter(|id| linked.iter().all(|it| it.instance_id != *id));
    Some(Announcement {
        cluster: layout.assignment.map.id.clone(),
        shard: layout.assignment.shard,
        epoch: meta.epoch,
        route,
        port: rw.port,
        absent: absent.collect(),
    })
}

/// Puts the announcement of another instance into effect. After a restart, that one does not know its own address.
pub(crate) fn receive(server: &Server, mut announcement: Announcement, sender: IpAddr) {
    announcement.route.address.get_or_insert(Address {
        host: sender.to_canonical().to_string(),
        port: announcement.port,
    });
    hear(server, &announcement);
}

fn hear(server: &Server, announcement: &Announcement) {
    if server.instance.hear_entrance(announcement.clone()) {
        let Announcement { shard, route, .. } = announcement;
        tracing::info!(shard = shard.0, ?route, "master of a shard announced");
        server.arrivals.changed.notify_one();
    }
}

/// Announces this instance whenever it is an entrance, until the runtime stops.
pub(super) async fn run(server: Arc<Server>, shared: Arc<Shared>) {
    let instance = &server.instance;
    let latest = watch::Sender::new(Announcement::default());
    let mut tasks = Tasks::default();
    loop {
        let generation = instance.generation();
        let mut recipients = Vec::new();
        if let Some(announcement) = own(&shared) {
            hear(&server, &announcement);
            recipients.extend(instance.node_addresses().into_values().flatten());
            recipients.retain(|(id, _)| *id != announcement.route.holder);
            if *latest.borrow() != announcement {
                latest.send_replace(announcement);
            }
        }
        tasks.follow(recipients, |(id, addresses)| {
            keep_telling(Arc::clone(instance), id, addresses, latest.subscribe())
        });
        drop(timeout(PERIOD, instance.changed(generation)).await);
    }
}

/// Repeats the announcement to one instance until the task is dropped.
async fn keep_telling(
    instance: Arc<Instance>,
    id: InstanceId,
    addresses: Vec<Address>,
    mut latest: watch::Receiver<Announcement>,
) {
    let mut line = None;
    let mut has_failed = false;
    loop {
        let announcement = Box::new(latest.borrow_and_update().clone());
        let command = AdminCommand::Shards(ShardsCommand::Announce(id.clone(), announcement));
        let callers = match line.take() {
            Some(caller) => vec![caller],
            None => addresses
                .iter()
                .map(|it| Caller::new(it.clone(), None))
                .collect(),
        };
        let mut pause = REPEAT_PERIOD;
        match call_any(&instance, callers, &command).await {
            Ok(caller) => line = Some(caller),
            Err(errors) => {
                if !has_failed {
                    tracing::debug!(instance = %id, ?errors, "failed to announce the master of this shard");
                }
                if errors.iter().all(|it| it.refusal().is_none()) {
                    pause = RETRY_DELAY;
                }
            }
        }
        has_failed = line.is_none();
        if let Ok(Err(_)) = timeout(pause, latest.changed()).await {
            return;
        }
    }
}

/// Sends a command over all callers at once. Returns the first that succeeds.
async fn call_any(
    instance: &Arc<Instance>,
    callers: Vec<Caller>,
    command: &AdminCommand,
) -> Result<Caller, Vec<CallError>> {
    let mut calls = JoinSet::new();
    for mut caller in callers {
        let instance = Arc::clone(instance);
        let args = command.to_args();
        calls.spawn(async move {
            let reply = caller.call(&instance, &args, CALL_TIMEOUT).await;
            (caller, reply)
        });
    }
    let mut errors = Vec::new();
    while let Some(Ok((caller, reply))) = calls.join_next().await {
        match reply {
            Ok(_) => return Ok(caller),
            Err(error) => errors.push(error),
        }
    }
    Err(errors)
}
