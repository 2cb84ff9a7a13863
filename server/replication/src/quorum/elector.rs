//! The task that runs the [`Elector`], and answers the calls of the other voters.
//!
//! The task does no I/O itself, so that an instance with a hung disk can still report it.
//! Each order runs in the background, and returns as an `Event`.

use super::charter::steer;
use super::fitness::Fitness;
use super::obstacle;
use super::promotion::{COLLECT_TIMEOUT, cast_ballot, promote};
use super::request::{Request, SealReply};
use super::step_down::step_down;
use crate::links::Links;
use crate::links::calls::{CallFailure, IncomingCall};
use crate::node::Node;
use crate::peers::call_transport::prepare_election;
use crate::state::shared::Shared;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::base::machine::now;
use tandem_instance::base::random::random_u64;
use tandem_link::election::{Chore, Elector, Facts, Memory, Notice, Order, Reply, TICK_MS};
use tandem_link::quorum::Nomination;
use tandem_link::role::Role;
use tandem_proto::status::quorum::Term;
use tandem_proto::{Address, InstanceId, ServerId};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

/// Longest delay of a shutdown for a successor.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the end of the task. It outlasts a stall, which would otherwise cost the last milestones.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Largest number of calls that wait for the disk. Each occupies a thread, and a hung disk releases none.
const STORING_CALLS_MAX: usize = 16;

static FAILURES: LogLimiter = LogLimiter::new();

/// The outcome of an order, or a request of the process. The elector bounds the number of running orders.
#[derive(Debug)]
enum Event {
    Replied(InstanceId, Reply),
    Stored {
        is_done: bool,
    },
    Stood {
        has_won: bool,
    },
    Followed(Term),
    /// The process will end. The sender is dropped when it may.
    Leave(oneshot::Sender<()>),
    Stop(std::sync::mpsc::Sender<Memory>),
}

/// Progress of the shutdown.
#[derive(Debug)]
enum Presence {
    Staying,
    SwitchingOver { _waiter: oneshot::Sender<()> },
    Leaving,
}

/// The process's handle of the task.
#[derive(Debug)]
pub struct ElectorTask(mpsc::UnboundedSender<Event>);

impl ElectorTask {
    /// Creates the elector. To be called before the links start, because it recognises a restored volume by the state in
    /// which the instance has booted.
    pub fn prepare(shared: &Shared) -> Elector {
        let facts = gather(shared, &mut Fitness::default(), false);
        let memory = shared.instance.file.elector_memory().load();
        Elector::new(&facts, memory, random_u64())
    }

    pub fn start(node: &Arc<dyn Node>, links: &Arc<Links>, elector: Elector) -> Self {
        let (events, arrived) = mpsc::unbounded_channel();
        let driver = Driver {
            node: Arc::clone(node),
            links: Arc::clone(links),
            elector,
            fitness: Fitness::default(),
            events: events.clone(),
            storing_calls: Arc::new(Semaphore::new(STORING_CALLS_MAX)),
            presence: Presence::Staying,
            joining: None,
            joined: None,
        };
        node.spawn(driver.run(arrived, links.take_calls()));
        Self(events)
    }

    /// Passes the role of primary to another voter, if the group elects and one can take it.
    pub async fn switch_over(&self) {
        let (waiter, is_over) = oneshot::channel();
        drop(self.0.send(Event::Leave(waiter)));
        if timeout(SWITCHOVER_TIMEOUT, is_over).await.is_err() {
            tracing::warn!("no voter has taken over in time, stopping anyway");
        }
    }

    /// Ends the task, and returns the memory for the next process.
    pub fn stop(&self) -> Option<Memory> {
        let (sender, memory) = std::sync::mpsc::channel();
        self.0.send(Event::Stop(sender)).ok()?;
        let received = memory.recv_timeout(STOP_TIMEOUT);
        if let Err(error) = &received {
            tracing::warn!(%error, "stopping without the latest state of elections");
        }
        received.ok()
    }
}

fn gather(shared: &Shared, fitness: &mut Fitness, is_leaving: bool) -> Facts {
    let instance = &*shared.instance;
    let now = now();
    let vitals = fitness.read(instance, is_leaving, now.uptime_ms);
    let others = instance.group_neighbours();
    Facts::gather(
        &instance.role,
        instance,
        &shared.endpoint,
        vitals,
        others,
        now,
    )
}

