//! A link that this instance dials, with its status.

use super::attempts::Attempts;
use super::refill::Refill;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::identity::Target;
use tandem_link::freshness::{CURRENT_MS, Scope, SiteState, Source};
use tandem_link::receiver::{Delay, Reason};
use tandem_link::{FullMode, Welcome};
use tandem_lock::{Mutex, order};
use tandem_proto::status::quorum::Term;
use tandem_proto::status::transfer::TransferStatus;
use tandem_proto::status::{LinkKind, LinkState, LinkStatus};
use tandem_proto::{Epoch, InstanceId, ServerId, StoredDatabase};
use tandem_store::Lsn;
use tokio::sync::Notify;

/// Age from which an estimate of the time left is not shown, because the transfer has stalled.
const ESTIMATE_AGE_MS_MAX: u64 = 30_000;

/// Properties of a link. If one changes, the link is replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LinkSpec {
    pub(crate) kind: LinkKind,
    pub(crate) target: Target,
    /// Server id that the source must have.
    pub(crate) expected: Option<ServerId>,
    /// Incarnation of this instance as a writer. A new one is announced by a new handshake.
    pub(crate) incarnation: u64,
    /// Run of the local data. The handshake of an earlier run is no longer valid.
    pub(crate) run: u64,
}

/// An administrator's request for a link to a primary.
#[derive(Debug)]
pub struct Request {
    pub(crate) target: Target,
}

impl Request {
    /// Passes the request on to the next handshake of a link. Returns false if the link has another source.
    pub(crate) fn apply(&self, upstream: &Upstream) -> bool {
        let is_meant = upstream.wanted.target == self.target;
        upstream.by_hand.fetch_or(is_meant, Ordering::Relaxed);
        is_meant
    }
}

/// Statistics of all links to a source since the start of the process.
#[derive(Debug, Default)]
pub(crate) struct LinkCounts {
    pub(crate) full_resyncs: AtomicU64,
    pub(crate) partial_resyncs: AtomicU64,
    /// Number of applied records.
    pub(crate) applied: AtomicU64,
    pub(crate) attempts: Mutex<Attempts>,
}

/// The answers of a source to the question how current it is. Times are uptimes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Answers {
    /// `None` until it has answered on this connection.
    pub(crate) standing: Option<SiteState>,
    /// Time up to which all that it had is applied.
    pub(crate) held_ms: Option<u64>,
    /// The latest such time at which it was serving.
    pub(crate) current_ms: Option<u64>,
}

/// A link that this instance dials.
pub struct Upstream {
    pub(crate) wanted: LinkSpec,
    /// The databases that it carries.
    pub(crate) scope: Scope,
    pub(crate) answers: Mutex<Answers>,
    /// Full resync that was requested.
    pub(crate) requested_resync: Mutex<Option<FullMode>>,
    /// Attempts to refill damaged databases from this source. Links to other clusters and shards make none.
    pub(crate) refill: Mutex<Option<Refill>, order::Refill>,
    /// Whether an administrator requested the link.
    pub(crate) by_hand: AtomicBool,
    /// Ends the pause before the next attempt.
    pub(crate) retry_wanted: Arc<Notify>,
    /// The promised term at the last order to follow this source.
    pub(crate) ordered_term: Mutex<Term, order::Innermost>,
    shown: Mutex<ReportedState>,
    pub(crate) counts: Arc<LinkCounts>,
    /// Uptime in milliseconds at the last message of the source; 0 for none.
    pub(crate) last_received_ms: AtomicU64,
    /// Whether the latest attempt to connect was refused.
    pub(crate) is_source_gone: AtomicBool,
    lag_records: AtomicU64,
    /// Uptime in milliseconds since which records may be missing; 0 if none are.
    behind_since_ms: AtomicU64,
    /// LSN in the source's log up to which each database was received.
    pub(crate) received: Mutex<BTreeMap<StoredDatabase, Lsn>>,
    task: Mutex<Option<tokio::task::AbortHandle>>,
    /// Number of the latest task. Only that task updates the status.
    turn: AtomicU64,
}

