//! Carries out the actions of a [`Candidacy`] or a [`StepDown`]. Each takes at least one step of the world, so that faults fall between
//! them.

use crate::call::{Command, Nomination, Reply};
use crate::candidacy::Promotion;
use crate::control::COLLECT_MS;
use crate::dial::Pull;
use crate::identity::Role;
use crate::world::World;
use std::task::{Poll, ready};
use tandem_link::quorum::{Action, BALLOT_TIMEOUT_MS, Candidacy, Departure, Event, StepDown};
use tandem_link::routing::Phase;
use tandem_proto::status::LinkKind;
use tandem_proto::status::quorum::{Ballot, Term};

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
        let instance = &mut self.instances[at];
        if instance.candidacy.is_none() {
            let led = instance.quorum().leading();
            if led.is_some_and(|term| term.epoch == nomination.epoch) {
                return Poll::Ready(Ok(()));
            }
            self.stand(at, nomination.clone(), Some(since_ms))?;
        }
        let is_finished = |it: &mut Promotion| {
            (&it.nomination, it.ordered_ms) == (nomination, Some(since_ms)) && it.done.is_some()
        };
        let finished = self.instances[at].candidacy.take_if(is_finished);
        finished
            .and_then(|it| it.done)
            .map_or(Poll::Pending, Poll::Ready)
    }

    /// `TANDEM QUORUM SEAL`: promises a term, and gives up the role of primary for it.
    pub(crate) fn seal(
        &mut self,
        at: usize,
        (term, candidate): (Term, &str),
        since_ms: u64,
    ) -> Poll<Result<Ballot, String>> {
        let uptime_ms = self.uptime_ms(at);
        let instance = &self.instances[at];
        if term.epoch < instance.identity.epoch {
            return Poll::Ready(Err(format!("STALE epoch {}", term.epoch)));
        }
        let checked = instance.quorum().check_seal(term, candidate);
        checked.map_err(|error| error.to_string())?;
        if instance.identity.is_writer() {
            ready!(self.step_down(at, since_ms));
            if candidate != self.instances[at].name {
                self.instances[at].give_up_role(0, Role::Waiting);
            }
        }
        let instance = &self.instances[at];
        let (store, is_complete) = (instance.store(), instance.obstacle().is_none());
        let quorum = instance.quorum();
        let ballot = quorum.seal(store, (term, candidate), is_complete, uptime_ms);
        let (ballot, run) = (
            ballot.map_err(|error| error.to_string())?,
            instance.endpoint.run(),
        );
        Poll::Ready(Ok(Ballot { run, ..ballot }))
    }

    /// Carries out the next actions of the step-down that began at `since_ms`.
    pub(crate) fn step_down(&mut self, at: usize, since_ms: u64) -> Poll<()> {
        let uptime_ms = self.uptime_ms(at);
        let instance = &mut self.instances[at];
        let is_writable = instance.own().is_some();
        let has_clients = is_writable && instance.front.routing.phase() == Phase::Open;
        let begun = instance.step_downs.remove(&since_ms);
        let mut progress = begun.unwrap_or_else(|| StepDown::begin(has_clients));
        instance.awaited_term = None;
        match progress.step(instance.quorum(), instance.store(), is_writable, uptime_ms) {
            Departure::CloseClients => self.disconnect(at),
            Departure::StopWriting => instance.end_origin(),
            // Each step of the world sends the replies that are ready.
            Departure::Wait(_) | Departure::Answer => {}
            Departure::Resign => {
                instance.stop_writing();
                return Poll::Ready(());
            }
        }
        self.instances[at].step_downs.insert(since_ms, progress);
        Poll::Pending
    }

    /// Begins a promotion.
    fn stand(
        &mut self,
        at: usize,
        nomination: Nomination,
        ordered_ms: Option<u64>,
    ) -> Result<(), String> {
        let instance = &self.instances[at];
        instance.check_promotion(nomination.epoch)?;
        let begun = Candidacy::begin(instance.quorum(), &instance.name, nomination.clone());
        let (candidacy, action) = begun.map_err(|error| error.to_string())?;
        let (asked, answers, since_ms) = (Vec::new(), Vec::new(), self.now_ms);
        let mut promotion = Promotion {
            nomination,
            ordered_ms,
            candidacy,
            action,
            since_ms,
            asked,
            answers,
            done: None,
        };
        self.begin_action(at, &mut promotion)?;
        self.instances[at].candidacy = Some(promotion);
        Ok(())
    }

    /// Runs the tasks of an instance in quorum mode for one step.
    pub(crate) fn tend_quorum(&mut self, at: usize) {
        let instance = &mut self.instances[at];
        if instance.store.is_none() || instance.pause.is_some() {
            return;
        }
        instance.quorum().count_synced(instance.store());
        if instance.quorum().is_established()
            && let Some(term) = instance.awaited_term.take()
            && instance.quorum().leading() == Some(term)
        {
            instance.begin_writing();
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
                Some(done) if promotion.ordered_ms.is_none() => self.resumed(at, done),
                _ => self.instances[at].candidacy = Some(promotion),
            }
        } else if self.now_ms >= self.instances[at].resumes_ms {
            self.resume_quorum(at);
        }
    }

    fn take_answers(&mut self, promotion: &mut Promotion) {
        for (voter, call) in std::mem::take(&mut promotion.asked) {
            match self.calls.poll(call, self.now_ms) {
                None => promotion.asked.push((voter, call)),
                Some(Ok(Reply::Ballot(ballot))) => promotion.answers.push((voter, Ok(ballot))),
                Some(other) => promotion.answers.push((voter, Err(other.err()))),
            }
        }
    }

    /// Begins the next action if the current one has ended.
    fn advance_promotion(&mut self, at: usize, promotion: &mut Promotion) -> Result<(), String> {
        let event = match &promotion.action {
            Action::Seal => {
                let term = promotion.candidacy.term();
                let Poll::Ready(own) = self.seal(at, (term, &self.name(at)), promotion.since_ms)?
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
        let action =
            promotion
                .candidacy
                .step(self.instances[at].quorum(), event, self.uptime_ms(at));
        (promotion.action, promotion.since_ms) =
            (action.map_err(|defeat| defeat.to_string())?, self.now_ms);
        self.begin_action(at, promotion)
    }

    fn begin_action(&mut self, at: usize, promotion: &mut Promotion) -> Result<(), String> {
        let term = promotion.candidacy.term();
        match &promotion.action {
            Action::Ask(voters) => {
                for &voter in voters {
                    let seal = Command::Seal(term, self.name(at));
                    promotion
                        .asked
                        .push((voter, self.call((at, voter), vec![seal], BALLOT_TIMEOUT_MS)));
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
            Action::Lead(voters) => {
                let (incarnation, uptime_ms) = (self.random.bits(), self.uptime_ms(at));
                self.instances[at].become_leader((term, voters.clone()), incarnation, uptime_ms)?;
                self.adjust_dials(at);
                promotion.done = Some(Ok(()));
            }
            Action::Wait(_) | Action::Seal => {}
        }
        Ok(())
    }

    /// Lets a primary that has restarted stand for the next round of its epoch.
    fn resume_quorum(&mut self, at: usize) {
        let instance = &self.instances[at];
        let (quorum, epoch) = (instance.quorum(), instance.identity.writer_epoch);
        if !instance.is_voter() || !instance.identity.is_writer() {
            return;
        }
        let is_same_epoch = quorum.promised().epoch == epoch;
        let begun = if quorum.leading().is_some() || instance.own().is_some() {
            // The next round retries after a failure.
            drop(quorum.forget_earlier_voters());
            Ok(())
        } else if let Some(voters) = quorum.former_voters().filter(|_| is_same_epoch) {
            let mut from = self.known_to(at);
            from.retain(|other| self.instances[*other].group == instance.group);
            let nomination = Nomination {
                epoch,
                voters,
                first: None,
                from,
            };
            self.stand(at, nomination, None)
        } else {
            Err("STALE it has promised another term".to_owned())
        };
        self.resumed(at, &begun);
    }

    /// Gives up the role if another instance was promoted, and schedules the next attempt.
    fn resumed(&mut self, at: usize, done: &Result<(), String>) {
        let instance = &mut self.instances[at];
        instance.resumes_ms = self.now_ms + RESUME_PAUSE_MS;
        if let Err(refusal) = done {
            if refusal.starts_with("STALE") && instance.identity.is_writer() {
                instance.give_up_role(0, Role::Waiting);
            }
            let name = self.name(at);
            self.say(|| format!("{name} does not resume: {refusal:.60}"));
        }
    }
}
