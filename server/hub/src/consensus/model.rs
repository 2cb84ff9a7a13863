//! An exhaustive check of [`Proposal`] and [`Voter`] with `stateright`.
//!
//! Three nodes have formed a hub, and a fourth one waits. The checker tries every order of these events:
//!
//! - A proposal begins, from any version that was ever chosen. So its node may be arbitrarily stale.
//! - A question reaches a node. It may also never arrive, and an `Accept` may arrive after any later event.
//! - A proposal stops waiting for answers, or its node crashes.
//! - The third node loses its disk, and starts again.
//!
//! Each proposal adds a member with its own number, so a registry shows which proposals it descends from.
//!
//! Two kinds of events are left out because others cover them. A refusal changes no node, and counts like a lost
//! question. A `Prepare` whose answer is lost can only cause refusals.

use super::proposal::{Proposal, Step};
use super::voter::{Acceptor, Answer, Ballot, Question, Version, Voter};
use crate::registry::{Change, HubNode, Member, Outcome, Registry};
use stateright::{Checker, HasDiscoveries, Model, Property};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use tandem_proto::{Address, ServerId};

const KEEPS_CHANGES: &str = "a chosen version contains all changes that were chosen before";
const READS_LATEST: &str = "no majority confirms an outdated version";
const CHOOSES_ALL: &str = "all proposals are chosen";

/// Machines are numbered from 0, and the first node on each has the same number as its id.
const FAILING_MACHINE: usize = 2;
const SPARE_MACHINE: usize = 3;
const ID_AFTER_LOSS: u64 = 9;

/// The change that a proposal makes to the set of nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Intent {
    Keep,
    /// `ADD` for the fourth node.
    Add,
    /// `ADD` for the fourth node at the address of the third one. Both answer, which covers a disk that is lost at
    /// any time: the third node then merely receives no more questions.
    Replace,
    /// `REMOVE` for this machine.
    Remove(usize),
}

/// A rule of the protocol that a test can disable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// A node accepts nothing below its promise.
    KeepPromises,
    /// A promise names the version that was accepted last.
    ReportAccepted,
    /// A node that has lost its disk has a new id.
    NewIdAfterLoss,
    /// A change of the nodes needs a majority of the former ones, too.
    JointMajority,
    /// The former nodes vote until the change is known to be chosen.
    JointUntilChosen,
    /// A proposal needs a majority. `RECOVER` gives this rule up.
    Majority,
}

/// A value that states share. Its hash is computed once.
#[derive(Debug, Clone, PartialEq)]
struct Shared<T>(u64, Arc<T>);

impl<T: Hash> Shared<T> {
    fn new(value: T) -> Self {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        Self(hasher.finish(), Arc::new(value))
    }
}

impl<T> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.hash(hasher);
    }
}

impl<T> std::ops::Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.1
    }
}

/// A proposal that waits for answers.
#[derive(Debug, Clone, PartialEq, Hash)]
struct Running {
    number: usize,
    change: Option<Change>,
    proposal: Proposal,
    question: Shared<Question>,
    /// Ids of the nodes that the question has not reached.
    waiting: Vec<u64>,
}

#[derive(Debug, Clone, PartialEq, Hash)]
struct State {
    machines: Vec<Shared<Voter>>,
    running: Vec<Shared<Running>>,
    /// Versions that a majority has accepted, ordered by ballot.
    chosen: Vec<Shared<Version>>,
    begun: usize,
    has_lost_disk: bool,
}

#[derive(Debug, Clone, PartialEq)]
enum Event {
    Begin { known: usize, intent: Intent },
    Deliver { running: usize, to: u64 },
    StopWaiting { running: usize },
    Crash { running: usize },
    LoseDisk,
}

struct Hub {
    /// The possible intents of each proposal, in the order of the ballots.
    proposals: Vec<Vec<Intent>>,
    /// Number of proposals that run at the same time.
    running_max: usize,
    may_lose_disk: bool,
    without: Option<Rule>,
}

fn node(machine: usize) -> HubNode {
    let address = Address {
        host: String::new(),
        port: machine as u16,
    };
    HubNode {
        address,
        server_port: 0,
    }
}

impl Hub {
    fn lacks(&self, rule: Rule) -> bool {
        self.without == Some(rule)
    }

    fn change(&self, running: (usize, Option<&Change>), registry: &mut Registry) -> Outcome {
        let (number, change) = running;
        let mark = Member::new(Address::default(), None);
        registry.members.insert(ServerId(number as u32), mark);
        if self.lacks(Rule::JointUntilChosen) {
            registry.former_nodes.clear();
        }
        let outcome = change.map_or(Ok(()), |change| registry.apply(change));
        if self.lacks(Rule::JointMajority) {
            registry.former_nodes.clear();
        }
        outcome
    }

