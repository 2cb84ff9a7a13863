//! Failure detection: decides by a vote of witnesses whether the primary of a group has failed.
//!
//! The witnesses are the operator, the replicas of the group, and the primaries of linked groups. An instance judges by
//! its replication link to the suspect. A witness does not count if its process has exited, or if it answers but has
//! no such link. A silent witness counts, but cannot vote. The primary has failed if the operator and a majority of
//! all witnesses have lost contact, including at least one instance if any is running.
//!
//! | Replicas         | Witnesses                  | Votes needed | Sufficient votes                     |
//! |------------------|----------------------------|--------------|--------------------------------------|
//! | 0                | operator, peer             | 2 of 2       | operator + peer                      |
//! | 1                | operator, replica, peer    | 2 of 3       | operator + replica, operator + peer  |
//! | 2                | operator, 2 replicas, peer | 3 of 4       | operator + any two others            |
//! | 0, no peer alive | operator                   | 1 of 1       | operator; only a restart can follow  |
//!
//! The operator's vote is always required: if it reaches the suspect, clients can too. A broken replication link is
//! repaired by repointing it, and writes to an isolated master are merged later.
//!
//! A crash needs the same votes, but no timeout: a witness has lost the suspect as soon as its connections are refused,
//! which a stalled process or a reset link never causes. The operator and at least one instance must have been refused.
//!
//! After recent [stalls](crate::stalls), all timeouts include a grace period. An instance that has just been stalled
//! itself does not vote, because it may not have read its links yet.
//!
//! An idle link carries only a ping each second. If the link may be idle, a witness waits until a ping is overdue.
//!
//! Three failures need no vote: the process has exited; the instance reports that it cannot make writes durable (failed
//! or hung disk); or a restarted process has never answered, and so cannot write, because it boots without a role. A
//! process that predates the operator does not count as restarted while any witness reaches it, and the vote on it is
//! conclusive after twice the hang timeout. Neither does one that the runtime reports as ready, because it has a role.

mod cause;

pub use cause::Cause;

use serde::{Deserialize, Serialize};
use tandem_api::InstanceName;
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::LinkState;

use crate::observed::{Address, InstanceObservation, Observed, Process};
use crate::step::Step;
use crate::timing::{MISSED_PROBES_MIN, Timing};

/// Number of consecutive failed starts after which an instance counts as failed.
const FAILED_STARTS_MAX: u32 = 2;

/// Result of the vote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The instance answers.
    Alive,
    /// The process has just started and has not answered yet.
    Booting,
    /// The instance is silent, but its failure is not confirmed.
    Suspect {
        /// The evidence that is still missing.
        missing: String,
    },
    /// The instance has failed.
    Dead(Cause),
}

/// A witness and its vote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Witness {
    /// `operator`, or the name of an instance.
    pub observer: String,
    /// Its vote.
    pub testimony: Testimony,
}

/// The vote of one witness on a suspect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Testimony {
    /// The witness has lost contact.
    Dead {
        /// Milliseconds since its last contact.
        silent_ms: u64,
    },
    /// The witness has contact.
    Alive {
        /// Milliseconds since its last contact.
        silent_ms: u64,
    },
    /// The witness never had a link to the suspect, and does not count.
    NoLink,
    /// The witness cannot vote.
    Unknown {
        /// Reason, as a phrase that follows the name of the witness.
        why: String,
    },
}

impl std::fmt::Display for Witness {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.testimony {
            Testimony::Dead { silent_ms } => {
                write!(f, "{}: no contact for {silent_ms} ms", self.observer)
            }
            Testimony::Alive { silent_ms } => {
                write!(f, "{}: contact {silent_ms} ms ago", self.observer)
            }
            Testimony::NoLink => write!(f, "{}: has no link to it", self.observer),
            Testimony::Unknown { why } => write!(f, "{}: {why}", self.observer),
        }
    }
}

/// A verdict and its evidence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Judgement {
    /// Whether the suspect has failed.
    pub verdict: Verdict,
    /// All witnesses, the operator first. Only the operator if no vote was needed.
    pub witnesses: Vec<Witness>,
}

