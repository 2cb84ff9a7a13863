//! An exhaustive check of elections together with changes of the charter, with `stateright`.
//!
//! It runs the real [`Campaign`], [`Steering`] and [`VoterState`]. The instance `a` leads, and the checker tries every order
//! of the [events](Event). One write stands for all: any leader may make it, at any moment after it is established.
//!
//! A lost volume, a crash and a partition are orders in which an instance takes no further part, or not yet. A candidacy
//! is one event, and those that fail are left out, because their promises only cause refusals. The simulator covers
//! overlapping candidacies, leases and doubtful voters.
//!
//! `TANDEM_MODEL_DEPTH=1` adds an election to each scenario, and 2 also separates all messages.

mod pairs;

use super::campaign::Campaign;
use super::standing::VoterState;
use super::steering::Steering;
use crate::Rule;
use stateright::{Checker, HasDiscoveries, Model, Property};
use std::sync::Arc;
use tandem_proto::status::quorum::ElectionMode::{self, Appointed, Automatic};
use tandem_proto::status::quorum::{
    Authority, Ballot, Charter, Mandate, Preferences, Term, Voters,
};
use tandem_proto::{Epoch, InstanceId};

const ONE_LEADER: &str = "a term has one leader";
const KEEPS_WRITE: &str = "every later leader has the committed write";
const ARRIVES: &str = "a leader commits, and settles the charter that it prefers";

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// A set of instances, one bit for each.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Set(u8);

impl Set {
    fn has(self, at: usize) -> bool {
        self.0 & (1 << at) != 0
    }

    fn add(&mut self, at: usize) {
        self.0 |= 1 << at;
    }

    fn members(self) -> impl Iterator<Item = usize> {
        (0..NAMES.len()).filter(move |at| self.has(*at))
    }

    fn names(self, id: &InstanceId) -> bool {
        self.members().any(|at| NAMES[at] == id.as_str())
    }
}

