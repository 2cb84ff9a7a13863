//! Elects a primary, and explains why the other instances were rejected.
//!
//! An instance with incomplete data is never elected, nor in quorum mode one that too few voters can vouch for.
//! The others are ranked by these criteria, in order:
//!
//! 1. No damaged file and no full volume, then fewest recent failed promotions.
//! 2. Not far behind the best candidate.
//! 3. Fewest absent receivers whose log it has purged.
//! 4. Most records written by its group, then most records in total. Version vectors are only partially ordered, so
//!    the promotion collects the rest.
//! 5. Not about to leave its node.
//! 6. The holder of the claim, then `replica-priority`, then the name.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use tandem_api::InstanceName;
use tandem_proto::status::{InstanceStatus, VvRow};
use tandem_proto::{Epoch, ServerId};

use crate::claim::FailedPromotion;
use crate::diagnosis::{why_absent, why_silent};
use crate::electorate::Electorate;
use crate::observed::Observed;
use crate::observed::defect;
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

/// Returns the number of records that an instance holds from the group with this server id.
pub fn records_from(status: &InstanceStatus, server_id: ServerId) -> u64 {
    let rows = rows(status).filter(|row| row.server_id == server_id);
    rows.map(records_in).sum()
}

/// Returns the number of records that an instance holds from all groups.
pub(crate) fn total_records(status: &InstanceStatus) -> u64 {
    rows(status).map(records_in).sum()
}

fn rows(status: &InstanceStatus) -> impl Iterator<Item = &VvRow> {
    let databases = status.databases.iter();
    databases.flat_map(|database| &database.version_vector)
}

/// Returns the number of records of one origin, without its holes.
fn records_in(row: &VvRow) -> u64 {
    let holes = row.holes.iter();
    let missing: u64 = holes.map(|(from, to)| to.saturating_sub(*from) + 1).sum();
    row.high.saturating_sub(missing)
}

impl Candidate {
    /// Describes an instance by its last known status. `refused` is empty if it is eligible.
    pub(crate) fn new(
        name: &InstanceName,
        server_id: ServerId,
        refused: String,
        observed: &Observed,
    ) -> Self {
        let status = observed
            .instances
            .get(name)
            .and_then(|seen| seen.last_status());
        Self {
            instance: name.clone(),
            own_records: status.map_or(0, |status| records_from(status, server_id)),
            total_records: status.map_or(0, total_records),
            refused,
        }
    }
}

/// Input of an election.
#[derive(Debug, Clone, Copy)]
pub struct ElectionInput<'a> {
    /// Instances that may be elected.
    pub candidates: &'a [InstanceName],
    /// All instances of the group.
    pub group: &'a [InstanceName],
    /// The group's server id.
    pub server_id: ServerId,
    /// The holder of the claim, which wins ties.
    pub holder: Option<&'a InstanceName>,
    /// Instances whose promotion failed recently. They rank last; the winner collects the writes that only they have.
    pub passed: &'a [FailedPromotion],
    /// The voters of the promotion, in quorum mode.
    pub electorate: Option<&'a Electorate>,
}

