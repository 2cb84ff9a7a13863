//! The quorum state of one instance, which its links, its workers and its commands share.

use super::leadership::Leadership;
use super::lease::Lease;
use super::standing::{StandingFile, VoterState};
use crate::Rule;
use crate::message::{Lead, Welcome};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use tandem_lock::{Mutex, RwLock, RwLockReadGuard, order};
use tandem_proto::status::quorum::{
    Ballot, CharterStamp, ElectionTiming, QuorumStatus, Term, Voters,
};
use tandem_proto::{Epoch, InstanceId};
use tandem_store::{Lsn, Store};

/// Interval at which the leader asks its voters to renew its lease.
pub const BEACON_PERIOD_MS: u64 = 50;
/// Length of the lease that a vote grants. A new leader waits for its end.
pub const LEASE_MS: u64 = 300;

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
        to: InstanceId,
    },
    /// The instance does not lead this epoch.
    #[error("STALE this instance is not the primary of epoch {0} in quorum mode")]
    NotLeader(Epoch),
    /// The command names an older `Voters::version` than the one that the instance has stored for this epoch.
    #[error("ERR version {0} of the voters is outdated")]
    OldVoters(u64),
    /// With fewer than two voters, the leader would commit on its own.
    #[error("ERR a quorum needs at least two voters")]
    TooFewVoters,
    /// The instance has another charter than the request expects.
    #[error("STALE the charter of this instance has the stamp {0}; read its status again")]
    OtherCharter(CharterStamp),
    /// The preferences do not allow elections.
    #[error("ERR elections need 3 to 64 different voters, no vacant seat, and a timeout above 0")]
    InvalidPreferences,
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

/// The last lease that a voter has granted.
#[derive(Debug, Clone, Default)]
pub(super) struct Grant {
    /// Instance id of the leader; empty if it is unknown.
    pub(super) holder: InstanceId,
    pub(super) until_ms: u64,
}

/// The reasons to count only synced records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Durability {
    /// Whether `appendfsync` is `always`.
    pub(super) is_always: bool,
    /// Whether the group is at [rest](super::Rest).
    pub(super) is_resting: bool,
}

/// The change of a voter's stored boot id that its leader has asked for.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Exposure {
    /// Whether the id should be stored, unless that is as it should be.
    pub(super) wanted: Option<bool>,
    /// Whether the id is being removed.
    pub(super) is_ending: bool,
}

/// The quorum state of one instance. The default is that of an instance that never enters quorum mode.
///
/// Lock order: `fence`, `storing`, then any one of the others.
#[derive(Debug, Default)]
pub struct Quorum {
    pub(super) id: InstanceId,
    pub(super) boot_id: String,
    file: Option<StandingFile>,
    pub(super) standing: Mutex<VoterState, order::Innermost>,
    /// Held while the file is written, so that `standing` stays readable.
    storing: Mutex<(), order::Standing>,
    /// Links of the group apply each message under the read lock, and a promise takes the write lock. So a ballot
    /// covers every record that its voter has acknowledged or will acknowledge in an earlier term.
    pub(super) fence: RwLock<(), order::Fence>,
    pub(super) granted: Mutex<Grant>,
    /// Ids of the voters whose records this candidate fetches. A change of `standing` clears it, unless it only
    /// brings a charter.
    sources: Mutex<Vec<InstanceId>>,
    pub(super) leadership: Leadership,
    /// A copy of `standing.is_member`, which workers read without a lock.
    is_member: AtomicBool,
    /// Changed only under the fence.
    pub(super) durability: Mutex<Durability, order::Innermost>,
    /// Whether that makes a leader count only synced records. Workers read it without a lock.
    pub(super) is_durable: AtomicBool,
    pub(super) exposure: Mutex<Exposure>,
    /// When a majority was last heard, or when the instance began to wait for one.
    pub(super) heard_ms: AtomicU64,
    /// When a majority last made progress with the leader's records, even if it could not vote meanwhile.
    pub(super) progress_ms: AtomicU64,
    pub(super) omitted: Option<Rule>,
}