/// Decides whether `suspect` has failed, from the operator's probes and from the links of `observers`: its replicas and
/// the primaries of linked groups.
pub fn judge(
    suspect: &InstanceName,
    observers: &[&InstanceName],
    observed: &Observed,
    timing: &Timing,
) -> Judgement {
    let seen = observed.instances.get(suspect);
    let Some(seen) = seen.filter(|seen| seen.process != Process::Absent) else {
        return verdict_without_process(suspect, observed);
    };
    let own = verdict_without_vote(seen, timing);
    match own {
        Some(own) if (seen.predates_operator || seen.is_ready()) && !seen.has_answered() => {
            let vote = verdict_by_vote(suspect, seen, observers, observed, timing);
            verdict_without_first_answer(own, vote, seen, timing)
        }
        Some(own) => own,
        None => {
            let vote = verdict_by_vote(suspect, seen, observers, observed, timing);
            verdict_by_refusals(seen, &vote.witnesses, observed, timing).unwrap_or(vote)
        }
    }
}

/// Repeats a vote, counting the witnesses whose connections are refused as having lost the suspect. Returns `None`
/// unless that shows that its process has ended.
fn verdict_by_refusals(
    seen: &InstanceObservation,
    witnesses: &[Witness],
    observed: &Observed,
    timing: &Timing,
) -> Option<Judgement> {
    if !seen.allowance.is_refusing {
        return None;
    }
    let mut witnesses = witnesses.to_vec();
    let (operator, instances) = witnesses.split_first_mut()?;
    let mut is_confirmed = false;
    for witness in instances {
        let mut all = observed.instances.iter();
        let (_, observer) = all.find(|(name, _)| name.as_str() == witness.observer)?;
        if let Some(silent_ms) = refused_after_ms(observer, &seen.address, timing) {
            witness.testimony = Testimony::Dead { silent_ms };
            is_confirmed = true;
        }
    }
    let silent_ms = seen.silent_ms;
    operator.testimony = Testimony::Dead { silent_ms };
    let tally = Tally::of(&witnesses);
    let how = "it refuses connections".into();
    (is_confirmed && tally.votes >= tally.needed()).then_some(Judgement {
        verdict: Verdict::Dead(Cause::Exited { how }),
        witnesses,
    })
}

/// Returns the age of a witness's last contact with the suspect, if it had a link and its redial was refused.
fn refused_after_ms(
    observer: &InstanceObservation,
    suspect: &Address,
    timing: &Timing,
) -> Option<u64> {
    let answer = observer
        .answer
        .as_ref()
        .filter(|_| !observer.is_late(timing))?;
    let mut links = observer.fresh_status(timing)?.links.iter();
    let link = links.find(|link| link.port == suspect.port && link.host == suspect.host)?;
    let contact_ms = link.last_contact_ms.filter(|_| link.is_source_gone)?;
    Some(contact_ms + answer.age_ms)
}

/// The count of a vote.
#[derive(Debug, Clone, Copy)]
struct Tally {
    /// Witnesses that have lost the suspect.
    votes: usize,
    /// Witnesses that count.
    watching: usize,
}

impl Tally {
    fn of(witnesses: &[Witness]) -> Self {
        let all = || witnesses.iter().map(|witness| &witness.testimony);
        Self {
            votes: all()
                .filter(|it| matches!(it, Testimony::Dead { .. }))
                .count(),
            watching: all().filter(|it| **it != Testimony::NoLink).count(),
        }
    }

    fn needed(self) -> usize {
        self.watching / 2 + 1
    }
}

/// Returns the verdict on an instance that may have a role, and has not answered this operator yet. The other witnesses
/// have watched it all along, so their vote can end the startup grace period early. Their contact prevents a failover,
/// and so does the runtime's probe, unless one of them has lost the instance.
fn verdict_without_first_answer(
    own: Judgement,
    vote: Judgement,
    seen: &InstanceObservation,
    timing: &Timing,
) -> Judgement {
    let others = || vote.witnesses.iter().skip(1).map(|it| &it.testimony);
    let has_contact = others().any(|it| matches!(it, Testimony::Alive { .. }));
    let is_missed = others().any(|it| matches!(it, Testimony::Dead { .. }));
    match (&own.verdict, &vote.verdict) {
        // The links of the witnesses may still date from its previous process.
        (Verdict::Booting, _) if !seen.predates_operator => own,
        (_, Verdict::Dead(_)) if seen.silent_ms >= 2 * timing.hang_ms => vote,
        (Verdict::Dead(_), _) if has_contact || (seen.is_ready() && !is_missed) => vote,
        (Verdict::Booting, _) => Judgement {
            witnesses: vote.witnesses,
            ..own
        },
        _ => own,
    }
}

