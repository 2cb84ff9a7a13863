//! The owner of the role, with the promotion in Async mode and all ways to stop. `leader.rs` adds quorum mode.

use super::appointment::{Appointment, StoredRole};
use super::error::RoleError;
use super::host::RoleHost;
use super::state::Role;
use crate::quorum::Quorum;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_lock::{Mutex, MutexGuard, order};
use tandem_merge::Origin;
use tandem_proto::{Epoch, InstanceId};

/// The role of one process.
///
/// A promotion is stored before the instance writes, and the instance stops writing before a demotion is stored. So
/// neither a crash nor a failed disk leaves writes that the stored role does not account for.
///
/// Commands and links ask for transitions concurrently, and in any state. Each method therefore chooses the next state
/// under the lock, and the assertions only check that choice.
#[derive(Debug)]
pub struct RoleMachine {
    pub(super) instance_id: InstanceId,
    pub(super) quorum: Arc<Quorum>,
    /// Held during a transition, which can wait for the disk and for running scripts.
    ///
    /// A link may stop the writes while it holds the quorum's fence. So whatever takes the fence (`lead`, `seal` and
    /// `leave`) runs outside of this lock.
    changing: Mutex<(), order::Origin>,
    /// Readable during a transition.
    role: Mutex<Role, order::Innermost>,
    /// Copies from `role`, which commands read.
    is_primary: AtomicBool,
    is_writable: AtomicBool,
}

/// The exclusive right to change the role.
pub(super) struct Transition<'m, H> {
    machine: &'m RoleMachine,
    host: &'m H,
    _changing: MutexGuard<'m, ()>,
}

impl<H: RoleHost> Transition<'_, H> {
    /// Changes the state, and everything that is derived from it. No other code does.
    pub(super) fn enter(&self, next: Role) {
        let machine = self.machine;
        let before = machine.role();
        assert!(
            before.may_become(next),
            "the role cannot change from {before:?} to {next:?}"
        );
        assert_eq!(
            next.stored(),
            self.host.appointment().role,
            "a role is stored before it takes effect"
        );

        if next.is_writable() {
            self.host.begin_origin();
        }
        *machine.role.lock() = next;
        // The port closes before writes are refused, so that its clients reconnect instead of getting errors.
        if next == Role::Yielding {
            self.host.reroute();
        }
        if next.term().is_none() {
            machine.quorum.resign();
        }
        machine
            .is_primary
            .store(next.is_primary(), Ordering::SeqCst);
        machine
            .is_writable
            .store(next.is_writable(), Ordering::Release);
    }

    /// Enters a state without writes, and ends the origin.
    pub(super) fn stop_in(&self, next: Role) {
        assert!(!next.is_writable(), "{next:?} needs an origin");
        self.enter(next);
        self.host.data().end_origin();
    }

    /// Stops writing and leading, and keeps the stored role.
    pub(super) fn suspend(&self) {
        self.stop_in(Role::idle(self.host.appointment().role));
    }
}

impl RoleMachine {
    /// Begins with a stored role. A former primary is [suspended](Role::Suspended) until it is promoted again.
    pub fn new(instance_id: InstanceId, stored: StoredRole, quorum: Arc<Quorum>) -> Self {
        let role = Role::idle(stored);
        Self {
            instance_id,
            quorum,
            changing: Mutex::default(),
            role: Mutex::new(role),
            is_primary: role.is_primary().into(),
            is_writable: role.is_writable().into(),
        }
    }

    /// Returns the current state, without waiting for a transition.
    pub fn role(&self) -> Role {
        *self.role.lock()
    }

    /// [`Role::is_primary`], without a lock.
    #[inline]
    pub fn is_primary(&self) -> bool {
        self.is_primary.load(Ordering::SeqCst)
    }

    /// [`Role::is_writable`], without a lock.
    #[inline]
    pub fn is_writable(&self) -> bool {
        self.is_writable.load(Ordering::Acquire)
    }

    pub(super) fn transition<'m, H>(&'m self, host: &'m H) -> Transition<'m, H> {
        Transition {
            machine: self,
            host,
            _changing: self.changing.lock(),
        }
    }

    /// [Ends the elections](Quorum::dissolve) of the group, unless this instance cannot become its primary in Async mode.
    /// Returns whether the other voters have to be told, which should happen before a leader steps down.
    pub fn dissolve(&self, host: &impl RoleHost, epoch: Epoch) -> Result<bool, RoleError> {
        // Voters leave quorum mode only for an epoch above their promise.
        let seen = self.quorum.promised().epoch;
        if seen > Epoch::NONE && epoch <= seen {
            return Err(RoleError::Stale { asked: epoch, seen });
        }
        if host.lists_voters() {
            let reason = "with sync-voters, only REPLICAOF NO ONE makes this instance a primary";
            return Err(RoleError::NotEligible(reason.to_owned()));
        }
        if !self.quorum.has_promised() {
            return Ok(false);
        }
        if let Some(reason) = host.missing_data() {
            return Err(RoleError::NotEligible(reason));
        }
        host.appointment().check_epoch(epoch)?;
        Ok(self.quorum.dissolve(epoch)?)
    }

