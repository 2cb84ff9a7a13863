//! The quorum state of one instance, which its links, its workers and its commands share.

use super::standing::{Standing, StandingFile};
use super::tally::Tally;
use crate::Rule;
use crate::message::{Lead, Welcome};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use tandem_lock::{Mutex, RwLock, RwLockReadGuard, order};
use tandem_proto::status::quorum::{Ballot, QuorumStatus, Term, Voters};
use tandem_store::Store;

/// Interval at which the leader asks its voters to renew its lease.
pub const BEACON_PERIOD_MS: u64 = 50;
/// Length of the lease that a vote grants. A new leader waits for its end.
pub const LEASE_MS: u64 = 300;
/// Time after its last vote for which a voter is reported as in sync.
const IN_SYNC_MS: u64 = 1_000;

/// Reason why a promise or a change was refused. The text is the complete error reply.
#[derive(Debug, thiserror::Error)]
pub enum QuorumError {
    /// The instance has promised a later term, or this one to another candidate.
    #[error("STALE term {asked} is over: this instance has promised term {promised} to {to}")]
    Stale {
        /// Term of the request.
        asked: Term,
        /// Term of the promise.
        promised: Term,
        /// Instance id of its candidate.
        to: String,
    },
    /// The instance does not lead this epoch.
    #[error("STALE this instance is not the primary of epoch {0} in quorum mode")]
    NotLeader(u64),
    /// The command names an older `Voters::version` than the one that the instance has stored for this epoch.
    #[error("ERR version {0} of the voters is outdated")]
    OldVoters(u64),
    /// With fewer than two voters, the leader would commit on its own.
    #[error("ERR a quorum needs at least two voters")]
    TooFewVoters,
    /// The state could not be stored.
    #[error("ERR failed to store quorum.json: {0}")]
    Persist(#[from] io::Error),
}

/// The decision of a primary about a new command that reads or writes data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gate {
    /// It runs the command.
    Open,
    /// The command waits for a majority.
    Waiting,
    /// It refuses the command.
    Shut,
}

/// The quorum state of one instance. The default is that of an instance that never enters quorum mode.
///
/// Lock order: `fence`, `storing`, then any one of the others.
#[derive(Debug, Default)]
pub struct Quorum {
    pub(super) id: String,
    pub(super) boot_id: String,
    file: Option<StandingFile>,
    standing: Mutex<Standing, order::Innermost>,
    /// Held while the file is written, so that `standing` stays readable.
    storing: Mutex<(), order::Standing>,
    /// Links of the group apply each message under the read lock, and a promise takes the write lock. So a ballot
    /// covers every record that its voter has acknowledged or will acknowledge in an earlier term.
    pub(super) fence: RwLock<(), order::Fence>,
    /// Instance id of the leader that has a lease from this instance, and the end of the lease.
    granted: Mutex<(String, u64)>,
    /// Ids of the voters whose records this candidate fetches. Every change of `standing` clears it.
    sources: Mutex<Vec<String>>,
    /// Present on the leader.
    pub(super) tally: Mutex<Option<Tally>>,
    is_member: AtomicBool,
    /// Whether `appendfsync` is `always`.
    pub(super) is_durable: AtomicBool,
    generation: AtomicU64,
    /// End of the leader's lease; `u64::MAX` on other instances, whose reads may be stale.
    pub(super) lease_until_ms: AtomicU64,
    /// When a majority was last heard, or when the instance began to wait for one.
    pub(super) heard_ms: AtomicU64,
    /// When a majority last made progress with the leader's records, even if it could not vote meanwhile.
    pub(super) progress_ms: AtomicU64,
    omitted: Option<Rule>,
}

