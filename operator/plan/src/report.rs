//! The report of a failover: its cause, its witnesses, the duration of each phase, and the writes that may be missing.
//!
//! The operator opens the report when it writes the claim, and marks the phases as they complete.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};
use tandem_api::condition::rfc3339;
use tandem_api::instances::FailoverSummary;
use tandem_api::{InstanceName, ResourceName, ServiceName};

use crate::detection::Cause;
use crate::failover_start::{FailoverKind, FailoverStart, Loss};
use crate::outcome::GroupPlan;
use crate::state::State;
use crate::suffix::SUFFIX_RW;

/// Phases of a failover, in their intended order. Only the claim and the promotion block later phases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The failure was confirmed.
    Detected,
    /// `-rw` routes to a master again.
    RwSwitched,
    /// The claim is written.
    Claimed,
    /// The new primary accepts writes.
    Promoted,
    /// The Service of the group routes to the new primary.
    SlotSwitched,
    /// Every reachable instance of the group replicates from the new primary.
    Repointed,
    /// The masters replicate from each other again.
    Paired,
    /// The old primary has returned as a replica, and its last writes were merged, or in quorum mode set aside.
    TailTaken,
    /// The old primary has returned with another volume. The writes that only it had are lost.
    TailLost,
}

impl Phase {
    /// Returns the name that is used in events and JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Detected => "detected",
            Self::RwSwitched => "rw_switched",
            Self::Claimed => "claimed",
            Self::Promoted => "promoted",
            Self::SlotSwitched => "slot_switched",
            Self::Repointed => "repointed",
            Self::Paired => "paired",
            Self::TailTaken => "tail_taken",
            Self::TailLost => "tail_lost",
        }
    }
}

/// A completed phase and its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PhaseTime {
    /// The phase.
    pub phase: Phase,
    /// Milliseconds since the last sign of life of the old primary.
    pub ms: u64,
}

/// The report of one failover or switchover.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailoverReport {
    /// The facts at the time of the decision.
    #[serde(flatten)]
    pub start: FailoverStart,
    /// Unix milliseconds of the last sign of life of the old primary.
    pub lost_at_ms: u64,
    /// `lost_at_ms` in RFC 3339.
    pub started_at: String,
    /// Phases reached so far.
    pub phases: Vec<PhaseTime>,
    /// Whether `-rw` had pointed at the old primary.
    pub rw_affected: bool,
    /// Milliseconds until the operator had pointed `-rw` at another master. Clients wait longer.
    #[serde(flatten, with = "crate::earlier::rw_switch_ms")]
    pub rw_switch_ms: Option<u64>,
    /// Number of records that the new primary collected from other instances.
    pub collected_records: Option<u64>,
    /// Whether the resource has only one group, so that there is no Service of a group and no other master.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_single: bool,
    /// Whether all phases are complete.
    pub closed: bool,
}

impl FailoverReport {
    /// Opens the report of a decision taken at `now_ms`.
    pub fn open(start: FailoverStart, rw_affected: bool, now_ms: u64) -> Self {
        let lost_at_ms = now_ms.saturating_sub(start.lost_ms_ago);
        let mut report = Self {
            start,
            lost_at_ms,
            started_at: rfc3339(lost_at_ms),
            phases: Vec::new(),
            rw_affected,
            rw_switch_ms: None,
            collected_records: None,
            is_single: false,
            closed: false,
        };
        match report.start.outage_ms {
            // The voters have detected the failure, and were done before the operator looked.
            Some(outage_ms) => report.mark(Phase::Promoted, lost_at_ms.saturating_add(outage_ms)),
            None => report.mark(Phase::Detected, now_ms),
        };
        report
    }

    /// Records that `phase` is complete. Returns `false` if that was already known.
    pub fn mark(&mut self, phase: Phase, now_ms: u64) -> bool {
        if self.is_past(phase) {
            return false;
        }
        let ms = now_ms.saturating_sub(self.lost_at_ms);
        self.phases.push(PhaseTime { phase, ms });
        if phase == Phase::RwSwitched && self.rw_affected {
            self.rw_switch_ms = Some(ms);
        }
        true
    }