fn voters(ids: &str) -> Voters {
    Voters {
        version: 1,
        current: ids.chars().map(|id| id.to_string().into()).collect(),
        earlier: Vec::new(),
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Leader {
    steering: Steering,
    voted: Set,
    /// The voters that have acknowledged the write.
    holding: Set,
    /// Whether the write is among the inherited records.
    inherits_write: bool,
    is_established: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Node {
    standing: VoterState,
    has_write: bool,
    leader: Option<Leader>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct State {
    nodes: Vec<Arc<Node>>,
    claim: Arc<Voters>,
    claim_epoch: Epoch,
    is_written: bool,
    /// The earliest term that has committed the write.
    committed: Option<Term>,
    /// The latest term that was established without the write.
    lacking: Term,
    /// The term of each leader so far.
    terms: Vec<Term>,
    issued: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    /// An instance wins with the ballots of a set.
    Elect(usize, Set, Authority),
    /// The second instance catches up with the first, a leader, and votes.
    Sync(usize, usize),
    /// The second instance receives the charter of the first, and confirms what it has.
    Tell(usize, usize),
    /// `Sync`, and then `Tell`.
    Meet(usize, usize),
    Write(usize),
    /// A leader issues its next charter, while it hears a set.
    Steer(usize, Set),
    /// The operator, which knows nothing of charters, claims other voters.
    Reseat,
    /// It sends its voters to a leader, or drops the earlier ones once that leader has.
    Reconcile(usize),
}

#[derive(Debug, Clone, Copy)]
struct Scenario {
    node_count: usize,
    first: (ElectionMode, &'static str),
    /// The preferences that `a`, `b` and so on get when they lead.
    wanted: &'static [(ElectionMode, &'static str)],
    /// The voters that the operator may claim. Without them, there is no operator.
    claimed: Option<&'static str>,
    /// The instances that may win an election. [`KEEPS_WRITE`] tries one more election, with every candidate.
    candidates: &'static str,
    elections_max: usize,
    charters_max: usize,
    /// Whether records and charters travel separately, and charters also between followers.
    is_detailed: bool,
    omitted: Option<Rule>,
}

impl State {
    fn node(&mut self, at: usize) -> &mut Node {
        Arc::make_mut(&mut self.nodes[at])
    }

    fn ballot(&self, at: usize) -> Ballot {
        let node = &self.nodes[at];
        Ballot {
            id: NAMES[at].into(),
            synced: node.standing.synced,
            is_doubtful: node.standing.is_doubtful,
            is_complete: true,
            has_records: node.has_write,
            charter: node.standing.charter.clone().map(Box::new),
            ..Ballot::default()
        }
    }

    /// Makes a set promise the next term, and returns it. The claim gives each command an epoch of its own.
    fn seal(&mut self, set: Set, authority: Authority) -> Option<Term> {
        let promises = set.members().map(|it| self.nodes[it].standing.promised);
        let mut epoch = promises.max()?.epoch.next();
        if authority != Authority::Election {
            epoch = epoch.max(self.claim_epoch.next());
            self.claim_epoch = epoch;
        }
        let term = Term { epoch, round: 0 };
        for voter in set.members() {
            let node = self.node(voter);
            node.standing.promised = term;
            node.standing.voters = None;
            node.leader = None;
        }
        Some(term)
    }

    fn follow(&mut self, from: usize, to: usize) -> Option<Term> {
        let term = self.nodes[from].leader.as_ref()?.steering.term();
        if term < self.nodes[to].standing.promised {
            return None;
        }
        let node = self.node(to);
        node.leader = None;
        node.standing.voters = None;
        node.standing.promised = term;
        node.standing.is_member = true;
        Some(term)
    }

    fn sync(&mut self, from: usize, to: usize) -> Option<()> {
        let term = self.follow(from, to)?;
        let has_write = self.nodes[from].has_write;
        self.node(to).has_write = has_write;
        self.node(to).standing.synced = term;
        self.node(to).standing.is_doubtful = false;
        let leader = self.node(from).leader.as_mut()?;
        leader.voted.add(to);
        if has_write {
            leader.holding.add(to);
        }
        let is_held = leader
            .steering
            .has_majorities(|id| leader.holding.names(id));
        if leader.steering.has_majorities(|id| leader.voted.names(id)) {
            leader.is_established = true;
            if is_held || !leader.inherits_write {
                leader.steering.note_inherited();
                leader.inherits_write = false;
            }
            if !has_write {
                self.lacking = self.lacking.max(term);
            }
        }
        if is_held {
            self.committed = Some(self.committed.map_or(term, |it| it.min(term)));
        }
        Some(())
    }

    fn tell(&mut self, from: usize, to: usize) {
        self.follow(from, to);
        let sender = Arc::clone(&self.nodes[from]);
        let standing = &mut self.node(to).standing;
        if let Some(charter) = &sender.standing.charter {
            standing.adopt(charter);
        }
        let promised = standing.promised;
        let stamp = standing.stamp();
        if let Some(leader) = &mut self.node(from).leader {
            leader
                .steering
                .note_stored(&NAMES[to].into(), promised, stamp);
        }
    }

    fn reseat(&mut self, at: usize, change: impl FnOnce(&mut Steering)) -> Option<()> {
        let node = self.node(at);
        let leader = node.leader.as_mut()?;
        change(&mut leader.steering);
        leader.inherits_write = node.has_write && !leader.steering.has_inherited();
        Some(())
    }

    fn steer(&mut self, at: usize, heard: Set) -> Option<()> {
        let leader = self.nodes[at].leader.as_ref()?;
        let charter = leader.steering.next(|id| heard.names(id))?;
        if !self.node(at).standing.issue(&charter) {
            return None;
        }
        self.issued += 1;
        self.reseat(at, |steering| steering.enact(charter))
    }

    fn reconcile(&mut self, at: usize) -> Option<()> {
        let steering = &self.nodes[at].leader.as_ref()?.steering;
        if steering.term().epoch != self.claim_epoch {
            return None;
        }
        if steering.voters().version < self.claim.version {
            let claimed = Voters::clone(&self.claim);
            return self.reseat(at, |steering| steering.appoint(claimed));
        }
        if steering.voters().earlier.is_empty() {
            Arc::make_mut(&mut self.claim).earlier.clear();
        }
        Some(())
    }
}

impl Scenario {
    /// Returns each set with this candidate and another instance, with each authority.
    fn attempts(&self, at: usize) -> Vec<(Set, Authority)> {
        let sets = (0..1_u8 << self.node_count).map(Set);
        let mut attempts = Vec::new();
        for set in sets.filter(|set| set.has(at) && set.0.count_ones() > 1) {
            attempts.push((set, Authority::Election));
            if self.claimed.is_some() {
                attempts.push((set, Authority::Appointment));
            }
        }
        attempts
    }

    /// Returns the mandate of a winner, and whether it has the write once it has collected.
    fn count(
        &self,
        state: &State,
        at: usize,
        set: Set,
        authority: Authority,
    ) -> Option<(Mandate, bool)> {
        let named = Voters::clone(&state.claim);
        let mut campaign = Campaign::new(authority, named, state.ballot(at), self.omitted, 0);
        for voter in set.members().filter(|voter| *voter != at) {
            campaign.add(voter, state.ballot(voter), 0);
        }
        let has_write = state.nodes[at].has_write || campaign.sources().next().is_some();
        Some((campaign.victory()?, has_write))
    }

    fn elect(&self, state: &mut State, at: usize, set: Set, authority: Authority) -> Option<()> {
        let (mandate, has_write) = self.count(state, at, set, authority)?;
        let term = state.seal(set, authority)?;
        state.node(at).has_write = has_write;
        self.lead(state, at, term, mandate)
    }

    fn lead(&self, state: &mut State, at: usize, term: Term, mandate: Mandate) -> Option<()> {
        let mut steering = Steering::new(term, NAMES[at].into(), mandate, self.omitted);
        // An operator states preferences only to a leader that its claim describes.
        let is_claimed = term.epoch == state.claim_epoch && *state.claim == voters(self.first.1);
        if let Some((mode, ids)) = self.wanted.get(at)
            && (is_claimed || self.claimed.is_none())
        {
            steering.prefer(Preferences {
                voters: voters(ids).current,
                mode: *mode,
                ..Preferences::default()
            });
        }
        state.terms.push(term);
        let node = state.node(at);
        if let Some(charter) = steering.charter() {
            let is_issued = node.standing.issue(charter);
            if !is_issued && charter.is_in_force() {
                return None;
            }
        }
        node.standing.promised = term;
        node.standing.synced = term;
        node.standing.is_doubtful = false;
        node.standing.is_member = true;
        node.leader = Some(Leader {
            steering,
            voted: Set::default(),
            holding: Set::default(),
            inherits_write: node.has_write,
            is_established: false,
        });
        Some(())
    }

    fn keeps_write(&self, state: &State) -> bool {
        let Some(term) = state.committed else {
            return true;
        };
        let wins_without_it = |at: usize| {
            self.attempts(at).into_iter().any(|(set, authority)| {
                matches!(self.count(state, at, set, authority), Some((_, false)))
            })
        };
        let mut lacking = (0..self.node_count).filter(|at| !state.nodes[*at].has_write);
        state.lacking <= term && !lacking.any(wins_without_it)
    }

    fn events_of_leader(&self, state: &State, at: usize, leader: &Leader, events: &mut Vec<Event>) {
        let is_involved = |to: usize| {
            leader
                .steering
                .involved()
                .any(|id| id.as_str() == NAMES[to])
        };
        for to in (0..self.node_count).filter(|to| *to != at && is_involved(*to)) {
            events.push(if self.is_detailed {
                Event::Sync(at, to)
            } else {
                Event::Meet(at, to)
            });
        }
        if self.claimed.is_some() {
            events.push(Event::Reconcile(at));
        }
        if leader.is_established && !state.is_written {
            events.push(Event::Write(at));
        }
        if leader.is_established && state.issued < self.charters_max {
            events.push(Event::Steer(at, leader.voted));
            events.extend(
                leader
                    .voted
                    .members()
                    .map(|it| Event::Steer(at, Set(1 << it))),
            );
        }
    }
}

impl Model for Scenario {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let (mode, ids) = self.first;
        let mut state = State {
            nodes: (0..self.node_count).map(|_| Arc::default()).collect(),
            claim: Arc::new(voters(ids)),
            claim_epoch: Epoch::FIRST,
            ..State::default()
        };
        let mut mandate = Mandate::from(voters(ids));
        let term = Term {
            epoch: Epoch::FIRST,
            round: 0,
        };
        if mode.is_binding() {
            let mut charter = Charter {
                voters: voters(ids),
                mode,
                ..Charter::default()
            };
            charter.stamp.term = term;
            mandate.charter = Some(Box::new(charter));
        }
        self.lead(&mut state, 0, term, mandate).unwrap();
        for to in 1..self.node_count {
            state.sync(0, to).unwrap();
            state.tell(0, to);
        }
        vec![state]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        if self.claimed.is_some() && state.claim.version == 1 {
            events.push(Event::Reseat);
        }
        for (at, node) in state.nodes.iter().enumerate() {
            if state.terms.len() <= self.elections_max && self.candidates.contains(NAMES[at]) {
                let attempts = self.attempts(at).into_iter();
                events.extend(attempts.map(|(set, authority)| Event::Elect(at, set, authority)));
            }
            if let Some(leader) = &node.leader {
                self.events_of_leader(state, at, leader, events);
            }
            if self.is_detailed {
                let others = (0..self.node_count).filter(|to| *to != at);
                events.extend(others.map(|to| Event::Tell(at, to)));
            }
        }
    }

    fn next_state(&self, before: &State, event: Event) -> Option<State> {
        let mut state = before.clone();
        match event {
            Event::Elect(at, set, authority) => self.elect(&mut state, at, set, authority)?,
            Event::Sync(from, to) => state.sync(from, to)?,
            Event::Tell(from, to) => state.tell(from, to),
            Event::Meet(from, to) => {
                state.sync(from, to)?;
                state.tell(from, to);
            }
            Event::Write(at) => {
                state.is_written = true;
                state.node(at).has_write = true;
            }
            Event::Steer(at, heard) => state.steer(at, heard)?,
            Event::Reseat => {
                state.claim = Arc::new(Voters {
                    version: 2,
                    current: voters(self.claimed?).current,
                    earlier: vec![before.claim.current.clone()],
                });
            }
            Event::Reconcile(at) => state.reconcile(at)?,
        }
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_LEADER, |_, state: &State| {
                let last = state.terms.split_last();
                last.is_none_or(|(last, earlier)| !earlier.contains(last))
            }),
            Property::always(KEEPS_WRITE, Self::keeps_write),
            Property::sometimes(ARRIVES, |scenario: &Self, state: &State| {
                let leader = state.nodes[0].leader.as_ref().map(|it| &it.steering);
                state.committed.is_some()
                    && state.issued >= scenario.wanted.len()
                    && leader.is_some_and(|it| it.is_settled() && it.pending().is_none())
            }),
        ]
    }
}

