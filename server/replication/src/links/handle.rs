//! The links of an instance, as the rest of the server uses them.

use crate::exchanges::level;
use crate::exchanges::publish;
use crate::peers::{Peers, search};
use crate::receiver::dialer;
use crate::receiver::handover::{self, Collected};
use crate::repair;
use crate::source::accept;
use crate::state::client_state::ClientState;
use crate::state::downstream::Downstream;
use crate::state::seen_messages::Audience;
use crate::state::shared::Shared;
use crate::state::upstream::Upstream;
use crate::transport::wire;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::live::LiveSet;
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_instance::base::publication::{Topic, USES_CHANNEL};
use tandem_instance::base::tasks::boxed;
use tandem_instance::base::writes::Write;
use tandem_instance::identity::{StoredRole, Target};
use tandem_link::Endpoint;
use tandem_link::source::Receiver;
use tandem_merge::VersionVector;
use tandem_proto::status::{LinkKind, LinkStatus, ReceiverStatus, ReservationStatus};
use tandem_proto::{InstanceId, StoredDatabase};
use tandem_store::{Database, Lsn};
use tokio::net::TcpListener;
use tokio::time::Instant;

/// The links of an instance.
#[derive(Debug)]
pub struct Links {
    pub shared: Arc<Shared>,
    tasks: Vec<tokio::task::AbortHandle>,
}

impl Drop for Links {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
        self.shared.endpoint.paused.close();
        for dial in self.shared.dials.lock().drain(..) {
            dial.stop();
        }
        for receiver in self.shared.receivers.lock().iter() {
            receiver.close("the instance stops");
        }
    }
}

impl Links {
    /// Listens on these addresses, each with a flag for optional ones, and dials the sources that
    /// the role requires. Must be called in a multi-threaded runtime, which then runs the links.
    pub fn start(
        instance: Arc<Instance>,
        clients: Arc<dyn ClientState>,
        addresses: &[(SocketAddr, bool)],
    ) -> io::Result<Arc<Self>> {
        Self::start_with(Shared::new(instance, clients), addresses)
    }

    /// Like [`start`](Self::start), for a caller that reads the state before any link changes it.
    pub fn start_with(shared: Shared, addresses: &[(SocketAddr, bool)]) -> io::Result<Arc<Self>> {
        let shared = Arc::new(shared);
        let run = shared.endpoint.run();
        search::update_card(&shared, run);
        let mut tasks = Vec::new();
        for (address, is_optional) in addresses {
            let all = addresses.iter().map(|(one, _)| one.ip());
            match tandem_instance::base::listener::bind_among(*address, all)
                .and_then(TcpListener::from_std)
            {
                Ok(listener) => {
                    let task = accept::listen(Arc::clone(&shared), listener);
                    tasks.push(shared.runtime.spawn(boxed(task)).abort_handle());
                }
                Err(_) if *is_optional => {}
                Err(error) => {
                    let text = format!("failed to listen on link address {address}: {error}");
                    return Err(io::Error::new(error.kind(), text));
                }
            }
        }
        let repair = repair::supervise(Arc::clone(&shared));
        tasks.push(shared.runtime.spawn(boxed(repair)).abort_handle());
        let level = level::supervise(Arc::clone(&shared));
        tasks.push(shared.runtime.spawn(boxed(level)).abort_handle());
        let supervise = dialer::supervise(Arc::clone(&shared));
        tasks.push(shared.runtime.spawn(boxed(supervise)).abort_handle());
        let review = dialer::review_paused(Arc::clone(&shared));
        tasks.push(shared.runtime.spawn(boxed(review)).abort_handle());
        let calls = search::supervise(Arc::clone(&shared), run);
        tasks.push(shared.runtime.spawn(boxed(calls)).abort_handle());
        let store = search::keep_stored(Arc::clone(&shared.instance));
        tasks.push(shared.runtime.spawn(boxed(store)).abort_handle());
        Ok(Arc::new(Self { shared, tasks }))
    }

    /// Returns the table of the other instances.
    pub fn peers(&self) -> Peers {
        Peers::of(&self.shared)
    }

    /// Simulates a network partition from the other instances of the cluster for this many milliseconds.
    pub fn cut(&self, ms: u32) {
        self.shared
            .cut_until_ms
            .store(uptime_ms() + u64::from(ms), Ordering::Relaxed);
        for receiver in self.shared.receivers.lock().iter() {
            receiver.close(&wire::WireError::Cut.to_string());
        }
    }

    /// Returns how often an I/O thread has sent records to a voter itself.
    pub fn direct_batches(&self) -> u64 {
        let links = &self.shared.voter_links;
        links.direct_batches.load(Ordering::Relaxed)
    }

