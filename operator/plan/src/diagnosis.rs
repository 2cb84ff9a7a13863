//! Explains why an instance does not work, in phrases that follow its name. Conditions, the status, elections and wait
//! reasons all use these phrases.

use tandem_api::InstanceName;
use tandem_proto::status::{InstanceStatus, LinkState};

use crate::observed::{InstanceObservation, Observed, Process};
use crate::placement::Trouble;
use crate::step::Step;
use crate::timing::Timing;

/// Number of characters of an admission error that are kept. `OpenShift` lists every policy of the cluster in it.
const REFUSAL_MAX: usize = 800;

/// Returns the persistent problem that keeps an instance from running.
pub fn trouble(observed: &Observed, name: &InstanceName, timing: &Timing) -> Option<Trouble> {
    let Some(seen) = observed.instances.get(name) else {
        return not_created(observed, name);
    };
    let trouble = seen.placement.trouble.clone();
    trouble.filter(|_| seen.fresh_status(timing).is_none())
}

/// Returns the error of the last attempt to create an instance.
fn not_created(observed: &Observed, name: &InstanceName) -> Option<Trouble> {
    let instance = name.clone();
    let attempt = observed.attempts.get(&Step::Start { instance }.key())?;
    // Without the name, instances that are refused for one reason share one sentence.
    let why = attempt
        .error
        .trim_start_matches(&format!("failed to create `{name}`: "))
        .trim_start_matches(&format!("pods \"{name}\" is "))
        .trim_end_matches('.');
    let why: String = why.chars().take(REFUSAL_MAX).collect();
    (!why.is_empty()).then_some(Trouble::NotCreated { why })
}

/// Explains why an instance does not answer; returns `None` if it does.
pub fn why_silent(observed: &Observed, name: &InstanceName, timing: &Timing) -> Option<String> {
    match observed.instances.get(name) {
        Some(seen) => why_silent_instance(seen, timing),
        None => Some(why_absent(observed, name)),
    }
}

/// Explains why an instance does not exist.
pub fn why_absent(observed: &Observed, name: &InstanceName) -> String {
    not_created(observed, name).map_or("does not exist yet".into(), |why| why.to_string())
}

/// Explains why a replica cannot be promoted, if its data is incomplete and no full resync is running.
pub(crate) fn why_incomplete(status: &InstanceStatus) -> Option<String> {
    let is_refilled = (status.links.iter()).any(|link| link.state == LinkState::FullResync);
    if status.is_complete() || is_refilled {
        return None;
    }
    let why = status.not_eligible_reason.as_deref()?;
    Some(format!(
        "cannot be promoted: {why}. It is refilled as soon as the primary has all its writes. If that does not \
         happen, a damaged log holds them back: copy the keys that you need from this instance, and then \
         `kubectl tandem resync` of this instance gives them up"
    ))
}

fn why_silent_instance(seen: &InstanceObservation, timing: &Timing) -> Option<String> {
    if seen.fresh_status(timing).is_some() {
        return None;
    }
    if let Some(trouble) = &seen.placement.trouble {
        return Some(trouble.to_string());
    }
    if seen.placement.terminating {
        return Some("is being deleted".into());
    }
    // A new operator has heard from no process, however long it has run.
    let may_be_old = seen.predates_operator && seen.probe_error.is_some();
    Some(match &seen.process {
        Process::Absent if seen.placement.fenced => "is stopped for maintenance".into(),
        Process::Absent => "is not started yet".into(),
        Process::Exited { how, .. } => format!("has ended: {how}"),
        Process::Unknown => "is on a node that does not report".into(),
        // A running container has an address.
        Process::Running { .. } if seen.address.host.is_empty() => {
            "waits for its container: its image or its volume is not there yet".into()
        }
        Process::Running { .. } if !seen.has_answered() && !may_be_old => {
            with_probe_error("is starting and has not answered yet", seen)
        }
        Process::Running { .. } => with_probe_error("does not answer", seen),
    })
}

/// Adds the error of the last probe to a phrase.
pub(crate) fn with_probe_error(phrase: &str, seen: &InstanceObservation) -> String {
    match &seen.probe_error {
        Some(error) => format!("{phrase} ({error})"),
        None => phrase.into(),
    }
}

#[cfg(test)]
mod tests {
    use tandem_api::instances::Failover;

    use super::*;
    use crate::observed::{Address, Attempt};
    use crate::placement::Placement;

    #[test]
    fn the_problem_of_a_pod_takes_precedence_over_its_silence() {
        let timing = Timing::from(&Failover::default());
        let words = |host: &str, placement: Placement| {
            let seen = InstanceObservation {
                process: Process::Running { age_ms: 9 },
                address: Address {
                    host: host.into(),
                    port: 6379,
                },
                placement,
                ..InstanceObservation::default()
            };
            why_silent_instance(&seen, &timing).unwrap_or_default()
        };
        let why = "its volume is bound to node1".to_string();
        let pending = Placement {
            trouble: Some(Trouble::Unschedulable { why }),
            ..Placement::default()
        };
        assert_eq!(
            words("", pending),
            "cannot be scheduled: its volume is bound to node1"
        );
        assert_eq!(
            words("", Placement::default()),
            "waits for its container: its image or its volume is not there yet"
        );
        assert_eq!(
            words("h", Placement::default()),
            "is starting and has not answered yet"
        );
    }

    #[test]
    fn an_old_process_is_reported_with_the_error_of_its_probe() {
        let mut seen = InstanceObservation {
            process: Process::Running { age_ms: 9 },
            predates_operator: true,
            probe_error: Some("the certificate has expired".into()),
            ..InstanceObservation::default()
        };
        seen.address.host = "h".into();
        let why = why_silent_instance(&seen, &Timing::from(&Failover::default()));
        assert_eq!(
            why.unwrap(),
            "does not answer (the certificate has expired)"
        );
    }

    #[test]
    fn a_refused_instance_is_reported_with_the_refusal() {
        let name = InstanceName::parse("dm-a-0").unwrap();
        let mut observed = Observed::default();
        assert_eq!(why_absent(&observed, &name), "does not exist yet");
        let attempt = Attempt {
            age_ms: 0,
            failures: 1,
            error: r#"failed to create `dm-a-0`: pods "dm-a-0" is forbidden: exceeded quota"#
                .into(),
        };
        let instance = name.clone();
        observed
            .attempts
            .insert(Step::Start { instance }.key(), attempt);
        assert_eq!(
            why_absent(&observed, &name),
            "cannot be created: forbidden: exceeded quota"
        );
    }
}