    /// Becomes a primary in Async mode, with the given epoch and a new, random `incarnation`. Has no effect if the
    /// instance already writes with this epoch.
    pub fn become_writer(
        &self,
        host: &impl RoleHost,
        epoch: Epoch,
        incarnation: impl FnOnce() -> u64,
    ) -> Result<Origin, RoleError> {
        self.dissolve(host, epoch)?;
        host.shards().set_async(true);
        prepare_data(host)?;

        let transition = self.transition(host);
        let before = host.appointment();
        if self.is_writable() && before.writer_epoch == epoch {
            return Ok(before.origin());
        }
        host.store_promotion(|stored| stored.promoted(epoch, incarnation))?;
        // A leader normally steps down first, but it may have been elected again since.
        if self.role().term().is_some() {
            transition.suspend();
        }
        transition.enter(Role::Writing);
        let origin = host.appointment().origin();
        drop(transition);

        // No replica would follow a primary that is still a voter. Once suspended, such a primary gives up its role.
        let left = self.quorum.leave(host.data());
        if left.is_err() {
            self.suspend(host);
        }
        host.announce_promotion();
        left?;
        Ok(origin)
    }

    /// Stops accepting writes. A leader keeps counting acknowledgements, so that its last writes can commit.
    pub fn stop_writing(&self, host: &impl RoleHost) {
        let transition = self.transition(host);
        match self.role() {
            Role::Leading(term) => transition.stop_in(Role::Committing(term)),
            Role::Writing => transition.suspend(),
            _ => {}
        }
    }

    /// Stops writing and leading. A primary keeps its stored role, and continues by another promotion.
    pub fn suspend(&self, host: &impl RoleHost) {
        self.transition(host).suspend();
    }

    /// Stops writing and leading, then stores a change, which must not be a promotion. If the change keeps the role of a
    /// primary, or cannot be stored, that primary is [suspended](Role::Suspended).
    pub fn reassign<H: RoleHost>(
        &self,
        host: &H,
        change: impl FnOnce(&mut Appointment, &mut H::Identity),
    ) -> io::Result<()> {
        let transition = self.transition(host);
        let was_primary = self.is_primary();
        if was_primary {
            transition.stop_in(Role::Yielding);
        } else {
            transition.suspend();
        }
        let stored = host.store_change(|appointment, identity| {
            change(appointment, identity);
            assert!(
                was_primary || appointment.role != StoredRole::Writer,
                "only a promotion makes a primary"
            );
        });
        transition.enter(Role::idle(host.appointment().role));
        host.reroute();
        stored
    }

    /// Becomes a replica of the primary of `epoch`. `note_primary` adds the address to the identity.
    pub fn follow<H: RoleHost>(
        &self,
        host: &H,
        epoch: Epoch,
        note_primary: impl FnOnce(&mut H::Identity),
    ) -> Result<(), RoleError> {
        let seen = host.appointment().epoch.max(self.quorum.promised().epoch);
        if epoch < seen {
            return Err(RoleError::Stale { asked: epoch, seen });
        }
        let stored = self.reassign(host, |appointment, identity| {
            appointment.see(epoch);
            appointment.role = StoredRole::Replica;
            note_primary(identity);
        });
        stored.map_err(RoleError::Persist)
    }

    /// Gives up any role, and waits for the next. `epoch` is one that the group is known to have reached.
    pub fn demote(&self, host: &impl RoleHost, epoch: Option<Epoch>) -> io::Result<()> {
        self.reassign(host, |appointment, _| {
            if let Some(epoch) = epoch {
                appointment.see(epoch);
            }
            appointment.role = StoredRole::Waiting;
        })
    }

    /// Gives up the role of primary. An instance that has become a replica meanwhile stays one.
    pub fn give_up(&self, host: &impl RoleHost) -> io::Result<()> {
        self.reassign(host, |appointment, _| {
            if appointment.role == StoredRole::Writer {
                appointment.role = StoredRole::Waiting;
            }
        })
    }
}

/// Checks that the data is complete, and closes the databases that a primary must not write.
pub(super) fn prepare_data(host: &impl RoleHost) -> Result<(), RoleError> {
    if let Some(reason) = host.missing_data() {
        return Err(RoleError::NotEligible(reason));
    }
    host.close_foreign_databases()
        .map_err(|error| RoleError::NotEligible(error.to_string()))
}
