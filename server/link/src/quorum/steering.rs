//! The voters and the charter of a leader, and its steps towards the preferences. No disk, no clock and no lock.
//!
//! ```text
//! appointed ◀──▶ transitional ◀──▶ binding: old set ──▶ both sets ──▶ new set
//!                                              ▲────── withdrawn ─┘
//! ```
//!
//! Neighbours in this picture share a set of voters, so their majorities intersect. A leader takes the next step only
//! when the last one is settled, which keeps a candidate from winning with the charter before it.

use crate::Rule;
use std::collections::BTreeSet;
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{
    Charter, CharterStamp, ElectionMode, Mandate, Preferences, Seats, Term, Voters, are_same_seats,
    is_majority,
};

/// The membership of a group during one term, as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Steering {
    term: Term,
    own_id: InstanceId,
    /// The voters of a binding charter, or else the appointed ones.
    voters: Voters,
    /// The last charter of this term.
    charter: Option<Charter>,
    /// The instances that have stored it while they were promised to this term.
    confirmed: BTreeSet<InstanceId>,
    wanted: Option<Preferences>,
    /// The `Voters::version` that the sender of `VOTERS` waits for.
    wanted_version: u64,
    /// Whether majorities have voted, and have every record from before the term and the last change of the voters.
    has_inherited: bool,
    /// Whether this leader began the joint change. Otherwise its predecessor may have issued the new set already.
    may_withdraw: bool,
    /// Whether any instance has reported a charter.
    has_seen_charter: bool,
    omitted: Option<Rule>,
}

impl Steering {
    /// Begins a term. The new stamp outranks any charter that an earlier leader issued and no ballot showed.
    pub(super) fn new(
        term: Term,
        own_id: InstanceId,
        mandate: Mandate,
        omitted: Option<Rule>,
    ) -> Self {
        let mut charter = mandate.charter.map(|it| *it);
        if let Some(charter) = &mut charter {
            charter.leader.clone_from(&own_id);
            if omitted != Some(Rule::Restamp) {
                charter.stamp = CharterStamp { term, version: 1 };
            }
        }
        Self {
            term,
            own_id,
            voters: mandate.voters,
            charter,
            confirmed: BTreeSet::new(),
            wanted: None,
            wanted_version: 0,
            has_inherited: false,
            may_withdraw: false,
            has_seen_charter: false,
            omitted,
        }
    }

    pub(super) fn term(&self) -> Term {
        self.term
    }

    pub(super) fn own_id(&self) -> &InstanceId {
        &self.own_id
    }

    pub(super) fn voters(&self) -> &Voters {
        &self.voters
    }

    pub(super) fn charter(&self) -> Option<&Charter> {
        self.charter.as_ref()
    }

    pub(super) fn is_bound(&self) -> bool {
        self.charter().is_some_and(Charter::is_binding)
    }

    fn omits(&self, rule: Rule) -> bool {
        self.omitted == Some(rule)
    }

    /// Returns the sets of which commits and leases need a majority each.
    pub(super) fn counted_sets(&self) -> impl Iterator<Item = &Seats> {
        let current = &self.voters.current;
        let in_force = self.charter.iter().filter(|it| it.is_in_force());
        let others = in_force.flat_map(|it| it.voters.sets());
        others.filter(move |it| *it != current).chain([current])
    }

    /// Whether the leader forms all these majorities with the voters whose ids satisfy a condition.
    pub(super) fn has_majorities(&self, agrees: impl Fn(&InstanceId) -> bool) -> bool {
        self.counted_sets()
            .all(|seats| self.has_majority_of(seats, &agrees))
    }

    fn has_majority_of(&self, seats: &[InstanceId], agrees: impl Fn(&InstanceId) -> bool) -> bool {
        is_majority(seats, |id| *id == self.own_id || agrees(id))
    }

