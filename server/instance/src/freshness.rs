//! How current this instance is, shared between threads. [`tandem_link::freshness`] has the rules.

use crate::base::machine::now;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use tandem_link::freshness::{Evidence, Return, SiteState, Table, Wait};
use tandem_lock::Mutex;

/// The treatment of commands that need current data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    Open,
    /// They wait, because most returns are over in a moment.
    Delayed,
    /// They get `LOADING`.
    Refused,
}

#[derive(Debug)]
struct State {
    table: Table,
    progress: Return,
    wait: Option<Wait>,
    /// Uptime at which a replica last said that it serves.
    replica_served_ms: Option<u64>,
}

/// The knowledge of other sites, and the wait for them after a start.
#[derive(Debug)]
pub struct Freshness {
    state: Mutex<State>,
    /// A [`Service`], which every command reads.
    service: AtomicU8,
    /// Whether that was decided before the instance had its role and its members, and so knew of no other site.
    is_provisional: AtomicBool,
}

impl Default for Freshness {
    fn default() -> Self {
        let state = State {
            table: Table::default(),
            progress: Return::new(now()),
            wait: None,
            replica_served_ms: None,
        };
        Self {
            state: Mutex::new(state),
            service: AtomicU8::new(Service::Open as u8),
            is_provisional: AtomicBool::new(false),
        }
    }
}

impl Freshness {
    /// Reads or changes the table.
    pub fn with_table<T>(&self, with: impl FnOnce(&mut Table) -> T) -> T {
        with(&mut self.state.lock().table)
    }

    #[inline]
    pub(crate) fn is_provisional(&self) -> bool {
        self.is_provisional.load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn service(&self) -> Service {
        match self.service.load(Ordering::Acquire) {
            0 => Service::Open,
            1 => Service::Delayed,
            _ => Service::Refused,
        }
    }

    /// Stores the result of a review. Returns whether it differs from the last one.
    pub fn set_service(&self, service: Service, is_provisional: bool) -> bool {
        let before = self.service.swap(service as u8, Ordering::AcqRel);
        // This comes second, so that no reader takes the provisional service for the final one.
        let was_provisional = self.is_provisional.swap(is_provisional, Ordering::AcqRel);
        before != service as u8 || was_provisional != is_provisional
    }

    /// Returns what the instance waits for before it serves clients.
    pub fn wait(&self) -> Option<Wait> {
        let is_closed = self.service() != Service::Open;
        self.state.lock().wait.filter(|_| is_closed)
    }

    pub fn standing(&self) -> SiteState {
        self.state.lock().progress.standing(now())
    }

    /// Whether the instance has been current, and so never waits again.
    pub fn has_returned(&self) -> bool {
        self.state.lock().progress.is_over()
    }

    /// Whether it serves although no other site has answered.
    pub fn is_unconfirmed(&self) -> bool {
        self.state.lock().progress.is_unconfirmed()
    }

    pub fn note_serving_replica(&self) {
        self.state.lock().replica_served_ms = Some(now().uptime_ms);
    }

    /// Whether a replica has said within this time that it serves.
    pub fn has_serving_replica(&self, within_ms: u64) -> bool {
        let served_ms = self.state.lock().replica_served_ms;
        served_ms.is_some_and(|it| now().since(it) <= within_ms)
    }

    /// Decides again what the instance waits for.
    pub fn review(&self, evidence: &Evidence) -> Option<Wait> {
        let state = &mut *self.state.lock();
        state.wait = state.progress.review(evidence, &state.table, now());
        state.wait
    }
}
