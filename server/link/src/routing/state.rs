//! The latest route of an instance, and the phase of its port.

use super::inheritance::Inheritance;
use super::voter::VoterView;
use tandem_proto::status::{InstanceStatus, Route};
use tandem_proto::{Address, InstanceId};

/// Time for which a connection is forwarded. Its client then reconnects, usually directly to the holder.
///
/// Under a binding charter, the Service may be unable to follow the holder, or may select all voters. So connections
/// *linger* beyond this time, until the operator releases them.
pub const FORWARD_MS: u64 = 2_000;

/// Time after which a new holder opens without a command, assuming that the operator has failed during the move.
pub(super) const OPENING_MS_MAX: u64 = 10_000;

/// State of the port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Another instance is the holder, none is known, or this one was deposed.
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
/// - The phase is `Opening` or `Open` only if the route names this instance. Otherwise two masters could serve the port.
#[derive(Debug, Clone)]
pub struct Routing {
    instance_id: InstanceId,
    route: Option<Route>,
    phase: Phase,
    /// Whether the holder's group is replacing it. It may hang, so nothing is forwarded to it.
    is_holder_deposed: bool,
    /// The address at which a holder was last heard.
    located: Option<Address>,
}

impl Routing {
    /// Resumes with the result of [`Routing::stored`] from before a restart.
    pub fn resume(instance_id: InstanceId, route: Option<Route>) -> Self {
        let holds = route.as_ref().is_some_and(|it| it.holder == instance_id);
        Self {
            instance_id,
            route,
            phase: if holds { Phase::Open } else { Phase::Closed },
            is_holder_deposed: false,
            located: None,
        }
    }

    /// Returns the route to keep across a restart, or `None` to keep the previous one. It has no address, because that
    /// may belong to another server by then.
    pub fn stored(&self) -> Option<Route> {
        let route = self.announced()?;
        Some(Route {
            address: None,
            ..route
        })
    }

    /// Returns the route to pass on to other instances. A new holder keeps it back until it opens: the former one would
    /// close its clients without draining.
    pub fn announced(&self) -> Option<Route> {
        let route = self.route.clone()?;
        (route.holder != self.instance_id || self.phase == Phase::Open).then_some(route)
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
        if route.holder == self.instance_id || self.is_holder_deposed {
            return None;
        }
        route.address.as_ref()
    }

