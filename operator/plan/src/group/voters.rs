//! Quorum mode: the voters of each claim, their changes, and the primary that has lost its majority.

use std::collections::BTreeMap;

use tandem_api::InstanceName;
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{Charter, LeaderStatus, VACANT, are_same_seats, majority_of};
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState};

use super::decision::{Clock, Decision, Group};
use super::preferences::state_preferences;
use super::roll::Roll;
use crate::claim::Claim;
use crate::election::total_records;
use crate::electorate::Electorate;
use crate::observed::{Observed, link_to, promised};
use crate::outcome::{ClaimStep, Waiting};
use crate::step::Step;

fn statuses<'a>(
    names: &'a [InstanceName],
    observed: &'a Observed,
    clock: Clock<'a>,
) -> impl Iterator<Item = (&'a InstanceName, Option<&'a InstanceStatus>)> {
    names
        .iter()
        .map(move |name| (name, observed.fresh_status(name, clock.timing)))
}

/// Returns a seat for each desired instance. It is vacant unless the instance answers.
pub(super) fn first_seats(group: Group<'_>, observed: &Observed, clock: Clock<'_>) -> Electorate {
    let id = |status: Option<&InstanceStatus>| {
        status.map_or_else(|| VACANT.into(), |it| it.instance_id.clone())
    };
    let all = statuses(group.desired, observed, clock);
    Electorate {
        version: 1,
        seats: all
            .map(|(name, status)| (name.clone(), id(status)))
            .collect(),
        ..Electorate::default()
    }
}

