//! The transitions of quorum mode, in the order of a failover: stand, seal, become the leader, open.

use super::appointment::StoredRole;
use super::error::{PromotionError, RoleError};
use super::host::RoleHost;
use super::machine::{RoleMachine, prepare_data};
use super::state::Role;
use crate::quorum::{Action, Candidacy, Gate, Nomination};
use tandem_proto::status::quorum::{Ballot, Mandate, Term, Voters};
use tandem_proto::{Epoch, InstanceId};

/// A term that this instance is about to promise to a candidate.
#[derive(Debug, Clone, Copy)]
pub struct Promise<'c> {
    term: Term,
    candidate: &'c InstanceId,
    is_from_primary: bool,
}

impl Promise<'_> {
    /// Whether the instance has to [step down](crate::quorum::StepDown) first, so that its ballot covers all its writes.
    pub fn needs_step_down(&self) -> bool {
        self.is_from_primary
    }
}

/// The step that an instance in quorum mode takes without a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resumption {
    /// It keeps its state.
    Stay,
    /// It stands for the next round of its own epoch. That needs no claim, because any later epoch supersedes it.
    Stand {
        /// The epoch that it has led.
        epoch: Epoch,
        /// The voters with which it has led.
        voters: Voters,
    },
    /// It asks the instances in `sync-voters` whether it should be their first leader.
    Found,
    /// It [gives up](RoleMachine::give_up), because it has promised another epoch than the one that it has led.
    GiveUp,
}

/// A candidacy that has begun, with its first action.
type Begun<A> = (Candidacy<A>, Action<A>);

impl RoleMachine {
    /// Begins a candidacy, and returns it with its first action; `None` if the instance leads this epoch already. A
    /// candidate keeps its role until it seals itself. The caller runs one candidacy at a time.
    pub fn stand<A: Clone + PartialEq>(
        &self,
        host: &impl RoleHost,
        nomination: Nomination<A>,
    ) -> Result<Option<Begun<A>>, PromotionError> {
        let led = self.quorum.leading();
        if led.is_some_and(|term| term.epoch == nomination.epoch) {
            return Ok(None);
        }
        prepare_data(host)?;
        host.appointment().check_epoch(nomination.epoch)?;
        let begun = Candidacy::begin(&self.quorum, &self.instance_id, nomination)?;
        Ok(Some(begun))
    }

    /// Checks a request for a ballot. Nothing changes yet, so a stale candidate does not disturb a primary.
    pub fn check_seal<'c>(
        &self,
        host: &impl RoleHost,
        term: Term,
        candidate: &'c InstanceId,
    ) -> Result<Promise<'c>, PromotionError> {
        let appointment = host.appointment();
        if term.epoch < appointment.epoch {
            let stale = RoleError::Stale {
                asked: term.epoch,
                seen: appointment.epoch,
            };
            return Err(stale.into());
        }
        self.quorum.check_seal(term, candidate)?;
        Ok(Promise {
            term,
            candidate,
            is_from_primary: appointment.role == StoredRole::Writer,
        })
    }

    /// Makes a promise durable, and returns the ballot. A primary gives up its role, unless it is the candidate.
    pub fn seal(
        &self,
        host: &impl RoleHost,
        promise: Promise<'_>,
        now_ms: u64,
    ) -> Result<Ballot, PromotionError> {
        let Promise {
            term,
            candidate,
            is_from_primary,
        } = promise;
        if is_from_primary && *candidate != self.instance_id {
            self.demote(host, None).map_err(RoleError::Persist)?;
        }
        let is_complete = host.missing_data().is_none();
        let ballot = self
            .quorum
            .seal(host.data(), term, candidate, is_complete, now_ms)?;

        // The instance may have won an earlier term since the check. The quorum has then dropped its tally and its
        // lease under the fence, which makes the ballot safe, and the role follows here.
        if self.has_lost_term() {
            let transition = self.transition(host);
            if self.has_lost_term() {
                transition.suspend();
            }
        }
        Ok(ballot)
    }

    fn has_lost_term(&self) -> bool {
        let term = self.role().term();
        term.is_some() && term != self.quorum.leading()
    }

    /// Becomes the leader of a term that its candidacy has won, with a new, random `incarnation`. It accepts writes after
    /// [`open`](Self::open).
    pub fn become_leader(
        &self,
        host: &impl RoleHost,
        term: Term,
        mandate: Mandate,
        incarnation: u64,
        now_ms: u64,
    ) -> Result<(), RoleError> {
        host.shards().set_async(false);
        prepare_data(host)?;
        host.appointment().check_epoch(term.epoch)?;
        self.quorum.lead(host.data(), term, mandate, now_ms)?;

        let transition = self.transition(host);
        let stored = host.store_promotion(|stored| stored.promoted(term.epoch, || incarnation));
        if stored.is_err() {
            self.quorum.resign();
            return stored;
        }
        // Another command may have come between the candidacy and this transition. Then the term is lost, and
        // `resumption` decides whether the instance stands again or gives up.
        if self.role().is_idle() && self.quorum.leading() == Some(term) {
            transition.enter(Role::Elected(term));
        } else {
            transition.suspend();
        }
        drop(transition);
        host.announce_promotion();
        Ok(())
    }

    /// Starts accepting writes, if the instance was elected for this term and a majority follows it. Returns whether it
    /// did.
    pub fn open(&self, host: &impl RoleHost, term: Term) -> bool {
        let transition = self.transition(host);
        let is_elected = self.role() == Role::Elected(term) && !self.has_lost_term();
        let opens = is_elected && self.quorum.is_established();
        if opens {
            transition.enter(Role::Leading(term));
        }
        opens
    }

    /// Whether the commands of this instance need a majority.
    #[inline]
    pub fn is_gated(&self) -> bool {
        self.quorum.is_member() && self.is_primary()
    }

    /// Decides about new commands on data. They wait for a majority for up to `timeout_ms`.
    #[inline]
    pub fn gate(&self, now_ms: u64, timeout_ms: u64) -> Gate {
        if self.is_gated() {
            self.quorum.gate(self.is_writable(), now_ms, timeout_ms)
        } else {
            Gate::Open
        }
    }

    /// Decides whether the instance seeks to lead by itself. To be called regularly, while no candidacy runs.
    /// `may_found` says whether its configuration lets an instance without a role begin a new group.
    pub fn resumption(&self, host: &impl RoleHost, may_found: bool) -> Resumption {
        let quorum = &self.quorum;
        let is_listed = host.lists_voters();
        if !is_listed && !quorum.has_promised() {
            return Resumption::Stay;
        }
        // Under a binding charter, the elector decides.
        if quorum.is_bound() {
            return Resumption::Stay;
        }
        let is_newcomer = is_listed && !quorum.is_member();
        let wants_to_lead = match self.role() {
            Role::Suspended => true,
            Role::Waiting => is_newcomer && may_found,
            Role::Elected(_) | Role::Leading(_) | Role::Committing(_) => self.has_lost_term(),
            Role::Replica | Role::Writing | Role::Yielding => false,
        };
        if !wants_to_lead {
            return Resumption::Stay;
        }
        let epoch = host.appointment().writer_epoch;
        match quorum.former_voters() {
            Some(voters) if quorum.promised().epoch == epoch => Resumption::Stand { epoch, voters },
            _ if is_newcomer => Resumption::Found,
            _ => Resumption::GiveUp,
        }
    }

    /// Drops the tally and the lease, because the process ends. Unlike a transition, this waits for nothing.
    pub fn shut_down(&self) {
        self.quorum.resign();
    }
}