    /// Returns the instances that are asked to vote and to store the charter, with repetitions. Those that wait for a
    /// seat are among them, so that the leader knows when they are ready.
    pub(super) fn involved(&self) -> impl Iterator<Item = &InstanceId> {
        let wanted = self.wanted.iter().filter(|it| it.mode.is_binding());
        self.counted_sets()
            .chain(wanted.map(|it| &it.voters))
            .flatten()
    }

    pub(super) fn has_confirmed(&self, id: &InstanceId) -> bool {
        *id == self.own_id || self.confirmed.contains(id)
    }

    /// Notes the promise and the charter that an instance had at one moment.
    ///
    /// With a later promise it does not count, because its ballot may have shown the previous charter.
    pub(super) fn note_stored(&mut self, id: &InstanceId, promised: Term, stamp: CharterStamp) {
        let Some(charter) = &self.charter else {
            self.has_seen_charter |= stamp != CharterStamp::default();
            return;
        };
        if promised == self.term && stamp == charter.stamp && self.involved().any(|it| it == id) {
            self.confirmed.insert(id.clone());
        }
    }

    pub(super) fn has_inherited(&self) -> bool {
        self.has_inherited
    }

    /// Notes that majorities have the inherited records. Until then, a committed record may exist only on earlier
    /// voters, and a promotion has to seal those too.
    pub(super) fn note_inherited(&mut self) {
        self.has_inherited = true;
        if !self.is_bound() {
            self.voters.earlier.clear();
        }
    }

    /// Whether every later leader has this charter or a later one, and every set has all committed records.
    pub(super) fn is_settled(&self) -> bool {
        let is_stored = self.has_majorities(|id| self.has_confirmed(id));
        self.charter.is_some()
            && (is_stored || self.omits(Rule::Settle))
            && (self.has_inherited || self.omits(Rule::Inherit))
    }

    /// Returns the preferences, unless the charter meets them.
    pub(super) fn pending(&self) -> Option<&Preferences> {
        self.wanted
            .as_ref()
            .filter(|it| !it.are_met_by(self.charter()))
    }

    /// Replaces the preferences, which must be valid.
    pub(super) fn prefer(&mut self, preferences: Preferences) {
        self.wanted = Some(preferences);
        self.wanted_version = 0;
    }

    /// Takes a later version of the voters from the claim.
    ///
    /// The claim does not stop an election, so under a binding charter they are only a preference. If they cannot elect,
    /// the group returns to `Appointed`, and takes them when the command is repeated.
    pub(super) fn appoint(&mut self, voters: Voters) {
        let Some(charter) = self.charter().filter(|it| it.is_binding()) else {
            self.voters = voters;
            self.wanted = None;
            self.has_inherited = false;
            return;
        };
        let mut wanted = charter.preferences();
        wanted.voters = voters.current;
        if !wanted.are_valid() {
            wanted.mode = ElectionMode::Appointed;
        }
        self.wanted = Some(wanted);
        self.wanted_version = voters.version;
    }

    /// Returns the charter to issue now, if any. `is_heard` says whether an instance has voted recently.
    pub(super) fn next(&self, is_heard: impl Fn(&InstanceId) -> bool) -> Option<Charter> {
        let mut next = match self.charter() {
            Some(charter) if charter.is_transitional => self.after_transition(charter),
            Some(charter) if charter.is_binding() => {
                if charter.voters.earlier.is_empty() {
                    self.after_binding(charter, is_heard)
                } else {
                    self.after_joint(charter, is_heard)
                }
            }
            _ => self.after_appointed(),
        }?;
        next.leader.clone_from(&self.own_id);
        next.stamp = CharterStamp {
            term: self.charter().map_or(self.term, |it| it.stamp.term),
            version: CharterStamp::of(self.charter()).version + 1,
        };
        Some(next)
    }

