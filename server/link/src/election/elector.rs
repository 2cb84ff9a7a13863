//! The state machine of elections. Facts and notices go in, and orders come out.

use super::chores::Chores;
use super::chronicle::Chronicle;
use super::facts::{Facts, TICK_MS};
use super::health::Health;
use super::memory::Memory;
use super::notice::{Activity, Notice, Readiness, Reply, Stance};
use super::order::Order;
use super::peers::{Contact, Peer, Peers, call_timeout_ms};
use super::prevote::{Obstacle, Poll};
use super::stalls::Stalls;
use super::watch::{Opinion, Watch, cause_of, is_link_quiet, rival};
use super::witness::Witness;
use crate::Rule;
use crate::session::hearing::Ailment;
use tandem_proto::InstanceId;
use tandem_proto::stalls::{GRACE_FACTOR_MAX, WINDOW_MS};
use tandem_proto::status::quorum::{Election, ElectionCause, QuorumStatus, Term};

/// Number of times that the pause after a defeat doubles.
const DOUBLINGS_MAX: u32 = 4;

/// The contribution of an elector to the status.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// See [`QuorumStatus::elections`].
    pub elections: Vec<Election>,
    /// See [`QuorumStatus::restored`].
    pub restored: Option<String>,
    /// See [`QuorumStatus::obstacle`].
    pub obstacle: Option<String>,
    /// Whether a majority answers, but may have lost acknowledged writes.
    pub is_in_doubt: bool,
    /// Whether no majority answers that could elect.
    pub lacks_majority: bool,
    /// The time that recent stalls add to the election timeout.
    pub grace_ms: u64,
}

impl Report {
    /// Completes a status.
    pub fn describe(&self, status: &mut QuorumStatus) {
        status.elections.clone_from(&self.elections);
        status.restored.clone_from(&self.restored);
        status.obstacle.clone_from(&self.obstacle);
    }
}

/// The progress of this instance towards a candidacy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bid {
    Idle,
    /// It has won the pre-vote, and waits for better candidates.
    Waiting {
        since_ms: u64,
    },
    Standing,
    Defeated {
        until_ms: u64,
    },
}

/// The decisions of one process about elections.
///
/// The caller runs [`step`](Self::step) every [`TICK_MS`] and after each other event, also during a candidacy. A longer
/// gap counts as a stall of the machine.
#[derive(Debug)]
pub struct Elector {
    stalls: Stalls,
    health: Health,
    watch: Watch,
    peers: Peers,
    witness: Witness,
    chronicle: Chronicle,
    chores: Chores,
    stance: Stance,
    serial: u64,
    grace_ms: u64,
    /// The reason why this instance has no leader.
    loss: Option<ElectionCause>,
    obstacle: Option<Obstacle>,
    /// Since when it has missed its leader or its majority.
    canvass_ms: Option<u64>,
    bid: Bid,
    /// Number of defeats since it last had a leader.
    defeats: u32,
    /// The term and the time of the last order to follow.
    followed: Option<(Term, u64)>,
    random: u64,
}

impl Elector {
    /// Begins with the facts of the volume as the process found it, before any link or promise has changed them.
    pub fn new(facts: &Facts, memory: Memory, seed: u64) -> Self {
        Self {
            stalls: Stalls::default(),
            health: Health::default(),
            watch: Watch::default(),
            peers: Peers::default(),
            witness: Witness::new(facts, memory.milestones.clone()),
            chronicle: Chronicle::new(facts, &memory.elections),
            chores: Chores::new(memory),
            stance: Stance::default(),
            serial: 0,
            grace_ms: 0,
            loss: None,
            obstacle: None,
            canvass_ms: None,
            bid: Bid::Idle,
            defeats: 0,
            followed: None,
            random: seed,
        }
    }