    /// Marks the phases that are currently complete, and closes the report after the last one. Returns whether the
    /// report changed.
    pub fn advance(&mut self, holds: &[Phase], now_ms: u64) -> bool {
        let mut has_changed = self.revert_rw_switch(holds);
        for phase in holds {
            has_changed |= self.mark(*phase, now_ms);
        }
        let all = [
            Phase::RwSwitched,
            Phase::Promoted,
            Phase::SlotSwitched,
            Phase::Repointed,
            Phase::Paired,
        ];
        let is_back = [Phase::TailTaken, Phase::TailLost]
            .iter()
            .any(|phase| self.reached(*phase).is_some());
        let restored = is_back && all.iter().all(|phase| self.is_past(*phase));
        if restored && !self.closed {
            self.closed = true;
            has_changed = true;
        }
        has_changed
    }

    /// Reverts `RwSwitched` if `-rw` has moved to a master that failed at the same time, because clients still wait.
    fn revert_rw_switch(&mut self, holds: &[Phase]) -> bool {
        let is_lost_again = self.rw_switch_ms.is_some() && !holds.contains(&Phase::RwSwitched);
        if is_lost_again {
            self.phases.retain(|time| time.phase != Phase::RwSwitched);
            self.rw_switch_ms = None;
        }
        is_lost_again
    }

    /// Whether a primary was lost, as opposed to a switchover or a restart.
    pub fn is_failure(&self) -> bool {
        self.start.kind == FailoverKind::Failover
    }

    /// Whether clients are served again: the group has a primary, and `-rw` a target.
    pub fn is_served(&self) -> bool {
        [Phase::Promoted, Phase::SlotSwitched, Phase::RwSwitched]
            .iter()
            .all(|phase| self.is_past(*phase))
    }

    /// Whether a phase is complete, or does not exist in this resource.
    fn is_past(&self, phase: Phase) -> bool {
        self.reached(phase).is_some()
            || (self.is_single && matches!(phase, Phase::SlotSwitched | Phase::Paired))
    }

    /// Returns the milliseconds from the failure to the completion of `phase`.
    pub fn reached(&self, phase: Phase) -> Option<u64> {
        self.phases
            .iter()
            .find(|time| time.phase == phase)
            .map(|time| time.ms)
    }

    /// Describes the failover and its outcome in one line.
    pub fn headline(&self) -> String {
        let start = &self.start;
        let (slot, new, epoch) = (&start.group, &start.new, start.epoch);
        let old = start
            .old
            .as_ref()
            .map_or("an unknown instance", InstanceName::as_str);
        let why = start
            .cause
            .as_ref()
            .map_or_else(|| "restarted".to_string(), Cause::to_string);
        let mut text = match start.kind {
            FailoverKind::First => {
                format!("{new} is the first primary of group {slot}, epoch {epoch}.")
            }
            FailoverKind::Failover if start.old.as_ref() != Some(new) => {
                format!(
                    "{new} replaces {old} as the primary of group {slot}, epoch {epoch}. Cause: {why}."
                )
            }
            FailoverKind::Switchover => {
                format!(
                    "Switchover of group {slot} from {old} to {new}, epoch {epoch}. Cause: {why}."
                )
            }
            FailoverKind::Resume | FailoverKind::Failover => {
                format!("{new} is the primary of group {slot} again, epoch {epoch}. Cause: {why}.")
            }
        };
        if let Some(ms) = start.outage_ms {
            let _ = write!(text, " The voters elected it after {ms} ms without writes.");
        }
        for sentence in self.outcome() {
            let _ = write!(text, " {sentence}");
        }
        text
    }

    /// Returns the last sentences of the headline, which change as the failover proceeds.
    pub fn outcome(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        if let Some(ms) = self.rw_switch_ms {
            sentences.push(format!(
                "The operator switched -rw after {ms} ms; clients need more time to reconnect."
            ));
        }
        if let Some(ms) = self.reached(Phase::SlotSwitched) {
            sentences.push(format!(
                "The Service of the group was switched after {ms} ms."
            ));
        }
        sentences.extend(self.missing());
        sentences
    }