/// Whether an instance is starting and may still give its first answer.
pub fn is_booting(name: &InstanceName, observed: &Observed, timing: &Timing) -> bool {
    let seen = observed.instances.get(name);
    let judgement = match seen.filter(|seen| seen.process != Process::Absent) {
        None => Some(verdict_without_process(name, observed)),
        Some(seen) => verdict_without_vote(seen, timing),
    };
    judgement.is_some_and(|judgement| judgement.verdict == Verdict::Booting)
}

/// Judges an instance without a process: it is booting, unless it is fenced or has repeatedly failed to start.
fn verdict_without_process(name: &InstanceName, observed: &Observed) -> Judgement {
    if observed
        .instances
        .get(name)
        .is_some_and(|seen| seen.placement.fenced)
    {
        return failed_without_vote(
            Cause::Exited {
                how: "stopped for maintenance".into(),
            },
            0,
        );
    }
    let key = Step::Start {
        instance: name.clone(),
    }
    .key();
    match observed.attempts.get(&key) {
        Some(attempt) if attempt.failures >= FAILED_STARTS_MAX && !attempt.error.is_empty() => {
            let how = format!("cannot be started: {}", attempt.error);
            failed_without_vote(Cause::Exited { how }, 0)
        }
        _ => Judgement {
            verdict: Verdict::Booting,
            witnesses: Vec::new(),
        },
    }
}

fn failed_without_vote(cause: Cause, silent_ms: u64) -> Judgement {
    let witness = Witness {
        observer: "operator".into(),
        testimony: Testimony::Dead { silent_ms },
    };
    Judgement {
        verdict: Verdict::Dead(cause),
        witnesses: vec![witness],
    }
}

/// Returns a verdict if the state of the process or the suspect's own status is conclusive.
fn verdict_without_vote(seen: &InstanceObservation, timing: &Timing) -> Option<Judgement> {
    if let Process::Exited { how, age_ms, .. } = &seen.process {
        return Some(failed_without_vote(
            Cause::Exited { how: how.clone() },
            *age_ms,
        ));
    }
    if let Some(status) = seen.fresh_status(timing) {
        let age_ms = seen.answer.as_ref().map_or(0, |answer| answer.age_ms);
        if status.poisoned {
            return Some(failed_without_vote(Cause::Poisoned, age_ms));
        }
        if seen.has_hung_disk(timing) {
            return Some(failed_without_vote(
                Cause::DiskHung {
                    unsynced_ms: seen.unsynced_ms,
                },
                age_ms,
            ));
        }
        return Some(Judgement {
            verdict: Verdict::Alive,
            witnesses: Vec::new(),
        });
    }
    if seen.has_answered() {
        return None;
    }
    let since_ms = seen.running_ms()?;
    if since_ms < seen.with_grace(timing.startup_grace_ms) {
        Some(Judgement {
            verdict: Verdict::Booting,
            witnesses: Vec::new(),
        })
    } else {
        Some(failed_without_vote(Cause::NotBack { since_ms }, since_ms))
    }
}

fn verdict_by_vote(
    suspect: &InstanceName,
    seen: &InstanceObservation,
    observers: &[&InstanceName],
    observed: &Observed,
    timing: &Timing,
) -> Judgement {
    let own = operator_testimony(seen, timing);
    let operator_lost_it = matches!(own, Testimony::Dead { .. });
    let mut witnesses = vec![Witness {
        observer: "operator".into(),
        testimony: own,
    }];
    let watching = observers.iter().filter(|name| {
        **name != suspect
            && observed
                .instances
                .get(**name)
                .is_some_and(|observer| !observer.is_gone())
    });
    for name in watching {
        let testimony = observed.instances.get(*name).map_or_else(
            || Testimony::Unknown {
                why: "not seen".into(),
            },
            |observer| data_plane_testimony(observer, seen, timing),
        );
        witnesses.push(Witness {
            observer: name.to_string(),
            testimony,
        });
    }
    let tally @ Tally { votes, watching } = Tally::of(&witnesses);
    let needed = tally.needed();
    // One vote is the operator's own. It suffices only if no other instance runs, and the runtime does not object.
    let is_alone = witnesses.len() == 1 && !seen.is_ready();
    let established = operator_lost_it && votes >= needed && (votes > 1 || is_alone);
    let verdict = if established {
        Verdict::Dead(Cause::Hung {
            silent_ms: seen.silent_ms,
        })
    } else {
        let missing = if operator_lost_it && votes >= needed && seen.is_ready() {
            "only the operator has lost it".into()
        } else if operator_lost_it {
            format!("{votes} of {watching} observers have lost it, {needed} needed")
        } else {
            format!(
                "{} probes missed, {MISSED_PROBES_MIN} needed",
                seen.missed_probes
            )
        };
        Verdict::Suspect { missing }
    };
    Judgement { verdict, witnesses }
}

