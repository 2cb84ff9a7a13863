//! The operator's loop around the real planner: probe, plan, claim, and turn steps into commands.

use crate::call::{Command, OPERATOR, Reply};
use crate::control::COLLECT_MS;
use crate::failure::Failure;
use crate::resource::Resource;
use crate::task::Task;
use crate::world::World;
use std::task::{Poll, ready};
use tandem_plan::Step;
use tandem_plan::electorate::Electorate;
use tandem_plan::fleet::FleetPlan;
use tandem_sim::disk::Crash;

/// Longest wait for the writes of a former holder of `-rw`.
const CATCH_UP_MS: u64 = 1_000;
/// Longest wait for a voter to take a route.
const VOTER_TIMEOUT_MS: u64 = 200;
/// Timeout of a probe, and of most commands.
const TIMEOUT_MS: u64 = 2_000;

impl World {
    /// Runs the operator, if the world has one.
    pub(crate) fn reconcile(&mut self) -> Result<(), Failure> {
        let Some(mut resource) = self.operator.take() else {
            return Ok(());
        };
        let now_ms = self.now_ms;
        let mut has_news = false;
        for at in 0..self.instances.len() {
            has_news |= self.probe(&mut resource, at);
        }
        for mut task in std::mem::take(&mut resource.tracker.running) {
            match self.advance_task(&mut task) {
                Poll::Ready(done) => {
                    self.say(|| format!("step ends: {}: {done:?}", task.step));
                    resource
                        .tracker
                        .finish(task.at, &task.step, done.err(), now_ms);
                    has_news = true;
                }
                Poll::Pending => resource.tracker.running.push(task),
            }
        }
        if has_news || now_ms >= resource.next_round_ms {
            let plan = resource.plan(now_ms)?;
            resource.next_round_ms = now_ms + plan.requeue_after_ms;
            self.act(&mut resource, &plan);
            resource.last_plan = Some(plan);
        }
        self.operator = Some(resource);
        Ok(())
    }

    /// Asks an instance for its status at a fixed pace. Returns whether a probe was answered or missed.
    fn probe(&mut self, resource: &mut Resource, at: usize) -> bool {
        let (now_ms, runs) = (self.now_ms, resource.runs(at));
        let (name, timing) = (&resource.pods[at].name, resource.fleet.timing);
        let (tracked, stalls) = (
            &mut resource.tracker.instances[at],
            &mut resource.tracker.stalls,
        );
        if !runs {
            tracked.probe = None;
            stalls.refused(name);
            return false;
        }
        let mut has_news = false;
        if let Some((call, asked_ms)) = tracked.probe
            && let Some(outcome) = self.calls.poll(call, now_ms)
        {
            match outcome {
                Ok(Reply::Status(status)) => {
                    stalls.answered(name, tracked.since_ms, now_ms, &timing);
                    tracked.answered(*status, asked_ms, now_ms);
                }
                _ => tracked.missed += 1,
            }
            (tracked.probe, has_news) = (None, true);
        }
        if now_ms >= tracked.next_probe_ms {
            tracked.next_probe_ms = now_ms + timing.probe_interval_ms;
            if tracked.probe.is_some() {
                tracked.missed += 1;
                return true;
            }
            let call = self.call(
                (OPERATOR, at),
                vec![Command::Probe(timing.hang_ms)],
                TIMEOUT_MS,
            );
            tracked.probe = Some((call, now_ms));
        }
        has_news
    }

    fn act(&mut self, resource: &mut Resource, plan: &FleetPlan) {
        let before = resource.rw_target();
        resource.services.clone_from(&plan.services);
        let target = resource.rw_target();
        if target != before {
            self.history.routes.push((self.now_ms, target));
            let name = target.map(|at| self.name(at));
            self.say(|| format!("-rw leads to {name:?}"));
        }
        let is_answered = |request: &_| plan.replies.iter().any(|one| one.request == *request);
        resource.requests.retain(|request| !is_answered(request));
        for group in &plan.groups {
            if let Some(step) = &group.claim {
                let (claim, cause) = (&step.claim, group.failover.as_ref().map(|one| &one.cause));
                let voters = claim.electorate.as_ref().map(Electorate::voters);
                let (holder, epoch) = (&claim.instance, claim.epoch);
                self.say(|| format!("claim {holder} epoch {epoch}: {cause:?} {voters:?}"));
                let former = resource.claims.insert(group.group.clone(), claim.clone());
                let both = former.and_then(|it| it.electorate).zip(voters);
                let is_changed = both.is_some_and(|(old, new)| old.version < new.version);
                self.report.voter_changes += u64::from(is_changed);
            }
            for step in &group.steps {
                self.begin_step(resource, step);
            }
        }
    }

