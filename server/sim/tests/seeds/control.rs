//! Runs `TANDEM` commands on an instance, with the conditions and effects that they have in the server.

use crate::call::{Call, CallId, Command, Outcome, REFUSED, Reply, Stage};
use crate::dial::Pull;
use crate::instance::{Instance, holds_more};
use crate::sabotage::Sabotage;
use crate::unrest::Channel;
use crate::world::World;
use std::collections::BTreeMap;
use std::task::{Poll, ready};
use tandem_link::routing::DRAIN_MS;
use tandem_link::{Frontier, FullMode};
use tandem_proto::status::{LinkState, Route};
use tandem_proto::{Epoch, InstanceId, ServerId};

/// Time for which a command waits for records, or for a blocked worker.
pub(crate) const COLLECT_MS: u64 = 1_000;
/// Longest delay of a command or a reply.
const DELAY_MS_MAX: u64 = 40;

impl World {
    /// Sends commands to an instance.
    pub(crate) fn call(
        &mut self,
        (from, to): (usize, usize),
        commands: Vec<Command>,
        timeout_ms: u64,
    ) -> CallId {
        let stage = Stage::Sent(self.call_due());
        self.calls.send(Call {
            from,
            to,
            commands: commands.into(),
            stage,
            deadline_ms: self.now_ms + timeout_ms,
        })
    }

    fn call_due(&mut self) -> u64 {
        let delay_ms_max = self.settings.delay_ms_max.min(DELAY_MS_MAX);
        self.now_ms + self.random.below(delay_ms_max as usize) as u64
    }

    /// Runs the commands that have arrived.
    pub(crate) fn serve_calls(&mut self) {
        let mut open = std::mem::take(&mut self.calls.open);
        open.retain(|_, call| {
            let is_late = self.now_ms > call.deadline_ms;
            let is_cut = self.is_blocked(Channel::Calls, call.from, call.to);
            match call.stage {
                Stage::Answered(..) => return !is_late,
                Stage::Sent(_) if is_cut => return !is_late,
                Stage::Sent(due_ms) if due_ms > self.now_ms => {}
                Stage::Sent(_) | Stage::Running(_) => self.serve_call(call),
            }
            true
        });
        // A promotion may have sent a call meanwhile.
        self.calls.open.append(&mut open);
    }

    fn serve_call(&mut self, call: &mut Call) {
        let _span = tracing::info_span!("call", to = %self.instances[call.to].name).entered();
        let (at, mut outcome) = (call.to, Ok(Reply::Done));
        while let Some(command) = call.commands.front().filter(|_| outcome.is_ok()) {
            let instance = &self.instances[at];
            if instance.is_halted() || (instance.pause.is_some() && command.stores()) {
                return;
            }
            let since_ms = match call.stage {
                Stage::Running(since_ms) => since_ms,
                _ => self.now_ms,
            };
            let Poll::Ready(done) = self.execute(at, command, since_ms) else {
                call.stage = Stage::Running(since_ms);
                return;
            };
            if !command.is_question() {
                let name = self.name(at);
                self.say(|| format!("{name} runs {command:?}: {done:?}"));
            }
            outcome = done;
            call.commands.pop_front();
            call.stage = Stage::Sent(self.now_ms);
        }
        call.stage = Stage::Answered(self.call_due(), Box::new(outcome));
    }

