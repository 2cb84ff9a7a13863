//! A design that the server does not have: a binding charter for two voters, in which `FORCE` replaces a lost one.
//!
//! Elections, other commands and changes of the voters follow the server's rules. This module adds voters that store
//! such a charter, one power loss, and a `FORCE` with five [guards](Guard). A replaced voter keeps running.
//! Every group begins with a binding charter, and `TANDEM_MODEL_DEPTH` has no effect.

use super::{Event, KEEPS_WRITE, NAMES, ONE_LEADER, REPLACEMENT, Scenario, Set, State, voters};
use crate::quorum::campaign::Campaign;
use stateright::{Checker, HasDiscoveries, Model, Property};
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::ElectionMode::{Automatic, Paused};
use tandem_proto::status::quorum::{Authority, Ballot, Charter, Mandate, Term};

const RECOVERS: &str = "the write is committed, and a charter without the lost voter is settled";
const CHANGES: &str = "the first leader settles the voters that it prefers";

/// What the design needs of `FORCE`. That of the server has none of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Guard {
    /// The ballots cover every set of the latest charter, so a doubtful survivor does not suffice.
    Cover,
    /// The winner is the survivor of the pair. Otherwise that one may vote before it has the new charter, and then
    /// elect the replaced voter under the old one.
    Seat,
    /// The new charter has the winner as an earlier set of one, because the other voters may lack the write.
    Winner,
    /// The same for each other survivor, which could otherwise elect with the replaced voter under the old charter.
    Survivors,
    /// No later `FORCE` counts a replaced voter: its volume is gone, or the claim remembers it.
    Fence,
}

#[derive(Debug, Clone, Copy)]
struct Pairs {
    scenario: Scenario,
    omitted: Option<Guard>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct World {
    state: State,
    replaced: Set,
    /// The term of the write. A voter that is synced in a later one has it on disk, or not at all.
    written: Term,
    has_lost_power: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Usual(Event),
    /// An instance wins with the ballots of a set, and seats a newcomer in place of the voters that are missing.
    Force(usize, Set, usize),
    LosePower(usize),
}

/// Like [`State::tell`], for a voter that accepts sets of any size.
fn tell(state: &mut State, from: usize, to: usize) {
    state.follow(from, to);
    if let Some(charter) = state.nodes[from].standing.charter.clone() {
        let of_three = Charter {
            voters: voters("abc"),
            ..charter.clone()
        };
        if state.nodes[to].standing.accepts(&of_three) {
            state.node(to).standing.charter = Some(charter);
        }
    }
    state.tell(from, to);
}

impl Pairs {
    fn has(&self, guard: Guard) -> bool {
        self.omitted != Some(guard)
    }

    fn sets_with(&self, at: usize) -> impl Iterator<Item = Set> {
        let sets = (0..1_u8 << self.scenario.node_count).map(Set);
        sets.filter(move |set| set.has(at))
    }

    /// Returns the charter that `FORCE` overrides, and whether the winner has the write once it has collected.
    fn count_forced(&self, world: &World, at: usize, set: Set) -> Option<(Charter, bool)> {
        if self.has(Guard::Fence) && set.members().any(|it| world.replaced.has(it)) {
            return None;
        }
        let own = world.state.ballot(at);
        let ballots: Vec<Ballot> = set.members().map(|it| world.state.ballot(it)).collect();
        let charters = ballots.iter().filter_map(|it| it.charter.as_deref());
        let charter = charters.max_by_key(|it| it.stamp)?.clone();
        let is_split = |seats: &Vec<InstanceId>| {
            seats.len() == 2
                && seats.iter().filter(|id| set.names(id)).count() == 1
                && (seats.contains(&own.id) || !self.has(Guard::Seat))
        };
        if !charter.voters.contains(&own.id) || !charter.voters.sets().any(is_split) {
            return None;
        }
        let counted = ballots.iter().cloned();
        let counted: Vec<Ballot> = counted
            .filter_map(|it| it.counted_for(own.synced))
            .collect();
        if self.has(Guard::Cover) && !charter.voters.are_covered_by(&counted) {
            return None;
        }
        let mut campaign = Campaign::new(Authority::Force, charter.voters.clone(), own, None, 0);
        for (voter, ballot) in set.members().zip(ballots) {
            campaign.add(voter, ballot, 0);
        }
        let has_write = world.state.nodes[at].has_write || campaign.sources().next().is_some();
        Some((charter, has_write))
    }