    /// Takes the reply to the last commands of a step, and sends the next ones.
    fn advance_task(&mut self, task: &mut Task) -> Poll<Result<(), String>> {
        if let Some(call) = task.call {
            let outcome = self.calls.poll(call, self.now_ms);
            let outcome = ready!(outcome.map_or(Poll::Pending, Poll::Ready));
            let if_elected = task
                .subtasks
                .front_mut()
                .and_then(|it| it.if_elected.take());
            let done = match (outcome, task.awaited.take()) {
                (Ok(Reply::Status(voter)), None) if if_elected.is_some() => {
                    if voter.writable
                        && let Some(release) = if_elected
                    {
                        task.subtasks.insert(1, *release);
                    }
                    task.informed.push(*voter);
                    Ok(())
                }
                (Ok(Reply::Status(source)), None) => {
                    task.informed.push((*source).clone());
                    task.awaited = Some((*source, self.now_ms + CATCH_UP_MS));
                    Ok(())
                }
                (Ok(Reply::Status(own)), Some((source, until_ms)))
                    if !own.has_writes_of(&source) =>
                {
                    task.awaited = (self.now_ms < until_ms).then_some((source, until_ms));
                    let behind = || "the last writes have not arrived".to_owned();
                    task.awaited.as_ref().map(drop).ok_or_else(behind)
                }
                (outcome, _) => outcome.map(drop),
            };
            if task.awaited.is_none() && task.subtasks.pop_front().is_some_and(|it| !it.is_optional)
            {
                done?;
            }
        }
        task.skip_needless_retries();
        let (to, commands) = match task.subtasks.front() {
            Some(_) if task.awaited.is_some() => (task.at, vec![Command::Status]),
            Some(subtask) => (subtask.to, subtask.commands.clone()),
            None => return Poll::Ready(Ok(())),
        };
        let next = &task.subtasks[0];
        let timeout_ms = match task.step {
            Step::Promote { .. } | Step::Fence { .. } | Step::Follow { .. } => 4_000 + COLLECT_MS,
            _ if next.if_elected.is_some() && next.retried_voter.is_none() => VOTER_TIMEOUT_MS,
            _ => TIMEOUT_MS,
        };
        task.call = Some(self.call((OPERATOR, to), commands, timeout_ms));
        Poll::Pending
    }

    fn begin_step(&mut self, resource: &mut Resource, step: &Step) {
        let (at, now_ms) = (resource.index(step.instance()), self.now_ms);
        self.say(|| format!("step: {step}"));
        resource.tracker.begin(at, step, now_ms);
        if let Some((planned, _)) = &resource.tracker.instances[at].answer
            && self.can_reach(OPERATOR, at)
            && step.races_with_elections(planned)
            && step.is_outdated(planned, &self.status(at))
        {
            let error = "an election has come between".to_owned();
            resource.tracker.finish(at, step, Some(error), now_ms);
            return;
        }
        if let Some(mut task) = Task::new(step, &|name| resource.index(name)) {
            let _sent = self.advance_task(&mut task);
            resource.tracker.running.push(task);
            return;
        }
        match step {
            Step::Restart { .. } => {
                self.stop(at, Crash::Process);
                resource.ended(at, Crash::Process, now_ms);
            }
            Step::Stop { .. } | Step::Replace { .. } => {
                self.shut_down(at);
                resource.delete(at);
            }
            _ => {}
        }
        if !matches!(step, Step::Stop { .. }) {
            resource.start(at, now_ms);
        }
        resource.tracker.finish(at, step, None, now_ms);
    }
}
