//! Promotions in quorum mode, as `server/node/src/quorum` runs them. Each phase takes at least one step of the world,
//! so that faults fall between them.

use crate::call::{Command, Nomination, Reply};
use crate::candidacy::{Candidacy, Phase};
use crate::control::COLLECT_MS;
use crate::dial::Pull;
use crate::identity::Role;
use crate::world::World;
use std::task::{Poll, ready};
use tandem_link::quorum::{Campaign, Rule};
use tandem_proto::status::LinkKind;
use tandem_proto::status::quorum::{Ballot, Term};

/// Timeout for a ballot.
const BALLOT_TIMEOUT_MS: u64 = 1_000;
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
        let is_finished = |(candidacy, phase): &mut (Candidacy, Phase)| {
            (&candidacy.nomination, candidacy.ordered_ms) == (nomination, Some(since_ms))
                && matches!(phase, Phase::Done(_))
        };
        match self.instances[at].candidacy.take_if(is_finished) {
            Some((_, Phase::Done(done))) => Poll::Ready(done),
            _ => Poll::Pending,
        }
    }

    /// `TANDEM QUORUM SEAL`: promises a term, and gives up the role of primary for it.
    pub(crate) fn seal(
        &mut self,
        at: usize,
        (term, candidate): (Term, &str),
        since_ms: u64,
    ) -> Poll<Result<Ballot, String>> {
        let uptime_ms = self.uptime_ms(at);
        let instance = &mut self.instances[at];
        if term.epoch < instance.identity.epoch {
            return Poll::Ready(Err(format!("STALE epoch {}", term.epoch)));
        }
        let checked = instance.quorum().check_seal(term, candidate);
        checked.map_err(|error| error.to_string())?;
        if instance.identity.is_writer() {
            ready!(instance.step_down(self.now_ms - since_ms));
            if candidate != instance.name {
                instance.give_up_role(0, Role::Waiting);
            }
        }
        let (store, is_complete) = (instance.store(), instance.obstacle().is_none());
        let quorum = instance.quorum();
        let ballot = quorum.seal(store, (term, candidate), is_complete, uptime_ms);
        let (ballot, run) = (
            ballot.map_err(|error| error.to_string())?,
            instance.endpoint.run(),
        );
        Poll::Ready(Ok(Ballot { run, ..ballot }))
    }

    /// Begins a promotion.
    fn stand(
        &mut self,
        at: usize,
        mut nomination: Nomination,
        ordered_ms: Option<u64>,
    ) -> Result<(), String> {
        let instance = &self.instances[at];
        let quorum = instance.quorum();
        instance.check_promotion(nomination.epoch)?;
        let term = quorum.next_term(nomination.epoch);
        let checked = quorum.check_seal(term, &instance.name);
        checked.map_err(|error| error.to_string())?;
        let first = nomination.first.filter(|_| !quorum.omits(Rule::Seal));
        if quorum.omits(Rule::Seal) {
            nomination.from.clear();
        }
        let mut candidacy = Candidacy {
            nomination,
            ordered_ms,
            term,
            asked: Vec::new(),
            ballots: Vec::new(),
            superseded: None,
        };
        if let Some(first) = first {
            self.ask(at, first, &mut candidacy);
        }
        self.instances[at].candidacy = Some((candidacy, Phase::First));
        Ok(())
    }

    fn ask(&mut self, at: usize, voter: usize, candidacy: &mut Candidacy) {
        let seal = Command::Seal(candidacy.term, self.name(at));
        let call = self.call((at, voter), vec![seal], BALLOT_TIMEOUT_MS);
        candidacy.asked.push((voter, call));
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
        if let Some((mut candidacy, phase)) = self.instances[at].candidacy.take() {
            self.take_ballots(&mut candidacy);
            let next = self.advance_candidacy(at, &mut candidacy, phase);
            match next.unwrap_or_else(|refusal| Phase::Done(Err(refusal))) {
                Phase::Done(done) if candidacy.ordered_ms.is_none() => self.resumed(at, &done),
                phase => self.instances[at].candidacy = Some((candidacy, phase)),
            }
        } else if self.now_ms >= self.instances[at].resumes_ms {
            self.resume_quorum(at);
        }
    }

    fn take_ballots(&mut self, candidacy: &mut Candidacy) {
        for (voter, call) in std::mem::take(&mut candidacy.asked) {
            match self.calls.poll(call, self.now_ms) {
                None => candidacy.asked.push((voter, call)),
                Some(Ok(Reply::Ballot(ballot))) => candidacy.ballots.push((voter, ballot)),
                Some(Err(text)) if text.starts_with("STALE") => candidacy.superseded = Some(text),
                Some(_) => {}
            }
        }
    }

    /// Returns the next phase, or the same one.
    fn advance_candidacy(
        &mut self,
        at: usize,
        candidacy: &mut Candidacy,
        phase: Phase,
    ) -> Result<Phase, String> {
        let (term, uptime_ms) = (candidacy.term, self.uptime_ms(at));
        Ok(match phase {
            Phase::First if candidacy.asked.is_empty() => Phase::SteppingDown(self.now_ms),
            Phase::SteppingDown(since_ms) => {
                let Poll::Ready(own) = self.seal(at, (term, &self.name(at)), since_ms)? else {
                    return Ok(Phase::SteppingDown(since_ms));
                };
                for voter in candidacy.nomination.from.clone() {
                    self.ask(at, voter, candidacy);
                }
                let (quorum, voters) = (self.instances[at].quorum(), &candidacy.nomination.voters);
                Phase::Counting(Campaign::new(quorum, voters.clone(), own, uptime_ms))
            }
            Phase::Counting(mut campaign) => {
                for (voter, ballot) in candidacy.ballots.drain(..) {
                    campaign.add(voter, ballot, uptime_ms);
                }
                if campaign.is_won() {
                    self.begin_collecting(at, campaign)
                } else if candidacy.asked.is_empty() {
                    let refusal = candidacy.superseded.take();
                    return Err(refusal.unwrap_or_else(|| campaign.shortfall()));
                } else {
                    Phase::Counting(campaign)
                }
            }
            Phase::Collecting(mut campaign, sources, until_ms) => {
                let instance = &mut self.instances[at];
                let is_pulled = |(source, _): &(usize, Ballot)| instance.pulls.contains_key(source);
                if self.now_ms < until_ms && sources.iter().any(is_pulled) {
                    return Ok(Phase::Collecting(campaign, sources, until_ms));
                }
                for (source, ballot) in sources {
                    if !instance.collected.contains(&(ballot.id, ballot.run)) {
                        instance.pulls.remove(&source);
                        campaign.remove(&source);
                    }
                }
                if campaign.is_won() {
                    Phase::Leases(campaign.leases_end_ms())
                } else {
                    Phase::Counting(campaign)
                }
            }
            Phase::Leases(end_ms) if uptime_ms >= end_ms => {
                let (voters, incarnation) = (&candidacy.nomination.voters, self.random.bits());
                self.instances[at].become_leader((term, voters.clone()), incarnation, uptime_ms)?;
                self.adjust_dials(at);
                Phase::Done(Ok(()))
            }
            waiting => waiting,
        })
    }

    /// Begins a new handover from each source, because an older one may end before the records in its ballot.
    fn begin_collecting(&mut self, at: usize, campaign: Campaign<usize>) -> Phase {
        let instance = &mut self.instances[at];
        let sources = campaign.sources(instance.quorum());
        let sources: Vec<(usize, Ballot)> = sources.into_iter().cloned().collect();
        instance.collected.clear();
        for &(source, _) in &sources {
            instance.pulls.insert(source, Pull::BeforePromotion);
            self.backoff.remove(&(at, source, true));
            self.links
                .retain(|link| !link.is(LinkKind::Handover, at, source));
        }
        Phase::Collecting(campaign, sources, self.now_ms + COLLECT_MS)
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