    /// Runs a command that began at `since_ms`, or continues it.
    pub(crate) fn execute(&mut self, at: usize, command: &Command, since_ms: u64) -> Poll<Outcome> {
        let uptime_ms = self.uptime_ms(at);
        let instance = &mut self.instances[at];
        if instance.store.is_none() {
            return Poll::Ready(Err(REFUSED.to_owned()));
        }
        let mut done = Ok(());
        match command {
            Command::Status => return Poll::Ready(Ok(Reply::Status(self.status(at).into()))),
            Command::Promote { epoch, from } => {
                done = ready!(self.promote(at, *epoch, from, since_ms));
            }
            Command::Lead(nomination) => done = ready!(self.lead(at, nomination, since_ms)),
            Command::Seal(term, candidate) => {
                let ballot = ready!(self.seal(at, *term, candidate, since_ms));
                self.adjust_dials(at);
                return Poll::Ready(ballot.map(Reply::Ballot).map_err(|error| error.to_string()));
            }
            Command::Voters(epoch, voters) => {
                let (quorum, store) = (instance.quorum(), instance.store());
                let set = quorum.set_voters(store, *epoch, voters.clone());
                done = set.map_err(|error| error.to_string());
            }
            Command::Prefer(epoch, seen, preferences) => {
                let taken = instance.quorum().prefer(*epoch, *seen, preferences.clone());
                let steered = taken.and_then(|()| instance.steer(self.now_ms));
                done = steered.map_err(|error| error.to_string());
            }
            Command::Greet { to, card } => return Poll::Ready(self.greet(at, to.as_ref(), card)),
            Command::Notice(notice) => return Poll::Ready(self.answer_notice(at, notice)),
            Command::Meet(others) => instance.book.meet(others),
            Command::Demote { epoch } => done = ready!(self.demote(at, *epoch, since_ms)),
            Command::Follow { epoch, primary } => done = self.follow(at, *epoch, *primary),
            Command::Peers(peers) => {
                let identity = &mut instance.identity;
                identity.peers.clone_from(peers);
                for id in peers.values() {
                    if !identity.members.is_empty() && !identity.members.contains(id) {
                        identity.members.push(*id);
                    }
                }
            }
            Command::Members(ids) => instance.identity.members.clone_from(ids),
            Command::LateWrites(is_on) => instance.identity.expects_late_writes = *is_on,
            Command::Instances(ids) => set_siblings(instance, ids),
            Command::Remove { id, is_forced } => {
                done = ready!(self.remove_member(at, *id, *is_forced, since_ms));
            }
            Command::Resync { source, mode } => done = self.request_resync(at, *source, *mode),
            Command::Probe(hang_ms) => {
                instance.front.tenure.get_mut().probed(*hang_ms, uptime_ms);
                return self.execute(at, &Command::Status, since_ms);
            }
            Command::Mend => {
                let dials = instance.dials.iter();
                let lost = dials.filter(|(_, dial)| dial.state == LinkState::LostPlace);
                let lost: Vec<usize> = lost.map(|(source, _)| *source).collect();
                let mut lost = lost.into_iter();
                done = lost.try_for_each(|source| self.request_resync(at, source, FullMode::Merge));
            }
            Command::Shards { map, is_newcomer } => {
                let status = self.exchange_map(at, map.as_ref(), *is_newcomer);
                return Poll::Ready(
                    status
                        .map(Reply::Shard)
                        .ok_or_else(|| "TRYAGAIN".to_owned()),
                );
            }
            Command::Disconnect => self.disconnect(at),
            Command::SetRw(route) => {
                let adopted = instance
                    .front
                    .routing
                    .adopt(route.clone(), false, uptime_ms);
                done = adopted.map_err(|stale| stale.to_string());
            }
            Command::ReleaseRw(route) => {
                done = ready!(self.release_rw(at, route, since_ms));
            }
            Command::OpenRw(revision) => {
                done = instance
                    .front
                    .routing
                    .open(*revision)
                    .map_err(|stale| stale.to_string());
            }
        }
        self.adjust_dials(at);
        Poll::Ready(done.map(|()| Reply::Done))
    }

    fn demote(&mut self, at: usize, epoch: Epoch, since_ms: u64) -> Poll<Result<(), String>> {
        let quorum = self.instances[at].quorum();
        if quorum.is_bound() && epoch < quorum.promised().epoch {
            return Poll::Ready(Err("STALE the voters have elected since".to_owned()));
        }
        if quorum.leading().is_some() {
            ready!(self.step_down(at, since_ms));
        }
        self.instances[at].demote(Some(epoch));
        Poll::Ready(Ok(()))
    }

    /// Gives up `-rw` in a planned move. The reply waits until no command of its clients can run any more.
    fn release_rw(&mut self, at: usize, route: &Route, since_ms: u64) -> Poll<Result<(), String>> {
        let uptime_ms = self.uptime_ms(at);
        let front = &mut self.instances[at].front;
        if since_ms == self.now_ms {
            let adopted = front.routing.adopt(route.clone(), true, uptime_ms);
            adopted.map_err(|stale| stale.to_string())?;
            front.released_ms = uptime_ms;
        }
        if self.now_ms < since_ms + DRAIN_MS {
            return Poll::Pending;
        }
        front.routing.drained();
        if !front.is_blocked {
            Poll::Ready(Ok(()))
        } else if self.now_ms < since_ms + COLLECT_MS {
            Poll::Pending
        } else {
            Poll::Ready(Err("BUSY".to_owned()))
        }
    }

    pub(crate) fn follow(&mut self, at: usize, epoch: Epoch, primary: usize) -> Result<(), String> {
        let instance = &mut self.instances[at];
        let followed = instance.role.follow(&*instance, epoch, |()| {});
        followed.map_err(|error| error.to_string())?;
        instance.identity.primary = primary;
        instance.identity.peers.clear();
        // A former leader is about to discard records, and its process should sometimes die in the middle of that.
        let has_led = instance.is_voter() && instance.identity.writer_epoch() > Epoch::NONE;
        if has_led && !self.is_healing && self.random.in_thousand(self.settings.death * 50) {
            instance
                .disk
                .die_after(Some(1 + self.random.below(12) as u32));
        }
        Ok(())
    }

