//! Carries out the actions of a `Candidacy` or a [`StepDown`]. Each takes at least one step of the world, so that faults fall between
//! them.

use crate::call::{Command, Nomination, Reply};
use crate::candidacy::{Motive, Promotion};
use crate::control::COLLECT_MS;
use crate::dial::Pull;
use crate::world::World;
use std::task::{Poll, ready};
use tandem_link::quorum::{Action, Answer, CALL_TIMEOUT_MS_MIN, Departure, Event, StepDown};
use tandem_link::role::{PromotionError, Resumption, Role};
use tandem_link::routing::Phase;
use tandem_proto::status::LinkKind;
use tandem_proto::status::quorum::{Authority, Ballot, Term};
use tandem_proto::{InstanceId, Refusal};

/// Pause between two attempts to resume.
const RESUME_PAUSE_MS: u64 = 200;

impl World {
    /// `TANDEM QUORUM LEAD`: waits for an earlier promotion, and then for its own.
    pub(crate) fn lead(
        &mut self,
        at: usize,
        nomination: &Nomination,
        since_ms: u64,
    ) -> Poll<Result<(), String>> {
        if self.instances[at].candidacy.is_none() {
            let stands = self.stand(at, nomination.clone(), Motive::Command(since_ms));
            if !stands.map_err(|error| error.to_string())? {
                return Poll::Ready(Ok(()));
            }
        }
        let is_finished = |it: &mut Promotion| {
            (&it.nomination, it.motive) == (nomination, Motive::Command(since_ms))
                && it.done.is_some()
        };
        let finished = self.instances[at].candidacy.take_if(is_finished);
        finished
            .and_then(|it| it.done)
            .map_or(Poll::Pending, Poll::Ready)
            .map_err(|error| error.to_string())
    }

    /// `TANDEM QUORUM SEAL`: promises a term, and gives up the role of primary for it.
    pub(crate) fn seal(
        &mut self,
        at: usize,
        term: Term,
        candidate: &InstanceId,
        since_ms: u64,
    ) -> Poll<Result<Ballot, PromotionError>> {
        let instance = &self.instances[at];
        let promise = instance.role.check_seal(instance, term, candidate)?;
        if promise.needs_step_down() {
            self.instances[at].sealing_until_ms = self.now_ms + self.settings.step_ms_max as u64;
            ready!(self.step_down(at, since_ms));
            self.instances[at].sealing_until_ms = 0;
        }
        let instance = &self.instances[at];
        let ballot = instance.role.seal(instance, promise, self.uptime_ms(at))?;
        let run = instance.endpoint.run();
        Poll::Ready(Ok(Ballot { run, ..ballot }))
    }

    /// Carries out the next actions of the step-down that began at `since_ms`.
    pub(crate) fn step_down(&mut self, at: usize, since_ms: u64) -> Poll<()> {
        let uptime_ms = self.uptime_ms(at);
        let instance = &mut self.instances[at];
        let is_writable = instance.role.is_writable();
        let has_clients = is_writable && instance.front.routing.phase() == Phase::Open;
        let begun = instance.step_downs.remove(&since_ms);
        let mut progress = begun.unwrap_or_else(|| StepDown::begin(has_clients));
        match progress.step(instance.quorum(), instance.store(), is_writable, uptime_ms) {
            Departure::CloseClients => self.disconnect(at),
            Departure::StopWriting => instance.role.stop_writing(&*instance),
            // Each step of the world sends the replies that are ready.
            Departure::Wait(_) | Departure::Answer => {}
            Departure::Resign => {
                instance.role.suspend(&*instance);
                return Poll::Ready(());
            }
        }
        self.instances[at].step_downs.insert(since_ms, progress);
        Poll::Pending
    }

    /// Begins a promotion, unless the instance leads that epoch already. Returns whether it did.
    pub(crate) fn stand(
        &mut self,
        at: usize,
        nomination: Nomination,
        motive: Motive,
    ) -> Result<bool, PromotionError> {
        let instance = &self.instances[at];
        let Some((candidacy, action)) = instance.role.stand(instance, nomination.clone())? else {
            return Ok(false);
        };
        let mut promotion = Promotion {
            nomination,
            motive,
            candidacy,
            action,
            since_ms: self.now_ms,
            asked: Vec::new(),
            answers: Vec::new(),
            done: None,
        };
        self.begin_action(at, &mut promotion)?;
        self.instances[at].candidacy = Some(promotion);
        Ok(true)
    }

    /// Runs the tasks of an instance in quorum mode for one step.
    pub(crate) fn tend_quorum(&mut self, at: usize) {
        let instance = &self.instances[at];
        if instance.store.is_none() || instance.pause.is_some() {
            return;
        }
        instance.quorum().count_synced(instance.store());
        if let Role::Elected(term) = instance.role.role()
            && instance.role.open(instance, term)
        {
            self.note_leader(at, term);
        }
        if let Some(mut promotion) = self.instances[at].candidacy.take() {
            self.take_answers(&mut promotion);
            if promotion.done.is_none()
                && let Err(refusal) = self.advance_promotion(at, &mut promotion)
            {
                promotion.done = Some(Err(refusal));
            }
            match &promotion.done {
                Some(done) if promotion.motive == Motive::Resumption => {
                    self.resumed(at, done.as_ref().err());
                }
                Some(done) if promotion.motive == Motive::Election => {
                    if let Some(electing) = &mut self.instances[at].electing {
                        electing.has_won = Some(done.is_ok());
                    }
                    let name = self.name(at);
                    self.say(|| format!("{name} has stood: {done:?}"));
                }
                _ => self.instances[at].candidacy = Some(promotion),
            }
        } else if self.now_ms >= self.instances[at].resumes_ms {
            self.carry_out_resumption(at);
        }
    }