/// `d` replaces `c`, message by message.
const REPLACEMENT: Scenario = Scenario {
    node_count: 4,
    first: (Automatic, "abc"),
    wanted: &[(Automatic, "abd")],
    claimed: None,
    candidates: "abcde",
    elections_max: 0,
    charters_max: 2,
    is_detailed: true,
    omitted: None,
};

const INTERRUPTED: Scenario = Scenario {
    elections_max: 1,
    is_detailed: false,
    ..REPLACEMENT
};

/// Two leaders want different voters.
const RIVALS: Scenario = Scenario {
    node_count: 5,
    wanted: &[(Automatic, "abd"), (Automatic, "bce")],
    candidates: "b",
    charters_max: 3,
    ..INTERRUPTED
};

const EVEN: Scenario = Scenario {
    first: (Automatic, "abcd"),
    wanted: &[],
    candidates: "bc",
    elections_max: 2,
    ..INTERRUPTED
};

const ENTRY: Scenario = Scenario {
    first: (Appointed, "abc"),
    wanted: &[(Automatic, "abc")],
    claimed: Some("abd"),
    candidates: "b",
    ..INTERRUPTED
};

const EXIT: Scenario = Scenario {
    first: (Automatic, "abc"),
    wanted: &[(Appointed, "")],
    ..ENTRY
};