impl Quorum {
    /// Loads the state of the instance with this id. `boot_id` changes when its machine restarts.
    pub fn open(
        file: StandingFile,
        store: &Store,
        id: InstanceId,
        boot_id: String,
        now_ms: u64,
    ) -> io::Result<Self> {
        let mut standing = file.load()?;
        // Unsynced records survive the end of the process, but not a restart of the machine. Without a boot id, the
        // two cannot be told apart.
        if let Some(unsynced_boot) = &standing.unsynced_boot
            && (*unsynced_boot != boot_id || boot_id.is_empty())
        {
            standing.is_doubtful = true;
        }
        standing.is_doubtful |= standing.is_member && store.has_skipped_damage;
        store.track_commits(standing.is_member);
        // The previous process may have granted a lease just before it ended.
        let mut granted = Grant::default();
        if standing.is_member {
            granted.until_ms = now_ms + LEASE_MS;
        }
        Ok(Self {
            id,
            boot_id,
            file: Some(file),
            granted: Mutex::new(granted),
            is_member: standing.is_member.into(),
            standing: Mutex::new(standing),
            heard_ms: now_ms.into(),
            ..Self::default()
        })
    }

    /// Disables a safety rule, so that a test can show that it is needed. Has no effect without debug assertions.
    #[must_use]
    pub fn without(self, omitted: Option<Rule>) -> Self {
        if cfg!(debug_assertions) {
            Self { omitted, ..self }
        } else {
            self
        }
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

    /// Returns the stored state as of one moment.
    pub fn standing(&self) -> VoterState {
        self.standing.lock().clone()
    }

    /// Returns when a majority last voted for this leader, or when the instance began to wait for one.
    pub fn heard_ms(&self) -> u64 {
        self.heard_ms.load(SeqCst)
    }

    /// Returns the timeouts in the charter, or else the default ones.
    pub fn timing(&self) -> ElectionTiming {
        let standing = self.standing.lock();
        standing.charter.as_ref().map_or_default(|it| it.timing)
    }

    /// Returns the id of this instance.
    pub fn id(&self) -> &InstanceId {
        &self.id
    }

    /// Returns the latest promised term; the default if there is none.
    pub fn promised(&self) -> Term {
        self.standing.lock().promised
    }

    /// Whether the instance has promised a term, and has not left quorum mode since.
    pub fn has_promised(&self) -> bool {
        self.promised() > Term::default()
    }

    pub(crate) fn synced(&self) -> Term {
        self.standing.lock().synced
    }

    /// Returns the term that this instance leads.
    pub fn leading(&self) -> Option<Term> {
        self.leadership.with_tally(|tally| tally.term)
    }

    /// Returns the voters with which this instance led before, unless it has promised to another one since.
    pub fn former_voters(&self) -> Option<Voters> {
        self.standing.lock().voters.clone()
    }

    /// Returns what the instance says about itself in a welcome. `writer_epoch` is its epoch if it accepts writes.
    pub fn lead_of(&self, writer_epoch: Option<Epoch>) -> Lead {
        if let Some(term) = self.leading() {
            Lead::Quorum(term)
        } else if self.is_founding() {
            // All its records are from Async mode. A leader has to merge them, and would refuse those of a member.
            Lead::Unknown
        } else if self.is_member() {
            Lead::Member
        } else {
            writer_epoch.map_or(Lead::Unknown, |epoch| Lead::Async { epoch })
        }
    }

    /// Returns a number that changes whenever replies that were computed before must no longer be sent.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.leadership.generation()
    }

    pub(crate) fn begin_generation(&self) {
        self.leadership.begin_generation();
    }

    /// Returns the lease of this instance, without taking a lock.
    #[inline]
    pub fn lease(&self) -> Lease {
        self.leadership.lease()
    }