    /// Applies the [next](Self::next) charter, which the leader has stored.
    pub(super) fn enact(&mut self, charter: Charter) {
        self.may_withdraw = !charter.voters.earlier.is_empty();
        if charter.is_binding() && charter.voters != self.voters {
            self.voters.clone_from(&charter.voters);
            self.has_inherited = false;
        }
        self.confirmed.clear();
        self.charter = Some(charter);
    }

    /// Returns the preferences, if they ask for a binding mode and the appointed voters are fit for one.
    fn entry(&self) -> Option<&Preferences> {
        let wanted = self.wanted.as_ref().filter(|it| it.mode.is_binding())?;
        let first = Preferences {
            voters: self.voters.current.clone(),
            ..wanted.clone()
        };
        (self.has_inherited && first.are_valid()).then_some(wanted)
    }

    fn after_appointed(&self) -> Option<Charter> {
        let appointed = || Charter {
            voters: self.voters.clone(),
            ..Charter::default()
        };
        match self.entry() {
            Some(wanted) if self.omits(Rule::Transition) => {
                Some(with_settings(&appointed(), wanted))
            }
            Some(_) => Some(Charter {
                is_transitional: true,
                ..appointed()
            }),
            // No ballot showed that charter, so it is void. Unless it is replaced, it could block a later promotion.
            None => (self.charter.is_none() && self.has_seen_charter).then(appointed),
        }
    }

    /// A binding mode waits for all voters, so that a voter without a charter is known to have lost it.
    fn after_transition(&self, charter: &Charter) -> Option<Charter> {
        if !self.is_settled() {
            return None;
        }
        if let Some(wanted) = self.entry()
            && charter.voters == self.voters
        {
            let is_known = self.voters.current.iter().all(|id| self.has_confirmed(id));
            return is_known.then(|| with_settings(charter, wanted));
        }
        Some(Charter {
            is_transitional: false,
            ..charter.clone()
        })
    }

    fn after_binding(
        &self,
        charter: &Charter,
        is_heard: impl Fn(&InstanceId) -> bool,
    ) -> Option<Charter> {
        let wanted = self.wanted.as_ref()?;
        if !self.is_settled() {
            return None;
        }
        if !wanted.mode.is_binding() {
            return Some(Charter {
                mode: ElectionMode::Appointed,
                is_transitional: !self.omits(Rule::Transition),
                ..charter.clone()
            });
        }
        let mut next = with_settings(charter, wanted);
        let old = &charter.voters;
        let is_known = |id: &InstanceId| old.contains(id) || self.has_confirmed(id);
        if are_same_seats(&old.current, &wanted.voters) {
            next.voters.version = old.version.max(self.wanted_version);
        } else if wanted.voters.contains(&self.own_id)
            && wanted.voters.iter().all(is_known)
            && self.has_majority_of(&wanted.voters, is_heard)
        {
            next.voters.version = old.version.saturating_add(1).max(self.wanted_version);
            next.voters.current.clone_from(&wanted.voters);
            if !self.omits(Rule::Joint) {
                next.voters.earlier.push(old.current.clone());
            }
        }
        (next != *charter).then_some(next)
    }

    /// Ends a joint change, with the old set if the new one has lost its majority or lacks the leader.
    ///
    /// The leader that began the change may withdraw it before it is settled: every charter with which a candidate can
    /// win still has the old set. Without that, a volume that is lost during the change could stop all writes.
    fn after_joint(
        &self,
        charter: &Charter,
        is_heard: impl Fn(&InstanceId) -> bool,
    ) -> Option<Charter> {
        let is_viable =
            |seats: &Seats| seats.contains(&self.own_id) && self.has_majority_of(seats, &is_heard);
        let mut next = charter.clone();
        let old = std::mem::take(&mut next.voters.earlier).pop()?;
        if !is_viable(&next.voters.current) && is_viable(&old) {
            // The version goes back too, or the sender of `VOTERS` would take the change for complete.
            next.voters.version = next.voters.version.saturating_sub(1);
            next.voters.current = old;
            return (self.may_withdraw || self.is_settled()).then_some(next);
        }
        self.is_settled().then_some(next)
    }
}

