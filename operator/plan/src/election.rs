//! Elects a primary, and explains why the other instances were rejected.
//!
//! An instance with incomplete data is never elected. The others are ranked by these criteria, in order:
//!
//! 1. Fewest recent failed promotions.
//! 2. Not far behind the best candidate.
//! 3. Fewest absent receivers whose log it has purged.
//! 4. Most records written by its group, then most records in total. Version vectors are only partially ordered, so
//!    the promotion collects the rest.
//! 5. Not about to leave its node.
//! 6. The holder of the claim, then `replica-priority`, then the name.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use tandem_api::InstanceName;
use tandem_proto::status::InstanceStatus;

use crate::claim::Passed;
use crate::diagnosis::{absence, silence};
use crate::observed::Observed;
use crate::timing::Timing;

/// Number of records that a replica may lack without being behind. They are in flight, and the promotion collects them.
const IN_FLIGHT_RECORDS: u64 = 10_000;

/// One instance in an election.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Candidate {
    /// Name of the instance.
    pub instance: InstanceName,
    /// Number of its records that its own group wrote.
    pub own_records: u64,
    /// Number of all its records.
    pub total_records: u64,
    /// Why it was rejected; empty for the winner.
    pub refused: String,
}

/// Result of an election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Election {
    /// The winner, if any candidate is eligible.
    pub chosen: Option<InstanceName>,
    /// All candidates, best first.
    pub candidates: Vec<Candidate>,
}

/// Records of `server_id`'s origins, and of all, that a status shows; holes are not held.
pub fn held(status: &InstanceStatus, server_id: u32) -> (u64, u64) {
    let mut own = 0;
    let mut total = 0;
    for row in status
        .databases
        .iter()
        .flat_map(|database| &database.version_vector)
    {
        let holes: u64 = row
            .holes
            .iter()
            .map(|(from, to)| to.saturating_sub(*from) + 1)
            .sum();
        let records = row.high.saturating_sub(holes);
        total += records;
        if row.server_id == server_id {
            own += records;
        }
    }
    (own, total)
}

/// Input of an election.
#[derive(Debug, Clone, Copy)]
pub struct Electorate<'a> {
    /// Instances that may be elected.
    pub candidates: &'a [InstanceName],
    /// All instances of the group.
    pub group: &'a [InstanceName],
    /// The group's server id.
    pub server_id: u32,
    /// The holder of the claim, which wins ties.
    pub holder: Option<&'a InstanceName>,
    /// Instances whose promotion failed recently. They rank last; the winner collects the writes that only they have.
    pub passed: &'a [Passed],
}

/// Elects a primary.
pub fn elect(electorate: Electorate<'_>, observed: &Observed, timing: &Timing) -> Election {
    let Electorate {
        candidates,
        group,
        server_id,
        holder,
        passed,
    } = electorate;
    let is_new = |name: &InstanceName| {
        observed
            .heard(name, timing)
            .is_some_and(|status| held(status, server_id).0 == 0)
    };
    // If all disks of the group are new, its earlier writes are on the peer, which returns them to the new primary.
    // While any instance of the group may still have them, empty instances are not eligible.
    let must_hold = if group.iter().all(is_new) {
        0
    } else {
        most_known(server_id, observed)
    };
    let mut ranked: Vec<(Option<u32>, Candidate)> = candidates
        .iter()
        .map(|name| consider(name, server_id, must_hold, observed, timing))
        .collect();
    let is_leaving = |name: &InstanceName| {
        let seen = observed.instances.get(name);
        seen.is_some_and(|seen| seen.placement.going().is_some())
    };
    let attempts = |name: &InstanceName| {
        let found = passed.iter().find(|passed| passed.instance == *name);
        found.map_or((0, 0), |passed| (passed.times, passed.at_ms))
    };
    let able = || ranked.iter().filter(|(priority, _)| priority.is_some());
    let most_own = able().map(|(_, one)| one.own_records).max().unwrap_or(0);
    let most_total = able().map(|(_, one)| one.total_records).max().unwrap_or(0);
    let is_behind = |one: &Candidate| {
        one.own_records + IN_FLIGHT_RECORDS < most_own
            || one.total_records + IN_FLIGHT_RECORDS < most_total
    };
    let lost_places = |name: &InstanceName| {
        let status = observed.heard(name, timing);
        let all = status.iter().flat_map(|status| &status.reservations);
        all.filter(|one| one.needs_full_resync).count()
    };
    ranked.sort_by_key(|(priority, candidate)| {
        (
            priority.is_none(),
            attempts(&candidate.instance),
            is_behind(candidate),
            lost_places(&candidate.instance),
            Reverse(candidate.own_records),
            Reverse(candidate.total_records),
            is_leaving(&candidate.instance),
            holder != Some(&candidate.instance),
            *priority,
            candidate.instance.clone(),
        )
    });
    let chosen = ranked
        .first()
        .filter(|(priority, _)| priority.is_some())
        .map(|(_, candidate)| candidate.instance.clone());
    let best = ranked.first().map(|(_, candidate)| candidate.clone());
    let candidates = ranked
        .into_iter()
        .map(|(_, candidate)| {
            let times = attempts(&candidate.instance).0;
            explain(candidate, best.as_ref(), chosen.as_ref(), times)
        })
        .collect();
    Election { chosen, candidates }
}

