//! Tells the leader of a quorum which charter the group should have, and describes the one that it has.
//!
//! A group begins to elect once the claim and the leader agree on at least three voters. It stops before it shrinks to
//! two voters or changes to Async mode.

use tandem_api::InstanceName;
use tandem_proto::InstanceId;
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::quorum::{
    Charter, CharterStamp, ELECTORS_MIN, ElectionMode, ElectionTiming, Preferences,
};

use super::decision::{Clock, Decision, Group};
use super::roll::{Present, Roll};
use crate::claim::Claim;
use crate::electorate::Electorate;
use crate::observed::{Observed, defect};
use crate::outcome::Waiting;
use crate::step::Step;

/// Weight of the least drawback in the priority of a voter. It exceeds any `replica-priority` that counts.
const DRAWBACK_WEIGHT: u32 = 1_000_000;

/// The way in which a group in quorum mode replaces a failed primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Elections {
    /// The voters elect.
    Automatic,
    /// A pause is wanted, and the voters may still elect.
    Pausing,
    /// The voters have stored a pause.
    Paused,
    /// The voters are giving the decision back to the operator, for this reason.
    Ending(String),
    /// The operator promotes, for this reason.
    Off(String),
}

impl Elections {
    /// Describes a group. Returns `None` in Async mode, and if no instance answers.
    pub(crate) fn of(group: Group<'_>, observed: &Observed, clock: Clock<'_>) -> Option<Self> {
        let electorate = observed.claims.get(group.name)?.electorate.as_ref()?;
        observed
            .fresh_statuses(group.instances, clock.timing)
            .next()?;
        let Some(roll) = Roll::call(group, observed, clock) else {
            let why = obstacle(group, electorate, None, observed);
            return Some(Self::Off(why.unwrap_or_else(|| UNCONFIRMED.into())));
        };
        Some(
            match obstacle(group, electorate, Some(roll.charter), observed) {
                Some(why) if roll.can_settle() => Self::Ending(why),
                Some(why) => Self::Off(why),
                None if !roll.charter.is_binding() => Self::Off(UNCONFIRMED.into()),
                None if roll.is_paused() => Self::Paused,
                None if group.is_failover_paused => Self::Pausing,
                None if roll.charter.mode == ElectionMode::Paused => Self::Paused,
                None => Self::Automatic,
            },
        )
    }

    /// Returns the word for the status.
    pub(crate) fn as_str(&self) -> &'static str {
        match self {
            Self::Automatic => "Automatic",
            Self::Pausing => "Pausing",
            Self::Paused => "Paused",
            Self::Ending(_) => "Ending",
            Self::Off(_) => "Off",
        }
    }

    /// Returns why the voters do not elect, unless they are paused.
    pub(crate) fn reason(&self) -> &str {
        match self {
            Self::Ending(why) | Self::Off(why) => why,
            Self::Automatic | Self::Pausing | Self::Paused => "",
        }
    }
}

const UNCONFIRMED: &str =
    "not all voters have confirmed the list of voters over their link ports yet";

/// Returns why a group should not elect. A silent voter keeps it from beginning, but does not make it stop.
fn obstacle(
    group: Group<'_>,
    electorate: &Electorate,
    charter: Option<&Charter>,
    observed: &Observed,
) -> Option<String> {
    if !group.is_quorum {
        return Some("the group changes to Async mode".into());
    }
    if electorate.seats.len() < ELECTORS_MIN {
        return Some(format!("elections need {ELECTORS_MIN} voters"));
    }
    let is_binding = charter.is_some_and(Charter::is_binding);
    for name in electorate.seats.keys() {
        let status = observed.last_status(name);
        if !is_binding && !status.is_some_and(|it| electorate.has_seat(name, it)) {
            return Some(format!("{name} has not joined the voters yet"));
        }
    }
    (!is_binding && !electorate.earlier.is_empty()).then(|| "the voters are changing".into())
}

/// Sends the preferences to the holder of the claim, which leads with the status `leader`, unless it has them.
pub(super) fn state_preferences(
    group: Group<'_>,
    claim: &Claim,
    leader: &InstanceStatus,
    decision: &mut Decision,
    observed: &Observed,
    clock: Clock<'_>,
) {
    let wanted = binding_preferences(group, claim, leader.charter(), observed, clock);
    let wanted = wanted.unwrap_or_default();
    if !wanted.are_met_by(leader.charter()) {
        let what = format!("the voters of {} to store their settings", claim.instance);
        let why = format!("the election mode is to be {}", wanted.mode);
        decision.waits_for.push(Waiting::new(what, why));
    }
    let leader = Present {
        name: &claim.instance,
        status: leader,
    };
    decision.repairs.extend(prefer_step(leader, wanted));
}