    /// Ends the links of all replicas, so that they repeat their handshakes.
    pub(crate) fn close_replicas(&self, reason: &str) {
        let receivers = self.shared.receivers.lock();
        let replicas = receivers
            .iter()
            .filter(|it| it.receiver.kind == LinkKind::Replica);
        replicas.for_each(|it| it.close(reason));
    }

    /// Forwards a message that a client has published to all receivers.
    pub fn publish(&self, database: StoredDatabase, topic: Topic, channel: &[u8], payload: &[u8]) {
        let audience = if (topic, channel) == (Topic::ShardChannel, USES_CHANNEL) {
            Audience::Instances
        } else if self.shared.instance.is_writable() {
            Audience::Clients
        } else {
            Audience::ClientsOfReplica
        };
        let mut seen_messages = self.shared.seen_messages.lock();
        let name = seen_messages.next(audience);
        publish::forward(&self.shared, name, database, topic, channel, payload, None);
    }

    /// Returns the state that the sessions of all links share.
    pub fn endpoint(&self) -> &Endpoint {
        &self.shared.endpoint
    }

    /// Returns the status of dialled links and of receivers.
    pub fn status(&self) -> (Vec<LinkStatus>, Vec<ReceiverStatus>) {
        let links = self
            .shared
            .dials
            .lock()
            .iter()
            .map(|dial| dial.status())
            .collect();
        let receivers = self
            .shared
            .receivers
            .lock()
            .iter()
            .map(|downstream| self.describe(downstream))
            .collect();
        (links, receivers)
    }

    fn describe(&self, downstream: &Downstream) -> ReceiverStatus {
        let mut status = downstream.receiver.status(now());
        if downstream.is_audited {
            status.audit = Some(self.shared.audits.status(&downstream.receiver.instance_id));
        }
        status
    }

    /// Describes what the repair or refill of a damaged database waits for.
    pub fn refill_progress(&self) -> String {
        let dials = self.shared.dials.lock().clone();
        let of_link = |dial: &Arc<Upstream>| dial.refill.lock().as_ref()?.progress();
        let mut all: Vec<String> = dials.iter().filter_map(of_link).collect();
        let obstacle = self.shared.repair.obstacle();
        if all.is_empty() {
            if obstacle.is_none() {
                return "being repaired".to_owned();
            }
            all.push("waiting for an intact instance to refill this one".to_owned());
        }
        all.extend(obstacle.map(|it| format!("failed to repair the damaged range: {it}")));
        all.join("; ")
    }

    /// Returns the number of replicas and peers that have applied all of these writes.
    pub fn count_applied(&self, writes: &[Write]) -> usize {
        self.count(|receiver| {
            let mut writes = writes.iter();
            writes.all(|write| receiver.holds(write.database, write.dot))
        })
    }

    /// Whether a linked replica or peer has not applied all of these writes.
    pub fn any_lacks(&self, writes: &[Write]) -> bool {
        let lacks =
            |receiver: &Receiver| writes.iter().any(|it| !receiver.holds(it.database, it.dot));
        self.count(lacks) > 0
    }

    /// Returns the number of replicas and peers that have synced all of these writes.
    pub fn count_durable(&self, writes: &[Write]) -> usize {
        self.count(|receiver| {
            let mut writes = writes.iter();
            writes.all(|write| receiver.durable_lsn(write.database) >= write.lsn)
        })
    }

    /// Returns the number of replicas with an ack of at most this age, for `min-replicas-to-write`.
    pub fn count_in_time(&self, age_max: Duration) -> usize {
        let (age_max, now) = (age_max.as_millis() as u64, now());
        self.count(|receiver| {
            receiver.kind == LinkKind::Replica && receiver.idle_ms(now) <= age_max
        })
    }

    fn count(&self, mut counts: impl FnMut(&Receiver) -> bool) -> usize {
        let receivers = self.shared.receivers.lock();
        let receivers = receivers.iter().map(|downstream| &*downstream.receiver);
        receivers
            .filter(|one| one.kind != LinkKind::Handover && counts(one))
            .count()
    }

    /// Whether a linked replica has acknowledged everything that this instance holds.
    pub fn replica_holds_all(&self, instance_id: &InstanceId) -> bool {
        self.replica_satisfies(instance_id, Receiver::reaches)
    }

    /// Whether this instance holds everything that a replica is known to hold, which may follow it through others.
    pub fn holds_all_of(&self, instance_id: &InstanceId) -> bool {
        self.replica_satisfies(instance_id, Receiver::is_within)
            || self.shared.endpoint.chain.is_vouched_for(instance_id)
    }

