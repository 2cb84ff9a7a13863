//! Voters that elect a leader and change their charter. Each election is atomic, and judged by the rule of the servers.
//! Uncommitted writes are merged here, not discarded.

use tandem_api::InstanceName;
use tandem_plan::Step;
use tandem_proto::status::Role;
use tandem_proto::status::quorum::{
    Authority, Ballot, Charter, CharterStamp, ELECTIONS_MAX, Election, ElectionCause, LeaderStatus,
    Mandate, Preferences, QuorumStatus, Term, Voters, are_same_seats, is_majority,
};
use tandem_proto::{Epoch, InstanceId};

use super::world::World;

fn id(name: &InstanceName) -> InstanceId {
    name.as_str().into()
}

impl World {
    fn voter(&mut self, name: &InstanceName) -> &mut QuorumStatus {
        self.instance(name).quorum.get_or_insert_default()
    }

    fn promised(&self, name: &InstanceName) -> Term {
        let quorum = self.instances[name].quorum.as_ref();
        quorum.map_or_else(Term::default, |it| it.promised)
    }

    /// Returns the working instances of the group of `name`.
    fn in_reach_of(&self, name: &InstanceName) -> Vec<InstanceName> {
        let group = self
            .instances
            .keys()
            .filter(|it| it.group() == name.group());
        group.filter(|it| self.is_up(it)).cloned().collect()
    }

    /// Executes a step of quorum mode; returns `None` for any other.
    pub(crate) fn execute_on_voter(
        &mut self,
        step: &Step,
    ) -> Result<Option<Result<(), String>>, String> {
        let name = step.instance();
        let is_done = match step {
            Step::Promote {
                quorum: Some(quorum),
                ..
            } if quorum.is_forced => {
                return Err(format!("`{step}` overrides voters that have their volumes"));
            }
            Step::Promote {
                epoch,
                quorum: Some(quorum),
                ..
            } => {
                self.claim_is(name, *epoch)
                    && self.stand(name, *epoch, Authority::Appointment, &quorum.voters)?
            }
            Step::SetVoters { voters, .. } => self.set_voters(name, voters),
            Step::Prefer { preferences, .. } if !preferences.are_valid() => {
                return Err(format!("`{step}` is invalid"));
            }
            Step::Prefer {
                seen, preferences, ..
            } => self.prefer(name, *seen, preferences),
            _ => return Ok(None),
        };
        Ok(Some(is_done.then_some(()).ok_or_else(|| "refused".into())))
    }

    /// Changes the voters of a leader without a binding charter, and returns whether it has.
    pub(crate) fn set_voters(&mut self, name: &InstanceName, voters: &Voters) -> bool {
        let own = self.voter(name);
        let is_bound = own.charter.as_deref().is_some_and(Charter::is_binding);
        let leader = own.leader.as_mut();
        let leader = leader.filter(|it| !is_bound && it.voters.version < voters.version);
        leader.map(|it| it.voters.clone_from(voters)).is_some()
    }

    /// Asks a leader for another charter, and returns whether it has accepted.
    pub(crate) fn prefer(
        &mut self,
        name: &InstanceName,
        seen: CharterStamp,
        wanted: &Preferences,
    ) -> bool {
        let own = self.voter(name);
        let is_current = CharterStamp::of(own.charter.as_deref()) == seen;
        let leader = own.leader.as_mut().filter(|_| is_current);
        leader
            .map(|it| it.pending = Some(Box::new(wanted.clone())))
            .is_some()
    }

    /// Promotes an instance in Async mode, which ends the charter of the voters that it reaches.
    pub(crate) fn promote_async(
        &mut self,
        name: &InstanceName,
        epoch: Epoch,
        collect_from: &[InstanceName],
    ) -> Result<Result<(), String>, String> {
        let outcome = self.promote(name, epoch, collect_from)?;
        if outcome.is_err() {
            return Ok(outcome);
        }
        self.instances.get_mut(name).unwrap().quorum = None;
        for other in self.in_reach_of(name) {
            if let Some(quorum) = &mut self.instances.get_mut(&other).unwrap().quorum {
                quorum.charter = None;
            }
        }
        Ok(outcome)
    }

    /// Lets the leaders lead, and the voters without one elect.
    pub(crate) fn run_voters(&mut self, ms: u64) -> Result<(), String> {
        let mut names = Vec::new();
        for (name, instance) in &mut self.instances {
            if let Some(quorum) = &mut instance.quorum {
                quorum.unheard_ms += ms;
                if !instance.role.is_primary() {
                    quorum.leader = None;
                }
                names.push(name.clone());
            }
        }
        names.retain(|name| self.is_up(name));
        for name in &names {
            self.lead(name);
        }
        for name in &names {
            self.elect(name)?;
        }
        Ok(())
    }

