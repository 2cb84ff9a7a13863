//! A group whose messages arrive at once or never. It begins with `A` as the leader of epoch 1.

use crate::clock::Now;
use crate::election::elector::Elector;
use crate::election::facts::{Facts, LogEnd, Office, Vitals};
use crate::election::memory::Memory;
use crate::election::notice::{Notice, Reply};
use crate::election::order::{Chore, Order};
use crate::session::hearing::{LeaderLink, Stage};
use crate::session::milestone::Extent;
use tandem_proto::status::quorum::{
    Authority, Ballot, Charter, ElectionCause, ElectionMode, Mandate, Term,
};
use tandem_proto::{Epoch, InstanceId};
use tandem_store::Lsn;

pub(super) const A: usize = 0;
pub(super) const B: usize = 1;
pub(super) const C: usize = 2;
pub(super) const D: usize = 3;

const STEP_MS: u64 = 10;

pub(super) fn id(at: usize) -> InstanceId {
    at.to_string().into()
}

pub(super) fn term(epoch: u64, round: u64) -> Term {
    let epoch = Epoch(epoch);
    Term { epoch, round }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Process {
    Running,
    Hung,
    Dead,
}

pub(super) struct Instance {
    pub(super) facts: Facts,
    pub(super) elector: Elector,
    pub(super) process: Process,
    /// Time before which it cannot open a link.
    pub(super) linked_ms: u64,
    /// Time before which it cannot catch up on a new link.
    pub(super) filled_ms: u64,
    source: Option<usize>,
    saved: Memory,
    /// The term for which it stands, and when it has collected.
    candidacy: Option<(Term, u64)>,
    /// Whether that candidacy gives up before the ballots arrive.
    misses_ballots: bool,
    /// The calls that get no answer, with their deadlines.
    lost_calls: Vec<(InstanceId, u64)>,
}

#[derive(Default)]
pub(super) struct Group {
    pub(super) all: Vec<Instance>,
    pub(super) now_ms: u64,
    /// Senders and recipients between which nothing arrives.
    pub(super) cuts: Vec<(usize, usize)>,
    /// Shortest timeout within which a ballot arrives.
    pub(super) ballot_ms: u64,
    pub(super) collect_ms: u64,
    pub(super) calls: usize,
    /// The instances that have stood by themselves, in order.
    pub(super) candidates: Vec<usize>,
}

impl Group {
    pub(super) fn of_three() -> Self {
        Self::new(3, |_| {})
    }

    pub(super) fn new(size: usize, amend: impl FnOnce(&mut Charter)) -> Self {
        let mut charter = Charter::default();
        charter.voters.current = (0..size).map(id).collect();
        charter.mode = ElectionMode::Automatic;
        charter.timing.cooldown_ms = 3_000;
        amend(&mut charter);
        let mut group = Self::default();
        for at in 0..size {
            let facts = Facts {
                ballot: Ballot {
                    id: id(at),
                    is_complete: true,
                    charter: Some(Box::new(charter.clone())),
                    ..Ballot::default()
                },
                others: (0..size).map(id).collect(),
                ..Facts::default()
            };
            group.all.push(Instance {
                elector: Elector::new(&Facts::default(), Memory::default(), at as u64),
                facts,
                process: Process::Running,
                linked_ms: 0,
                filled_ms: 0,
                source: Some(A),
                saved: Memory::default(),
                candidacy: None,
                misses_ballots: false,
                lost_calls: Vec::new(),
            });
            group.promise(at, term(1, 0), A);
        }
        group.lead(A, term(1, 0));
        // A founder opens before its charter binds, so it records no election.
        let founder = &mut group.all[A];
        let mut founding = founder.facts.clone();
        founding.ballot.charter = None;
        founding.office.as_mut().unwrap().is_open = true;
        let notice = Notice {
            id: id(A),
            ..Notice::default()
        };
        founder.elector.answer(&founding, notice);
        group.run(1_000);
        assert_eq!(group.leader(), Some(A));
        group
    }

    /// Returns the latest leader that has opened and runs.
    pub(super) fn leader(&self) -> Option<usize> {
        let leaders = self.running().into_iter().filter_map(|at| {
            let office = self.all[at].facts.office.as_ref()?;
            office.is_open.then_some((office.term, at))
        });
        leaders.max().map(|(_, at)| at)
    }

    pub(super) fn causes(&self, at: usize) -> Vec<ElectionCause> {
        let elections = self.all[at].elector.report().elections;
        elections.iter().map(|it| it.cause).collect()
    }

    pub(super) fn cut(&mut self, one: usize, other: usize) {
        self.cuts.push((one, other));
        self.cuts.push((other, one));
    }

    pub(super) fn set_records(&mut self, at: usize, records: u64, durable: u64) {
        self.all[at].facts.records = records;
        self.all[at].facts.logs = vec![LogEnd {
            extent: Extent {
                records,
                ..Extent::default()
            },
            head: Lsn(records),
            durable: Lsn(durable),
        }];
    }

    pub(super) fn restart(&mut self, at: usize) {
        let it = &mut self.all[at];
        it.process = Process::Running;
        it.candidacy = None;
        it.lost_calls.clear();
        it.facts.ballot.run = self.now_ms;
        it.facts.vitals = Vitals::default();
        it.facts.office = None;
        it.facts.link = None;
        it.elector = Elector::new(&it.facts, it.saved.clone(), at as u64);
    }

    /// Seals an instance, and returns its ballot.
    pub(super) fn promise(&mut self, at: usize, term: Term, to: usize) -> Option<Ballot> {
        let facts = &mut self.all[at].facts;
        let is_taken = term.epoch == facts.promised.epoch && facts.promised_to != id(to);
        if term < facts.promised || is_taken {
            return None;
        }
        facts.promised = term;
        facts.promised_to = id(to);
        facts.epoch = term.epoch;
        facts.office = None;
        facts.link = None;
        Some(facts.ballot.clone())
    }

    /// Begins a candidacy, as a command does.
    pub(super) fn stand(&mut self, at: usize, epoch: Epoch) {
        let synced = self.all[at].facts.ballot.synced;
        let round = if synced.epoch == epoch {
            synced.round + 1
        } else {
            0
        };
        let term = Term { epoch, round };
        self.promise(at, term, at);
        self.all[at].candidacy = Some((term, self.now_ms + self.collect_ms));
        self.all[at].facts.vitals.is_promoting = true;
    }

    pub(super) fn run(&mut self, duration_ms: u64) {
        for _ in 0..duration_ms / STEP_MS {
            self.now_ms += STEP_MS;
            for it in &mut self.all {
                it.facts.now = Now {
                    uptime_ms: self.now_ms,
                    wall_ms: self.now_ms,
                };
            }
            // An elector that resumes from a stall runs before its link does.
            let phases: [fn(&mut Self, usize); 4] = [
                Self::elect,
                Self::campaign,
                Self::replicate,
                Self::count_votes,
            ];
            for phase in phases {
                for at in self.running() {
                    phase(self, at);
                }
            }
        }
    }

    fn running(&self) -> Vec<usize> {
        (0..self.all.len())
            .filter(|at| self.reaches(*at, *at))
            .collect()
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        let runs = |at: usize| self.all[at].process == Process::Running;
        runs(from) && runs(to) && !self.cuts.contains(&(from, to))
    }

    fn connects(&self, one: usize, other: usize) -> bool {
        self.reaches(one, other) && self.reaches(other, one)
    }

    fn elect(&mut self, at: usize) {
        let now_ms = self.now_ms;
        let it = &mut self.all[at];
        for (to, _) in it
            .lost_calls
            .extract_if(.., |(_, until_ms)| *until_ms <= now_ms)
        {
            it.elector.replied(&it.facts, &to, Reply::Silent);
        }
        for order in it.elector.step(&it.facts) {
            match order {
                Order::Call {
                    to,
                    notice,
                    timeout_ms,
                } => self.call(at, to.parse().unwrap(), *notice, timeout_ms),
                Order::Store(chore) => self.store(at, chore),
                Order::Stand(nomination) => {
                    self.candidates.push(at);
                    self.stand(at, nomination.epoch);
                    self.all[at].misses_ballots = nomination.ballot_timeout_ms < self.ballot_ms;
                }
                Order::Follow { leader, term } => {
                    let it = &mut self.all[at];
                    it.source = leader.parse().ok();
                    it.facts.epoch = term.epoch;
                    it.facts.office = None;
                    it.facts.link = None;
                }
            }
        }
    }

    fn call(&mut self, from: usize, to: usize, notice: Notice, timeout_ms: u64) {
        self.calls += 1;
        let reply = if self.connects(from, to) {
            let called = &mut self.all[to];
            let json = serde_json::to_vec(&called.elector.answer(&called.facts, notice)).unwrap();
            Reply::Notice(serde_json::from_slice(&json).unwrap())
        } else if self.all[to].process == Process::Dead {
            Reply::Refused
        } else {
            self.all[from]
                .lost_calls
                .push((id(to), self.now_ms + timeout_ms));
            return;
        };
        let it = &mut self.all[from];
        it.elector.replied(&it.facts, &id(to), reply);
    }

    fn store(&mut self, at: usize, chore: Chore) {
        if let Some((promised, to)) = chore.doubt {
            self.promise(at, promised, to.parse().unwrap());
            self.all[at].facts.ballot.is_doubtful = true;
        }
        let it = &mut self.all[at];
        if chore.charter.is_some() {
            it.facts.ballot.charter = chore.charter;
        }
        if let Some(memory) = chore.memory {
            it.saved = memory;
        }
        it.elector.stored(&it.facts, true);
    }

    fn campaign(&mut self, at: usize) {
        let Some((term, collected_ms)) = self.all[at].candidacy else {
            return;
        };
        let mut ballots = Vec::new();
        for voter in 0..self.all.len() {
            if self.connects(at, voter) {
                ballots.extend(self.promise(voter, term, at));
            }
        }
        if self.now_ms < collected_ms {
            return;
        }
        let it = &mut self.all[at];
        if std::mem::take(&mut it.misses_ballots) {
            ballots.retain(|ballot| ballot.id == id(at));
        }
        let mandate = Mandate::new(
            Authority::Appointment,
            &it.facts.charter().unwrap().voters,
            &ballots,
        );
        let has_won = it.facts.promised == term && mandate.is_granted(&it.facts.ballot, &ballots);
        it.candidacy = None;
        it.facts.vitals.is_promoting = false;
        it.elector.stood(&it.facts, has_won);
        if has_won {
            self.lead(at, term);
        }
    }

    fn lead(&mut self, at: usize, term: Term) {
        self.all[at].source = None;
        let facts = &mut self.all[at].facts;
        facts.led_epoch = term.epoch;
        facts.ballot.synced = term;
        facts.ballot.is_doubtful = false;
        let charter = facts.ballot.charter.as_mut().unwrap();
        charter.stamp.term = term;
        charter.leader = id(at);
        facts.office = Some(Office {
            term,
            majority_ms: self.now_ms,
            ..Office::default()
        });
    }

    fn replicate(&mut self, at: usize) {
        let Some(source) = self.all[at].source else {
            return;
        };
        if self.all[source].process == Process::Dead {
            self.all[at].facts.link = None;
        }
        let link = self.all[at].facts.link;
        if !self.reaches(source, at) || (link.is_none() && !self.reaches(at, source)) {
            return;
        }
        if !self.all[source].facts.busy.is_empty() || self.now_ms < self.all[at].linked_ms {
            return;
        }
        let led = self.all[source].facts.office.as_ref().map(|it| it.term);
        let ailment = self.all[source].facts.hearing.own_ailment();
        let it = &mut self.all[at];
        let Some(term) = led.filter(|term| *term >= it.facts.promised) else {
            it.facts.link = None;
            return;
        };
        it.facts.promised = term;
        it.facts.promised_to = id(source);
        it.facts.epoch = term.epoch;
        let mut stage = Stage::Filling;
        if self.now_ms >= it.filled_ms && it.facts.charter().unwrap().voters.contains(&id(at)) {
            stage = Stage::Voting;
            it.facts.ballot.synced = term;
            it.facts.ballot.is_doubtful = false;
        }
        it.facts.link = Some(LeaderLink {
            term,
            stage,
            heard_ms: self.now_ms,
            ailment,
        });
    }

    fn count_votes(&mut self, at: usize) {
        let term = self.all[at].facts.promised;
        let votes = |voter: &usize| {
            let link = self.all[*voter].facts.link;
            self.connects(at, *voter)
                && link.is_some_and(|it| it.term == term && it.stage == Stage::Voting)
        };
        let in_sync: Vec<_> = (0..self.all.len())
            .filter(votes)
            .chain([at])
            .map(id)
            .collect();
        let facts = &mut self.all[at].facts;
        let has_majority = facts
            .charter()
            .unwrap()
            .voters
            .has_majorities(|id| in_sync.contains(id));
        if let Some(office) = &mut facts.office {
            office.in_sync = in_sync;
            if has_majority && facts.busy.is_empty() && office.uncommitted_bytes == 0 {
                office.is_open = true;
                office.majority_ms = self.now_ms;
            }
        }
    }
}