    /// Returns the orders that are due.
    pub fn step(&mut self, facts: &Facts) -> Vec<Order> {
        self.assess(facts);
        let mut orders = Vec::new();
        if let Some(order) = self.stand(facts) {
            orders.push(order);
            self.assess(facts);
        }
        orders.extend(self.follow(facts));
        for to in self.peers.begin_calls(facts, self.canvass_ms) {
            let notice = Box::new(self.notice(facts, &to));
            let timeout_ms = call_timeout_ms(facts);
            orders.push(Order::Call {
                to,
                notice,
                timeout_ms,
            });
        }
        let elections = &self.chronicle.elections;
        let chore = self.chores.begin(
            facts,
            &self.peers,
            &mut self.witness,
            elections,
            self.canvass_ms,
        );
        orders.extend(chore.map(Order::Store));
        orders
    }

    /// Answers the call of an instance of the same group.
    pub fn answer(&mut self, facts: &Facts, notice: Notice) -> Notice {
        let caller = notice.id.clone();
        self.receive(facts, notice);
        self.assess(facts);
        self.notice(facts, &caller)
    }

    /// Takes the outcome of an [`Order::Call`].
    pub fn replied(&mut self, facts: &Facts, from: &InstanceId, reply: Reply) {
        let mut sighting = None;
        let contact = match reply {
            Reply::Notice(mut notice) if notice.id == *from => {
                sighting = notice.sighting.take();
                self.receive(facts, *notice);
                Contact::Answered
            }
            Reply::Refused => Contact::Refused,
            Reply::Notice(_) | Reply::Silent => Contact::Silent,
        };
        if let Some(asked_ms) = self.peers.end_call(from, contact)
            && let Some(sighting) = sighting
        {
            self.chronicle.note_sighting(facts, &sighting, asked_ms);
        }
    }

    /// Takes the outcome of an [`Order::Store`].
    pub fn stored(&mut self, facts: &Facts, is_done: bool) {
        self.chores.end(facts, &mut self.witness, is_done);
    }

    /// Takes the outcome of an [`Order::Stand`]. A loser pauses for a random time, so that a split vote does not repeat.
    pub fn stood(&mut self, facts: &Facts, has_won: bool) {
        if has_won {
            self.bid = Bid::Idle;
            return;
        }
        // The linear congruential generator of Knuth's MMIX.
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        let range_ms = facts.suspicion_ms() << self.defeats.min(DOUBLINGS_MAX);
        let pause_ms = TICK_MS + (self.random >> 32) % range_ms;
        tracing::info!(pause_ms, "lost the election");
        self.defeats = self.defeats.saturating_add(1);
        let until_ms = facts.now.uptime_ms + pause_ms;
        self.bid = Bid::Defeated { until_ms };
    }

    /// Whether this instance leads, and the others could continue without it.
    pub fn can_switch_over(&self, facts: &Facts) -> bool {
        self.successor(facts).is_some()
    }

    /// Returns the latest leader that is known to have served.
    pub fn leader(&self) -> Option<&InstanceId> {
        self.chronicle.leader()
    }

    /// Returns the knowledge that the next process should have.
    pub fn memory(&self) -> Memory {
        Memory {
            elections: self.chronicle.elections.clone(),
            milestones: self.witness.milestones.clone(),
        }
    }

    /// Describes the state after the last step.
    pub fn report(&self) -> Report {
        Report {
            elections: self.chronicle.elections.clone(),
            restored: self.witness.evidence.clone(),
            obstacle: self.obstacle.map(|it| it.to_string()),
            is_in_doubt: self.obstacle == Some(Obstacle::NoCover),
            lacks_majority: self.obstacle == Some(Obstacle::NoMajority),
            grace_ms: self.grace_ms,
        }
    }

    /// Whether this instance misses its leader, or as the leader its majority.
    pub fn is_canvassing(&self) -> bool {
        self.canvass_ms.is_some()
    }

    /// Returns the instances with which this one may soon hold an election.
    pub fn partners(&self) -> Vec<InstanceId> {
        if !self.is_canvassing() || self.stance.leads().is_some() {
            return Vec::new();
        }
        let answering = self
            .peers
            .all()
            .filter(|it| it.contact == Contact::Answered);
        let notices = answering.filter_map(|it| it.notice.as_ref());
        notices.map(|it| it.id.clone()).collect()
    }