/// Returns the most records of this group that any instance has reported holding.
fn most_known(server_id: u32, observed: &Observed) -> u64 {
    observed
        .instances
        .values()
        .filter_map(|seen| seen.last_status())
        .map(|status| held(status, server_id).0)
        .max()
        .unwrap_or(0)
}

/// Checks whether an instance is eligible.
fn consider(
    name: &InstanceName,
    server_id: u32,
    must_hold: u64,
    observed: &Observed,
    timing: &Timing,
) -> (Option<u32>, Candidate) {
    let refuse = |own_records, total_records, why: String| {
        (
            None,
            Candidate {
                instance: name.clone(),
                own_records,
                total_records,
                refused: why,
            },
        )
    };
    let Some(seen) = observed.instances.get(name) else {
        return refuse(0, 0, absence(observed, name));
    };
    let (own_records, total_records) = seen
        .last_status()
        .map_or((0, 0), |status| held(status, server_id));
    let Some(status) = seen.heard(timing) else {
        let why = silence(observed, name, timing).unwrap_or_default();
        return refuse(own_records, total_records, why);
    };
    if seen.is_late(timing) {
        return refuse(own_records, total_records, "does not answer".into());
    }
    if !status.eligible {
        let why = status
            .not_eligible_reason
            .as_deref()
            .unwrap_or("no reason was given");
        let why = format!("has incomplete data: {why}");
        return refuse(own_records, total_records, why);
    }
    if status.poisoned {
        return refuse(own_records, total_records, "has a failed disk".into());
    }
    if seen.has_hung_disk(timing) {
        return refuse(own_records, total_records, "has a hung disk".into());
    }
    if status.volume_full {
        return refuse(own_records, total_records, "has a full volume".into());
    }
    if seen.placement.terminating {
        return refuse(own_records, total_records, "is being deleted".into());
    }
    if seen.placement.fenced {
        return refuse(own_records, total_records, "is fenced".into());
    }
    if status.priority == 0 {
        return refuse(
            own_records,
            total_records,
            "has replica-priority 0, which is never promoted".into(),
        );
    }
    if own_records == 0 && must_hold > 0 {
        let why = format!("is empty, while {must_hold} records of its slot are known");
        return refuse(own_records, total_records, why);
    }
    let candidate = Candidate {
        instance: name.clone(),
        own_records,
        total_records,
        refused: String::new(),
    };
    (Some(status.priority), candidate)
}

fn explain(
    mut candidate: Candidate,
    best: Option<&Candidate>,
    chosen: Option<&InstanceName>,
    times: u32,
) -> Candidate {
    let (Some(best), Some(chosen)) = (best, chosen) else {
        return candidate;
    };
    if candidate.instance == *chosen || !candidate.refused.is_empty() {
        return candidate;
    }
    candidate.refused = if times > 0 {
        "was chosen before and was not promoted in time".into()
    } else if candidate.own_records < best.own_records {
        format!(
            "holds {} records of its slot, {chosen} {}",
            candidate.own_records, best.own_records
        )
    } else if candidate.total_records < best.total_records {
        format!(
            "holds {} records in all, {chosen} {}",
            candidate.total_records, best.total_records
        )
    } else if candidate.own_records > best.own_records
        || candidate.total_records > best.total_records
    {
        format!("has less log than {chosen}, which receivers that are away need")
    } else {
        format!("is as good; {chosen} comes first by role, priority or name")
    };
    candidate
}
