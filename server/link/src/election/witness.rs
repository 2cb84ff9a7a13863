//! Notices a volume that has gone back in time, as after the restore of a snapshot.
//!
//! Each instance keeps the milestones of the others, and returns them in its notices. The owner compares those of its
//! earlier processes with the state in which it has started. A delayed message holds a lower milestone, and a crash
//! loses nothing below one, so neither raises an alarm.

use super::facts::{Facts, LogEnd};
use super::memory::add_milestone;
use crate::Rule;
use crate::run::is_same_process;
use crate::session::hearing::Stage;
use crate::session::milestone::{Extent, Milestone};
use std::collections::BTreeMap;
use tandem_proto::status::quorum::Term;
use tandem_proto::{InstanceId, StoredDatabase};

/// Number of instances above which those that have left the group are forgotten.
const INSTANCES_KEPT: usize = 8;

/// The durable records of one database, and a sample that waits for the next sync.
#[derive(Debug, Default)]
struct Sample {
    durable: Option<Extent>,
    pending: Option<LogEnd>,
}

#[derive(Debug)]
pub(super) struct Witness {
    boot: Facts,
    /// The milestones of other instances, oldest first.
    pub(super) milestones: BTreeMap<InstanceId, Vec<Milestone>>,
    /// Whether they have changed by more than a routine count of records since they were stored.
    pub(super) has_news: bool,
    samples: BTreeMap<StoredDatabase, Sample>,
    /// The run and the synced term of the samples. Records may be discarded when either changes.
    sampled: (u64, Term),
    /// The latest term for which the standing is right again, because this process has caught up or stored its doubt.
    mended: Term,
    /// The promise to renew, until the doubt is stored.
    pub(super) doubt: Option<(Term, InstanceId)>,
    /// The first proof that this volume has gone back.
    pub(super) evidence: Option<String>,
}

impl Witness {
    pub(super) fn new(boot: &Facts, milestones: BTreeMap<InstanceId, Vec<Milestone>>) -> Self {
        Self {
            boot: boot.clone(),
            milestones,
            has_news: false,
            samples: BTreeMap::new(),
            sampled: Default::default(),
            mended: Term::default(),
            doubt: None,
            evidence: None,
        }
    }

    pub(super) fn observe(&mut self, facts: &Facts) {
        for (id, milestone) in facts.hearing.take_milestones() {
            self.keep(&id, milestone);
        }
        if self.milestones.len() > INSTANCES_KEPT {
            self.milestones.retain(|id, _| facts.others.contains(id));
        }
        if facts.office.is_some() || facts.link.is_some_and(|it| it.stage == Stage::Voting) {
            self.note_mended(facts.ballot.synced);
        }

        let sampled = (facts.ballot.run, facts.ballot.synced);
        if self.sampled != sampled || !facts.ballot.is_complete {
            self.sampled = sampled;
            self.samples.clear();
        }
        for log in &facts.logs {
            let sample = self.samples.entry(log.extent.database).or_default();
            let pending = sample.pending.unwrap_or(*log);
            sample.pending = Some(pending);
            if pending.head <= log.durable {
                sample.durable = Some(pending.extent);
                sample.pending = None;
            }
        }
    }

    pub(super) fn note_mended(&mut self, term: Term) {
        self.mended = self.mended.max(term);
        self.doubt.take_if(|(promised, _)| *promised <= term);
    }

    pub(super) fn own_milestone(&self, facts: &Facts) -> Milestone {
        Milestone {
            run: facts.ballot.run,
            promised: facts.promised,
            promised_to: facts.promised_to.clone(),
            synced: facts.ballot.synced,
            stamp: facts.stamp(),
            extents: self.samples.values().filter_map(|it| it.durable).collect(),
            is_durable: true,
        }
    }

    /// Keeps the milestone of another instance.
    pub(super) fn keep(&mut self, id: &InstanceId, new: Milestone) {
        if new.promised == Term::default() {
            return;
        }
        let kept = self.milestones.entry(id.clone()).or_default();
        self.has_news |= add_milestone(kept, new);
    }

    /// Compares this volume with the milestones that the instance `by` has kept of it.
    pub(super) fn examine(&mut self, facts: &Facts, by: &InstanceId, testimony: &[Milestone]) {
        if facts.omits(Rule::Restored) {
            return;
        }
        for milestone in testimony {
            let Some(loss) = shortfall(&self.boot, milestone) else {
                continue;
            };
            if self.evidence.is_none() {
                let evidence = format!("instance {by} knows that this volume had {loss}");
                tracing::warn!(
                    evidence,
                    "the volume is older than it was, as if restored from a snapshot; this instance vouches for no \
                     writes until it has caught up"
                );
                self.evidence = Some(evidence);
            }
            if milestone.promised > self.mended {
                let promise = (milestone.promised, milestone.promised_to.clone());
                self.doubt = self.doubt.take().max(Some(promise));
            }
        }
    }
}

/// Describes the part of a milestone that the volume lacked when the process started.
fn shortfall(boot: &Facts, milestone: &Milestone) -> Option<String> {
    let ballot = &boot.ballot;
    let has_left_quorum_mode = !boot.has_promised() && boot.epoch >= milestone.promised.epoch;
    if has_left_quorum_mode
        || boot.promised > milestone.promised
        || is_same_process(ballot.run, milestone.run)
    {
        return None;
    }
    if boot.promised < milestone.promised {
        return Some(format!("promised term {}", milestone.promised));
    }
    if ballot.synced < milestone.synced {
        return Some(format!("caught up in term {}", milestone.synced));
    }
    // An earlier release drops the charter, so a missing one proves nothing.
    if boot.charter().is_some() && boot.stamp() < milestone.stamp {
        return Some(format!("stored charter {}", milestone.stamp));
    }

    // A voter discards records before it has caught up in a term, and never afterwards.
    let is_in_step = milestone.synced == milestone.promised;
    let has_crashed = ballot.is_doubtful && !boot.is_copy;
    let knows_of_loss = !ballot.is_complete || (has_crashed && !milestone.is_durable);
    if !is_in_step || knows_of_loss {
        return None;
    }
    milestone.extents.iter().find_map(|had| {
        if boot.busy.contains(&had.database) {
            return None;
        }
        let mut extents = boot.logs.iter().map(|it| it.extent);
        let records = match extents.find(|it| it.database == had.database) {
            Some(found) if found.stay == had.stay => found.records,
            None if had.stay == 0 && !boot.is_partitioned => 0,
            // The partition has moved since.
            _ => return None,
        };
        let missing = had.records.saturating_sub(records);
        (missing > 0).then(|| format!("{missing} more records in database {}", had.database))
    })
}
