//! The interface through which the role machine reads and changes its instance.

use super::appointment::Appointment;
use super::error::RoleError;
use crate::shards::Shards;
use std::io;
use tandem_store::{Store, StoreError};

/// The instance whose role a [`RoleMachine`](super::RoleMachine) changes. Only the machine calls these methods, and none
/// of them may begin another transition.
pub trait RoleHost {
    /// Whatever is stored in one file with the appointment, such as the address of the primary.
    type Identity;

    /// Returns the databases.
    fn data(&self) -> &Store;

    /// Returns the partitions of a sharded cluster.
    fn shards(&self) -> &Shards;

    /// Whether `sync-voters` is set, which rules out Async mode.
    fn lists_voters(&self) -> bool;

    /// Returns why the data is unfit for a primary, or `None` if it is complete.
    fn missing_data(&self) -> Option<String>;

    /// Closes the databases that other shards or clusters write, according to the latest records.
    fn close_foreign_databases(&self) -> Result<(), StoreError>;

    /// Returns the stored appointment.
    fn appointment(&self) -> Appointment;

    /// Changes the identity atomically and durably, and tells the links. After an error, nothing has changed.
    fn store_change(
        &self,
        change: impl FnOnce(&mut Appointment, &mut Self::Identity),
    ) -> io::Result<()>;

    /// Replaces the appointment atomically and durably, and remembers the former origin. After an error, nothing has
    /// changed.
    fn store_promotion(
        &self,
        promote: impl FnOnce(Appointment) -> Result<Appointment, RoleError>,
    ) -> Result<(), RoleError>;

    /// Lets the databases write under the origin of the stored promotion, and begins a new tenure.
    fn begin_origin(&self);

    /// Tells the links and the `rw-port` that a promotion is complete.
    fn announce_promotion(&self);

    /// Tells the `rw-port` that [`Role::may_serve`](super::Role::may_serve) may have changed.
    fn reroute(&self);
}