    fn force(&self, world: &mut World, at: usize, set: Set, newcomer: usize) -> Option<()> {
        let (mut charter, has_write) = self.count_forced(world, at, set)?;
        let (survivors, lost): (Vec<_>, Vec<_>) =
            (charter.voters.ids().into_iter()).partition(|id| set.names(id));
        if world.replaced.has(newcomer) || charter.voters.contains(&NAMES[newcomer].into()) {
            return None;
        }
        for voter in (0..NAMES.len()).filter(|it| lost.contains(&NAMES[*it].into())) {
            world.replaced.add(voter);
        }
        charter.voters.current.clone_from(&survivors);
        charter.voters.current.push(NAMES[newcomer].into());
        let is_needed = |id: &InstanceId| {
            let is_winner = id.as_str() == NAMES[at];
            self.has(if is_winner {
                Guard::Winner
            } else {
                Guard::Survivors
            })
        };
        let needed = survivors.into_iter().filter(is_needed);
        charter.voters.earlier = needed.map(|id| vec![id]).collect();
        let state = &mut world.state;
        let term = state.seal(set, Authority::Force)?;
        state.node(at).has_write = has_write;
        let mandate = Mandate {
            authority: Authority::Force,
            voters: charter.voters.clone(),
            charter: Some(Box::new(charter)),
        };
        self.scenario.lead(state, at, term, mandate)
    }

    fn apply(&self, world: &mut World, event: Event) -> Option<()> {
        let state = &mut world.state;
        match event {
            Event::Tell(from, to) => tell(state, from, to),
            Event::Meet(from, to) => {
                state.sync(from, to)?;
                tell(state, from, to);
            }
            _ => *state = self.scenario.next_state(state, event)?,
        }
        if let Event::Write(at) = event {
            world.written = state.nodes[at].standing.synced;
        }
        // The design has no appointed voters, and a survivor does not withdraw to a set of one.
        let mut leaders = state.nodes.iter().filter_map(|it| it.leader.as_ref());
        leaders
            .all(|it| it.steering.is_bound() && it.steering.voters().current.len() > 1)
            .then_some(())
    }

    fn keeps_write(&self, world: &World) -> bool {
        let state = &world.state;
        let wins_without_it = |at: usize| {
            self.sets_with(at).any(|set| {
                let ordered = self.scenario.count(state, at, set, Authority::Appointment);
                ordered.is_some_and(|(mandate, has_write)| {
                    !has_write && mandate.charter.is_some_and(|it| it.is_binding())
                }) || matches!(self.count_forced(world, at, set), Some((_, false)))
            })
        };
        let mut lacking = (0..state.nodes.len()).filter(|at| !state.nodes[*at].has_write);
        self.scenario.keeps_write(state)
            && (state.committed.is_none() || !lacking.any(wins_without_it))
    }
}

impl Model for Pairs {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        let mut state = self.scenario.init_states().remove(0);
        for to in 1..self.scenario.node_count {
            tell(&mut state, 0, to);
        }
        vec![World {
            state,
            ..World::default()
        }]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        let (scenario, state) = (&self.scenario, &world.state);
        let mut events = Vec::new();
        scenario.actions(state, &mut events);
        for (at, node) in state.nodes.iter().enumerate() {
            if !world.has_lost_power && node.has_write && node.standing.synced == world.written {
                steps.push(Step::LosePower(at));
            }
            if state.terms.len() > scenario.elections_max
                || !scenario.candidates.contains(NAMES[at])
            {
                continue;
            }
            for set in self.sets_with(at) {
                events.push(Event::Elect(at, set, Authority::Appointment));
                steps.extend((0..scenario.node_count).map(|it| Step::Force(at, set, it)));
            }
        }
        steps.extend(events.into_iter().map(Step::Usual));
    }