struct Driver {
    node: Arc<dyn Node>,
    links: Arc<Links>,
    elector: Elector,
    fitness: Fitness,
    events: mpsc::UnboundedSender<Event>,
    storing_calls: Arc<Semaphore>,
    presence: Presence,
    /// The term of the order to follow that is running.
    joining: Option<Term>,
    /// The term of the last such order that has ended.
    joined: Option<Term>,
}

impl Driver {
    async fn run(
        mut self,
        mut events: mpsc::UnboundedReceiver<Event>,
        mut calls: mpsc::Receiver<IncomingCall>,
    ) {
        let instance = Arc::clone(self.node.instance());
        loop {
            self.step();
            tokio::select! {
                Some(event) = events.recv() => {
                    let is_last = matches!(event, Event::Stop(_));
                    self.note(event);
                    if is_last {
                        return;
                    }
                }
                Some(call) = calls.recv() => self.answer(call),
                () = instance.elections.news.notified() => {}
                () = sleep(Duration::from_millis(TICK_MS)) => {}
            }
        }
    }

    fn facts(&mut self) -> Facts {
        let is_leaving = !matches!(self.presence, Presence::Staying);
        gather(&self.links.shared, &mut self.fitness, is_leaving)
    }

    fn step(&mut self) {
        let facts = self.facts();
        for order in self.elector.step(&facts) {
            match order {
                Order::Call {
                    to,
                    notice,
                    timeout_ms,
                } => self.call(to, notice, timeout_ms),
                Order::Store(chore) => self.store(chore),
                Order::Stand(nomination) => self.stand(nomination),
                Order::Follow { leader, term } => self.follow(&leader, term),
            }
        }
        let instance = self.node.instance();
        let partners = self.elector.partners().into_iter();
        for address in partners.filter_map(|it| instance.neighbours.address_of(&it)) {
            prepare_election(&self.links.shared, &address);
        }
        let mut report = self.elector.report();
        if instance.has_listed_voters() {
            report.obstacle = obstacle::explain(&self.links, &report, self.elector.is_canvassing());
        }
        *instance.elections.report.lock() = report;
        if matches!(self.presence, Presence::SwitchingOver { .. }) && !self.is_needed(&facts) {
            self.presence = Presence::Leaving;
        }
    }

    /// Whether a successor needs this instance: for its ballot, and then for its records.
    fn is_needed(&self, facts: &Facts) -> bool {
        let instance = self.node.instance();
        let quorum = &instance.quorum;
        if !quorum.is_bound() {
            return false;
        }
        if self.elector.can_switch_over(facts) || instance.elections.is_promoting() {
            return true;
        }
        self.elector.leader() == Some(quorum.id()) && quorum.standing().promised_to != *quorum.id()
    }

    fn note(&mut self, event: Event) {
        let facts = self.facts();
        match event {
            Event::Replied(from, reply) => self.elector.replied(&facts, &from, reply),
            Event::Stored { is_done } => self.elector.stored(&facts, is_done),
            Event::Stood { has_won } => self.elector.stood(&facts, has_won),
            Event::Followed(term) => {
                self.joining = None;
                self.joined = Some(term);
            }
            Event::Leave(waiter) => self.presence = Presence::SwitchingOver { _waiter: waiter },
            Event::Stop(sender) => {
                // The step takes in the last milestones. It is too late for its orders.
                drop(self.elector.step(&facts));
                drop(sender.send(self.elector.memory()));
            }
        }
    }

    fn answer(&mut self, call: IncomingCall) {
        let node = Arc::clone(&self.node);
        match call.request::<Request>() {
            Some(Request::Notice(notice)) if notice.id == call.from => {
                let facts = self.facts();
                call.reply(&self.elector.answer(&facts, *notice));
            }
            Some(Request::Priority) => {
                let priority = node.instance().config.read().replica_priority;
                call.reply(&priority);
            }
            Some(Request::Seal(term)) => self.answer_later(async move {
                // Only instances of this group, or with its `sync-voters`, can call.
                let ballot = cast_ballot(&node, term, &call.from, ServerId::NONE).await;
                let reply: SealReply = ballot.map_err(|error| error.to_string());
                call.reply(&reply);
            }),
            Some(Request::Adopt(charter)) => self.answer_later(async move {
                let stored = block_in_place(|| node.instance().quorum.adopt(&charter));
                call.reply(&stored.is_ok());
            }),
            Some(Request::Follow(term, address)) => {
                let links = Arc::clone(&self.links);
                self.answer_later(async move {
                    join(&node, &links, term, address).await;
                    call.reply(&());
                });
            }
            Some(Request::Notice(_)) | None => {
                tracing::debug!(from = %call.from, "unreadable call of a voter");
            }
        }
    }