    /// Adopts a route from the operator. In a planned move, the former holder drains until [`Routing::drained`].
    ///
    /// An operator that has not seen an inheritance names the heir again, with the same revision or the next. No other
    /// holder can have come between, so the heir keeps its clients.
    pub fn adopt(
        &mut self,
        mut route: Route,
        is_planned: bool,
        now_ms: u64,
    ) -> Result<(), StaleRoute> {
        let mut confirms_heir = false;
        if let Some(known) = &self.route
            && known.is_inherited()
            && known.holder == route.holder
        {
            confirms_heir = route.revision == known.revision.saturating_add(1);
            if route.revision == known.revision {
                route.epoch = route.epoch.max(known.epoch);
            }
        }
        let known = self.route.as_ref().map(Route::rank);
        if known > Some(route.rank()) {
            return Err(self.stale(route.revision));
        }
        let phase = match self.phase {
            _ if known == Some(route.rank()) => self.phase,
            Phase::Open if confirms_heir => Phase::Open,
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

    /// [Learns](Self::learn) the route of the instance `reporter`, whose `rw-port` is at `address`; port 0 stands for
    /// none. Returns whether the route or the address of the holder has changed.
    ///
    /// An old report may be heard repeatedly. It replaces an address from the operator at most once.
    pub fn hear(&mut self, route: Option<&Route>, reporter: &InstanceId, address: Address) -> bool {
        let mut is_news = route.is_some_and(|route| self.learn(route));
        if let Some(known) = &mut self.route
            && known.holder == *reporter
            && address.port != 0
            && (known.address.is_none() || self.located.as_ref() != Some(&address))
        {
            self.located = Some(address);
            is_news |= known.address != self.located;
            known.address.clone_from(&self.located);
        }
        is_news
    }

    /// Follows the term. To be called regularly, and after each change of the role or the route; `view` is `None`
    /// without a binding charter. Returns whether the port has opened or closed.
    ///
    /// A deposed holder closes even though the route still names it. If it is elected again, the route may have moved
    /// meanwhile, so it has to inherit like any other voter.
    pub fn review(&mut self, view: Option<&VoterView>) -> bool {
        let before = self.phase;
        self.is_holder_deposed = false;
        let Some(view) = view else { return false };
        if let Some(route) = &self.route
            && view.includes(&route.holder)
            && view.leader != route.holder
            && view.epoch > route.epoch
        {
            self.is_holder_deposed = true;
            if route.holder == self.instance_id {
                self.set_phase(Phase::Closed);
            }
        }
        if view.is_alone()
            && let Some(route) = self.route_as_heir(view)
        {
            self.set_route(route, Phase::Open);
        }
        self.phase != before
    }

    /// Begins an attempt to inherit the route, if this instance leads the group of a deposed holder. Without other
    /// masters, [`review`](Self::review) has inherited it already.
    pub fn inheritance(&self, view: &VoterView, now_ms: u64) -> Option<Inheritance> {
        Some(Inheritance::new(self.route_as_heir(view)?, view, now_ms))
    }

    /// Whether an attempt still concerns the current route and term.
    pub fn awaits(&self, attempt: &Inheritance, view: &VoterView) -> bool {
        self.route_as_heir(view).as_ref() == Some(&attempt.route)
    }

    /// Opens the port if the other masters agree. `own` is the status of this instance. Returns whether it did.
    pub fn inherit(
        &mut self,
        attempt: &Inheritance,
        view: &VoterView,
        own: &InstanceStatus,
        now_ms: u64,
    ) -> bool {
        let is_agreed = self.awaits(attempt, view)
            && !attempt.has_expired(now_ms)
            && attempt.awaited(own, now_ms).is_empty();
        if is_agreed {
            self.set_route(attempt.route.clone(), Phase::Open);
        }
        is_agreed
    }

    /// Returns the route that this instance may inherit. The lease matters: a deposed leader must not take back a
    /// route that the operator has given to its successor.
    fn route_as_heir(&self, view: &VoterView) -> Option<Route> {
        if !view.is_leading || self.phase != Phase::Closed {
            return None;
        }
        let revision = match &self.route {
            Some(known) if view.includes(&known.holder) => known.revision,
            None if view.is_standalone() => 0,
            _ => return None,
        };
        let route = Route {
            revision,
            epoch: view.epoch,
            holder: self.instance_id.clone(),
            address: None,
        };
        let is_latest = self.route.as_ref().map(Route::rank) <= Some(route.rank());
        is_latest.then_some(route)
    }

    /// Whether contact with its own group renews the [tenure](crate::tenure) of this voter.
    ///
    /// A whole group can be cut off while its clients move to another master. So with several masters, it is enough
    /// only for a replica that forwards within the group: the leader then judges the requests.
    pub fn trusts_group(&self, view: &VoterView) -> bool {
        let is_held_here = self.route().is_some_and(|it| view.includes(&it.holder));
        view.is_alone() || (is_held_here && view.leader != self.instance_id)
    }

    /// Ends the draining of a former holder.
    pub fn drained(&mut self) {
        if self.phase == Phase::Draining {
            self.set_phase(Phase::Closed);
        }
    }

    /// Opens the port, if this instance is the holder of that revision.
    pub fn open(&mut self, revision: u64) -> Result<(), StaleRoute> {
        let is_named =
            |route: &Route| route.revision == revision && route.holder == self.instance_id;
        if !self.route().is_some_and(is_named) {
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
        self.is_holder_deposed &= self.route().map(Route::rank) == Some(route.rank());
        self.route = Some(route);
        self.set_phase(phase);
    }

    fn set_phase(&mut self, phase: Phase) {
        let is_holder = self
            .route
            .as_ref()
            .is_some_and(|route| route.holder == self.instance_id);
        assert!(
            is_holder || !matches!(phase, Phase::Opening { .. } | Phase::Open),
            "the port may be opening or open only on the holder"
        );
        self.phase = phase;
    }

    fn stale(&self, asked: u64) -> StaleRoute {
        let seen = self.route.as_ref().map_or(0, |route| route.revision);
        StaleRoute { asked, seen }
    }
}