    /// Takes the next step of a proposal. Returns the version if it is chosen.
    fn step(&self, running: &mut Running) -> Option<Version> {
        let what = (running.number, running.change.as_ref());
        let change = |registry: &mut Registry| self.change(what, registry);
        match running.proposal.step(&change) {
            Step::Ask(question, nodes) => {
                running.question = Shared::new(question);
                running.waiting = nodes.into_keys().collect();
                None
            }
            Step::Done(result) => {
                running.waiting.clear();
                result.ok().map(|(version, _)| version)
            }
        }
    }

    fn begin(&self, state: &mut State, known: usize, intent: Intent) {
        state.begun += 1;
        let ballot = Ballot {
            round: state.begun as u64,
            node: 0,
        };
        let add = |address| Change::AddNode {
            id: SPARE_MACHINE as u64,
            node: node(address),
        };
        let change = match intent {
            Intent::Keep => None,
            Intent::Add => Some(add(SPARE_MACHINE)),
            Intent::Replace => Some(add(FAILING_MACHINE)),
            Intent::Remove(machine) => Some(Change::RemoveNode {
                address: node(machine).address,
            }),
        };
        let proposal = Proposal::new(ballot, &state.chosen[known]);
        let mut running = Running {
            number: state.begun,
            change,
            proposal: proposal.forced(self.lacks(Rule::Majority)),
            question: Shared::new(Question::Prepare(ballot)),
            waiting: Vec::new(),
        };
        self.step(&mut running);
        state.running.push(Shared::new(running));
    }

    fn deliver(&self, state: &mut State, at: usize, id: u64) -> Option<()> {
        let machine = id as usize;
        let question = Question::clone(&state.running[at].question);
        let is_accept = matches!(question, Question::Accept(_));
        let mut voter = Voter::clone(&state.machines[machine]);
        if is_accept && self.lacks(Rule::KeepPromises) {
            voter.acceptor.promised = Ballot::default();
        }
        let answer = match voter.answer(id, question)? {
            Answer::Refused(_) => return None,
            Answer::Promised(_) if self.lacks(Rule::ReportAccepted) => Answer::Promised(None),
            answer => answer,
        };
        state.machines[machine] = Shared::new(voter);
        let mut running = Running::clone(&state.running[at]);
        running.proposal.record(id, answer);
        running.waiting.retain(|other| *other != id);
        if is_accept && let Some(version) = self.step(&mut running.clone()) {
            let index = state
                .chosen
                .binary_search_by_key(&version.ballot, |one| one.ballot);
            if let Err(index) = index {
                state.chosen.insert(index, Shared::new(version));
            }
        }
        if !is_accept && running.waiting.is_empty() {
            self.step(&mut running);
        }
        state.running[at] = Shared::new(running);
        Some(())
    }
}

impl Model for Hub {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let formed = Version {
            ballot: Ballot::default(),
            registry: Registry {
                nodes: (0..3).map(|at| (at as u64, node(at))).collect(),
                ..Registry::default()
            },
        };
        let machines = (0..=SPARE_MACHINE).map(|at| Shared::new(Voter::new(at as u64)));
        vec![State {
            machines: machines.collect(),
            running: Vec::new(),
            chosen: vec![Shared::new(formed)],
            begun: 0,
            has_lost_disk: false,
        }]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        let is_full = state.running.len() == self.running_max;
        let next = self.proposals.get(state.begun);
        for intent in next.filter(|_| !is_full).into_iter().flatten().copied() {
            events.extend((0..state.chosen.len()).map(|known| Event::Begin { known, intent }));
        }
        for (running, one) in state.running.iter().enumerate() {
            events.extend(one.waiting.iter().map(|&to| Event::Deliver { running, to }));
            if matches!(*one.question, Question::Prepare(_)) {
                events.push(Event::StopWaiting { running });
            }
            // A crash differs from an endless pause only in that it makes room for another proposal.
            if is_full && next.is_some() {
                events.push(Event::Crash { running });
            }
        }
        if self.may_lose_disk && !state.has_lost_disk {
            events.push(Event::LoseDisk);
        }
    }

    fn next_state(&self, last: &State, event: Event) -> Option<State> {
        let mut state = last.clone();
        match event {
            Event::Begin { known, intent } => self.begin(&mut state, known, intent),
            Event::Deliver { running, to } => self.deliver(&mut state, running, to)?,
            Event::StopWaiting { running: at } => {
                let mut running = Running::clone(&state.running[at]);
                self.step(&mut running);
                state.running[at] = Shared::new(running);
            }
            Event::Crash { running } => drop(state.running.remove(running)),
            Event::LoseDisk => {
                let mut voter = Voter::clone(&state.machines[FAILING_MACHINE]);
                voter.acceptor = Acceptor::default();
                if !self.lacks(Rule::NewIdAfterLoss) {
                    voter.node = ID_AFTER_LOSS;
                }
                state.machines[FAILING_MACHINE] = Shared::new(voter);
                state.has_lost_disk = true;
            }
        }
        state.running.retain(|one| !one.waiting.is_empty());
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(KEEPS_CHANGES, |_, state: &State| {
                state.chosen.windows(2).all(|pair| {
                    let mut earlier = pair[0].registry.members.keys();
                    earlier.all(|id| pair[1].registry.members.contains_key(id))
                })
            }),
            Property::always(READS_LATEST, |_, state: &State| {
                let accepted = state.machines.iter().map(|voter| {
                    let version = voter.acceptor.accepted.as_ref();
                    (voter.node, version.map_or_default(|one| one.ballot))
                });
                let mut outdated = state.chosen.iter().rev().skip(1);
                outdated.all(|version| !version.is_latest(accepted.clone()))
            }),
            // Shows that the check is not vacuous.
            Property::sometimes(CHOOSES_ALL, |hub: &Self, state: &State| {
                state.chosen.len() > hub.proposals.len()
            }),
        ]
    }
}