fn prefer_step(leader: Present<'_>, wanted: Preferences) -> Option<Step> {
    let status = leader.status;
    let is_known = match status.leader()?.pending.as_deref() {
        Some(pending) => *pending == wanted,
        None => wanted.are_met_by(status.charter()),
    };
    (!is_known).then(|| Step::Prefer {
        instance: leader.name.clone(),
        epoch: status.epoch,
        seen: CharterStamp::of(status.charter()),
        preferences: wanted,
    })
}

/// Returns the preferences of a group that should elect.
fn binding_preferences(
    group: Group<'_>,
    claim: &Claim,
    charter: Option<&Charter>,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Preferences> {
    let electorate = claim.electorate.as_ref()?;
    if obstacle(group, electorate, charter, observed).is_some() {
        return None;
    }
    let mut wanted = Preferences {
        voters: electorate.voters().current,
        mode: if group.is_failover_paused {
            ElectionMode::Paused
        } else {
            ElectionMode::Automatic
        },
        timing: ElectionTiming {
            election_timeout_ms: clock.timing.hang_ms.max(clock.timing.link_ms),
            disk_timeout_ms: clock.timing.disk_ms,
            cooldown_ms: clock.timing.failover_cooldown_ms,
        },
        ..Preferences::default()
    };
    // A claim that was lost and written again lacks the ids of silent voters.
    if !wanted.are_valid() {
        let binding = charter.filter(|it| it.is_binding())?;
        wanted.voters.clone_from(&binding.voters.current);
    }
    let entry = |id: &InstanceId| {
        let known = electorate.name_of(id).and_then(|name| {
            // A successor votes, but does not stand.
            let successor = observed.last_status(&name.successor());
            if successor.is_some_and(|it| it.instance_id == *id) {
                return Some(0);
            }
            priority(name, claim, observed, clock)
        });
        let stored = charter.map(|it| it.priority_of(id));
        Some((id.clone(), known.or(stored)?))
    };
    wanted.priorities = wanted.voters.iter().filter_map(entry).collect();
    Some(wanted)
}

/// Returns the priority of a voter, by the [ranking](crate::election) of the planner without the records, which the
/// voters compare themselves. Returns `None` if it has never answered.
fn priority(
    name: &InstanceName,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<u32> {
    let seen = observed.instances.get(name)?;
    if seen.placement.fenced {
        return Some(0);
    }
    let status = seen.last_status()?;
    if status.priority == 0 {
        return Some(0);
    }
    let failed = claim.recent_failed_promotions(clock.now_ms, clock.timing);
    // A terminating pod does not get 0, because the next pod on its volume may have to stand without an operator.
    let worst_first = [
        seen.placement.terminating,
        defect(status).is_some(),
        failed.iter().any(|it| it.instance == *name),
        status.reservations.iter().any(|it| it.needs_full_resync),
        seen.placement.leaving_reason().is_some(),
    ];
    let drawbacks = worst_first
        .into_iter()
        .fold(0, |sum, applies| 2 * sum + u32::from(applies));
    Some(drawbacks * DRAWBACK_WEIGHT + status.priority.min(DRAWBACK_WEIGHT - 1))
}

/// Replaces the repairs of a decision by the step that pauses the elections and changes nothing else. A group without a
/// majority cannot store that, and is not waited for.
pub(crate) fn pause_elections(
    group: Group<'_>,
    decision: &mut Decision,
    observed: &Observed,
    clock: Clock<'_>,
) {
    decision.repairs.clear();
    if let Some(roll) = Roll::call(group, observed, clock)
        && let Some(leader) = roll.leader()
        && roll.can_settle()
        && !roll.is_paused()
    {
        let mut wanted = Preferences::default();
        if roll.charter.is_binding() {
            wanted = roll.charter.preferences();
            wanted.mode = ElectionMode::Paused;
        }
        decision.repairs.extend(prefer_step(leader, wanted));
        decision.awaits_voters = Some("its voters pause their elections first");
    }
}
