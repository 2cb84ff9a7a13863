//! Watches the status of the other instances, and keeps the view up to date.
//!
//! They are asked again at once when the local role or route changes, and in quick succession while a master has just
//! been lost.

use super::members::Members;
use super::view::{self, Answer, Member, View};
use crate::report::status::status;
use crate::state::server::Server;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::identity::Meta;
use tandem_instance::routing::LATE_ARRIVAL_MS;
use tandem_link::quorum::{BEACON_PERIOD_MS, LEASE_MS};
use tandem_proto::status::{InstanceStatus, LinkKind};
use tandem_proto::{Address, InstanceId, Side};
use tandem_replication::peers::{Sighting, Subscription};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

/// Interval between two questions to an instance.
const PERIOD: Duration = Duration::from_millis(500);
/// The same during the first [`HURRY`] without a master.
const HURRIED_PERIOD: Duration = Duration::from_millis(20);
const HURRY: Duration = Duration::from_secs(2);
/// Largest number of addresses that are asked.
const TARGETS_MAX: usize = 256;

struct Survey {
    server: Arc<Server>,
    peers: Subscription,
    members: Members,
    audiences: Vec<Audience>,
}

/// The clients of one side.
pub(super) struct Audience {
    side: Side,
    views: watch::Sender<View>,
    /// Address of the latest master, even if it is lost.
    latest_master: Option<Address>,
    replaced: Option<Address>,
}

impl Audience {
    pub(super) fn new(side: Side) -> (Self, watch::Receiver<View>) {
        let (views, receiver) = watch::channel(View::default());
        let audience = Self {
            side,
            views,
            latest_master: None,
            replaced: None,
        };
        (audience, receiver)
    }

    fn publish(
        &mut self,
        master: Option<Member>,
        master_expiry_ms: Option<u64>,
        members: &Members,
        own: &InstanceStatus,
    ) {
        if let Some(master) = &master
            && let Some(former) = self.latest_master.replace(master.address.clone())
            && former != master.address
        {
            self.replaced = Some(former);
        }
        let view = View {
            replicas: members.replicas(own.server_id, master.is_some(), self.side),
            master,
            missing: members.count_missing(&own.siblings),
            sentinels: members.sentinels(&own.instance_id, self.side),
            replaced: self.replaced.clone(),
            at_ms: uptime_ms(),
            master_expiry_ms,
        };
        self.views.send_if_modified(|current| {
            // Thousands of idle clients are not woken for nothing.
            let is_news = view.is_news_after(current);
            *current = view;
            is_news
        });
    }
}

/// Publishes views until the server stops.
pub(super) async fn run(server: Arc<Server>, audiences: Vec<Audience>) {
    let instance = Arc::clone(&server.instance);
    let mut survey = Survey {
        peers: server.peers().subscribe(),
        server,
        members: Members::default(),
        audiences,
    };
    let (mut round_at, mut lost_at) = (Instant::now(), None);
    let mut generation = instance.generation();
    let mut cards = instance.neighbours.subscribe();
    loop {
        let was_silent = silence_ms(&instance) > LEASE_MS;
        let has_master = survey.review() && !was_silent;
        lost_at = (!has_master).then(|| lost_at.unwrap_or_else(Instant::now));
        let is_hurried = lost_at.is_some_and(|at| at.elapsed() < HURRY);
        let period = if is_hurried { HURRIED_PERIOD } else { PERIOD };
        tokio::select! {
            () = survey.peers.changed() => continue,
            () = instance.changed(generation) => {
                generation = instance.generation();
                // An election can end long after the master was lost.
                lost_at = None;
            }
            Ok(()) = cards.changed() => lost_at = None,
            () = falls_silent(&instance), if !was_silent => {}
            () = sleep_until(round_at + period) => {}
        }
        round_at = Instant::now();
        survey.peers.begin_round();
    }
}

/// Returns for how long this instance has led a group that elects without hearing a majority; otherwise 0.
fn silence_ms(instance: &Instance) -> u64 {
    let quorum = &instance.quorum;
    if !quorum.is_bound() || !quorum.is_established() {
        return 0;
    }
    uptime_ms().saturating_sub(quorum.heard_ms().max(quorum.progress_ms()))
}

/// Returns when such a leader has lost its lease. It may be cut off, and then no event tells it of a successor.
async fn falls_silent(instance: &Instance) {
    while instance.quorum.is_established() {
        sleep(Duration::from_millis(BEACON_PERIOD_MS)).await;
        if silence_ms(instance) > LEASE_MS {
            return;
        }
    }
    std::future::pending::<()>().await;
}