    fn take_answers(&mut self, promotion: &mut Promotion) {
        for (voter, call) in std::mem::take(&mut promotion.asked) {
            let answer = match self.calls.poll(call, self.now_ms) {
                None => {
                    promotion.asked.push((voter, call));
                    continue;
                }
                Some(Ok(Reply::Ballot(ballot))) => Answer::Granted(ballot),
                Some(Ok(_)) => Answer::Silent,
                Some(Err(line)) => Answer::from(Refusal::parse(&line)),
            };
            promotion.answers.push((voter, answer));
        }
    }

    /// Begins the next action if the current one has ended.
    fn advance_promotion(
        &mut self,
        at: usize,
        promotion: &mut Promotion,
    ) -> Result<(), PromotionError> {
        let event = match &promotion.action {
            Action::Seal => {
                let term = promotion.candidacy.term();
                let Poll::Ready(own) = self.seal(at, term, &self.name(at), promotion.since_ms)?
                else {
                    return Ok(());
                };
                Event::Sealed(own)
            }
            Action::Collect(sources) => {
                let instance = &mut self.instances[at];
                let is_pulled = |source| instance.pulls.contains_key(source);
                if self.now_ms < promotion.since_ms + COLLECT_MS && sources.iter().any(is_pulled) {
                    return Ok(());
                }
                instance.pulls.retain(|source, _| !sources.contains(source));
                Event::Collected(instance.collected.iter().cloned().collect())
            }
            _ => Event::Answers(std::mem::take(&mut promotion.answers)),
        };
        let quorum = self.instances[at].quorum();
        promotion.action = promotion
            .candidacy
            .step(quorum, event, self.uptime_ms(at))?;
        promotion.since_ms = self.now_ms;
        self.begin_action(at, promotion)
    }

    fn begin_action(&mut self, at: usize, promotion: &mut Promotion) -> Result<(), PromotionError> {
        let term = promotion.candidacy.term();
        match &promotion.action {
            Action::Ask(voters) => {
                for &voter in voters {
                    let seal = Command::Seal(term, self.name(at));
                    let timeout_ms = promotion.nomination.ballot_timeout_ms;
                    let call = self.call((at, voter), vec![seal], timeout_ms);
                    promotion.asked.push((voter, call));
                }
            }
            Action::Collect(sources) => {
                self.instances[at].collected.clear();
                for &source in sources {
                    self.instances[at]
                        .pulls
                        .insert(source, Pull::BeforePromotion);
                    self.backoff.remove(&(at, source, true));
                    self.links
                        .retain(|link| !link.is(LinkKind::Handover, at, source));
                }
            }
            Action::Lead(mandate) => {
                let incarnation = self.random.bits();
                let uptime_ms = self.uptime_ms(at);
                let instance = &self.instances[at];
                let role = &instance.role;
                role.become_leader(instance, term, mandate.clone(), incarnation, uptime_ms)?;
                self.instances[at].identity.inherit_peers();
                self.note_winner(at, term, promotion.motive);
                self.adjust_dials(at);
                promotion.done = Some(Ok(()));
            }
            Action::Wait(_) | Action::Seal => {}
        }
        Ok(())
    }

    /// Does what the role machine asks of a primary in quorum mode.
    fn carry_out_resumption(&mut self, at: usize) {
        let instance = &self.instances[at];
        if !instance.is_voter() || !instance.role.is_primary() {
            return;
        }
        let mut failure = None;
        match instance.role.resumption(instance, false) {
            // The next round retries after a failure.
            Resumption::Stay => drop(instance.steer(self.now_ms)),
            Resumption::Stand { epoch, voters } => {
                let mut from = self.known_to(at);
                from.retain(|other| self.instances[*other].group == instance.group);
                let nomination = Nomination {
                    epoch,
                    voters,
                    first: None,
                    from,
                    authority: Authority::Appointment,
                    ballot_timeout_ms: CALL_TIMEOUT_MS_MIN,
                };
                failure = self.stand(at, nomination, Motive::Resumption).err();
            }
            Resumption::GiveUp => {
                instance.give_up();
                let name = self.name(at);
                self.say(|| format!("{name} does not resume: it has promised another term"));
            }
            Resumption::Found => unreachable!("no simulated instance has `sync-voters`"),
        }
        self.resumed(at, failure.as_ref());
    }

    /// Gives up the role if another instance was promoted, and schedules the next attempt.
    fn resumed(&mut self, at: usize, failure: Option<&PromotionError>) {
        let instance = &mut self.instances[at];
        instance.resumes_ms = self.now_ms + RESUME_PAUSE_MS;
        if let Some(failure) = failure {
            if failure.is_superseded() && instance.role.is_primary() {
                instance.give_up();
            }
            let name = self.name(at);
            self.say(|| format!("{name} does not resume: {failure}"));
        }
    }
}