impl std::fmt::Debug for Upstream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Upstream")
            .field("wanted", &self.wanted)
            .finish_non_exhaustive()
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.stop();
    }
}

#[derive(Debug)]
struct ReportedState {
    state: LinkState,
    reason: Reason,
    server_id: ServerId,
    instance_id: InstanceId,
    run: u64,
    /// Highest epoch of the source's group.
    epoch: Epoch,
    /// Whether the source may be the primary of that epoch.
    may_be_primary: bool,
    transfer: Option<TransferStatus>,
    /// Uptime in milliseconds at which `transfer` was set.
    estimated_ms: u64,
}

impl ReportedState {
    /// Returns the progress of the transfer, without the time left if it has stalled.
    fn transfer_at(&self, now_ms: u64) -> Option<TransferStatus> {
        let mut transfer = self.transfer?;
        if now_ms > self.estimated_ms + ESTIMATE_AGE_MS_MAX {
            transfer.seconds_left = None;
        }
        Some(transfer)
    }
}

impl Upstream {
    /// Creates a link. It takes over the statistics of an older link to the same source.
    pub(crate) fn new(wanted: LinkSpec, older: Option<&Self>) -> Arc<Self> {
        Self::with_scope(wanted, Scope::All, older)
    }

    /// Like [`Self::new`], for a link that may carry only one database.
    pub(crate) fn with_scope(wanted: LinkSpec, scope: Scope, older: Option<&Self>) -> Arc<Self> {
        let last = |of: fn(&Self) -> &AtomicU64, first| {
            AtomicU64::new(older.map_or(first, |older| of(older).load(Ordering::Relaxed)))
        };
        Arc::new(Self {
            wanted,
            scope,
            answers: Mutex::new(older.map_or_else(Answers::default, |it| *it.answers.lock())),
            requested_resync: Mutex::new(None),
            refill: Mutex::new(None),
            by_hand: AtomicBool::new(false),
            retry_wanted: Arc::default(),
            ordered_term: Mutex::default(),
            shown: Mutex::new(ReportedState {
                state: LinkState::Connecting,
                reason: Reason::Text(String::new()),
                server_id: ServerId::NONE,
                instance_id: InstanceId::default(),
                run: 0,
                epoch: Epoch::NONE,
                may_be_primary: true,
                transfer: None,
                estimated_ms: 0,
            }),
            counts: older.map_or_else(Arc::default, |older| Arc::clone(&older.counts)),
            last_received_ms: last(|older| &older.last_received_ms, 0),
            is_source_gone: AtomicBool::new(false),
            lag_records: last(|older| &older.lag_records, 0),
            behind_since_ms: last(|older| &older.behind_since_ms, uptime_ms().max(1)),
            received: Mutex::default(),
            task: Mutex::new(None),
            turn: AtomicU64::new(0),
        })
    }

    /// Whether the link has the same source and kind.
    pub(crate) fn has_same_source(&self, wanted: &LinkSpec) -> bool {
        self.wanted.kind == wanted.kind && self.wanted.target == wanted.target
    }

    /// Updates the state and its reason, which can be empty. Logs a new refusal.
    pub(crate) fn show(&self, state: LinkState, reason: &str) {
        self.show_with_transfer(state, Reason::Text(reason.to_owned()), None);
    }

    /// Like [`Self::show`], with the progress of a full resync.
    pub(crate) fn show_with_transfer(
        &self,
        state: LinkState,
        reason: Reason,
        transfer: Option<TransferStatus>,
    ) {
        let attempt = self.counts.attempts.lock().count();
        let reason = match reason {
            Reason::Resyncing(count, None) if attempt > 1 => {
                Reason::Resyncing(count, Some(Delay::Log { attempt }))
            }
            reason => reason,
        };
        let mut shown = self.shown.lock();
        if state.is_stopped() && (shown.state != state || shown.reason != reason) {
            tracing::warn!(
                kind = ?self.wanted.kind,
                target = %self.wanted.target,
                ?state,
                reason = reason.render(transfer).as_str(),
                "link refused"
            );
        }
        shown.state = state;
        shown.transfer = transfer;
        shown.estimated_ms = uptime_ms();
        shown.reason = reason;
    }

