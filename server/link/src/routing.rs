//! Decides where the connections to the `rw-port` of an instance go, so that their clients write to one master at a
//! time, however stale their routes are.
//!
//! The operator names one *holder* in a [`Route`]. Only the holder serves the port, and all others forward to it.
//!
//! ```text
//! Closed ─ named ─▶ Opening ─ has the former holder's writes ─▶ Open ─ a planned move ─▶ Draining ─▶ Closed
//!                                                                └──── any other move ─────────────▶ Closed
//! ```

use tandem_proto::status::Route;
use tandem_proto::{Address, InstanceId};

/// Time for which the former holder keeps serving its clients in a planned move, so that it can close their connections
/// between two commands.
pub const DRAIN_MS: u64 = 50;

/// Time after which a new holder opens without a command, assuming that the operator has failed during the move.
const OPENING_MS_MAX: u64 = 10_000;

/// State of the port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Another instance is the holder, or none is known.
    Closed,
    /// This instance is the holder, and new connections wait.
    Opening {
        /// Time at which it was named.
        since_ms: u64,
    },
    /// This instance serves the port.
    Open,
    /// Connected clients are still served, and new ones are forwarded.
    Draining,
}

/// A route that is older than the known one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("STALE the route with revision {asked} is not the latest, which has revision {seen}")]
pub struct StaleRoute {
    /// Revision of the command.
    pub asked: u64,
    /// Revision of the known route.
    pub seen: u64,
}

/// The latest route that an instance knows, and the state of its port.
///
/// # Invariants
///
/// - The rank of the route never decreases.
/// - The phase is `Opening` or `Open` if and only if the route names this instance. Otherwise two masters could serve
///   the port.
#[derive(Debug, Clone)]
pub struct Routing {
    instance_id: InstanceId,
    route: Option<Route>,
    phase: Phase,
}

impl Routing {
    /// Resumes with the result of [`Routing::stored`] from before a restart.
    pub fn resume(instance_id: InstanceId, route: Option<Route>) -> Self {
        let holds = route.as_ref().is_some_and(|it| it.holder == instance_id);
        Self {
            instance_id,
            route,
            phase: if holds { Phase::Open } else { Phase::Closed },
        }
    }

    /// Returns the route to keep across a restart, or `None` to keep the previous one. It has no address, because that
    /// may belong to another server by then.
    pub fn stored(&self) -> Option<Route> {
        let is_settled = !matches!(self.phase, Phase::Opening { .. });
        let route = self.route.clone().filter(|_| is_settled)?;
        Some(Route {
            address: None,
            ..route
        })
    }

    /// Returns the latest known route.
    pub fn route(&self) -> Option<&Route> {
        self.route.as_ref()
    }

    /// Returns the state of the port.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the address to forward new connections to, if another instance is the holder.
    pub fn holder(&self) -> Option<&Address> {
        let route = self.route.as_ref()?;
        let is_other = route.holder != self.instance_id;
        route.address.as_ref().filter(|_| is_other)
    }

    /// Adopts a route from the operator. In a planned move, the former holder drains until [`Routing::drained`].
    pub fn adopt(&mut self, route: Route, is_planned: bool, now_ms: u64) -> Result<(), StaleRoute> {
        let known = self.route.as_ref().map(Route::rank);
        if known > Some(route.rank()) {
            return Err(self.stale(route.revision));
        }
        let phase = match self.phase {
            _ if known == Some(route.rank()) => self.phase,
            _ if route.holder == self.instance_id => Phase::Opening { since_ms: now_ms },
            Phase::Open if is_planned => Phase::Draining,
            _ => Phase::Closed,
        };
        self.set_route(route, phase);
        Ok(())
    }

    /// Adopts the route that another instance reports, if it is newer and names another holder. Returns whether it did.
    pub fn learn(&mut self, route: &Route) -> bool {
        let is_newer = self.route.as_ref().map(Route::rank) < Some(route.rank());
        let is_news = is_newer && route.holder != self.instance_id;
        if is_news {
            self.set_route(route.clone(), Phase::Closed);
        }
        is_news
    }