impl Survey {
    /// Publishes the views that follow from the recent answers, and adjusts the targets to what they mention. Returns
    /// whether there is a master.
    fn review(&mut self) -> bool {
        let Some(links) = self.server.links() else {
            return false;
        };
        let instance = &self.server.instance;
        let (own, meta) = (status(&self.server, links), instance.meta());
        let own_address = own_address(instance);
        let mut answers = vec![Answer {
            address: &own_address,
            status: &own,
        }];
        let mut is_pending = false;
        let sightings = self.peers.sightings(2 * PERIOD);
        for (address, recent) in &sightings {
            is_pending |= recent.is_none();
            // The address of a pod can belong to another data set by now.
            let status = recent.as_ref().and_then(|it| it.status.as_deref());
            let status = status.filter(|status| status.cluster_id == own.cluster_id);
            answers.extend(status.map(|status| Answer { address, status }));
        }
        let mut wanted = addresses_to_ask(&own, &meta, &answers);
        // Without their primary, replicas know each other only from memory.
        wanted.extend(self.members.addresses(own.server_id, &own.instance_id));
        let neighbours = instance.neighbours.all().into_iter();
        let holder = view::latest_route(&answers).filter(|route| route.address.is_none());
        let needed = neighbours.filter(|it| {
            it.server_id == own.server_id
                || holder.is_some_and(|route| route.holder == it.instance_id)
        });
        wanted.extend(needed.map(|it| it.address));
        is_pending |= wanted.iter().any(|it| !sightings.contains_key(it));
        let mut ids = BTreeSet::new();
        // The port of a former holder answers with the status of the instance that it forwards to.
        answers.retain(|it| *it.address == own_address || wanted.contains(it.address));
        answers.retain(|answer| ids.insert(&answer.status.instance_id));
        // A minority may have missed a failover. Trust its view only while the operator probes this instance. Without
        // an operator, wait until every query has ended.
        let is_minority = 2 * answers.len() <= 1 + meta.siblings.len() + meta.peers.len();
        let is_unsure = instance.tenure.has_lapsed(uptime_ms())
            || (is_pending && !instance.tenure.is_managed());
        let may_be_deposed = silence_ms(instance) > instance.tenure.timeout_ms();
        let master = |side| {
            if is_minority && is_unsure {
                return None;
            }
            let master = view::master(&own, &answers, side)?;
            (!may_be_deposed || master.instance_id != own.instance_id).then_some(master)
        };
        self.members.update(own.server_id, &answers, uptime_ms());
        let internal = master(Side::Internal);
        let sighting = internal
            .as_ref()
            .and_then(|it| sightings.get(&it.address)?.as_ref());
        let expiry_ms = if instance.has_listed_voters() {
            sighting.map(expiry_ms_of)
        } else {
            None
        };
        for audience in &mut self.audiences {
            audience.publish(master(audience.side), expiry_ms, &self.members, &own);
        }
        self.peers.set_addresses(wanted);
        internal.is_some()
    }
}

/// Returns until when a client can be sent to a primary that has answered. If that has been replaced since, it still
/// closes such a client.
fn expiry_ms_of(sighting: &Sighting) -> u64 {
    const CONNECT_MS: u64 = 100;
    let age_ms = sighting.at.elapsed().as_millis() as u64;
    (uptime_ms() + LATE_ARRIVAL_MS - CONNECT_MS).saturating_sub(age_ms)
}

/// Returns the addresses of the local group, of the peers and of the holder. The instances of the group that answer
/// name the rest of it.
fn addresses_to_ask(
    own: &InstanceStatus,
    meta: &Meta,
    answers: &[Answer<'_>],
) -> BTreeSet<Address> {
    let group = answers
        .iter()
        .filter(|it| it.status.server_id == own.server_id);
    let linked = group.flat_map(|Answer { status, .. }| {
        let sources = status
            .links
            .iter()
            .map(|it| (it.kind, &it.instance_id, &it.host, it.port));
        let receivers = status
            .receivers
            .iter()
            .map(|it| (it.kind, &it.instance_id, &it.host, it.port));
        sources.chain(receivers)
    });
    let linked = linked
        .filter(|(kind, id, ..)| *kind == LinkKind::Replica && **id != own.instance_id)
        .map(|(.., host, port)| Address {
            host: host.clone(),
            port,
        });
    // A holder in the local group is asked at its client port.
    let is_foreign =
        |id: &InstanceId| *id != own.instance_id && !own.siblings.iter().any(|it| it == id);
    let route = view::latest_route(answers).filter(|route| is_foreign(&route.holder));
    let holder = route.and_then(|route| route.address.clone());
    let all = holder
        .into_iter()
        .chain(meta.other_addresses())
        .chain(linked);
    all.take(TARGETS_MAX).collect()
}

fn own_address(instance: &Instance) -> Address {
    let config = instance.config.read();
    Address {
        host: config.replica_announce_ip.clone().unwrap_or_default(),
        port: config.replica_announce_port.unwrap_or(config.client_port()),
    }
}