fn check(mut scenario: Scenario) {
    let depth: usize = std::env::var("TANDEM_MODEL_DEPTH").map_or(0, |it| it.parse().unwrap());
    scenario.elections_max += depth.min(1);
    scenario.is_detailed |= depth > 1;
    let checker = scenario.checker().finish_when(HasDiscoveries::AnyFailures);
    let checker = checker.spawn_dfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_no_discovery(ONE_LEADER);
    checker.assert_no_discovery(KEEPS_WRITE);
    checker.assert_any_discovery(ARRIVES);
}

#[test]
fn a_voter_is_replaced_without_loss() {
    check(REPLACEMENT);
}

#[test]
fn an_election_during_a_change_loses_nothing() {
    check(INTERRUPTED);
}

#[test]
#[ignore = "long"]
fn leaders_that_want_different_voters_lose_nothing() {
    check(RIVALS);
}

#[test]
fn four_voters_have_one_leader_in_each_term() {
    check(EVEN);
}

#[test]
fn elections_begin_safely_while_the_operator_changes_the_voters() {
    check(ENTRY);
}

#[test]
fn elections_end_safely_while_the_operator_changes_the_voters() {
    check(EXIT);
}

#[test]
#[ignore = "long"]
fn each_rule_is_needed() {
    for (rule, mut scenario, property) in [
        (Rule::Majority, EVEN, ONE_LEADER),
        (Rule::LatestCharter, REPLACEMENT, KEEPS_WRITE),
        (Rule::Joint, REPLACEMENT, KEEPS_WRITE),
        (Rule::Settle, REPLACEMENT, KEEPS_WRITE),
        (Rule::Inherit, REPLACEMENT, KEEPS_WRITE),
        (Rule::Transition, ENTRY, KEEPS_WRITE),
        (Rule::Transition, EXIT, KEEPS_WRITE),
        (Rule::Restamp, RIVALS, KEEPS_WRITE),
    ] {
        scenario.omitted = Some(rule);
        let checker = scenario
            .checker()
            .finish_when(HasDiscoveries::AnyOf([property].into()));
        let found = checker.spawn_bfs().join().discovery(property);
        let found = found.unwrap_or_else(|| panic!("{property}, even without {rule:?}"));
        println!("{rule:?}: {:?}", found.into_actions());
    }
}