/// Proposals that all run at the same time.
fn concurrent(intents: &[Intent]) -> Hub {
    Hub {
        proposals: intents.iter().map(|intent| vec![*intent]).collect(),
        running_max: intents.len(),
        may_lose_disk: false,
        without: None,
    }
}

/// Proposals that run one after the other, each with any of its intents, and that may stop anywhere. A node
/// answers in the order of the ballots or refuses, so a concurrent history has the same result as one of these.
fn successive(proposals: &[&[Intent]]) -> Hub {
    Hub {
        proposals: proposals.iter().map(|intents| intents.to_vec()).collect(),
        running_max: 1,
        may_lose_disk: false,
        without: None,
    }
}

fn with_lost_disk(hub: Hub) -> Hub {
    Hub {
        may_lose_disk: true,
        ..hub
    }
}

fn check(hub: Hub) {
    let checker = hub.checker().finish_when(HasDiscoveries::AnyFailures);
    let checker = checker.spawn_dfs().join();
    checker.assert_properties();
    println!("{} states", checker.unique_state_count());
}

#[test]
fn concurrent_changes_survive_a_lost_disk() {
    check(with_lost_disk(concurrent(&[Intent::Keep; 3])));
}

#[test]
#[ignore = "slow"]
fn concurrent_changes_of_the_nodes_lose_nothing() {
    check(concurrent(&[Intent::Add, Intent::Remove(0), Intent::Keep]));
}

#[test]
#[ignore = "slow"]
fn interrupted_changes_of_the_nodes_lose_nothing() {
    let any: &[Intent] = &[Intent::Keep, Intent::Add, Intent::Remove(0)];
    check(successive(&[any; 3]));
}

#[test]
#[ignore = "slow"]
fn a_node_that_has_missed_two_changes_of_the_nodes_loses_nothing() {
    let keep: &[Intent] = &[Intent::Keep];
    check(successive(&[
        &[Intent::Add],
        keep,
        &[Intent::Remove(0)],
        keep,
    ]));
}

#[test]
#[ignore = "slow"]
fn a_node_that_lost_its_disk_is_replaced_without_loss() {
    let any: &[Intent] = &[Intent::Keep, Intent::Replace];
    check(successive(&[any; 3]));
}

#[test]
fn each_rule_is_needed() {
    let members = || with_lost_disk(concurrent(&[Intent::Keep; 2]));
    let nodes = || successive(&[&[Intent::Replace], &[Intent::Keep], &[Intent::Keep]]);
    let cases = [
        (Rule::KeepPromises, members()),
        (Rule::ReportAccepted, members()),
        (Rule::NewIdAfterLoss, members()),
        (Rule::Majority, members()),
        (Rule::JointMajority, nodes()),
        (Rule::JointUntilChosen, nodes()),
    ];
    for (rule, hub) in cases {
        let without = Some(rule);
        let lost = HasDiscoveries::AnyOf(BTreeSet::from([KEEPS_CHANGES]));
        let checker = Hub { without, ..hub }.checker().finish_when(lost);
        let found = checker.spawn_bfs().join().discovery(KEEPS_CHANGES);
        assert!(found.is_some(), "no change is lost without {rule:?}");
    }
}
