//! The instance's view of quorum mode: its settings, its status, and whether commands may run.

use crate::base::machine::uptime_ms;
use crate::patience::{Patience, Replacement};
use crate::state::Instance;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tandem_config::{AppendFsync, BootRole};
use tandem_link::quorum::{Gate, call_timeout_for};
use tandem_link::role::Role;
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{QuorumStatus, Term};

impl Instance {
    /// Whether `sync-voters` is set.
    pub fn has_listed_voters(&self) -> bool {
        !self.config.read().sync_voters.is_empty()
    }

    /// Whether an operator runs this instance.
    pub fn is_managed(&self) -> bool {
        self.config.read().boot_role != BootRole::Auto
    }

    /// Whether an operator runs this instance in quorum mode.
    pub fn is_managed_voter(&self) -> bool {
        self.is_managed() && self.quorum.has_promised() && !self.has_listed_voters()
    }

    /// Whether it calls itself the primary to clients and load balancers. Where another instance may have taken its
    /// place, a stored role is not enough for that.
    pub fn acts_as_primary(&self) -> bool {
        match self.role.role() {
            Role::Writing | Role::Leading(_) | Role::Committing(_) => true,
            Role::Suspended => !self.quorum.has_promised() && !self.is_managed(),
            Role::Waiting | Role::Replica | Role::Elected(_) | Role::Yielding => false,
        }
    }

    /// Returns the ids of the other instances of the group whose addresses are known.
    pub fn group_neighbours(&self) -> Vec<InstanceId> {
        let server_id = self.meta.read().server_id;
        let all = self.neighbours.all().into_iter();
        all.filter(|it| it.server_id == server_id)
            .map(|it| it.instance_id)
            .collect()
    }

    /// Returns the timeout of a request to another voter, which follows from the election timeout.
    pub fn call_timeout(&self) -> Duration {
        Duration::from_millis(self.call_timeout_ms())
    }

    /// Returns the same in milliseconds.
    pub fn call_timeout_ms(&self) -> u64 {
        let mut election_ms = self.quorum.timing().election_timeout_ms;
        if self.has_listed_voters() {
            let configured = self.config.read().election_timeout.unwrap_or_default();
            election_ms = election_ms.max(configured.as_millis() as u64);
        }
        call_timeout_for(election_ms)
    }

    /// Returns how long clients wait for a majority.
    pub fn patience(&self) -> Patience {
        match self.quorum_timeout_ms.load(Ordering::Relaxed) {
            0 => Patience::Long,
            timeout_ms => Patience::Limited(timeout_ms),
        }
    }

    pub fn set_quorum_timeout(&self, timeout: Option<Duration>) {
        let timeout_ms = timeout.unwrap_or_default().as_millis() as u64;
        self.quorum_timeout_ms.store(timeout_ms, Ordering::Relaxed);
    }

    /// Whether clients learn of a lost majority or role by a closed connection instead of an error.
    pub fn closes_silently(&self) -> bool {
        self.quorum.is_member() && self.patience() == Patience::Long
    }

    /// Returns the evidence that this primary was replaced.
    pub fn replacement(&self, now_ms: u64) -> Replacement {
        if !self.role.is_primary() {
            Replacement::Unlikely
        } else if self.tenure.is_replaced() {
            Replacement::Known
        } else if self.tenure.has_lapsed(now_ms) {
            Replacement::Possible
        } else {
            Replacement::Unlikely
        }
    }

    /// Whether a script that began at this uptime has held up the records of the primary for too long. A voter must
    /// answer well before its primary reports the loss of the majority.
    pub fn is_held_up_since(&self, begun_ms: u64) -> bool {
        const ASYNC_LIMIT_MS: u64 = 60_000;
        let limit_ms = if self.quorum.is_member() {
            self.patience().loss_ms() / 4
        } else {
            ASYNC_LIMIT_MS
        };
        let since_ms = self.applying_since_ms.load(Ordering::Relaxed);
        since_ms > 0 && uptime_ms() > since_ms.max(begun_ms) + limit_ms
    }

    /// Passes `appendfsync` to the quorum.
    pub fn apply_fsync_policy(&self) {
        let is_durable = self.config.read().fsync_policy() == AppendFsync::Always;
        if let Err(error) = self.quorum.set_durable(is_durable) {
            let error = &error as &dyn std::error::Error;
            tracing::error!(error, "writes still wait for syncs");
        }
    }

    /// Returns whether new commands on data run.
    #[inline]
    pub fn gate(&self) -> Gate {
        // Async mode does not pay for reading the clock.
        if self.role.is_gated() {
            self.role.gate(uptime_ms(), self.patience().loss_ms())
        } else {
            Gate::Open
        }
    }

    /// Returns the state of quorum mode, or `None` in Async mode.
    pub fn quorum_status(&self) -> Option<QuorumStatus> {
        let mut status = self.quorum.status(uptime_ms(), self.patience().loss_ms());
        self.elections.report.lock().describe(&mut status);
        (status.promised > Term::default() || self.has_listed_voters()).then_some(status)
    }
}