    fn receive(&mut self, facts: &Facts, notice: Notice) {
        let Some(notice) = self.peers.receive(facts, notice) else {
            return;
        };
        self.witness.examine(facts, &notice.id, &notice.testimony);
        self.witness.keep(&notice.id, notice.milestone.clone());
        self.chronicle.merge(&notice.stance.elections);
        self.chores.has_notices = true;
    }

    fn notice(&mut self, facts: &Facts, to: &InstanceId) -> Notice {
        self.serial += 1;
        Notice {
            id: facts.id().clone(),
            serial: self.serial,
            stance: self.stance.clone(),
            records: facts.records,
            is_busy: !facts.busy.is_empty(),
            sighting: self.chronicle.sighting(facts),
            milestone: self.witness.own_milestone(facts),
            testimony: self.witness.milestones.get(to).cloned().unwrap_or_default(),
        }
    }

    fn patience_ms(&self, facts: &Facts) -> u64 {
        facts.timeout_ms() + self.grace_ms
    }

    /// Brings the stance up to date. A change makes calls to all instances due.
    fn assess(&mut self, facts: &Facts) {
        // The instance has left quorum mode, perhaps for another group, where these terms mean nothing.
        if facts.promised < self.stance.promised {
            self.peers = Peers::default();
            self.chronicle = Chronicle::default();
            self.witness = Witness::new(facts, Memory::default().milestones);
        }
        self.peers.enrol(facts);
        self.witness.observe(facts);
        self.allow_for_stalls(facts);

        let patience_ms = self.patience_ms(facts);
        let activity = self.activity(facts);
        let is_standing = activity == Activity::Standing;
        let ailment = self
            .health
            .examine(facts, &self.peers, is_standing, patience_ms);
        facts
            .hearing
            .set_own_ailment(facts.binding_charter().and(ailment));
        self.chronicle.observe(facts, ailment, patience_ms);

        let mut opinion = self.watch.judge(facts, &self.peers, patience_ms);
        if is_standing || facts.office.is_some() {
            opinion = match ailment {
                Some(ailment) => Opinion::Lost(cause_of(ailment)),
                None => Opinion::Backs(facts.id().clone()),
            };
        }
        let backs = self.hold(facts, opinion);
        self.update_canvass(facts, ailment);

        let mut stance = Stance {
            ballot: facts.ballot.clone(),
            promised: facts.promised,
            promised_to: facts.promised_to.clone(),
            epoch: facts.epoch,
            activity,
            ailment,
            readiness: self.readiness(facts, ailment).unwrap_or_default(),
            backs,
            successor: None,
            grace_ms: self.stalls.grace_ms(facts),
            elections: self.chronicle.elections.clone(),
        };
        stance.ballot.is_doubtful |= self.witness.doubt.is_some();
        if facts.vitals.is_leaving {
            stance.readiness = Readiness::Leaving;
        }
        if facts.vitals.is_leaving || facts.vitals.must_yield {
            stance.successor = self.successor(facts);
        }
        if stance != self.stance {
            tracing::debug!(
                promised = %stance.promised,
                ?activity,
                ?ailment,
                backs = ?stance.backs,
                readiness = ?stance.readiness,
                patience_ms,
                "the stance in elections has changed"
            );
            self.stance = stance;
            self.peers.announce();
        }
    }

    fn allow_for_stalls(&mut self, facts: &Facts) {
        let stall_ms = self.stalls.observe(facts);
        if stall_ms > 0 {
            self.watch.excuse(stall_ms);
            self.health.resume(facts);
        }
        let heard = self
            .peers
            .all()
            .filter_map(|it| it.heard_within(facts, WINDOW_MS));
        let longest_ms = heard
            .map(|it| it.stance.grace_ms)
            .fold(self.stalls.grace_ms(facts), u64::max);
        self.grace_ms = longest_ms.min(GRACE_FACTOR_MAX * facts.timeout_ms());
    }

