//! The part of the role that survives a restart, and the rules for its epochs.

use super::error::RoleError;
use serde::{Deserialize, Serialize};
use tandem_merge::Origin;
use tandem_proto::status::InstanceStatus;
use tandem_proto::{Epoch, ServerId};

/// Last assigned role.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoredRole {
    /// The primary of its group.
    Writer,
    /// Follows the primary of its group.
    Replica,
    /// Waits until a role is assigned.
    #[default]
    Waiting,
}

/// The stored role of an instance, with its epochs.
///
/// While the instance stays in its group, its epoch never decreases: a lower one would let a replaced primary write
/// again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Appointment {
    /// Server id of the group; 0 if it has none.
    pub server_id: ServerId,
    /// Highest epoch seen or claimed in the group.
    pub epoch: Epoch,
    /// Epoch of the last origin that this instance wrote under; 0 for none.
    pub writer_epoch: Epoch,
    /// Incarnation of that origin; 0 if this instance has not written in this group.
    pub incarnation: u64,
    /// Last assigned role.
    pub role: StoredRole,
}

impl Appointment {
    /// Returns the origin of the last promotion.
    pub fn origin(&self) -> Origin {
        Origin {
            server_id: self.server_id,
            epoch: self.writer_epoch,
            incarnation: self.incarnation,
        }
    }

    /// Notes that the group has reached an epoch.
    pub fn see(&mut self, epoch: Epoch) {
        self.epoch = self.epoch.max(epoch);
    }

    /// Takes an epoch as its own, unless a later one is known. A primary does so before it resumes in Async mode.
    pub fn reclaim(&mut self, epoch: Epoch) {
        if self.epoch <= epoch {
            self.epoch = epoch;
            self.writer_epoch = epoch;
        }
    }

    /// Enters a group that has reached `epoch`. The epochs of the former group mean nothing there.
    pub fn join(&mut self, server_id: ServerId, epoch: Epoch) {
        // A link may have moved a replica into the group already.
        if self.server_id != server_id {
            self.server_id = server_id;
            self.epoch = Epoch::NONE;
        }
        self.see(epoch);
        self.writer_epoch = Epoch::NONE;
        self.incarnation = 0;
    }

    /// Asserts the invariant of a change, before it is stored.
    pub fn assert_valid_after(&self, before: &Self) {
        if self.server_id == before.server_id {
            assert!(
                self.epoch >= before.epoch,
                "the epoch of a group never decreases"
            );
        }
    }

    /// Checks that this instance may write in an epoch. An epoch has one primary, so only that one may use it again.
    pub(super) fn check_epoch(&self, epoch: Epoch) -> Result<(), RoleError> {
        let is_taken = epoch == self.epoch && self.writer_epoch != epoch;
        if epoch < self.epoch || is_taken {
            return Err(RoleError::Stale {
                asked: epoch,
                seen: self.epoch,
            });
        }
        Ok(())
    }

    /// Returns the appointment as the primary of an epoch.
    ///
    /// The incarnation is new even if the epoch is not. A crash may have lost records that other instances have, and
    /// the old origin would give their sequence numbers to other writes.
    pub(super) fn promoted(
        self,
        epoch: Epoch,
        incarnation: impl FnOnce() -> u64,
    ) -> Result<Self, RoleError> {
        self.check_epoch(epoch)?;
        let next = Self {
            server_id: self.server_id,
            epoch,
            writer_epoch: epoch,
            incarnation: incarnation(),
            role: StoredRole::Writer,
        };
        assert!(
            next.origin() != self.origin(),
            "every promotion begins a new origin"
        );
        Ok(next)
    }
}

/// Returns the highest epoch of a group that another instance knows, from its role or from records.
pub fn known_epoch(status: &InstanceStatus, server_id: ServerId) -> Epoch {
    let own = (status.server_id == server_id).then_some(status.epoch);
    let rows = status.databases.iter().flat_map(|one| &one.version_vector);
    let held = rows.filter(|row| row.server_id == server_id);
    held.map(|row| row.epoch)
        .chain(own)
        .max()
        .unwrap_or(Epoch::NONE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn primary_of(epoch: u64) -> Appointment {
        Appointment::default().promoted(Epoch(epoch), || 1).unwrap()
    }

    #[test]
    fn only_the_primary_of_an_epoch_uses_it_again() {
        let mut appointment = primary_of(3);
        assert!(appointment.check_epoch(Epoch(2)).is_err());
        assert!(appointment.check_epoch(Epoch(3)).is_ok());

        appointment.see(Epoch(4));
        appointment.reclaim(Epoch(3));
        assert!(appointment.check_epoch(Epoch(3)).is_err());
        assert!(appointment.check_epoch(Epoch(4)).is_err());
        assert!(appointment.check_epoch(Epoch(5)).is_ok());
    }

    #[test]
    fn the_epoch_falls_only_in_another_group() {
        let mut appointment = primary_of(9);
        appointment.join(ServerId(2), Epoch(4));
        assert_eq!(appointment.epoch, Epoch(4));
        appointment.join(ServerId(2), Epoch(1));
        assert_eq!(appointment.epoch, Epoch(4));
    }

    #[test]
    #[should_panic(expected = "a new origin")]
    fn an_origin_is_never_used_twice() {
        primary_of(3).promoted(Epoch(3), || 1).unwrap();
    }
}
