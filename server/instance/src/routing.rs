//! The [`Routing`] of the `rw-port`, shared between threads. Without that port, the client port may take its place.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tandem_config::Config;
use tandem_link::role::RoleMachine;
use tandem_link::routing::{Phase, Routing};
use tandem_lock::Mutex;
use tandem_proto::status::{Route, RwStatus};
use tandem_proto::{Address, Epoch};
use tokio::sync::watch;

use crate::base::machine::uptime_ms;

/// Time for which a client may still arrive because it was told that this instance is the primary. It is the largest age
/// of a Sentinel's view, and covers the connections that have waited for a process that hung.
pub const LATE_ARRIVAL_MS: u64 = 1_000;

/// Where a new connection to the port goes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    /// This instance serves it.
    Here,
    /// It is forwarded to the holder.
    Holder(Address),
    /// It waits.
    Undecided,
}

#[derive(Debug)]
struct RoutingState {
    routing: Routing,
    /// Whether the role allows serving the port.
    may_serve: bool,
    /// Number of tasks that are ending the writes of this primary.
    leaving: usize,
    /// Whether the process ends.
    is_stopping: bool,
    /// Uptime at which the destination last changed.
    rerouted_ms: u64,
}

/// The state of the `rw-port`.
#[derive(Debug)]
pub struct SharedRouting {
    state: Mutex<RoutingState>,
    /// Number of the port if there is one, set when the ports are bound.
    pub port: OnceLock<Option<u16>>,
    /// Whether commands of connected clients run.
    serves: AtomicBool,
    /// Whether clients are refused, because another cluster is the writer. The routing goes on regardless.
    refuses: AtomicBool,
    /// Whether clients are sent to the client port of the primary, and stay until it closes their connections.
    names_client_port: bool,
    /// See [`is_former_client`](Self::is_former_client); 0 on a primary.
    former_clients_until_ms: AtomicU64,
    /// See [`is_newcomer`](Self::is_newcomer).
    is_newcomer: AtomicBool,
    started_ms: u64,
    destination: watch::Sender<Destination>,
    /// Each lingering connection has a receiver, and ends at the next change.
    releases: watch::Sender<()>,
}

impl SharedRouting {
    pub(crate) fn new(routing: Routing, config: &Config, epoch: Epoch) -> Self {
        let is_announced = config.sentinel_port != 0 || !config.sync_voters.is_empty();
        Self {
            state: Mutex::new(RoutingState {
                routing,
                may_serve: false,
                leaving: 0,
                is_stopping: false,
                rerouted_ms: 0,
            }),
            port: OnceLock::new(),
            serves: AtomicBool::new(false),
            refuses: AtomicBool::new(false),
            names_client_port: is_announced && config.rw_port.is_none(),
            former_clients_until_ms: AtomicU64::new(0),
            is_newcomer: AtomicBool::new(epoch == Epoch::NONE && !config.sync_voters.is_empty()),
            started_ms: uptime_ms(),
            destination: watch::Sender::new(Destination::Undecided),
            releases: watch::Sender::new(()),
        }
    }

