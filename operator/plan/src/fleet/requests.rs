//! Answers the requests of users for a switchover, a failover or a full resync.

use tandem_api::{GroupName, InstanceName};
use tandem_proto::Epoch;

use super::drain::client_drain;
use super::phrases;
use super::resync::{NoResync, resync};
use super::specification::Fleet;
use super::state::{GroupState, StepDown, StepDownAction};
use super::switchovers::{FIRST_WRITE, awaits_first_write, candidates};
use crate::detection::Cause;
use crate::events::{Event, Reason};
use crate::group::{Clock, NO_ELECTION, switch_over};
use crate::observed::Observed;
use crate::outcome::Waiting;
use crate::request::{Reply, Request, RequestKind, Target};
use crate::state::State;
use crate::step::Step;

/// Age up to which a claim counts as the answer to a switchover request that names no instance.
const ANSWERED_MS: u64 = 10_000;

/// Outcomes of the user requests of one plan.
#[derive(Debug, Default)]
pub(super) struct RequestOutcomes {
    pub(super) replies: Vec<Reply>,
    pub(super) events: Vec<Event>,
    /// A requested full resync. It is answered once its step is in the plan.
    pub(super) resync: Option<(Request, Step)>,
}

impl RequestOutcomes {
    /// Answers the request for a full resync if its step is among `steps`.
    pub(super) fn resync_taken<'a>(&mut self, mut steps: impl Iterator<Item = &'a Step>) {
        let taken = self
            .resync
            .take_if(|(_, step)| steps.any(|taken| taken == step));
        if let Some((request, step)) = taken {
            self.reply(&request, Ok(format!("started: {}", step.purpose())));
        }
    }

    fn reply(&mut self, request: &Request, outcome: Result<String, String>) {
        let (done, message) = match outcome {
            Ok(message) => (true, message),
            Err(message) => (false, message),
        };
        let reason = if done {
            Reason::RequestDone
        } else {
            Reason::RequestRefused
        };
        self.events
            .push(Event::new(reason, format!("{request}: {message}")));
        self.replies.push(Reply {
            request: request.clone(),
            done,
            message,
        });
    }
}

/// Handles the user requests in order.
pub(super) fn answer_requests(
    fleet: &Fleet,
    groups: &mut [GroupState<'_>],
    observed: &Observed,
    clock: Clock<'_>,
) -> RequestOutcomes {
    let mut answers = RequestOutcomes::default();
    for request in &observed.requests {
        let outcome = match request.target() {
            Err(error) => Some(Err(error)),
            // The plan of the duplications answers it.
            Ok(Target::Remote(_)) => None,
            Ok(Target::Instance(_)) if answers.resync.is_some() => None,
            Ok(Target::Instance(name)) => match resync(fleet, groups, &name, observed, clock) {
                Ok(step) => {
                    answers.resync = Some((request.clone(), step));
                    None
                }
                Err(NoResync::AlreadyRunning(message)) => Some(Ok(message)),
                Err(NoResync::Refused(message)) => Some(Err(message)),
            },
            Ok(Target::Slot { group, to }) => {
                let wanted = SwitchoverRequest {
                    group: &group,
                    to: to.as_ref(),
                    is_forced: request.kind == RequestKind::Failover,
                };
                match plan_requested_switchover(fleet, groups, wanted, observed, clock) {
                    Ok(SwitchoverOutcome { step_down, answer }) => {
                        if let Some((state, step_down)) = step_down
                            .and_then(|(at, step_down)| Some((groups.get_mut(at)?, step_down)))
                        {
                            state.step_down(step_down);
                        }
                        answer.map(Ok)
                    }
                    Err(refused) => Some(Err(refused)),
                }
            }
        };
        // The next plan sees a pending request again.
        if let Some(outcome) = outcome {
            answers.reply(request, outcome);
        }
    }
    answers
}

/// A requested switchover or failover.
#[derive(Debug, Clone, Copy)]
struct SwitchoverRequest<'a> {
    group: &'a GroupName,
    to: Option<&'a InstanceName>,
    is_forced: bool,
}

/// Outcome of an accepted [`SwitchoverRequest`].
#[derive(Debug)]
struct SwitchoverOutcome {
    /// The group that switches over, by index, and its next action.
    step_down: Option<(usize, StepDown)>,
    /// `None` while the request waits, usually for the clients to leave the primary.
    answer: Option<String>,
}

