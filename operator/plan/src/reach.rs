//! Tells an instance that has failed from one that only the operator cannot reach.
//!
//! Silence alone proves nothing: a network policy, an expired certificate or a wrong password cause it too. Two other
//! observers can settle it: the instances that answer, by their links, and the runtime, by its own probe.
//!
//! | A peer hears it | A peer has lost it | The runtime reports it | It is        |
//! |-----------------|--------------------|------------------------|--------------|
//! | yes             | any                | anything               | out of reach |
//! | no              | no                 | ready                  | out of reach |
//! | no              | yes                | anything               | lost         |
//! | no              | any                | failing                | lost         |
//!
//! No step restarts, stops, replaces or unroutes an instance that is out of reach.

use serde::{Deserialize, Serialize};
use tandem_api::InstanceName;
use tandem_proto::status::InstanceStatus;

use crate::observed::{InstanceObservation, Observed};
use crate::timing::{MISSED_PROBES_MIN, Timing};

/// Reason of the conditions that are `Unknown` because instances are out of reach.
pub(crate) const UNREACHABLE: &str = "InstancesUnreachable";
/// Role in the status of an instance that is out of reach.
pub const ROLE_UNREACHABLE: &str = "unreachable";

/// Number of hang timeouts without any answer after which the operator reports that it is blind. The runtime has
/// reported a crash by then.
const BLIND_HANG_TIMEOUTS: u64 = 5;

/// Whether the operator reaches the instances of a resource.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reach {
    /// At least one instance answers.
    Answered,
    /// None answers, and nothing shows yet that the fault is the operator's.
    #[default]
    Undecided,
    /// None has answered for a while, although the runtime reports that some work.
    Blind {
        /// The instances, the error and the remedy.
        message: String,
    },
}

impl Reach {
    /// Judges the observations of one resource.
    pub(crate) fn of(observed: &Observed, timing: &Timing) -> Self {
        if has_answers(observed, timing) {
            return Self::Answered;
        }
        let is_overdue = |seen: &InstanceObservation| {
            seen.missed_probes >= MISSED_PROBES_MIN
                && seen.silent_ms >= seen.with_grace(BLIND_HANG_TIMEOUTS * timing.hang_ms)
        };
        let working = || observed.instances.iter().filter(|(_, it)| it.is_ready());
        if !working().any(|(_, seen)| is_overdue(seen)) {
            return Self::Undecided;
        }
        let names: Vec<&InstanceName> = working().map(|(name, _)| name).collect();
        let message = describe(&names, observed);
        Self::Blind { message }
    }
}

/// Whether any instance answers the operator.
pub(crate) fn has_answers(observed: &Observed, timing: &Timing) -> bool {
    answers(observed, timing).next().is_some()
}

/// Whether no instance answers, although the runtime reports that one works.
pub(crate) fn is_blind(observed: &Observed, timing: &Timing) -> bool {
    let mut all = observed.instances.values();
    !has_answers(observed, timing) && all.any(InstanceObservation::is_ready)
}

/// Whether an instance that answers hears one that does not. The fault is then on the operator's side.
pub(crate) fn is_partly_blind(observed: &Observed, timing: &Timing) -> bool {
    observed.instances.values().any(|seen| {
        seen.is_ready() && seen.fresh_status(timing).is_none() && is_heard(seen, observed, timing)
    })
}

/// Whether an instance does not answer the operator, while another observer shows that it works.
pub(crate) fn is_out_of_reach(name: &InstanceName, observed: &Observed, timing: &Timing) -> bool {
    let Some(seen) = observed.instances.get(name) else {
        return false;
    };
    if seen.is_gone() || seen.fresh_status(timing).is_some() {
        return false;
    }
    is_heard(seen, observed, timing)
        || (seen.is_ready() && !is_missed_by_peers(name, seen, observed, timing))
}

/// Whether an instance that answers has a working link to or from `silent`.
fn is_heard(silent: &InstanceObservation, observed: &Observed, timing: &Timing) -> bool {
    let timeout_ms = silent.with_grace(timing.idle_link_lost_ms());
    answers(observed, timing).any(|status| {
        let dialled = (status.links.iter())
            .filter(|it| it.state.is_up() && silent.is_at(&it.host, it.port, &it.instance_id))
            .filter_map(|it| it.last_contact_ms);
        let served = (status.receivers.iter())
            .filter(|it| silent.is_at(&it.host, it.port, &it.instance_id))
            .map(|it| it.last_ack_ms);
        dialled.chain(served).any(|ms| ms < timeout_ms)
    })
}

/// Whether an instance that answers should hear `silent`: it dials it, or it is the primary of its group.
fn is_missed_by_peers(
    name: &InstanceName,
    silent: &InstanceObservation,
    observed: &Observed,
    timing: &Timing,
) -> bool {
    let mut links = answers(observed, timing).flat_map(|status| &status.links);
    let mut claims = observed.claims.values();
    let claim = claims.find(|claim| claim.instance.group() == name.group());
    let holder = claim.and_then(|claim| observed.fresh_status(&claim.instance, timing));
    holder.is_some_and(|status| status.role.is_primary())
        || links.any(|it| silent.is_at(&it.host, it.port, &it.instance_id))
}

fn answers<'o>(
    observed: &'o Observed,
    timing: &'o Timing,
) -> impl Iterator<Item = &'o InstanceStatus> {
    let all = observed.instances.values();
    all.filter_map(|seen| seen.fresh_status(timing))
}

/// Describes instances that are out of reach, with the error of a probe and the remedy.
pub(crate) fn describe(names: &[&InstanceName], observed: &Observed) -> String {
    let mut seen = names.iter().filter_map(|it| observed.instances.get(*it));
    let error = seen.find_map(|seen| seen.probe_error.as_deref());
    let error = error.map_or_else(String::new, |error| format!(" ({error})"));
    let names: Vec<&str> = names.iter().map(|name| name.as_str()).collect();
    format!(
        "The operator cannot reach {}{error}. Other observers see no failure, so nothing is restarted or \
         unrouted. Check network policies, the password and the certificate.",
        names.join(", ")
    )
}