/// Returns the charter with everything that is preferred, except for the voters.
fn with_settings(charter: &Charter, wanted: &Preferences) -> Charter {
    Charter {
        mode: wanted.mode,
        is_transitional: false,
        priorities: wanted.priorities.clone(),
        timing: wanted.timing,
        ..charter.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ElectionMode::{Appointed, Automatic, Paused};

    fn voters(ids: &str, version: u64) -> Voters {
        Voters {
            version,
            current: ids.chars().map(|id| id.to_string().into()).collect(),
            earlier: Vec::new(),
        }
    }

    fn prefer(leader: &mut Steering, mode: ElectionMode, ids: &str) {
        leader.prefer(Preferences {
            voters: voters(ids, 0).current,
            mode,
            ..Preferences::default()
        });
    }

    /// Takes a step while these instances answer, and describes its charter.
    fn step(leader: &mut Steering, alive: &str) -> Option<String> {
        let alive = voters(alive, 0);
        for id in &alive.current {
            leader.note_stored(id, leader.term, CharterStamp::of(leader.charter()));
        }
        if leader.has_majorities(|id| alive.contains(id)) {
            leader.note_inherited();
        }
        let next = leader.next(|id| alive.contains(id))?;
        let sets: Vec<String> = next.voters.sets().map(|it| it.concat()).collect();
        let text = if next.is_transitional {
            "transitional".to_owned()
        } else {
            format!("{} {}", next.mode, sets.join("+"))
        };
        leader.enact(next);
        Some(text)
    }

    fn steps(leader: &mut Steering, alive: &str) -> String {
        let all: Vec<String> = std::iter::from_fn(|| step(leader, alive)).take(9).collect();
        all.join(", ")
    }

    fn bound() -> Steering {
        let mut leader = Steering::new(Term::default(), "a".into(), voters("abc", 1).into(), None);
        prefer(&mut leader, Automatic, "abc");
        assert_eq!(steps(&mut leader, "b"), "transitional");
        assert_eq!(steps(&mut leader, "bc"), "automatic abc");
        leader
    }

    #[test]
    fn a_pause_does_not_wait_for_a_newcomer() {
        let mut leader = bound();
        prefer(&mut leader, Paused, "abd");
        assert_eq!(steps(&mut leader, "b"), "paused abc");
        assert!(leader.pending().is_some());
        assert_eq!(steps(&mut leader, "bd"), "paused abc+abd, paused abd");
        assert_eq!(leader.pending(), None);
    }

    #[test]
    fn a_change_is_withdrawn_if_the_new_voters_lose_their_majority() {
        let mut leader = bound();
        prefer(&mut leader, Automatic, "abcd");
        assert_eq!(step(&mut leader, "bd").unwrap(), "automatic abc+abcd");
        assert_eq!(steps(&mut leader, "b"), "automatic abc");
        assert_eq!(*leader.voters(), voters("abc", 1));
        assert!(leader.is_settled());
    }

    #[test]
    fn a_leader_neither_removes_itself_nor_leaves_without_a_majority() {
        let mut leader = bound();
        prefer(&mut leader, Automatic, "bcd");
        assert_eq!(steps(&mut leader, "bcd"), "");
        prefer(&mut leader, Appointed, "");
        assert_eq!(steps(&mut leader, ""), "transitional");
        assert_eq!(steps(&mut leader, "c"), "appointed abc");
    }

    #[test]
    fn an_operator_that_knows_no_charters_gets_its_voters() {
        let mut leader = bound();
        for next in [voters("abc", 3), voters("abd", 7), voters("ab", 8)] {
            for _ in 0..2 {
                leader.appoint(next.clone());
                steps(&mut leader, "bcd");
            }
            assert_eq!(*leader.voters(), next);
            assert_eq!(leader.is_bound(), next.current.len() > 2);
        }
    }
}
