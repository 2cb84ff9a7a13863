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
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;
use tandem_proto::status::quorum::Term;
use tandem_store::{Database, Lsn, Store};

/// Largest number of batches that wait for the commit point. Beyond it, the two newest are merged.
const BATCHES_MAX: usize = 4_096;

/// The end of a batch of records in the leader's log and in the local one.
#[derive(Debug)]
struct BatchEnd {
    source_lsn: Lsn,
    local_lsn: Lsn,
}

/// The state of a link to a leader.
#[derive(Debug, Default)]
pub(super) struct Voting {
    /// The time in the latest beacon that has no vote yet.
    beacon_ms: Option<u64>,
    /// Whether the leader counts only synced records.
    pub(super) is_durable: bool,
    /// Whether the last vote has said that only the synced records of this voter count.
    pub(super) has_voted_durable: bool,
    pub(super) has_voted: bool,
    /// For each database, the batches that are not committed, oldest first.
    batches: BTreeMap<StoredDatabase, VecDeque<BatchEnd>>,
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
            let is_durable = quorum.vote(store, self.is_durable, now.uptime_ms)?;
            (self.has_voted, self.has_voted_durable) = (true, is_durable);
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
    pub(super) fn received(&mut self, database: &Database, source_lsn: Lsn) {
        let batches = self.batches.entry(database.number).or_default();
        let local_lsn = database.last_record();
        if batches
            .back()
            .is_some_and(|last| last.local_lsn == local_lsn)
        {
            return;
        }
        if batches.len() >= BATCHES_MAX {
            batches.pop_back();
        }
        batches.push_back(BatchEnd {
            source_lsn,
            local_lsn,
        });
    }

    /// Translates the leader's commit point to the local log. Returns whether that has moved.
    pub(super) fn committed(&mut self, database: &Database, source_lsn: Lsn) -> bool {
        let batches = self.batches.entry(database.number).or_default();
        let mut reached = None;
        while let Some(batch) = batches.pop_front_if(|batch| batch.source_lsn <= source_lsn) {
            reached = Some(batch.local_lsn);
        }
        let Some(local_lsn) = reached else {
            return false;
        };
        database.commit_up_to(local_lsn)
    }
}

/// Checks the source of a replica, and enters or leaves quorum mode with it.
pub(super) fn join(
    store: &Store,
    endpoint: &Endpoint,
    hello: &Hello,
    welcome: &Welcome,
) -> Result<Option<Voting>, ReceiveError> {
    assert_eq!(hello.kind, LinkKind::Replica, "only a replica votes");
    let quorum = &endpoint.quorum;

    // An administrator has moved the instance to another group, where its promises mean nothing.
    let is_same_group =
        hello.cluster_id == welcome.cluster_id && hello.server_id == welcome.server_id;
    if replaces_data(welcome) && hello.by_hand && !is_same_group {
        quorum.leave_group(store)?;
    }

    let promised = quorum.promised();
    if promised == Term::default() && !matches!(welcome.lead, Lead::Quorum(_)) {
        return Ok(None);
    }

    // The terms and epochs of another data set must not change the promises of this instance.
    for answer in &welcome.databases {
        if let Verdict::Refused(refusal) = &answer.verdict
            && refusal.code == RefuseCode::Foreign
        {
            return Err(refusal.clone().into());
        }
    }

    match welcome.lead {
        Lead::Quorum(term) => {
            follow(store, endpoint, welcome, term)?;
            Ok(Some(Voting::default()))
        }
        // The group has returned to Async mode. Only a later epoch releases a voter from its promise.
        Lead::Async { epoch } if epoch > promised.epoch => {
            quorum.dissolve(epoch)?;
            quorum.leave(store)?;
            Ok(None)
        }
        _ => Err(ReceiveError::NotLeader(promised)),
    }
}

/// Whether the link begins with a full resync that overwrites the data of this instance.
fn replaces_data(welcome: &Welcome) -> bool {
    let overwrite = Verdict::Full(FullMode::Overwrite);
    welcome.databases.iter().any(|it| it.verdict == overwrite)
}

/// Promises the term of a leader, and discards the records that it lacks.
///
/// Records from Async mode were acknowledged without a majority, and must not be discarded. An instance with such
/// records hands them over before it promises, because the leader merges no records of a member.
fn follow(
    store: &Store,
    endpoint: &Endpoint,
    welcome: &Welcome,
    term: Term,
) -> Result<(), ReceiveError> {
    let quorum = &endpoint.quorum;
    let is_replaced = replaces_data(welcome);
    let may_discard = quorum.is_member() && !quorum.is_founding() && !quorum.omits(Rule::Discard);
    if !is_replaced && !may_discard && !ahead(store, welcome).is_empty() {
        let text =
            "handover first: the primary has to merge writes that were acknowledged in Async mode";
        return Err(Refusal::new(RefuseCode::HandoverFirst, text).into());
    }
    quorum.follow(store, term, &welcome.instance_id)?;
    if is_replaced {
        return Ok(());
    }
    let discarded = quorum.exclusively(term, || discard_tails(store, endpoint, welcome, term));
    discarded.ok_or(ReceiveError::Fenced)?
}

/// Returns the databases with records that the source lacks, each with the source's vector by local indexes.
fn ahead<'s>(store: &'s Store, welcome: &Welcome) -> Vec<(&'s Arc<Database>, VersionVector)> {
    let mut tails = Vec::new();
    for database in store.opened() {
        let answer = welcome
            .databases
            .iter()
            .find(|it| it.number == database.number);
        if let Some(answer) = answer
            && let Verdict::Refused(refusal) = &answer.verdict
            && refusal.code == RefuseCode::Database
        {
            continue;
        }
        let commit = database.commit();
        let kept = match answer {
            Some(answer) => Held::new(&answer.origins, &answer.vv, &commit.history.origins).vv,
            None => VersionVector::new(),
        };
        if !commit.history.vv.reached_by(&kept) {
            tails.push((database, kept));
        }
    }
    tails
}

/// Discards the records that the leader lacks. They were never committed, or its promotion would have collected them.
/// Fails if there were any, because the handshake has described the old state.
fn discard_tails(
    store: &Store,
    endpoint: &Endpoint,
    welcome: &Welcome,
    term: Term,
) -> Result<(), ReceiveError> {
    let promised = endpoint.quorum.promised();
    assert_eq!(
        promised, term,
        "records are discarded only for the promised leader"
    );
    let tails = ahead(store, welcome);
    if tails.is_empty() {
        return Ok(());
    }
    // A voter that is synced in this term has only records that the leader had too. They may be committed.
    if endpoint.quorum.synced() == term {
        let text = "the primary has lost records of its own term, which this replica has; promote a replica";
        return Err(Refusal::new(RefuseCode::Hole, text).into());
    }
    let mut needs_resync = false;
    for (database, kept) in tails {
        // A paused full resync or a merge would prevent the rewind.
        drop(endpoint.paused.take_if(database.number, |_| true));
        endpoint.merges.cancel(database.number);
        match database.rewind(&kept) {
            Ok(is_rewound) => needs_resync |= !is_rewound,
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, database = database.number.0, "failed to rewind");
                needs_resync = true;
            }
        }
    }
    // Waiting replies may show the discarded records, and earlier ballots vouch for them. Both are void now.
    endpoint.quorum.begin_generation();
    endpoint.begin_run();
    Err(ReceiveError::Diverged { needs_resync })
}
