//! What this crate does only for release 0.3.0.

use tandem_proto::status::InstanceStatus;

/// Whether an instance refuses to give the digests of the slices of its system database.
pub(crate) fn refuses_system_slices(status: &InstanceStatus) -> bool {
    status.level.is_none()
}
