//! Chooses the leader of a group with `sync-voters` that has no charter, and so cannot elect: a new group, one whose
//! first start was interrupted, or two voters. Each instance decides for itself, from the same answers.

use super::listed::{Attendance, NOT_LISTED, has_data, has_voted, promised, synced};
use std::cmp::Reverse;
use tandem_instance::identity::Target;
use tandem_proto::status::quorum::{QuorumStatus, Term, majority_of};
use tandem_proto::status::{InstanceStatus, Role};
use tandem_proto::{Epoch, InstanceId};

type Answer<'r> = (&'r Target, &'r InstanceStatus);

/// Checks whether the instance with this id should stand. Otherwise returns what it waits for.
pub(super) fn check_founder(roll: &Attendance, own_id: &InstanceId) -> Result<(), String> {
    if roll.address_of(own_id).is_none() {
        return Err(NOT_LISTED.to_owned());
    }
    let is_leader = |it: &InstanceStatus| it.role.is_primary() && has_voted(it);
    if let Some((target, _)) = roll.answers().find(|(_, it)| is_leader(it)) {
        return Err(format!(
            "{target} is the primary, and this instance has no link to it"
        ));
    }
    // An absent instance may be the only one left of an existing group.
    if !roll.is_complete() {
        return Err("a group without a primary waits for all addresses".to_owned());
    }
    check_pairs(roll)?;
    if let Some((target, status)) = roll.answers().find(|(_, it)| it.writable) {
        let state = if has_data(status) {
            "has data"
        } else {
            "is a primary"
        };
        return Err(format!(
            "{target} {state}, and runs without sync-voters; restart it with them"
        ));
    }

    let ranked = roll.answers().enumerate();
    let best = ranked.max_by_key(|(at, (_, it))| (Merit::of(it), Reverse(*at)));
    let (_, (target, best)) = best.expect("this instance has answered");
    let voted = roll.answers().filter(|(_, it)| has_voted(it)).count();
    if voted > 0 && voted < majority_of(roll.listed()) && !has_led(best) {
        return Err(format!(
            "most voters have no data; send REPLICAOF NO ONE to {target}, which gives up the writes that only they had"
        ));
    }
    if best.instance_id != *own_id {
        let reason = if has_data(best) {
            "has data"
        } else {
            "comes first"
        };
        return Err(format!(
            "{target} {reason}, and is to become the primary; if it does not, send it REPLICAOF NO ONE"
        ));
    }
    Ok(())
}

/// Checks that any two instances can be in one group.
fn check_pairs(roll: &Attendance) -> Result<(), String> {
    let answers: Vec<Answer<'_>> = roll.answers().collect();
    let is_first = !answers.iter().any(|(_, it)| has_voted(it));
    for (at, (first, one)) in answers.iter().enumerate() {
        for (second, other) in &answers[at + 1..] {
            if one.instance_id == other.instance_id {
                return Err(format!(
                    "{first} and {second} have the same instance id; list each server once, and empty a directory \
                     that is a copy"
                ));
            }
            if is_first && has_data(one) && has_data(other) && one.cluster_id != other.cluster_id {
                return Err(format!(
                    "{first} and {second} have different data sets; empty the directory of one"
                ));
            }
        }
    }
    Ok(())
}

/// Whether an instance has begun to lead the last term that it has promised.
fn has_led(status: &InstanceStatus) -> bool {
    let is_own = |it: &QuorumStatus| it.promised_to == status.instance_id;
    has_voted(status)
        && synced(status) == promised(status)
        && status.quorum.as_ref().is_some_and(is_own)
}

/// Orders the candidates; the greatest stands.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Merit {
    synced: Term,
    has_led: bool,
    /// The epoch of an instance that has data.
    data: Option<Epoch>,
    office: Office,
    is_wanted: bool,
}

/// How close an instance is to the role of primary.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Office {
    Replica,
    Waiting,
    Primary,
}

impl Merit {
    fn of(status: &InstanceStatus) -> Self {
        Self {
            synced: synced(status),
            has_led: has_led(status),
            data: has_data(status).then_some(status.epoch),
            office: match status.role {
                Role::Replica => Office::Replica,
                Role::Waiting => Office::Waiting,
                Role::Primary | Role::DoubleMaster => Office::Primary,
            },
            is_wanted: status.priority > 0,
        }
    }
}