    fn activity(&self, facts: &Facts) -> Activity {
        if let Some(office) = &facts.office {
            Activity::Leading(office.term)
        } else if self.is_promoting(facts) {
            Activity::Standing
        } else {
            facts
                .link
                .map_or(Activity::Idle, |it| Activity::Following(it.stage))
        }
    }

    fn is_promoting(&self, facts: &Facts) -> bool {
        self.bid == Bid::Standing || facts.vitals.is_promoting
    }

    /// Adopts an opinion, and returns the instance that this one backs.
    fn hold(&mut self, facts: &Facts, opinion: Opinion) -> Option<InstanceId> {
        match opinion {
            Opinion::Backs(id) => {
                self.loss = None;
                Some(id)
            }
            Opinion::Lost(cause) => {
                if self.loss.is_none() && facts.binding_charter().is_some() {
                    let term = facts.promised;
                    tracing::info!(%term, ?cause, grace_ms = self.grace_ms, "no working primary");
                }
                self.loss = Some(cause);
                self.chronicle.note_loss(cause);
                None
            }
        }
    }

    fn update_canvass(&mut self, facts: &Facts, ailment: Option<Ailment>) {
        let is_troubled = match &facts.office {
            Some(office) => {
                let is_quiet = facts.now.since(office.majority_ms) >= facts.suspicion_ms();
                let poll = Poll::of(facts, &self.peers);
                let is_outbid = poll.is_some_and(|it| it.is_outbid(office.term));
                is_quiet
                    || is_outbid
                    || !office.is_open
                    || ailment.is_some()
                    || facts.vitals.is_leaving
            }
            None => is_link_quiet(facts) || self.loss.is_some(),
        };
        if is_troubled && facts.binding_charter().is_some() {
            self.canvass_ms.get_or_insert(facts.now.uptime_ms);
        } else {
            self.canvass_ms = None;
            if self.bid == Bid::Idle {
                self.defeats = 0;
            }
        }
    }

    fn readiness(&self, facts: &Facts, ailment: Option<Ailment>) -> Result<Readiness, Obstacle> {
        let poll = Poll::of(facts, &self.peers).ok_or(Obstacle::Paused)?;
        let readiness = poll.readiness(ailment)?;
        match self.bid {
            Bid::Defeated { until_ms } if facts.now.uptime_ms < until_ms => Err(Obstacle::Backoff),
            _ if self.witness.doubt.is_some() => Err(Obstacle::Incomplete),
            // A candidate that keeps failing must not keep the first place.
            _ if self.defeats > 0 => Ok(Readiness::Reluctant),
            // It would have to collect an unknown amount, perhaps by a full resync.
            _ if !self.watch.was_voting && facts.office.is_none() && poll.is_behind() => {
                Ok(Readiness::Reluctant)
            }
            _ => Ok(readiness),
        }
    }

    fn successor(&self, facts: &Facts) -> Option<InstanceId> {
        Poll::of(facts, &self.peers)?.successor(self.stance.successor.as_ref())
    }

    /// Returns the reason for which this instance would stand.
    fn motive(&self, poll: &Poll<'_>) -> Option<ElectionCause> {
        let facts = poll.facts;
        if let Some(office) = &facts.office {
            let has_rival = rival(facts, &self.peers, self.patience_ms(facts)).is_some();
            let is_due =
                poll.is_outbid(office.term) && !has_rival && !facts.omits(Rule::StandAgain);
            return is_due.then_some(ElectionCause::Outbid);
        }
        let leader = self.peers.get(&facts.promised_to);
        if let Some(notice) = leader.and_then(|it| it.heard_within(facts, facts.timeout_ms()))
            && notice.stance.leads() == Some(facts.promised)
            && notice.stance.successor.as_ref() == Some(facts.id())
        {
            return Some(ElectionCause::Shutdown);
        }
        self.loss
    }