    /// Counts the votes for a leader, and hands its charter to its followers.
    fn lead(&mut self, name: &InstanceName) {
        let mut own = self.voter(name).clone();
        let Some(mut leader) = own.leader.take() else {
            return;
        };
        let term = own.promised;
        let is_bound = own.charter.as_deref().is_some_and(Charter::is_binding);
        let mut followers = self.in_reach_of(name);
        followers.retain(|other| other != name && self.promised(other) <= term);
        followers.retain(|other| {
            self.instances[other].links.contains_key(name)
                || (is_bound
                    && leader.voters.contains(&id(other))
                    && self.follow(other, term.epoch, name).is_ok())
        });
        leader.in_sync = followers.iter().chain([name]).map(id).collect();
        leader.is_settled = is_majority(&leader.voters.current, |it| leader.in_sync.contains(it));
        leader.has_lost_majority = !leader.is_settled;
        if leader.is_settled {
            own.unheard_ms = 0;
            leader.voters.earlier.clear();
            steer(&mut own, &mut leader);
        }
        for other in &followers {
            self.voter(other).clone_from(&own);
        }
        own.leader = Some(leader);
        *self.voter(name) = own;
    }

    /// Lets a voter stand if a majority has not heard a leader for the election timeout.
    fn elect(&mut self, name: &InstanceName) -> Result<(), String> {
        let own = self.instances[name].quorum.as_ref();
        let Some(charter) = own
            .filter(|it| it.unheard_ms > 0)
            .and_then(|it| it.charter.clone())
        else {
            return Ok(());
        };
        let others = self.in_reach_of(name);
        let would_vote = |voter: &InstanceId| {
            let other = others.iter().find(|it| id(it) == *voter);
            let quorum = other.and_then(|it| self.instances[it].quorum.as_ref());
            quorum.is_some_and(|it| it.unheard_ms >= charter.timing.election_timeout_ms)
        };
        let may_stand = charter.voters.contains(&id(name)) && charter.priority_of(&id(name)) > 0;
        if may_stand && charter.voters.has_majorities(would_vote) {
            let epochs = others
                .iter()
                .map(|it| self.promised(it).epoch.max(self.instances[it].epoch));
            let epoch = epochs.max().unwrap().next();
            self.stand(name, epoch, Authority::Election, &charter.voters)?;
        }
        Ok(())
    }

    /// Runs a candidacy, and returns whether it has won.
    pub(crate) fn stand(
        &mut self,
        name: &InstanceName,
        epoch: Epoch,
        authority: Authority,
        named: &Voters,
    ) -> Result<bool, String> {
        let mut sealed = self.in_reach_of(name);
        sealed.retain(|it| self.promised(it).epoch.max(self.instances[it].epoch) < epoch);
        let ballots: Vec<Ballot> = sealed.iter().map(|it| self.status(it).ballot()).collect();
        let mandate = Mandate::new(authority, named, &ballots);
        let is_delayed =
            authority == Authority::Appointment && self.instances[name].promotable_from > self.now;
        if is_delayed
            || !sealed.contains(name)
            || !mandate.is_granted(&self.status(name).ballot(), &ballots)
        {
            return Ok(false);
        }
        let term = Term { epoch, round: 0 };
        let now = self.now;
        let own = self.voter(name);
        own.elections.push(Election {
            term,
            from: own.promised_to.clone(),
            to: id(name),
            cause: ElectionCause::Silent,
            last_served_ms: Some(now - own.unheard_ms),
            opened_ms: now,
        });
        if own.elections.len() > ELECTIONS_MAX {
            own.elections.remove(0);
        }
        for other in &sealed {
            let voter = self.voter(other);
            voter.promised = term;
            voter.promised_to = id(name);
            voter.leader = None;
            let instance = self.instances.get_mut(other).unwrap();
            instance.role = Role::Waiting;
            instance.links.clear();
        }
        self.instances.get_mut(name).unwrap().promotable_from = 0;
        self.promote(name, epoch, &sealed)??;
        let own = self.voter(name);
        own.synced = term;
        own.charter = mandate.charter;
        if let Some(charter) = &mut own.charter {
            charter.stamp = CharterStamp { term, version: 0 };
            charter.leader = id(name);
        }
        own.leader = Some(LeaderStatus {
            voters: mandate.voters,
            ..LeaderStatus::default()
        });
        self.lead(name);
        Ok(true)
    }
}

/// Issues the charter that a leader with a majority was asked for. New voters wait until they have a majority too.
fn steer(own: &mut QuorumStatus, leader: &mut LeaderStatus) {
    let Some(wanted) = leader.pending.clone() else {
        return;
    };
    if !wanted.mode.is_binding() || are_same_seats(&wanted.voters, &leader.voters.current) {
        leader.pending = None;
    } else if is_majority(&wanted.voters, |it| leader.in_sync.contains(it)) {
        leader.pending = None;
        leader.voters.version += 1;
        leader.voters.current.clone_from(&wanted.voters);
    }
    let mut next = Charter {
        stamp: CharterStamp {
            term: own.promised,
            ..CharterStamp::of(own.charter.as_deref())
        },
        leader: own.promised_to.clone(),
        voters: leader.voters.clone(),
        mode: wanted.mode,
        priorities: wanted.priorities,
        timing: wanted.timing,
        ..Charter::default()
    };
    if own.charter.as_deref() != Some(&next) {
        next.stamp.version += 1;
        own.charter = Some(Box::new(next));
    }
}