    /// Returns the longest time since a message from any other instance of the group. One without a link is silent.
    pub fn longest_silence_ms(&self) -> u64 {
        let meta = self.shared.instance.meta();
        let receivers = self.shared.receivers.lock();
        let silences = meta.siblings.iter().map(|sibling| {
            let links = links_of_replica(&receivers, &sibling.instance_id);
            links.map(|it| it.idle_ms(now())).min().unwrap_or(u64::MAX)
        });
        silences.max().unwrap_or(0)
    }

    /// Returns the records that a replica has acknowledged; `None` unless it follows the log of that database.
    pub fn acknowledged_by(&self, id: &InstanceId, database: &Database) -> Option<VersionVector> {
        let receivers = self.shared.receivers.lock();
        links_of_replica(&receivers, id).find_map(|it| it.acknowledged(database))
    }

    /// Evaluates a predicate on a linked replica. Returns false if the replica is not linked.
    fn replica_satisfies(
        &self,
        instance_id: &InstanceId,
        is_so: impl Fn(&Receiver, &Database) -> bool,
    ) -> bool {
        let receivers = self.shared.receivers.lock();
        let replica = links_of_replica(&receivers, instance_id).next();
        replica.is_some_and(|one| {
            let mut opened = self.shared.instance.store.opened();
            opened.all(|database| is_so(one, database))
        })
    }

    /// Returns the LSN in the source's log up to which a database was received.
    pub fn received_lsn(&self, database: StoredDatabase) -> Lsn {
        let dials = self.shared.dials.lock();
        let received = dials.iter().filter_map(|dial| {
            let received = dial.received.lock();
            received.get(&database).copied()
        });
        received.max().unwrap_or(Lsn::ZERO)
    }

    /// Returns the LSN from which reservations or other shards need a database's log, or `None` if none does.
    pub fn horizon(&self, database: &Database) -> Option<Lsn> {
        let is_writer = self.shared.instance.meta().role == StoredRole::Writer;
        let reservations = &self.shared.endpoint.reservations;
        let shards = self
            .shared
            .tunnels
            .lock()
            .get(&database.number)
            .map(LiveSet::all);
        let of_shards = shards
            .iter()
            .flatten()
            .map(|it| it.durable_lsn(database.number));
        of_shards
            .chain(reservations.horizon(database, is_writer))
            .min()
    }

    /// Describes the reservations.
    pub fn reservations(&self) -> Vec<ReservationStatus> {
        let reservations = &self.shared.endpoint.reservations;
        reservations.status(&self.shared.instance.store, now())
    }

    /// Updates and stores the reservations. To be called once a second, before logs are purged.
    /// After an error, the next call tries to store them again.
    pub fn tend_reservations(&self) -> io::Result<()> {
        self.shared.review_reservations()
    }

    /// Sets the other instances of the local group. Instances that are not listed no longer exist.
    pub fn set_siblings(&self, ids: &[InstanceId]) -> io::Result<()> {
        self.shared.instance.set_siblings(ids)?;
        self.shared.endpoint.reservations.retain_replicas(ids);
        self.shared.instance.neighbours.with(|neighbours| {
            let own_group = neighbours.card().server_id;
            neighbours.retain(|it| it.server_id != own_group || ids.contains(&it.instance_id));
        });
        Ok(())
    }

    /// Fetches records that only these instances of the local group have, until the deadline.
    pub async fn collect(&self, targets: Vec<Target>, deadline: Duration) -> Collected {
        handover::collect(&self.shared, targets, Instant::now() + deadline).await
    }

    /// Returns the number of full and of partial resyncs that were served.
    pub fn served(&self) -> (u64, u64) {
        let served = &self.shared.endpoint.served;
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        (load(&served.full), load(&served.partial))
    }

    /// Returns the number of partial resyncs that were refused because the log was purged.
    pub fn refused_places(&self) -> u64 {
        self.shared
            .endpoint
            .served
            .lost_places
            .load(Ordering::Relaxed)
    }

    /// Returns the number of received records that were present already.
    pub fn duplicates(&self) -> u64 {
        self.shared.duplicates.load(Ordering::Relaxed)
    }
}

/// Iterates over the links that serve an instance as a replica.
fn links_of_replica<'a>(
    receivers: &'a [Arc<Downstream>],
    instance_id: &'a InstanceId,
) -> impl Iterator<Item = &'a Receiver> {
    let all = receivers.iter().map(|downstream| &*downstream.receiver);
    all.filter(move |one| one.kind == LinkKind::Replica && one.instance_id == *instance_id)
}