/// Elects a primary.
pub fn elect(input: ElectionInput<'_>, observed: &Observed, timing: &Timing) -> Election {
    let ElectionInput {
        candidates,
        group,
        server_id,
        holder,
        passed,
        electorate: _,
    } = input;
    let known_records = known_records(group, server_id, observed, timing);
    let mut ranked: Vec<(Option<u32>, Candidate)> = candidates
        .iter()
        .map(|name| {
            let verdict =
                eligibility(name, input, known_records, observed, timing).and_then(|priority| {
                    check_voters(name, input, observed, timing).map(|()| priority)
                });
            let priority = verdict.as_ref().ok().copied();
            let refused = verdict.err().unwrap_or_default();
            (priority, Candidate::new(name, server_id, refused, observed))
        })
        .collect();
    let is_leaving = |name: &InstanceName| {
        let seen = observed.instances.get(name);
        seen.is_some_and(|seen| seen.placement.leaving_reason().is_some())
    };
    let attempts = |name: &InstanceName| {
        let found = passed.iter().find(|passed| passed.instance == *name);
        found.map_or((0, 0), |passed| (passed.times, passed.at_ms))
    };
    let eligible = || ranked.iter().filter(|(priority, _)| priority.is_some());
    let most_own = eligible()
        .map(|(_, one)| one.own_records)
        .max()
        .unwrap_or(0);
    let most_total = eligible()
        .map(|(_, one)| one.total_records)
        .max()
        .unwrap_or(0);
    let is_behind = |one: &Candidate| {
        one.own_records + IN_FLIGHT_RECORDS < most_own
            || one.total_records + IN_FLIGHT_RECORDS < most_total
    };
    let lost_reservations = |name: &InstanceName| {
        let status = observed.fresh_status(name, timing);
        let all = status.iter().flat_map(|status| &status.reservations);
        all.filter(|one| one.needs_full_resync).count()
    };
    let defect_of = |name: &InstanceName| observed.fresh_status(name, timing).and_then(defect);
    ranked.sort_by_key(|(priority, candidate)| {
        (
            priority.is_none(),
            defect_of(&candidate.instance).is_some(),
            attempts(&candidate.instance),
            is_behind(candidate),
            lost_reservations(&candidate.instance),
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
        .map(|(priority, mut candidate)| {
            let has_lost = priority.is_some() && chosen.as_ref() != Some(&candidate.instance);
            if let Some(defect) = defect_of(&candidate.instance).filter(|_| has_lost) {
                candidate.refused = defect.into();
            }
            let times = attempts(&candidate.instance).0;
            explain_rejection(candidate, best.as_ref(), chosen.as_ref(), times)
        })
        .collect();
    Election { chosen, candidates }
}

/// Returns how many records of a group are known to exist. If all its disks are new, its earlier writes are on the peer,
/// which returns them to the new primary. While any instance of the group may still have them, empty instances are not
/// eligible.
fn known_records(
    group: &[InstanceName],
    server_id: ServerId,
    observed: &Observed,
    timing: &Timing,
) -> u64 {
    let is_new = |name: &InstanceName| {
        let status = observed.fresh_status(name, timing);
        status.is_some_and(|status| records_from(status, server_id) == 0)
    };
    if group.iter().all(is_new) {
        0
    } else {
        most_records_reported(server_id, observed)
    }
}

/// Returns why an election would refuse an instance, if it would.
pub(crate) fn refusal(
    name: &InstanceName,
    input: ElectionInput<'_>,
    observed: &Observed,
    timing: &Timing,
) -> Option<String> {
    let known = known_records(input.group, input.server_id, observed, timing);
    let verdict = eligibility(name, input, known, observed, timing);
    verdict
        .and_then(|_| check_voters(name, input, observed, timing))
        .err()
}

/// Checks that enough voters answer for the promotion of an instance.
fn check_voters(
    name: &InstanceName,
    input: ElectionInput<'_>,
    observed: &Observed,
    timing: &Timing,
) -> Result<(), String> {
    let Some((electorate, status)) = input.electorate.zip(observed.fresh_status(name, timing))
    else {
        return Ok(());
    };
    if electorate.admits(status, observed.fresh_statuses(input.group, timing)) {
        return Ok(());
    }
    let mut statuses = observed.fresh_statuses(input.group, timing);
    if statuses.any(|it| it.writable && it.leader().is_some_and(|it| !it.has_lost_majority)) {
        return Err("too few voters answer or are in sync to promote it now".into());
    }
    Err("may lack acknowledged writes that only other voters have (if their volumes are lost, spec.sync.mode: Async \
         gives those writes up)"
        .into())
}

/// Returns the most records of this group that any instance has reported holding.
fn most_records_reported(server_id: ServerId, observed: &Observed) -> u64 {
    observed
        .instances
        .values()
        .filter_map(|seen| seen.last_status())
        .map(|status| records_from(status, server_id))
        .max()
        .unwrap_or(0)
}

/// Returns the `replica-priority` of an eligible instance, or why it is not eligible.
fn eligibility(
    name: &InstanceName,
    input: ElectionInput<'_>,
    known_records: u64,
    observed: &Observed,
    timing: &Timing,
) -> Result<u32, String> {
    let Some(seen) = observed.instances.get(name) else {
        return Err(why_absent(observed, name));
    };
    let Some(status) = seen.fresh_status(timing) else {
        return Err(why_silent(observed, name, timing).unwrap_or_default());
    };
    if seen.is_late(timing) {
        return Err("does not answer".into());
    }
    if !status.is_complete() {
        let why = status.not_eligible_reason.as_deref();
        let why = why.unwrap_or("no reason was given");
        return Err(format!("has incomplete data: {why}"));
    }
    let defects = [
        (status.poisoned, "has a failed disk"),
        (seen.has_hung_disk(timing), "has a hung disk"),
        (seen.placement.terminating, "is being deleted"),
        (seen.placement.fenced, "is fenced"),
        (name.is_successor(), "only fills the volume of a replica"),
        (
            status.priority == 0,
            "has replica-priority 0, which is never promoted",
        ),
    ];
    if let Some((_, why)) = defects.into_iter().find(|(applies, _)| *applies) {
        return Err(why.into());
    }
    // The voters prove whether one of them lacks acknowledged writes. The known records may never have been committed.
    let is_voter = input.electorate.is_some() && status.ballot().synced.epoch > Epoch::NONE;
    if records_from(status, input.server_id) == 0 && known_records > 0 && !is_voter {
        return Err(format!(
            "is empty, while {known_records} records of its group are known"
        ));
    }
    Ok(status.priority)
}

fn explain_rejection(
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
            "holds {} records of its group, {chosen} {}",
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
        format!("has less log than {chosen}, which absent receivers need")
    } else {
        format!("is equally up to date; {chosen} comes first by role, priority or name")
    };
    candidate
}
