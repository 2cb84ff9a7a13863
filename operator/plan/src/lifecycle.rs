//! Decides which processes to start and restart. Roles do not matter here: every instance boots without one.

use tandem_api::InstanceName;

use crate::events::{Event, Reason};
use crate::observed::{InstanceObservation, Observed, Process};
use crate::outcome::Waiting;
use crate::restart;
use crate::step::Step;
use crate::timing::{BOOT_TIMEOUT_FACTOR, MISSED_PROBES_MIN, Timing, backoff_ms};

/// Planned actions on processes.
#[derive(Debug, Default)]
pub struct Lifecycle {
    /// Starts, which can all run at once.
    pub starts: Vec<Step>,
    /// Restarts, in the order in which they should be taken, one at a time.
    pub disruptive: Vec<Step>,
    /// Reasons for postponed restarts.
    pub waits_for: Vec<Waiting>,
}

/// Plans the steps that run the `wanted` instances of a group. `primary` is that of the group, if it serves.
pub fn plan(
    wanted: &[InstanceName],
    primary: Option<&InstanceName>,
    observed: &Observed,
    timing: &Timing,
) -> Lifecycle {
    let mut plan = Lifecycle::default();
    for name in wanted {
        match observed.instances.get(name) {
            None => plan.starts.push(Step::Start {
                instance: name.clone(),
            }),
            Some(seen) => {
                let objection = || restart::objection(name, primary, observed, timing);
                plan_one(name, seen, objection, timing, &mut plan);
            }
        }
    }
    plan
}

fn plan_one(
    name: &InstanceName,
    seen: &InstanceObservation,
    objection: impl FnOnce() -> Option<String>,
    timing: &Timing,
    plan: &mut Lifecycle,
) {
    let instance = || name.clone();
    if seen.placement.terminating {
        let why = seen.placement.leaving_reason().unwrap_or_default();
        plan.waits_for
            .push(Waiting::new(format!("{name} to be deleted"), why));
        return;
    }
    if seen.placement.fenced {
        return;
    }
    match &seen.process {
        Process::Absent => plan.starts.push(Step::Start {
            instance: instance(),
        }),
        Process::Exited {
            age_ms,
            quick_exits,
            how,
        } => {
            let is_due = *age_ms >= backoff_ms(*quick_exits);
            if is_due && !seen.placement.restarts_itself {
                plan.starts.push(Step::Start {
                    instance: instance(),
                });
            } else {
                let trouble = seen.placement.trouble.as_ref();
                let why = trouble.map_or_else(|| how.clone(), ToString::to_string);
                plan.waits_for
                    .push(Waiting::new(format!("the restart of {name}"), why));
            }
        }
        Process::Running { age_ms } => {
            let Some(reason) = reason_to_restart(seen, *age_ms, timing) else {
                return;
            };
            match objection() {
                Some(why) => plan
                    .waits_for
                    .push(Waiting::new(format!("the restart of {name}"), why)),
                None => plan.disruptive.push(Step::Restart {
                    instance: instance(),
                    reason,
                }),
            }
        }
        Process::Unknown => {}
    }
}

fn reason_to_restart(
    seen: &InstanceObservation,
    running_ms: u64,
    timing: &Timing,
) -> Option<String> {
    if seen
        .fresh_status(timing)
        .is_some_and(|status| status.poisoned)
    {
        return Some("its disk failed, in an fsync or with a damaged file".into());
    }
    if seen.missed_probes < MISSED_PROBES_MIN {
        return None;
    }
    let silent_ms = seen.silent_ms.min(running_ms);
    let timeout_ms = if seen.is_starting(timing) {
        timing.restart_hung_ms * BOOT_TIMEOUT_FACTOR
    } else {
        timing.restart_hung_ms
    };
    (silent_ms >= seen.with_grace(timeout_ms)).then(|| format!("no answer for {silent_ms} ms"))
}

/// Returns the event that announces a lifecycle step.
pub fn event(step: &Step, observed: &Observed) -> Option<Event> {
    match step {
        Step::Start { instance } => {
            let how = observed
                .instances
                .get(instance)
                .and_then(|seen| match &seen.process {
                    Process::Exited { how, .. } => Some(how.clone()),
                    _ => None,
                });
            let why = how.map_or(String::new(), |how| format!(" again after it ended: {how}"));
            Some(Event::new(
                Reason::InstanceStarted,
                format!("{instance} is started{why}"),
            ))
        }
        Step::Restart { instance, reason } => Some(Event::new(
            Reason::InstanceRestarted,
            format!("{instance} is restarted: {reason}"),
        )),
        Step::Stop { instance } if instance.is_successor() => {
            let outcome = if observed.instances.get(instance)?.placement.is_handed_over {
                "restarts on its volume"
            } else {
                "keeps its own volume"
            };
            let replica = instance.predecessor()?;
            let message = format!("the successor {instance} is removed, and {replica} {outcome}");
            Some(Event::new(Reason::InstanceStopped, message))
        }
        // A quota can refuse a successor for a long time.
        Step::Move { instance, .. } if !observed.attempts.contains_key(&step.key()) => {
            let message = format!(
                "{instance} begins to move; it gives up no volume before another is filled"
            );
            Some(Event::new(Reason::InstanceRelocated, message))
        }
        Step::Stop { instance } => {
            let is_fenced = observed.instances.get(instance)?.placement.fenced;
            let how = if is_fenced {
                "stopped for maintenance"
            } else {
                "removed"
            };
            Some(Event::new(
                Reason::InstanceStopped,
                format!("{instance} is {how}; its volume is kept"),
            ))
        }
        Step::Relocate { instance, from } => Some(Event::new(
            Reason::InstanceRelocated,
            format!("{instance} moves away from {from}; no volume is deleted"),
        )),
        Step::Resize { instance } => Some(Event::new(
            Reason::InstanceResized,
            format!("{instance} gets its new requests and limits, if possible without a restart"),
        )),
        Step::Replace { instance, reason } => Some(Event::new(
            Reason::InstanceReplaced,
            format!("{instance} is replaced (changed: {reason})"),
        )),
        _ => None,
    }
}