    /// Logs the end of a link, unless the reason is the same as before or [`Self::show`] logs it.
    pub(crate) fn tell(&self, state: LinkState, reason: &str) {
        let shown = self.shown.lock();
        let is_new = shown.state != state || shown.reason.render(shown.transfer) != reason;
        if !state.is_stopped() && is_new {
            tracing::info!(
                kind = ?self.wanted.kind,
                target = %self.wanted.target,
                ?state,
                reason,
                "link lost, reconnecting"
            );
        }
    }

    /// Records the identity of the source.
    pub(crate) fn met(&self, welcome: &Welcome) {
        self.is_source_gone.store(false, Ordering::Relaxed);
        self.answers.lock().standing = None;
        let mut shown = self.shown.lock();
        shown.server_id = welcome.server_id;
        (shown.run, shown.epoch) = (welcome.run, welcome.epoch);
        shown.may_be_primary = welcome.may_be_primary();
        welcome.instance_id.clone_into(&mut shown.instance_id);
    }

    /// Returns the instance id and the run of the source.
    pub(crate) fn source(&self) -> (InstanceId, u64) {
        let shown = self.shown.lock();
        (shown.instance_id.clone(), shown.run)
    }

    /// Returns the epoch that the source had at the last handshake.
    pub(crate) fn source_epoch(&self) -> Epoch {
        self.shown.lock().epoch
    }

    /// Whether an administrator has asked for whichever server has this address, and none has answered yet.
    pub(crate) fn is_newly_requested(&self) -> bool {
        self.by_hand.load(Ordering::Relaxed) && self.shown.lock().instance_id.is_empty()
    }

    /// Returns the run id of the source if it is this instance.
    pub(crate) fn run_of(&self, instance_id: &InstanceId) -> Option<u64> {
        let shown = self.shown.lock();
        (shown.instance_id == *instance_id).then_some(shown.run)
    }

    /// Whether another instance cannot be the primary of the source's group with this epoch. If the source is a replica,
    /// another instance is the primary of its epoch.
    pub(crate) fn rules_out(
        &self,
        server_id: ServerId,
        instance_id: &InstanceId,
        claim: Epoch,
    ) -> bool {
        let shown = self.shown.lock();
        self.wanted.kind == LinkKind::Peer
            && shown.server_id == server_id
            && shown.instance_id != *instance_id
            && (claim < shown.epoch || (claim == shown.epoch && shown.may_be_primary))
    }

    /// Whether this is an active link to an instance of another group that is not its primary.
    pub(crate) fn leads_to_replica(&self, server_id: ServerId) -> bool {
        let shown = self.shown.lock();
        self.wanted.kind == LinkKind::Peer
            && shown.state.is_up()
            && shown.server_id == server_id
            && !shown.may_be_primary
    }

    /// Records a message of the source.
    pub(crate) fn record_message(&self) {
        self.last_received_ms.store(uptime_ms(), Ordering::Relaxed);
    }

    /// Records how many records of the source are missing.
    pub(crate) fn lags(&self, records: u64) {
        self.lag_records.store(records, Ordering::Relaxed);
        let is_behind = self.behind_since_ms.load(Ordering::Relaxed) > 0;
        if is_behind != (records > 0) {
            let since = if records > 0 { uptime_ms().max(1) } else { 0 };
            self.behind_since_ms.store(since, Ordering::Relaxed);
        }
    }

    /// Sets the task of the link and aborts the previous one.
    pub(crate) fn run_by(&self, task: tokio::task::AbortHandle) {
        if let Some(older) = self.task.lock().replace(task) {
            older.abort();
        }
    }