    /// A promotion in Async mode.
    fn promote(
        &mut self,
        at: usize,
        epoch: Epoch,
        from: &[usize],
        since_ms: u64,
    ) -> Poll<Result<(), String>> {
        if self.is_collecting(at, from, since_ms) || self.instances[at].candidacy.is_some() {
            return Poll::Pending;
        }
        let instance = &self.instances[at];
        // The notices of its elector tell the other voters.
        let dissolved = instance.role.dissolve(instance, epoch);
        dissolved.map_err(|error| error.to_string())?;
        let led = instance.quorum().leading();
        if led.is_some_and(|term| term.epoch < epoch) {
            ready!(self.step_down(at, since_ms));
        }
        Poll::Ready(self.become_writer(at, epoch))
    }

    /// Fetches records before a promotion. Returns whether the promotion has to wait.
    fn is_collecting(&mut self, at: usize, from: &[usize], since_ms: u64) -> bool {
        let pulls = &mut self.instances[at].pulls;
        if since_ms == self.now_ms {
            for source in from {
                pulls.entry(*source).or_insert(Pull::BeforePromotion);
            }
        }
        if self.now_ms >= since_ms + COLLECT_MS {
            pulls.retain(|source, pull| *pull != Pull::BeforePromotion || !from.contains(source));
            return false;
        }
        from.iter().any(|source| pulls.contains_key(source))
    }

    /// Makes an instance a writer under an epoch that no other instance has used.
    pub(crate) fn become_writer(&mut self, at: usize, epoch: Epoch) -> Result<(), String> {
        self.instances[at].reuses_origin = self.sabotage == Sabotage::SameOrigin;
        let instance = &self.instances[at];
        let before = instance.identity.appointment.get();
        let incarnation = || {
            if instance.keeps_origin() {
                before.incarnation.wrapping_add(1)
            } else {
                self.random.bits()
            }
        };
        let promoted = instance.role.become_writer(instance, epoch, incarnation);
        if instance.identity.appointment.get() != before {
            self.report.promotions +=
                u64::from(epoch > Epoch::FIRST && before.writer_epoch != epoch);
            if let Some(chronicle) = self.witness.groups.get_mut(&instance.group) {
                chronicle.reigns.clear();
            }
        }
        promoted.map(drop).map_err(|error| error.to_string())
    }

    /// Asks for a full resync over an existing link.
    pub(crate) fn request_resync(
        &mut self,
        at: usize,
        source: usize,
        mode: FullMode,
    ) -> Result<(), String> {
        let dial = self.instances[at].dials.get_mut(&source);
        dial.ok_or("no such link")?.requested_resync = Some(mode);
        self.close_links(at, source);
        Ok(())
    }

    /// Removes a group from the data set. If it is a peer, its last writes are fetched first, unless `is_forced`.
    fn remove_member(
        &mut self,
        at: usize,
        id: ServerId,
        is_forced: bool,
        since_ms: u64,
    ) -> Poll<Result<(), String>> {
        let mut peers = self.instances[at].identity.peers.iter();
        if let Some((&peer, _)) = peers.find(|(_, theirs)| **theirs == id) {
            if !is_forced {
                if !self.can_reach(at, peer) || self.now_ms >= since_ms + COLLECT_MS {
                    return Poll::Ready(Err("TRYAGAIN its last writes are missing".to_owned()));
                }
                if self.instances[peer].own().is_some() {
                    self.instances[peer].demote(None);
                }
                let (own, theirs) = (&self.instances[at], &self.instances[peer]);
                if !own.refuses(theirs) && holds_more(&theirs.held(), &own.held()) {
                    return Poll::Pending;
                }
            }
            // It must not get the record by which a group that joins again is recognised.
            let group = self.instances[peer].group;
            self.end_links_of(group);
            if let Err(error) = refuse_from_now_on(&mut self.instances[at], id, self.now_ms) {
                return Poll::Ready(Err(error.to_string()));
            }
            self.review_reservations(at, true);
        }
        let identity = &mut self.instances[at].identity;
        identity.peers.retain(|_, theirs| *theirs != id);
        identity.members.retain(|member| *member != id);
        Poll::Ready(Ok(()))
    }
}

fn set_siblings(instance: &mut Instance, ids: &[InstanceId]) {
    let others = ids.iter().filter(|id| **id != instance.name);
    instance.identity.siblings = others.cloned().collect();
    instance.endpoint.reservations.retain_replicas(ids);
    let group = instance.identity.server_id();
    let neighbours = &mut instance.book.neighbours;
    neighbours.retain(|it| it.server_id != group || ids.contains(&it.instance_id));
}

fn refuse_from_now_on(
    instance: &mut Instance,
    server_id: ServerId,
    now_ms: u64,
) -> Result<(), tandem_store::StoreError> {
    let mut positions = BTreeMap::new();
    for database in instance.databases() {
        let frontier = Frontier::after_heartbeat(database, instance.now(now_ms))?;
        positions.insert(database.number, frontier);
    }
    let reservations = &instance.endpoint.reservations;
    reservations.remove_member(server_id, positions);
    Ok(())
}