    /// Reads or changes the routing.
    pub fn with<T>(&self, change: impl FnOnce(&mut Routing) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state.routing);
        self.publish(&mut state);
        result
    }

    /// Applies a change of role. The role is read under the lock, so that a late call cannot restore an earlier one.
    pub(crate) fn mirror_role(&self, machine: &RoleMachine) {
        let mut state = self.state.lock();
        let may_serve = machine.role().may_serve();
        if may_serve {
            self.former_clients_until_ms.store(0, Ordering::SeqCst);
        } else if state.may_serve && self.names_client_port {
            let until_ms = uptime_ms() + LATE_ARRIVAL_MS;
            self.former_clients_until_ms
                .store(until_ms, Ordering::SeqCst);
        }
        state.may_serve = may_serve;
        self.publish(&mut state);
    }

    /// Applies the epoch of the group. After the first one, a newcomer may have the address of a former primary.
    pub(crate) fn mirror_epoch(&self, epoch: Epoch) {
        if epoch == Epoch::NONE || !self.is_newcomer() {
            return;
        }
        if epoch > Epoch::FIRST {
            let until_ms = (uptime_ms() + 1).max(self.started_ms + LATE_ARRIVAL_MS);
            self.former_clients_until_ms
                .store(until_ms, Ordering::SeqCst);
        }
        self.is_newcomer.store(false, Ordering::SeqCst);
    }

    /// Whether this is a listed voter with a new directory that has not joined its group yet.
    #[inline]
    pub fn is_newcomer(&self) -> bool {
        self.is_newcomer.load(Ordering::SeqCst)
    }

    /// Begins or ends the departure of a primary, during which new connections wait.
    pub fn set_leaving(&self, is_leaving: bool) {
        let mut state = self.state.lock();
        state.leaving = state
            .leaving
            .saturating_add_signed(if is_leaving { 1 } else { -1 });
        self.publish(&mut state);
    }

    fn publish(&self, state: &mut RoutingState) {
        let phase = state.routing.phase();
        let serves = state.may_serve && matches!(phase, Phase::Open | Phase::Draining);
        self.serves.store(serves, Ordering::Release);
        let destination = match state.routing.holder() {
            _ if state.is_stopping => Destination::Undecided,
            Some(holder) => Destination::Holder(holder.clone()),
            None if serves && phase == Phase::Open && state.leaving == 0 => Destination::Here,
            None => Destination::Undecided,
        };
        let is_new = self.destination.send_if_modified(|current| {
            let is_new = *current != destination;
            *current = destination;
            is_new
        });
        if is_new {
            state.rerouted_ms = uptime_ms();
        }
    }

    /// Returns for how long new connections have been meant for the same other instance.
    pub fn forwarding_ms(&self) -> u64 {
        let state = self.state.lock();
        state
            .routing
            .holder()
            .map_or(0, |_| uptime_ms() - state.rerouted_ms)
    }

    /// Whether commands of connected clients run.
    #[inline]
    pub fn serves(&self) -> bool {
        self.serves.load(Ordering::Acquire)
    }

    /// Whether a connection that was opened at this uptime may mistake this instance for the primary that it has been.
    #[inline]
    pub fn is_former_client(&self, opened_ms: u64) -> bool {
        opened_ms < self.former_clients_until_ms()
    }

    /// Whether such a connection was opened after the role was lost.
    pub fn is_late_arrival(&self, opened_ms: u64) -> bool {
        opened_ms + LATE_ARRIVAL_MS > self.former_clients_until_ms()
    }

    /// Returns the uptime from which connections are not those of [former clients](Self::is_former_client).
    #[inline]
    pub fn former_clients_until_ms(&self) -> u64 {
        self.former_clients_until_ms.load(Ordering::SeqCst)
    }

    /// Whether this primary has clients that it closes when it leaves.
    pub fn has_clients(&self) -> bool {
        self.names_client_port || self.is_open()
    }

    /// Whether this primary is leaving, and closes the clients of its client port.
    pub fn drains_client_port(&self) -> bool {
        self.names_client_port && self.state.lock().leaving > 0
    }

    /// Whether clients are refused, because another cluster is the writer.
    #[inline]
    pub fn refuses(&self) -> bool {
        self.refuses.load(Ordering::Acquire)
    }

    /// Begins or ends the refusal of clients. Returns whether that is a change.
    pub fn set_refusing(&self, refuses: bool) -> bool {
        self.refuses.swap(refuses, Ordering::AcqRel) != refuses
    }

    /// Whether this instance serves new connections.
    pub fn is_open(&self) -> bool {
        *self.destination.borrow() == Destination::Here
    }

    /// Returns the destination of new connections and its changes.
    pub fn destination(&self) -> watch::Receiver<Destination> {
        self.destination.subscribe()
    }

    /// Asks all forwarded connections to end, before a shutdown. Returns how many are left.
    pub fn stop_forwarding(&self) -> usize {
        self.state.lock().is_stopping = true;
        self.destination.send_replace(Destination::Undecided);
        self.forwarded()
    }

    /// Returns the number of connections that wait or are forwarded.
    pub fn forwarded(&self) -> usize {
        self.destination.receiver_count()
    }

    /// Whether connections wait for a destination.
    pub fn has_waiting(&self) -> bool {
        self.forwarded() > 0 && *self.destination.borrow() == Destination::Undecided
    }

    /// Counts a forwarded connection as lingering, and returns when it has to end.
    pub async fn linger(&self) {
        self.releases
            .subscribe()
            .changed()
            .await
            .unwrap_or_default();
    }

    /// Ends the connections that linger.
    pub fn release_lingering(&self) {
        self.releases.send_replace(());
    }

    /// Returns the route for the card of this instance.
    pub fn announced(&self) -> Option<Route> {
        self.state.lock().routing.announced()
    }

    /// Returns the state for `TANDEM STATUS`.
    pub fn status(&self) -> Option<RwStatus> {
        let state = self.state.lock();
        Some(RwStatus {
            port: (*self.port.get()?)?,
            route: state.routing.route().cloned(),
            is_open: state.routing.phase() == Phase::Open,
            lingering: self.releases.receiver_count(),
        })
    }
}