impl Quorum {
    /// Loads the state of the instance with this id. `boot_id` changes when its machine restarts.
    pub fn open(
        file: StandingFile,
        store: &Store,
        (id, boot_id): (String, String),
        now_ms: u64,
    ) -> io::Result<Self> {
        let mut standing = file.load()?;
        let has_rebooted = |known: &String| *known != boot_id || boot_id.is_empty();
        standing.is_doubtful |= standing.unsynced_boot.as_ref().is_some_and(has_rebooted);
        store.track_commits(standing.is_member);
        // The previous process may have granted a lease just before it ended.
        let granted_until_ms = if standing.is_member {
            now_ms + LEASE_MS
        } else {
            0
        };
        Ok(Self {
            id,
            boot_id,
            file: Some(file),
            granted: Mutex::new((String::new(), granted_until_ms)),
            is_member: standing.is_member.into(),
            standing: Mutex::new(standing),
            lease_until_ms: u64::MAX.into(),
            heard_ms: now_ms.into(),
            ..Self::default()
        })
    }

    /// Disables a safety rule, so that a test can show that it is needed. Has no effect without debug assertions.
    #[must_use]
    pub fn without(self, omitted: Option<Rule>) -> Self {
        Self { omitted, ..self }
    }

    /// Whether a test has disabled this rule.
    #[inline]
    pub fn omits(&self, rule: Rule) -> bool {
        cfg!(debug_assertions) && self.omitted == Some(rule)
    }

    /// Whether the instance is in quorum mode.
    #[inline]
    pub fn is_member(&self) -> bool {
        self.is_member.load(SeqCst)
    }

    /// Whether the instance entered quorum mode as the leader, and no majority has voted for it yet.
    pub(crate) fn is_founding(&self) -> bool {
        self.standing.lock().is_founding
    }

    /// Returns the latest promised term; the default if there is none.
    pub fn promised(&self) -> Term {
        self.standing.lock().promised
    }

    pub(crate) fn synced(&self) -> Term {
        self.standing.lock().synced
    }

    /// Returns the term that this instance leads.
    pub fn leading(&self) -> Option<Term> {
        self.tally.lock().as_ref().map(|tally| tally.term)
    }

    /// Returns the voters with which this instance led before, unless it has promised to another one since.
    pub fn former_voters(&self) -> Option<Voters> {
        self.standing.lock().voters.clone()
    }

    /// Returns what the instance says about itself in a welcome. `writer_epoch` is its epoch if it accepts writes.
    pub fn lead_of(&self, writer_epoch: Option<u64>) -> Lead {
        match (self.leading(), writer_epoch) {
            (Some(term), _) => Lead::Quorum(term),
            _ if self.is_founding() => Lead::Unknown,
            _ if self.is_member() => Lead::Member,
            (None, Some(epoch)) => Lead::Async { epoch },
            (None, None) => Lead::Unknown,
        }
    }