    /// Runs an answer that needs the disk. If too many wait already, the call fails.
    fn answer_later(&self, answer: impl Future<Output = ()> + Send + 'static) {
        if let Ok(permit) = Arc::clone(&self.storing_calls).try_acquire_owned() {
            self.node.spawn(async move {
                answer.await;
                drop(permit);
            });
        }
    }

    fn carry_out(&self, order: impl Future<Output = Event> + Send + 'static) {
        let events = self.events.clone();
        self.node
            .spawn(async move { drop(events.send(order.await)) });
    }

    fn call(&self, to: InstanceId, notice: Box<Notice>, timeout_ms: u64) {
        let links = Arc::clone(&self.links);
        self.carry_out(async move {
            let request = Request::Notice(notice);
            let limit = Duration::from_millis(timeout_ms);
            let reply = match links.call(&to, &request, limit).await {
                Ok(notice) => Reply::Notice(notice),
                Err(CallFailure::Gone) => Reply::Refused,
                Err(CallFailure::Failed(_)) => Reply::Silent,
            };
            Event::Replied(to, reply)
        });
    }

    fn store(&self, chore: Chore) {
        let instance = Arc::clone(self.node.instance());
        self.carry_out(async move {
            let outcome = block_in_place(|| {
                let file = instance.file.elector_memory();
                chore.run(&instance.quorum, &file)?;
                steer(&instance)
            });
            if let Err(error) = &outcome
                && let Some(omitted) = FAILURES.admit()
            {
                tracing::warn!(%error, omitted, "failed to store the state of elections");
            }
            Event::Stored {
                is_done: outcome.is_ok(),
            }
        });
    }

    fn stand(&self, nomination: Nomination<InstanceId>) {
        let node = Arc::clone(&self.node);
        let links = Arc::clone(&self.links);
        self.carry_out(async move {
            let elections = &node.instance().elections;
            // The pre-votes would be outdated after another promotion.
            let Ok(turn) = node.instance().promoting.try_lock() else {
                return Event::Stood { has_won: false };
            };
            elections.stood.fetch_add(1, Ordering::Relaxed);
            let outcome = promote(&node, &links, &turn, nomination, COLLECT_TIMEOUT).await;
            if let Err(error) = &outcome {
                tracing::info!(%error, "election lost");
            } else {
                elections.won.fetch_add(1, Ordering::Relaxed);
            }
            Event::Stood {
                has_won: outcome.is_ok(),
            }
        });
    }

    fn follow(&mut self, leader: &InstanceId, term: Term) {
        let instance = self.node.instance();
        let Some(address) = instance.neighbours.address_of(leader) else {
            tracing::debug!(%leader, "the address of the primary is unknown");
            return;
        };
        // A repeated order must not abort the handshake that the first one has begun.
        let is_repeated = self.joined == Some(term) && is_following(instance, term, &address);
        if is_repeated || self.joining.is_some() {
            return;
        }
        self.joining = Some(term);
        let node = Arc::clone(&self.node);
        let links = Arc::clone(&self.links);
        self.carry_out(async move {
            join(&node, &links, term, address).await;
            Event::Followed(term)
        });
    }
}

fn is_following(instance: &Instance, term: Term, address: &Address) -> bool {
    let meta = instance.meta();
    instance.role.role() == Role::Replica
        && meta.epoch == term.epoch
        && meta.follow.as_ref() == Some(address)
}

/// Makes this instance a replica of the leader of a term.
async fn join(node: &Arc<dyn Node>, links: &Links, term: Term, address: Address) {
    let instance = node.instance();
    let _leaving = match instance.quorum.leading() {
        Some(led) if led >= term => return,
        Some(_) => Some((instance.elections.begin_promotion(), step_down(node).await)),
        None => None,
    };
    if let Err(error) = block_in_place(|| links.follow(term.epoch, address))
        && let Some(omitted) = FAILURES.admit()
    {
        tracing::info!(%error, %term, omitted, "failed to follow the primary");
    }
}