    fn next_state(&self, before: &World, step: Step) -> Option<World> {
        let mut world = before.clone();
        match step {
            Step::Usual(event) => self.apply(&mut world, event)?,
            Step::Force(at, set, newcomer) => self.force(&mut world, at, set, newcomer)?,
            Step::LosePower(at) => {
                world.has_lost_power = true;
                let node = world.state.node(at);
                node.has_write = false;
                node.standing.is_doubtful = true;
                node.leader = None;
            }
        }
        (world != *before).then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_LEADER, |_, world: &World| {
                let last = world.state.terms.split_last();
                last.is_none_or(|(last, earlier)| !earlier.contains(last))
            }),
            Property::always(KEEPS_WRITE, Self::keeps_write),
            Property::sometimes(RECOVERS, |_, world: &World| {
                let mut leaders = world.state.nodes.iter().filter_map(|it| it.leader.as_ref());
                world.replaced != Set::default()
                    && leaders.any(|it| {
                        let seats = it.steering.voters();
                        world.state.committed == Some(it.steering.term())
                            && it.steering.is_settled()
                            && seats.earlier.is_empty()
                            && !seats.current.iter().any(|id| world.replaced.names(id))
                    })
            }),
            Property::sometimes(CHANGES, |_, world: &World| {
                let leader = world.state.nodes[0].leader.as_ref();
                leader.is_some_and(|it| it.steering.is_settled() && it.steering.pending().is_none())
            }),
        ]
    }
}

const PAIR: Scenario = Scenario {
    first: (Paused, "ab"),
    wanted: &[],
    elections_max: 2,
    is_detailed: false,
    ..REPLACEMENT
};

const GROWTH: Scenario = Scenario {
    wanted: &[(Automatic, "abc")],
    elections_max: 1,
    charters_max: 3,
    ..PAIR
};

const SHRINKAGE: Scenario = Scenario {
    first: (Automatic, "abc"),
    wanted: &[(Paused, "ab")],
    ..GROWTH
};

/// The shrinkage, message by message.
const DETAILED: Scenario = Scenario {
    candidates: "bc",
    charters_max: 2,
    is_detailed: true,
    ..SHRINKAGE
};

fn check(scenario: Scenario) {
    let omitted = None;
    let checker = Pairs { scenario, omitted }.checker();
    let checker = checker.finish_when(HasDiscoveries::AnyFailures);
    let checker = checker.spawn_dfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
#[ignore = "slow"]
fn a_guarded_force_loses_nothing_in_a_pair_or_between_two_and_three_voters() {
    for scenario in [PAIR, GROWTH, SHRINKAGE, DETAILED] {
        check(scenario);
    }
}

#[test]
#[ignore = "slow"]
fn each_guard_is_needed() {
    for (guard, scenario) in [
        (Guard::Cover, PAIR),
        (Guard::Seat, DETAILED),
        (Guard::Winner, PAIR),
        (Guard::Survivors, GROWTH),
        (Guard::Survivors, SHRINKAGE),
        (Guard::Fence, PAIR),
    ] {
        let omitted = Some(guard);
        let checker = Pairs { scenario, omitted }.checker();
        let checker = checker.finish_when(HasDiscoveries::AnyOf([KEEPS_WRITE].into()));
        let found = checker.spawn_bfs().join().discovery(KEEPS_WRITE);
        let found = found.unwrap_or_else(|| panic!("{KEEPS_WRITE}, even without {guard:?}"));
        println!("{guard:?}: {:?}", found.into_actions());
    }
}