    /// Returns a number that changes whenever replies that were computed before must no longer be sent.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.generation.load(SeqCst)
    }

    pub(crate) fn begin_generation(&self) {
        self.generation.fetch_add(1, SeqCst);
    }

    pub(super) fn lease_until_ms(&self) -> u64 {
        self.lease_until_ms.load(SeqCst)
    }

    /// Whether a majority has voted for this leader, so that no later one can miss its records.
    pub fn is_established(&self) -> bool {
        (1..u64::MAX).contains(&self.lease_until_ms())
    }

    /// Decides about new commands on a primary. `is_writable` says whether it has an origin to write under.
    pub fn gate(&self, is_writable: bool, now_ms: u64, timeout_ms: u64) -> Gate {
        let silent_ms = now_ms.saturating_sub(self.heard_ms.load(SeqCst));
        let is_ready = is_writable && self.is_established();
        if is_ready && (silent_ms <= LEASE_MS || self.omits(Rule::Lease)) {
            Gate::Open
        } else if silent_ms.min(now_ms.saturating_sub(self.progress_ms())) <= timeout_ms {
            Gate::Waiting
        } else {
            Gate::Shut
        }
    }

    /// Returns when a majority last made progress with the leader's records. Timeouts count from then, so that a large
    /// record or a slow link is no failure.
    pub fn progress_ms(&self) -> u64 {
        self.progress_ms.load(SeqCst)
    }

    /// Writes the files again if they are damaged or missing.
    pub fn mend(&self) -> io::Result<()> {
        let _storing = self.storing.lock();
        let standing = self.standing.lock().clone();
        let file = self
            .file
            .as_ref()
            .filter(|_| standing != Standing::default());
        file.map_or(Ok(()), |file| file.mend(&standing))
    }

    /// Describes the instance.
    pub fn status(&self, now_ms: u64, timeout_ms: u64) -> QuorumStatus {
        let is_shut = self.gate(true, now_ms, timeout_ms) == Gate::Shut;
        let describe = |tally: &Tally| tally.status(now_ms.saturating_sub(IN_SYNC_MS), is_shut);
        let leader = self.tally.lock().as_ref().map(describe);
        let standing = self.standing.lock();
        QuorumStatus {
            promised: standing.promised,
            synced: standing.synced,
            is_doubtful: standing.is_doubtful,
            leader,
        }
    }

    /// Changes the standing. The change is stored before it is visible.
    pub(super) fn change(
        &self,
        change: impl FnOnce(&mut Standing) -> Result<(), QuorumError>,
    ) -> Result<(), QuorumError> {
        let _storing = self.storing.lock();
        let before = self.standing.lock().clone();
        let mut next = before.clone();
        change(&mut next)?;
        if next != before {
            assert!(next.synced <= next.promised, "a term is promised first");
            self.file.iter().try_for_each(|file| file.store(&next))?;
            self.sources.lock().clear();
            *self.standing.lock() = next;
        }
        Ok(())
    }

    pub(super) fn set_member(&self, store: &Store, is_member: bool) {
        store.track_commits(is_member);
        self.is_member.store(is_member, SeqCst);
    }

    /// Returns the term in which this instance can become the leader of an epoch.
    pub fn next_term(&self, epoch: u64) -> Term {
        let standing = self.standing.lock();
        let round = match standing.promised {
            term if term.epoch != epoch => 0,
            term => term.round + u64::from(standing.synced == term),
        };
        Term { epoch, round }
    }

    /// Checks whether [`seal`](Self::seal) would succeed, before a primary gives up its role for it.
    pub fn check_seal(&self, term: Term, candidate: &str) -> Result<(), QuorumError> {
        check_candidate(&self.standing.lock(), term, candidate)
    }

    /// Refuses all earlier terms from now on, durably. The instance must not accept writes any more. `is_complete` says
    /// whether its data is undamaged.
    pub fn seal(
        &self,
        store: &Store,
        (term, candidate): (Term, &str),
        is_complete: bool,
        now_ms: u64,
    ) -> Result<Ballot, QuorumError> {
        let _fence = self.fence.write();
        self.change(|standing| {
            check_candidate(standing, term, candidate)?;
            standing.promised = term;
            candidate.clone_into(&mut standing.promised_to);
            standing.voters.take_if(|_| candidate != self.id);
            Ok(())
        })?;
        if self.leading().is_some_and(|led| led < term) {
            self.resign();
        }
        let standing = self.standing.lock().clone();
        let (lease_holder, until_ms) = self.granted.lock().clone();
        Ok(Ballot {
            id: self.id.clone(),
            synced: standing.synced,
            is_doubtful: standing.is_doubtful,
            is_complete,
            has_records: store.opened().any(|it| it.last_record() > 0),
            lease_holder,
            run: 0,
            lease_left_ms: until_ms.saturating_sub(now_ms).min(LEASE_MS),
        })
    }

    /// Leaves quorum mode. The caller has stored an epoch above the promised one, or has joined another data set.
    pub fn leave(&self, store: &Store) -> Result<(), QuorumError> {
        if self.promised() == Term::default() {
            return Ok(());
        }
        let _fence = self.fence.write();
        self.resign();
        self.change(|standing| {
            *standing = Standing::default();
            Ok(())
        })?;
        // From now on every record counts as committed, also one that a resync will still discard.
        self.begin_generation();
        self.set_member(store, false);
        Ok(())
    }

    /// Notes that the logs are synced and the process ends, so that a restart of the machine loses nothing.
    pub fn close(&self) -> Result<(), QuorumError> {
        let _fence = self.fence.write();
        self.change(|standing| {
            standing.unsynced_boot = None;
            Ok(())
        })
    }

    /// Promises the term of a leader, before the first record of its link.
    pub(crate) fn follow(
        &self,
        store: &Store,
        term: Term,
        leader: &str,
    ) -> Result<(), QuorumError> {
        let _fence = self.fence.write();
        self.change(|standing| {
            if term < standing.promised || self.leading().is_some() {
                return Err(stale(standing, term));
            }
            (standing.promised, standing.is_member, standing.voters) = (term, true, None);
            standing.is_founding = false;
            leader.clone_into(&mut standing.promised_to);
            Ok(())
        })?;
        self.set_member(store, true);
        Ok(())
    }

    /// Runs `work` while no link of the group applies records, unless the term is over.
    pub(crate) fn exclusively<T>(&self, term: Term, work: impl FnOnce() -> T) -> Option<T> {
        let _fence = self.fence.write();
        (self.promised() == term).then(work)
    }

    /// Returns the promised term and the term that this instance leads. A link in the group ends when either changes.
    pub(crate) fn tenure(&self) -> (Term, Option<Term>) {
        (self.promised(), self.leading())
    }

    pub(super) fn set_sources(&self, ids: Vec<String>) {
        *self.sources.lock() = ids;
    }

    /// Whether a handover may bring the records of an instance. Those of another member count only if a promotion
    /// collects them. Those of others were acknowledged in Async mode, and the leader merges them.
    pub(crate) fn accepts_records_of(&self, source: &Welcome) -> bool {
        let is_member = matches!(source.lead, Lead::Member | Lead::Quorum(_));
        self.promised() == Term::default()
            || self.sources.lock().contains(&source.instance_id)
            || (self.leading().is_some() && (!is_member || self.omits(Rule::Discard)))
    }

    /// Keeps the instance from making a promise while a link applies a message.
    pub(crate) fn hold_promises(&self) -> RwLockReadGuard<'_, ()> {
        self.fence.read()
    }

    /// Records a vote for the leader of the promised term, under [`hold_promises`](Self::hold_promises). The instance
    /// has everything that the leader had when they were linked, and nothing else.
    pub(crate) fn vote(
        &self,
        store: &Store,
        (is_first, is_durable): (bool, bool),
        now_ms: u64,
    ) -> Result<(), QuorumError> {
        if is_first && (is_durable || !self.is_in_step()) {
            sync_logs(store)?;
        }
        self.change(|standing| {
            (standing.synced, standing.is_doubtful) = (standing.promised, false);
            if is_first || !is_durable {
                standing.unsynced_boot = (!is_durable).then(|| self.boot_id.clone());
            }
            Ok(())
        })?;
        let leader = self.standing.lock().promised_to.clone();
        *self.granted.lock() = (leader, now_ms + LEASE_MS);
        Ok(())
    }

    /// Whether this voter has caught up in the promised term, and no crash can have lost records that it acknowledged.
    pub(crate) fn is_in_step(&self) -> bool {
        let standing = self.standing.lock();
        standing.synced == standing.promised && !standing.is_doubtful
    }
}

pub(super) fn sync_logs(store: &Store) -> io::Result<()> {
    let mut opened = store.opened();
    let synced = opened.try_for_each(|it| it.flush_all().and_then(|()| it.sync().map(drop)));
    synced.map_err(io::Error::other)
}

/// An epoch has one candidate, so that two administrators cannot promote two primaries with it.
fn check_candidate(standing: &Standing, term: Term, candidate: &str) -> Result<(), QuorumError> {
    let is_taken = term.epoch == standing.promised.epoch && standing.promised_to != candidate;
    if term < standing.promised || is_taken {
        return Err(stale(standing, term));
    }
    Ok(())
}

pub(super) fn stale(standing: &Standing, asked: Term) -> QuorumError {
    QuorumError::Stale {
        asked,
        promised: standing.promised,
        to: standing.promised_to.clone(),
    }
}