    /// Describes which writes of the old primary may be missing; returns `None` if none were at risk.
    pub fn missing(&self) -> Option<String> {
        let Loss {
            known_missing_records,
            unseen_ms,
        } = self.start.loss;
        let since = rfc3339(self.lost_at_ms.saturating_sub(unseen_ms));
        if self.start.cause == Some(Cause::VolumesLost) {
            return Some(match unseen_ms {
                0 => "Writes that no other master had received are lost.".to_owned(),
                _ => format!("Writes since {since} may be lost."),
            });
        }
        let old = self.start.old.as_ref()?;
        if self.start.kind != FailoverKind::Failover || self.start.loss == Loss::default() {
            return None;
        }
        if self.reached(Phase::TailTaken).is_some() {
            // An operator that never reached the old primary cannot tell whether it still has the same volume.
            let sure = self.start.old_instance_id.as_ref();
            let sure = sure.map_or("", |_| "Nothing is missing: ");
            return Some(format!("{sure}the last writes of {old} were merged."));
        }
        // A primary that is only silent may go on taking writes, for as long as any client reaches it.
        let period = if self.start.cause.as_ref().is_some_and(Cause::is_silence) {
            format!("since {since}")
        } else {
            format!("of the last {unseen_ms} ms")
        };
        let what = match known_missing_records {
            0 => format!("Writes {period}"),
            1 => format!("1 record and writes {period}"),
            records => format!("{records} records and writes {period}"),
        };
        Some(if self.reached(Phase::TailLost).is_some() {
            format!("{what} may be lost: {old} came back without its volume.")
        } else {
            format!("{what} may be missing until the volume of {old} is back.")
        })
    }

    /// Returns the summary for the status. `report` is the location of the full report.
    pub fn summary(&self, report: &str) -> FailoverSummary {
        let start = &self.start;
        FailoverSummary {
            slot: start.group.to_string(),
            cause: start
                .cause
                .as_ref()
                .map_or_else(|| "restarted".into(), Cause::to_string),
            from: start
                .old
                .as_ref()
                .map_or_else(String::new, InstanceName::to_string),
            to: start.new.to_string(),
            epoch: start.epoch.0,
            started_at: self.started_at.clone(),
            outage_ms: start.outage_ms,
            rw_switch_ms: self.rw_switch_ms,
            total_ms: self.closed.then(|| {
                self.phases
                    .iter()
                    .map(|time| time.ms)
                    .max()
                    .unwrap_or_default()
            }),
            missing: self.missing().unwrap_or_default(),
            report: report.into(),
        }
    }
}

/// Returns the phases of a failover that are complete, according to a plan and the current Service targets.
pub fn completed_phases(
    start: &FailoverStart,
    groups: &[GroupPlan],
    resource: &ResourceName,
    services: &BTreeMap<ServiceName, Vec<InstanceName>>,
) -> Vec<Phase> {
    let mut phases = Vec::new();
    let Some(group) = groups.iter().find(|group| group.group == start.group) else {
        return phases;
    };
    let of = |suffix: &str| services.get(&resource.service(suffix));
    let first = |suffix: &str| of(suffix).and_then(|targets| targets.first());
    let serves = |name: &InstanceName| {
        groups
            .iter()
            .any(|group| group.state.serving() == Some(name))
    };
    if first(SUFFIX_RW).is_some_and(serves) {
        phases.push(Phase::RwSwitched);
    }
    let is_open = matches!(
        &group.state,
        State::Serving { primary, epoch } if *primary == start.new && *epoch == start.epoch
    );
    if !is_open {
        return phases;
    }
    phases.push(Phase::Promoted);
    // A group without clients has no Service.
    let suffix = start.group.as_str();
    if of(suffix).is_none() || first(suffix) == Some(&start.new) {
        phases.push(Phase::SlotSwitched);
    }
    if group.not_following.is_empty() {
        phases.push(Phase::Repointed);
    }
    if groups.iter().all(|group| group.paired) {
        phases.push(Phase::Paired);
    }
    match &start.old {
        Some(old) if *old != start.new => {
            let id = group.merged.get(old);
            phases.extend(id.map(|id| match &start.old_instance_id {
                Some(old) if old != id => Phase::TailLost,
                _ => Phase::TailTaken,
            }));
        }
        _ => phases.push(Phase::TailTaken),
    }
    phases
}
