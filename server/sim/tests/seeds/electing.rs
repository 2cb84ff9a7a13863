//! Runs the [`Elector`] of each instance, and carries out its orders.

use crate::call::{CallId, Command, Nomination, Outcome, REFUSED, Reply};
use crate::candidacy::Motive;
use crate::instance::Obstacle;
use crate::world::World;
use std::collections::BTreeMap;
use tandem_link::election::{self, Chore, Elector, Facts, Notice, Order, Vitals};
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::Term;

/// Longest delay of a shutdown for a successor.
const SWITCHOVER_MS_MAX: u64 = 3_000;

/// An order to follow, which waits for the disk or for a step-down.
#[derive(Debug, Clone, Copy)]
struct Joining {
    leader: usize,
    term: Term,
    since_ms: u64,
}

/// The elector of a process, with its orders in progress.
#[derive(Debug)]
pub(crate) struct Electing {
    pub(crate) elector: Elector,
    calls: BTreeMap<CallId, InstanceId>,
    chore: Option<Chore>,
    joining: Option<Joining>,
    /// Whether its candidacy has won, until the elector is told.
    pub(crate) has_won: Option<bool>,
}

impl World {
    pub(crate) fn start_elector(&mut self, at: usize) {
        let memory = self.instances[at].memory_file().load();
        let elector = Elector::new(&self.facts(at), memory, self.random.bits());
        self.instances[at].electing = Some(Electing {
            elector,
            calls: BTreeMap::new(),
            chore: None,
            joining: None,
            has_won: None,
        });
    }

    fn facts(&self, at: usize) -> Facts {
        let instance = &self.instances[at];
        let now = instance.clocks(self.now_ms);
        let vitals = Vitals {
            is_disk_failed: instance.obstacle() == Some(Obstacle::Poisoned),
            unsynced_ms: now.since(instance.synced_ms),
            is_impaired: instance.is_full(),
            is_promoting: instance.candidacy.is_some() || self.now_ms <= instance.sealing_until_ms,
            is_leaving: instance.terminated_ms.is_some(),
            ..Vitals::default()
        };
        let group = &instance.book.neighbours.card().group;
        let others = group.iter().map(|it| it.instance_id.clone()).collect();
        Facts::gather(
            &instance.role,
            instance,
            &instance.endpoint,
            vitals,
            others,
            now,
        )
    }

    /// Reports the orders that have ended to the elector, and begins the next ones.
    pub(crate) fn tend_elector(&mut self, at: usize) {
        let Some(mut electing) = self.instances[at].electing.take() else {
            return;
        };
        let mut is_stored = None;
        if self.instances[at].pause.is_none() {
            is_stored = electing
                .chore
                .take()
                .map(|chore| self.run_chore(at, &chore));
            electing.joining.take_if(|joining| self.join(at, *joining));
        }
        let facts = self.facts(at);
        if let Some(is_done) = is_stored {
            electing.elector.stored(&facts, is_done);
        }
        if let Some(has_won) = electing.has_won.take() {
            electing.elector.stood(&facts, has_won);
        }
        electing.calls.retain(|call, from| {
            let reply = match self.calls.poll(*call, self.now_ms) {
                None => return true,
                Some(Ok(Reply::Notice(notice))) => election::Reply::Notice(notice),
                Some(Err(error)) if error == REFUSED => election::Reply::Refused,
                Some(_) => election::Reply::Silent,
            };
            electing.elector.replied(&facts, from, reply);
            false
        });
        for order in electing.elector.step(&facts) {
            self.begin_order(at, &mut electing, &facts, order);
        }
        self.instances[at].electing = Some(electing);
    }

    fn begin_order(&mut self, at: usize, electing: &mut Electing, facts: &Facts, order: Order) {
        let book = &self.instances[at].book;
        match order {
            Order::Call {
                to,
                notice,
                timeout_ms,
            } => {
                let Some(callee) = book.find(&to) else {
                    return electing
                        .elector
                        .replied(facts, &to, election::Reply::Silent);
                };
                let commands = vec![book.greeting(Some(to.clone())), Command::Notice(notice)];
                electing
                    .calls
                    .insert(self.call((at, callee), commands, timeout_ms), to);
                self.report.notices += 1;
            }
            Order::Store(chore) => electing.chore = Some(chore),
            Order::Stand(named) => {
                // Another instance at the address of a voter would refuse the call.
                let find =
                    |id: &InstanceId| book.find(id).filter(|it| self.instances[*it].name == *id);
                let nomination = Nomination {
                    epoch: named.epoch,
                    first: named.first.as_ref().and_then(find),
                    from: named.from.iter().filter_map(find).collect(),
                    voters: named.voters,
                    authority: named.authority,
                    ballot_timeout_ms: named.ballot_timeout_ms,
                };
                self.note_candidacy(at, nomination.epoch);
                match self.stand(at, nomination, Motive::Election) {
                    Ok(true) => {}
                    ended => electing.has_won = Some(ended.is_ok()),
                }
            }
            Order::Follow { leader, term } => {
                let since_ms = self.now_ms;
                let joining = book.find(&leader).map(|leader| Joining {
                    leader,
                    term,
                    since_ms,
                });
                electing.joining = electing.joining.or(joining);
            }
        }
    }

    /// Returns whether it has succeeded.
    fn run_chore(&self, at: usize, chore: &Chore) -> bool {
        let instance = &self.instances[at];
        let done = chore.run(instance.quorum(), &instance.memory_file());
        done.and_then(|()| instance.steer(self.now_ms)).is_ok()
    }

    /// Continues an order to follow. Returns whether it has ended.
    fn join(&mut self, at: usize, joining: Joining) -> bool {
        let Joining {
            leader,
            term,
            since_ms,
        } = joining;
        if let Some(led) = self.instances[at].quorum().leading() {
            if led >= term {
                return true;
            }
            if self.step_down(at, since_ms).is_pending() {
                return false;
            }
        }
        let followed = self.follow(at, term.epoch, leader);
        self.backoff.remove(&(at, leader, false));
        self.adjust_dials(at);
        let name = self.name(at);
        self.say(|| format!("{name} follows term {term}: {followed:?}"));
        true
    }

    pub(crate) fn answer_notice(&mut self, at: usize, notice: &Notice) -> Outcome {
        let facts = self.facts(at);
        let electing = self.instances[at].electing.as_mut().ok_or("no elector")?;
        Ok(Reply::Notice(
            electing.elector.answer(&facts, notice.clone()).into(),
        ))
    }

    /// Whether a process that got SIGTERM has handed over, or cannot do so.
    pub(crate) fn may_exit(&self, at: usize) -> bool {
        let instance = &self.instances[at];
        let Some(since_ms) = instance.terminated_ms else {
            return false;
        };
        let waits = instance.electing.as_ref().is_some_and(|it| {
            if instance.quorum().leading().is_some() {
                it.elector.can_switch_over(&self.facts(at))
            } else {
                it.elector.leader() == Some(&instance.name)
            }
        });
        !waits || self.now_ms >= since_ms + SWITCHOVER_MS_MAX
    }
}