    /// Ends the link.
    pub(crate) fn stop(&self) {
        if let Some(task) = self.task.lock().take() {
            task.abort();
        }
    }

    /// Assigns a number to a new task, which replaces the previous one.
    pub(crate) fn next_turn(&self) -> u64 {
        self.turn.fetch_add(1, Ordering::AcqRel) + 1
    }

    /// Whether the task with this number is the latest.
    pub(crate) fn is_turn(&self, turn: u64) -> bool {
        self.turn.load(Ordering::Acquire) == turn
    }

    /// Describes the link for the decision whether this instance is current.
    pub fn as_source(&self) -> Source {
        let answers = *self.answers.lock();
        Source {
            scope: self.scope,
            heard_ms: self.last_received_ms.load(Ordering::Relaxed),
            standing: answers.standing,
            current_ms: answers.current_ms,
        }
    }

    /// Returns what keeps its full resync from ending.
    pub(crate) fn delay(&self) -> Option<Delay> {
        match self.shown.lock().reason {
            Reason::Resyncing(_, delay) => delay,
            Reason::Text(_) | Reason::Queued(_) => None,
        }
    }

    pub fn status(&self) -> LinkStatus {
        // Only an overdue report reveals the records that are still in the buffers of the network.
        let held_ms = self.answers.lock().held_ms;
        let overdue_since = held_ms.filter(|it| uptime_ms() > it + CURRENT_MS);
        let shown = self.shown.lock();
        let transfer = shown.transfer_at(uptime_ms());
        let last_ms = self.last_received_ms.load(Ordering::Relaxed);
        // After a disconnect, the source may have written more records.
        let behind_since = match self.behind_since_ms.load(Ordering::Relaxed) {
            0 if shown.state == LinkState::Streaming => None,
            0 => Some(last_ms),
            since => Some(since),
        };
        let behind_since = behind_since.into_iter().chain(overdue_since).min();
        LinkStatus {
            kind: self.wanted.kind,
            host: self.wanted.target.host.clone(),
            port: self.wanted.target.port,
            server_id: match shown.server_id {
                ServerId::NONE => self.wanted.expected.unwrap_or(ServerId::NONE),
                named => named,
            },
            instance_id: shown.instance_id.clone(),
            state: shown.state,
            reason: shown.reason.render(transfer),
            last_contact_ms: (last_ms > 0).then(|| uptime_ms().saturating_sub(last_ms)),
            is_source_gone: self.is_source_gone.load(Ordering::Relaxed),
            lag_records: self.lag_records.load(Ordering::Relaxed),
            lag_ms: behind_since.map_or(0, |since| uptime_ms().saturating_sub(since)),
            full_resyncs: self.counts.full_resyncs.load(Ordering::Relaxed),
            partial_resyncs: self.counts.partial_resyncs.load(Ordering::Relaxed),
            transfer,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_of_a_stalled_transfer_has_no_time_left() {
        let transfer = TransferStatus {
            total_bytes: 100,
            done_bytes: 42,
            received_bytes: 7,
            seconds_left: Some(5),
        };
        let shown = ReportedState {
            state: LinkState::FullResync,
            reason: Reason::Resyncing(1, None),
            server_id: ServerId(1),
            instance_id: InstanceId::default(),
            run: 1,
            epoch: Epoch::FIRST,
            may_be_primary: true,
            transfer: Some(transfer),
            estimated_ms: 0,
        };
        assert_eq!(shown.transfer_at(ESTIMATE_AGE_MS_MAX), Some(transfer));
        let stalled = shown.transfer_at(ESTIMATE_AGE_MS_MAX + 1);
        assert_eq!(stalled.unwrap().seconds_left, None);
        assert_eq!(
            shown.reason.render(stalled),
            "full resync of 1 database: 42 %; 7 bytes received"
        );
    }
}
