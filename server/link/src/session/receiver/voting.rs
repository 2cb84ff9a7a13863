//! The receiver's part in quorum mode: which sources it accepts, the records that it discards, and its votes.

use super::error::ReceiveError;
use crate::Rule;
use crate::clock::Now;
use crate::message::{FullMode, Hello, Lead, Message, Refusal, RefuseCode, Verdict, Welcome};
use crate::quorum::Quorum;
use crate::session::endpoint::Endpoint;
use crate::session::handshake::Held;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tandem_merge::VersionVector;
use tandem_proto::status::quorum::Term;
use tandem_store::{Database, Store};

/// Largest number of batches that wait for the commit point. Beyond it, the two newest are merged.
const BATCHES_MAX: usize = 4_096;

/// The state of a link to a leader.
#[derive(Debug, Default)]
pub(super) struct Voting {
    /// The time in the latest beacon that has no vote yet.
    beacon_ms: Option<u64>,
    /// Whether the leader counts only synced records.
    pub(super) is_durable: bool,
    has_voted: bool,
    /// For each database, the batches that are not committed: their ends in the leader's log and in the local one.
    batches: BTreeMap<u32, VecDeque<(u64, u64)>>,
}

impl Voting {
    pub(super) fn beacon(&mut self, sent_ms: u64, is_voter: bool, is_durable: bool) {
        self.beacon_ms = is_voter.then_some(sent_ms);
        self.is_durable = is_durable;
    }

    pub(super) fn is_asked(&self) -> bool {
        self.beacon_ms.is_some()
    }

    /// Answers the latest beacon. The replica must have caught up.
    pub(super) fn vote(
        &mut self,
        quorum: &Quorum,
        store: &Store,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<(), ReceiveError> {
        if let Some(asked_ms) = self.beacon_ms.take() {
            let is_durable = self.is_durable;
            quorum.vote(store, (!self.has_voted, is_durable), now.uptime_ms)?;
            self.has_voted = true;
            Message::Vote {
                asked_ms,
                is_durable,
            }
            .encode(out);
        }
        Ok(())
    }

    /// Maps `source_lsn` in the leader's log to the current end of the local log, for `committed`. Records that were
    /// here before the link or its full resync are covered too: the leader sends no commit point that excludes them.
    pub(super) fn received(&mut self, database: &Database, source_lsn: u64) {
        let batches = self.batches.entry(database.number).or_default();
        let local_lsn = database.last_record();
        if batches.back().is_some_and(|(_, last)| *last == local_lsn) {
            return;
        }
        if batches.len() >= BATCHES_MAX {
            batches.pop_back();
        }
        batches.push_back((source_lsn, local_lsn));
    }

    /// Translates the leader's commit point to the local log. Returns whether that has moved.
    pub(super) fn committed(&mut self, database: &Database, source_lsn: u64) -> bool {
        let batches = self.batches.entry(database.number).or_default();
        let reached = std::iter::from_fn(|| batches.pop_front_if(|(end, _)| *end <= source_lsn));
        reached
            .last()
            .is_some_and(|(_, lsn)| database.commit_up_to(lsn))
    }
}

/// Checks the source of a replica, and enters or leaves quorum mode with it.
pub(super) fn join(
    store: &Store,
    endpoint: &Endpoint,
    (hello, welcome): (&Hello, &Welcome),
) -> Result<Option<Voting>, ReceiveError> {
    let quorum = &endpoint.quorum;
    let verdicts = || welcome.databases.iter().map(|answer| &answer.verdict);
    let is_replaced = verdicts().any(|it| *it == Verdict::Full(FullMode::Overwrite));
    let is_same_group =
        (&hello.cluster_id, hello.server_id) == (&welcome.cluster_id, welcome.server_id);
    if is_replaced && hello.by_hand && !is_same_group {
        quorum.leave(store)?;
    }
    let foreign = verdicts().find_map(|verdict| match verdict {
        Verdict::Refused(refusal) if refusal.code == RefuseCode::Foreign => Some(refusal),
        _ => None,
    });
    let promised = quorum.promised();
    match (welcome.lead, foreign) {
        (Lead::Unknown | Lead::Member | Lead::Async { .. }, _) if promised == Term::default() => {}
        (_, Some(refusal)) => return Err(refusal.clone().into()),
        (Lead::Quorum(term), None) => {
            let may_discard =
                quorum.is_member() && !quorum.is_founding() && !quorum.omits(Rule::Discard);
            if !is_replaced && !may_discard && !ahead(store, welcome).is_empty() {
                let text = "handover first: the primary has to merge writes that were acknowledged in Async mode";
                return Err(Refusal::new(RefuseCode::HandoverFirst, text).into());
            }
            quorum.follow(store, term, &welcome.instance_id)?;
            if !is_replaced {
                let discard = || discard_tails(store, endpoint, welcome, term);
                quorum
                    .exclusively(term, discard)
                    .ok_or(ReceiveError::Fenced)??;
            }
            return Ok(Some(Voting::default()));
        }
        (Lead::Async { epoch }, None) if epoch > promised.epoch => quorum.leave(store)?,
        _ => return Err(ReceiveError::NotLeader(promised)),
    }
    Ok(None)
}

/// Returns the databases with records that the source lacks, each with the source's vector by local indexes.
fn ahead<'s>(store: &'s Store, welcome: &Welcome) -> Vec<(&'s Arc<Database>, VersionVector)> {
    let compare = |database: &'s Arc<Database>| {
        let commit = database.commit();
        let answer = welcome
            .databases
            .iter()
            .find(|it| it.number == database.number);
        let kept = match answer {
            None => VersionVector::new(),
            Some(it) if matches!(&it.verdict, Verdict::Refused(why) if why.code == RefuseCode::Database) =>
            {
                return None;
            }
            Some(it) => Held::new(&it.origins, &it.vv, &commit.history.origins).vv,
        };
        (!commit.history.vv.reached_by(&kept)).then_some((database, kept))
    };
    store.opened().filter_map(compare).collect()
}

/// Discards the records that the leader lacks. They were never committed, or its promotion would have collected them.
/// Fails if there were any, because the handshake has described the old state.
fn discard_tails(
    store: &Store,
    endpoint: &Endpoint,
    welcome: &Welcome,
    term: Term,
) -> Result<(), ReceiveError> {
    let tails = ahead(store, welcome);
    if tails.is_empty() {
        return Ok(());
    }
    if endpoint.quorum.synced() == term {
        let text = "the primary has lost records of its own term, which this replica has; promote a replica";
        return Err(Refusal::new(RefuseCode::Hole, text).into());
    }
    let mut needs_resync = false;
    for (database, kept) in tails {
        // A paused full resync would prevent the rewind.
        drop(endpoint.paused.take_if(database.number, |_| true));
        needs_resync |= !database.rewind(&kept).unwrap_or_else(|error| {
            let error = &error as &dyn std::error::Error;
            tracing::warn!(error, database = database.number, "failed to rewind");
            false
        });
    }
    endpoint.quorum.begin_generation();
    endpoint.begin_run();
    Err(ReceiveError::Diverged { needs_resync })
}