    /// Checks whether this instance should stand for this cause, and returns how long it waits first.
    fn weigh(&self, poll: &Poll<'_>, cause: ElectionCause) -> Result<u64, Obstacle> {
        let facts = poll.facts;
        self.readiness(facts, self.stance.ailment)?;
        if cause == ElectionCause::Shutdown {
            return Ok(0);
        }
        // Full voters may be the very reason why the leader has no majority.
        if cause == ElectionCause::Isolated && facts.vitals.is_impaired {
            return Err(Obstacle::Impaired);
        }
        poll.count(&self.stance.ballot)?;
        if self.chronicle.is_cooling_down(facts, cause) {
            return Err(Obstacle::Cooldown);
        }
        if facts.office.is_some() {
            return Ok(facts.suspicion_ms());
        }
        Ok(poll.delay_ms(&self.stance))
    }

    fn stand(&mut self, facts: &Facts) -> Option<Order> {
        let now = facts.now;
        let last_obstacle = self.obstacle.take();
        let mut since_ms = now.uptime_ms;
        match self.bid {
            Bid::Waiting { since_ms: at_ms } => {
                since_ms = at_ms;
                self.bid = Bid::Idle;
            }
            Bid::Defeated { until_ms } if now.uptime_ms >= until_ms => self.bid = Bid::Idle,
            _ => {}
        }
        if self.is_promoting(facts) {
            return None;
        }

        let poll = Poll::of(facts, &self.peers)?;
        let cause = self.motive(&poll)?;
        let delay_ms = match self.weigh(&poll, cause) {
            Ok(delay_ms) => delay_ms,
            Err(obstacle) => {
                if last_obstacle != Some(obstacle) {
                    tracing::info!(%obstacle, "not standing for election");
                }
                self.obstacle = Some(obstacle);
                return None;
            }
        };
        if now.since(since_ms) < delay_ms {
            self.bid = Bid::Waiting { since_ms };
            return None;
        }

        let nomination = poll.nomination(cause, self.defeats);
        tracing::info!(epoch = %nomination.epoch, ?cause, delay_ms, "standing for election");
        let leader = self.peers.get(&facts.promised_to).and_then(Peer::stance);
        let has_yielded = cause == ElectionCause::Shutdown
            && leader.is_some_and(|it| it.readiness != Readiness::Leaving);
        let recorded = if has_yielded {
            ElectionCause::Unfit
        } else {
            cause
        };
        self.chronicle.note_candidacy(nomination.epoch, recorded);
        self.bid = Bid::Standing;
        Some(Order::Stand(nomination))
    }

    /// Follows the latest leader with a binding charter, unless a promise forbids that or the link is up.
    fn follow(&mut self, facts: &Facts) -> Option<Order> {
        if facts.vitals.is_held || self.is_promoting(facts) {
            return None;
        }
        let leaders = self.peers.all().filter_map(|peer| {
            let notice = peer.heard_within(facts, facts.timeout_ms())?;
            let term = notice.stance.leads()?;
            let is_bound = notice.stance.ballot.charter.as_ref()?.is_binding();
            let is_current = term > facts.promised || peer.received_ms >= self.watch.heard_ms;
            (is_bound && is_current).then_some((term, &notice.id))
        });
        let (term, leader) = leaders.max()?;
        let is_over = term < facts.promised.max(facts.stamp().term) || term.epoch < facts.epoch;
        let is_linked = facts.link.is_some_and(|it| it.term == term);
        let is_ordered = self.followed.is_some_and(|(last, at_ms)| {
            last == term && facts.now.since(at_ms) < 4 * facts.suspicion_ms()
        });
        if is_over || is_linked || is_ordered {
            return None;
        }
        tracing::debug!(%term, %leader, "found the primary");
        self.followed = Some((term, facts.now.uptime_ms));
        let leader = leader.clone();
        Some(Order::Follow { leader, term })
    }
}