fn operator_testimony(seen: &InstanceObservation, timing: &Timing) -> Testimony {
    let silent_ms = seen.silent_ms;
    if silent_ms >= seen.with_grace(timing.hang_ms) && seen.missed_probes >= MISSED_PROBES_MIN {
        Testimony::Dead { silent_ms }
    } else if seen.has_answered() {
        Testimony::Alive { silent_ms }
    } else {
        let why = format!("has probed it for {silent_ms} ms without an answer");
        Testimony::Unknown { why }
    }
}

/// Returns the vote of an instance, from its latest contact with the suspect over links in either direction. An
/// instance without a fresh status cannot vote.
fn data_plane_testimony(
    observer: &InstanceObservation,
    suspect: &InstanceObservation,
    timing: &Timing,
) -> Testimony {
    let Some(status) = observer
        .fresh_status(timing)
        .filter(|_| !observer.is_late(timing))
    else {
        return Testimony::Unknown {
            why: "does not answer".into(),
        };
    };
    let answer_age_ms = observer.answer.as_ref().map_or(0, |answer| answer.age_ms);
    match freshest_contact_ms(status, suspect, timing) {
        None => Testimony::NoLink,
        Some(contact_ms) => {
            let silent_ms = contact_ms + answer_age_ms;
            // If the operator is losing this witness too, the age of its answer says nothing about the suspect.
            let is_prompt = observer.missed_probes == 0;
            let known_ms = if is_prompt { silent_ms } else { contact_ms };
            if known_ms < link_timeout_ms(status, suspect, silent_ms, timing) {
                Testimony::Alive { silent_ms }
            } else if abstains(observer, suspect, timing) {
                let why = "was stalled itself".into();
                Testimony::Unknown { why }
            } else {
                Testimony::Dead { silent_ms }
            }
        }
    }
}

/// Returns the time without contact after which a witness has lost the suspect. Its last contact was `silent_ms` ago.
fn link_timeout_ms(
    witness: &InstanceStatus,
    suspect: &InstanceObservation,
    silent_ms: u64,
    timing: &Timing,
) -> u64 {
    // The primary of a quorum keeps its links busy to renew its lease.
    let has_lease = witness.quorum.is_some() && !witness.role.is_primary();
    // The operator does not know what the suspect has written if the witness has heard it for much longer.
    let is_load_unknown = !suspect.has_answered() || suspect.silent_ms > silent_ms + timing.hang_ms;
    if (suspect.is_idle || is_load_unknown) && !has_lease {
        suspect.with_grace(timing.idle_link_lost_ms())
    } else {
        suspect.with_grace(timing.link_ms)
    }
}

/// Whether a stall of the witness may explain its lost contact with the suspect. Witnesses that stall all the time
/// must not block a failover indefinitely.
fn abstains(
    observer: &InstanceObservation,
    suspect: &InstanceObservation,
    timing: &Timing,
) -> bool {
    let resumed_ms = observer.allowance.resumed_ms;
    resumed_ms.is_some_and(|resumed_ms| resumed_ms < timing.link_ms)
        && !suspect.allowance.is_refusing
        && suspect.silent_ms < timing.restart_hung_ms
}

fn freshest_contact_ms(
    status: &InstanceStatus,
    suspect: &InstanceObservation,
    timing: &Timing,
) -> Option<u64> {
    let dialled = status
        .links
        .iter()
        .filter(|link| suspect.is_at(&link.host, link.port, &link.instance_id))
        .filter_map(|link| {
            // A witness that has restarted has had no contact yet, but has been trying for this long.
            let has_tried =
                link.state == LinkState::Connecting && link.lag_ms >= timing.idle_link_lost_ms();
            link.last_contact_ms.or(has_tried.then_some(link.lag_ms))
        });
    let serving = status
        .receivers
        .iter()
        .filter(|receiver| suspect.is_at(&receiver.host, receiver.port, &receiver.instance_id))
        .map(|receiver| receiver.last_ack_ms);
    dialled.chain(serving).min()
}