    /// Ends the draining of a former holder.
    pub fn drained(&mut self) {
        if self.phase == Phase::Draining {
            self.set_phase(Phase::Closed);
        }
    }

    /// Opens the port, if this instance is the holder of that revision.
    pub fn open(&mut self, revision: u64) -> Result<(), StaleRoute> {
        if self.route.as_ref().map(Route::rank) != Some((revision, &self.instance_id)) {
            return Err(self.stale(revision));
        }
        self.set_phase(Phase::Open);
        Ok(())
    }

    /// Opens the port if the operator has left a move unfinished. Returns whether it did.
    pub fn open_if_abandoned(&mut self, now_ms: u64) -> bool {
        let is_abandoned = matches!(self.phase, Phase::Opening { since_ms } if now_ms >= since_ms + OPENING_MS_MAX);
        if is_abandoned {
            self.set_phase(Phase::Open);
        }
        is_abandoned
    }

    fn set_route(&mut self, route: Route, phase: Phase) {
        assert!(
            self.route.as_ref().map(Route::rank) <= Some(route.rank()),
            "a route must not be replaced by an older one"
        );
        self.route = Some(route);
        self.set_phase(phase);
    }

    fn set_phase(&mut self, phase: Phase) {
        let is_holder = self
            .route
            .as_ref()
            .is_some_and(|route| route.holder == self.instance_id);
        assert!(
            is_holder == matches!(phase, Phase::Opening { .. } | Phase::Open),
            "the port must be opening or open exactly on the holder"
        );
        self.phase = phase;
    }

    fn stale(&self, asked: u64) -> StaleRoute {
        let seen = self.route.as_ref().map_or(0, |route| route.revision);
        StaleRoute { asked, seen }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(revision: u64, holder: &str) -> Route {
        let (host, port) = (holder.into(), 5379);
        Route {
            revision,
            holder: holder.into(),
            address: Some(Address { host, port }),
        }
    }

    fn holder() -> Routing {
        Routing::resume("a".into(), Some(route(3, "a")))
    }

    #[test]
    fn only_a_planned_move_drains() {
        let (mut planned, mut unplanned, mut informed) = (holder(), holder(), holder());
        planned.adopt(route(4, "b"), true, 0).unwrap();
        unplanned.adopt(route(4, "b"), false, 0).unwrap();
        assert!(informed.learn(&route(4, "b")));
        let phases = [&planned, &unplanned, &informed].map(Routing::phase);
        assert_eq!(phases, [Phase::Draining, Phase::Closed, Phase::Closed]);
        assert_eq!(planned.holder(), route(4, "b").address.as_ref());
    }

    #[test]
    fn late_commands_change_nothing() {
        let mut routing = holder();
        routing.adopt(route(4, "b"), false, 0).unwrap();
        let stale = |asked| Err(StaleRoute { asked, seen: 4 });
        assert_eq!(routing.adopt(route(3, "a"), false, 0), stale(3));
        assert_eq!(routing.adopt(route(4, "a"), false, 0), stale(4));
        assert_eq!(routing.open(3), stale(3));
        assert_eq!(routing.open(4), stale(4));
        assert!(!routing.learn(&route(9, "a")), "only the operator names it");
        assert_eq!(routing.phase(), Phase::Closed);
    }

    #[test]
    fn a_new_holder_is_not_open_after_a_restart_but_opens_if_it_is_abandoned() {
        let mut routing = Routing::resume("a".into(), None);
        routing.adopt(route(1, "a"), true, 100).unwrap();
        assert_eq!(routing.stored(), None);
        assert!(!routing.open_if_abandoned(99 + OPENING_MS_MAX));
        assert!(routing.open_if_abandoned(100 + OPENING_MS_MAX));
        let resumed = Routing::resume("a".into(), routing.stored());
        assert_eq!(resumed.phase(), Phase::Open);
    }
}