    /// Returns the end of the latest lease that this process has earned as the leader, or granted as a voter.
    pub fn lease_end_ms(&self) -> Option<u64> {
        match self.lease() {
            Lease::Awaited => None,
            Lease::Until(end_ms) => Some(end_ms),
            Lease::Unneeded => {
                let granted = self.granted.lock();
                (!granted.holder.is_empty()).then_some(granted.until_ms)
            }
        }
    }

    /// Whether a majority has voted for this leader, so that no later one can miss its records.
    pub fn is_established(&self) -> bool {
        matches!(self.lease(), Lease::Until(_))
    }

    /// Decides about new commands on a primary. `is_writable` says whether it has an origin to write under.
    ///
    /// An open gate does not make a reply safe; the [barrier](super::Barrier) does. The gate keeps a leader without a
    /// majority from running commands whose outcome it could not report.
    pub fn gate(&self, is_writable: bool, now_ms: u64, timeout_ms: u64) -> Gate {
        let silent_ms = now_ms.saturating_sub(self.heard_ms.load(SeqCst));
        let is_ready = is_writable && self.is_established();
        if is_ready && (silent_ms <= LEASE_MS || self.omits(Rule::Lease)) {
            return Gate::Open;
        }
        let stalled_ms = now_ms.saturating_sub(self.progress_ms());
        if silent_ms.min(stalled_ms) <= timeout_ms {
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
        let standing = self.standing();
        match &self.file {
            Some(file) if standing != VoterState::default() => file.mend(&standing),
            _ => Ok(()),
        }
    }

    /// Describes the instance.
    pub fn status(&self, now_ms: u64, timeout_ms: u64) -> QuorumStatus {
        let is_shut = self.gate(true, now_ms, timeout_ms) == Gate::Shut;
        let stored = self.standing();
        let leader = self
            .leadership
            .with_tally(|tally| tally.status(stored.stamp(), now_ms, is_shut));
        let voted_ms = self.granted.lock().until_ms.saturating_sub(LEASE_MS);
        QuorumStatus {
            promised: stored.promised,
            promised_to: stored.promised_to,
            synced: stored.synced,
            is_doubtful: stored.is_doubtful,
            leader,
            charter: stored.charter.map(Box::new),
            unheard_ms: now_ms.saturating_sub(self.heard_ms().max(voted_ms)),
            ..QuorumStatus::default()
        }
    }

    /// Changes the standing. The change is stored before it is visible.
    pub(super) fn change(
        &self,
        change: impl FnOnce(&mut VoterState) -> Result<(), QuorumError>,
    ) -> Result<(), QuorumError> {
        let _storing = self.storing.lock();
        let before = self.standing();
        let mut next = before.clone();
        change(&mut next)?;
        if next != before {
            next.assert_follows(&before);
            if let Some(file) = &self.file {
                file.store(&next)?;
            }
            if next.charter == before.charter || next.synced != before.synced {
                self.sources.lock().clear();
            }
            *self.standing.lock() = next;
        }
        Ok(())
    }

    /// Applies the stored mode to the databases and the workers. The caller holds the fence.
    pub(super) fn set_member(&self, store: &Store, is_member: bool) {
        let stored = self.standing.lock().is_member;
        assert_eq!(stored, is_member, "a change of mode is stored first");
        store.track_commits(is_member);
        self.is_member.store(is_member, SeqCst);
    }

    /// Returns the term in which this instance can become the leader of an epoch.
    ///
    /// A round is used up once the instance is synced in it. Until then, a failed candidacy retries the same round.
    pub fn next_term(&self, epoch: Epoch) -> Term {
        let standing = self.standing.lock();
        let round = match standing.promised {
            term if term.epoch != epoch => 0,
            term if term == standing.synced => term.round + 1,
            term => term.round,
        };
        Term { epoch, round }
    }

    /// Checks whether [`seal`](Self::seal) would succeed, before a primary gives up its role for it.
    pub(crate) fn check_seal(&self, term: Term, candidate: &InstanceId) -> Result<(), QuorumError> {
        check_candidate(&self.standing.lock(), term, candidate)
    }

    /// Refuses all earlier terms from now on, durably. The instance must not accept writes any more. `is_complete` says
    /// whether its data is undamaged.
    pub(crate) fn seal(
        &self,
        store: &Store,
        term: Term,
        candidate: &InstanceId,
        is_complete: bool,
        now_ms: u64,
    ) -> Result<Ballot, QuorumError> {
        let _fence = self.fence.write();
        self.change(|standing| {
            check_candidate(standing, term, candidate)?;
            standing.promised = term;
            standing.promised_to.clone_from(candidate);
            // A former leader must not resume once it has promised a term to another instance.
            if *candidate != self.id {
                standing.voters = None;
            }
            Ok(())
        })?;
        let standing = self.standing();
        match self.leading() {
            Some(led) if led < term => self.leadership.end(),
            // The request repeats the one with which this leader began.
            Some(led) => standing.assert_leads(led, &self.id),
            None => {}
        }
        let granted = self.granted.lock().clone();
        Ok(Ballot {
            id: self.id.clone(),
            synced: standing.synced,
            is_doubtful: standing.is_doubtful,
            is_complete,
            has_records: store.opened().any(|it| it.last_record() > Lsn::ZERO),
            lease_holder: granted.holder,
            run: 0,
            lease_left_ms: granted.until_ms.saturating_sub(now_ms).min(LEASE_MS),
            charter: standing.charter.map(Box::new),
        })
    }

    /// Leaves quorum mode. The caller has stored an epoch above the promised one, or has joined another data set.
    pub(crate) fn leave(&self, store: &Store) -> Result<(), QuorumError> {
        if !self.has_promised() {
            return Ok(());
        }
        let _fence = self.fence.write();
        self.leadership.end();
        self.change(|standing| {
            *standing = standing.after_leaving();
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
        self.exposure.lock().wanted = None;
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
        leader: &InstanceId,
    ) -> Result<(), QuorumError> {
        let _fence = self.fence.write();
        self.change(|standing| {
            if term < standing.promised || self.leading().is_some() {
                return Err(stale(standing, term));
            }
            standing.promised = term;
            standing.promised_to.clone_from(leader);
            standing.is_member = true;
            standing.is_founding = false;
            standing.voters = None;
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

    pub(super) fn set_sources(&self, ids: Vec<InstanceId>) {
        *self.sources.lock() = ids;
    }

    /// Whether a handover may bring the records of an instance. Those of another member count only if a promotion
    /// collects them. Those of others were acknowledged in Async mode, and the leader merges them.
    pub(crate) fn accepts_records_of(&self, source: &Welcome) -> bool {
        if !self.has_promised() {
            return true;
        }
        if self.sources.lock().contains(&source.instance_id) {
            return true;
        }
        let is_member = matches!(source.lead, Lead::Member | Lead::Quorum(_));
        self.leading().is_some() && (!is_member || self.omits(Rule::Discard))
    }

    /// Keeps the instance from making a promise while a link applies a message.
    pub(crate) fn hold_promises(&self) -> RwLockReadGuard<'_, ()> {
        self.fence.read()
    }

    /// Whether this voter has caught up in the promised term, and no crash can have lost records that it acknowledged.
    pub(crate) fn is_in_step(&self) -> bool {
        let standing = self.standing.lock();
        standing.synced == standing.promised && !standing.is_doubtful
    }
}

pub(super) fn sync_logs(store: &Store) -> io::Result<()> {
    store.make_durable().map_err(io::Error::other)
}

/// An epoch has one candidate, so that two administrators cannot promote two primaries with it.
fn check_candidate(
    standing: &VoterState,
    term: Term,
    candidate: &InstanceId,
) -> Result<(), QuorumError> {
    let is_taken = term.epoch == standing.promised.epoch && standing.promised_to != *candidate;
    if term < standing.promised || is_taken {
        return Err(stale(standing, term));
    }
    Ok(())
}

pub(super) fn stale(standing: &VoterState, asked: Term) -> QuorumError {
    QuorumError::Stale {
        asked,
        promised: standing.promised,
        to: standing.promised_to.clone(),
    }
}