/// Returns the voters of the claim that replaces `claim`. A group enters quorum mode with its first primary, or later
/// [while it is healthy](wants_other_mode). `has_history` says whether the group has had a primary.
pub(super) fn next_electorate(
    group: Group<'_>,
    claim: Option<&Claim>,
    has_history: bool,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Electorate> {
    if !group.is_quorum {
        return None;
    }
    let mut electorate = first_seats(group, observed, clock);
    if let Some(claim) = claim {
        let claimed = claim.electorate.as_ref()?;
        if !is_rebuilt(group, claimed, observed, clock) {
            return Some(claimed.clone());
        }
        electorate.version = claimed.version + 1;
        return Some(electorate);
    }
    if has_history {
        // The claim was lost, and with it the voters. Any instance may have the only copy of a write.
        let id = |(name, status): (&InstanceName, Option<&InstanceStatus>)| {
            vec![status.map_or_else(|| name.as_str().into(), |it| it.instance_id.clone())]
        };
        electorate.earlier = statuses(group.instances, observed, clock).map(id).collect();
    }
    Some(electorate)
}

/// Whether every voter has come back on a new, empty volume, and another site can fill the group again. No write is left
/// for the old voters to protect. Without another site, a person has to accept the loss.
fn is_rebuilt(
    group: Group<'_>,
    claimed: &Electorate,
    observed: &Observed,
    clock: Clock<'_>,
) -> bool {
    let is_new = |name: &InstanceName| {
        let status = observed.fresh_status(name, clock.timing);
        status.is_some_and(|it| !claimed.has_seat(name, it) && total_records(it) == 0)
    };
    let mut others = observed.claims.keys().filter(|name| *name != group.name);
    let has_other_site = observed.is_filled_remotely || others.next().is_some();
    has_other_site && claimed.seats.keys().chain(group.instances).all(is_new)
}

/// Returns the voters of a primary that is adopted, if it leads a quorum.
pub(super) fn adopted_electorate(
    group: Group<'_>,
    primary: &InstanceStatus,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<Electorate> {
    let voters = &primary.leader()?.voters;
    let mut electorate = first_seats(group, observed, clock);
    electorate.version = voters.version + 1;
    electorate.round = promised(primary).round;
    electorate.earlier = [
        voters.earlier.as_slice(),
        std::slice::from_ref(&voters.current),
    ]
    .concat();
    Some(electorate)
}

/// Whether the primary has to begin a new epoch in the other mode. Quorum mode waits until the primary has the writes
/// of all instances. Async mode waits until the voters have stopped electing, unless they lack the majority for that.
pub(super) fn wants_other_mode(
    group: Group<'_>,
    claim: &Claim,
    decision: &mut Decision,
    observed: &Observed,
    clock: Clock<'_>,
) -> bool {
    if group.is_quorum == claim.electorate.is_some() || decision.disruptive.is_some() {
        return false;
    }
    if !group.is_quorum {
        return !Roll::call(group, observed, clock).is_some_and(|it| it.can_settle());
    }
    let is_behind =
        |name: &&InstanceName| **name != claim.instance && !decision.merged.contains_key(*name);
    let Some(name) = group.desired.iter().find(is_behind) else {
        return true;
    };
    let why = format!("{name} has not caught up");
    decision
        .waits_for
        .push(Waiting::new("quorum mode to take effect", why));
    false
}

/// Moves the voters of a primary one step towards the desired instances. `streaming` are the primary and its
/// linked replicas.
pub(super) fn reconcile_voters(
    group: Group<'_>,
    claim: &Claim,
    streaming: &[InstanceName],
    decision: &mut Decision,
    observed: &Observed,
    clock: Clock<'_>,
) {
    let primary = observed.fresh_status(&claim.instance, clock.timing);
    let Some((electorate, primary)) = claim.electorate.as_ref().zip(primary) else {
        return;
    };
    let Some(leader) = primary.leader() else {
        return;
    };
    let is_in_force = primary.charter().is_some_and(Charter::is_in_force);
    let is_bound = primary.charter().is_some_and(Charter::is_binding);
    let has_arrived = leader.voters.earlier.is_empty()
        && if is_in_force {
            let claimed = electorate.voters().current;
            let pending = leader.pending.iter().filter(|it| it.mode.is_binding());
            let mut sets = pending.map(|it| &it.voters).chain([&leader.voters.current]);
            leader.is_settled && sets.all(|it| are_same_seats(it, &claimed))
        } else {
            leader.voters.version == electorate.version
        };
    let seats = wanted_seats(group, electorate, leader, streaming, observed, clock);
    let next = if seats != electorate.seats {
        electorate.with_seats(seats)
    } else if let Some(next) = primary.charter().and(electorate.including(&leader.voters)) {
        next
    } else if !is_bound && leader.voters.version < electorate.version {
        // This cannot wait for the end of a transitional charter, which needs a majority of the appointed voters.
        decision.repairs.push(Step::SetVoters {
            instance: claim.instance.clone(),
            epoch: claim.epoch,
            voters: electorate.voters(),
        });
        return;
    } else if has_arrived && !electorate.earlier.is_empty() {
        Electorate {
            earlier: Vec::new(),
            ..electorate.clone()
        }
    } else {
        if !electorate.earlier.is_empty() {
            let what = format!("the new voters of {}", claim.instance);
            let why = "no majority of them has all writes yet";
            decision.waits_for.push(Waiting::new(what, why));
            if Roll::call(group, observed, clock).is_some_and(|it| it.can_settle()) {
                decision.awaits_voters = Some("its voters are changing");
            }
        }
        return state_preferences(group, claim, primary, decision, observed, clock);
    };
    let next = Claim {
        electorate: Some(next),
        ..claim.clone()
    };
    decision.claim = Some(ClaimStep::new(group.name, Some(claim), next));
}

/// A replaced volume takes over its seat at once, because the old one never votes again. An additional instance gets a
/// seat when it has caught up, and a surplus one loses it when the others have a majority without it. So no change
/// stops writes.
fn wanted_seats(
    group: Group<'_>,
    electorate: &Electorate,
    leader: &LeaderStatus,
    streaming: &[InstanceName],
    observed: &Observed,
    clock: Clock<'_>,
) -> BTreeMap<InstanceName, InstanceId> {
    let mut seats = electorate.seats.clone();
    for (name, status) in statuses(group.desired, observed, clock) {
        if let Some(status) =
            status.filter(|_| seats.contains_key(name) || streaming.contains(name))
        {
            seats.insert(name.clone(), status.instance_id.clone());
        }
    }
    // The seat keeps the name of the replica, which will restart on the successor's volume.
    seats.retain(|name, _| !name.is_successor());
    if let Some(successor) = group.voting_successor
        && let Some(status) = observed.fresh_status(successor, clock.timing)
        && let Some(seat) = successor.predecessor().and_then(|it| seats.get_mut(&it))
    {
        seat.clone_from(&status.instance_id);
    }
    let mut staying = seats.clone();
    staying.retain(|name, _| group.desired.contains(name));
    let in_sync = staying.values().filter(|id| leader.in_sync.contains(id));
    if staying.len() > 1 && in_sync.count() >= majority_of(staying.len()) {
        return staying;
    }
    seats
}

/// Returns for how long the holder of a claim has been without a majority, by the links of its voters, if that exceeds
/// the link timeout. It has acknowledged nothing since, although it may have answered the operator.
pub(super) fn without_majority_ms(
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> Option<u64> {
    let seats = &claim.electorate.as_ref()?.seats;
    let holder = observed.instances.get(&claim.instance)?;
    let silence_ms = |name: &InstanceName| {
        let status = observed.fresh_status(name, clock.timing)?;
        let mut links = status.links.iter();
        let link = links.find(|it| holder.is_at(&it.host, it.port, &it.instance_id))?;
        let answer = observed.instances.get(name)?.answer.as_ref()?;
        Some(link.last_contact_ms? + answer.age_ms)
    };
    let mut silences_ms: Vec<u64> = seats.keys().map(|it| silence_ms(it).unwrap_or(0)).collect();
    silences_ms.sort_unstable();
    let of_majority = silences_ms.get(majority_of(seats.len()) - 1).copied();
    of_majority.filter(|ms| *ms > clock.timing.link_ms)
}

/// Whether a primary that answers the operator has lost its majority, although its voters could form one without it.
pub(super) fn is_cut_off(
    group: Group<'_>,
    claim: &Claim,
    observed: &Observed,
    clock: Clock<'_>,
) -> bool {
    let (Some(electorate), Some(seen)) =
        (&claim.electorate, observed.instances.get(&claim.instance))
    else {
        return false;
    };
    // A holder that still leads an earlier epoch has no majority because its promotion is due.
    let leader = seen
        .fresh_status(clock.timing)
        .filter(|status| status.epoch == claim.epoch)
        .and_then(InstanceStatus::leader);
    let has_lost_it = |(name, status): (&InstanceName, Option<&InstanceStatus>)| {
        // A voter that has just started or resumed needs time to connect.
        let resumed_ms = observed
            .instances
            .get(name)
            .and_then(|it| it.allowance.resumed_ms);
        let has_tried = |it: &InstanceStatus| {
            it.uptime_ms.min(resumed_ms.unwrap_or(u64::MAX)) >= clock.timing.link_silent_ms()
        };
        let status = status.filter(|it| electorate.has_seat(name, it) && has_tried(it));
        let link = status.and_then(|it| link_to(it, LinkKind::Replica, seen));
        link.is_some_and(|link| match link.state {
            LinkState::Connecting => true,
            LinkState::Streaming => link.last_contact_ms >= Some(clock.timing.idle_link_lost_ms()),
            LinkState::FullResync | LinkState::LostPlace | LinkState::Refused => false,
        })
    };
    let witnesses = statuses(group.instances, observed, clock).filter(|it| has_lost_it(*it));
    leader.is_some_and(|it| it.has_lost_majority)
        && witnesses.count() >= majority_of(electorate.seats.len())
}