impl SwitchoverOutcome {
    fn done(answer: String) -> Self {
        let (step_down, answer) = (None, Some(answer));
        Self { step_down, answer }
    }
}

fn plan_requested_switchover(
    fleet: &Fleet,
    groups: &[GroupState<'_>],
    wanted: SwitchoverRequest<'_>,
    observed: &Observed,
    clock: Clock<'_>,
) -> Result<SwitchoverOutcome, String> {
    let SwitchoverRequest {
        group,
        to,
        is_forced,
    } = wanted;
    if groups
        .iter()
        .any(|other| other.spec.name != *group && other.decision.claim.is_some())
    {
        let other = phrases::another(fleet);
        return Err(format!(
            "{other} is changing its primary; try again in a moment"
        ));
    }
    let mut all = groups.iter().enumerate();
    let found = all.find(|(_, state)| state.spec.name == *group);
    let (index, state) = found.ok_or_else(|| no_such_slot(groups, group))?;
    if let Some(to) = to.filter(|to| !state.participants.contains(*to)) {
        return Err(format!("group {group} has no instance {to}"));
    }
    let claim = state.claim.ok_or("the group has no primary yet")?;
    if state.decision.state.serving().is_some() && state.decision.failover.is_some() {
        // This plan records an election. The next one knows the master.
        return Ok(SwitchoverOutcome {
            step_down: None,
            answer: None,
        });
    }
    if to == Some(&claim.instance) {
        return Ok(SwitchoverOutcome::done(format!(
            "{} is already the primary (epoch {})",
            claim.instance, claim.epoch
        )));
    }
    let age_ms = clock.now_ms.saturating_sub(claim.at_ms);
    let is_lost = matches!(state.decision.state, State::Lost { .. });
    if to.is_none() && age_ms < ANSWERED_MS && claim.epoch > Epoch::FIRST && !is_lost {
        return Ok(SwitchoverOutcome::done(format!(
            "{} became the primary {age_ms} ms ago (epoch {})",
            claim.instance, claim.epoch
        )));
    }
    let is_allowed = match state.decision.state {
        State::Serving { .. } => state.decision.claim.is_none(),
        State::Suspect { .. } | State::Electing { .. } => is_forced,
        State::Lost { .. } => {
            let blocked = state.decision.blocked.as_ref();
            is_forced
                && (fleet.maintenance.pause_failover
                    || blocked.is_some_and(|it| it.reason == NO_ELECTION))
        }
        State::Assembling { .. } | State::Opening { .. } => false,
    };
    if !is_allowed {
        let sentence = state.decision.state.sentence();
        return Err(format!("group {group}: {sentence}"));
    }
    let mut switchover = candidates(groups, index, Cause::Requested, is_forced, observed, clock);
    switchover
        .candidates
        .retain(|name| to.is_none_or(|to| to == name));
    switchover
        .refused
        .retain(|refused| to.is_none_or(|to| *to == refused.instance));
    let is_early = awaits_first_write(state, &switchover, observed, clock);
    let decision = switch_over(state.group(), claim, switchover, observed, clock);
    let awaited = match &decision {
        _ if is_forced => None,
        Ok(_) => client_drain(fleet, groups, index, observed).wait_reason(),
        Err(_) => is_early.then_some(FIRST_WRITE),
    };
    let (next, answer) = if let Some(why) = awaited {
        let what = format!("the requested switchover of {}", claim.instance);
        (StepDownAction::Wait(Waiting::new(what, why)), None)
    } else {
        let decision = decision?;
        let new = decision.failover.as_ref();
        let new = new.map_or_else(String::new, |start| start.new.to_string());
        let answer = format!("switching over from {} to {new}", claim.instance);
        (StepDownAction::SwitchOver(Box::new(decision)), Some(answer))
    };
    let cause = Cause::Requested;
    Ok(SwitchoverOutcome {
        step_down: Some((index, StepDown { cause, next })),
        answer,
    })
}

fn no_such_slot(groups: &[GroupState<'_>], wanted: &GroupName) -> String {
    let names: Vec<&str> = groups
        .iter()
        .map(|state| state.spec.name.as_str())
        .collect();
    let names = match names.split_last() {
        Some((last, [])) => (*last).to_string(),
        Some((last, others)) => format!("{} or {last}", others.join(", ")),
        None => String::new(),
    };
    format!("there is no group {wanted}; use {names}")
}
